package events

import (
	"cmp"
	"context"
	"maps"
	"slices"

	"cairn/cluster/meta/rangestate"
	"cairn/storage/base/errs"
	"cairn/storage/topology"
)

// outboxes is the part of the metadata plane that eventMerge uses.
type outboxes interface {
	// AllRanges returns all known ranges, wherever they are led.
	AllRanges() []topology.GroupID
	// Read calls fn with a linearizable reader of a range. It may call fn more than once.
	Read(ctx context.Context, g topology.GroupID, fn func(rangestate.Reader) error) error
}

// eventMerge reads the outboxes of all ranges as one stream that contains the events of each key in order.
//
// A split leaves the existing events of a key in the parent's outbox, and later ones go to the child's. The child's
// sequences and times continue those of the parent. So the stream is sorted by time and sequence. If the parent's page
// was read after the child was known, it contains everything that precedes the child's events. An earlier page may not,
// so after its last event, it is read again before any later event is returned.
//
// It holds at most mergeBytes of rows. It is not safe for concurrent use.
type eventMerge struct {
	meta  outboxes
	query rangestate.EventQuery // bucket and target
	at    Position
	ends  Position // nil: none. Otherwise, read only these ranges, up to these sequences
	lost  bool     // some events after at are no longer kept
	logs  []*mergeLog
	limit int // events in a page; 0: mergeEvents
	// merged contains the newest events of ranges that were merged into others. None of their events is kept.
	merged Position
}

// Limits for the rows that a merge holds.
const (
	mergeEvents = 500
	mergeBytes  = 16 << 20
)

// mergeLog is a page of a range's outbox.
type mergeLog struct {
	g     topology.GroupID
	items []rangestate.EventItem
	next  uint64 // position after the last item
	more  bool   // there are more events after next
	fresh bool   // it was read in this round
	gone  bool   // the range was merged into another one
}

// round calls fn with the events whose order is certain now, and returns their number. 0 means that there are currently
// no events after the position. The position moves past an event once fn has returned nil for it.
func (m *eventMerge) round(ctx context.Context, fn func(topology.GroupID, *rangestate.EventItem) error) (n int, err error) {
	if err := m.fill(ctx); err != nil {
		return 0, err
	}
	for l := m.first(); l != nil; l = m.first() {
		it := &l.items[0]
		if err := fn(l.g, it); err != nil {
			return n, err
		}
		n++
		m.at[l.g] = it.Seq
		if l.items = l.items[1:]; len(l.items) > 0 {
			continue
		}
		m.at[l.g] = l.next
		if l.more || !l.fresh { // the next events of other outboxes may be later than those that exist by now
			break
		}
	}
	return n, nil
}

// first returns the outbox with the next event, or nil if there is none.
func (m *eventMerge) first() (best *mergeLog) {
	for _, l := range m.logs {
		if len(l.items) > 0 && (best == nil || earlier(&l.items[0], &best.items[0])) {
			best = l
		}
	}
	return best
}

func earlier(a, b *rangestate.EventItem) bool {
	return cmp.Or(cmp.Compare(a.Row.TimeMs, b.Row.TimeMs), cmp.Compare(a.Seq, b.Seq)) < 0
}

// fill reads a page of each outbox whose last page is used up.
func (m *eventMerge) fill(ctx context.Context) error {
	m.know()
	for _, l := range m.logs {
		if l.fresh = len(l.items) == 0; l.fresh {
			if err := m.read(ctx, l); err != nil {
				return err
			}
		}
	}
	m.passMerged()
	return nil
}

// state returns the state of an outbox, and notes the ranges that were merged into its range.
func (m *eventMerge) state(r rangestate.Reader) (rangestate.EventState, error) {
	st, err := r.EventState()
	if m.merged == nil {
		m.merged = Position{}
	}
	for _, o := range st.Merged {
		m.merged[topology.GroupID(o.Group)] = o.Newest
	}
	return st, err
}

// passMerged moves the position past the events of merged ranges, and notes if it has skipped some.
func (m *eventMerge) passMerged() {
	for g, newest := range m.merged {
		if m.at[g] < newest && !slices.ContainsFunc(m.logs, func(l *mergeLog) bool { return l.g == g && len(l.items) > 0 }) {
			m.at[g], m.lost = newest, true
		}
	}
}

// know adds new ranges, and forgets those that no longer exist. If they had events, the position keeps naming them: it
// proves that the reader has missed none.
func (m *eventMerge) know() {
	m.logs = slices.DeleteFunc(m.logs, func(l *mergeLog) bool {
		if l.gone && m.at[l.g] == 0 {
			delete(m.at, l.g)
		}
		return l.gone
	})
	known := make(map[topology.GroupID]bool, len(m.logs))
	for _, l := range m.logs {
		known[l.g] = true
	}
	for _, g := range m.meta.AllRanges() {
		if _, ok := m.ends[g]; known[g] || m.ends != nil && !ok {
			continue
		}
		known[g] = true
		m.logs = append(m.logs, &mergeLog{g: g})
	}
	slices.SortFunc(m.logs, func(a, b *mergeLog) int { return cmp.Compare(b.g, a.g) })
}

// read reads an outbox until it finds an event or reaches the end.
func (m *eventMerge) read(ctx context.Context, l *mergeLog) error {
	for {
		if err := m.page(ctx, l); err != nil {
			return err
		}
		if len(l.items) > 0 {
			return nil
		}
		m.at[l.g] = l.next
		if !l.more {
			return nil
		}
	}
}

// page reads a page of an outbox. The page may be empty even if there are more events.
func (m *eventMerge) page(ctx context.Context, l *mergeLog) error {
	after, end := m.at[l.g], m.ends[l.g]
	if l.next, l.more = after, false; m.ends != nil && after >= end {
		return nil
	}
	q := m.query
	q.After, q.Limit = after, cmp.Or(m.limit, mergeEvents)
	q.BytesMax = min(1<<20, max(mergeBytes/len(m.logs), 4<<10))
	q.LookMax = 100 * mergeEvents // between two pages, ctx may have ended
	var page rangestate.EventPage
	var trimmed uint64
	err := m.meta.Read(ctx, l.g, func(r rangestate.Reader) (err error) {
		if page, err = r.Events(&q); err != nil {
			return err
		}
		st, err := m.state(r)
		trimmed = st.Log.GetTrimmed()
		return err
	})
	if errs.Is(err, errs.Gone) { // see unlessMerged
		l.items, l.gone = nil, true
		return nil
	}
	if err != nil {
		return err
	}
	if trimmed > after { // up to trimmed, only events that a target waits for are kept
		m.lost = true
	}
	l.items, l.next, l.more = page.Items, max(page.Next, after), page.More && page.Next > after
	if m.ends == nil {
		return nil
	}
	for len(l.items) > 0 && l.items[len(l.items)-1].Seq > end {
		l.items = l.items[:len(l.items)-1]
	}
	if l.next >= end {
		l.next, l.more = end, false
	}
	return nil
}

// behind returns the position after an event that round has returned.
func (m *eventMerge) behind(g topology.GroupID, it *rangestate.EventItem) Position {
	at := maps.Clone(m.at)
	at[g] = it.Seq
	return at
}

// begin sets the position of each range that is known now to the result of at for its outbox.
func (m *eventMerge) begin(ctx context.Context, at func(rangestate.Reader, *rangestate.EventState) (uint64, error)) error {
	m.at = Position{}
	for _, g := range m.meta.AllRanges() {
		err := m.meta.Read(ctx, g, func(r rangestate.Reader) error {
			st, err := m.state(r)
			if err != nil {
				return err
			}
			m.at[g], err = at(r, &st)
			return err
		})
		if unlessMerged(err) != nil {
			return err
		}
	}
	for g, newest := range m.merged {
		m.at[g] = cmp.Or(m.at[g], newest)
	}
	return nil
}

// unlessMerged returns the error of reading an outbox, or nil if its range was merged into another one. Such a range
// had neither events nor dead letters.
func unlessMerged(err error) error {
	if errs.Is(err, errs.Gone) {
		return nil
	}
	return err
}

// before returns the sequence after which all rows of an outbox are from ms (Unix time) or later. It uses binary
// search.
func before(r rangestate.Reader, st *rangestate.EventState, ms int64) (uint64, error) {
	low, high := st.Log.GetTrimmed(), st.Log.GetNewest()
	for low < high {
		mid := low + (high-low)/2
		page, err := r.Events(&rangestate.EventQuery{After: mid, Limit: 1, LookMax: 1})
		if err != nil {
			return 0, err
		}
		if len(page.Items) > 0 && page.Items[0].Row.TimeMs < ms {
			low = page.Items[0].Seq
		} else {
			high = mid
		}
	}
	return low, nil
}
