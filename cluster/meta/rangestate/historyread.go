package rangestate

import (
	"bytes"
	"errors"

	"google.golang.org/protobuf/proto"

	"cairn/proto/metapb"
	"cairn/storage"
)

const (
	historyPageMax = 10_000 // rows in a page
	dueScanMax     = 50_000 // hidden rows that one page looks at to find those that are due
)

// HistoryStart returns the position after which the page of a query begins. Its key decides which range is asked.
func HistoryStart(q *metapb.HistoryQuery) *metapb.VersionPos {
	if q.After == nil || bytes.Compare(q.After.Key, q.Prefix) < 0 {
		return Before(q.Prefix)
	}
	return q.After
}

// History returns a page of a bucket's visible and hidden versions and delete markers in this range, at one point in
// time, sorted by key and then from the newest to the oldest. A page may be empty although it is not the last one.
func (v *View) History(q *metapb.HistoryQuery) (*metapb.HistoryPage, error) {
	span := &metapb.VersionsQuery{Bucket: q.Bucket, After: HistoryStart(q), Limit: min(max(q.Limit, 1), historyPageMax)}
	if q.Exact {
		span.Through = &metapb.VersionPos{Key: q.Prefix}
	}
	b, err := v.at(storage.BucketID(q.Bucket), storage.Key(span.After.Key))
	if err != nil {
		return nil, err
	}
	page := &metapb.HistoryPage{Bucket: proto.CloneOf(b), TimeMs: v.TimeMS()}
	if q.Due != nil {
		err = v.walkVersions(span, string(q.Prefix), []byte{kindHidden}, func(w []*walker) error { return fillDue(page, w[0], span, q.Due) })
	} else {
		err = v.walkVersions(span, string(q.Prefix), []byte{kindCurrent, kindVersion, kindHidden}, func(w []*walker) error { return fillHistory(page, w, span) })
	}
	if err != nil {
		return nil, err
	}
	if next := v.nextRangeKey(span); page.Next == nil && next != nil && bytes.HasPrefix(next, q.Prefix) {
		page.Next = Before(next)
	}
	return page, nil
}

func fillHistory(page *metapb.HistoryPage, walkers []*walker, span *metapb.VersionsQuery) error {
	var found metapb.VersionsPage
	err := fillVersions(&found, walkers, span)
	if page.Rows = found.Rows; found.More {
		last := page.Rows[len(page.Rows)-1]
		page.Next = &metapb.VersionPos{Key: last.Key, Seq: last.Row.Seq}
	}
	return err
}

// fillDue adds the hidden versions that are due to the page. Most are not, so it decodes only their times.
func fillDue(page *metapb.HistoryPage, w *walker, span *metapb.VersionsQuery, due *metapb.HistoryDue) error {
	var h metapb.VersionHistory
	for n := 1; w.key != nil && (span.Through == nil || bytes.Equal(w.key, span.Through.Key)); n++ {
		seq, seqErr := w.seq()
		value, err := w.value()
		if err := errors.Join(seqErr, err); err != nil {
			return err
		}
		h.Reset()
		if h.UnmarshalVT(historyField(value)) != nil || h.HiddenMs == 0 {
			return corrupt(w.it.Key(), errMalformed)
		}
		if isDue(page.Bucket, &h, due) {
			page.Rows = append(page.Rows, &metapb.KeyedRow{Key: bytes.Clone(w.key), Row: &metapb.ObjectRow{Seq: seq}})
		} else if end := HistoryEndMS(page.Bucket, &h, due.DayMs); page.NextEndMs == 0 || end < page.NextEndMs {
			page.NextEndMs = end
		}
		if len(page.Rows) == int(span.Limit) || n == dueScanMax {
			page.Next = &metapb.VersionPos{Key: bytes.Clone(w.key), Seq: seq}
			break
		}
		w.next()
	}
	return nil
}

// historyField returns the encoded ObjectRow.history, or nil.
func historyField(row []byte) []byte {
	w := wire{b: row}
	for w.next() {
		if w.num == 22 {
			return w.buf
		}
	}
	return nil
}
