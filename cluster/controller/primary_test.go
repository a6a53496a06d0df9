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

func TestPrimaryWaitsForTheOtherMachineEvenIfItWasDown(t *testing.T) {
	own, other := storage.DriveID{1}, storage.DriveID{2}
	for state, waits := range map[cluster.NodeState]int{cluster.NodeActive: 1, cluster.NodeDown: 1, cluster.NodeRemoved: 0} {
		replicas := []cluster.Replica{{ID: "own", Drive: own, Voter: true}, {ID: "other", Drive: other}}
		top := &cluster.Topology{
			Format: cluster.FormatNewest,
			Nodes:  map[cluster.NodeID]cluster.Node{"a": {ID: "a", State: cluster.NodeActive}, "b": {ID: "b", State: state}},
			Drives: map[storage.DriveID]cluster.Drive{own: {ID: own, Node: "a"}, other: {ID: other, Node: "b"}},
			Groups: map[cluster.GroupID]cluster.Group{cluster.SystemGroup: {Replicas: replicas}},
		}
		if got := secondariesOf(top, "a"); len(got) != waits || len(secondariesOf(top, "b")) > 0 {
			t.Errorf("state %v: the primary waits for %q, want %d nodes, and the other machine for none", state, got, waits)
		}
	}
}

func TestWordOfTheOperatorLastsForOneOutage(t *testing.T) {
	alone := aloneRecord{DownSinceMS: map[cluster.NodeID]int64{"b": 100}}
	for _, c := range []struct {
		node cluster.Node
		want bool
	}{
		{cluster.Node{ID: "b", State: cluster.NodeDown, DownSinceMS: 100}, true},
		{cluster.Node{ID: "b", State: cluster.NodeDown, DownSinceMS: 200}, false},
		{cluster.Node{ID: "b", State: cluster.NodeActive}, false},
		{cluster.Node{ID: "c", State: cluster.NodeDown}, false},
	} {
		if got := alone.covers(c.node); got != c.want {
			t.Errorf("%+v is covered: %t, want %t", c.node, got, c.want)
		}
	}
}
