package rangestate

import (
	"encoding/binary"

	"google.golang.org/protobuf/proto"

	"cairn/proto/metapb"
	"cairn/storage"
	"cairn/storage/topology"
)

// SurveyQuery selects the rows of a bucket for a survey.
type SurveyQuery struct {
	Bucket  storage.BucketID
	Prefix  string        // only keys with this prefix
	Current bool          // only current versions, no noncurrent versions or delete markers
	Uploads bool          // uploads in progress as well
	Hidden  bool          // hidden versions as well, as in View.LifecycleWithHidden
	After   *LifecyclePos // start after this position; nil: at the first row
	Limit   int           // maximum number of rows; a value below 1 means 1
}

// SurveyPage is one page of a survey. It contains the facts about versions that lifecycle rules or an inventory need,
// without reading the objects' data. The caller may keep the rows.
type SurveyPage struct {
	// Rows are like those of View.Lifecycle. In addition, versions have their ETag, and their checksums without values.
	Rows   []LifecycleRow
	Next   *LifecyclePos   // where the next page starts; nil: there are no more rows in the range
	Bounds topology.Bounds // bounds of the range at the time of the page: the survey continues in the range that begins at Bounds.End
}

// Survey returns one page of an iteration like View.Lifecycle. It can also be requested from a leader on another node.
// Positions have the same meaning as there. With Current, the fields that describe other versions of the key have no
// meaning.
func (v *View) Survey(q *SurveyQuery) (page SurveyPage, err error) {
	page.Bounds = v.Bounds()
	r, done := v.frozen()
	defer done()
	l := &lifecycleWalk{full: true, prefix: q.Prefix, noOthers: q.Current, noUploads: !q.Uploads, withHidden: q.Hidden}
	page.Next, err = l.run(v, r, q.Bucket, q.After, q.Limit, func(row *LifecycleRow) (bool, error) {
		own := *row
		own.Key = append([]byte(nil), row.Key...)
		own.Object = proto.CloneOf(row.Object)
		page.Rows = append(page.Rows, own)
		return true, nil
	})
	if err != nil {
		return SurveyPage{}, err
	}
	return page, nil
}

// fillFull decodes a field of an ObjectRow that only a survey returns. It returns false if the field is malformed.
func (l *lifecycleWalk) fillFull(w *wire) bool {
	row := &l.object
	switch w.num {
	case 9:
		row.Etag = string(w.buf)
	case 12:
		sum := &metapb.Checksum{}
		if err := sum.UnmarshalVT(w.buf); err != nil {
			return false
		}
		sum.Value = nil
		row.Checksums = append(row.Checksums, sum)
	}
	return true
}

// CountersOf returns the range's counters of the buckets from first to last, sorted by bucket and class. Bucket 0
// stands for all deleted buckets.
func (v *View) CountersOf(first, last storage.BucketID) ([]Counter, error) {
	if last < first {
		return nil, nil
	}
	prefix := appendGroup(nil, v.group, subCounter)
	start := binary.BigEndian.AppendUint64(append([]byte(nil), prefix...), uint64(first))
	end := prefixEnd(append([]byte(nil), prefix...))
	if last+1 != 0 {
		end = binary.BigEndian.AppendUint64(append([]byte(nil), prefix...), uint64(last)+1)
	}
	return v.counters(start, end)
}
