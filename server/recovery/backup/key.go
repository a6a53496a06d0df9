package backup

import (
	"crypto/hmac"
	"crypto/sha256"
	"encoding/json"

	"cairn/storage/base/errs"
	"cairn/storage/codec/seal"
)

const keyPurpose = "key of a metadata backup"

// Key is the key of one backup. It opens nothing else, so the command that writes the backup may know it.
type Key struct {
	Plain  []byte   `json:"key"`
	Sealed [][]byte `json:"sealed"` // Plain, once for each key of the store that opens it
}

// NewKey returns a random key that each of the store's keys opens.
func NewKey(storeKeys []seal.Key) Key {
	plain := seal.NewKey()
	key := Key{Plain: plain[:]}
	for _, k := range storeKeys {
		key.Sealed = append(key.Sealed, k.Seal(key.Plain, keyPurpose))
	}
	return key
}

// usable returns the key, unless a backup that it encrypts could never be restored.
func (k *Key) usable() (*seal.Key, error) {
	if len(k.Plain) != len(seal.Key{}) || len(k.Sealed) == 0 {
		return nil, errs.New(errs.InvalidState, "backup", "",
			"the server has sent no key for the backup: run 'cairn keys list' to check its keys")
	}
	return (*seal.Key)(k.Plain), nil
}

// hideBounds replaces the bounds of the ranges, which are names of objects, with digests. These still show that the
// ranges follow each other.
func (m *Manifest) hideBounds(key *seal.Key) {
	hide := func(p Pos) Pos {
		if len(p.Key) > 0 {
			h := hmac.New(sha256.New, key[:])
			h.Write(p.Key)
			p.Key = h.Sum(nil)
		}
		return p
	}
	for i := range m.Groups {
		g := &m.Groups[i]
		g.Start = hide(g.Start)
		if g.End != nil {
			g.End = new(hide(*g.End))
		}
	}
}

// sign authenticates the manifest, and with it the checksums of the pieces. So a piece that Verify has accepted without
// the key cannot turn out to be forged in the middle of a restore.
func (m *Manifest) sign(key *seal.Key) error {
	text, err := m.signedText()
	if err == nil {
		m.Signature = key.Seal(nil, text)
	}
	return err
}

func (m *Manifest) signedText() (string, error) {
	unsigned := *m
	unsigned.Signature, unsigned.Sum = nil, ""
	b, err := json.Marshal(&unsigned)
	return string(b), err
}

// isLocked reports whether the backup is encrypted, and Unlock has not found its key.
func (b *Backup) isLocked() bool { return b.Format > 1 && b.key == nil }

// Unlock makes the rows of an encrypted backup readable. Errors: InvalidArgument (no key of the store opens it),
// Corrupt.
func (b *Backup) Unlock(storeKeys []seal.Key) error {
	if !b.isLocked() {
		return nil
	}
	key := b.findKey(storeKeys)
	if key == nil {
		return errs.Newf(errs.InvalidArgument, "backup", b.from.String(),
			"the backup is encrypted, and no key of this node opens it, so nothing was restored. "+
				"It is of store %s: if this is another store, take the right backup. "+
				"Otherwise, mount all drives, or run 'cairn keys import keys.json --passphrase @passphrase.txt' first. "+
				"In a cluster, restore on the node that has made the backup, or on another one from that time", b.Store)
	}
	text, err := b.signedText()
	if err != nil {
		return err
	}
	if _, err := key.Open(b.Signature, text); err != nil {
		return damaged(b.from, errs.New(errs.Corrupt, "backup", ManifestName, "it was changed since it was written"))
	}
	b.key = key
	return nil
}

func (b *Backup) findKey(storeKeys []seal.Key) *seal.Key {
	for _, sealed := range b.Keys {
		for _, k := range storeKeys {
			if plain, err := k.Open(sealed, keyPurpose); err == nil && len(plain) == len(seal.Key{}) {
				return (*seal.Key)(plain)
			}
		}
	}
	return nil
}
