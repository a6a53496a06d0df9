package kms

import (
	"context"
	"crypto/hmac"
	"crypto/sha256"
	"encoding/binary"
	"encoding/json"
	"errors"
	"slices"
	"time"

	"cairn/storage/base/errs"
	"cairn/storage/base/retry"
	"cairn/storage/chunkio/crypt"
	"cairn/storage/codec/seal"
)

// RecoveryFileName is the name of a file on every drive. With its keys, the objects on the drive can be read after all
// metadata has been lost.
const RecoveryFileName = "objects.keys"

// recoveryFile contains the ring key and the master keys, sealed as in their rows.
type recoveryFile struct {
	Format int             `json:"format"`
	Ring   []byte          `json:"ring"`
	Keys   []recoveryOwner `json:"keys"`
	// Former are keys that the metadata no longer has although they were never deleted. Objects on the drives may need
	// them.
	Former []formerKeys `json:"former,omitempty"`
}

type recoveryOwner struct {
	ID       string    `json:"id"`
	Versions []version `json:"versions"`
}

// formerKeys are keys that are sealed with the same ring key.
type formerKeys struct {
	Ring []byte          `json:"ring"`
	Keys []recoveryOwner `json:"keys,omitempty"`
	// KeepMS is the value of the store (topology.Topology) whose metadata was restored without these keys. They are removed
	// after 'cairn salvage release' has ended that state. 0: they stay.
	KeepMS int64 `json:"keep_ms,omitempty"`
}

const (
	recoveryFileFormat   = 1
	RecoveryFileBytesMax = 256 << 20 // far more than the keys of an account need
)

// deriveRecoveryKey returns the key that seals the recovery copies of data keys, and its name. For the store's own
// master key, it derives from the ring key, because older versions of that master key are dropped. For other master
// keys, it derives from a version and becomes unavailable when the master key is deleted.
func deriveRecoveryKey(ring *seal.Key, id string, v uint32, key []byte) (crypt.RecoveryKeyName, *[32]byte) {
	var name crypt.RecoveryKeyName
	if id == storeID {
		key = ring[:]
	} else {
		copy(name[:], idBytes(id))
		binary.BigEndian.PutUint32(name[uuidBytes:], v)
	}
	h := hmac.New(sha256.New, key)
	h.Write([]byte("cairn spare keys 1"))
	return name, (*[32]byte)(h.Sum(nil))
}

// newRecoveryKey returns the key that seals the recovery copies of data keys that the current version of a master key
// protects.
func newRecoveryKey(ring *seal.Key, m *master) *crypt.RecoveryKey {
	if m.row.Service != "" || len(m.row.Versions) == 0 {
		s := &crypt.RecoveryKey{Kind: crypt.RecoveryByService}
		copy(s.Name[:], idBytes(m.id))
		return s
	}
	last := m.row.Versions[len(m.row.Versions)-1].Number
	s := &crypt.RecoveryKey{Kind: crypt.RecoveryByStore}
	name, by := deriveRecoveryKey(ring, m.id, last, m.last[:])
	s.Name, s.By = name, *by
	return s
}

// RecoveryKey returns the key that seals the recovery copies of data keys under a master key. name is an ID or ARN. ""
// means the store's own key.
func (s *Service) RecoveryKey(ctx context.Context, name string) (*crypt.RecoveryKey, error) {
	id := storeID
	if name != "" {
		var err error
		if id, err = s.named(ctx, "", name); err != nil {
			return nil, err
		}
	}
	m, err := s.byID(ctx, id)
	if err != nil {
		return nil, err
	}
	if m.spare == nil {
		return nil, m.damaged
	}
	s.awaitCopy(ctx, m)
	return m.spare, nil
}

// copyWait is how long a new master key is held back while the drives lack their copy. A drive that hangs must not stop
// writes for longer: the metadata has the key anyway.
const copyWait = 5 * time.Second

// awaitCopy waits until the drives have the current version of a master key, if that version is new.
func (s *Service) awaitCopy(ctx context.Context, m *master) {
	if s.cfg.Copied == nil || len(m.row.Versions) == 0 {
		return
	}
	v := &m.row.Versions[len(m.row.Versions)-1]
	left := copyWait - s.cfg.Now().Sub(v.Made).Abs()
	if left <= 0 {
		return
	}
	ctx, cancel := context.WithTimeout(ctx, left)
	defer cancel()
	backoff := retry.Backoff{Min: time.Millisecond, Max: 50 * time.Millisecond}
	for ctx.Err() == nil && !s.cfg.Copied(m.id, v.Number) {
		backoff.Wait(ctx)
	}
}

// SalvageKeys are the keys with which crypt.Salvage opens objects. Several keys can have the same name, see
// crypt.NewSalvage.
type SalvageKeys map[crypt.RecoveryKeyName][][32]byte

// Find returns the keys with a name, as crypt.NewSalvage needs it.
func (k SalvageKeys) Find(name crypt.RecoveryKeyName) [][32]byte { return k[name] }

// Add adds the keys of another drive.
func (k SalvageKeys) Add(others SalvageKeys) {
	for name, keys := range others {
		for _, by := range keys {
			k.add(name, &by)
		}
	}
}

func (k SalvageKeys) add(name crypt.RecoveryKeyName, by *[32]byte) {
	if !slices.Contains(k[name], *by) {
		k[name] = append(k[name], *by)
	}
}

// addRing adds the keys that derive from a ring key and from the master keys sealed with it. It skips damaged ones:
// other drives may have undamaged copies.
func (k SalvageKeys) addRing(ring *seal.Key, keys []recoveryOwner) {
	k.add(deriveRecoveryKey(ring, storeID, 0, nil))
	for _, m := range keys {
		for _, v := range m.Versions {
			if key, err := ring.Open(v.Key, versionPurpose(m.ID, v.Number)); err == nil {
				k.add(deriveRecoveryKey(ring, m.ID, v.Number, key))
			}
		}
	}
}

// OpenRecoveryFile opens a file named RecoveryFileName with one of the seal keys.
func OpenRecoveryFile(file []byte, seals []seal.Key) (SalvageKeys, error) {
	f, err := parseRecoveryFile(file)
	if err != nil {
		return nil, err
	}
	out := SalvageKeys{}
	for _, g := range f.groups(0) {
		if ring, _ := openAny(seals, g.Ring); ring != nil {
			out.addRing(ring, g.Keys)
		}
	}
	if len(out) == 0 {
		return nil, errs.New(errs.AccessDenied, "keys", RecoveryFileName, "none of the seal keys that were given opens it")
	}
	return out, nil
}

// SalvageKeysOfBackup returns the keys in an export of all keys, as Export returned it.
func SalvageKeysOfBackup(text []byte) (SalvageKeys, error) {
	var b backup
	if err := json.Unmarshal(text, &b); err != nil || b.Format != backupFormat {
		return nil, errors.New("this is no backup of keys, or a later release has made it")
	}
	if len(b.Ring) != len(seal.Key{}) {
		return nil, errors.New("this is a backup of single keys: one of all is needed")
	}
	ring, out := seal.Key(b.Ring), SalvageKeys{}
	out.add(deriveRecoveryKey(&ring, storeID, 0, nil))
	for _, k := range b.Keys {
		for _, v := range k.Row.Versions {
			out.add(deriveRecoveryKey(&ring, k.ID, v.Number, v.Key))
		}
	}
	return out, nil
}
