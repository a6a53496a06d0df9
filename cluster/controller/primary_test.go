package controller

import (
	"testing"

	"cairn/cluster"
	"cairn/storage"
)

func TestSurvivorOfAnEarlierReleaseDoesNotWaitForTheNodeThatItHasGivenUp(t *testing.T) {
	own, lost := storage.DriveID{1}, storage.DriveID{2}
	for name, c := range map[string]struct {
		format cluster.Format
		relink int64
		waits  int
	}{"just recovered": {cluster.Format4, 1, 0}, "recovered earlier": {cluster.Format4, 0, 1}, "upgraded": {cluster.Format5, 1, 1}} {
		replicas := []cluster.Replica{{ID: "own", Drive: own, Voter: true}, {ID: "new", Drive: lost}}
		top := &cluster.Topology{
			Format: c.format, Relink: c.relink,
			Nodes:  map[cluster.NodeID]cluster.Node{"a": {ID: "a", State: cluster.NodeActive}, "b": {ID: "b", State: cluster.NodeActive}},
			Drives: map[storage.DriveID]cluster.Drive{own: {ID: own, Node: "b"}, lost: {ID: lost, Node: "a"}},
			Groups: map[cluster.GroupID]cluster.Group{cluster.SystemGroup: {Replicas: replicas, Out: []cluster.ReplicaID{"old"}}},
		}
		if got := secondariesOf(top, "b"); len(got) != c.waits {
			t.Errorf("%s: the start waits for %q, want %d nodes", name, got, c.waits)
		}
	}
}
