package delivery

import (
	"cairn/cluster/meta/rangestate"
	"cairn/proto/metapb"
)

const tooOld = "they had waited for too long"

// keeper is asked about events from the oldest on, and reports the first one that must not be dropped.
type keeper func(rangestate.EventItem) bool

// overfull reports whether events must be dropped because of their number or size. Once that has begun, it continues
// down to the low limits.
func (l *targetQueue) overfull() bool {
	if l.dest == nil || l.dest.cfg.WhenFull != metapb.WhenFull_DROP_OLDEST {
		return false
	}
	most := l.w.roomFor(l.dest.cfg)
	return most.exceededBy(l.row) || (l.shrinking && most.low().exceededBy(l.row))
}

// bound drops some events if their target does not exist, if too many are queued, or if they have been queued for too
// long. It reports whether it has accessed the range.
func (l *targetQueue) bound() (did bool, err error) {
	switch {
	case l.dest == nil:
		return true, l.drop(l.row.Dead > 0, "there is no such target", func(rangestate.EventItem) bool { return false })
	case l.overfull():
		err := l.reread() // the row may still count dead letters that are gone
		if l.shrinking = l.overfull(); err != nil || !l.shrinking {
			return true, err
		}
		allowed := l.w.roomFor(l.dest.cfg).low()
		return true, l.drop(l.row.Dead > 0, "the queue was full", func(it rangestate.EventItem) bool {
			fits := !allowed.exceededBy(l.row)
			allowed.events, allowed.bytes = allowed.events+1, allowed.bytes+uint64(it.Row.SizeVT())
			return fits
		})
	}
	l.shrinking = false
	if l.row.Queued == 0 || !l.expired(max(l.row.OldestMs, l.oldestMS)) || !l.w.dests.failing(l.dest) {
		return false, nil
	}
	return true, l.drop(false, tooOld, l.young)
}

// expired reports whether an event of that time is older than its target allows.
func (l *targetQueue) expired(timeMS int64) bool {
	t := l.dest.cfg
	return t.WhenFull == metapb.WhenFull_DROP_OLDEST && t.AgeMaxMs > 0 && l.w.cfg.Time().ReachedMS(timeMS+t.AgeMaxMs)
}

func (l *targetQueue) young(it rangestate.EventItem) bool { return !l.expired(it.Row.TimeMs) }

// drop drops up to a page of the oldest dead letters or queued events, and then reads row again.
func (l *targetQueue) drop(dead bool, why string, keep keeper) error {
	l.yield()
	dropper := l.dropQueued
	if dead {
		dropper = l.dropDead
	}
	dropped, err := dropper(keep)
	if err != nil {
		return err
	}
	l.trouble = 0
	l.w.dests.lost(l.name, why, uint64(dropped))
	return l.reread()
}

// dropQueued moves the cursor past undelivered events. Those that go to a missing target only because of a bucket's
// EventBridge configuration do not count as lost: the bucket's owner only asked for them to be offered.
func (l *targetQueue) dropQueued(keep keeper) (dropped int, err error) {
	page, err := l.w.chorePage(l.ctx, l.o.g, pageOf(l.name, l.row.Cursor, pageEvents))
	if err != nil {
		return 0, err
	}
	if page.Next == l.row.Cursor {
		return 0, errNoEvent
	}
	op := &metapb.AckEventsOp{Target: l.name, From: l.row.Cursor, To: page.Next}
	for i, it := range page.Items {
		lost := l.dest != nil || it.Row.Target == l.name
		if keep(it) || l.window.settled(it.Seq) || (i > 0 && lost != op.Dropped) {
			op.To, l.oldestMS = it.Seq-1, it.Row.TimeMs
			break
		}
		if op.Dropped = lost; lost {
			dropped++
		}
	}
	if op.To > op.From {
		err = l.o.propose(&metapb.RangeCommand{Op: &metapb.RangeCommand_AckEvents{AckEvents: op}})
	}
	return dropped, err
}

func (l *targetQueue) dropDead(keep keeper) (dropped int, err error) {
	items, err := l.deadPage(0, pageEvents)
	var seqs []uint64
	for i := 0; i < len(items) && !keep(items[i]); i++ {
		seqs = append(seqs, items[i].Seq)
	}
	if err != nil || len(seqs) == 0 {
		return 0, err
	}
	return len(seqs), l.deleteDead(seqs, true)
}
