package overview

import (
	"testing"

	"cairn/cluster"
	"cairn/storage"
)

// Right after zones have joined, there are no better placement groups yet, and all objects are still in one zone.
func TestPlanPromisesNoZoneBeforeBetterGroupsExist(t *testing.T) {
	s := newExampleStore(t, 2, "a1")
	for _, id := range []cluster.NodeID{"b1", "c1"} {
		s.top.Nodes[id] = cluster.Node{ID: id, Zone: cluster.Zone(id[:1]), State: cluster.NodeActive}
		s.addNode(id, s.top.Nodes[id].Zone, 2)
	}
	empty := Plans(Evidence{Topology: s.top})[0]
	used := Plans(Evidence{Topology: s.top, Occupied: map[storage.StorageClass]bool{storage.Standard: true}})[0]
	if used.ShardsSurvive == empty.ShardsSurvive {
		t.Errorf("objects in one zone survive %s, like new ones", used.ShardsSurvive)
	}
}
