package core

import (
	"slices"
	"testing"

	"cairn/cluster"
	"cairn/cluster/metarpc"
	"cairn/cluster/multiraft"
	"cairn/storage"
)

// Without a name in the plan, 'cairn recover' could only repeat the plan.
func TestPlanNamesAVoterThatTheTopologyLacks(t *testing.T) {
	replicas := []multiraft.ReplicaStatus{
		{ID: "g1-here", Drive: storage.DriveID{1}, Member: true, Voter: true, State: multiraft.ReplicaRunning},
		{ID: "g1-new", Member: true, Voter: true, State: multiraft.ReplicaAway},
	}
	r := &recovery{t: &cluster.Topology{}, nodes: map[cluster.NodeID]metarpc.Standing{"a1": {
		Groups: []multiraft.GroupStatus{{Group: cluster.SystemGroup, Replicas: replicas}},
		Ends:   map[cluster.ReplicaID]multiraft.End{"g1-here": {Term: 1, Index: 1}},
	}}}
	plan := r.plan()
	if _, err := r.next(plan, plan.Lost, true); err != nil || !slices.Equal(plan.Lost, []string{"g1-new"}) {
		t.Errorf("the plan names %q: %v", plan.Lost, err)
	}
	// While other groups were in the plan, it named only their drives.
	if _, err := r.next(plan, []string{"/disk1"}, false); err != nil {
		t.Errorf("want a recovery that has begun to continue, got %v", err)
	}
	if _, err := r.next(plan, []string{"/disk1"}, true); err == nil {
		t.Error("want no recovery to begin with other names than the plan has")
	}
}
