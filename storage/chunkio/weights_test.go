package chunkio

import (
	"slices"
	"testing"

	"cairn/storage"
	"cairn/storage/placement"
	"cairn/storage/topology"
)

// A new store gets the groups of its narrower codes a moment after it knows the sizes of its drives.
func TestLargeChunksAreCopiedOnlyIfNoCodeCanUseTheSpace(t *testing.T) {
	for sizes, wantCopies := range map[[6]int64]bool{{1, 4, 4, 4, 4, 4}: false, {1, 1, 1, 4, 4, 4}: true} {
		top, spaces := &topology.Topology{Drives: map[storage.DriveID]topology.Drive{}}, placement.Spaces{}
		top.Protection.Store = topology.Level{Mode: topology.LevelDrives, Drives: 2}
		for i, size := range sizes {
			id := storage.DriveID{byte(i + 1)}
			top.Drives[id], spaces[id] = topology.Drive{ID: id, State: topology.DriveActive}, placement.Space{Total: size << 40, Free: size << 40}
		}
		var c choice
		for _, small := range []bool{true, false} {
			c.plan, _ = placement.PlanFor(top.Protection, storage.Standard, top.SortedDrives(), small)
			for _, pg := range placement.BuildPGs(c.plan, top.SortedDrives(), 64) {
				c.ranks = append(c.ranks, []*group{{pg: pg}})
			}
		}
		weighted := c.computeWeights(top, &spaces, false).groups
		if got := slices.ContainsFunc(weighted, func(g *group) bool { return g.pg.Scheme.K == 1 }); got != wantCopies {
			t.Errorf("drives of %v TiB: large chunks are copied: %v, want %v", sizes, got, wantCopies)
		}
	}
}
