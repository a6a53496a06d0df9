package splitter

import (
	"slices"
	"testing"

	"cairn/cluster"
	"cairn/storage"
	"cairn/storage/errs"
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
	top := &cluster.Topology{Groups: map[cluster.GroupID]cluster.Group{cluster.SystemGroup: {}}}
	for id := cluster.FirstRange; id < 6; id++ {
		top.Groups[id] = cluster.Group{ID: id, Bounds: cluster.Bounds{Start: cluster.Pos{Bucket: storage.BucketID(id - cluster.FirstRange)}}}
	}
	m := mergeState{bounds: cluster.Bounds{End: top.Groups[5].Bounds.Start}}
	if gone := m.unpublished(top); gone != nil {
		t.Errorf("a range that never merged has taken over %v", gone)
	}
	m.absorbed = 4
	if gone := m.unpublished(top); !slices.Equal(gone, []cluster.GroupID{4, 3}) {
		t.Errorf("it has taken over %v", gone)
	}
}
