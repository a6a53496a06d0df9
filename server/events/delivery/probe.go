package delivery

import (
	"math/bits"
	"math/rand/v2"
	"time"

	"cairn/cluster/rangestate"
)

// probeEvery is the shortest pause between the probes of a range. Enough probes fail within deadAfter to reveal an outage.
const probeEvery = 5 * time.Second

// probeSearch looks for a probe: an event after a full window that can be sent without breaking the order of its key.
//
// A window that is full of bad events looks like an outage, and only a success can tell them apart. A probe provides it,
// and the usual rule for dead letters then empties the window. The probe stays queued, and is sent again in its turn.
type probeSearch struct {
	object objectName // whose oldest queued event is wanted
	after  uint64     // it has none up to this sequence; 0: no search is in progress
	began  time.Time
	next   time.Time // earliest time of the next search
}

// needsProbe reports whether a full window hides events from a target that accepts none of those in it.
func (l *targetQueue) needsProbe() bool {
	w := &l.window
	if !l.unread || len(w.entries) == 0 || w.entries[0].attempts == 0 || time.Now().Before(l.search.next) {
		return false
	}
	if w.probe != nil && (w.probe.sending || w.probe.Seq > w.read && w.ready(w.probe)) {
		return false
	}
	l.w.dests.mu.Lock()
	defer l.w.dests.mu.Unlock()
	return time.Since(l.dest.acceptedAt) >= probeEvery
}

// findProbe continues the search by one page, so that a long queue does not delay the other work.
func (l *targetQueue) findProbe() error {
	l.yield()
	end, ok := l.w.chore(l.ctx)
	if !ok {
		return l.ctx.Err()
	}
	defer end()
	s := &l.search
	if s.after == 0 {
		return l.beginSearch()
	}
	q := &rangestate.EventQuery{After: s.after, Target: l.name, Limit: pageEvents, LookMax: pageRows, BytesMax: pageBytes}
	page, err := l.w.page(l.ctx, l.o.g, q)
	if err != nil {
		return err
	}
	s.after = page.Next
	for _, it := range page.Items {
		if objectOf(it.Row) == s.object {
			if it.Seq <= l.window.gate.until {
				l.window.probe = &entry{EventItem: it}
			}
			page.More = false
			break
		}
	}
	if !page.More {
		// The scan is long in a real outage, so it gets only a small share of the time.
		*s = probeSearch{next: time.Now().Add(max(probeEvery, min(scanPatience*time.Since(s.began), laterMax)))}
	}
	return nil
}

// beginSearch chooses the key of a random event after the window, unless the window holds back that key. It prefers
// recent events, which are the least likely to belong to the same bulk as those in the window.
func (l *targetQueue) beginSearch() error {
	w := &l.window
	l.search = probeSearch{next: time.Now().Add(probeEvery)}
	st, err := l.w.state(l.ctx, l.o.g)
	newest := min(st.Log.GetNewest(), w.gate.until)
	if err != nil || newest <= w.read {
		return err
	}
	unread := newest - w.read
	after := newest - 1 - rand.N(unread>>rand.N(bits.Len64(unread)))
	q := &rangestate.EventQuery{After: after, Target: l.name, Limit: 1, LookMax: pageRows, BytesMax: pageBytes}
	page, err := l.w.page(l.ctx, l.o.g, q)
	if err != nil || len(page.Items) == 0 {
		return err
	}
	if object := objectOf(page.Items[0].Row); w.newest[object] == nil {
		l.search = probeSearch{object: object, after: w.read, began: time.Now()}
	}
	return nil
}
