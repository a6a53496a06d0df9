package controller

import (
	"bytes"
	"context"
	"fmt"
	"log/slog"
	"maps"
	"slices"
	"time"

	"cairn/cluster/plan"
	"cairn/cluster/raft/multiraft"
	"cairn/storage"
	"cairn/storage/base/errs"
	"cairn/storage/placement"
	"cairn/storage/topology"
)

// swapRequestTTL is how long a requested swap of voters may wait for its start. Later, the load may be different.
const swapRequestTTL = 20 * time.Second

// swapRequest is a requested swap of voters.
type swapRequest struct {
	plan.Swap
	since time.Time
}

// MoveVoter asks to replace a voter of a group that is led here, or is about to be. It returns immediately. The request
// is dropped if the group needs other changes, or if its voters would be less spread out afterwards. If the leader
// changes in between, the next one removes any surplus voter.
func (rm *replicaManager) MoveVoter(g topology.GroupID, s plan.Swap) {
	rm.mu.Lock()
	defer rm.mu.Unlock()
	maps.DeleteFunc(rm.swaps, func(_ topology.GroupID, w swapRequest) bool { return time.Since(w.since) > replicaTimeout })
	rm.swaps[g] = swapRequest{s, time.Now()}
}

// requestedSwap returns the swap that is requested for a group. If it is too late to start it, only From is set, which
// still selects the voter to remove.
func (rm *replicaManager) requestedSwap(g topology.GroupID) plan.Swap {
	rm.mu.Lock()
	defer rm.mu.Unlock()
	w := rm.swaps[g]
	if time.Since(w.since) > swapRequestTTL {
		return plan.Swap{From: w.From}
	}
	return w.Swap
}

// MayLead reports whether a drive of any node is fit to get the leader or a voter of a busy group.
func (rm *replicaManager) MayLead(id storage.DriveID) bool {
	t := rm.view.Topology()
	_, known := t.Drives[id]
	return known && rm.mayLead(t, topology.Replica{Drive: id, Voter: true})
}

// transferCooldown is how long a group is left alone after a try to hand it over.
const transferCooldown = 20 * time.Second

// moveLeaderOffSlowDrive hands a group that is led from a slow or full drive to a voter on another one: each commit
// waits for the leader's drive, and for no other that is slow.
func (rm *replicaManager) moveLeaderOffSlowDrive(ctx context.Context, st multiraft.GroupStatus) {
	t := rm.view.Topology()
	voters := rm.leaderCandidates(t, st.Group)
	from, _ := recordedReplica(t, st.Group, st.Leader)
	slow := rm.view.isSlowDrive(from.Drive) || rm.mayLead(t, from) && !slices.Contains(voters, from)
	if _, moving := rm.moving[st.Group]; moving || rm.mustKeepLeader(st.Group) {
		return
	}
	if !slow || len(voters) == 0 || time.Since(rm.transferredAt[st.Group]) < transferCooldown {
		return
	}
	slices.SortFunc(voters, func(a, b topology.Replica) int { return bytes.Compare(a.Drive[:], b.Drive[:]) })
	ctx, cancel := context.WithTimeout(ctx, proposeTimeout)
	defer cancel()
	rm.transferredAt[st.Group] = time.Now()
	to := voters[int(st.Group)%len(voters)]
	if err := rm.cfg.Groups.TransferLeader(ctx, st.Group, to.ID); err != nil {
		rm.log.Info("a group is still led from a slow drive", "group", st.Group, "err", err)
	}
}

// leaderCandidates returns the voters to which a group may be handed.
func (rm *replicaManager) leaderCandidates(t *topology.Topology, g topology.GroupID) []topology.Replica {
	voters := slices.DeleteFunc(slices.Clone(t.Groups[g].Replicas), func(r topology.Replica) bool { return !rm.mayLead(t, r) })
	if spaces := rm.view.Spaces(); spaces != nil { // a leader stores every entry, even those that a full follower is spared
		if roomy := slices.DeleteFunc(slices.Clone(voters), func(r topology.Replica) bool { return (*spaces)[r.Drive].Out() }); len(roomy) > 0 {
			voters = roomy
		}
	}
	return plan.FastLeaders(t.Drives, voters)
}

// mayLead reports whether a group may be handed to a replica: not on a drive that is slow or leaves, nor to a witness
// or a node that comes and goes or has faulty links. If this node has them, the excluder hands its groups over.
func (rm *replicaManager) mayLead(t *topology.Topology, r topology.Replica) bool {
	d := t.Drives[r.Drive]
	return r.Voter && !r.Lost && d.State == topology.DriveActive && !placement.IsLeaving(t, d.ID) && !rm.view.isSlowDrive(d.ID) &&
		rm.view.isStable(d.Node) &&
		(d.HoldsShards() || !plan.IsWitness(t, d.Node)) &&
		(d.Node == rm.cfg.Node || !rm.view.isUnreachable(d.Node))
}

// homeLeader returns the voter that leads a group unless load or distance objects. The voters take turns by the number
// of the group, which spreads the leaders. But the only range of a store joins the system group: their heartbeats then
// share packets, which halves the traffic of an idle cluster.
func (rm *replicaManager) homeLeader(t *topology.Topology, g topology.GroupID, voters []topology.Replica) topology.Replica {
	slices.SortFunc(voters, func(a, b topology.Replica) int { return bytes.Compare(a.Drive[:], b.Drive[:]) })
	if g != topology.SystemGroup && len(t.Groups) == 2 {
		if r, ok := voterOnNode(t, voters, rm.view.systemLeader()); ok {
			return r
		}
	}
	return voters[int(g)%len(voters)]
}

func voterOnNode(t *topology.Topology, voters []topology.Replica, node topology.NodeID) (topology.Replica, bool) {
	for _, r := range voters {
		if t.Drives[r.Drive].Node == node {
			return r, true
		}
	}
	return topology.Replica{}, false
}

// mustKeepLeader reports whether a planned change of a group's leader has to wait. See clusterView.sessionOverdue.
func (rm *replicaManager) mustKeepLeader(g topology.GroupID) bool {
	return g == topology.SystemGroup && rm.view.sessionOverdue.Load()
}

// moveLeader hands a group to its home, or to the node that package balancer prefers.
func (rm *replicaManager) moveLeader(ctx context.Context, st multiraft.GroupStatus) {
	l := rm.leading[st.Group]
	if time.Since(l.since) < rm.cfg.Cluster.LeaderCooldown || rm.mustKeepLeader(st.Group) {
		return
	}
	t := rm.view.Topology()
	voters := rm.leaderCandidates(t, st.Group)
	fit := slices.ContainsFunc(voters, func(r topology.Replica) bool { return r.ID == st.Leader })
	if len(voters) == 0 || fit && st.SendsSnapshot {
		return
	}
	to := rm.homeLeader(t, st.Group, voters)
	if choose, home := rm.cfg.Cluster.ChooseLeader, t.Drives[to.Drive].Node; fit && choose != nil {
		if node := choose(st.Group, st.Term, home); node != home {
			var ok bool
			if to, ok = voterOnNode(t, voters, node); !ok {
				return
			}
		}
	}
	if to.ID == st.Leader || t.Drives[to.Drive].Node == rm.cfg.Node {
		return
	}
	ctx, cancel := context.WithTimeout(ctx, proposeTimeout)
	defer cancel()
	err := rm.cfg.Groups.TransferLeader(ctx, st.Group, to.ID)
	rm.leading[st.Group] = leaderTerm{st.Term, time.Now()} // not again immediately
	if err != nil && !errs.Is(err, errs.NotLeader) {
		rm.logOnce("leader", slog.LevelInfo, fmt.Sprintf("group %d was not handed to node %s: %v", st.Group, t.Drives[to.Drive].Node, err))
		return
	}
	rm.log.Debug("handed a group over", "group", st.Group, "node", t.Drives[to.Drive].Node)
}
