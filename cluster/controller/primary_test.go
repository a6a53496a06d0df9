package controller

import (
	"testing"

	"cairn/storage"
	"cairn/storage/topology"
)

func TestSurvivorOfAnEarlierReleaseDoesNotWaitForTheNodeThatItHasGivenUp(t *testing.T) {
	own, lost := storage.DriveID{1}, storage.DriveID{2}
	for name, c := range map[string]struct {
		format topology.Format
		relink int64
		waits  int
	}{"just recovered": {topology.Format4, 1, 0}, "recovered earlier": {topology.Format4, 0, 1}, "upgraded": {topology.Format5, 1, 1}} {
		replicas := []topology.Replica{{ID: "own", Drive: own, Voter: true}, {ID: "new", Drive: lost}}
		top := &topology.Topology{
			Format: c.format, Relink: c.relink,
			Nodes:  map[topology.NodeID]topology.Node{"a": {ID: "a", State: topology.NodeActive}, "b": {ID: "b", State: topology.NodeActive}},
			Drives: map[storage.DriveID]topology.Drive{own: {ID: own, Node: "b"}, lost: {ID: lost, Node: "a"}},
			Groups: map[topology.GroupID]topology.Group{topology.SystemGroup: {Replicas: replicas, Out: []topology.ReplicaID{"old"}}},
		}
		if got := secondariesOf(top, "b"); len(got) != c.waits {
			t.Errorf("%s: the start waits for %q, want %d nodes", name, got, c.waits)
		}
	}
}

func TestPrimaryWaitsForTheOtherMachineEvenIfItWasDown(t *testing.T) {
	own, other := storage.DriveID{1}, storage.DriveID{2}
	for state, waits := range map[topology.NodeState]int{topology.NodeActive: 1, topology.NodeDown: 1, topology.NodeRemoved: 0} {
		replicas := []topology.Replica{{ID: "own", Drive: own, Voter: true}, {ID: "other", Drive: other}}
		top := &topology.Topology{
			Format: topology.FormatNewest,
			Nodes:  map[topology.NodeID]topology.Node{"a": {ID: "a", State: topology.NodeActive}, "b": {ID: "b", State: state}},
			Drives: map[storage.DriveID]topology.Drive{own: {ID: own, Node: "a"}, other: {ID: other, Node: "b"}},
			Groups: map[topology.GroupID]topology.Group{topology.SystemGroup: {Replicas: replicas}},
		}
		if got := secondariesOf(top, "a"); len(got) != waits || len(secondariesOf(top, "b")) > 0 {
			t.Errorf("state %v: the primary waits for %q, want %d nodes, and the other machine for none", state, got, waits)
		}
	}
}

func TestWordOfTheOperatorLastsForOneOutage(t *testing.T) {
	alone := aloneRecord{DownSinceMS: map[topology.NodeID]int64{"b": 100}}
	for _, c := range []struct {
		node topology.Node
		want bool
	}{
		{topology.Node{ID: "b", State: topology.NodeDown, DownSinceMS: 100}, true},
		{topology.Node{ID: "b", State: topology.NodeDown, DownSinceMS: 200}, false},
		{topology.Node{ID: "b", State: topology.NodeActive}, false},
		{topology.Node{ID: "c", State: topology.NodeDown}, false},
	} {
		if got := alone.covers(c.node); got != c.want {
			t.Errorf("%+v is covered: %t, want %t", c.node, got, c.want)
		}
	}
}
