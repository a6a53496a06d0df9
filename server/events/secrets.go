package events

import (
	"cairn/proto/metapb"
	"cairn/server/events/target"
	"cairn/server/events/target/catalog"
	"cairn/storage/base/errs"
	"cairn/storage/codec/seal"
)

// Keys are the keys that seal the secrets of targets.
type Keys interface {
	// SealKey returns the present key. NotFound: it does not exist yet, and create is not set.
	SealKey(create bool) (seal.Key, error)
	// FormerKeys returns the keys that may have sealed secrets before.
	FormerKeys() []seal.Key
}

// Unseal returns the secrets of a target, whichever key of this store has sealed them.
func Unseal(keys Keys, t *metapb.SysTarget) (map[string]string, error) {
	if len(t.Secrets) == 0 {
		return nil, nil
	}
	key, err := keys.SealKey(false)
	if err != nil {
		return nil, err
	}
	if secrets, err := catalog.Unseal(key, t); err == nil {
		return secrets, nil
	}
	return UnsealFormer(keys, t)
}

// UnsealFormer opens the secrets of a target that were sealed with a former key, because the CA is being replaced or
// the metadata was restored from an old backup.
func UnsealFormer(keys Keys, t *metapb.SysTarget) (map[string]string, error) {
	for _, key := range keys.FormerKeys() {
		if secrets, err := catalog.Unseal(key, t); err == nil {
			return secrets, nil
		}
	}
	return nil, errs.New(errs.Corrupt, "seal key", t.Name,
		"no key of this store opens the secrets of the target: set it up again with --replace")
}

// Opener implements delivery.Opener. It opens targets as they are configured.
type Opener struct {
	Kinds catalog.Catalog
	Keys  Keys
}

// Open implements delivery.Opener.
func (o Opener) Open(t *metapb.SysTarget) (target.Target, error) {
	secrets, err := Unseal(o.Keys, t)
	if err != nil {
		return nil, err
	}
	return o.Kinds.Open(t, secrets)
}
