package delivery

import (
	"context"
	"sync"
	"time"

	"cairn/proto/metapb"
	"cairn/storage/base/errs"
	"cairn/storage/base/retry"
	"cairn/storage/base/worker"
)

// Limits for retries.
const (
	troubleMax = 5 * time.Second
	troubleLog = 5 // consecutive failures before they are logged
)

var errNoEvent = errs.New(errs.Conflict, "delivery", "", "no event follows the cursor, although some are pending")

// targetQueue delivers the events of one range to one target, as long as it has queued events or dead letters.
type targetQueue struct {
	o        *outbox
	w        *Worker
	name     string
	ctx      context.Context
	notified chan struct{} // has an element if notify was called after the last check
	woken    chan struct{} // has an element if the target may allow a call now
	results  chan *call
	done     chan struct{} // closed when the target queue ends

	mu     sync.Mutex
	newest *metapb.EventTargetRow // from the last call of notify
	gate   gate                   // likewise

	// The remaining fields are used only by run.
	row       *metapb.EventTargetRow
	oldestMS  int64        // no queued event is older; more exact than the row after a drop
	dest      *destination // nil: not known yet, or removed
	window    window
	lane      slowLane
	search    probeSearch
	counted   int       // bytes of window that dest.buffered includes
	sending   int       // calls in progress
	crowded   bool      // the window is full, and hides further events
	shrinking bool      // the queue was too full, and is still above its low limits
	unread    bool      // the outbox may have events after the window
	readAt    time.Time // earliest time of the next read
	ackAt     time.Time // earliest time of the next ack, while events are left
	trouble   int       // consecutive failures of the range
}

// newTargetQueue returns a target queue that follows one that has ended, or nil.
func newTargetQueue(o *outbox, name string, before *targetQueue) *targetQueue {
	l := &targetQueue{o: o, w: o.w, name: name, ctx: o.ctx, notified: make(chan struct{}, 1), done: make(chan struct{})}
	l.woken, l.results = make(chan struct{}, 1), make(chan *call, targetSends)
	if before != nil {
		l.readAt = before.readAt
	}
	return l
}

// notify informs the target queue of the target's current progress.
func (l *targetQueue) notify(row *metapb.EventTargetRow, g gate) {
	l.mu.Lock()
	l.newest, l.gate = row, g
	l.mu.Unlock()
	signal(l.notified)
}

func (l *targetQueue) run() {
	defer close(l.done)
	defer func() {
		l.attach(nil)
		l.window = window{} // the outbox keeps a target queue that has ended
	}()
	l.take()
	for pending(l.row) > 0 && l.ctx.Err() == nil {
		l.recoverFromFailure(l.step())
	}
	if received(l.notified) {
		signal(l.o.poked) // events may have been added after the queue was found empty
	}
}

// take adopts the progress from the last call of notify, unless the target queue has newer information.
func (l *targetQueue) take() {
	received(l.notified)
	l.mu.Lock()
	defer l.mu.Unlock()
	l.unread = true
	if l.newest.Cursor >= l.row.GetCursor() {
		l.row = l.newest
	}
}

// recoverFromFailure waits after a failure, and then reads the target's progress again.
func (l *targetQueue) recoverFromFailure(err error) {
	for ; err != nil && l.ctx.Err() == nil; err = l.reread() {
		if l.trouble++; l.trouble == troubleLog {
			worker.Fail(l.ctx, err)
			l.w.cfg.Logger.Warn("cannot process queued events", "target", l.name, "range", l.o.g, "err", err)
		}
		if !errs.Is(err, errs.Conflict) || l.trouble > 1 { // a first conflict is expected: another leader has moved the cursor
			retry.Sleep(l.ctx, retry.Delay(busyPoll, troubleMax, l.trouble))
		}
	}
}

// reread reads the target's progress.
func (l *targetQueue) reread() error {
	st, err := l.w.state(l.ctx, l.o.g)
	if err != nil {
		return err
	}
	for _, t := range st.Targets {
		if t.Name == l.name {
			l.row, l.unread = t.Row, true
			l.window.advance(l.row.Cursor)
			return nil
		}
	}
	l.row = &metapb.EventTargetRow{}
	return nil
}

// step begins the calls that are possible, and then accesses the range once, or waits.
func (l *targetQueue) step() error {
	d, err := l.w.dests.find(l.ctx, l.name)
	if err != nil {
		return err
	}
	l.attach(d)
	for len(l.results) > 0 {
		l.collect(<-l.results)
	}
	l.mu.Lock()
	l.window.gate = l.gate
	l.mu.Unlock()
	l.window.advance(l.row.Cursor)
	to, dead := l.progress()
	if to <= l.row.Cursor {
		if did, err := l.bound(); did || err != nil {
			return err
		}
	} else if d == nil || l.overfull() {
		return l.record(to, dead)
	}
	if did, err := l.tendLane(); did || err != nil {
		return err
	}
	next, wantsMore := l.dispatch()
	space := l.publish()
	if to > l.row.Cursor {
		if len(dead) > 0 || len(l.window.entries) == 0 || !time.Now().Before(l.ackAt) {
			return l.record(to, dead)
		}
		next = earliest(next, l.ackAt)
	}
	hidden := l.unread && l.row.Queued > 0 && l.window.read < l.window.gate.until
	if l.crowded = hidden && space <= 0; wantsMore && hidden && !l.crowded {
		if !time.Now().Before(l.readAt) {
			return l.fetch(space)
		}
		next = earliest(next, l.readAt)
	}
	if l.crowded && !time.Now().Before(l.search.next) && l.window.needsProbe() {
		return l.findProbe()
	}
	l.await(next)
	return nil
}

// progress returns the sequence to which the cursor can move, and the dead letters on the way.
func (l *targetQueue) progress() (to uint64, dead []*metapb.DeadEvent) {
	if l.row.Queued == 0 {
		return l.row.Cursor, nil
	}
	w := &l.window
	// Events that have overtaken a failing one count as queued, so it must not wait for deadAfter if room is short.
	heldInVain := l.row.Held && w.complete && 2*uint64(len(w.entries)) <= l.row.Queued
	w.buryEarly(l.crowded, func(e *entry) bool { return l.overfull() || (heldInVain && e.attempts > deadStrikes) })
	return w.progress(l.row.Cursor)
}

// attach switches to another configuration of the target, or to none, once the calls in progress have ended. Earlier
// failures say nothing about the new receiver.
func (l *targetQueue) attach(d *destination) {
	if d == l.dest {
		return
	}
	l.yield()
	for l.sending > 0 {
		l.collect(<-l.results)
	}
	for _, e := range l.window.entries {
		e.history = history{}
	}
	l.lane, l.shrinking = slowLane{accepted: l.lane.accepted}, false
	l.w.dests.mu.Lock()
	defer l.w.dests.mu.Unlock()
	if l.dest != nil {
		delete(l.dest.queues, l)
		l.dest.buffered -= l.counted
	}
	l.dest, l.counted = d, 0
}

// publish reports the size and the oldest event of the window to the destination, and returns how many events may be read.
func (l *targetQueue) publish() (space int) {
	var failing *FailingEvent
	if all := l.window.entries; len(all) > 0 && all[0].attempts > 0 {
		failing = &FailingEvent{Bucket: all[0].Row.BucketName, Key: string(all[0].Row.Key), Error: all[0].err, TimeMS: all[0].Row.TimeMs}
	}
	l.w.dests.mu.Lock()
	defer l.w.dests.mu.Unlock()
	l.dest.queues[l] = failing
	l.dest.buffered += l.window.bytes - l.counted
	l.counted = l.window.bytes
	if l.dest.buffered < l.w.cfg.WindowBytes {
		return max(windowReserve, min(pageEvents, targetSends*pageEvents/len(l.dest.queues))) // all of them may read at once
	}
	return windowReserve - len(l.window.entries)
}

// await waits until something has changed, or until a time.
func (l *targetQueue) await(until time.Time) {
	timer := time.NewTimer(time.Until(until))
	defer timer.Stop()
	select {
	case <-l.ctx.Done():
	case <-timer.C:
	case <-l.woken:
	case <-l.notified:
		l.take()
	case c := <-l.results:
		l.collect(c)
	}
}

func (l *targetQueue) collect(c *call) {
	l.sending--
	if c.dead {
		l.lane.finish(c)
		return
	}
	l.window.finish(c)
	if c.acked > 0 {
		l.search.next = time.Now().Add(probeEvery)
	}
}

// fetch adds up to limit events to the window. After the end of the outbox, it lets events gather, because each page
// costs a request to the target and a command in the range.
func (l *targetQueue) fetch(limit int) error {
	l.yield()
	page, err := l.w.page(l.ctx, l.o.g, pageOf(l.name, l.window.read, limit))
	if err != nil {
		return err
	}
	if page.Next == l.row.Cursor {
		return errNoEvent
	}
	until := l.window.gate.until
	for _, it := range page.Items {
		if it.Seq <= until {
			l.window.add(it)
		}
	}
	l.window.read = max(l.window.read, min(page.Next, until))
	l.window.complete = !page.More && page.Next <= until
	if l.unread = page.More; !page.More {
		l.readAt = time.Now().Add(sendEvery)
	}
	return nil
}

// record moves the cursor past delivered events and dead letters. The range may stop earlier, and then the next step
// continues.
func (l *targetQueue) record(to uint64, dead []*metapb.DeadEvent) error {
	l.yield()
	began := time.Now()
	op := &metapb.AckEventsOp{Target: l.name, From: l.row.Cursor, To: to, Dead: dead}
	if err := l.o.propose(&metapb.RangeCommand{Op: &metapb.RangeCommand_AckEvents{AckEvents: op}}); err != nil {
		return err
	}
	if len(dead) > 0 && l.row.Dead == 0 {
		l.lane.due = latest(time.Now().Add(roundPause), l.window.entries[0].due)
		l.w.cfg.Logger.Warn("events became dead letters", "target", l.name, "err", dead[0].Error)
	}
	// No call begins during an ack, so slow commits must be rare.
	l.trouble, l.ackAt = 0, time.Now().Add(min(max(sendEvery, 8*time.Since(began)), slice))
	return l.reread()
}
