package miniopolicy

import (
	"context"
	"slices"
	"time"

	"cairn/s3api/auth/iam"
	"cairn/storage/base/errs"
)

// User is a user of MinIO.
type User struct {
	Name     string // also its access key
	Secret   string // only for creating it
	Disabled bool
	Policies []string
	Groups   []string
	Created  time.Time       // only in results
	LDAP     *iam.LDAPResult // only for creating a directory user, who has no key

	// The directory decides these, so CreateUser ignores them.
	Blocked      string
	MappedGroups []string // except those in Groups
}

// user returns a user that is not a service account.
func (m Directory) user(ctx context.Context, name string) (*iam.Entity, error) {
	e, _, err := m.entity(ctx, iam.KindUser, name)
	if err == nil && e.Service != nil {
		return nil, errs.New(errs.InvalidArgument, "", name, "this is a service account, not a user")
	}
	return e, err
}

// CreateUser creates a user with its policies and groups, in one step. They must exist. InvalidState: the name or the
// access key is taken.
func (m Directory) CreateUser(ctx context.Context, u User) error {
	e, free, err := m.entity(ctx, iam.KindUser, u.Name)
	if e != nil {
		return exists("user", u.Name)
	} else if free == "" {
		return err
	}
	a := iam.Adoption{Kind: iam.KindUser, Name: free, Original: u.Name, Key: &iam.ChosenKey{ID: u.Name, Secret: u.Secret, Inactive: u.Disabled}}
	if u.LDAP != nil {
		a.Key, a.LDAP, a.Path, a.Disabled = nil, u.LDAP, iam.LDAPPath, u.Disabled
	}
	if a.Attached, err = m.arns(ctx, u.Policies); err != nil {
		return err
	}
	for _, name := range u.Groups {
		g, _, err := m.entity(ctx, iam.KindGroup, name)
		if err != nil {
			return err
		}
		a.Groups = append(a.Groups, g.Name)
	}
	return m.d.Adopt(ctx, a)
}

// PutUser creates a user, or changes its secret and state.
func (m Directory) PutUser(ctx context.Context, name, secret string, disabled bool) error {
	e, err := m.user(ctx, name)
	if errs.Is(err, errs.NotFound) {
		if err = m.CreateUser(ctx, User{Name: name, Secret: secret, Disabled: disabled}); !errs.Is(err, errs.InvalidState) {
			return err
		}
		if e, _ = m.user(ctx, name); e != nil { // another request was faster
			err = nil
		}
	}
	if err != nil {
		return err
	}
	if e.LDAP != nil {
		return exists("directory user", name)
	}
	return m.d.PutKey(ctx, e.Name, iam.ChosenKey{ID: name, Secret: secret, Inactive: disabled})
}

// SetUserDisabled disables or enables a user. The service accounts of a disabled user have no permissions.
func (m Directory) SetUserDisabled(ctx context.Context, name string, disabled bool) error {
	e, err := m.user(ctx, name)
	if err != nil {
		return err
	}
	return m.d.SetUserDisabled(ctx, e.Name, disabled)
}

// User returns a user.
func (m Directory) User(ctx context.Context, name string) (User, error) {
	e, err := m.user(ctx, name)
	if err != nil {
		return User{}, err
	}
	return m.userOf(ctx, e)
}

func (m Directory) userOf(ctx context.Context, e *iam.Entity) (User, error) {
	u := User{Name: NameOf(e), Created: e.Created}
	keys, err := m.d.Keys(ctx, e.Name)
	if err != nil {
		return u, err
	}
	u.Disabled = e.Disabled || e.LDAP == nil && len(keys) > 0 && !slices.ContainsFunc(keys, func(k iam.AccessKey) bool { return !k.Inactive })
	groups, err := m.d.GroupsOf(ctx, e.Name)
	if err != nil {
		return u, err
	}
	for _, g := range groups {
		u.Groups = append(u.Groups, NameOf(g))
	}
	slices.Sort(u.Groups)
	if u.Blocked, err = m.d.LDAPBlocked(ctx, e); err != nil {
		return u, err
	}
	if groups, err = m.d.MappedGroupsOf(ctx, e); err != nil {
		return u, err
	}
	for _, g := range groups {
		if !slices.Contains(u.Groups, NameOf(g)) {
			u.MappedGroups = append(u.MappedGroups, NameOf(g))
		}
	}
	u.Policies, err = m.attached(ctx, e)
	return u, err
}

// Users returns all users except service accounts.
func (m Directory) Users(ctx context.Context) (all []User, err error) {
	err = m.each(ctx, iam.KindUser, func(e *iam.Entity) error {
		if e.Service != nil {
			return nil
		}
		u, err := m.userOf(ctx, e)
		if err != nil {
			return err
		}
		all = append(all, u)
		return m.checkList(len(all), 0)
	})
	return all, err
}

// RemoveUser removes a user and its service accounts.
func (m Directory) RemoveUser(ctx context.Context, name string) error {
	u, err := m.user(ctx, name)
	if err != nil {
		return err
	}
	err = m.each(ctx, iam.KindUser, func(e *iam.Entity) error {
		if e.Service == nil || e.Service.Parent != u.ID {
			return nil
		}
		return m.d.Erase(ctx, e.Name)
	})
	if err != nil {
		return err
	}
	return m.d.Erase(ctx, u.Name)
}
