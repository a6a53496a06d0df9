package checker

import (
	"context"
	"errors"
	"slices"

	"cairn/cluster/meta/rangestate"
	"cairn/proto/metapb"
	"cairn/storage"
	"cairn/storage/topology"
)

// Unreferenced reports whether all metadata was read, and no version or part has data in these placement groups. Their
// drives may be lost, and the counters of classes omit data that is being moved to another class, so only the rows can
// show that. It returns false at the first such row, and if ctx ends.
func (c *Checker) Unreferenced(ctx context.Context, pgs []storage.PGID) bool {
	inGroups := func(ref *metapb.ChunkRef) bool { return slices.Contains(pgs, storage.PGID(ref.Pg)) }
	check := func(it *rangestate.Item) error {
		if slices.ContainsFunc(it.Object.GetData().GetChunks(), inGroups) || slices.ContainsFunc(it.Part.GetData().GetChunks(), inGroups) {
			return errors.New("a row has data there")
		}
		return it.Err
	}
	v := c.newVerifier(false)
	for at := (topology.Pos{}); ; {
		r, _, err := v.walkOnce(ctx, at, check)
		if err != nil || len(r.Faults) > 0 {
			return false
		}
		if r.Bounds.End == (topology.Pos{}) {
			return true
		}
		at = r.Bounds.End
	}
}
