package iam

import (
	"cmp"
	"context"
	"strings"

	"cairn/s3api/auth/policy"
	"cairn/s3api/objects/rows"
	"cairn/storage/base/errs"
)

// ServiceAccount makes a user act for another one, its parent. It has the present permissions of the parent, as far as
// Limit allows them. It has no permissions once the parent is deleted, or while all keys of the parent are inactive.
// It ends with the earliest expiry of its keys.
type ServiceAccount struct {
	// Parent is the unique ID of a user, or the 12 digits of the account itself.
	Parent      string `json:"parent,omitempty"`
	Limit       string `json:"limit,omitempty"`  // a policy; "": no limit
	Source      string `json:"source,omitempty"` // see Version.Source
	Title       string `json:"title,omitempty"`
	Description string `json:"description,omitempty"`
}

func (d *Directory) checkService(s *ServiceAccount) error {
	if s == nil {
		return nil
	}
	if err := cmp.Or(checkDescription(s.Title), checkDescription(s.Description)); err != nil || s.Limit == "" {
		return err
	}
	return d.checkAdoptedPolicy("of a service account", s.Limit, s.Source)
}

// UpdateService changes a service account and its key in one step. Its parent stays the same.
func (d *Directory) UpdateService(ctx context.Context, user string, s ServiceAccount, k ChosenKey) error {
	if err := d.checkService(&s); err != nil {
		return err
	}
	seals, err := d.sealsFor(ctx, k)
	if err != nil {
		return err
	}
	return d.update(ctx, KindUser, user, func(t *rows.Tx, u *Entity) error {
		if u.Service == nil {
			return refuse(InvalidInput, "The user %s is not a service account", u.Name)
		}
		s.Parent, u.Service = u.Service.Parent, &s
		err := eachKey(t, u, func(id string, other *keyRow) error {
			other.Expires = k.Expires.UTC()
			return t.Put(secretKey(id), other)
		})
		if err != nil {
			return err
		}
		return d.putKey(t, u, k, &seals)
	})
}

// Suspended reports whether a user is a service account that does not work, because its parent is deleted, is disabled
// or has only inactive keys.
func (d *Directory) Suspended(ctx context.Context, e *Entity) (suspended bool, err error) {
	if e.Service == nil || e.Service.Parent == e.Account {
		return false, nil
	}
	err = d.s.view(ctx, func(t *rows.Tx) (err error) {
		_, suspended, err = parentOf(t, e)
		return err
	})
	return suspended, err
}

// AuthorizeForParent completes the authorization of an action on a user. The credentials of a service account have the
// permissions of its parent, so allow must accept the action for that one, too. AccessDenied: the parent is the
// account, and only that can obtain credentials with its permissions. The directory must come from As.
func (d *Directory) AuthorizeForParent(ctx context.Context, e *Entity, action string, allow func(arn string, parent *Entity) error) error {
	creates := policy.CreatesCredentials(action)
	switch {
	case e.Service == nil, !creates && !strings.Contains(action, "AccessKey"):
		return nil
	case e.Service.Parent != d.number:
		parent, err := d.ByID(ctx, e.Service.Parent)
		if errs.Is(err, errs.NotFound) { // then it has no permissions
			return nil
		} else if err != nil {
			return err
		}
		return allow(parent.ARN(), parent)
	case creates && d.caller != nil && !d.caller.Root:
		return errs.New(errs.AccessDenied, "", e.Name, "only root can create credentials for its own service accounts")
	}
	return allow("arn:aws:iam::"+d.number+":root", &Entity{})
}

// parentOf returns the user of a service account, or nil if it is gone, and whether its state suspends the account.
func parentOf(t *rows.Tx, e *Entity) (parent *Entity, suspended bool, err error) {
	parent, err = rows.Get[Entity](t, entityKey(e.Service.Parent))
	if err != nil || parent == nil || parent.Account != e.Account || parent.Kind != KindUser || parent.Service != nil {
		return nil, true, err
	}
	if blocked, err := ldapBlocked(t, parent); err != nil || blocked != "" {
		return parent, true, err
	}
	active, _, err := keysState(t, parent)
	return parent, parent.Disabled || !active && parent.dependsOnKeys(), err
}

// inherit adds the permissions of the parent to the identity of a service account.
func (s *Service) inherit(t *rows.Tx, e *Entity, id *policy.Identity) error {
	if e.Service.Limit != "" {
		id.Limits = append(id.Limits, s.policyOf("the limit of service account "+e.Name, e.Service.Limit))
	}
	if e.Service.Parent == e.Account {
		id.Parent = s.AccountIdentity(id.Account)
		id.Policies = append(id.Policies, s.policyOf("the permissions of the account", s.named["administratoraccess"].text()))
		return nil
	}
	parent, suspended, err := parentOf(t, e)
	if id.Disabled = id.Disabled || suspended; err != nil || parent == nil {
		return err
	}
	of, err := s.identity(t, parent)
	if err != nil {
		return err
	}
	id.Parent, id.RateLimits = of, of.RateLimits
	id.Groups = of.Groups
	id.Source.Epoch += parent.Epoch
	id.Username, id.Tags, id.Policies = cmp.Or(of.Username, of.Name), append(id.Tags, of.Tags...), append(id.Policies, of.Policies...)
	if of.Boundary != nil {
		id.Limits = append(id.Limits, of.Boundary)
	}
	return nil
}
