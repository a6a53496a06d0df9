package controller

import (
	"context"
	"slices"
	"time"

	"golang.org/x/sync/errgroup"

	"cairn/cluster/net/links"
	"cairn/cluster/raft/multiraft"
	"cairn/proto/metapb"
	"cairn/storage"
	"cairn/storage/base/errs"
	"cairn/storage/topology"
)

// Raft only needs a leader to call its followers. Requests also need the other direction, so a leader that other nodes
// cannot call must hand over by itself.

const handOversMax = 16 // groups at the same time

// isUnreachableLeader reports whether most voters of the system group have stopped calling this node. If it can still
// commit, they run, and recording them as down would stop the healthy part of the cluster.
func (ex *excluder) isUnreachableLeader() bool {
	t := ex.view.Topology()
	ex.grants.mu.Lock()
	defer ex.grants.mu.Unlock()
	return links.HasMajority(t.Groups[topology.SystemGroup], func(id storage.DriveID) bool {
		node := t.Drives[id].Node
		// Sessions that broke together expire one after the other, so half the timeout counts.
		return node != ex.cfg.Node && time.Since(ex.grants.calledAt[node]) > ex.cfg.Cluster.SessionTimeout/2
	})
}

// lossyLeaderTimeouts is for how many session timeouts a node can be silent because of the leader's links.
const lossyLeaderTimeouts = 3

// isLossyLeader reports whether the links of this node are the likely reason why a node has not renewed its session:
// that node still sends, and the links to most voters of the system group lose packets. A node that is recorded as down
// misses writes, which also delays the exclusion of this one. So another leader must judge it. That one does not hand
// over again, because the node must have had a session in the present term.
func (ex *excluder) isLossyLeader(silent topology.NodeID) bool {
	t, cl := ex.view.Topology(), ex.cfg.Cluster
	ex.grants.mu.Lock()
	s := ex.grants.nodes[silent]
	recent := s != nil && time.Since(s.renewedAt) < lossyLeaderTimeouts*cl.SessionTimeout
	ex.grants.mu.Unlock()
	return recent && cl.Network != nil && cl.Network.Heard(silent, cl.SessionTimeout/2) &&
		links.HasMajority(t.Groups[topology.SystemGroup], func(id storage.DriveID) bool {
			return ex.view.isNodeUp(t.Drives[id].Node) && ex.links.losesPackets(t.Drives[id].Node)
		})
}

// spareForLoss returns the silent nodes that isLossyLeader does not excuse, and whether to hand over because of the
// others. That continues for a while after they have called, because a handover through such links often fails.
func (ex *excluder) spareForLoss(silent []*metapb.NodeRef) (rest []*metapb.NodeRef, handOver bool) {
	rest = slices.DeleteFunc(slices.Clone(silent), func(n *metapb.NodeRef) bool { return ex.isLossyLeader(topology.NodeID(n.Node)) })
	if len(rest) < len(silent) {
		ex.lossyAt = time.Now()
	}
	return rest, time.Since(ex.lossyAt) < lossyLeaderTimeouts*ex.cfg.Cluster.SessionTimeout
}

// isOutside reports whether the cluster works without this node: it is excluded, or only others have sessions.
func (ex *excluder) isOutside() bool {
	ex.mu.Lock()
	defer ex.mu.Unlock()
	return time.Since(ex.outsideAt) < ex.cfg.Cluster.SessionTimeout
}

// handOverAll begins to hand over the groups that are led here, unless that is in progress.
func (ex *excluder) handOverAll(ctx context.Context) {
	if !ex.handingOver.CompareAndSwap(false, true) {
		return
	}
	ex.loops.Go(func() {
		defer ex.handingOver.Store(false)
		var groups errgroup.Group
		groups.SetLimit(handOversMax)
		for _, st := range ex.cfg.Groups.Status() {
			if st.Local {
				groups.Go(func() error { ex.handOver(ctx, st); return nil })
			}
		}
		_ = groups.Wait()
	})
}

func (ex *excluder) handOver(ctx context.Context, st multiraft.GroupStatus) {
	t := ex.view.Topology()
	for _, to := range ex.successors(t, st.Group) {
		bounded, cancel := context.WithTimeout(ctx, callTimeout)
		err := ex.cfg.Groups.TransferLeader(bounded, st.Group, to.ID)
		cancel()
		if err == nil {
			node := t.Drives[to.Drive].Node
			ex.log.Warn("group handed over, because other nodes cannot reach this one", "group", st.Group, "node", node)
			if st.Group == topology.SystemGroup {
				ex.view.peers.setLeader(node) // it may be unable to tell this node
			}
		}
		if err == nil || errs.Is(err, errs.NotLeader) || ctx.Err() != nil {
			return
		}
	}
}

// successors returns the voters to which this node can hand a group, best first. There are none if the group needs it.
func (ex *excluder) successors(t *topology.Topology, g topology.GroupID) []topology.Replica {
	self := ex.cfg.Node
	eligible := func(id storage.DriveID) bool {
		d := t.Drives[id]
		// The drives of a node that is down may work: this node may be the reason why it has no session.
		failed := d.State != topology.DriveActive && t.Nodes[d.Node].State == topology.NodeActive
		gone := d.State != topology.DriveActive && ex.view.isUnreachable(self) && ex.view.systemLeader() != self
		return d.Node != self && t.Nodes[d.Node].Exclusion == nil && !failed && !gone
	}
	if !links.HasMajority(t.Groups[g], eligible) {
		return nil
	}
	rank := func(r topology.Replica) int {
		switch d := t.Drives[r.Drive]; {
		case d.State != topology.DriveActive:
			return 2
		case d.Zone == t.Nodes[self].Zone: // probably behind the same firewall
			return 1
		}
		return 0
	}
	voters := slices.DeleteFunc(slices.Clone(t.Groups[g].Replicas), func(r topology.Replica) bool {
		return !r.Voter || r.Lost || !eligible(r.Drive) || ex.view.isUnreachable(t.Drives[r.Drive].Node)
	})
	slices.SortStableFunc(voters, func(a, b topology.Replica) int { return rank(a) - rank(b) })
	return voters
}
