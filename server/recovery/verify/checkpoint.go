package verify

import (
	"bytes"
	"encoding/binary"
	"encoding/json"
	"fmt"
	"math"
	"time"

	"github.com/cespare/xxhash/v2"

	"cairn/server/status"
	"cairn/storage"
	"cairn/storage/topology"
)

const (
	// CheckpointBytesMax limits Config.Checkpoint, which usually has 8 MiB.
	CheckpointBytesMax = 32 << 20
	// checkpointInterval is the most reading that a crash repeats.
	checkpointInterval = 5 * time.Minute
	// resumeAfter is the time before which an interrupted verification starts over, because a fresh result is worth more.
	resumeAfter = time.Minute
	// resumeWithin is the pause after which a verification starts over.
	resumeWithin = 24 * time.Hour
)

// checkpoint is what the scan of the drives has seen. It has no findings about objects or metadata: those would be
// outdated after a pause. Its file has a checksum (8), Sums.frames (8 each) and the rest as JSON.
type checkpoint struct {
	Store    uint64          `json:"store"` // see storeHash
	Started  time.Time       `json:"started"`
	Saved    time.Time       `json:"saved"`
	Walker   json.RawMessage `json:"walker"`
	Finished bool            `json:"finished"`

	Sums     sums                   `json:"sums"`
	Holders  map[storage.PGID][]int `json:"holders"`   // drives with frames of a group, as indexes in Config.Drives
	NewestMS int64                  `json:"newest_ms"` // latest birth of a chunk with a frame
	Frames   int64                  `json:"frames"`
	Bytes    int64                  `json:"bytes"`
	Damaged  []status.Problem       `json:"damaged"` // parts of extents; at most status.ProblemsMax
}

// storeHash changes with everything that makes an earlier scan useless.
func (r *run) storeHash() uint64 {
	b := fmt.Append(nil, topology.EraOf(r.topo.Version))
	for _, d := range r.cfg.Drives {
		b = fmt.Append(b, d.ID, r.topo.Drives[d.ID].RolledBackMS)
	}
	return xxhash.Sum64(b)
}

// begin continues from the checkpoint if there is a usable one.
func (r *run) begin() {
	frames := make([]uint64, sumCells)
	if r.scanned, r.resumed = r.loadCheckpoint(frames); r.resumed {
		r.report.Started = r.scanned.Started
		for _, p := range r.scanned.Damaged {
			r.problem(p)
		}
	} else {
		r.scanned = checkpoint{
			Store: r.storeHash(), Started: r.report.Started, Holders: map[storage.PGID][]int{},
			Sums: sums{Blocks: min(max(1, len(r.topo.PGs)), sumCells), NewestMS: math.MaxInt64},
		}
	}
	r.scanned.Sums.rows, r.scanned.Sums.frames = make([]uint64, sumCells), frames
}

func (r *run) loadCheckpoint(frames []uint64) (c checkpoint, ok bool) {
	if r.cfg.Checkpoint == nil {
		return c, false
	}
	const head = 8 + 8*sumCells
	b, err := r.cfg.Checkpoint.Load()
	if r.saved = len(b) > 0; err != nil || len(b) < head || binary.BigEndian.Uint64(b) != xxhash.Sum64(b[8:]) || json.Unmarshal(b[head:], &c) != nil {
		return c, false
	}
	if c.Store != r.storeHash() || topology.Ago(c.Saved, r.cfg.Now()) >= resumeWithin {
		return c, false
	}
	if r.cfg.KnowsDamage != nil && r.cfg.KnowsDamage() {
		r.note("this verification did not continue the interrupted one, because 'cairn status' reported damage")
		return c, false
	}
	_, err = binary.Decode(b[8:], binary.BigEndian, frames)
	return c, err == nil
}

// saveCheckpoint saves the sums with the positions that they belong to.
func (r *run) saveCheckpoint() error {
	if r.cfg.Checkpoint == nil || r.scanner == nil || !r.resumed && time.Since(r.began) < resumeAfter {
		return nil
	}
	b, err := r.encodeCheckpoint()
	if err != nil {
		return err
	}
	r.saved, r.savedAt = true, time.Now()
	return r.cfg.Checkpoint.Save(b)
}

func (r *run) encodeCheckpoint() (b []byte, err error) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.scanned.Saved = r.cfg.Now()
	if r.scanned.Walker, err = r.scanner.Snapshot(); err != nil {
		return nil, err
	}
	text, err := json.Marshal(&r.scanned)
	if err != nil {
		return nil, err
	}
	b = make([]byte, 8, 8+8*sumCells+len(text))
	for _, sum := range r.scanned.Sums.frames {
		b = binary.BigEndian.AppendUint64(b, sum)
	}
	b = append(b, text...)
	binary.BigEndian.PutUint64(b, xxhash.Sum64(b[8:]))
	return b, nil
}

// walkerFile keeps the state of the walker in the checkpoint.
type walkerFile struct{ r *run }

// Load implements walker.File.
func (f walkerFile) Load() ([]byte, error) { return bytes.Clone(f.r.scanned.Walker), nil }

// Save implements walker.File. It takes its own snapshot, because the sums have changed since the given one.
func (f walkerFile) Save([]byte) error {
	if time.Since(f.r.savedAt) < checkpointInterval && !f.r.scanned.Finished {
		return nil
	}
	return f.r.saveCheckpoint()
}
