package controller

import (
	"context"
	"slices"

	"cairn/cluster"
	"cairn/cluster/lineage"
	"cairn/cluster/sysstate"
	"cairn/proto/metapb"
	"cairn/proto/nodepb"
)

// recordedEra returns the era of a topology. Before format 3, only its bans show that.
func recordedEra(t *cluster.Topology) cluster.Era {
	return max(cluster.EraOf(t.Version), lineage.LostNodesOf(t.Groups[cluster.SystemGroup].Out).Last())
}

// BanNodes puts unreachable nodes in quarantine and begins era, unless the recovery has done so: even a system group
// that has kept its majority may consist of snapshots. It may be repeated. Errors: Conflict (the group has just
// changed), Unavailable, Timeout.
func (q *quarantine) BanNodes(ctx context.Context, nodes []cluster.NodeID, era cluster.Era, nonce uint64) error {
	if q.cfg.Cluster != nil { // a single node announces nothing, so its hold would never end
		defer q.histories.updateHold(func() {}) // stores the bans in the data directory
	}
	t, err := q.view.readTopology(ctx)
	if err != nil {
		return err
	}
	system, current := t.Groups[cluster.SystemGroup], recordedEra(t)
	era, banned := max(era, current), lineage.LostNodesOf(system.Out)
	if !slices.ContainsFunc(nodes, func(id cluster.NodeID) bool { return banned[id] < era }) {
		return nil
	}
	op := &metapb.SetReplicasOp{
		Group: uint64(system.ID), IfMembers: system.Members, Replicas: sysstate.ReplicasToRow(system.Replicas),
		Recovered: current < era, Era: uint64(era),
	}
	for _, r := range system.Replicas {
		if slices.Contains(nodes, t.Drives[r.Drive].Node) {
			op.Out = append(op.Out, string(r.ID))
		}
	}
	for _, id := range nodes {
		op.Out = append(op.Out, string(lineage.NodeBan{Era: era, Nonce: nonce, Node: id}.ID()))
	}
	if _, err := q.view.propose(ctx, &metapb.SysCommand{Op: &metapb.SysCommand_SetReplicas{SetReplicas: op}}); err != nil {
		return err
	}
	return q.drives.Renew(ctx)
}

// termsForNode returns how a node in quarantine may leave it, or nil if it must wait. era is that of its metadata.
func (q *quarantine) termsForNode(id cluster.NodeID, era cluster.Era) *nodepb.YieldTerms {
	missed := q.missedEra(id)
	if missed == 0 || q.isForgotten(id) || !q.view.LeadsSystem() {
		return nil
	}
	if p := q.drives.prover.freshProof(); p != nil && p.era >= missed && era >= p.cutoff.Era {
		return &nodepb.YieldTerms{Era: uint64(missed), Recovery: p.recovery.toWire(), Unserved: boundsToWire(p.unserved)}
	}
	poke(q.drives.prover.wanted)
	return nil
}
