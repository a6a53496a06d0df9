package sysstate

import (
	"google.golang.org/protobuf/proto"

	"cairn/proto/metapb"
	"cairn/storage"
	"cairn/storage/base/errs"
	"cairn/storage/topology"
)

// rangesMax is the maximum number of ranges in one PutRanges.
const rangesMax = 1000

// newGroup issues a group ID. A repetition gets the same ID from the command's outcome. An ID that is not used in the
// end is lost.
func (t *tx) newGroup() error {
	t.res.Group = t.store.NextGroup
	t.store.NextGroup++
	t.dirty = true
	return nil
}

// putRanges records bounds that the ranges themselves have decided. It does no harm if they arrive late, because the
// bounds of a lower generation never replace those of a higher one. The command contains the replicas of a new range;
// those of a known one are not changed. A range that one of them has absorbed is removed, and never recorded again.
func (t *tx) putRanges(ranges []*metapb.SysGroup) error {
	if len(ranges) == 0 || len(ranges) > rangesMax {
		return refuse(errs.InvalidArgument, "1 to %d ranges at once", rangesMax)
	}
	known := func(id storage.DriveID) error {
		d, err := t.drive(id[:])
		if err == nil && d == nil {
			err = refuse(errs.NotFound, "drive %s is not of this store", id)
		}
		return err
	}
	seen := map[uint64]bool{}
	for _, g := range ranges { // all ranges are checked before anything is written
		switch {
		case g.GetId() <= uint64(topology.SystemGroup) || g.Id >= t.store.NextGroup || seen[g.Id]:
			return refuse(errs.InvalidArgument, "group %d is not one that was given out, or is named twice", g.GetId())
		case g.End != nil && pos(g.Start).Compare(pos(g.End)) >= 0:
			return refuse(errs.InvalidArgument, "range %d ends before it begins", g.Id)
		case g.Absorbed != 0 && (g.Absorbed <= uint64(topology.FirstRange) || g.Absorbed == g.Id || g.Absorbed >= t.store.NextGroup):
			return refuse(errs.InvalidArgument, "range %d cannot have absorbed group %d", g.Id, g.Absorbed)
		}
		seen[g.Id] = true
		cur := &metapb.SysGroup{}
		ok, err := get(t.b, groupKey(g.Id), cur)
		if err != nil {
			return err
		}
		if !ok && !t.merged(g.Id) {
			if err := t.checkGroup(g, known); err != nil {
				return err
			}
		}
	}
	for _, g := range ranges {
		if err := t.removeMerged(g.Absorbed); err != nil {
			return err
		}
		cur := &metapb.SysGroup{}
		ok, err := get(t.b, groupKey(g.Id), cur)
		switch {
		case err != nil:
			return err
		case !ok && t.merged(g.Id):
			continue
		case !ok:
			cur = proto.CloneOf(g)
			cur.Members, cur.Absorbed = 0, 0
		case cur.Generation >= g.Generation:
			continue
		default:
			cur.Start, cur.End, cur.Generation = g.Start, g.End, g.Generation
		}
		t.moved = true
		if err := put(t.b, groupKey(g.Id), cur); err != nil {
			return err
		}
	}
	return nil
}

// merged reports whether a group without a row is a range that was merged into another one.
func (t *tx) merged(id uint64) bool {
	return topology.GroupSet(t.store.Merged).Has(topology.GroupID(id))
}

// removeMerged removes the row of a range that another one has absorbed; 0: none.
func (t *tx) removeMerged(id uint64) error {
	if id == 0 {
		return nil
	}
	recorded, err := get(t.b, groupKey(id), &metapb.SysGroup{})
	if err != nil || !recorded && t.merged(id) {
		return err
	}
	t.store.Merged, t.moved = topology.GroupSet(t.store.Merged).With(topology.GroupID(id)), true
	return t.b.Delete(groupKey(id), nil)
}

// keepBounds returns g, the new row of a group, with the bounds of the present row, unless g has newer ones.
func keepBounds(cur, g *metapb.SysGroup) *metapb.SysGroup {
	if cur.Id != g.Id || g.Generation > cur.Generation {
		return g
	}
	g = proto.CloneOf(g)
	g.Start, g.End, g.Generation = cur.Start, cur.End, cur.Generation
	return g
}
