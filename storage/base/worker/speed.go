package worker

import (
	"math"
	"time"
)

// speed estimates units per second from the steps of a worker. Older steps lose weight with a half-life of
// speedHalfLife of busy time. After a step that left more work, the time until the end of the next step counts,
// including waits for a rate limit, because the value is used for an ETA. Time without work does not count.
type speed struct {
	units, seconds float64
	last           time.Time // end of the previous step, zero if it left no work
}

const speedHalfLife = time.Minute

// add records a step that ran from start to now. If more is true, the time from now to the end of the next step counts
// toward that step.
func (s *speed) add(units int64, start, now time.Time, more bool) {
	if !s.last.IsZero() {
		start = s.last
	}
	secs := now.Sub(start).Seconds()
	keep := math.Exp2(-secs / speedHalfLife.Seconds())
	s.units = s.units*keep + float64(units)
	s.seconds = s.seconds*keep + secs
	s.last = time.Time{}
	if more {
		s.last = now
	}
}

// perSecond returns the estimate, or 0 if nothing is known yet.
func (s *speed) perSecond() float64 {
	if s.seconds <= 0 {
		return 0
	}
	return s.units / s.seconds
}
