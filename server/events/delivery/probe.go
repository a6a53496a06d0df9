package delivery

import (
	"math/bits"
	"math/rand/v2"
	"time"
)

const (
	probeEvery    = 2 * time.Second // the shortest pause between the probes of a range, and after a success
	probeRefusals = 100             // failures in a row after an accepted probe, which make the whole window dead letters
)

// probeSearch looks for a probe: an event after a full window that can be sent without breaking the order of its key.
// A window that is full of bad events looks like an outage, and only a success can tell them apart. The probe stays
// queued, and is sent again in its turn.
type probeSearch struct {
	object objectName // whose oldest queued event is wanted
	after  uint64     // it has none up to this sequence; 0: no search is in progress
	began  time.Time
	next   time.Time // earliest time of the next search
}

// findProbe continues the search by one page, so that a long queue does not delay the other work.
func (l *targetQueue) findProbe() error {
	l.yield()
	w, s := &l.window, &l.search
	if s.after == 0 {
		// Recent events are the least likely to belong to the same bulk as those in the window.
		s.next = time.Now().Add(probeEvery)
		unread := w.gate.until - w.read
		after := w.gate.until - 1 - rand.N(unread>>rand.N(bits.Len64(unread)))
		page, err := l.w.chorePage(l.ctx, l.o.g, pageOf(l.name, after, 1))
		if len(page.Items) > 0 && w.newest[objectOf(page.Items[0].Row)] == nil {
			*s = probeSearch{object: objectOf(page.Items[0].Row), after: w.read, began: time.Now()}
		}
		return err
	}
	page, err := l.w.chorePage(l.ctx, l.o.g, pageOf(l.name, s.after, pageEvents))
	if err != nil {
		return err
	}
	for _, it := range page.Items {
		if objectOf(it.Row) == s.object {
			w.probe, page.More = &entry{EventItem: it}, false
			break
		}
	}
	if s.after = page.Next; !page.More {
		// The scan is long in a real outage, so it gets only a small share of the time.
		*s = probeSearch{next: time.Now().Add(max(probeEvery, min(scanPatience*time.Since(s.began), laterMax)))}
	}
	return nil
}
