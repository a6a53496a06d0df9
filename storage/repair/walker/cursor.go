package walker

import (
	"context"
	"time"

	"cairn/storage/base/retry"
	"cairn/storage/base/worker"
)

// Cursor connects the walk of one part with its Walker. It is safe for concurrent use.
type Cursor[P any] struct {
	Part string // its name

	walker *Walker[P]
	state  *partState[P]
}

// Position returns the position from which the walk continues.
func (c *Cursor[P]) Position() P {
	c.walker.mu.Lock()
	defer c.walker.mu.Unlock()
	return c.state.Position
}

// Advance records that everything before a position is done, and how many units that adds. The caller must not change
// memory that the position refers to.
func (c *Cursor[P]) Advance(ctx context.Context, to P, units int64) {
	c.walker.update(func(*state[P]) { c.state.Position, c.state.Done = to, c.state.Done+units })
	worker.AddDone(ctx, units)
}

// Count adds to a counter of the pass. Work that is repeated after an interruption counts again.
func (c *Cursor[P]) Count(name string, n int64) {
	c.walker.update(func(s *state[P]) {
		if s.Counts == nil {
			s.Counts = map[string]int64{}
		}
		s.Counts[name] += n
	})
}

const (
	// ShareUsual is a share of the time that clients hardly notice.
	ShareUsual = 0.05
	// ShareMax is the share of the time that a walk takes when it is behind its schedule.
	ShareMax = 0.25
	// burst is the work that needs no rest after the walk was idle, so that a small store is done immediately.
	burst, idleAfter = 5 * time.Second, time.Minute
	// restMax keeps a suspended machine or a call that hung from causing a rest of days.
	restMax = 10 * time.Minute
)

// Rest pauses after work that began at the given time, so that the caller works for Config.Share of the time, or for
// ShareMax while the pass is behind its schedule. Error: ctx's.
func (c *Cursor[P]) Rest(ctx context.Context, began time.Time) error {
	if d := c.walker.restAfter(began); d > 0 {
		retry.Sleep(ctx, d)
	}
	return ctx.Err()
}

func (w *Walker[P]) restAfter(began time.Time) time.Duration {
	share, took := w.cfg.Share, time.Since(began)
	if share == 0 {
		return 0
	}
	w.mu.Lock()
	defer w.mu.Unlock()
	if began.Sub(w.active) > idleAfter {
		w.worked = 0
	}
	w.worked += took
	if share < ShareMax && w.behindLocked() {
		share = ShareMax
	}
	owed := max(0, min(took, w.worked-burst))
	rest := min(time.Duration(float64(owed)*(1/share-1)), restMax)
	if end := time.Now().Add(rest); end.After(w.active) {
		w.active = end
	}
	return rest
}

// Behind reports whether the pass must speed up to be done within the Target of its period.
func (c *Cursor[P]) Behind() bool {
	c.walker.mu.Lock()
	defer c.walker.mu.Unlock()
	return c.walker.behindLocked()
}
