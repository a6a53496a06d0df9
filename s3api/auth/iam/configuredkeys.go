package iam

import (
	"context"
	"crypto/hmac"
	"crypto/sha256"
	"encoding/hex"
	"errors"
	"slices"
	"strings"

	"cairn/cluster/meta/sysstate"
	"cairn/s3api/auth/policy"
	"cairn/s3api/objects/rows"
	"cairn/storage/base/errs"
	"cairn/storage/codec/seal"
)

// A key of the servers' configuration has no row in which to keep a serial, and nodes can have different ones for a
// while. So its origin is computed: configured-ACCOUNT/ACCESSKEY:STORE-SECRET. Both parts of the serial are digests
// under the identity key, so that a stolen drive does not help to guess the secret. It has an originRow only once it
// has created a key or password, or was revoked.

// configuredPrefix begins an empty row for each origin that a server has had, so that it can be revoked even if it has
// created nothing. A primary does not replace these rows: each store has its own configuration.
const configuredPrefix = "configured/"

// IsAutomaticRow reports whether a server writes a row without any request.
func IsAutomaticRow(key string) bool {
	return key == identityKeyRow || strings.HasPrefix(key, configuredPrefix)
}

// RecordConfiguredKey records that a server has, or has had, a key in its configuration.
func (s *Service) RecordConfiguredKey(ctx context.Context, k *policy.ConfiguredKey) error {
	key, err := s.IdentityKey(ctx)
	if err != nil {
		return err
	}
	row, exists := configuredPrefix+ConfiguredOrigin(&key, k), false
	err = s.view(ctx, func(t *rows.Tx) error {
		exists, err = t.Has(row)
		return err
	})
	if exists || err != nil {
		return err
	}
	return s.changeLocal(ctx, func(t *rows.Tx) error {
		ofAccount := configuredPrefix + policy.ConfiguredOriginPrefix + k.Number + "/"
		err := eachOfAll(t, ofAccount, func(rest string, _ []byte) error {
			if ofAccount+rest == row { // another node was faster
				return nil
			}
			return t.Put(keyReplacedRow(k.Number), &originRow{})
		})
		return errors.Join(err, t.Put(row, &originRow{}))
	})
}

// keyReplacedRow names an empty row that exists once an account has had a second configured key. Its links of an
// UnknownOrigin then end, because they may come from the first one.
func keyReplacedRow(number string) string { return configuredPrefix + UnknownOrigin(number) }

// ConfiguredOrigin returns the origin of a configured key. identityKey is the result of IdentityKey.
func ConfiguredOrigin(identityKey *seal.Key, k *policy.ConfiguredKey) string {
	digest := func(text string) string {
		h := hmac.New(sha256.New, identityKey[:])
		h.Write([]byte("cairn: configured origin, 1 " + text))
		return hex.EncodeToString(h.Sum(nil))
	}
	return originOf(policy.ConfiguredOriginPrefix+k.Number, k.AccessKey, digest("")[:storeDigits]+"-"+digest(k.Secret)[:16])
}

const storeDigits = 8

// IsConfiguredOrigin reports whether an origin is a key of the configuration, present or former, of any store.
func IsConfiguredOrigin(origin string) bool {
	return strings.HasPrefix(origin, policy.ConfiguredOriginPrefix)
}

// ConfiguredKeyRevoked reports whether RevokeKey has ended the secret of a key that is in the configuration nevertheless.
// It writes nothing.
func (s *Service) ConfiguredKeyRevoked(ctx context.Context, k *policy.ConfiguredKey) (revoked bool, err error) {
	err = s.cfg.Meta.Configuration(ctx, func(r sysstate.Reader) error {
		revoked, err = s.ConfiguredKeyRevokedIn(r, k)
		return err
	})
	return revoked, err
}

// ConfiguredKeyRevokedIn is ConfiguredKeyRevoked for one copy of the rows.
func (s *Service) ConfiguredKeyRevokedIn(r sysstate.Reader, k *policy.ConfiguredKey) (bool, error) {
	t := rows.New(r, operation)
	key, err := s.identityKey(t)
	if err == nil {
		return s.isLeaked(t, &key, k.Secret, "")
	}
	// Without the identity key, secrets cannot be compared. Root must still be able to repair the store.
	suspect := false
	err = eachOfAll(t, originsPrefix+policy.ConfiguredOriginPrefix+k.Number+"/"+k.AccessKey+":", func(name string, value []byte) error {
		var row originRow
		suspect = suspect || decode(name, value, &row) != nil || row.Revoked
		return nil
	})
	if suspect {
		return false, errs.New(errs.Unavailable, "", k.AccessKey,
			"a secret of this access key was revoked, and the store lacks the key to tell which: "+
				"restore its key files, or configure another access key")
	}
	return false, err
}

// callerOrigin returns the origin of what the caller creates, or "". The identity key must exist.
func (d *Directory) callerOrigin(t *rows.Tx) (string, error) {
	if d.caller == nil {
		return "", nil
	}
	if d.caller.ConfiguredKey == nil {
		return d.caller.Origin, nil
	}
	key, err := d.s.identityKey(t)
	return ConfiguredOrigin(&key, d.caller.ConfiguredKey), err
}

// Creator describes the credentials that have created a key or password.
type Creator struct {
	Origin    string // "": unknown
	AccessKey string // "": a password
	Revoked   bool
}

// IsReplaced reports whether an origin is a key that this store had in its configuration, and no longer has. present
// contains the origins of all configured keys.
func IsReplaced(origin string, present []string) bool {
	_, _, serial := splitOrigin(origin)
	return IsConfiguredOrigin(origin) && !slices.Contains(present, origin) && slices.ContainsFunc(present, func(p string) bool {
		_, _, own := splitOrigin(p)
		return strings.HasPrefix(serial, own[:storeDigits])
	})
}

// ReplacedSources returns, for each origin that has created something, the replaced key from which it came, directly or
// not. So revoking that key would end what it has created. Keys that are revoked already do not count. For present, see
// IsReplaced.
func (s *Service) ReplacedSources(ctx context.Context, present []string) (accessKeys map[string]string, err error) {
	var created map[string][]string
	var queue []string
	err = s.view(ctx, func(t *rows.Tx) error {
		accessKeys, created, queue = map[string]string{}, map[string][]string{}, nil
		return eachOfAll(t, originsPrefix, func(origin string, value []byte) error {
			var row originRow
			switch {
			case decode(origin, value, &row) != nil || !row.Creator:
			case !IsReplaced(origin, present):
				created[row.By] = append(created[row.By], origin)
			case !row.Revoked:
				_, accessKeys[origin], _ = splitOrigin(origin)
				queue = append(queue, origin)
			}
			return nil
		})
	})
	for ; len(queue) > 0; queue = queue[1:] { // each origin has one creator, so none is reached twice
		for _, origin := range created[queue[0]] {
			accessKeys[origin], queue = accessKeys[queue[0]], append(queue, origin)
		}
	}
	return accessKeys, err
}

// CreatorOf returns the creator of an access key or, for "", of the password of the user with this ID.
func (s *Service) CreatorOf(ctx context.Context, userID, accessKey string) (c Creator, err error) {
	err = s.view(ctx, func(t *rows.Tx) error {
		origin, err := presentOrigin(t, userID, accessKey)
		if c = (Creator{}); origin == "" {
			return err
		}
		row, err := rows.GetOrNew[originRow](t, originsPrefix+origin)
		if err == nil {
			c.Origin = row.By
			_, c.AccessKey, _ = splitOrigin(row.By)
		}
		if c.Origin != "" {
			c.Revoked, err = isRevokedOrigin(t, c.Origin)
		}
		return err
	})
	return c, err
}

// presentOrigin returns the origin of an access key or, for "", of a user's password. It is "" if there is none.
func presentOrigin(t *rows.Tx, userID, accessKey string) (string, error) {
	if accessKey != "" {
		row, err := rows.Get[keyRow](t, secretKey(accessKey))
		if err != nil || row == nil {
			return "", err
		}
		return row.origin(accessKey), nil
	}
	row, err := rows.Get[loginRow](t, loginKey(userID))
	if err != nil || row == nil {
		return "", err
	}
	return originOf(userID, "", row.Serial), nil
}

// wasConfigured reports whether a secret belonged to a configured key that was revoked.
func wasConfigured(t *rows.Tx, identityKey *seal.Key, secret string) (found bool, err error) {
	err = eachOfAll(t, originsPrefix+policy.ConfiguredOriginPrefix, func(rest string, value []byte) error {
		number, accessKey, _ := splitOrigin(rest)
		origin := ConfiguredOrigin(identityKey, &policy.ConfiguredKey{Number: number, AccessKey: accessKey, Secret: secret})
		var row originRow
		found = found || (origin == policy.ConfiguredOriginPrefix+rest && (decode(rest, value, &row) != nil || row.Revoked))
		return nil
	})
	return found, err
}
