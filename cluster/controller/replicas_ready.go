package controller

import (
	"maps"
	"slices"
	"sync/atomic"
	"time"

	"cairn/cluster/plan"
	"cairn/cluster/raft/multiraft"
	"cairn/storage"
	"cairn/storage/topology"
)

// A tool that restarts one node after the other stops the next one when this one is ready. The groups then need the
// voters that the topology has on this node, including those that are not open because their disk is missing or empty.

// newDrivesTime is the time that a node has from its first session to create its new drives, and to have them recorded.
// Until then, a voter that cannot be replaced looks like one that soon will be.
const newDrivesTime = time.Minute

// voterCheck is the state of MissingVoter.
type voterCheck struct {
	since  atomic.Pointer[time.Time] // of the first check
	passed atomic.Bool
}

// MissingVoter returns a group with a voter on this node that neither runs nor has been replaced since the start. Call it
// when the node has a session. After it has once found none, it never does: a failure must not take a running node out
// of service. It also ignores a voter that nothing can replace, because the node could otherwise never be ready.
func (rm *replicaManager) MissingVoter() (group topology.GroupID, found bool) {
	check := &rm.voterCheck
	if rm.cfg.Cluster == nil || check.passed.Load() {
		return 0, false
	}
	check.since.CompareAndSwap(nil, new(time.Now()))
	t, waited := rm.view.Topology(), time.Since(*check.since.Load())
	// Without another running node, there is none to stop next, and none to serve instead of this one. A replacement
	// that takes longer than any copy may keeps failing, as on a drive without space.
	if slices.ContainsFunc(rm.view.OtherNodes(), rm.view.isNodeUp) && waited < rm.cfg.VoterGrace+replicaTimeout {
		running := runningReplicas(rm.cfg.Groups.Status())
		for _, id := range slices.Sorted(maps.Keys(t.Groups)) {
			if rm.awaitsVoter(t, t.Groups[id], running, waited < newDrivesTime) {
				return id, true
			}
		}
	}
	check.passed.Store(true)
	return 0, false
}

// awaitsVoter is MissingVoter for one group. With drivesMayCome, every voter is expected to be replaced.
func (rm *replicaManager) awaitsVoter(
	t *topology.Topology, g topology.Group, running map[topology.ReplicaID]bool, drivesMayCome bool,
) bool {
	var voters []topology.Replica
	var broken []topology.Drive
	for _, r := range g.Replicas {
		if !r.Voter {
			continue
		}
		voters = append(voters, r)
		if d := t.Drives[r.Drive]; d.Node == rm.cfg.Node && (r.Lost || !running[r.ID]) {
			broken = append(broken, d)
		}
	}
	if len(broken) > 0 && drivesMayCome {
		return true
	}
	v := rm.view.replicaView(t, voters, func(id storage.DriveID) bool { return plan.IsUp(t, id) })
	for _, r := range voters {
		v.Members = append(v.Members, plan.Member{Replica: r, Lost: r.Lost})
	}
	return len(voters) > 0 && v.AwaitsVoter(rm.cfg.Node, broken)
}

func runningReplicas(groups []multiraft.GroupStatus) map[topology.ReplicaID]bool {
	running := map[topology.ReplicaID]bool{}
	for _, g := range groups {
		for _, r := range g.Replicas {
			if r.State == multiraft.ReplicaRunning {
				running[r.ID] = true
			}
		}
	}
	return running
}
