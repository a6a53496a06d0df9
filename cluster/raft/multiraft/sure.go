package multiraft

import (
	"time"

	"cairn/storage/topology"
)

// # The time for irreversible actions
//
// Commands are stamped by a clock that is probably correct: an object needs a date immediately, and a wrong one does
// little harm. Code that deletes data, or ends a lock, needs a time that has certainly come. Time is a lower bound of
// the true time, under two assumptions: the monotonic clock runs at the correct pace, and the store's clock was correct
// when it was last proven. So Time follows the monotonic clock. Whatever the wall clock does, Time
//
//   - goes back as soon as the wall clock does. If that is wrong, something is deleted too late.
//   - goes ahead only to what others have proven: another node whose clock shows the same time, or the date in the
//     signature of a client. The server's own writes and anonymous requests prove nothing. A proof from before the
//     clock was set says nothing about the time that it shows since.
//   - goes ahead only once the wall clock has stayed as it is for a tenth of the leap (sureWait), but at most a week.
//     Machines that use the same wrong time server agree with each other, and clients on the same machine agree with
//     any time. Such a mistake is usually noticed within minutes, because all other clients are rejected by then.
//   - returns to where it was before the wall clock went back as soon as that time has been confirmed again for as long
//     as the clock was behind, if that is shorter. So a machine that starts with a clock that is years behind loses
//     minutes, not a week. Time gains nothing by this that it did not have before.
//
// This has several consequences:
//
//   - A clock that is 23 hours ahead does not trigger a rule that deletes data after one day, whether there are clients
//     with correct clocks or none. If all nodes and clients are wrong together, the rule applies after 2.3 hours. This
//     case cannot be distinguished from a store that was off for 23 hours.
//   - A store that was off for a night deletes data that became due in the meantime one hour after the first request.
//     After a year, it waits for a week.
//   - A store without clients and other nodes uses the time for which it has run: being off makes it late, never early.
//   - A clock that is set back and forth gains nothing: going back takes effect immediately, and each step ahead must
//     be proven again.
//   - Clients still accept a clock that leaps by a few minutes (sigv4.SkewMax). Time then follows the dates of the
//     clients, not the clock.
//   - Time may be behind by as long as the store was off. So the end of a right (a session, a share link, a
//     certificate) must not depend on Time alone: the right expires as soon as either clock says so.

const (
	sureShare   = 10                 // a leap takes effect once it has lasted for this fraction of itself
	sureWaitMax = 7 * 24 * time.Hour // but never later than this
)

// sure is the state from which Time is computed. Times are bases, as in clocks.
type sure struct {
	base  int64     // 0: not known
	clock int64     // the time that the observed wall clocks show
	since time.Time // when others first confirmed that time; zero: they have not
	left  int64     // the base from before the wall clocks went back; 0: they are not behind it
	gone  time.Time // when the wall clocks went back
}

// provenLocked returns up to which time others confirm the time in v.use, or 0 if none does. It also records since when
// they have confirmed it.
func (c *clocks) provenLocked(v *clockView, nodes bool, limit int64) (proven int64) {
	s, client := &c.mu.sure, c.client.Load()
	switch {
	case nodes:
		proven = v.use
	case abs(v.use-client) <= clientOffsetMax.Milliseconds():
		proven = min(v.use, client)
	}
	switch {
	case proven == 0:
		s.since = time.Time{}
	case s.since.IsZero() || abs(v.use-s.clock) > limit:
		s.clock, s.since = v.use, v.at
	}
	return proven
}

// sureLocked returns the base of Time, or 0 if the time is not known.
func (c *clocks) sureLocked(v *clockView, proven, limit int64) int64 {
	s := &c.mu.sure
	if s.base == 0 {
		if c.newest.Load() == 0 {
			return 0 // nothing would contradict a clock that is years ahead
		}
		s.base = c.seen.Load()
	}
	if v.use+time.Since(c.start).Milliseconds() < clockFirst {
		return min(v.use, s.base) // a machine without a hardware clock, before NTP has set the time
	}
	if v.use < s.base {
		if s.left == 0 {
			s.left, s.gone = s.base, v.at
		}
		s.base = v.use
	}
	confirmed := v.at.Sub(s.since)
	if back := min(proven, s.left); back > s.base && s.left != 0 && confirmed >= min(sureWait(back-s.base), s.since.Sub(s.gone)) {
		s.base = back
	}
	if leap := proven - s.base; leap > 0 && confirmed >= sureWait(leap) {
		s.base = proven
	}
	if s.base >= s.left-limit {
		s.left = 0
	}
	return s.base
}

// sureWait returns for how long a leap by so many ms must be confirmed before it takes effect.
func sureWait(leap int64) time.Duration {
	return min(time.Duration(leap/sureShare)*time.Millisecond, sureWaitMax)
}

// Time returns a time that has certainly come, as far as any node can tell (see above). It is not known until a group
// with a time is open in this process.
func (h *Host) Time() topology.Time {
	v := h.judge()
	if v.sure == 0 {
		return topology.Time{}
	}
	return topology.TimeOf(v.sure + time.Since(h.clocks.start).Milliseconds())
}
