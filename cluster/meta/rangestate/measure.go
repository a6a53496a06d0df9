package rangestate

import (
	"bytes"
	"encoding/binary"
	"slices"

	"github.com/cockroachdb/pebble/v2"

	"cairn/proto/metapb"
	"cairn/storage"
	"cairn/storage/base/errs"
	"cairn/storage/topology"
)

// pointsMax is the maximum number of points in a Measure.
const pointsMax = 1024

// rowCost is the weight of a row in addition to its bytes when the middle of a range is determined.
const rowCost = 64

// Measure counts the permanent rows of a range (versions, tombstones, uploads and parts) and their bytes, and
// determines the middle of the range. It processes a number of rows at a time. Each Step reads the current state, so
// the counts are approximate if the range is being written to. The zero value is ready to use.
type Measure struct {
	Rows  int64
	Bytes int64 // of keys and values, before compression

	begun      bool
	generation uint64 // of the range: after a split, the count starts again
	kind       int    // index in measured
	next       []byte // raw key at which to continue; nil: at the first key of the kind
	points     []point
	stride     int64 // weight between two points
	since      int64 // weight since the last point
	first      topology.Pos
	last       topology.Pos
}

// point is a position with the weight of the rows of one kind between the previous point and this one.
type point struct {
	at     topology.Pos
	weight int64
}

var measured = [...]byte{kindCurrent, kindRemoved, kindPart, kindUpload, kindVersion, kindHidden}

// Step counts up to limit more rows and reports whether all rows have been counted.
func (m *Measure) Step(v *View, limit int) (done bool, err error) {
	if gen := v.config.desc.Generation; !m.begun || m.generation != gen {
		*m = Measure{begun: true, generation: gen, stride: 1}
	}
	for ; m.kind < len(measured); m.kind++ {
		kind := measured[m.kind]
		span := v.config.bounds.span(kind)
		if m.next != nil && bytes.Compare(m.next, span.Start) > 0 {
			span.Start = m.next
		}
		m.next = nil
		if bytes.Compare(span.Start, span.End) >= 0 {
			continue
		}
		err := iterate(v.r, span.Start, span.End, func(raw []byte, value func() ([]byte, error)) (bool, error) {
			if limit == 0 {
				m.next = bytes.Clone(raw)
				return false, nil
			}
			limit--
			b, err := value()
			if err != nil {
				return false, errs.Wrap(errs.DriveFailed, "rangestate.measure", "", err)
			}
			return true, m.add(kind, raw, int64(len(raw)+len(b)))
		})
		if err != nil || m.next != nil {
			return false, err
		}
		m.since = 0
	}
	return true, nil
}

func (m *Measure) add(kind byte, raw []byte, size int64) error {
	bucket, key := binary.BigEndian.Uint64(raw[1:headLen]), raw[headLen:]
	if !rawKind(kind) {
		var ok bool
		if bucket, key, _, ok = cutRow(raw, nil); !ok {
			return corrupt(raw, errMalformed)
		}
	}
	at := topology.Pos{Bucket: storage.BucketID(bucket), Key: storage.Key(key)}
	if m.Rows == 0 || at.Compare(m.first) < 0 {
		m.first = at
	}
	if m.Rows == 0 || at.Compare(m.last) > 0 {
		m.last = at
	}
	m.Rows++
	m.Bytes += size
	if m.since += size + rowCost; m.since < m.stride {
		return nil
	}
	m.points = append(m.points, point{at, m.since})
	m.since = 0
	if len(m.points) >= pointsMax {
		// Keep every second point.
		kept := m.points[:0]
		for i := 1; i < len(m.points); i += 2 {
			kept = append(kept, point{m.points[i].at, m.points[i-1].weight + m.points[i].weight})
		}
		m.points = kept
		m.stride = max(2*m.stride, 1024)
	}
	return nil
}

// Middle returns the key that divides the counted data into two halves of about the same weight. ok is false if all of
// it belongs to one key.
func (m *Measure) Middle() (at topology.Pos, ok bool) {
	points := slices.Clone(m.points)
	slices.SortStableFunc(points, func(a, b point) int { return a.at.Compare(b.at) })
	var sum, half int64
	for _, p := range points {
		half += p.weight
	}
	half /= 2
	for _, p := range points {
		if sum += p.weight; sum >= half && p.at.Compare(m.first) > 0 {
			return p.at, true
		}
	}
	return m.last, m.Rows > 0 && m.last.Compare(m.first) > 0
}

// DiskBytes returns the approximate size of the range on the drive, without data that is still in memory. It returns 0
// if the View does not read the store itself.
func (v *View) DiskBytes() (sum uint64, err error) {
	db, ok := v.r.(*pebble.DB)
	if !ok {
		return 0, nil
	}
	for _, kind := range measured {
		span := v.config.bounds.span(kind)
		n, err := db.EstimateDiskUsage(span.Start, span.End)
		if err != nil {
			return 0, errs.Wrap(errs.DriveFailed, "rangestate.size", "", err)
		}
		sum += n
	}
	return sum, nil
}

// Children returns the ranges that were split off from this one, as they were at the split, sorted by start.
func (v *View) Children() (out []*metapb.SysGroup, err error) {
	start := appendGroup(nil, v.group, subChild)
	err = iterate(v.r, start, prefixEnd(slices.Clone(start)), func(raw []byte, value func() ([]byte, error)) (bool, error) {
		row := &metapb.ChildRow{}
		err := decode(raw, value, row)
		out = append(out, childRange(row))
		return true, err
	})
	return out, err
}

// Range returns the range in the form in which it is reported to the system group, without replicas.
func (v *View) Range() *metapb.SysGroup { return rangeOf(v.Descriptor()) }
