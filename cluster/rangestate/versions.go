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
func (v *View) Versions(q *metapb.VersionsQuery) (page *metapb.VersionsPage, err error) {
	bucket := storage.BucketID(q.GetBucket())
	if _, err := v.at(bucket, storage.Key(q.GetAfter().GetKey())); err != nil {
		return nil, err
	}
	r, done := v.frozen() // a version that moves between kinds of rows must be listed exactly once
	defer done()
	var walkers []*walker
	defer func() {
		for _, w := range walkers {
			err = errors.Join(err, w.close())
		}
	}()
	for _, kind := range []byte{kindCurrent, kindVersion, kindRemoved} {
		span, err := v.listing(kind, bucket, &fold{}, string(q.GetAfter().GetKey()))
		if err != nil {
			return nil, err
		}
		if a := q.GetAfter(); a != nil && span.End != nil && !rawKind(kind) {
			span.Start = append(appendSeqRow(nil, kind, q.Bucket, a.Key, a.Seq), 0)
		}
		w, err := walk(r, kind, bucket, span)
		if err != nil {
			return nil, err
		}
		walkers = append(walkers, w)
	}
	page = &metapb.VersionsPage{}
	if err := fillVersions(page, walkers, q); err != nil {
		return nil, err
	}
	b := &v.config.bounds
	if !page.More && !b.unbounded && b.endBucket == q.Bucket && (q.Through == nil || bytes.Compare(b.endKey, q.Through.Key) <= 0) {
		page.NextKey = bytes.Clone(b.endKey)
	}
	return page, nil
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
