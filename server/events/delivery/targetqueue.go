package delivery

import (
	"context"
	"errors"
	"slices"
	"sync"
	"time"

	"cairn/cluster/rangestate"
	"cairn/proto/metapb"
	"cairn/server/events/target"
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
	notified chan struct{} // has an element if tell was called after the last check
	done     chan struct{} // closed when the target queue ends

	mu     sync.Mutex
	newest *metapb.EventTargetRow // from the last call of notify
	until  uint64                 // events with a higher sequence wait for those of other ranges

	// The remaining fields are used only by run.
	row     *metapb.EventTargetRow
	ageAt   time.Time // no event is too old before this time
	sentAt  time.Time // when the latest page was sent
	trouble int       // consecutive failures of the range
}

// newTargetQueue returns a target queue that follows one that has ended, or nil.
func newTargetQueue(o *outbox, name string, before *targetQueue) *targetQueue {
	l := &targetQueue{o: o, w: o.w, name: name, ctx: o.ctx, notified: make(chan struct{}, 1), done: make(chan struct{})}
	if before != nil {
		l.sentAt = before.sentAt
	}
	return l
}

// notify informs the target queue of the target's current progress.
func (l *targetQueue) notify(row *metapb.EventTargetRow, until uint64) {
	l.mu.Lock()
	l.newest, l.until = row, until
	l.mu.Unlock()
	select {
	case l.notified <- struct{}{}:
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
	l.take()
	for l.row.Queued > 0 && l.ctx.Err() == nil {
		err := l.step()
		if err == nil {
			l.trouble = 0
			continue
		}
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
	if l.newest.Cursor >= l.row.GetCursor() {
		l.row = l.newest
	}
}

// limit returns the highest sequence that may be sent now.
func (l *targetQueue) limit() uint64 {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.until
}

// recoverFromFailure waits after a failure and then reads the target's progress again. It returns false if the target
// queue must end.
func (l *targetQueue) recoverFromFailure(err error) bool {
	for err != nil {
		if l.ctx.Err() != nil {
			return false
		}
		if errors.Is(err, errGone) {
			return true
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
			l.row = t.Row
			return nil
		}
	}
	l.row = &metapb.EventTargetRow{}
	return nil
}

// step performs one action for the queued events and then ensures that row is up to date.
func (l *targetQueue) step() error {
	d, err := l.w.dests.find(l.ctx, l.name)
	if err != nil {
		return err
	}
	if d == nil {
		return l.giveUp()
	}
	if did, err := l.bound(d); did || err != nil {
		return err
	}
	if l.limit() <= l.row.Cursor {
		return l.await()
	}
	if !l.gather() {
		return l.ctx.Err()
	}
	p, err := l.w.dests.enter(l.ctx, d, l.notified)
	if err != nil {
		return err
	}
	if p == nil {
		l.take()
		return nil
	}
	err = l.deliver(p)
	p.leave()
	if err != nil {
		return err
	}
	return l.reread()
}

// gather waits for more events if there are fewer than a page, because each page costs a request to the target and a
// command in the range. An event after a pause is sent immediately. gather returns false if the target queue must end.
func (l *targetQueue) gather() bool {
	rest := sendEvery - time.Since(l.sentAt)
	if rest <= 0 || l.row.Queued >= pageEvents {
		return true
	}
	return retry.Sleep(l.ctx, rest)
}

// await waits for the next message from the outbox.
func (l *targetQueue) await() error {
	select {
	case <-l.ctx.Done():
		return l.ctx.Err()
	case <-l.notified:
	}
	l.take()
	return nil
}

// ---- delivery ----

// batch is a page of events, ready to be sent.
type batch struct {
	items    []rangestate.EventItem
	messages []target.Message
	next     uint64 // the cursor after this batch
	more     bool   // there were more events after it when it was read
}

// fetch reads the page after a cursor. If the page is empty and its next is not the cursor, there are no events in
// between.
func (l *targetQueue) fetch(p *pass, after uint64) (*batch, error) {
	page, err := l.w.page(l.ctx, l.o.g, &rangestate.EventQuery{After: after, Target: l.name, Limit: p.page(), LookMax: pageRows, BytesMax: pageBytes})
	if err != nil {
		return nil, err
	}
	if until := l.limit(); page.Next > until {
		n := slices.IndexFunc(page.Items, func(it rangestate.EventItem) bool { return it.Seq > until })
		if n >= 0 {
			page.Items = page.Items[:n]
		}
		page.Next, page.More = max(until, after), false
	}
	b := &batch{items: page.Items, messages: make([]target.Message, len(page.Items)), next: page.Next, more: page.More}
	for i, it := range page.Items {
		b.messages[i] = Message(it, p.o.cfg)
	}
	return b, nil
}

// sent is the result of sending a batch.
type sent struct {
	to    uint64 // the new position of the cursor
	dead  []*metapb.DeadEvent
	whole bool // all events have been handled
}

// deliver sends pages until there are no more, the target fails, or other target queues should get their turn. A
// failing target is not an error.
func (l *targetQueue) deliver(p *pass) error {
	until, cursor := time.Now().Add(slice), l.row.Cursor
	b, err := l.fetch(p, cursor)
	if err != nil {
		return err
	}
	if b.next == cursor {
		return errs.Newf(errs.Conflict, "delivery", l.name, "no event follows the cursor, although some are pending")
	}
	for b.next != cursor {
		l.sentAt = time.Now()
		out := l.send(p, b, cursor)
		if out.to == cursor || l.ctx.Err() != nil {
			return l.ctx.Err()
		}
		var ahead chan *batch
		if out.whole && b.more && time.Now().Before(until) {
			ahead = make(chan *batch, 1)
			go func() {
				next, err := l.fetch(p, out.to)
				if err != nil {
					next = nil // it is read again, and then the failure is reported
				}
				ahead <- next
			}()
		}
		err := l.ack(&metapb.AckEventsOp{Target: l.name, From: cursor, To: out.to, Dead: out.dead})
		b = nil
		if ahead != nil {
			b = <-ahead
		}
		if err != nil || b == nil {
			return err
		}
		cursor = out.to
	}
	return nil
}

// send sends as much of a batch as the target accepts. Events that it permanently rejects become dead letters.
func (l *targetQueue) send(p *pass, b *batch, cursor uint64) sent {
	out := sent{to: cursor}
	for done := 0; done < len(b.messages); {
		acked, late, err := p.send(l.ctx, b.messages[done:])
		done += acked
		var refused *target.Rejected
		rejected := errors.As(err, &refused) && done < len(b.messages)
		switch {
		case rejected:
			out.dead = append(out.dead, &metapb.DeadEvent{Seq: b.items[done].Seq, Error: cut(err)})
			done++
			p.result(acked, nil)
		case err == nil || late || done == len(b.messages):
			p.result(acked, nil)
		case l.ctx.Err() == nil:
			p.result(acked, err)
		}
		if done > 0 {
			out.to = b.items[done-1].Seq
		}
		if err != nil && !rejected {
			return out
		}
	}
	out.to, out.whole = b.next, true
	return out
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

// bound drops events if too many are queued, or if they have been queued for too long.
func (l *targetQueue) bound(d *destination) (did bool, err error) {
	if d.cfg.WhenFull != metapb.WhenFull_DROP_OLDEST {
		return false, nil
	}
	if most := l.w.roomFor(d.cfg); most.exceededBy(l.row) {
		return true, l.dropOldest(most.low())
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
		dropped, err := l.drop(dropEvents, func(items []rangestate.EventItem) (n int, _ bool) {
			row := metapb.EventTargetRow{Queued: l.row.Queued, QueuedBytes: l.row.QueuedBytes}
			for n < len(items) && left.exceededBy(&row) {
				row.Queued--
				row.QueuedBytes -= min(row.QueuedBytes, uint64(items[n].Row.SizeVT()))
				n++
			}
			return n, false
		})
		l.w.dests.lost(l.name, "too many waited", dropped)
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
	l.w.dests.lost(l.name, "they waited for too long", dropped)
	return err
}

// drop reads up to most events after the cursor. It moves the cursor past those that choose selects, which are thereby
// dropped, or were offered but not accepted. Then it reads row again.
func (l *targetQueue) drop(most int, choose func([]rangestate.EventItem) (n int, offered bool)) (dropped uint64, err error) {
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
	if !offered {
		dropped = uint64(n)
	}
	return dropped, l.reread()
}
