package delivery

import (
	"context"
	"slices"
	"sync"
	"time"

	"cairn/cluster/rangestate"
	"cairn/proto/metapb"
	"cairn/storage/errs"
	"cairn/storage/retry"
	"cairn/storage/worker"
)

// Limits for dropping events and for retries.
const (
	dropEvents = 1000 // dropped by one command
	troubleMax = 5 * time.Second
	troubleLog = 5 // consecutive failures before they are logged
)

// targetQueue delivers the events of one range to one target, as long as events are queued.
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
	row          *metapb.EventTargetRow
	ageAt        time.Time    // no event is too old before this time
	dest         *destination // nil: not known yet, or removed
	window       window
	search       probeSearch
	counted      int       // bytes of window that dest.buffered includes
	sending      int       // calls in progress
	explore      bool      // see window.choose
	unread       bool      // the outbox may have events after the window
	readAt       time.Time // earliest time of the next read
	ackAt        time.Time // earliest time of the next ack, while events are left
	deadLoggedAt time.Time
	trouble      int // consecutive failures of the range
}

// newTargetQueue returns a target queue that follows one that has ended, or nil.
func newTargetQueue(o *outbox, name string, before *targetQueue) *targetQueue {
	l := &targetQueue{o: o, w: o.w, name: name, ctx: o.ctx, notified: make(chan struct{}, 1), done: make(chan struct{})}
	l.woken, l.results, l.window.newest = make(chan struct{}, 1), make(chan *call), map[objectName]*entry{}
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
	select {
	case l.notified <- struct{}{}:
	default:
	}
}

func (l *targetQueue) wake() {
	select {
	case l.woken <- struct{}{}:
	default:
	}
}

func (l *targetQueue) ended() bool {
	select {
	case <-l.done:
		return true
	default:
		return false
	}
}

func (l *targetQueue) run() {
	defer close(l.done)
	defer func() {
		l.attach(nil)
		l.window = window{} // the outbox keeps a target queue that has ended
	}()
	l.take()
	for l.row.Queued > 0 && l.ctx.Err() == nil {
		err := l.step()
		if !l.recoverFromFailure(err) {
			return
		}
	}
	select {
	case <-l.notified:
		l.o.poke() // events may have been added after the queue was found empty
	default:
	}
}

// take adopts the progress from the last call of notify, unless the target queue has newer information.
func (l *targetQueue) take() {
	select {
	case <-l.notified:
	default:
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	l.unread = true
	if l.newest.Cursor >= l.row.GetCursor() {
		l.row = l.newest
	}
}

// newestGate returns the gate from the last call of notify.
func (l *targetQueue) newestGate() gate {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.gate
}

// recoverFromFailure waits after a failure and then reads the target's progress again. It returns false if the target
// queue must end.
func (l *targetQueue) recoverFromFailure(err error) bool {
	for err != nil {
		if l.ctx.Err() != nil {
			return false
		}
		l.trouble++
		if l.trouble == troubleLog {
			worker.Fail(l.ctx, err)
			l.w.cfg.Logger.Warn("cannot process queued events", "target", l.name, "range", l.o.g, "err", err)
		}
		// A first conflict is expected: another target queue has moved the cursor.
		if (!errs.Is(err, errs.Conflict) || l.trouble > 1) && !retry.Sleep(l.ctx, retry.Delay(busyPoll, troubleMax, l.trouble)) {
			return false
		}
		err = l.reread()
	}
	return true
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
	l.collectEnded()
	l.window.gate = l.newestGate()
	l.window.advance(l.row.Cursor)
	to, dead := l.window.progress(l.row.Cursor)
	if to <= l.row.Cursor {
		if d == nil {
			return l.giveUp()
		}
		if did, err := l.bound(d); did || err != nil {
			return err
		}
	} else if d == nil || l.overfull(d) {
		return l.record(to, dead)
	}
	next, wantsMore := l.dispatch()
	space := l.publish()
	if to > l.row.Cursor {
		if len(dead) > 0 || len(l.window.entries) == 0 || !time.Now().Before(l.ackAt) {
			return l.record(to, dead)
		}
		next = earliest(next, l.ackAt)
	}
	if wantsMore && l.unread && space > 0 && l.window.read < l.window.gate.until {
		if !time.Now().Before(l.readAt) {
			return l.fetch(space)
		}
		next = earliest(next, l.readAt)
	}
	if space <= 0 && l.needsProbe() {
		return l.findProbe()
	}
	l.await(next)
	return nil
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

// collectEnded applies the results of the calls that have ended, without waiting.
func (l *targetQueue) collectEnded() {
	for {
		select {
		case c := <-l.results:
			l.collect(c)
		default:
			return
		}
	}
}

func (l *targetQueue) collect(c *call) {
	l.sending--
	l.window.finish(c)
}

// fetch adds up to limit events to the window. After the end of the outbox, it lets events gather, because each page
// costs a request to the target and a command in the range.
func (l *targetQueue) fetch(limit int) error {
	l.yield()
	q := &rangestate.EventQuery{After: l.window.read, Target: l.name, Limit: limit, LookMax: pageRows, BytesMax: pageBytes}
	page, err := l.w.page(l.ctx, l.o.g, q)
	if err != nil {
		return err
	}
	if page.Next == l.row.Cursor {
		return errs.Newf(errs.Conflict, "delivery", l.name, "no event follows the cursor, although some are pending")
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
	res, err := l.w.propose(l.ctx, l.o.g, &metapb.RangeCommand{Op: &metapb.RangeCommand_AckEvents{AckEvents: op}})
	if err != nil {
		return err
	}
	if len(dead) > 0 && !res.More && time.Since(l.deadLoggedAt) >= lossEvery {
		l.deadLoggedAt = time.Now()
		l.w.cfg.Logger.Warn("events became dead letters", "target", l.name, "err", dead[0].Error)
	}
	if kept := uint64(l.row.Dead) + uint64(len(dead)); kept > rangestate.DeadMax && !res.More {
		l.w.dests.lost(l.name, "there were too many dead letters", kept-rangestate.DeadMax)
	}
	// No call begins during an ack, so slow commits must be rare.
	l.trouble, l.ackAt = 0, time.Now().Add(min(max(sendEvery, 8*time.Since(began)), slice))
	return l.reread()
}

// ack moves the cursor forward. Conflict: the cursor was at another position, or did not reach the new one.
func (l *targetQueue) ack(op *metapb.AckEventsOp) error {
	res, err := l.w.propose(l.ctx, l.o.g, &metapb.RangeCommand{Op: &metapb.RangeCommand_AckEvents{AckEvents: op}})
	if err == nil && res.More {
		err = errs.New(errs.Conflict, "delivery", l.name, "the cursor is between")
	}
	return err
}

// ---- dropping events ----

// giveUp drops the events of a target that does not exist. Events that go there only because of a bucket's EventBridge
// configuration do not count as lost: the bucket's owner asked for them to be offered, and no target accepts them.
func (l *targetQueue) giveUp() error {
	dropped, err := l.drop(dropEvents, func(items []rangestate.EventItem) (n int, offered bool) {
		if len(items) == 0 {
			return 0, true
		}
		offered = items[0].Row.Target != l.name
		for n < len(items) && (items[n].Row.Target != l.name) == offered {
			n++
		}
		return n, offered
	})
	l.w.dests.lost(l.name, "there is no such target", dropped)
	return err
}

// overfull reports whether events must be dropped because of their number or size.
func (l *targetQueue) overfull(d *destination) bool {
	return d.cfg.WhenFull == metapb.WhenFull_DROP_OLDEST && l.w.roomFor(d.cfg).exceededBy(l.row)
}

// blocksFullQueue reports whether the oldest event must become a dead letter early. Events that have overtaken it
// still count as queued, and a queue that rejects writes gets no further events that could show whose fault it is.
func (l *targetQueue) blocksFullQueue(d *destination) bool {
	all := l.window.entries
	if len(all) == 0 || all[0].attempts == 0 || all[0].dead {
		return false
	}
	if l.row.Held {
		mostlyDelivered := l.window.complete && 2*uint64(len(all)) <= l.row.Queued
		return mostlyDelivered && (all[0].strikes > 1 && l.w.dests.suspects(d, all[0]) ||
			all[0].attempts > deadStrikes && l.w.dests.outlasted(d, all[0]))
	}
	return l.overfull(d) && l.w.dests.suspects(d, all[0])
}

// bound drops events if too many are queued, or if they have been queued for too long.
func (l *targetQueue) bound(d *destination) (did bool, err error) {
	if l.blocksFullQueue(d) {
		l.window.entries[0].dead = true
		return true, nil
	}
	if d.cfg.WhenFull != metapb.WhenFull_DROP_OLDEST {
		return false, nil
	}
	if l.overfull(d) {
		return true, l.dropOldest(l.w.roomFor(d.cfg).low())
	}
	age := l.w.ageMax(d.cfg)
	now := l.w.cfg.Time()
	if !now.Reached(l.ageAt) || !now.Reached(time.UnixMilli(l.row.OldestMs).Add(age)) || !l.w.dests.failing(d) {
		return false, nil
	}
	return true, l.dropAged(age)
}

// dropOldest drops events until the queue fits into left.
func (l *targetQueue) dropOldest(left room) error {
	for left.exceededBy(l.row) {
		if to, dead := l.window.progress(l.row.Cursor); to > l.row.Cursor {
			if err := l.record(to, dead); err != nil {
				return err
			}
			continue
		}
		dropped, err := l.drop(dropEvents, func(items []rangestate.EventItem) (n int, _ bool) {
			row := metapb.EventTargetRow{Queued: l.row.Queued, QueuedBytes: l.row.QueuedBytes}
			for n < len(items) && left.exceededBy(&row) {
				row.Queued--
				row.QueuedBytes -= min(row.QueuedBytes, uint64(items[n].Row.SizeVT()))
				n++
			}
			return n, false
		})
		l.w.dests.lost(l.name, "the queue was full", dropped)
		if err != nil {
			return err
		}
	}
	return nil
}

// dropAged drops events that are older than age.
func (l *targetQueue) dropAged(age time.Duration) error {
	dropped, err := l.drop(dropEvents, func(items []rangestate.EventItem) (n int, _ bool) {
		now := l.w.cfg.Time()
		for n < len(items) {
			if old := time.UnixMilli(items[n].Row.TimeMs).Add(age); !now.Reached(old) {
				l.ageAt = old
				break
			}
			n++
		}
		return n, false
	})
	l.w.dests.lost(l.name, "they had waited for too long", dropped)
	return err
}

// drop reads up to most events after the cursor. It moves the cursor past those that choose selects, which are thereby
// dropped, or were offered but not accepted. Then it reads row again.
func (l *targetQueue) drop(most int, choose func([]rangestate.EventItem) (n int, offered bool)) (dropped uint64, err error) {
	l.yield()
	end, ok := l.w.chore(l.ctx)
	if !ok {
		return 0, l.ctx.Err()
	}
	defer end()
	cursor := l.row.Cursor
	page, err := l.w.page(l.ctx, l.o.g, &rangestate.EventQuery{After: cursor, Target: l.name, Limit: most, LookMax: pageRows, BytesMax: pageBytes})
	if err != nil {
		return 0, err
	}
	n, offered := choose(page.Items)
	if i := slices.IndexFunc(page.Items[:n], func(it rangestate.EventItem) bool { return l.window.settled(it.Seq) }); i >= 0 {
		n, l.ageAt = i, time.Time{}
	}
	to := page.Next
	switch {
	case n == 0 && len(page.Items) > 0:
		return 0, l.reread()
	case n < len(page.Items):
		to = page.Items[n-1].Seq
	}
	if to == cursor {
		return 0, errs.Newf(errs.Conflict, "delivery", l.name, "no event follows the cursor, although some are pending")
	}
	if err := l.ack(&metapb.AckEventsOp{Target: l.name, From: cursor, To: to, Dropped: !offered}); err != nil {
		return 0, err
	}
	if l.trouble = 0; !offered {
		dropped = uint64(n)
	}
	return dropped, l.reread()
}
