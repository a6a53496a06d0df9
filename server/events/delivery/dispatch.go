package delivery

import (
	"context"
	"errors"
	"math/rand/v2"
	"slices"
	"time"

	"cairn/server/events/target"
	"cairn/storage/base/errs"
)

// dispatch begins all calls that the target allows now. It returns when to try again, and whether further events from
// the outbox would be of use.
func (l *targetQueue) dispatch() (next time.Time, wantsMore bool) {
	ds, d := l.w.dests, l.dest
	o, next := ds.acquire(d)
	if o == nil {
		return next, false
	}
	defer ds.release(d, o)
	ds.mu.Lock()
	defer ds.mu.Unlock()
	now := time.Now()
	troubled := d.troubled(now)
	for l.sending < d.queueCallsMax || d.hasSpare(now) {
		c, first, at := l.choose(now, troubled)
		if first == nil {
			d.leaveLine(l)
			return now.Add(idlePoll), true
		}
		if at.After(now) {
			d.leaveLine(l)
			return at.Add(rand.N(pokeLinger)), true // at random, so that all ranges get to retry
		}
		if !slices.Contains(d.line, l) {
			d.line = append(d.line, l)
		}
		free := l.sending < d.queueCallsMax && d.free(now) > slices.Index(d.line, l)
		if !free && !(c.ahead && d.hasSpare(now)) {
			break
		}
		if c.history = first.history; c.dead {
			c.entries = l.lane.take(first, min(d.page, l.lane.streak+1))
			l.lane.sending++
		} else {
			c.entries = l.window.take(first, d.page)
		}
		if c.ahead && first != l.window.probe {
			l.window.ahead = first.Seq
		}
		d.begin(c, now)
		d.leaveLine(l)
		o.users++
		l.sending++
		go func() {
			c.send(l.ctx, o)
			ds.finish(l.ctx, d, c)
			ds.release(d, o)
			l.results <- c
		}()
	}
	return now.Add(latencyFloor), troubled // calls stall without a signal
}

// choose returns the next call, its first event or nil, and its earliest time. Choices are random, because a fixed
// pattern could match that of the failures. The caller holds destinations.mu.
func (l *targetQueue) choose(now time.Time, troubled bool) (c *call, first *entry, at time.Time) {
	f := &l.dest.flow
	explore := troubled && l.window.oldestWasTried()
	if explore || l.window.probe != nil {
		if first = l.window.probeOrRecent(); first != nil {
			return &call{ahead: true}, first, f.due(&first.history)
		}
	}
	first, at = l.window.choose(f, now, explore && rand.N(2) == 0)
	letter, due := l.lane.next(f.queueCallsMax), latest(now, l.lane.due, f.notBefore)
	if letter != nil && (first == nil || due.Before(at) || (due.Equal(at) && rand.N(2) == 0)) {
		return &call{dead: true}, letter, due
	}
	return &call{}, first, at
}

// leaveLine ends the wait of a target queue for a free call. The caller holds destinations.mu.
func (d *destination) leaveLine(l *targetQueue) {
	if i := slices.Index(d.line, l); i >= 0 {
		if d.line = slices.Delete(d.line, i, i+1); len(d.line) > 0 {
			signal(d.line[0].woken)
		}
	}
}

// yield lets other ranges go first. It precedes each access to the range, which may hang.
func (l *targetQueue) yield() {
	if l.dest != nil {
		l.w.dests.mu.Lock()
		defer l.w.dests.mu.Unlock()
		l.dest.leaveLine(l)
	}
}

// send calls the target. Running out of time after some events is no failure.
func (c *call) send(ctx context.Context, o *opened) {
	if o.to == nil {
		c.acked = len(c.entries)
		return
	}
	batch := make([]target.Message, len(c.entries))
	for i, e := range c.entries {
		batch[i] = Message(e.EventItem, o.cfg)
	}
	limit := target.SendTimeout(o.to, sendTimeout)
	ctx, cancel := context.WithTimeoutCause(ctx, limit, errs.Newf(errs.Timeout, "delivery", o.cfg.Name, "no response within %v", limit))
	defer cancel()
	c.acked, c.err = o.to.Send(ctx, batch)
	if r, ok := errors.AsType[*target.Rejected](c.err); ok {
		c.err = r.Err // the status must not call it permanent
	}
	switch c.acked = min(max(c.acked, 0), len(batch)); {
	case c.acked == len(batch), c.acked > 0 && ctx.Err() != nil:
		c.err = nil
	case c.err == nil:
		c.err = errs.New(errs.Other, "delivery", o.cfg.Name, "the target did not accept all events and gave no reason")
	}
}

// finish records the result of a call. One that ctx has aborted says nothing about the target.
func (ds *destinations) finish(ctx context.Context, d *destination, c *call) {
	ds.mu.Lock()
	defer ds.mu.Unlock()
	if len(d.line) > 0 {
		signal(d.line[0].woken)
	}
	d.delivered += int64(c.acked)
	if ctx.Err() != nil {
		d.forget(c)
		return
	}
	if c.acked > 0 && d.failures > 0 {
		d.wake()
	}
	if c.acked > 0 && d.warned {
		d.warned = false
		ds.log.Info("event target works again", "target", d.cfg.Name)
	}
	if d.end(c, time.Now()); c.err != nil {
		ds.noteError(d, c.err)
	}
}

// noteError records a failure for the status and the log. The caller holds ds.mu.
func (ds *destinations) noteError(d *destination, err error) {
	d.failed++
	d.lastErr, d.lastAt = cut(err), time.Now()
	if d.failures > 0 && !d.warned && time.Since(d.warnedAt) >= lossEvery {
		d.warned, d.warnedAt = true, time.Now()
		ds.log.Warn("event target failed", "target", d.cfg.Name, "err", d.lastErr)
	}
}
