package iam

import (
	"cmp"
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"slices"

	"cairn/s3api/objects/rows"
	"cairn/storage/base/errs"
)

// LDAPPath is the path of the users that cairn creates for a directory.
const LDAPPath = "/ldap/"

const ldapUsersPrefix = "ldapusers/"

func ldapBlockKey(user string) string { return "ldapblocks/" + user }

// LDAPEntry is the state of a user in the directory.
type LDAPEntry struct {
	ID   string `json:"id,omitempty"` // objectGUID or entryUUID
	DN   string `json:"dn,omitempty"`
	Name string `json:"name,omitempty"` // for signing in
	// Blocked says why the user has no access. It is independent of Entity.Disabled, so that neither the directory nor an
	// administrator can undo the decision of the other.
	Blocked string `json:"blocked,omitempty"`
	// BlockedBy is the attribute that has caused the block, and BlockedVersion the entry's last change at that time. They
	// distinguish a removed attribute from a hidden one.
	BlockedBy      string `json:"blocked_by,omitempty"`
	BlockedVersion string `json:"blocked_version,omitempty"`
	// Provisional means that the reason for the block is not proven. Sessions and share links return if it was wrong.
	Provisional bool `json:"provisional,omitempty"`
}

// LDAPLink connects a user with its entry.
type LDAPLink struct {
	LDAPEntry
	Directory string `json:"directory,omitempty"` // LDAP.ID at the last check
	Revision  int    `json:"revision,omitempty"`
}

// ldapBlockRow blocks a user in a store that cannot change users, so that a secondary does not depend on its primary
// for that. It applies until the primary has blocked the user itself, which changes the epoch.
type ldapBlockRow struct {
	Why         string `json:"why,omitempty"`
	Epoch       int    `json:"epoch,omitempty"`
	Provisional bool   `json:"provisional,omitempty"`
}

func (b ldapBlockRow) endsSessions() bool { return b.Why != "" && !b.Provisional }

func ldapBlocked(t *rows.Tx, u *Entity) (why string, err error) {
	block, err := ldapBlock(t, u)
	return block.Why, err
}

func ldapBlock(t *rows.Tx, u *Entity) (none ldapBlockRow, _ error) {
	if u.LDAP == nil {
		return none, nil
	}
	switch l, err := rows.Get[LDAP](t, ldapKey); {
	case errs.Is(err, errs.Corrupt), err == nil && (l == nil || l.ID != u.LDAP.Directory):
		return ldapBlockRow{Why: "disconnected from the directory"}, nil
	case err != nil:
		return none, err
	}
	local, err := rows.Get[ldapBlockRow](t, ldapBlockKey(u.ID))
	if err != nil || local == nil || local.Epoch != u.Epoch {
		return ldapBlockRow{u.LDAP.Blocked, u.Epoch, u.LDAP.Provisional}, err
	}
	return *local, nil
}

// LDAPBlocked returns why the directory denies a user all access, or "".
func (d *Directory) LDAPBlocked(ctx context.Context, u *Entity) (why string, err error) {
	if u.LDAP == nil {
		return "", nil
	}
	err = d.s.view(ctx, func(t *rows.Tx) error {
		why, err = ldapBlocked(t, u)
		return err
	})
	return why, err
}

// PromoteLDAPBlocks moves the blocks that this store has recorded as a secondary into its users, so that they
// replicate. It needs no directory, and does nothing while users are read-only.
func (s *Service) PromoteLDAPBlocks(ctx context.Context) error {
	if why, err := s.ReadOnly(ctx); err != nil || why != "" {
		return err
	}
	prefix := ldapBlockKey("")
	for after := ""; ; {
		var users []string
		var next string
		err := s.view(ctx, func(t *rows.Tx) (err error) {
			users = nil
			next, err = each(t, prefix, after, func(key string, _ []byte) (bool, error) {
				users = append(users, key[len(prefix):])
				return true, nil
			})
			return err
		})
		for i := 0; err == nil && i < len(users); i++ {
			if err = s.change(ctx, func(t *rows.Tx) error { return promoteLDAPBlock(t, users[i]) }); errs.Is(err, errs.Corrupt) {
				s.damaged("the directory user "+users[i], err)
				err = nil // it must not keep the others from being blocked
			}
		}
		if after = next; err != nil || next == "" {
			return err
		}
	}
}

func promoteLDAPBlock(t *rows.Tx, user string) error {
	block, err := rows.Get[ldapBlockRow](t, ldapBlockKey(user))
	if err != nil || block == nil {
		return err
	}
	u, err := rows.Get[Entity](t, entityKey(user))
	if err == nil && u != nil && u.LDAP != nil && u.Epoch == block.Epoch {
		if block.endsSessions() {
			u.Epoch++
		}
		u.LDAP.Blocked, u.LDAP.Provisional, u.LDAP.Revision = block.Why, block.Provisional, u.LDAP.Revision+1
		err = t.Put(entityKey(user), u)
	}
	return cmp.Or(err, t.Remove(ldapBlockKey(user)))
}

// LDAPUser returns the user for the ID of a directory entry, or nil.
func (d *Directory) LDAPUser(ctx context.Context, entry string) (u *Entity, err error) {
	err = d.s.view(ctx, func(t *rows.Tx) error {
		at, err := rows.Get[nameRow](t, ldapUsersPrefix+entry)
		if u = nil; err == nil && at != nil {
			u, err = d.byID(t, at.ID)
		}
		return err
	})
	return u, err
}

// LDAPUsers returns a page of the directory users, like List. Corrupt: damaged rows were skipped, and the other results
// are valid.
func (d *Directory) LDAPUsers(ctx context.Context, p Page) (users []*Entity, next string, err error) {
	var damaged error
	err = d.s.view(ctx, func(t *rows.Tx) error {
		damaged = nil
		var ids []string
		next, err = each(t, ldapUsersPrefix, p.After, func(key string, row []byte) (bool, error) {
			if len(ids) == p.Max {
				return false, nil
			}
			var at nameRow
			if err := decode(key, row, &at); err != nil {
				damaged = err
			} else {
				ids = append(ids, at.ID)
			}
			return true, nil
		})
		if err == nil {
			users, err = d.entities(t, ids)
		}
		return err
	})
	return users, next, cmp.Or(err, damaged)
}

// EachLDAPUser calls fn for the directory users, until it returns an error.
func (d *Directory) EachLDAPUser(ctx context.Context, fn func(*Entity) error) error {
	for p := (Page{Max: 100}); ; {
		users, next, err := d.LDAPUsers(ctx, p)
		for i := 0; err == nil && i < len(users); i++ {
			err = fn(users[i])
		}
		if p.After = next; err != nil || next == "" {
			return err
		}
	}
}

// LDAPResult is the result of reading a user from the directory.
type LDAPResult struct {
	From   *LDAP
	Entry  LDAPEntry
	Groups []string // IDs, sorted
}

func staleLDAPResult() error {
	return refuse(ConcurrentModification, "The user or the settings of the directory have just changed. Try again")
}

func (r *LDAPResult) checkSettings(t *rows.Tx) error {
	l, err := rows.Get[LDAP](t, ldapKey)
	if err == nil && (l == nil || l.Revision != r.From.Revision) {
		return staleLDAPResult()
	}
	return err
}

// ldapNameRow outlives its user, like the objects in a folder that is named after aws:username.
type ldapNameRow struct {
	Entry string `json:"entry,omitempty"` // "": a local user
}

// ldapNameKey uses a hash, because a directory allows names of any length and with any characters.
func ldapNameKey(name string) string { return fmt.Sprintf("ldapnames/%x", sha256.Sum256([]byte(name))) }

func ldapNameTaken(t *rows.Tx, name, entry string) (bool, error) {
	row, err := rows.Get[ldapNameRow](t, ldapNameKey(name))
	return row != nil && row.Entry != entry, err
}

// LDAPNameTaken reports whether the user of another entry has or had a name.
func (d *Directory) LDAPNameTaken(ctx context.Context, name, entry string) (taken bool, err error) {
	err = d.s.view(ctx, func(t *rows.Tx) error {
		taken, err = ldapNameTaken(t, name, entry)
		return err
	})
	return taken, err
}

func reserveLDAPName(t *rows.Tx, u *Entity, name string) error {
	if u.LDAP == nil {
		return nil
	}
	return t.Put(ldapNameKey(name), &ldapNameRow{u.LDAP.ID})
}

// reserveLocalName keeps directory users from getting the name that a local user of their account gives up. A directory
// may be connected only later.
func (d *Directory) reserveLocalName(t *rows.Tx, e *Entity) error {
	if e.Kind != KindUser || e.LDAP != nil || e.Service != nil || d.id != d.s.cfg.Accounts[0].ID {
		return nil
	}
	return t.Put(ldapNameKey(cmp.Or(e.Original, e.Name)), &ldapNameRow{})
}

// ldapDisabledRow outlives a disabled user. Otherwise, the next sign-in would create an enabled one.
type ldapDisabledRow struct {
	DN string `json:"dn,omitempty"`
}

func ldapDisabledKey(entry string) string { return "ldapdisabled/" + entry }

// LDAPRemovedDisabled reports whether the user of an entry was disabled when it was removed, and has not returned.
func (d *Directory) LDAPRemovedDisabled(ctx context.Context, entry string) (disabled bool, err error) {
	err = d.s.view(ctx, func(t *rows.Tx) error {
		disabled, err = t.Has(ldapDisabledKey(entry))
		return err
	})
	return disabled, err
}

// link makes a new user the only one of its entry.
func (r *LDAPResult) link(t *rows.Tx, u *Entity) error {
	if taken, err := t.Has(ldapUsersPrefix + r.Entry.ID); err != nil || taken {
		return cmp.Or(err, staleLDAPResult())
	}
	name := cmp.Or(u.Original, u.Name)
	if taken, err := ldapNameTaken(t, name, r.Entry.ID); err != nil || taken {
		return cmp.Or(err, staleLDAPResult())
	}
	disabled, err := t.Has(ldapDisabledKey(r.Entry.ID))
	if err = cmp.Or(err, t.Remove(ldapDisabledKey(r.Entry.ID))); err != nil {
		return err
	}
	u.Disabled = u.Disabled || disabled
	u.LDAP, u.DirectoryGroups = &LDAPLink{LDAPEntry: r.Entry, Directory: r.From.ID}, r.Groups
	return cmp.Or(r.checkSettings(t), reserveLDAPName(t, u, name), t.Put(ldapUsersPrefix+r.Entry.ID, &nameRow{ID: u.ID}))
}

func unlinkLDAP(t *rows.Tx, u *Entity) error {
	if u.LDAP == nil {
		return nil
	}
	if u.Disabled {
		if err := t.Put(ldapDisabledKey(u.LDAP.ID), &ldapDisabledRow{u.LDAP.DN}); err != nil {
			return err
		}
	}
	return errors.Join(t.Remove(ldapUsersPrefix+u.LDAP.ID), t.Remove(ldapBlockKey(u.ID)))
}

// UpdateLDAPUser stores a result. The caller must have read before ahead of the directory. ConcurrentModification:
// another result, which may be newer, was stored since then. A secondary store records only whether the user is
// blocked.
func (d *Directory) UpdateLDAPUser(ctx context.Context, before *Entity, r LDAPResult) (changed bool, err error) {
	blocked, err := d.LDAPBlocked(ctx, before)
	if err != nil || blocked == r.Entry.Blocked && before.LDAP.LDAPEntry == r.Entry && slices.Equal(before.DirectoryGroups, r.Groups) {
		return false, err
	}
	secondary, err := d.s.ReadOnly(ctx)
	if err != nil {
		return false, err
	}
	change := d.s.change
	if secondary != "" {
		change = d.s.changeLocal
	}
	err = change(ctx, func(t *rows.Tx) error {
		u, err := d.byID(t, before.ID)
		if err = cmp.Or(err, r.checkSettings(t)); err != nil {
			return err
		}
		block := ldapBlockRow{r.Entry.Blocked, u.Epoch, r.Entry.Provisional}
		old, err := ldapBlock(t, u)
		switch {
		case err != nil:
			return err
		case u.LDAP.Revision != before.LDAP.Revision:
			return staleLDAPResult()
		case secondary == "":
			if block.endsSessions() || old.endsSessions() { // sessions and share links never return
				u.Epoch++
			}
			u.LDAP, u.DirectoryGroups = &LDAPLink{r.Entry, r.From.ID, u.LDAP.Revision + 1}, r.Groups
			err = errors.Join(t.Put(entityKey(u.ID), u), t.Remove(ldapBlockKey(u.ID)))
		case r.Entry.Blocked == "":
			err = t.Remove(ldapBlockKey(u.ID))
		case old.Why == "", old.Provisional && !block.Provisional:
			err = t.Put(ldapBlockKey(u.ID), &block)
		}
		changed = t.Op() != nil
		return err
	})
	return changed && err == nil, err
}
