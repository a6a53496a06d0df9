package kms

import (
	"bytes"
	"context"
	"encoding/json"
	"slices"
	"strings"
	"time"

	"cairn/storage/base/errs"
	"cairn/storage/codec/seal"
)

// Every drive keeps a copy of the store's keys in the file RecoveryFileName. It may be the last copy: when the metadata
// was restored from a backup, the drives have keys that the backup lacks, and objects that need these keys. So a file
// is never simply replaced with the current keys of the metadata. Keys that the metadata lacks stay in the file as
// former keys, until
//
//   - the metadata records that the scheduled deletion of the master key was completed (goneRow), or
//   - the metadata was restored, and the operator has confirmed with 'cairn salvage release' that data on the drives
//     without an object is no longer needed.

const gonePrefix = "kms/gone/"

// goneRow records that a master key was deleted as scheduled and is not lost. The ID of the key follows gonePrefix.
type goneRow struct {
	At time.Time `json:"at"`
}

// RecoveryKeys are the keys in the metadata of which every drive keeps a copy.
type RecoveryKeys struct {
	file   recoveryFile
	keepMS int64
	gone   map[string]bool // IDs of deleted master keys
	seals  []seal.Key
}

// RecoveryKeys reads the keys of which every drive keeps a copy. It returns nil if the store has no keys yet.
func (s *Service) RecoveryKeys(ctx context.Context) (*RecoveryKeys, error) {
	out := &RecoveryKeys{file: recoveryFile{Format: recoveryFileFormat}, gone: map[string]bool{}}
	read := func() error {
		return s.view(ctx, func(t *tx) error {
			store, err := t.r.Store()
			if err != nil {
				return err
			}
			row, err := get[ringRow](t, ringRowKey)
			if err != nil || row == nil {
				return err
			}
			out.keepMS, out.file.Ring = store.KeepBeforeMs, row.Key
			return nil
		})
	}
	if err := read(); err != nil || out.file.Ring == nil {
		return nil, err
	}
	if _, err := s.ringKey(ctx); err == nil { // it may have restored the ring key from the drives
		err = read()
		if err != nil {
			return nil, err
		}
	}
	// The master keys are read first, so that a key that is deleted at the same time is in at least one of the two lists.
	err := s.each(ctx, mastersPrefix, "", func(key string, value []byte) (bool, error) {
		row := &masterRow{}
		if err := decode(key, value, row); err != nil {
			s.cfg.Logger.Warn("cannot read master key, keeping its copies on the drives", "key", key, "err", err)
		} else if len(row.Versions) > 0 {
			out.file.Keys = append(out.file.Keys, recoveryOwner{strings.TrimPrefix(key, mastersPrefix), row.Versions})
		}
		return true, nil
	})
	if err == nil {
		err = s.each(ctx, gonePrefix, "", func(key string, _ []byte) (bool, error) {
			out.gone[strings.TrimPrefix(key, gonePrefix)] = true
			return true, nil
		})
	}
	if err != nil {
		return nil, err
	}
	out.seals, _, err = s.roots()
	return out, err
}

// Has reports whether the keys include a version of a master key, or a later one.
func (n *RecoveryKeys) Has(id string, number uint32) bool {
	return slices.ContainsFunc(n.file.Keys, func(k recoveryOwner) bool {
		return k.ID == id && slices.ContainsFunc(k.Versions, func(v version) bool { return v.Number >= number })
	})
}

// File returns the new content of the file RecoveryFileName for a drive whose file has the content old; nil: it has no
// file. NotImplemented means that a later cairn version wrote old, which must stay.
func (n *RecoveryKeys) File(old []byte) ([]byte, error) {
	out := n.file
	f, err := parseRecoveryFile(old)
	if errs.Is(err, errs.NotImplemented) {
		return nil, err
	}
	if err == nil { // a damaged file contains nothing usable
		for _, g := range f.groups(n.keepMS) {
			out.keep(n.left(g))
		}
	}
	return json.Marshal(&out)
}

// CheckRecoveryFile checks the form of a file named RecoveryFileName. Errors: Corrupt, NotImplemented.
func CheckRecoveryFile(file []byte) error {
	_, err := parseRecoveryFile(file)
	return err
}

// parseRecoveryFile parses a file named RecoveryFileName. Errors: Corrupt, NotImplemented.
func parseRecoveryFile(file []byte) (f recoveryFile, err error) {
	if err := json.Unmarshal(file, &f); err != nil || f.Format < 1 {
		return f, errs.New(errs.Corrupt, "keys", RecoveryFileName, "is damaged")
	}
	if f.Format > recoveryFileFormat {
		return f, errs.Newf(errs.NotImplemented, "keys", RecoveryFileName, "was written by a later release (format %d, this one knows %d)", f.Format, recoveryFileFormat)
	}
	return f, nil
}

// groups returns all keys in a file by ring key, the current ones first. keepMS applies to the current keys if they
// turn out to be former ones.
func (f *recoveryFile) groups(keepMS int64) []formerKeys {
	return append([]formerKeys{{f.Ring, f.Keys, keepMS}}, f.Former...)
}

// left returns the keys in g that the metadata lacks and that objects may need, or nil if there are none.
func (n *RecoveryKeys) left(g formerKeys) *formerKeys {
	if g.KeepMS != 0 && n.keepMS == 0 {
		return nil
	}
	now, _ := openAny(n.seals, n.file.Ring)
	ring, by := openAny(n.seals, g.Ring)
	same := bytes.Equal(g.Ring, n.file.Ring) || ring != nil && now != nil && *ring == *now
	out := formerKeys{Ring: g.Ring, KeepMS: g.KeepMS}
	if ring != nil && by > 0 { // the operator may delete the older seal key
		out.Ring = n.seals[0].Seal(ring[:], ringPurpose)
	}
	if same {
		out.Ring = n.file.Ring
	}
	for _, m := range g.Keys {
		if m.ID == storeID || n.gone[m.ID] { // objects that use the store's own key need only the ring key
			continue
		}
		var known []version
		if i := slices.IndexFunc(n.file.Keys, func(o recoveryOwner) bool { return o.ID == m.ID }); same && i >= 0 {
			known = n.file.Keys[i].Versions
		}
		if versions := missing(known, m.Versions, func(v *version) []byte { return plainVersion(ring, m.ID, v) }); len(versions) > 0 {
			out.Keys = append(out.Keys, recoveryOwner{m.ID, versions})
		}
	}
	if same && len(out.Keys) == 0 {
		return nil
	}
	return &out
}

// plainVersion returns the key of a version, or the sealed key if it cannot be opened.
func plainVersion(ring *seal.Key, id string, v *version) []byte {
	if ring != nil {
		if plain, err := ring.Open(v.Key, versionPurpose(id, v.Number)); err == nil {
			return plain
		}
	}
	return v.Key
}

// missing returns the versions that are not among the known ones. Two versions with the same number are different if
// their keys are.
func missing(known, versions []version, key func(*version) []byte) (out []version) {
	for _, v := range versions {
		if !slices.ContainsFunc(known, func(k version) bool { return k.Number == v.Number && bytes.Equal(key(&k), key(&v)) }) {
			out = append(out, v)
		}
	}
	return out
}

// keep adds former keys to a file.
func (f *recoveryFile) keep(g *formerKeys) {
	if g == nil {
		return
	}
	for i := range f.Former {
		to := &f.Former[i]
		if !bytes.Equal(to.Ring, g.Ring) || to.KeepMS != g.KeepMS {
			continue
		}
		for _, m := range g.Keys {
			at := slices.IndexFunc(to.Keys, func(o recoveryOwner) bool { return o.ID == m.ID })
			if at < 0 {
				to.Keys = append(to.Keys, m)
				continue
			}
			own := &to.Keys[at]
			own.Versions = append(slices.Clip(own.Versions), missing(own.Versions, m.Versions, func(v *version) []byte { return v.Key })...)
		}
		return
	}
	f.Former = append(f.Former, *g)
}

// openAny opens a sealed ring key with one of the seal keys, and returns the index of that seal key. It returns nil if
// none opens it.
func openAny(seals []seal.Key, sealed []byte) (ring *seal.Key, by int) {
	for i, k := range seals {
		if plain, err := k.Open(sealed, ringPurpose); err == nil && len(plain) == len(seal.Key{}) {
			return (*seal.Key)(plain), i
		}
	}
	return nil, 0
}

// SalvageKeys returns the keys with which objects on this node's drives can be read without metadata. It skips files
// that no seal key opens.
func (s *Service) SalvageKeys() (SalvageKeys, error) {
	out := SalvageKeys{}
	if s.cfg.Kept == nil {
		return out, nil
	}
	files := s.cfg.Kept()
	if len(files) == 0 { // nothing has been encrypted yet
		return out, nil
	}
	seals, _, err := s.roots()
	if err != nil {
		return nil, err
	}
	for _, file := range files {
		if keys, err := OpenRecoveryFile(file, seals); err == nil {
			out.Add(keys)
		}
	}
	return out, nil
}

// keptRings returns the ring keys from the files named RecoveryFileName on this node's drives, as far as a seal key
// opens them.
func (s *Service) keptRings() (rings []seal.Key) {
	if s.cfg.Kept == nil {
		return nil
	}
	seals, _, err := s.roots()
	if err != nil {
		return nil
	}
	for _, file := range s.cfg.Kept() {
		f, err := parseRecoveryFile(file)
		if err != nil {
			continue
		}
		for _, g := range f.groups(0) {
			if ring, _ := openAny(seals, g.Ring); ring != nil && !slices.Contains(rings, *ring) {
				rings = append(rings, *ring)
			}
		}
	}
	return rings
}
