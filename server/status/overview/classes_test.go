package overview

import (
	"testing"

	"cairn/storage/topology"
)

// Right after zones have joined, there are no better placement groups yet, and all objects are still in one zone.
func TestPlanPromisesNoZoneBeforeBetterGroupsExist(t *testing.T) {
	s := newExampleStore(t, 2, "a1")
	for _, id := range []topology.NodeID{"b1", "c1"} {
		s.top.Nodes[id] = topology.Node{ID: id, Zone: topology.Zone(id[:1]), State: topology.NodeActive}
		s.addNode(id, s.top.Nodes[id].Zone, 2)
	}
	if got := s.status().Plans[0].ShardsSurvive; got != "any one drive" {
		t.Errorf("objects in one zone survive %s, want any one drive", got)
	}
}
