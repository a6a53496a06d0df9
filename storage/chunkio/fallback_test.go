package chunkio

import (
	"testing"

	"cairn/storage"
	"cairn/storage/topology"
	"cairn/test/testkit/bubble"
)

// A class may use the groups of STANDARD only if it has the same protection level.
func TestClassWithoutGroupsFallsBackOnlyToTheSameLevel(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		c := newCluster(t, []int{3}, nil, withClock)
		c.protectOneDrive()
		if len(c.plane.view().choiceFor(storage.GlacierIR, false).ranks) == 0 {
			t.Error("a class with the same level has no groups to write to")
		}
		c.change(func(t *topology.Topology) {
			t.Protection = t.Protection.With(storage.StandardIA, topology.Level{Mode: topology.LevelDrives, Drives: 2})
		})
		if len(c.plane.view().choiceFor(storage.GlacierIR, false).ranks) > 0 {
			t.Error("a class with a higher level writes to the groups of STANDARD")
		}
	})
}
