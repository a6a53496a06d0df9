package delivery

import (
	"time"

	"cairn/server/events/target"
	"cairn/storage/base/retry"
)

// The rule for dead letters. It is a guess, and a wrong one costs time and the order of one key. So it only has to keep
// outages and unreliable receivers from causing dead letters. It ignores the kind of response, which tells nothing.
const (
	deadAfter   = 30 * time.Second // that an event must fail while the target works
	deadStrikes = 4                // failures in that time
	deadPassed  = 50               // later successes that show that the target works, even if it is unreliable
)

// history describes the failures of an event. Calls are identified by their numbers.
type history struct {
	attempts   int
	first      uint64 // the latest call that had begun when it first failed
	last       uint64 // its latest call
	passedThen uint64 // flow.passed at its first failure
	failedAt   time.Time
	overlapped time.Duration // of the latest failed call that began beside others; 0: there was none
	hung       bool          // its latest call stalled before it failed
	due        time.Time     // of the next attempt
	strikes    int           // failures while the target worked, since a retry last helped another event
	struckAt   time.Time
	dead       bool
}

// suspects reports whether the target has accepted a call since an event first failed, and since a retry last helped.
func (f *flow) suspects(h *history) bool {
	return h.first != 0 && !f.down && f.accepted > max(h.first, f.recovered)
}

// noteFailed adds a failure to the history of a call's event. requested is the pause that the target has asked for.
func (f *flow) noteFailed(c *call, now time.Time, requested time.Duration) {
	h := &c.history
	if f.newFailures == 0 {
		f.failingSince = now
	}
	if h.first == 0 || target.Unreachable(c.err) { // only a later success can make it a suspect
		h.first, h.strikes, h.passedThen = f.started, 0, f.passed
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
	h.last, h.failedAt, h.hung = c.number, now, f.stalled(c, now)
	leftBehind := f.passed-h.passedThen >= deadPassed && !f.failsInARow()
	if f.suspects(h) || leftBehind {
		if h.strikes++; h.strikes == 1 {
			h.struckAt = now
		}
	}
	pause := backoff(min(h.attempts, 4))
	if f.suspects(h) {
		pause = retry.Delay(latencyFloor, deadAfter, h.strikes)
	}
	h.due = now.Add(max(pause, requested))
	h.dead = (h.strikes >= deadStrikes && now.Sub(h.struckAt) >= deadAfter) || (leftBehind && h.attempts >= deadPassed)
}
