package iam

import (
	"context"
	"slices"

	"cairn/s3api/objects/rows"
	"cairn/storage/codec/seal"
)

// Users, groups and policies from another store are adopted. That store does not have the quotas of IAM, so the quotas
// here are higher. An entity is adopted in one transaction, so that it never exists with only some of its policies.

// Quotas of adopted entities. A policy takes three and a group four of the sysstate.IdentityKeysMax rows in a
// transaction.
const (
	AdoptedAttachedMax = 40
	AdoptedGroupsMax   = 30
	AdoptedPolicyMax   = 64 << 10 // bytes, of a translated document and of its source
)

// Adoption describes a user or group from another store.
type Adoption struct {
	Kind           Kind
	Name, Original string
	Path           string          // "": /
	Attached       []string        // ARNs of managed policies
	Groups         []string        // of a user: their names
	Key            *ChosenKey      // of a user; nil: none
	Service        *ServiceAccount // of a user
	Disabled       bool
	LDAP           *LDAPResult // of a directory user
}

// Adopt creates a user or group with its policies, groups and key.
func (d *Directory) Adopt(ctx context.Context, a Adoption) (err error) {
	if a.Path == "" {
		a.Path = "/"
	}
	var seals seal.Key
	for _, check := range []func() error{
		func() error { return checkName(string(a.Kind)+"Name", a.Name, a.Kind.nameMax()) },
		func() error { return checkPath(a.Path) },
		func() error { return checkDescription(a.Original) },
		func() error { return d.checkService(a.Service) },
	} {
		if err := check(); err != nil {
			return err
		}
	}
	if a.Key != nil {
		if seals, err = d.sealsFor(ctx, *a.Key); err != nil {
			return err
		}
	}
	id := draw(a.Kind.id(), idBytes)
	return d.s.change(ctx, func(t *rows.Tx) error {
		e := &Entity{Kind: a.Kind, Account: d.number, ID: id, Name: a.Name, Path: a.Path, Created: d.s.Now(), Original: a.Original, Disabled: a.Disabled, Service: a.Service}
		if a.LDAP != nil {
			if err := a.LDAP.link(t, e); err != nil {
				return err
			}
		}
		if err := d.enter(t, e); err != nil {
			return err
		}
		if err := d.attachAll(t, e, a.Attached); err != nil {
			return err
		}
		for _, group := range a.Groups {
			if err := d.joining(t, group, e, joinUpTo(AdoptedGroupsMax)); err != nil {
				return err
			}
		}
		if a.Key != nil {
			if err := d.putKey(t, e, *a.Key, &seals); err != nil {
				return err
			}
		}
		return t.Put(entityKey(e.ID), e)
	})
}

func (d *Directory) attachAll(t *rows.Tx, e *Entity, arns []string) error {
	for _, arn := range arns {
		if err := d.attach(t, e, arn, AdoptedAttachedMax); err != nil {
			return err
		}
	}
	return nil
}

// ChangeAttached detaches and attaches managed policies in one step, with the quota of adopted entities. It ignores
// policies that are already in the requested state.
func (d *Directory) ChangeAttached(ctx context.Context, kind Kind, name string, detach, attach []string) error {
	return d.update(ctx, kind, name, func(t *rows.Tx, e *Entity) error {
		for _, arn := range detach {
			if slices.Contains(e.Attached, arn) && !slices.Contains(attach, arn) {
				if err := d.detach(t, e, arn); err != nil {
					return err
				}
			}
		}
		return d.attachAll(t, e, attach)
	})
}

// AddToAdoptedGroup is AddToGroup with the quota of adopted entities.
func (d *Directory) AddToAdoptedGroup(ctx context.Context, group, user string) error {
	return d.membership(ctx, group, user, joinUpTo(AdoptedGroupsMax))
}

// SetGroupDisabled sets whether the policies of a group apply to its members.
func (d *Directory) SetGroupDisabled(ctx context.Context, group string, disabled bool) error {
	return d.update(ctx, KindGroup, group, func(_ *rows.Tx, g *Entity) error {
		g.Disabled = disabled
		return nil
	})
}

func (d *Directory) checkAdoptedPolicy(name, text, source string) error {
	if max(len(text), len(source)) > AdoptedPolicyMax {
		return refuse(LimitExceeded, "Cannot exceed quota for PolicySize: %d", AdoptedPolicyMax)
	}
	if err := checkText(source); err != nil {
		return err
	}
	return d.checkIdentityPolicy(name, text)
}

// AdoptPolicy creates a managed policy whose text was translated from source. With replace, it replaces all versions of
// a policy with this name. Otherwise, such a policy is EntityAlreadyExists.
func (d *Directory) AdoptPolicy(ctx context.Context, name, original, text, source string, replace bool) (m *Managed, err error) {
	for _, err := range []error{checkName("policyName", name, policyNameMax), checkDescription(original), d.checkAdoptedPolicy(name, text, source)} {
		if err != nil {
			return nil, err
		}
	}
	now := d.s.Now()
	fresh := Managed{Owner: d.number, ID: draw(idPolicy, idBytes), Name: name, Path: "/", Created: now, Original: original}
	err = d.s.change(ctx, func(t *rows.Tx) (err error) {
		switch m, err = rows.Get[Managed](t, fresh.ref().key()); {
		case err != nil:
			return err
		case m != nil && !replace:
			return refuse(EntityAlreadyExists, "A policy called %s already exists. Duplicate names are not allowed.", name)
		case m == nil:
			m = new(fresh)
			if err := d.count(t, countPolicies, 1, PoliciesMax); err != nil {
				return err
			}
		}
		m.Last++
		m.Default, m.Updated, m.Versions = m.Last, now, []Version{{m.Last, now, text, source}}
		return t.Put(m.ref().key(), m)
	})
	return m, err
}

// PolicyNamed returns one of the account's own policies by its name, which is not case-sensitive.
func (d *Directory) PolicyNamed(ctx context.Context, name string) (m *Managed, err error) {
	if err := checkName("policyName", name, policyNameMax); err != nil {
		return nil, err
	}
	err = d.s.view(ctx, func(t *rows.Tx) error {
		if m, err = rows.Get[Managed](t, (&Managed{Owner: d.number, Name: name}).ref().key()); err == nil && m == nil {
			err = refuse(NoSuchEntity, "The policy with name %s cannot be found.", name)
		}
		return err
	})
	return m, err
}

// ByID returns a user, group or role of the account by its unique ID.
func (d *Directory) ByID(ctx context.Context, id string) (e *Entity, err error) {
	err = d.s.view(ctx, func(t *rows.Tx) error {
		e, err = d.byID(t, id)
		return err
	})
	return e, err
}
