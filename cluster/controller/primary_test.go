package controller

import (
	"testing"

	"cairn/storage"
	"cairn/storage/topology"
)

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
