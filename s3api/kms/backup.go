package kms

import (
	"context"
	"encoding/json"
	"slices"
	"strconv"
	"strings"
	"time"

	"cairn/storage/base/errs"
	"cairn/storage/codec/seal"
)

const backupFormat = 1

// backup is the result of Export. Its keys are not encrypted: the caller must encrypt it before storing it.
type backup struct {
	Format int       `json:"format"`
	Made   time.Time `json:"made"`
	Ring   []byte    `json:"ring,omitempty"` // only in an export of all keys
	Keys   []saved   `json:"keys"`
	// Damaged are the IDs of keys that are missing, in whole or in part, because they cannot be read.
	Damaged []string `json:"damaged,omitempty"`
}

// saved is a master key. The keys of its versions are not encrypted.
type saved struct {
	ID  string    `json:"id"`
	Row masterRow `json:"row"`
}

// Export returns the keys with the given IDs as JSON. Without IDs, it returns all keys and the ring key. Nothing in the
// result is encrypted, so it must not be stored as it is. Of external keys, it contains only the names.
func (s *Service) Export(ctx context.Context, ids ...string) ([]byte, error) {
	ring, err := s.ringKey(ctx)
	if err != nil {
		return nil, err
	}
	b := backup{Format: backupFormat, Made: s.now()}
	if len(ids) == 0 {
		b.Ring = ring[:]
		if _, err := s.byID(ctx, storeID); err != nil { // creates the store's own key, so that the export contains it
			return nil, err
		}
	}
	found := 0
	err = s.each(ctx, mastersPrefix, "", func(key string, value []byte) (bool, error) {
		id, row := strings.TrimPrefix(key, mastersPrefix), &masterRow{}
		if len(ids) > 0 && !slices.Contains(ids, id) {
			return true, nil
		}
		found++
		err := decode(key, value, row)
		if err == nil {
			row.Versions, err = plainVersions(&ring, id, row.Versions)
		} else {
			row = &masterRow{}
		}
		if err != nil {
			s.report(key, err)
			b.Damaged = append(b.Damaged, id)
		}
		if len(row.Versions) > 0 || row.Service != "" {
			b.Keys = append(b.Keys, saved{id, *row})
		}
		return true, nil
	})
	if err != nil {
		return nil, err
	}
	if found < len(ids) {
		return nil, noKey(ids[0])
	}
	return json.Marshal(b)
}

// plainVersions returns the versions that can be decrypted, with their plain keys, and an error for the others.
func plainVersions(ring *seal.Key, id string, versions []version) (plain []version, damaged error) {
	for _, v := range versions {
		key, err := ring.Open(v.Key, versionPurpose(id, v.Number))
		if err != nil {
			damaged = errs.Wrap(errs.Corrupt, operation, id, err)
			continue
		}
		v.Key = key
		plain = append(plain, v)
	}
	return plain, damaged
}

// Imported reports the result of an import for each key of a backup, by ID.
type Imported struct {
	Ring    bool     // the store can decrypt its keys again
	Added   []string // were missing or damaged
	There   []string // are the same as in the backup
	Refused []string // differ from the backup and were not changed
}

// Import restores keys from a result of Export. It adds missing versions to existing keys.
func (s *Service) Import(ctx context.Context, text []byte) (out Imported, err error) {
	var b backup
	if err := json.Unmarshal(text, &b); err != nil || b.Format != backupFormat {
		return out, refuse(Validation, "This is no backup of keys, or a later release has made it")
	}
	if out.Ring, err = s.importRing(ctx, b.Ring); err != nil {
		return out, err
	}
	ring, err := s.ringKey(ctx)
	if err != nil {
		return out, err
	}
	for i := range b.Keys {
		k := &b.Keys[i]
		if k.ID != storeID && !isID(k.ID) {
			return out, refuse(Validation, "The backup is damaged")
		}
		if err := s.importKey(ctx, &ring, k, &out); err != nil {
			return out, err
		}
	}
	return out, nil
}

// CheckOwnExport returns an error unless text is an export of all keys of this store. It needs no seal key.
func (s *Service) CheckOwnExport(ctx context.Context, text []byte) error {
	var b backup
	if err := json.Unmarshal(text, &b); err != nil || b.Format != backupFormat || len(b.Ring) != len(seal.Key{}) {
		return refuse(Validation, "The seal key is lost: import an export of all keys")
	}
	return s.view(ctx, func(t *tx) error { return s.isRingOf(t, (*seal.Key)(b.Ring)) })
}

// importRing restores the ring key if no seal key opens it any longer or its row is damaged.
func (s *Service) importRing(ctx context.Context, ring []byte) (done bool, err error) {
	if len(ring) != len(seal.Key{}) {
		return false, nil
	}
	err = s.change(ctx, func(t *tx) error {
		done = false
		row, err := get[ringRow](t, ringRowKey)
		if err == nil {
			if row == nil {
				return nil
			}
			_, _, _, err = s.openRing(row)
		}
		if !errs.Is(err, errs.Corrupt) {
			return err
		}
		if err := s.isRingOf(t, (*seal.Key)(ring)); err != nil {
			return err
		}
		done = true
		return s.sealRing(t, (*seal.Key)(ring))
	})
	if done {
		s.memory.forget()
	}
	return done, err
}

// isRingOf rejects a ring key that decrypts no master key, if there are any. A single damaged key proves nothing.
func (s *Service) isRingOf(t *tx, ring *seal.Key) error {
	for after, any := "", false; ; {
		page, more, err := t.r.IdentityPage(mastersPrefix, after, pageMax)
		if err != nil {
			return err
		}
		for _, one := range page {
			row := &masterRow{}
			if err := decode(one.Key, one.Row.Value, row); err == nil && s.open(ring, strings.TrimPrefix(one.Key, mastersPrefix), row).last != nil {
				return nil
			}
			after, any = one.Key, true
		}
		switch {
		case more:
		case any:
			return refuse(IncorrectKey, "The backup is of another store")
		default:
			return nil
		}
	}
}

// importKey restores one key. If the key exists, everything that only the store has, such as newer versions, stays.
func (s *Service) importKey(ctx context.Context, ring *seal.Key, k *saved, out *Imported) error {
	if len(k.Row.Versions) == 0 && k.Row.Service == "" || slices.ContainsFunc(k.Row.Versions, func(v version) bool { return len(v.Key) != len(secret{}) }) {
		return refuse(Validation, "The backup is damaged")
	}
	var to *[]string
	err := s.change(ctx, func(t *tx) error {
		to = &out.Added
		now, err := get[masterRow](t, masterKey(k.ID))
		if err != nil && !errs.Is(err, errs.Corrupt) {
			return err
		}
		if err != nil || now == nil {
			row := k.Row
			row.Versions = sealVersions(ring, k.ID, k.Row.Versions)
			if !row.DeleteAt.IsZero() { // restoring a key cancels its deletion; otherwise, it would be deleted again immediately
				row.DeleteAt, row.Disabled = time.Time{}, true
			}
			if err := t.remove(gonePrefix + k.ID); err != nil {
				return err
			}
			return t.put(masterKey(k.ID), &row)
		}
		if k.ID == storeID { // its older versions have been dropped, and nothing needs them
			if m := s.open(ring, k.ID, now); m.last != nil {
				if to = &out.There; m.isOther(k.Row.Versions) {
					to = &out.Refused
				}
				return nil
			}
		}
		versions := restored(ring, k.ID, now.Versions, k.Row.Versions)
		if versions == nil || now.Service != "" {
			to = &out.There
			return nil
		}
		now.Versions = versions
		return t.put(masterKey(k.ID), now)
	})
	if err == nil {
		*to = append(*to, k.ID)
	}
	return err
}

// isOther reports whether a version of the key differs from the version with the same number in a backup.
func (m *master) isOther(saved []version) bool {
	return slices.ContainsFunc(saved, func(v version) bool {
		keys := m.versions[v.Number]
		return len(keys) > 0 && !slices.ContainsFunc(keys, func(k *secret) bool { return string(k[:]) == string(v.Key) })
	})
}

// restored returns the versions of a key, including those that only the backup has. It returns nil if the key needs
// none of these.
//
// Two versions with the same number are different ones if the metadata was restored from before a rotation. Clients may
// have envelopes of each. The last version, which seals now, stays the last unless it cannot be decrypted or the backup
// has newer ones.
func restored(ring *seal.Key, id string, now, saved []version) []version {
	var damaged, sound, older, newer []version
	known, seals := map[string]int{}, false // sound versions by number and key; the last can be decrypted
	name := func(v version, plain []byte) string {
		return strconv.FormatUint(uint64(v.Number), 10) + " " + string(plain)
	}
	for _, v := range now {
		plain, err := ring.Open(v.Key, versionPurpose(id, v.Number))
		if seals = err == nil && len(plain) == len(secret{}); seals {
			known[name(v, plain)] = len(sound)
			sound = append(sound, v)
		} else {
			damaged = append(damaged, v)
		}
	}
	last := max(0, len(sound)-1)
	passed := len(sound) == 0 // what follows in the backup is newer than the last sound version
	for _, v := range saved {
		at, there := known[name(v, v.Key)]
		sealed := v
		sealed.Key = ring.Seal(v.Key, versionPurpose(id, v.Number))
		switch {
		case there:
			passed = passed || at == last
		case passed:
			newer = append(newer, sealed)
		default:
			older = append(older, sealed)
		}
	}
	if seals && len(older)+len(newer) == 0 || len(sound)+len(newer) == 0 {
		return nil
	}
	return slices.Concat(damaged, sound[:last], older, sound[last:], newer)
}

func sealVersions(ring *seal.Key, id string, plain []version) []version {
	out := slices.Clone(plain)
	for i, v := range plain {
		out[i].Key = ring.Seal(v.Key, versionPurpose(id, v.Number))
	}
	return out
}
