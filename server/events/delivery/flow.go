package delivery

import (
	"cmp"
	"context"
	"errors"
	"math/rand/v2"
	"slices"
	"time"

	"cairn/server/events/target"
	"cairn/storage/base/retry"
)

// Limits of the flow control.
const (
	initialCalls  = 2
	latencyFloor  = 250 * time.Millisecond  // a faster response is no sign of overload
	stallFloor    = 1500 * time.Millisecond // a younger call never counts as stalled
	downAfter     = 3                       // events that fail at their first attempt, with no success in between
	exploreMin    = 25 * time.Millisecond   // after a failure in a row, while some events are untried
	spareCalls    = 8                       // beyond the default concurrency, while calls hang
	timeoutMemory = 10 * time.Minute
	exploreMax    = 2 * time.Second
	downFor       = 10 * time.Second // until then, failures in a row are more likely bad events than an outage
)

// flow decides when a target gets a call, and how many events the call has. All ranges that are led here share it.
// destinations.mu protects it.
type flow struct {
	callsMax      int           // concurrent calls
	queueCallsMax int           // of them from one range
	spareMax      int           // concurrent calls, including those that look ahead past hanging ones
	pageMax       int           // events in a call
	pageTime      time.Duration // that a call of several events should take

	limit     int           // concurrent calls that the receiver seems to handle
	holdUntil time.Time     // limit does not grow before this time
	baseline  time.Duration // average duration of the calls that began alone
	timeout   time.Duration // of the latest call that timed out
	timeoutAt time.Time
	page      int     // events in the next call
	calls     []*call // in progress
	started   uint64  // number of the latest call

	accepted     uint64    // the latest call that succeeded
	recovered    uint64    // the latest call that had begun when an event succeeded after a failure
	passed       uint64    // events that were accepted
	newFailures  int       // events that have begun to fail since the last success
	failingSince time.Time // when the first of them did
	down         bool      // they have failed for so long that the target seems to accept nothing

	acceptedAt time.Time
	failures   int       // calls since the last success that failed, other than those of suspects
	retry      time.Time // with failures: time of the next retry
	exploreAt  time.Time // replaces retry for untried events while the target fails in a row
	notBefore  time.Time // as requested by the target; only calls that look ahead ignore it
	askedUntil time.Time // end of the pauses that it has requested for any event
	earlyAt    time.Time // when it last accepted an event during such a pause, which thus concerned only some events
}

// call is one call of Target.Send. Its goroutine owns it until it hands it back to the target queue.
type call struct {
	entries []*entry
	history history // of entries[0], and after a failure of entries[acked]
	number  uint64
	began   time.Time
	alone   bool // no other call was in progress at its start
	early   bool // it began before flow.askedUntil
	ahead   bool // see window.probeOrRecent
	dead    bool // it has dead letters, whose failures say nothing about the target

	acked  int
	err    error
	blamed bool // err belongs to entries[acked]
}

// configure sets the limits for an open target. concurrency is its setting, or 0.
func (f *flow) configure(to target.Target, concurrency int) {
	f.callsMax, f.queueCallsMax, f.pageMax, f.pageTime = targetSends, 1, pageEvents, slice
	if r, ok := to.(target.RequestTarget); ok {
		f.callsMax, f.queueCallsMax = target.DefaultConcurrency, target.DefaultConcurrency
		f.spareMax = cmp.Or(concurrency, target.DefaultConcurrency+spareCalls)
		f.pageMax, f.pageTime = min(r.RequestSize(), pageEvents), 4*slice
	}
	if concurrency > 0 {
		f.callsMax, f.queueCallsMax = concurrency, concurrency
	}
	if f.limit == 0 {
		f.limit, f.page = min(initialCalls, f.callsMax), f.pageMax
	}
}

// free returns how many calls may begin now. Stalled calls do not count against the adaptive limit, so that an event
// for which the receiver hangs does not delay the others.
func (f *flow) free(now time.Time) int {
	if f.down {
		return 1 - len(f.calls)
	}
	free := f.limit
	for _, c := range f.calls {
		if !f.stalled(c, now) {
			free--
		}
	}
	return min(free, f.callsMax-len(f.calls))
}

// hasSpare reports whether calls hang, and one more may look ahead past them.
func (f *flow) hasSpare(now time.Time) bool {
	looking := func(c *call) bool { return c.ahead && !f.stalled(c, now) }
	return len(f.calls) > 0 && len(f.calls) < f.spareMax && f.stalled(f.calls[0], now) && !slices.ContainsFunc(f.calls, looking)
}

// failsInARow reports whether the latest failures are either a run of bad events or the beginning of an outage.
func (f *flow) failsInARow() bool { return f.newFailures >= downAfter }

// due returns the earliest time for the next attempt of an event.
func (f *flow) due(h *history) time.Time {
	switch {
	case h.attempts == 0 && f.failsInARow():
		return f.exploreAt
	case h.attempts > 0 && !f.suspects(h):
		return latest(h.due, f.retry)
	}
	return h.due
}

// mayRetryHung reports whether an event for which the receiver has hung may be sent again now. Such retries get a quarter
// of the calls, because they would otherwise occupy all of them.
func (f *flow) mayRetryHung() bool {
	retries := 0
	for _, c := range f.calls {
		if c.history.hung {
			retries++
		}
	}
	return retries < max(1, f.callsMax/4)
}

// troubled reports whether calls fail or hang. The events next in line may then be of the same bad kind.
func (f *flow) troubled(now time.Time) bool {
	return f.failures > 0 || (len(f.calls) > 0 && f.stalled(f.calls[0], now))
}

func (f *flow) stalled(c *call, now time.Time) bool {
	return now.Sub(c.began) >= max(stallFloor, 3*f.baseline)
}

func (f *flow) begin(c *call, now time.Time) {
	f.started++
	c.number, c.began, c.alone, c.early = f.started, now, len(f.calls) == 0, now.Before(f.askedUntil)
	f.calls = append(f.calls, c)
}

// end learns from the result of a call, and updates its history.
func (f *flow) end(c *call, now time.Time) {
	if c.acked > 0 {
		f.adapt(c, now)
		f.accepted, f.acceptedAt, f.newFailures, f.down = max(f.accepted, c.number), now, 0, false
		f.passed += uint64(c.acked)
		if c.history.attempts > 0 {
			f.recovered = f.started
		}
		if c.early {
			f.notBefore, f.earlyAt = time.Time{}, now
		}
		f.failures, f.retry, c.history = 0, time.Time{}, history{}
	}
	f.forget(c)
	if c.err == nil || c.dead {
		return
	}
	if errors.Is(c.err, context.DeadlineExceeded) {
		if f.timeout, f.timeoutAt = now.Sub(c.began), now; 2*f.baseline > f.timeout {
			f.limit = max(1, f.limit/2) // waiting for one other call explains it
		}
	}
	requested := target.Wait(c.err, laterMax)
	f.askedUntil = latest(f.askedUntil, now.Add(requested))
	if c.blamed = c.acked > 0 || len(c.entries) == 1; !c.blamed {
		f.page = max(1, min(f.page, len(c.entries)/4)) // the call was too large, or any of its events is the cause
	} else if f.noteFailed(c, now, requested); f.suspects(&c.history) {
		f.grow(now.Sub(c.began), now) // or the retries of many bad events would take all calls
		return
	} else if !f.failsInARow() || now.Sub(f.earlyAt) < laterMax {
		requested = 0 // so far, it concerns only this key
	}
	f.pause(now, requested)
}

func (f *flow) forget(c *call) {
	f.calls = slices.DeleteFunc(f.calls, func(other *call) bool { return other == c })
}

// pause delays the next calls after a failure that may be the target's.
func (f *flow) pause(now time.Time, requested time.Duration) {
	// Calls that fail together do not multiply the pause, and neither does a run of events that may be bad.
	if f.failures < downAfter || (len(f.calls) == 0 && (f.down || !now.Before(f.retry))) {
		f.failures++
	}
	f.notBefore = latest(f.notBefore, now.Add(requested))
	// A limit on the rate soon admits calls again, so the pause is no longer than the time since the last success.
	f.retry = latest(f.notBefore, now.Add(min(backoff(f.failures), max(backoffMin, now.Sub(f.acceptedAt)))))
	f.exploreAt = now.Add(exploreMin)
	if f.down {
		f.exploreAt = now.Add(retry.Delay(exploreMin, exploreMax, max(1, f.failures-downAfter)))
		f.limit = 1
	}
	f.exploreAt = latest(f.exploreAt, earliest(f.notBefore, now.Add(idlePoll)))
}

// adapt changes the limits after a success. The number of calls doubles with each round trip until responses become
// slower, which shows that the receiver queues them.
func (f *flow) adapt(c *call, now time.Time) {
	took := max(now.Sub(c.began), 1)
	if took > f.pageTime || c.acked >= f.page {
		fits := (time.Duration(c.acked)*f.pageTime + took - 1) / took // rounded up, so that a page of one event can grow
		f.page = int(min(int64(fits), int64(2*f.page), int64(f.pageMax)))
	}
	if f.baseline == 0 {
		f.baseline = took
	} else if c.alone && c.number > f.accepted { // otherwise, it may have waited for a later call
		f.baseline += (took - f.baseline) / 4
	}
	switch h := &c.history; {
	case h.overlapped > 0 && now.Sub(h.failedAt) < backoffMax:
		// Only this success shows that the failure was caused by the load, and not by the event.
		f.limit = max(1, f.limit/2)
		f.holdUntil = latest(f.holdUntil, now.Add(min(max(10*h.overlapped, 5*took), backoffMax)))
	case f.slow(took):
		f.limit = max(1, f.limit-1)
	default:
		f.grow(took, now)
	}
}

func (f *flow) slow(took time.Duration) bool { return took > max(latencyFloor, f.baseline*3/2) }

// grow allows one more concurrent call after a response that shows no overload.
func (f *flow) grow(took time.Duration, now time.Time) {
	switch {
	case f.slow(took):
	case now.Sub(f.timeoutAt) < timeoutMemory && took+took/time.Duration(f.limit) >= f.timeout:
		// One more call would time out if the receiver serves them in turn.
	case 2*len(f.calls) >= f.limit && !now.Before(f.holdUntil):
		f.limit = min(f.limit+1, f.callsMax)
	}
}

// backoff returns the pause after that many consecutive failures.
func backoff(failures int) time.Duration {
	return backoffMin + rand.N(retry.Delay(2*backoffMin, backoffMax, failures)-backoffMin)
}

func latest(times ...time.Time) time.Time   { return slices.MaxFunc(times, time.Time.Compare) }
func earliest(times ...time.Time) time.Time { return slices.MinFunc(times, time.Time.Compare) }
