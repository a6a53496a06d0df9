package sysstate

import (
	"bytes"
	"slices"

	"cairn/proto/metapb"
	"cairn/storage/topology"
)

// goneMax is the maximum number of names that are remembered. Beyond it, events of buckets that are created again may
// arrive early.
const goneMax = 1000

// leaveWaits stores which events the events of the next bucket with this name must wait for: the events of this bucket,
// and those for which they had to wait themselves.
func (t *tx) leaveWaits(bk *metapb.SysBucket, waits []*metapb.EventsWait) error {
	if t.cmd.Version < uint32(topology.Format3) {
		return nil
	}
	row := &metapb.SysGone{Format: 1}
	for _, w := range slices.Concat(bk.EventsAfter, waits) {
		i := slices.IndexFunc(row.EventsAfter, func(have *metapb.EventsWait) bool { return have.Group == w.Group })
		if i < 0 {
			row.EventsAfter = append(row.EventsAfter, &metapb.EventsWait{Group: w.Group, Seq: w.Seq})
		} else {
			row.EventsAfter[i].Seq = max(row.EventsAfter[i].Seq, w.Seq)
		}
	}
	if len(row.EventsAfter) == 0 {
		return nil
	}
	if err := t.roomForGone(goneKey(bk.Name)); err != nil {
		return err
	}
	return put(t.b, goneKey(bk.Name), row)
}

// roomForGone forgets a name if there are too many. It chooses the next one in order, so that names do not have to be
// sorted by age and no name is always spared.
func (t *tx) roomForGone(k []byte) error {
	n, first, next := 0, []byte(nil), []byte(nil)
	start, end := kindSpan(kindGone)
	if err := scan(t.b, start, end, func(have, _ []byte) (bool, error) {
		if n++; first == nil {
			first = bytes.Clone(have)
		}
		if next == nil && bytes.Compare(have, k) > 0 {
			next = bytes.Clone(have)
		}
		return true, nil
	}); err != nil || n < goneMax {
		return err
	}
	if next == nil {
		next = first
	}
	return t.b.Delete(next, nil)
}

// takeWaits gives a new bucket what leaveWaits stored for its name.
func (t *tx) takeWaits(bk *metapb.SysBucket) error {
	bk.EventsAfter = nil
	if t.cmd.Version < uint32(topology.Format3) {
		return nil
	}
	row := &metapb.SysGone{}
	there, err := get(t.b, goneKey(bk.Name), row)
	if err != nil || !there {
		return err
	}
	bk.EventsAfter = row.EventsAfter
	return t.b.Delete(goneKey(bk.Name), nil)
}
