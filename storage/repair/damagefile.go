package repair

import (
	"encoding/hex"
	"encoding/json"
	"time"

	"cairn/storage"
)

// DamageFileBytesMax is the maximum size of the file of a DamageRegistry, which results from its limits and the longest
// possible keys.
const DamageFileBytesMax = 16 << 20

// damageFileFormat is the version of the file, which contains a registryJSON as JSON. If the file is lost, the next
// checks find everything again.
const damageFileFormat = 1

type registryJSON struct {
	Format     int          `json:"format"`
	Damage     []damageJSON `json:"damage,omitempty"`
	Rot        []rotJSON    `json:"rot,omitempty"`
	MoreMS     int64        `json:"more_ms,omitempty"`
	VerifiedMS int64        `json:"verified_ms,omitempty"`
	CountedMS  int64        `json:"counted_ms,omitempty"`
	Drives     uint64       `json:"drives,omitempty"`
}

type damageJSON struct {
	Bucket  uint64 `json:"bucket"`
	Key     []byte `json:"key"`
	Write   string `json:"write"`
	Chunk   string `json:"chunk"`
	Shards  uint64 `json:"shards"`
	Lost    bool   `json:"lost,omitempty"`
	Repair  bool   `json:"mend,omitempty"`
	SinceMS int64  `json:"since_ms"`
	Why     string `json:"why,omitempty"`
}

type rotJSON struct {
	Drive   string   `json:"drive"`
	SinceMS int64    `json:"since_ms"`
	LastMS  int64    `json:"last_ms"`
	Places  []uint32 `json:"places"`
}

func unixMS(t time.Time) int64 {
	if t.IsZero() {
		return 0
	}
	return t.UnixMilli()
}

// damageSaveInterval is the minimum time between two writes of the file. A crash loses at most the records of this
// time.
const damageSaveInterval = 10 * time.Second

// Save writes the file if there are changes. If now is false, it writes only if the last write was long enough ago.
func (k *DamageRegistry) Save(now bool) {
	k.saving.Lock()
	defer k.saving.Unlock()
	if !now && !k.savedAt.IsZero() && time.Since(k.savedAt) < damageSaveInterval {
		return
	}
	k.mu.Lock()
	change, j := k.mu.change, k.fileLocked()
	k.mu.Unlock()
	if change == k.saved {
		return
	}
	b, err := json.Marshal(j)
	if err == nil {
		err = k.cfg.File.Save(b)
	}
	k.savedAt = time.Now()
	if err != nil {
		k.cfg.Logger.Warn("failed to save damage records, they will be lost on restart", "err", err)
		return
	}
	k.saved = change
}

func (k *DamageRegistry) fileLocked() registryJSON {
	l := &k.mu.looked
	j := registryJSON{Format: damageFileFormat, MoreMS: unixMS(k.mu.more), VerifiedMS: unixMS(l.Verified), CountedMS: unixMS(l.Counted), Drives: l.Drives}
	for _, e := range k.mu.damage {
		j.Damage = append(j.Damage, damageJSON{
			Bucket: uint64(e.Owner.Bucket), Key: []byte(e.Owner.Key), Write: hex.EncodeToString(e.Owner.Write[:]), Chunk: e.Chunk.String(),
			Shards: e.Shards, Lost: e.Lost, Repair: e.Repair, SinceMS: unixMS(e.Since), Why: e.Why,
		})
	}
	for id, r := range k.mu.rot {
		j.Rot = append(j.Rot, rotJSON{hex.EncodeToString(id[:]), unixMS(r.Since), unixMS(r.Last), r.Places})
	}
	return j
}

func (k *DamageRegistry) load() {
	b, err := k.cfg.File.Load()
	if err != nil || len(b) == 0 {
		return
	}
	var j registryJSON
	if err := json.Unmarshal(b, &j); err != nil || j.Format != damageFileFormat {
		k.cfg.Logger.Warn("failed to read damage records, scrub or 'cairn verify' will find the damage again", "err", err)
		return
	}
	for _, d := range j.Damage {
		e := &damageEntry{Damage: Damage{
			Owner:  storage.Owner{Bucket: storage.BucketID(d.Bucket), Key: storage.Key(d.Key)},
			Shards: d.Shards, Lost: d.Lost, Repair: d.Repair, Since: msTime(d.SinceMS), Why: d.Why,
		}}
		if unhex(e.Owner.Write[:], d.Write) && unhex(e.Chunk[:], d.Chunk) && len(k.mu.damage) < k.cfg.Max {
			k.mu.damage[e.Chunk] = e
		}
	}
	for _, r := range j.Rot {
		var id storage.DriveID
		if unhex(id[:], r.Drive) && len(k.mu.rot) < rotDrivesMax {
			k.mu.rot[id] = &Rot{msTime(r.SinceMS), msTime(r.LastMS), r.Places[:min(len(r.Places), rotPlacesMax)]}
		}
	}
	k.mu.more, k.mu.looked = msTime(j.MoreMS), looked{msTime(j.VerifiedMS), msTime(j.CountedMS), j.Drives}
}

func unhex(into []byte, text string) bool {
	b, err := hex.DecodeString(text)
	return err == nil && copy(into, b) == len(into) && len(b) == len(into)
}
