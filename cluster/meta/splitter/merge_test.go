package splitter

import (
	"slices"
	"testing"

	"cairn/storage"
	"cairn/storage/topology"
)

// A system group that was recovered from an old copy may lack several merges.
func TestUnpublishedMergesReachARecoveredSystemGroup(t *testing.T) {
	top := &topology.Topology{Groups: map[topology.GroupID]topology.Group{topology.SystemGroup: {}}}
	for id := topology.FirstRange; id < 6; id++ {
		top.Groups[id] = topology.Group{ID: id, Bounds: topology.Bounds{Start: topology.Pos{Bucket: storage.BucketID(id - topology.FirstRange)}}}
	}
	m := mergeState{bounds: topology.Bounds{End: top.Groups[5].Bounds.Start}}
	if gone := m.unpublished(top); gone != nil {
		t.Errorf("a range that never merged has taken over %v", gone)
	}
	m.absorbed = 4
	if gone := m.unpublished(top); !slices.Equal(gone, []topology.GroupID{4, 3}) {
		t.Errorf("it has taken over %v", gone)
	}
}
