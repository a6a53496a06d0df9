package walker

import (
	"context"
	"encoding/json"
	"fmt"
	"maps"
	"slices"
	"time"

	"cairn/storage/base/worker"
)

// File keeps the state of a walk across restarts. If it is lost, a pass starts over.
type File interface {
	// Load returns the saved data, or nil.
	Load() ([]byte, error)
	// Save replaces the saved data.
	Save([]byte) error
}

// saveInterval is the most work that a crash repeats.
const saveInterval = time.Minute

// state is the content of the file. Times and counters have the names that scrub.json has in released versions.
type state[P any] struct {
	BeganMS     int64                    `json:"pass_started_ms"` // 0 between passes
	EndedMS     int64                    `json:"pass_ended_ms"`
	LastBeganMS int64                    `json:"last_pass_started_ms"`
	ChangedMS   int64                    `json:"changed_ms"`
	Counts      map[string]int64         `json:"pass,omitempty"`
	LastCounts  map[string]int64         `json:"last_pass,omitempty"`
	Parts       map[string]*partState[P] `json:"parts,omitempty"`
}

type partState[P any] struct {
	Position P     `json:"position"`
	BeganMS  int64 `json:"started_ms"`
	Done     int64 `json:"done"`
	Size     int64 `json:"size"`
	Finished bool  `json:"finished,omitempty"`

	away bool
}

func (w *Walker[P]) update(change func(*state[P])) {
	now := w.cfg.Now().UnixMilli()
	w.mu.Lock()
	defer w.mu.Unlock()
	changed := max(now, w.state.ChangedMS) // never back, or Adopt would prefer an older state
	change(&w.state)
	w.state.ChangedMS, w.dirty = changed, true
}

// Snapshot returns the state, for Adopt on another node.
func (w *Walker[P]) Snapshot() ([]byte, error) {
	w.mu.Lock()
	defer w.mu.Unlock()
	return json.Marshal(&w.state)
}

// Adopt continues from a snapshot, unless it is unreadable or not newer than the present state.
func (w *Walker[P]) Adopt(snapshot []byte) {
	var s state[P]
	if json.Unmarshal(snapshot, &s) != nil || slices.Contains(slices.Collect(maps.Values(s.Parts)), nil) {
		return
	}
	w.mu.Lock()
	defer w.mu.Unlock()
	if s.ChangedMS > w.state.ChangedMS || w.state.ChangedMS == 0 {
		w.state, w.dirty = s, true
	}
}

func (w *Walker[P]) load() {
	if w.cfg.File == nil {
		return
	}
	if b, err := w.cfg.File.Load(); err == nil {
		w.Adopt(b)
		w.dirty = false
	}
	if w.state.BeganMS != 0 && w.state.ChangedMS == 0 { // up to 0.4.0, a pass had no parts, so it starts over
		w.Abandon()
		w.Begin()
	}
}

// save only reports a failure, because a full data directory must not stop the search for damage.
func (w *Walker[P]) save(ctx context.Context) {
	w.mu.Lock()
	dirty := w.dirty
	w.dirty, w.savedAt = false, time.Now()
	w.mu.Unlock()
	if !dirty || w.cfg.File == nil {
		return
	}
	b, err := w.Snapshot()
	if err == nil {
		err = w.cfg.File.Save(b)
	}
	if err != nil {
		worker.Fail(ctx, fmt.Errorf("cannot save the position, so a restart will repeat work: %w", err))
		w.mu.Lock()
		defer w.mu.Unlock()
		w.dirty = true
	}
}
