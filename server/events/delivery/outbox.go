package delivery

import (
	"cmp"
	"context"
	"errors"
	"sync"
	"time"

	"cairn/cluster/meta/rangestate"
	"cairn/proto/metapb"
	"cairn/storage/base/retry"
	"cairn/storage/base/worker"
	"cairn/storage/topology"
)

// Limits for a single pass of a range's loop.
const (
	waitDepth    = 4096 // ancestors that are queried
	trimRows     = 1000 // rows that one command trims
	trimPages    = 10   // pages trimmed in one pass
	timerPage    = 500  // timers that are read together
	timersFired  = 1000 // by one command
	timersScan   = time.Minute
	trimBusy     = time.Second
	trimIdle     = time.Minute
	readyEvery   = time.Second
	readyTimeout = 2 * time.Second // for a response from one ancestor
	readyRest    = 4               // the pause before the ancestors are queried again, as a multiple of the time that the last query took
	readyWarn    = time.Minute     // between warnings that they cannot be queried
	scanPatience = 20              // the pause after a scan of the timers, as a multiple of its duration
)

// outbox is the loop of one range. Its fields are used only by run, except for the channels.
type outbox struct {
	w      *Worker
	g      topology.GroupID
	ctx    context.Context
	cancel context.CancelFunc
	poked  chan struct{}
	done   chan struct{} // closed when the loop and its target queues have ended
	wg     sync.WaitGroup

	queues map[string]*targetQueue

	seen    uint64    // a checksum of the state in the last pass
	moved   time.Time // when that last changed
	rest    time.Duration
	scanNow bool // it was poked after the last scan of the timers

	line    *lineage     // the ancestors' last response; nil: none yet
	asked   chan lineage // receives their next response
	asking  bool         // a query is in progress
	readyAt time.Time    // time of the next query
	warnAt  time.Time    // time of the next warning that they do not respond
	trimAt  time.Time
	scanAt  time.Time // latest time of the next scan of the timers
	scanMin time.Time // earliest time of that scan
}

func newOutbox(w *Worker, g topology.GroupID) *outbox {
	o := &outbox{
		w: w, g: g, poked: make(chan struct{}, 1), done: make(chan struct{}), queues: map[string]*targetQueue{}, asked: make(chan lineage, 1), rest: busyPoll,
	}
	o.ctx, o.cancel = context.WithCancel(w.ctx)
	return o
}

func (o *outbox) run() {
	defer close(o.done)
	defer o.wg.Wait()
	defer o.cancel()
	for o.ctx.Err() == nil {
		if err := o.look(); err != nil && o.ctx.Err() == nil {
			worker.Fail(o.ctx, err)
			o.w.cfg.Logger.Debug("cannot process event outbox of range", "range", o.g, "err", err)
			o.rest = min(2*o.rest, idlePoll)
		}
		o.wait()
	}
}

func (o *outbox) propose(cmd *metapb.RangeCommand) error {
	_, err := o.w.cfg.Meta.Propose(o.ctx, o.g, cmd)
	return err
}

// wait waits until the next pass is due.
func (o *outbox) wait() {
	linger := busyPoll
	if time.Since(o.moved) < activeFor {
		linger = busyLinger
	}
	if !retry.Sleep(o.ctx, linger) {
		return
	}
	timer := time.NewTimer(o.rest - linger)
	defer timer.Stop()
	select {
	case <-o.ctx.Done():
	case <-timer.C:
	case <-o.poked:
		o.scanNow = true
	case l := <-o.asked:
		o.heard(l)
	}
}

// look reads the state of the range and does the work that is due. None of it waits for other ranges.
func (o *outbox) look() error {
	st, err := o.w.state(o.ctx, o.g)
	if err != nil {
		return err
	}
	o.note(&st)
	select {
	case l := <-o.asked:
		o.heard(l)
	default:
	}
	for _, t := range st.Targets {
		if pending(t.Row) > 0 {
			o.notify(t, o.line.gate(st.Log, t.Name))
		}
	}
	return errors.Join(o.hold(&st), o.trim(&st), o.timers(&st), o.ready(&st))
}

// note detects activity in the range.
func (o *outbox) note(st *rangestate.EventState) {
	sum := st.Log.Newest*31 + st.Log.Trimmed
	for _, t := range st.Targets {
		sum = sum*31 + t.Row.Cursor + 7*t.Row.Queued
	}
	if sum != o.seen {
		o.seen, o.moved = sum, time.Now()
	}
	if time.Since(o.moved) < activeFor {
		o.rest = busyPoll
	} else {
		o.rest = min(o.rest*3/2, idlePoll)
	}
}

// notify informs the queue of a target of its progress. It creates the target queue if events are queued and there is
// none.
func (o *outbox) notify(t rangestate.EventTarget, g gate) {
	l := o.queues[t.Name]
	if l != nil && !received(l.done) {
		l.notify(t.Row, g)
		return
	}
	if l != nil && t.Row.Cursor < l.row.Cursor {
		return // the state was read before the target queue ended
	}
	l = newTargetQueue(o, t.Name, l)
	o.queues[t.Name] = l
	l.notify(t.Row, g)
	o.wg.Go(l.run)
}

// ---- limits ----

// hold makes the range reject writes while the queues of targets are too long, and accept them again afterwards. It
// covers only targets that the range knows. No event has been queued for others yet.
func (o *outbox) hold(st *rangestate.EventState) error {
	for _, t := range st.Targets {
		if pending(t.Row) == 0 && !t.Row.Held {
			continue
		}
		d := o.w.dests.peek(t.Name)
		if d == nil && t.Row.Held {
			var err error
			if d, err = o.w.dests.find(o.ctx, t.Name); err != nil {
				return err
			}
		}
		held := false
		if d != nil && d.cfg.WhenFull == metapb.WhenFull_HOLD_WRITES {
			most := o.w.roomFor(d.cfg)
			held = most.exceededBy(t.Row) || t.Row.Held && most.low().exceededBy(t.Row)
		}
		if held == t.Row.Held {
			continue
		}
		op := &metapb.HoldEventsOp{Target: t.Name, Held: held}
		if err := o.propose(&metapb.RangeCommand{Op: &metapb.RangeCommand_HoldEvents{HoldEvents: op}}); err != nil {
			return err
		}
		if held {
			o.w.cfg.Logger.Error("event queue full, rejecting writes that cause events until the target accepts some",
				"target", t.Name, "range", o.g, "queued", t.Row.Queued, "bytes", t.Row.QueuedBytes, "dead", t.Row.Dead)
		} else {
			o.w.cfg.Logger.Info("accepting writes that cause events again", "target", t.Name, "range", o.g, "queued", t.Row.Queued)
		}
	}
	return nil
}

// room is how much may be queued for a target in one range.
type room struct{ events, bytes uint64 }

// roomFor returns the limits of a target's queue.
func (w *Worker) roomFor(t *metapb.SysTarget) room {
	return room{cmp.Or(t.QueueMax, w.cfg.QueueMax), w.cfg.QueueBytes}
}

// exceededBy reports whether more is queued than the limits allow.
func (r room) exceededBy(row *metapb.EventTargetRow) bool {
	return pending(row) > r.events || row.QueuedBytes+row.DeadBytes > r.bytes
}

// pending returns the number of a target's queued events and dead letters.
func pending(row *metapb.EventTargetRow) uint64 { return row.Queued + row.Dead }

// low returns the limits below which a full queue no longer counts as full: nine tenths, rounded down.
func (r room) low() room { return room{r.events - (r.events+9)/10, r.bytes - (r.bytes+9)/10} }

// ---- retention ----

// trim removes events that need not be kept. Events that a target still waits for stay until they have been handled.
// They do not count as retained.
func (o *outbox) trim(st *rangestate.EventState) error {
	if time.Now().Before(o.trimAt) {
		return nil
	}
	if time.Since(o.moved) < activeFor {
		o.trimAt = time.Now().Add(trimBusy)
	} else {
		o.trimAt = time.Now().Add(trimIdle)
	}
	from, over := st.Log.Trimmed, int64(st.Log.Bytes)-o.w.cfg.RetainBytes
	waiting := map[string]uint64{} // cursors
	for _, t := range st.Targets {
		if t.Row.Queued > 0 {
			waiting[t.Name] = t.Row.Cursor
			over -= int64(t.Row.QueuedBytes) // an event that two targets wait for is subtracted twice: then slightly more is retained
		}
	}
	for range trimPages {
		if st.Log.Rows == 0 || from >= st.Log.Newest {
			return nil
		}
		to, excess, err := o.trimmable(from, waiting, over)
		if err != nil || to == from {
			return err
		}
		op := &metapb.TrimEventsOp{To: to, RowsMax: trimRows}
		if err := o.propose(&metapb.RangeCommand{Op: &metapb.RangeCommand_TrimEvents{TrimEvents: op}}); err != nil {
			return err
		}
		from, over = to, excess
	}
	o.trimAt = time.Time{} // there is more to do
	return nil
}

// trimmable returns the sequence up to which a page of events after from can be removed, and the number of excess bytes
// that are left then. waiting contains the cursors of targets with queued events.
func (o *outbox) trimmable(from uint64, waiting map[string]uint64, over int64) (to uint64, left int64, err error) {
	page, err := o.w.chorePage(o.ctx, o.g, &rangestate.EventQuery{After: from, Limit: trimRows, LookMax: trimRows, BytesMax: pageBytes})
	if err != nil {
		return from, over, err
	}
	oldest := o.w.cfg.Time().UnixMilli() - o.w.cfg.Retention.Milliseconds()
	to = from
	for _, it := range page.Items {
		if it.Row.TimeMs >= oldest && over <= 0 {
			break
		}
		if to = it.Seq; !waits(&it, waiting) {
			over -= int64(it.Row.SizeVT())
		}
	}
	return to, over, nil
}

// waits reports whether a target still waits for an event, given the cursors of the targets with queued events.
func waits(it *rangestate.EventItem, cursors map[string]uint64) bool {
	behind := func(name string) bool {
		cursor, some := cursors[name]
		return some && cursor < it.Seq
	}
	return behind(it.Row.Target) || it.Row.Bridge && behind(rangestate.DefaultBus)
}

// ---- timers ----

// timers fires the timers that are due.
func (o *outbox) timers(st *rangestate.EventState) error {
	now := time.Now()
	if !st.Timers || now.Before(o.scanMin) || now.Before(o.scanAt) && !o.scanNow {
		return nil
	}
	o.scanNow = false
	o.scanAt = now.Add(timersScan)
	defer func() { o.scanMin = time.Now().Add(max(time.Second, scanPatience*time.Since(now))) }()
	var after *metapb.EventTimerID
	for {
		var page []rangestate.EventTimer
		err := o.w.cfg.Meta.Read(o.ctx, o.g, func(r rangestate.Reader) (err error) {
			page, err = r.EventTimers(after, timerPage)
			return err
		})
		if err != nil {
			return err
		}
		if err := o.fire(page, now, o.w.cfg.Time()); err != nil {
			return err
		}
		if len(page) < timerPage {
			return nil
		}
		after = page[len(page)-1].ID
	}
}

// fire fires the timers of a page that are due by the store's time, and updates the time of the next scan.
func (o *outbox) fire(page []rangestate.EventTimer, now time.Time, sure topology.Time) error {
	var due []*metapb.EventTimerID
	for _, t := range page {
		at := t.Row.ReadyMs
		if at == 0 || t.Row.ExpiresMs != 0 && t.Row.ExpiresMs < at {
			at = t.Row.ExpiresMs
		}
		switch {
		case at == 0:
		case t.Row.Unconfirmed && sure.ReachedMS(at): // the command that confirms the restore sends its event
		case sure.ReachedMS(at):
			due = append(due, t.ID)
			o.scanAt = now // it may be due again, or the range's time may not have reached it yet
		case time.UnixMilli(at).Before(o.scanAt):
			o.scanAt = time.UnixMilli(at)
		}
	}
	for len(due) > 0 {
		n := min(len(due), timersFired)
		op := &metapb.FireTimersOp{Ids: due[:n]}
		if err := o.propose(&metapb.RangeCommand{Op: &metapb.RangeCommand_FireTimers{FireTimers: op}}); err != nil {
			return err
		}
		due = due[n:]
	}
	return nil
}
