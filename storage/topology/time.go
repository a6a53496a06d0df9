package topology

import (
	"math"
	"time"
)

// Time is a moment of the store's own time. As far as any node can tell, this moment has certainly come. Code that
// deletes, expires, signs or schedules something because its time has come uses a Time, never the wall clock: a clock
// that is ahead must not cause changes that cannot be undone.
//
// Its only source is multiraft.Host.Time, which advances only as far as other nodes or the signatures of clients prove;
// test/layering enforces this. The zero value means that the time is not known yet. Then nothing is due.
//
// A Time may be behind the true time by as long as the store was off. So a right that expires (a session, a share link,
// a certificate) expires as soon as either a Time or the wall clock says so. Dates that are shown to users come from
// the wall clock.
type Time struct{ ms int64 } // unix ms; 0: not known

// TimeOf returns the moment ms (unix ms). Only the source of the store's time and tests call it.
func TimeOf(ms int64) Time { return Time{ms} }

// Known reports whether the store knows its time. It does not until the first metadata group is open.
func (t Time) Known() bool { return t.ms > 0 }

// Reached reports whether the moment at has come. It returns false if the time is not known.
func (t Time) Reached(at time.Time) bool { return t.Known() && t.ms >= at.UnixMilli() }

// ReachedMS is Reached for a moment in unix ms.
func (t Time) ReachedMS(ms int64) bool { return t.Known() && t.ms >= ms }

// UnixMilli returns the moment in unix ms, or 0 if it is not known.
func (t Time) UnixMilli() int64 { return t.ms }

// Std returns the moment for use in rows and texts, or the zero time if it is not known.
func (t Time) Std() time.Time {
	if !t.Known() {
		return time.Time{}
	}
	return time.UnixMilli(t.ms).UTC()
}

// aheadMax is the largest difference between the wall clocks of two nodes at which both are still considered correct.
const aheadMax = time.Hour

// Ago returns the time since at, a moment that was read from the wall clock and stored. A moment in the future was
// written while a clock was ahead, so its true age is unknown. Ago then returns the longest possible duration:
// otherwise, daily tasks would pause until that moment has come.
func Ago(at, now time.Time) time.Duration {
	ago := now.Sub(at)
	if ago < -aheadMax {
		return math.MaxInt64
	}
	return ago
}
