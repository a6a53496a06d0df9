package iam

import (
	"context"
	"slices"
	"time"

	"cairn/s3api/objects/rows"
	"cairn/storage/base/errs"
)

// AccessKey describes an access key. Its secret is only returned when the key is created.
type AccessKey struct {
	ID       string
	User     string // name of the user; "": the account itself
	Inactive bool
	Created  time.Time
	Expires  time.Time // zero: never
	Revoked  bool      // it stays inactive when its user is enabled
}

// Use is the last use of an access key, to the hour. The zero value means that no use is known.
type Use struct {
	At      time.Time
	Service string // s3, iam, sts
}

// owner is the owner of access keys: a user, or the account itself.
type owner struct {
	user    *Entity
	account *accountRow
}

func (o *owner) keys() *[]string {
	if o.user != nil {
		return &o.user.Keys
	}
	return &o.account.Keys
}

func (o *owner) name() string {
	if o.user != nil {
		return o.user.Name
	}
	return ""
}

func (d *Directory) owner(t *rows.Tx, user string) (*owner, error) {
	if user == "" {
		a, err := rows.GetOrNew[accountRow](t, accountKey(d.number))
		return &owner{account: a}, err
	}
	u, err := d.find(t, KindUser, user)
	return &owner{user: u}, err
}

func (d *Directory) putOwner(t *rows.Tx, o *owner) error {
	if o.user != nil {
		return t.Put(entityKey(o.user.ID), o.user)
	}
	return t.Put(accountKey(d.number), o.account)
}

// CreateKey creates an access key for a user, or for the account itself if user is "". The key of a disabled user is
// inactive, and that of a service account expires with its other key.
func (d *Directory) CreateKey(ctx context.Context, user string) (k AccessKey, secret string, err error) {
	seals, err := d.s.IdentityKey(ctx)
	if err != nil {
		return k, "", err
	}
	k, secret = AccessKey{ID: draw(idAccessKey, accessKeyBytes), Created: d.s.Now()}, drawSecret()
	sealed := seals.Seal([]byte(secret), secretPurpose(k.ID))
	err = d.s.change(ctx, func(t *rows.Tx) error {
		o, err := d.owner(t, user)
		if err != nil {
			return err
		}
		if len(*o.keys()) >= KeysMax {
			return refuse(LimitExceeded, "Cannot exceed quota for AccessKeysPerUser: %d", KeysMax)
		}
		k.User = o.name()
		row := &keyRow{Account: d.number, Secret: sealed, Created: k.Created}
		if o.user != nil {
			if _, k.Expires, err = keysState(t, o.user); err != nil {
				return err
			}
			k.Inactive = o.user.Disabled
			row.User, row.Inactive, row.Expires = o.user.ID, k.Inactive, k.Expires
		}
		*o.keys() = append(*o.keys(), k.ID)
		if err := d.storeKey(t, k.ID, row, &seals); err != nil {
			return err
		}
		return d.putOwner(t, o)
	})
	return k, secret, err
}

// key returns an access key if it belongs to this owner.
func (d *Directory) key(t *rows.Tx, user, id string) (*owner, *keyRow, error) {
	o, err := d.owner(t, user)
	if err != nil {
		return nil, nil, err
	}
	if !slices.Contains(*o.keys(), id) {
		return nil, nil, noKey(id)
	}
	row, err := rows.Get[keyRow](t, secretKey(id))
	if err == nil && row == nil {
		err = noKey(id)
	}
	return o, row, err
}

func noKey(id string) error {
	return refuse(NoSuchEntity, "The Access Key with id %s cannot be found.", id)
}

// SetKey makes an access key active or inactive. The key of a disabled user becomes active only with its user.
func (d *Directory) SetKey(ctx context.Context, user, id string, active bool) error {
	return d.s.change(ctx, func(t *rows.Tx) error {
		o, row, err := d.key(t, user, id)
		if err != nil {
			return err
		}
		row.Inactive, row.Revoked = !active || o.user != nil && o.user.Disabled, !active
		return d.storeKey(t, id, row, nil)
	})
}

// DeleteKey removes an access key.
func (d *Directory) DeleteKey(ctx context.Context, user, id string) error {
	return d.s.change(ctx, func(t *rows.Tx) error {
		o, row, err := d.key(t, user, id)
		if err != nil && (o == nil || !errs.Is(err, errs.Corrupt)) { // a damaged one can be deleted
			return err
		}
		if err == nil {
			if err := keepOrigin(t, row.origin(id)); err != nil {
				return err
			}
		}
		if o.user != nil && row != nil {
			o.user.LastKeyInactive, o.user.LastKeyExpires = row.Inactive, row.Expires
		}
		*o.keys() = slices.DeleteFunc(*o.keys(), func(k string) bool { return k == id })
		if err := t.Remove(secretKey(id)); err != nil {
			return err
		}
		if err := t.Remove(usedKey(id)); err != nil {
			return err
		}
		return d.putOwner(t, o)
	})
}

// Keys returns the access keys of a user, or of the account itself if user is "".
func (d *Directory) Keys(ctx context.Context, user string) (list []AccessKey, err error) {
	err = d.s.view(ctx, func(t *rows.Tx) error {
		list = nil
		o, err := d.owner(t, user)
		if err != nil {
			return err
		}
		for _, id := range *o.keys() {
			row, err := rows.Get[keyRow](t, secretKey(id))
			if errs.Is(err, errs.Corrupt) { // it grants no permissions, and can be deleted
				d.s.damaged("access key "+id, err)
				row, err = &keyRow{Inactive: true}, nil
			}
			if err != nil {
				return err
			}
			if row != nil {
				list = append(list, AccessKey{id, o.name(), row.Inactive, row.Created, row.Expires, row.Revoked})
			}
		}
		return nil
	})
	return list, err
}

// LastUse returns the owner of an access key and its last use.
func (d *Directory) LastUse(ctx context.Context, id string) (user string, use Use, err error) {
	if !isAccessKey(id) {
		return "", Use{}, noKey(id)
	}
	err = d.s.view(ctx, func(t *rows.Tx) error {
		row, err := rows.Get[keyRow](t, secretKey(id))
		if err != nil {
			return err
		}
		if row == nil || row.Account != d.number {
			return noKey(id)
		}
		if row.User != "" {
			u, err := d.byID(t, row.User)
			if err != nil {
				return err
			}
			user = u.Name
		}
		last, err := rows.GetOrNew[useRow](t, usedKey(id))
		if err != nil {
			return err
		}
		if here := d.s.uses.of(id); here.At.After(last.At) {
			last = &here
		}
		use = Use{last.At, last.Service}
		return nil
	})
	return user, use, err
}
