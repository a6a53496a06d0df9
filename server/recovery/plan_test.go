package recovery

import (
	"context"
	"slices"
	"strings"
	"testing"

	"cairn/cluster/meta/metarpc"
	"cairn/cluster/meta/rangestate"
	"cairn/cluster/raft/multiraft"
	"cairn/proto/metapb"
	"cairn/proto/nodepb"
	"cairn/storage"
	"cairn/storage/base/errs"
	"cairn/storage/topology"
)

// Without a name in the plan, 'cairn recover' could only repeat the plan.
func TestPlanNamesAVoterThatTheTopologyLacks(t *testing.T) {
	replicas := []multiraft.ReplicaStatus{
		{ID: "g1-here", Drive: storage.DriveID{1}, Member: true, Voter: true, State: multiraft.ReplicaRunning},
		{ID: "g1-new", Member: true, Voter: true, State: multiraft.ReplicaAway},
	}
	r := &assessment{t: &topology.Topology{}, nodes: map[topology.NodeID]metarpc.Standing{"a1": {
		Groups: []multiraft.GroupStatus{{Group: topology.SystemGroup, Replicas: replicas}},
		Ends:   map[topology.ReplicaID]multiraft.End{"g1-here": {Term: 1, Index: 1}},
	}}}
	plan := r.plan()
	if _, err := r.nextGroup(plan, plan.Lost, true); err != nil || !slices.Equal(plan.Lost, []string{"g1-new"}) {
		t.Errorf("the plan names %q (error: %v), want g1-new", plan.Lost, err)
	}
	// While other groups were in the plan, it named only their drives.
	if _, err := r.nextGroup(plan, []string{"/disk1"}, false); err != nil {
		t.Errorf("want a recovery that has begun to continue, got %v", err)
	}
	if _, err := r.nextGroup(plan, []string{"/disk1"}, true); err == nil {
		t.Error("want no recovery to begin with other names than the plan has")
	}
}

func TestANodeThatDeniesAccessCannotBeNamedAsLost(t *testing.T) {
	for _, denies := range []bool{false, true} {
		r := &assessment{nodes: map[topology.NodeID]metarpc.Standing{"b1": {Err: errs.New(errs.Unavailable, "status", "b1", ""), Denies: denies}}}
		if why := r.checkLostNames([]string{"b1"}, []string{"b1"}, true); (len(why) > 0) != denies {
			t.Errorf("with Denies=%v, the objections are %q, want one only if the node runs", denies, why)
		}
	}
}

func TestPlanWithoutAnyMetadataIsNotHealthy(t *testing.T) {
	r := &assessment{t: &topology.Topology{}, self: "a", nodes: map[topology.NodeID]metarpc.Standing{"a": {}}}
	plan := r.plan()
	if _, err := r.nextGroup(plan, nil, true); len(plan.Groups) != 1 || err == nil {
		t.Errorf("the plan is %+v, and a recovery returns %v, want the system group as lost", plan, err)
	}
}

func TestSplitsAreRepeatedOnlyForRangesWithoutACopy(t *testing.T) {
	middle := &metapb.PosPB{Bucket: 1, Key: []byte("m")}
	for name, change := range map[string]func(*assessment, *metapb.RangeDescriptor){
		"":             func(*assessment, *metapb.RangeDescriptor) {},
		"missed merge": func(_ *assessment, d *metapb.RangeDescriptor) { d.End = &metapb.PosPB{Bucket: 2} },
		"newer copy": func(r *assessment, _ *metapb.RangeDescriptor) {
			r.nodes = map[topology.NodeID]metarpc.Standing{
				"a": {Groups: []multiraft.GroupStatus{{Group: 3, Replicas: []multiraft.ReplicaStatus{{Drive: storage.DriveID{1}}}}}},
			}
		},
	} {
		r := &assessment{t: &topology.Topology{Groups: map[topology.GroupID]topology.Group{
			2: {Bounds: rangestate.Bounds(nil, middle), Generation: 2}, 3: {Bounds: rangestate.Bounds(middle, nil), Generation: 1},
		}}}
		d := &metapb.RangeDescriptor{Group: 2, Generation: 1}
		change(r, d)
		if why := r.outdatedBounds(2, replicaState{gen: 1, outlook: &nodepb.RangeOutlook{Range: d}}); (why == "") != (name == "") {
			t.Errorf("with the obstacle %q, the refusal is %q, want both or neither", name, why)
		}
	}
}

func TestRepeatedSplitNamesTheDrivesThatItGivesUp(t *testing.T) {
	middle, here := &metapb.PosPB{Bucket: 1, Key: []byte("m")}, storage.DriveID{1}
	r := &assessment{t: &topology.Topology{
		Drives: map[storage.DriveID]topology.Drive{here: {Node: "a", Path: "/1"}, {2}: {Node: "a", Path: "/2"}, {3}: {Node: "a", Path: "/3"}},
		Groups: map[topology.GroupID]topology.Group{
			2: {
				Bounds: rangestate.Bounds(nil, middle), Generation: 2,
				Replicas: []topology.Replica{{ID: "lost", Drive: storage.DriveID{2}, Voter: true}},
			},
			3: {Bounds: rangestate.Bounds(middle, nil), Generation: 1, Replicas: []topology.Replica{
				{ID: "unborn", Drive: here, Voter: true}, {ID: "moved", Drive: storage.DriveID{3}, Voter: true},
			}},
		},
	}}
	r.nodes = map[topology.NodeID]metarpc.Standing{"a": {
		Groups: []multiraft.GroupStatus{{Group: 1, Local: true}, {Group: 2, Replicas: []multiraft.ReplicaStatus{
			{ID: "left", Drive: here, Member: true, Voter: true, State: multiraft.ReplicaRunning}, {ID: "lost", Member: true, Voter: true},
		}}},
		Ends:     map[topology.ReplicaID]multiraft.End{"left": {}},
		Outlooks: map[topology.ReplicaID]*nodepb.RangeOutlook{"left": {Range: &metapb.RangeDescriptor{Group: 2}}},
	}}
	if lost := strings.Join(r.plan().Lost, ","); lost != "a:/2,a:/3" {
		t.Errorf("the plan gives up %s, want a:/2, and a:/3 with the only copy of the new range", lost)
	}
}

func TestRecoveryThatHasBegunNeedsNoNameForADriveThatMissedASplit(t *testing.T) {
	newest, stale := storage.DriveID{1}, storage.DriveID{2}
	r := &assessment{begun: true, t: &topology.Topology{
		Drives: map[storage.DriveID]topology.Drive{newest: {Node: "a", Path: "/1"}, stale: {Node: "b", Path: "/1"}},
		Groups: map[topology.GroupID]topology.Group{3: {Replicas: []topology.Replica{{ID: "unborn", Drive: stale, Voter: true}}}},
	}}
	r.nodes = map[topology.NodeID]metarpc.Standing{
		"a": {
			Ends: map[topology.ReplicaID]multiraft.End{"left": {}},
			Groups: []multiraft.GroupStatus{{Group: 3, Replicas: []multiraft.ReplicaStatus{
				{ID: "left", Drive: newest, Member: true, Voter: true, State: multiraft.ReplicaRunning}, {ID: "unborn", Member: true, Voter: true},
			}}},
		},
		"b": {Groups: []multiraft.GroupStatus{{Group: 1, Local: true, Replicas: []multiraft.ReplicaStatus{{ID: "system", Drive: stale}}}}},
		"c": {Err: context.DeadlineExceeded},
	}
	if lost := strings.Join(r.plan().Lost, ","); lost != "c" {
		t.Errorf("the plan gives up %s, want only c", lost)
	}
}
