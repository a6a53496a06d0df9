package overview

import (
	"strings"
	"testing"

	"cairn/server/status"
	"cairn/storage/topology"
)

func TestGroupWithoutALeaderNamesTheDriveIfItsNodeResponds(t *testing.T) {
	g := &status.Group{Voters: 2, Replicas: []status.Replica{
		{Node: "a", Drive: "d1", Voter: true, State: "follower"}, {Node: "a", Drive: "d2", Voter: true, State: "not reached"},
	}}
	if got := explainNoLeader(g, map[string]topology.Drive{"d2": {Path: "/2"}}); !strings.Contains(got, "Bring back drive /2.") {
		t.Errorf("got %q, want the missing drive", got)
	}
}

func TestNoElectionIsPromisedIfTheTopologyLacksVoters(t *testing.T) {
	seen := GroupReport{ID: topology.SystemGroup, Replicas: []ReplicaReport{
		{ID: "a", Voter: true, State: "running"}, {ID: "b", Voter: true, State: "away"}, {ID: "c", Voter: true, State: "away"},
	}}
	groups := Groups(&topology.Topology{}, map[topology.NodeID]*NodeReport{"a": {Groups: []GroupReport{seen}}})
	if got := groups[0].Trouble; !strings.Contains(got, "Bring back all nodes") {
		t.Errorf("got %q, want the advice to bring back the other nodes", got)
	}
}
