package overview

import (
	"testing"

	"cairn/storage/topology"
)

func TestOnlyTheNewestLeaderDecidesWhoIsCatchingUp(t *testing.T) {
	report := func(term uint64, leader topology.ReplicaID, replicas ...ReplicaReport) *NodeReport {
		return &NodeReport{Groups: []GroupReport{{ID: 2, Term: term, Leader: leader, Replicas: replicas}}}
	}
	for term, want := range map[uint64]string{3: "catching up", 2: "follower"} {
		groups := Groups(&topology.Topology{}, map[topology.NodeID]*NodeReport{
			"a": report(term, "a", ReplicaReport{ID: "a", State: "running"}, ReplicaReport{ID: "c", State: "away", CatchingUp: true}),
			"c": report(3, "a", ReplicaReport{ID: "c", State: "running"}),
		})
		if got := groups[0].Replicas[1].State; got != want {
			t.Errorf("with a leader's report from term %d of 3, the state is %q, want %q", term, got, want)
		}
	}
}

func TestReplicaThatIsBehindNeedsTheWordOfItsLeader(t *testing.T) {
	for leads, want := range map[bool]string{true: "follower", false: "catching up"} {
		groups := Groups(&topology.Topology{}, map[topology.NodeID]*NodeReport{
			"a": {Groups: []GroupReport{{ID: 2, Term: 3, Leader: "a", Leads: leads, Replicas: []ReplicaReport{{ID: "a", State: "running", Applied: 12000}}}}},
			"c": {Groups: []GroupReport{{ID: 2, Term: 3, Leader: "a", Replicas: []ReplicaReport{{ID: "c", State: "running", Applied: 11990}}}}},
		})
		if got := groups[0].Replicas[1].State; got != want {
			t.Errorf("the state is %q if the leader reports that it leads (%v), want %q", got, leads, want)
		}
	}
}
