package iam

import (
	"context"
	"slices"

	"cairn/s3api/objects/rows"
)

// AddToGroup adds a user to a group. It has no effect if the user is already a member.
func (d *Directory) AddToGroup(ctx context.Context, group, user string) error {
	return d.membership(ctx, group, user, joinUpTo(GroupsOfUserMax))
}

// memberChange changes whether the user u is a member of the group g, and the number of members.
type memberChange func(t *rows.Tx, g, u *Entity, n *usesRow) error

// joinUpTo returns the change that adds a member who is in fewer groups than the quota.
func joinUpTo(quota int) memberChange {
	return func(t *rows.Tx, g, u *Entity, n *usesRow) error {
		switch {
		case slices.Contains(u.Groups, g.ID):
			return nil
		case len(u.Groups) >= quota:
			return refuse(LimitExceeded, "Cannot exceed quota for GroupsPerUser: %d", quota)
		}
		u.Groups = append(u.Groups, g.ID)
		n.Members++
		return t.Put(membersPrefix(g.ID)+u.ID, &memberRow{})
	}
}

// RemoveFromGroup removes a user from a group. NoSuchEntity: the user is not a member.
func (d *Directory) RemoveFromGroup(ctx context.Context, group, user string) error {
	return d.membership(ctx, group, user, func(t *rows.Tx, g, u *Entity, n *usesRow) error {
		i := slices.Index(u.Groups, g.ID)
		if i < 0 {
			return refuse(NoSuchEntity, "User %s is not in group %s.", u.Name, g.Name)
		}
		u.Groups = slices.Delete(u.Groups, i, i+1)
		n.Members--
		return t.Remove(membersPrefix(g.ID) + u.ID)
	})
}

func (d *Directory) membership(ctx context.Context, group, user string, fn memberChange) error {
	return d.s.change(ctx, func(t *rows.Tx) error {
		if _, err := d.find(t, KindGroup, group); err != nil { // a missing group is reported first
			return err
		}
		u, err := d.find(t, KindUser, user)
		if err != nil {
			return err
		}
		return d.joining(t, group, u, fn)
	})
}

func (d *Directory) joining(t *rows.Tx, group string, u *Entity, fn memberChange) error {
	g, err := d.find(t, KindGroup, group)
	if err != nil {
		return err
	}
	n, err := rows.GetOrNew[usesRow](t, membersKey(g.ID))
	if err != nil {
		return err
	}
	before := n.Members
	if err := fn(t, g, u, n); err != nil || n.Members == before {
		return err
	}
	if err := t.Put(membersKey(g.ID), n); err != nil {
		return err
	}
	return t.Put(entityKey(u.ID), u)
}

// Members returns the users of a group.
func (d *Directory) Members(ctx context.Context, group string, p Page) (g *Entity, users []*Entity, next string, err error) {
	err = d.s.view(ctx, func(t *rows.Tx) error {
		if g, err = d.find(t, KindGroup, group); err != nil {
			return err
		}
		var ids []string
		prefix := membersPrefix(g.ID)
		next, err = each(t, prefix, p.After, func(key string, _ []byte) (bool, error) {
			if len(ids) == p.Max {
				return false, nil
			}
			ids = append(ids, key[len(prefix):])
			return true, nil
		})
		if err == nil {
			users, err = d.entities(t, ids)
		}
		return err
	})
	return g, users, next, err
}

// GroupsOf returns the groups of a user.
func (d *Directory) GroupsOf(ctx context.Context, user string) (groups []*Entity, err error) {
	err = d.s.view(ctx, func(t *rows.Tx) error {
		u, err := d.find(t, KindUser, user)
		if err == nil {
			groups, err = d.entities(t, u.Groups)
		}
		return err
	})
	return groups, err
}
