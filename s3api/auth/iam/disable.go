package iam

import (
	"cmp"
	"context"
	"time"

	"cairn/s3api/auth/policy"
	"cairn/s3api/objects/rows"
	"cairn/storage/base/errs"
)

// SetUserDisabled disables or enables a user with all its keys, in one step. A disabled user has only inactive keys,
// cannot sign in, and passes on no permissions. Its sessions and share links do not return when it is enabled.
func (d *Directory) SetUserDisabled(ctx context.Context, user string, disabled bool) error {
	return d.s.change(ctx, d.updating(KindUser, user, func(t *rows.Tx, u *Entity) error { return setDisabled(t, u, disabled) }))
}

func setDisabled(t *rows.Tx, u *Entity, disabled bool) error {
	if disabled {
		u.Epoch++
	}
	u.Disabled, u.LastKeyInactive = disabled, u.LastKeyInactive && disabled
	return eachKey(t, u, func(id string, k *keyRow) error {
		k.Inactive = disabled || k.Revoked
		return t.Put(secretKey(id), k)
	})
}

// EnableWithKey activates a key. If its user is disabled, it enables the user with only that key.
func (d *Directory) EnableWithKey(ctx context.Context, user, id string) error {
	return d.update(ctx, KindUser, user, func(t *rows.Tx, u *Entity) error {
		_, row, err := d.key(t, user, id)
		if err == nil && u.Disabled {
			err = enableWithoutKeys(t, u)
		}
		if err != nil {
			return err
		}
		row.Inactive, row.Revoked = false, false
		return d.storeKey(t, id, row, nil)
	})
}

// enableWithoutKeys enables a disabled user, before the caller activates one key. The operator has chosen that key, so
// the others must not return when the user is enabled another time.
func enableWithoutKeys(t *rows.Tx, u *Entity) error {
	u.Disabled = false
	return eachKey(t, u, func(id string, k *keyRow) error {
		k.Revoked = k.Inactive
		return t.Put(secretKey(id), k)
	})
}

// eachKey calls fn for the access keys of a user. It skips damaged ones, because they grant nothing.
func eachKey(t *rows.Tx, u *Entity, fn func(id string, k *keyRow) error) error {
	for _, id := range u.Keys {
		k, err := rows.Get[keyRow](t, secretKey(id))
		if err == nil && k != nil {
			err = fn(id, k)
		}
		if err != nil && !errs.Is(err, errs.Corrupt) {
			return err
		}
	}
	return nil
}

// keysState reports whether a user has an active access key, and returns the earliest expiry of its keys; zero: none.
func keysState(t *rows.Tx, u *Entity) (active bool, expires time.Time, err error) {
	if len(u.Keys) == 0 && u.Service != nil {
		return false, u.LastKeyExpires, nil
	}
	err = eachKey(t, u, func(_ string, k *keyRow) error {
		active = active || !k.Inactive
		if !k.Expires.IsZero() && (expires.IsZero() || k.Expires.Before(expires)) {
			expires = k.Expires
		}
		return nil
	})
	return active, expires, err
}

// dependsOnKeys reports whether the lack of an active key means that the user's keys were deactivated.
func (e *Entity) dependsOnKeys() bool { return e.LDAP == nil && (len(e.Keys) > 0 || e.LastKeyInactive) }

// addState adds to the identity of a user whether it is disabled, and until when it is valid.
func (s *Service) addState(t *rows.Tx, u *Entity, id *policy.Identity) error {
	blocked, err := ldapBlocked(t, u)
	if err != nil {
		return err
	}
	id.Source, id.Disabled = policy.Source{Account: id.Account, UserID: u.ID, Epoch: u.Epoch}, u.Disabled || blocked != ""
	if u.Service != nil { // it stands for its key
		active, expires, err := keysState(t, u)
		if err != nil {
			return err
		}
		id.Expires, id.Disabled = expires, id.Disabled || !active
		if err := s.inherit(t, u, id); err != nil {
			return err
		}
	}
	if id.Disabled {
		name := "user " + u.Name + ", who is " + cmp.Or(blocked, "disabled")
		if u.Service != nil {
			name = "service account " + u.Name + ", which is disabled, or whose user is disabled or deleted"
		}
		id.Policies = []*policy.Policy{s.policyOf(name, `{"Statement":{"Effect":"Deny","Action":"*","Resource":"*"}}`)}
	}
	return nil
}
