package overview

import (
	"testing"

	"cairn/cluster"
)

// Right after zones have joined, there are no better placement groups yet, and all objects are still in one zone.
func TestPlanPromisesNoZoneBeforeBetterGroupsExist(t *testing.T) {
	s := newExampleStore(t, 2, "a1")
	for _, id := range []cluster.NodeID{"b1", "c1"} {
		s.top.Nodes[id] = cluster.Node{ID: id, Zone: cluster.Zone(id[:1]), State: cluster.NodeActive}
		s.addNode(id, s.top.Nodes[id].Zone, 2)
	}
	if got := s.status().Plans[0].ShardsSurvive; got != "any one drive" {
		t.Errorf("objects in one zone survive %s, want any one drive", got)
	}
}
