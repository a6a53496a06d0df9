package kms

import (
	"context"
	"encoding/json"
	"slices"
	"strings"
	"time"

	"cairn/s3api/auth/policy"
	"cairn/storage/base/errs"
)

// Two stores that replicate as a whole have the same keys, so that the same users can read an object on both. They
// share everything that decides about access, and no key material: each store seals with its own.

// keyDescription is what another store learns of a master key.
type keyDescription struct {
	Row     masterRow `json:"row"` // without versions
	Aliases []string  `json:"aliases,omitempty"`
}

// markChanged records a change of what other stores learn of a key.
func (s *Service) markChanged(row *masterRow) {
	row.Changed = latest(s.cfg.Now().UTC(), row.Changed.Add(time.Millisecond))
}

// replaces reports whether the primary's state of a key replaces the one here. A change that the primary has made does
// so once, even if the key was changed here later. A state that it has only taken from here is no such change.
func (d *keyDescription) replaces(row *masterRow) bool {
	unseen := d.Row.Changed.After(d.Row.Followed) && d.Row.Changed.After(row.Followed)
	return unseen || !d.Row.Changed.Before(row.Changed)
}

// SharedID returns the ID of a key, which is the same on both stores. It returns "" for a key of alias/aws/s3: replicas
// of earlier releases have that of their own store, which protects them equally.
func (s *Service) SharedID(ctx context.Context, arn string) (string, error) {
	_, id, _ := strings.Cut(arn, ":key/")
	m, err := s.byID(ctx, id)
	switch {
	case Is(err, NotFound), errs.Is(err, errs.Corrupt):
		return id, nil
	case err != nil || m.row.Managed:
		return "", err
	}
	return id, nil
}

// Descriptions returns the descriptions of all master keys by their IDs, for Adopt at another store. A key whose
// deletion is scheduled counts as disabled: each store deletes only on the command of its own operator.
func (s *Service) Descriptions(ctx context.Context) (map[string][]byte, error) {
	aliases := map[string][]string{}
	err := s.each(ctx, aliasesRoot, "", func(key string, value []byte) (bool, error) {
		row := &aliasRow{}
		_, name, _ := strings.Cut(strings.TrimPrefix(key, aliasesRoot), "/")
		if decode(key, value, row) == nil && aliasPrefix+name != managedAlias { // each store has its own default key
			aliases[row.Key] = append(aliases[row.Key], name)
		}
		return true, nil
	})
	if err != nil {
		return nil, err
	}
	all := map[string][]byte{}
	return all, s.eachMaster(ctx, func(id string, row *masterRow) (err error) {
		if id != storeID {
			row.Disabled = row.Disabled || !row.DeleteAt.IsZero()
			row.Versions, row.DeleteAt, row.Rotated = nil, time.Time{}, time.Time{}
			all[id], err = json.Marshal(keyDescription{*row, aliases[id]})
		}
		return err
	})
}

// Adopt creates a key from the description of another store, unless it exists or was deleted here. If that store is the
// primary, the key also gets its aliases, and its state if that replaces the one here.
func (s *Service) Adopt(ctx context.Context, id string, text []byte, fromPrimary bool) error {
	var d keyDescription
	if json.Unmarshal(text, &d) != nil || !isID(id) || d.Row.Account == "" || slices.ContainsFunc(d.Aliases, func(name string) bool {
		_, err := checkAlias(aliasPrefix + name)
		return err != nil
	}) {
		return errs.New(errs.InvalidArgument, operation, clip(id), "the description of the key is malformed")
	}
	ring, err := s.ringKey(ctx)
	if err != nil {
		return err
	}
	now, err := s.storeTime(ctx)
	if err != nil {
		return err
	}
	exists := false
	err = s.change(ctx, func(t *tx) error {
		row, err := get[masterRow](t, masterKey(id))
		if err != nil {
			return err
		}
		if exists = row != nil; exists && (!fromPrimary || !d.replaces(row)) {
			return nil
		}
		before, err := json.Marshal(row)
		if err != nil {
			return err
		}
		if !exists {
			if gone, err := t.Has(gonePrefix + id); gone || err != nil {
				return err
			}
			row, exists = &masterRow{Account: d.Row.Account, Created: d.Row.Created, Managed: d.Row.Managed, Adopted: true}, true
			if shared, err := t.useService(d.Row.Service); err != nil {
				return err
			} else if shared {
				row.Service, row.Remote = d.Row.Service, d.Row.Remote
			} else if d.Row.Service != "" { // the service could not revoke local material
				return errs.Newf(errs.InvalidArgument, operation, id, "the key is in the key service %s: add that service to both stores under this name", clip(d.Row.Service))
			} else {
				row.Versions = []version{newVersion(&ring, id, 1, now)}
			}
		}
		row.Description, row.Tags, row.Policy, row.Principals = d.Row.Description, d.Row.Tags, d.Row.Policy, d.Row.Principals
		row.Disabled, row.RotateDays, row.Changed, row.Followed = d.Row.Disabled, d.Row.RotateDays, d.Row.Changed, d.Row.Changed
		if after, err := json.Marshal(row); err != nil || string(after) == string(before) {
			return err
		}
		return t.put(masterKey(id), row)
	})
	if err != nil || !exists || !fromPrimary {
		return err
	}
	for _, name := range d.Aliases {
		if err := s.adoptAlias(ctx, aliasKey(policy.AccountNumber(d.Row.Account), name), id, now); err != nil {
			return err
		}
	}
	return nil
}

// useService reports whether this store has a key service with the name. RemoveService notices its new key by the
// write.
func (t *tx) useService(name string) (bool, error) {
	if name == "" {
		return false, nil
	}
	service, err := get[serviceRow](t, serviceKey(name))
	if err != nil || service == nil {
		return false, err
	}
	return true, t.put(serviceKey(name), service)
}

// adoptAlias makes an alias refer to a key of the primary. It leaves an alias alone that an operator has given to
// another key here, because a replication rule may name it.
func (s *Service) adoptAlias(ctx context.Context, at, id string, now time.Time) error {
	return s.change(ctx, func(t *tx) error {
		row, err := get[aliasRow](t, at)
		switch {
		case err != nil:
			return err
		case row == nil:
			row = &aliasRow{Created: now}
		case row.Adopted == (row.Key == id):
			return nil
		}
		row.Key, row.Updated, row.Adopted = id, now, true
		return t.put(at, row)
	})
}

// DropAliases removes the adopted aliases of keys that are not in their descriptions any longer. all has descriptions
// of the primary by ID.
func (s *Service) DropAliases(ctx context.Context, all map[string][]byte) error {
	stale := map[string]string{} // the key of each row
	err := s.each(ctx, aliasesRoot, "", func(key string, value []byte) (bool, error) {
		row, d := &aliasRow{}, &keyDescription{}
		_, name, _ := strings.Cut(strings.TrimPrefix(key, aliasesRoot), "/")
		if decode(key, value, row) == nil && row.Adopted && json.Unmarshal(all[row.Key], d) == nil && !slices.Contains(d.Aliases, name) {
			stale[key] = row.Key
		}
		return true, nil
	})
	for at, id := range stale {
		if err == nil {
			err = s.change(ctx, func(t *tx) error {
				if row, err := get[aliasRow](t, at); err != nil || row == nil || row.Key != id {
					return err
				}
				return t.remove(at)
			})
		}
	}
	return err
}
