package splitter

import (
	"slices"
	"testing"

	"cairn/storage"
	"cairn/storage/base/errs"
	"cairn/storage/topology"
	"cairn/test/testkit/bubble"
)

func TestMergeNeedsFormat3(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		p := newPlane(t, 2, 3)
		before := len(p.proposed)
		if err := p.splitter(nil).Merge(t.Context(), 2); !errs.Is(err, errs.Busy) || len(p.proposed) != before {
			t.Errorf("%v, after proposing %v", err, p.proposed[before:])
		}
	})
}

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
