package iam

import (
	"cmp"
	"context"
	"slices"
	"strings"
	"time"
	"unicode"
	"unicode/utf8"

	"cairn/s3api/objects/rows"
	"cairn/storage/base/errs"
	"cairn/storage/codec/seal"
)

// Limits of access keys that the caller chooses, in bytes. The minimums are MinIO's.
const (
	ChosenKeyMin    = 3
	ChosenKeyMax    = 128
	ChosenSecretMin = 8
	ChosenSecretMax = 256
)

// ChosenKey is an access key whose ID and secret the caller chooses, because clients already have them.
type ChosenKey struct {
	ID, Secret string
	Inactive   bool      // the user is disabled: in other stores, a key is a user
	Expires    time.Time // zero: never
	KeyOnly    bool      // Inactive concerns only this key, and the user stays as it is
}

// CheckKey returns why a user cannot have this key, or nil. It does not check whether another user has it.
func (d *Directory) CheckKey(k ChosenKey) error {
	switch {
	case !isAccessKey(k.ID):
		return refuse(ValidationError, "An access key must have %d to %d characters, without spaces, commas and colons", ChosenKeyMin, ChosenKeyMax)
	case len(k.ID) == accessKeyBytes && strings.HasPrefix(k.ID, sessionKeyPrefix):
		return refuse(ValidationError, "Access keys of %d characters that begin with %s are reserved for temporary credentials", accessKeyBytes, sessionKeyPrefix)
	case d.IsReserved(k.ID):
		return refuse(EntityAlreadyExists, "The access key %s belongs to root or to another account", k.ID)
	case len(k.Secret) < ChosenSecretMin || len(k.Secret) > ChosenSecretMax || !utf8.ValidString(k.Secret) || strings.ContainsFunc(k.Secret, unicode.IsControl):
		return refuse(ValidationError, "A secret key must have %d to %d characters, without control characters", ChosenSecretMin, ChosenSecretMax)
	}
	return nil
}

// IsReserved reports whether an access key belongs to an account of the configuration.
func (d *Directory) IsReserved(accessKey string) bool {
	return d.s.cfg.Reserved != nil && d.s.cfg.Reserved(accessKey)
}

// PutKey gives a user an access key, or changes the one that it has with this ID. EntityAlreadyExists: the key has
// another owner.
func (d *Directory) PutKey(ctx context.Context, user string, k ChosenKey) error {
	seals, err := d.sealsFor(ctx, k)
	if err != nil {
		return err
	}
	return d.update(ctx, KindUser, user, func(t *rows.Tx, u *Entity) error { return d.putKey(t, u, k, &seals) })
}

// PutSecret is like PutKey, but enables nothing: the user and an existing key keep their state and expiry.
func (d *Directory) PutSecret(ctx context.Context, user string, k ChosenKey) error {
	seals, err := d.sealsFor(ctx, k)
	if err != nil {
		return err
	}
	return d.update(ctx, KindUser, user, func(t *rows.Tx, u *Entity) error {
		isNew := !slices.Contains(u.Keys, k.ID)
		if isNew {
			if err := d.putKey(t, u, ChosenKey{ID: k.ID, Secret: k.Secret, Inactive: k.Inactive, KeyOnly: true}, &seals); err != nil {
				return err
			}
		}
		row, err := rows.Get[keyRow](t, secretKey(k.ID))
		if row == nil || err != nil {
			return cmp.Or(err, noKey(k.ID))
		}
		row.Secret, row.Revoked = seals.Seal([]byte(k.Secret), secretPurpose(k.ID)), row.Revoked || isNew && k.Inactive
		return d.storeKey(t, k.ID, row, &seals)
	})
}

func (d *Directory) sealsFor(ctx context.Context, k ChosenKey) (seal.Key, error) {
	if err := d.CheckKey(k); err != nil {
		return seal.Key{}, err
	}
	seals, err := d.s.IdentityKey(ctx)
	if err != nil {
		return seals, err
	}
	return seals, d.checkNotLeaked(ctx, k, &seals)
}

func (d *Directory) putKey(t *rows.Tx, u *Entity, k ChosenKey, seals *seal.Key) error {
	if k.Inactive && !k.KeyOnly {
		if err := setDisabled(t, u, true); err != nil {
			return err
		}
	}
	if k.Inactive = k.Inactive || k.KeyOnly && u.Disabled; u.Disabled && !k.Inactive {
		if err := enableWithoutKeys(t, u); err != nil {
			return err
		}
	}
	row := &keyRow{Account: d.number, User: u.ID, Secret: seals.Seal([]byte(k.Secret), secretPurpose(k.ID)), Inactive: k.Inactive, Created: d.s.Now(), Expires: k.Expires.UTC()}
	if slices.Contains(u.Keys, k.ID) {
		if old, err := rows.Get[keyRow](t, secretKey(k.ID)); err == nil && old != nil { // a damaged one is replaced
			row.Created, row.Revoked = old.Created, old.Revoked && k.Inactive
		}
		return d.storeKey(t, k.ID, row, seals)
	}
	switch taken, err := t.Has(secretKey(k.ID)); {
	case err != nil:
		return err
	case taken:
		return refuse(EntityAlreadyExists, "The access key %s belongs to another user", k.ID)
	case len(u.Keys) >= KeysMax:
		return refuse(LimitExceeded, "Cannot exceed quota for AccessKeysPerUser: %d", KeysMax)
	}
	u.Keys = append(u.Keys, k.ID)
	return d.storeKey(t, k.ID, row, seals)
}

// KeyOwner returns the user who has an access key, and the key with its secret, even if it is inactive. NoSuchEntity:
// no user of this account has it.
func (d *Directory) KeyOwner(ctx context.Context, id string) (u *Entity, k ChosenKey, err error) {
	if !isAccessKey(id) {
		return nil, k, noKey(id)
	}
	err = d.s.view(ctx, func(t *rows.Tx) error {
		row, err := rows.Get[keyRow](t, secretKey(id))
		if err != nil {
			return err
		}
		if row == nil || row.Account != d.number || row.User == "" {
			return noKey(id)
		}
		seals, err := d.s.identityKey(t)
		if err != nil {
			return err
		}
		secret, err := seals.Open(row.Secret, secretPurpose(id))
		if err != nil {
			return &errs.Error{Kind: errs.Corrupt, Op: operation, Subject: "the secret of " + id, Err: err}
		}
		k = ChosenKey{ID: id, Secret: string(secret), Inactive: row.Inactive, Expires: row.Expires}
		u, err = d.byID(t, row.User)
		return err
	})
	return u, k, err
}
