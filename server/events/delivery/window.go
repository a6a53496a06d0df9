package delivery

import (
	"cmp"
	"math/rand/v2"
	"slices"
	"time"

	"cairn/cluster/rangestate"
	"cairn/proto/metapb"
)

// Limits of the events in memory.
const (
	windowReserve = 16  // events that a range may read although other ranges have used up Config.WindowBytes
	entryOverhead = 768 // bytes of an entry beyond its encoded row
)

type objectName struct{ bucket, key string }

func objectOf(row *metapb.EventRow) objectName { return objectName{row.BucketName, string(row.Key)} }

// entry is an event that was read and has not been delivered.
type entry struct {
	rangestate.EventItem
	history
	prev, next *entry // of the same key
	sending    bool
	err        string // of the latest attempt
}

func (e *entry) object() objectName { return objectOf(e.Row) }

// window contains the undelivered events between a target's cursor and read. Delivered events take no memory, so any
// number of them can overtake one that fails. A dead letter stays, and holds back its key, until the cursor has passed
// it: before that, another leader could still deliver it.
type window struct {
	entries  []*entry // by sequence
	newest   map[objectName]*entry
	read     uint64 // sequence up to which the outbox was read
	complete bool   // that was its end
	bytes    int
	gate     gate
	probe    *entry // a copy of an event after read, or nil; see probe.go
}

// ready reports whether the order of its key allows an attempt for an event.
func (w *window) ready(e *entry) bool {
	return e.prev == nil && !e.sending && !e.dead && w.gate.admits(e)
}

func (w *window) add(it rangestate.EventItem) {
	e := &entry{EventItem: it}
	name := e.object()
	if e.prev = w.newest[name]; e.prev != nil {
		e.prev.next = e
	}
	w.newest[name] = e
	w.entries = append(w.entries, e)
	w.bytes += it.Row.SizeVT() + entryOverhead
}

func (w *window) index(seq uint64) (int, bool) {
	return slices.BinarySearchFunc(w.entries, seq, func(e *entry, seq uint64) int { return cmp.Compare(e.Seq, seq) })
}

func (w *window) remove(e *entry) {
	if e.prev != nil {
		e.prev.next = e.next
	}
	switch {
	case e.next != nil:
		if e.next.prev = e.prev; e.dead {
			e.next.history = e.inherited()
		}
	case e.prev != nil:
		w.newest[e.object()] = e.prev
	default:
		delete(w.newest, e.object())
	}
	i, _ := w.index(e.Seq)
	copy(w.entries[1:], w.entries[:i]) // it is usually near the front
	w.entries[0] = nil
	w.entries = w.entries[1:]
	w.bytes -= e.Row.SizeVT() + entryOverhead
}

// advance forgets the events up to the cursor. One that is being sent holds back its key until the call ends.
func (w *window) advance(cursor uint64) {
	w.read = max(w.read, cursor)
	for i := 0; i < len(w.entries) && w.entries[i].Seq <= cursor; {
		if e := w.entries[i]; e.sending {
			i++
		} else {
			w.remove(e)
		}
	}
}

// settled reports whether an event after the cursor was delivered or has become a dead letter.
func (w *window) settled(seq uint64) bool {
	i, found := w.index(seq)
	return seq <= w.read && (!found || w.entries[i].dead)
}

// progress returns the sequence to which the cursor can move, and the dead letters on the way.
func (w *window) progress(cursor uint64) (to uint64, dead []*metapb.DeadEvent) {
	for _, e := range w.entries {
		if e.Seq <= cursor {
			continue
		}
		if !e.dead || len(dead) == pageEvents {
			return e.Seq - 1, dead
		}
		dead = append(dead, &metapb.DeadEvent{Seq: e.Seq, Error: e.err})
	}
	return w.read, dead
}

// choose returns the event with which the next call begins, and the earliest time for it. It returns nil if no event is
// ready.
//
// A target that seems down gets either the oldest event or, with explore, one of those with the fewest attempts: the
// newest of all if it is among them, or else a random one. The oldest keeps a rate limit from starving an event, and the
// others find good events after or between runs of bad ones. Any other target gets the oldest event that is due or, with
// explore, the newest untried one.
func (w *window) choose(f *flow, now time.Time, explore bool) (best *entry, at time.Time) {
	if p := w.probe; p != nil && p.Seq > w.read && w.ready(p) {
		return p, latest(f.exploreAt, f.notBefore)
	}
	if f.down {
		at = f.retry
		var newest *entry
		candidates := 0
		for _, e := range w.entries {
			if !w.ready(e) {
				continue
			}
			if e.attempts == 0 {
				at = f.exploreAt
			}
			if newest = e; best == nil || explore && e.attempts < best.attempts {
				best, candidates = e, 1
			} else if explore && e.attempts == best.attempts {
				if candidates++; rand.N(candidates) == 0 {
					best = e
				}
			}
		}
		if explore && best != nil && newest.attempts == best.attempts {
			best = newest
		}
		return best, latest(at, f.notBefore)
	}
	untriedAt := now
	if f.failsInARow() {
		untriedAt = latest(now, f.exploreAt)
	}
	if explore {
		for _, e := range slices.Backward(w.entries) {
			if e.attempts == 0 && w.ready(e) {
				return e, latest(untriedAt, f.notBefore)
			}
		}
	}
	retryHung := f.mayRetryHung()
	for _, e := range w.entries {
		if !w.ready(e) || e.hung && !retryHung {
			continue
		}
		due := latest(e.due, now)
		if e.attempts > 0 && !f.suspects(&e.history) {
			due = latest(due, f.retry)
		} else if e.attempts == 0 {
			due = untriedAt
		}
		if best == nil || due.Before(at) || explore && due.Equal(at) && e.attempts < best.attempts {
			best, at = e, due
		}
		if at.Equal(now) && (!explore || best.attempts <= 1) {
			break
		}
	}
	return best, latest(at, f.notBefore)
}

// take marks up to limit events from first on as being sent, and returns them. An event with a history goes alone.
func (w *window) take(first *entry, limit int) []*entry {
	batch, size := []*entry{first}, first.Row.SizeVT()
	first.sending = true
	if first.first != 0 || first == w.probe || limit == 1 {
		return batch
	}
	taken := map[*entry]bool{first: true}
	i, _ := w.index(first.Seq)
	for _, e := range w.entries[i+1:] {
		if e.sending || e.first != 0 || e.prev != nil && !taken[e.prev] || !w.gate.admits(e) {
			continue
		}
		if size += e.Row.SizeVT(); size > pageBytes || len(batch) == limit {
			break
		}
		e.sending, taken[e] = true, true
		batch = append(batch, e)
	}
	return batch
}

// finish applies the result of a call.
func (w *window) finish(c *call) {
	if c.entries[0] == w.probe {
		w.probe = nil
		return
	}
	for i, e := range c.entries {
		e.sending = false
		if i < c.acked {
			w.remove(e)
		} else if i == c.acked && c.blamed {
			e.history, e.err = c.history, cut(c.err)
		}
	}
}
