package rangestate

import (
	"bytes"
	"encoding/binary"
	"errors"
	"math"

	"cairn/proto/metapb"
	"cairn/storage"
)

// Versions returns a page of a bucket's versions, delete markers and tombstones in this range, at one point in time.
// The key of q.After, or the start of the bucket, must be within the bounds.
func (v *View) Versions(q *metapb.VersionsQuery) (*metapb.VersionsPage, error) {
	if _, err := v.at(storage.BucketID(q.GetBucket()), storage.Key(q.GetAfter().GetKey())); err != nil {
		return nil, err
	}
	page := &metapb.VersionsPage{}
	err := v.walkVersions(q, "", []byte{kindCurrent, kindVersion, kindRemoved}, func(w []*walker) error { return fillVersions(page, w, q) })
	if err != nil {
		return nil, err
	}
	if !page.More {
		page.NextKey = v.nextRangeKey(q)
	}
	return page, nil
}

// nextRangeKey returns the first key of the next range if the query continues there, or nil.
func (v *View) nextRangeKey(q *metapb.VersionsQuery) []byte {
	b := &v.config.bounds
	if !b.unbounded && b.endBucket == q.Bucket && (q.Through == nil || bytes.Compare(b.endKey, q.Through.Key) <= 0) {
		return bytes.Clone(b.endKey)
	}
	return nil
}

// walkVersions calls fn with a walker for each kind, over the keys with the prefix from q.After on.
func (v *View) walkVersions(q *metapb.VersionsQuery, prefix string, kinds []byte, fn func([]*walker) error) (err error) {
	bucket := storage.BucketID(q.GetBucket())
	r, done := v.frozen() // a version that moves between kinds of rows must be listed exactly once
	defer done()
	var walkers []*walker
	defer func() {
		for _, w := range walkers {
			err = errors.Join(err, w.close())
		}
	}()
	for _, kind := range kinds {
		span, err := v.listing(kind, bucket, &fold{prefix: prefix}, string(q.GetAfter().GetKey()))
		if err != nil {
			return err
		}
		if a := q.GetAfter(); a != nil && span.End != nil && !rawKind(kind) {
			span.Start = append(appendSeqRow(nil, kind, q.Bucket, a.Key, a.Seq), 0)
		}
		w, err := walk(r, kind, bucket, span)
		if err != nil {
			return err
		}
		walkers = append(walkers, w)
	}
	return fn(walkers)
}

// fillVersions merges the rows of the walkers into the page.
func fillVersions(page *metapb.VersionsPage, walkers []*walker, q *metapb.VersionsQuery) error {
	for {
		var first *walker
		var at metapb.VersionPos
		for _, w := range walkers {
			if w.key == nil {
				continue
			}
			seq, err := w.seq()
			if err != nil {
				return err
			}
			if first == nil || ComparePos(&metapb.VersionPos{Key: w.key, Seq: seq}, &at) < 0 {
				first, at.Key, at.Seq = w, w.key, seq
			}
		}
		if first == nil || q.Through != nil && ComparePos(&at, q.Through) > 0 {
			return nil
		}
		if q.After == nil || ComparePos(&at, q.After) > 0 {
			if page.More = len(page.Rows) >= int(max(q.Limit, 1)); page.More {
				return nil
			}
			row := &metapb.ObjectRow{}
			if err := decode(first.it.Key(), first.value, row); err != nil {
				return err
			}
			if row.Data != nil {
				row.Data = &metapb.Data{Parts: row.Data.Parts}
			}
			page.Rows = append(page.Rows, &metapb.KeyedRow{Key: bytes.Clone(at.Key), Row: row})
		}
		first.next()
	}
}

// seq returns the number of the version in the walker's current row.
func (w *walker) seq() (uint64, error) {
	if w.kind != kindCurrent {
		if len(w.suffix) != 8 {
			return 0, corrupt(w.it.Key(), errMalformed)
		}
		return ^binary.BigEndian.Uint64(w.suffix), nil
	}
	value, err := w.value()
	if err != nil {
		return 0, err
	}
	seq, ok := varintField(value, 2)
	if !ok {
		return 0, corrupt(w.it.Key(), errMalformed)
	}
	return seq, nil
}

// Before returns the position before all versions of a key.
func Before(key []byte) *metapb.VersionPos { return &metapb.VersionPos{Key: key, Seq: math.MaxUint64} }
