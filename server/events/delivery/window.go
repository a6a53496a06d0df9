package delivery

import (
	"cmp"
	"math/rand/v2"
	"slices"
	"time"

	"cairn/cluster/meta/rangestate"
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
	probed   bool   // the target has accepted a probe, and nothing from the window since
	refusals int    // failures since then
	accepted uint64 // the latest call that succeeded
	ahead    uint64 // the event that probeOrRecent last led to, unless that has succeeded
}

// ready reports whether the order of its key allows an attempt for an event.
func (w *window) ready(e *entry) bool {
	return e.prev == nil && !e.sending && !e.dead && w.gate.admits(e)
}

func (w *window) add(it rangestate.EventItem) {
	e := &entry{EventItem: it}
	name := e.object()
	if w.newest == nil {
		w.newest = map[objectName]*entry{}
	}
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
		if e.next.prev = e.prev; e.dead && !e.next.dead { // if each took deadAfter, a busy key would hold back the cursor for ever
			e.next.history = history{first: e.first, last: e.last, passedThen: e.passedThen, strikes: e.strikes, struckAt: e.struckAt}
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

// buryEarly makes the oldest events dead letters if they are in the way. crowded: the window hides further events.
func (w *window) buryEarly(crowded bool, blocksQueue func(*entry) bool) {
	all := crowded && w.refusals >= probeRefusals
	if all {
		w.probed, w.refusals = false, 0
	}
	for _, e := range w.entries {
		overtaken := e.attempts > 0 && !e.sending && w.accepted > e.first
		if e.dead = e.dead || all || (overtaken && ((crowded && e.strikes > 1) || blocksQueue(e))); !e.dead {
			return
		}
	}
}

// progress returns the sequence to which the cursor can move, and up to a page of dead letters on the way.
func (w *window) progress(cursor uint64) (to uint64, dead []*metapb.DeadEvent) {
	for _, e := range w.entries {
		if e.Seq <= cursor {
			continue
		}
		if !e.dead || len(dead) == pageEvents {
			return e.Seq - 1, dead
		}
		dead = append(dead, &metapb.DeadEvent{Seq: e.Seq, Error: cmp.Or(e.err, "it was queued among events that all failed")})
	}
	return w.read, dead
}

// oldestWasTried reports whether the oldest event has had its turn. Only later successes of others count against it.
func (w *window) oldestWasTried() bool {
	return len(w.entries) > 0 && (w.entries[0].attempts > 0 || !w.ready(w.entries[0]))
}

// needsProbe reports whether the oldest event fails, and no probe is waiting or being sent.
func (w *window) needsProbe() bool {
	waiting := w.probe != nil && (w.probe.sending || (w.probe.Seq > w.read && w.ready(w.probe)))
	return !waiting && len(w.entries) > 0 && w.entries[0].attempts > 0
}

// probeOrRecent returns the probe or a recent untried event, or nil. While events fail or hang, these are the least
// likely to be of the same kind. It takes the newest one while that succeeds, and otherwise any that came within the
// same second.
func (w *window) probeOrRecent() (found *entry) {
	if p := w.probe; p != nil && p.Seq > w.read && w.ready(p) {
		return p
	}
	for i, seen := len(w.entries)-1, 0; i >= 0 && w.entries[i].Seq > w.ahead; i-- {
		e := w.entries[i]
		if ageMS := w.entries[len(w.entries)-1].Row.TimeMs - e.Row.TimeMs; found != nil && (w.ahead == 0 || ageMS > 1000) {
			break
		}
		if e.attempts == 0 && w.ready(e) {
			if seen++; rand.N(seen) == 0 {
				found = e
			}
		}
	}
	return found
}

// choose returns the oldest of the events that are due first, and its time. It returns nil if no event is ready. With
// explore, it takes a random one of those with the fewest attempts instead, to find good events between bad ones.
func (w *window) choose(f *flow, now time.Time, explore bool) (best *entry, at time.Time) {
	start, retryHung := 0, f.mayRetryHung()
	if explore && len(w.entries) > 0 {
		start = rand.N(len(w.entries))
	}
	for i := range w.entries {
		e := w.entries[(start+i)%len(w.entries)]
		if !w.ready(e) || (e.hung && !retryHung) {
			continue
		}
		due := latest(f.due(&e.history), now)
		if best == nil || due.Before(at) || (explore && due.Equal(at) && e.attempts < best.attempts) {
			best, at = e, due
		}
		if at.Equal(now) && (!explore || best.attempts == 0) {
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
		if e.sending || e.first != 0 || (e.prev != nil && !taken[e.prev]) || !w.gate.admits(e) {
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
	if c.acked > 0 {
		w.accepted = max(w.accepted, c.number)
	}
	switch {
	case c.entries[0] == w.probe:
		w.probe, w.probed = nil, w.probed || c.acked > 0
		return
	case c.acked > 0:
		w.probed, w.refusals = false, 0
	case w.probed:
		w.refusals++
	}
	if c.ahead && c.err == nil {
		w.ahead = 0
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
