package delivery

import (
	"time"

	"cairn/server/events/target"
	"cairn/storage/retry"
)

// The rule for dead letters.
const (
	deadAfter      = 30 * time.Second // that an event must fail while the target works
	deadStrikes    = 4                // failures in that time
	deadOvertaken  = 50               // failures that are needed instead if other events fail now and then, too
	deadPassed     = 50               // events whose delivery counts against a failing one, even if the last of them needed a retry
	strikePauseMin = 250 * time.Millisecond
)

// evidence distinguishes a failing event from a failing target. It ignores the kind of response, because receivers use the
// same codes for both. Calls are identified by their numbers.
type evidence struct {
	accepted     uint64    // the latest call that succeeded
	recovered    uint64    // the latest call that had begun when an event succeeded after a failure
	passed       uint64    // events that were accepted
	newFailures  int       // events that have begun to fail since the last success
	failingSince time.Time // when the first of them did
	down         bool      // they have failed for so long that the target seems to accept nothing
}

// history describes the failures of an event.
type history struct {
	attempts   int
	first      uint64 // the latest call that had begun when it first failed
	last       uint64 // its latest call
	passedThen uint64 // evidence.passed at its first failure
	firstAt    time.Time
	failedAt   time.Time
	overlapped time.Duration // of the latest failed call that began beside others; 0: there was none
	hung       bool          // its latest call stalled before it failed
	due        time.Time     // of the next attempt

	strikes   int // failures as a suspect, since another event last recovered
	struckAt  time.Time
	overtaken int // failures that followed a success of another event
	dead      bool
}

// failsInARow reports whether the latest failures are either a run of bad events or the beginning of an outage.
func (e *evidence) failsInARow() bool { return e.newFailures >= downAfter }

// suspects reports whether an event seems to cause its own failures: the target has accepted a call that began after
// its first failure, and no retry has helped another event since.
func (e *evidence) suspects(h *history) bool {
	return h.first != 0 && !e.down && e.accepted > max(h.first, e.recovered)
}

func (f *flow) noteAccepted(c *call) {
	f.accepted, f.newFailures, f.down = max(f.accepted, c.number), 0, false
	f.passed += uint64(c.acked)
	if c.history.attempts > 0 {
		f.recovered = f.started
	}
}

// noteFailed adds a failure to the history of a call's event, and reports whether the event is a suspect. requested is
// the pause that the target has asked for.
func (f *flow) noteFailed(c *call, now time.Time, requested time.Duration) (suspect bool) {
	h, unreachable := &c.history, target.Unreachable(c.err)
	overtaken := h.first != 0 && f.accepted > max(h.first, h.last) && !f.failsInARow() && !unreachable
	if overtaken {
		h.overtaken++
	}
	if f.newFailures == 0 {
		f.failingSince = now
	}
	if h.first == 0 || unreachable { // only a later success can make it a suspect
		h.first, h.firstAt, h.strikes, h.passedThen = f.started, now, 0, f.passed
		if c.number > f.accepted || !f.stalled(c, now) { // otherwise, the success is the more recent news
			f.newFailures++
		}
	} else if f.recovered >= h.last { // its earlier failures may have been the target's, so this one is news
		h.strikes = 0
		f.newFailures++
	}
	f.down = f.failsInARow() && now.Sub(f.failingSince) >= downFor
	if !c.alone {
		h.overlapped = max(now.Sub(c.began), 1)
	}
	h.attempts++
	h.hung = f.stalled(c, now)
	h.last, h.failedAt = c.number, now
	pause := backoff(min(h.attempts, 4))
	// No further evidence may come: the ranges that were split off wait for the keys of this one.
	leftBehind := h.overtaken > 0 && f.passed-h.passedThen >= deadPassed && !f.failsInARow()
	suspect = f.suspects(h)
	if suspect || leftBehind {
		if h.strikes++; h.strikes == 1 {
			h.struckAt = now
		}
	}
	if suspect {
		pause = retry.Delay(strikePauseMin, deadAfter, h.strikes)
	}
	h.due = now.Add(max(pause, requested))
	h.dead = (suspect || leftBehind) && h.strikes >= deadStrikes && now.Sub(h.struckAt) >= deadAfter ||
		overtaken && h.overtaken >= deadOvertaken && now.Sub(h.firstAt) >= deadAfter
	return suspect
}

// inherited returns the history with which the next event of a dead letter's key begins. If each of them took
// deadAfter, a key that changes often would hold back the cursor for ever.
func (h *history) inherited() history {
	return history{
		first: h.first, last: h.last, passedThen: h.passedThen, firstAt: h.firstAt,
		strikes: h.strikes, struckAt: h.struckAt, overtaken: h.overtaken,
	}
}
