package kms

import (
	"context"
	"errors"
	"strconv"
	"strings"

	"cairn/s3api/auth/policy"
	"cairn/storage"
	"cairn/storage/base/errs"
	"cairn/storage/codec/seal"
)

// checking is one check of all keys.
type checking struct {
	*Service
	found    func(row, why string)
	ring     seal.Key
	opens    bool               // the ring key can be decrypted
	masters  map[string]*master // by ID; nil: its row exists and is damaged
	services map[string]bool
	asked    map[string]bool // external master keys that were already tried
}

// Check examines the rows of all keys. It calls found for each row that is damaged or missing, and for each key that
// cannot be decrypted. A Service remembers what it has opened, so only a new Service checks the current rows and seal
// keys. Check calls an external key service at most once for each of its keys. An error means that the rows could not
// be read at all.
func (s *Service) Check(ctx context.Context, found func(row, why string)) error {
	c := &checking{Service: s, found: found, masters: map[string]*master{}, services: map[string]bool{}, asked: map[string]bool{}}
	for _, step := range []func(context.Context) error{c.checkRing, c.checkServices, c.checkMasters, c.checkAliases, c.checkBucketKeys} {
		if err := step(ctx); err != nil {
			return err
		}
	}
	return nil
}

func (c *checking) checkRing(ctx context.Context) error {
	var row *ringRow
	err := c.view(ctx, func(t *tx) (err error) {
		row, err = get[ringRow](t, ringRowKey)
		return err
	})
	switch {
	case errs.Is(err, errs.Corrupt):
		c.found(ringRowKey, reason(err)+importKeys)
		return nil
	case err != nil:
		return err
	case row == nil:
		return c.ringMissing(ctx)
	}
	if c.ring, _, _, err = c.openRing(row); err != nil {
		c.found(ringRowKey, reason(err))
	}
	c.opens = err == nil
	return nil
}

// aliasesRoot is the prefix of the rows of all aliases.
const aliasesRoot = "kms/a/"

const importKeys = ": restore the keys with 'cairn keys import keys.json --passphrase @passphrase.txt'"

// ringMissing reports the ring key as missing if there are keys that it encrypts. A store without any keys has no ring
// key.
func (c *checking) ringMissing(ctx context.Context) error {
	for _, prefix := range []string{mastersPrefix, servicesPrefix, bucketsPrefix} {
		missing := false
		err := c.each(ctx, prefix, "", func(string, []byte) (bool, error) { missing = true; return false, nil })
		if err != nil {
			return err
		}
		if missing {
			c.found(ringRowKey, "the key that encrypts all others is missing"+importKeys)
			return nil
		}
	}
	return nil
}

// reason returns the innermost error that comes from this store: operators need the cause, not the error that clients
// get.
func reason(err error) string {
	var e *errs.Error
	for cause := err; errors.As(cause, &e); cause = e.Err {
		err = e
	}
	return err.Error()
}

func (c *checking) checkServices(ctx context.Context) error {
	return c.each(ctx, servicesPrefix, "", func(key string, value []byte) (bool, error) {
		name, row := strings.TrimPrefix(key, servicesPrefix), &serviceRow{}
		c.services[name] = true
		if err := decode(key, value, row); err != nil {
			c.found(key, reason(err)+": add the key service again ('cairn keys service add --help')")
		} else if c.opens {
			if _, err := c.ring.Open(row.Sealed, servicePurpose(name)); err != nil {
				c.found(key, "the credentials for the external key service cannot be decrypted: add it again ('cairn keys service add --help')")
			}
		}
		return true, nil
	})
}

func (c *checking) checkMasters(ctx context.Context) error {
	return c.each(ctx, mastersPrefix, "", func(key string, value []byte) (bool, error) {
		id, row := strings.TrimPrefix(key, mastersPrefix), &masterRow{}
		c.masters[id] = nil
		if err := decode(key, value, row); err != nil {
			c.found(key, reason(err)+importKeys)
			return true, nil
		}
		if row.Service != "" && !c.services[row.Service] {
			c.found(serviceKey(row.Service), "the external key service of "+c.arn(row.Account, "key/"+id)+" is missing: add it again ('cairn keys service add --help')")
		}
		if row.Policy != "" {
			if _, err := policy.ParseKey([]byte(row.Policy), row.Principals); err != nil {
				c.found(key, "the policy of the key is damaged and denies everything: "+err.Error())
			}
		}
		if !c.opens {
			return true, nil
		}
		m := c.open(&c.ring, id, row)
		if m.damaged != nil {
			c.found(key, reason(m.damaged))
		}
		c.masters[id] = m
		return true, nil
	})
}

// checkAliases also checks that each managed key has its alias.
func (c *checking) checkAliases(ctx context.Context) error {
	leads := map[string]bool{} // aliases of managed keys, by master key
	err := c.each(ctx, aliasesRoot, "", func(key string, value []byte) (bool, error) {
		row := &aliasRow{}
		if err := decode(key, value, row); err != nil {
			c.found(key, reason(err)+": delete the alias and create it again")
			return true, nil
		}
		if _, there := c.masters[row.Key]; !there {
			c.found(masterKey(row.Key), "the key is missing, and the alias "+strings.TrimPrefix(key, aliasesRoot)+" leads to it"+importKeys)
		}
		leads[row.Key] = true
		return true, nil
	})
	if err != nil {
		return err
	}
	for id, m := range c.masters {
		if m != nil && m.row.Managed && !m.row.Adopted && !leads[id] {
			c.found(aliasKey(policy.AccountNumber(m.row.Account), strings.TrimPrefix(managedAlias, aliasPrefix)), "no alias leads to the account's own key "+m.arn+": new objects get another key")
		}
	}
	return nil
}

func (c *checking) checkBucketKeys(ctx context.Context) error {
	return c.each(ctx, bucketsPrefix, "", func(key string, value []byte) (bool, error) {
		row := &bucketRow{}
		if err := decode(key, value, row); err != nil {
			c.found(key, reason(err)+importKeys)
			return true, nil
		}
		m, there := c.masters[row.Master]
		if !there && row.Master == storeID { // others may have been deleted on purpose
			c.found(masterKey(storeID), "the store's own key is missing, and bucket keys are encrypted with it"+importKeys)
			c.masters[storeID] = nil // reported once
		}
		if m == nil || m.row.Service != "" && c.asked[m.id] {
			return true, nil
		}
		c.asked[m.id] = m.row.Service != ""
		if err := c.bucketKeyOpens(ctx, m, key, row); err != nil {
			c.found(key, "the bucket key cannot be decrypted: "+reason(err))
		}
		return true, nil
	})
}

func (c *checking) bucketKeyOpens(ctx context.Context, m *master, key string, row *bucketRow) error {
	number, id, _ := strings.Cut(strings.TrimPrefix(key, bucketsPrefix), "/")
	b, err := strconv.ParseUint(number, 16, 64)
	if err != nil {
		return err
	}
	e, err := parseEnvelope(row.Sealed)
	if err != nil {
		return err
	}
	_, err = c.take(ctx, m, &e, ofBuckets, bucketContext(storage.BucketID(b), id))
	return err
}
