package miniopolicy

import (
	"context"
	"slices"
	"time"

	"cairn/s3api/auth/iam"
	"cairn/storage/base/errs"
)

// Group is a group of MinIO.
type Group struct {
	Name     string
	Disabled bool // its policies do not apply
	Policies []string
	Members  []string  // only in results
	Created  time.Time // only in results
}

// CreateGroup creates a group with its policies, in one step. InvalidState: the name is taken.
func (m Directory) CreateGroup(ctx context.Context, g Group) error {
	e, free, err := m.entity(ctx, iam.KindGroup, g.Name)
	if e != nil {
		return exists("group", g.Name)
	} else if free == "" {
		return err
	}
	arns, err := m.arns(ctx, g.Policies)
	if err != nil {
		return err
	}
	return m.d.Adopt(ctx, iam.Adoption{Kind: iam.KindGroup, Name: free, Original: g.Name, Attached: arns, Disabled: g.Disabled})
}

// iamNames returns the names in IAM of users, which must all exist.
func (m Directory) iamNames(ctx context.Context, users []string) (own []string, err error) {
	for _, name := range users {
		u, err := m.user(ctx, name)
		if err != nil {
			return nil, err
		}
		own = append(own, u.Name)
	}
	return own, nil
}

// AddMembers adds users to a group, and creates the group if necessary.
func (m Directory) AddMembers(ctx context.Context, group string, users []string) error {
	own, err := m.iamNames(ctx, users)
	if err != nil {
		return err
	}
	if err := m.CreateGroup(ctx, Group{Name: group}); err != nil && !errs.Is(err, errs.InvalidState) {
		return err
	}
	g, _, err := m.entity(ctx, iam.KindGroup, group)
	for i := 0; err == nil && i < len(own); i++ {
		err = m.d.AddToAdoptedGroup(ctx, g.Name, own[i])
	}
	return err
}

// RemoveMembers removes users from a group. It ignores users that are not members.
func (m Directory) RemoveMembers(ctx context.Context, group string, users []string) error {
	g, _, err := m.entity(ctx, iam.KindGroup, group)
	if err != nil {
		return err
	}
	own, err := m.iamNames(ctx, users)
	for _, user := range own {
		if err := m.d.RemoveFromGroup(ctx, g.Name, user); err != nil && !errs.Is(err, errs.NotFound) {
			return err
		}
	}
	return err
}

// SetGroupDisabled sets whether the policies of a group apply to its members.
func (m Directory) SetGroupDisabled(ctx context.Context, name string, disabled bool) error {
	g, _, err := m.entity(ctx, iam.KindGroup, name)
	if err != nil {
		return err
	}
	return m.d.SetGroupDisabled(ctx, g.Name, disabled)
}

// Group returns a group with its members.
func (m Directory) Group(ctx context.Context, name string) (Group, error) {
	e, _, err := m.entity(ctx, iam.KindGroup, name)
	if err != nil {
		return Group{}, err
	}
	g := Group{Name: name, Disabled: e.Disabled, Created: e.Created}
	for p := (iam.Page{Max: pageSize}); ; {
		_, users, next, err := m.d.Members(ctx, e.Name, p)
		if err != nil {
			return g, err
		}
		for _, u := range users {
			g.Members = append(g.Members, NameOf(u))
		}
		if p.After = next; next == "" {
			break
		}
	}
	slices.Sort(g.Members)
	g.Policies, err = m.attached(ctx, e)
	return g, err
}

// Groups returns the names of all groups.
func (m Directory) Groups(ctx context.Context) (all []string, err error) {
	err = m.each(ctx, iam.KindGroup, func(e *iam.Entity) error {
		all = append(all, NameOf(e))
		return nil
	})
	return all, err
}

// RemoveGroup removes a group. InvalidState: it has members.
func (m Directory) RemoveGroup(ctx context.Context, name string) error {
	g, _, err := m.entity(ctx, iam.KindGroup, name)
	if err != nil {
		return err
	}
	switch _, users, _, err := m.d.Members(ctx, g.Name, iam.Page{Max: 1}); {
	case err != nil:
		return err
	case len(users) > 0:
		return errs.New(errs.InvalidState, "", name, "the group has members: remove them first")
	}
	if err := m.d.ChangeAttached(ctx, iam.KindGroup, g.Name, g.Attached, nil); err != nil {
		return err
	}
	return m.d.Delete(ctx, iam.KindGroup, g.Name)
}
