package kms

import (
	"cmp"
	"context"
	"crypto/sha256"
	"encoding/hex"
	"time"

	"cairn/storage/base/errs"
	"cairn/storage/codec/seal"
	"cairn/storage/topology"
)

const ringPurpose = "kms ring key"

// roots returns the keys that may seal the ring key, the current one first. own is the index of the first of the
// store's own keys.
func (s *Service) roots() (keys []seal.Key, own int, err error) {
	if s.cfg.Root != nil {
		if keys, err = s.cfg.Root(); err != nil {
			return nil, 0, err
		}
	}
	stores, err := s.cfg.Seal()
	if err == nil && len(keys)+len(stores) == 0 {
		err = errs.New(errs.Unavailable, "kms", "", "the store has no key to seal others with")
	}
	if err != nil && len(keys) == 0 { // otherwise, the operator's keys may be sufficient
		return nil, 0, refusal(KeyUnavailable, err, "The keys of the store can't be opened")
	}
	return append(keys[:len(keys):len(keys)], stores...), len(keys), nil
}

// cachedRing is valid for one era. A node may rejoin a generation of the metadata that has created another ring key.
type cachedRing struct {
	key seal.Key
	era topology.Era
}

// ringKey returns the key that seals the master keys, and creates it at first use. It never changes, so that a new seal
// key changes only one row. If the metadata was restored from a backup that has no ring key, or has it sealed with an
// older seal key, ringKey uses the copy on the drives.
func (s *Service) ringKey(ctx context.Context) (key seal.Key, err error) {
	if k := s.ring.Load(); k != nil && k.era == s.cfg.Era() {
		return k.key, nil
	}
	restored := false
	err = s.view(ctx, func(t *tx) error {
		if key, err = s.readRing(t); err == nil {
			return nil
		}
		store, serr := t.r.Store()
		restored = store.GetKeepBeforeMs() != 0
		return cmp.Or(serr, err)
	})
	// Without a restore, this node lacks the operator's new seal key. The copies on the drives may be older.
	if Is(err, KeyUnavailable) && restored {
		return s.takeKept(ctx, err)
	}
	if !errs.Is(err, errs.NotFound) {
		return key, err
	}
	made, kept, drawn := seal.NewKey(), false, false
	if restored {
		if rings := s.keptRings(); len(rings) > 0 {
			made, kept = rings[0], true
		}
	}
	err = s.change(ctx, func(t *tx) error {
		drawn = false
		key, err = s.readRing(t)
		if !errs.Is(err, errs.NotFound) {
			return err
		}
		key, drawn = made, true
		return s.sealRing(t, &made)
	})
	if err == nil && drawn && kept {
		s.cfg.Logger.Warn("restored metadata has no encryption keys, using those from the drives")
	} else if err == nil && drawn && s.cfg.Made != nil {
		s.cfg.Made()
	}
	return key, err
}

// keptEvery is the minimum time between a search that found no ring key on the drives and the next one. Otherwise, each
// request that needs the key would start one.
const keptEvery = 10 * time.Second

// takeKept restores the ring key from the drives, because no seal key opens the one in the metadata. It returns why if
// none of them fits. Concurrent callers wait for the first one and share its result.
func (s *Service) takeKept(ctx context.Context, why error) (key seal.Key, err error) {
	if err := s.kept.turn.Acquire(ctx, 1); err != nil {
		return key, err
	}
	defer s.kept.turn.Release(1)
	if k := s.ring.Load(); k != nil && k.era == s.cfg.Era() {
		return k.key, nil
	}
	if time.Now().Before(s.kept.next) {
		return key, why
	}
	for _, ring := range s.keptRings() {
		done, err := s.importRing(ctx, ring[:])
		if Is(err, IncorrectKey) {
			continue
		}
		if err != nil { // says nothing about the drives, so the next caller searches again
			return key, err
		}
		if done { // otherwise, another node was faster
			s.cfg.Logger.Warn("metadata older than the seal key, using encryption keys from the drives")
		}
		err = s.view(ctx, func(t *tx) (err error) {
			key, err = s.readRing(t)
			return err
		})
		return key, err
	}
	s.kept.next = time.Now().Add(keptEvery)
	return key, why
}

func (s *Service) sealRing(t *tx, ring *seal.Key) error {
	keys, _, err := s.roots()
	if err != nil {
		return err
	}
	return t.put(ringRowKey, &ringRow{keys[0].Seal(ring[:], ringPurpose), s.now()})
}

// readRing reads the ring key. NotFound means that it has not been created yet.
func (s *Service) readRing(t *tx) (seal.Key, error) {
	era := s.cfg.Era()
	row, err := get[ringRow](t, ringRowKey)
	if err != nil {
		return seal.Key{}, err
	}
	if row == nil {
		return seal.Key{}, errs.New(errs.NotFound, "kms", "", "the store has no keys yet")
	}
	key, _, _, err := s.openRing(row)
	if err == nil {
		s.ring.Store(&cachedRing{key, era})
	}
	return key, err
}

// openRing also returns the index of the seal key that opens the row, and how many of the seal keys are the operator's.
func (s *Service) openRing(row *ringRow) (key seal.Key, by, own int, err error) {
	keys, own, err := s.roots()
	if err != nil {
		return key, 0, 0, err
	}
	for i, k := range keys {
		if plain, err := k.Open(row.Key, ringPurpose); err == nil && len(plain) == len(key) {
			return seal.Key(plain), i, own, nil
		}
	}
	return key, 0, own, refusal(KeyUnavailable, errs.New(errs.Corrupt, "kms", ringRowKey,
		"no seal key that this node has opens the keys of the store: give it the seal key they were sealed with "+
			"(docs/failures/lost-system-disk.md), or bring them back with 'cairn keys import keys.json --passphrase @passphrase.txt'"),
		"The keys of the store can't be opened")
}

// Reseal seals the ring key with the store's current seal key if one of the store's previous ones sealed it. This is
// the case after a single-node store became a cluster, or after the cluster CA changed. A ring key that the operator's
// seal key seals stays as it is.
func (s *Service) Reseal(ctx context.Context) error {
	return s.reseal(ctx, func(own int) int { return own })
}

// RotateSeal seals the ring key with the current seal key: the first of the operator's keys, if there are any. After
// that, the other seal keys can be removed.
func (s *Service) RotateSeal(ctx context.Context) error {
	return s.reseal(ctx, func(int) int { return 0 })
}

// reseal seals the ring key with the seal key at index to(own) if a key after it sealed the ring key. own is the number
// of the operator's seal keys.
func (s *Service) reseal(ctx context.Context, to func(own int) int) error {
	return s.change(ctx, func(t *tx) error {
		row, err := get[ringRow](t, ringRowKey)
		if err != nil || row == nil {
			return err
		}
		ring, by, own, err := s.openRing(row)
		if err != nil || by <= to(own) {
			return err
		}
		keys, _, err := s.roots()
		if err != nil {
			return err
		}
		return t.put(ringRowKey, &ringRow{keys[to(own)].Seal(ring[:], ringPurpose), row.Made})
	})
}

// Root describes the seal key of the ring key.
type Root struct {
	Made        bool   // there is a ring key
	Opens       bool   // this node has the seal key that seals it
	Operators   bool   // the seal key is one of the operator's
	Current     bool   // the seal key is the first one: the others are no longer needed
	Fingerprint string // of the seal key, so that operators can tell keys apart: 16 hex digits
}

// Root describes the seal key that seals the ring key.
func (s *Service) Root(ctx context.Context) (out Root, err error) {
	err = s.view(ctx, func(t *tx) error {
		out = Root{}
		row, err := get[ringRow](t, ringRowKey)
		if err != nil || row == nil {
			return err
		}
		out.Made = true
		_, by, own, err := s.openRing(row)
		if Is(err, KeyUnavailable) {
			return nil
		}
		if err != nil {
			return err
		}
		keys, _, err := s.roots()
		out.Opens, out.Operators, out.Current, out.Fingerprint = true, by < own, by == 0, Fingerprint(keys[by])
		return err
	})
	return out, err
}

// Fingerprint returns a short identifier of a key that does not reveal the key.
func Fingerprint(k seal.Key) string {
	return fingerprintOf(&k)
}

func fingerprintOf(k *seal.Key) string {
	sum := sha256.Sum256(append([]byte("cairn fingerprint\x00"), k[:]...))
	return hex.EncodeToString(sum[:8])
}
