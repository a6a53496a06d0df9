package controller

import (
	"context"
	"slices"
	"time"

	"golang.org/x/sync/errgroup"

	"cairn/cluster"
	"cairn/cluster/lineage"
	"cairn/cluster/sysstate"
	"cairn/proto/metapb"
	"cairn/storage/errs"
)

const (
	proofLifetime = 5 * time.Second
	proofReadsMax = 64 // ranges that are read at the same time
)

// proof says that the store has served all keys.
type proof struct {
	era cluster.Era
	at  time.Time
}

// prove reads from each range. The record alone may be older than a split whose child only lost nodes have.
func (q *quarantine) prove(ctx context.Context) error {
	t, err := q.view.readTopology(ctx)
	if err != nil {
		return err
	}
	reads, ctx := errgroup.WithContext(ctx)
	reads.SetLimit(proofReadsMax)
	for id, g := range t.Groups {
		if id == cluster.SystemGroup {
			continue
		}
		reads.Go(func() error {
			ctx, cancel := context.WithTimeout(ctx, 2*callTimeout)
			defer cancel()
			bounds, err := q.cfg.Cluster.ReadBounds(ctx, id)
			if err == nil && bounds != g.Bounds {
				err = errs.Newf(errs.Unavailable, "recover", "", "the bounds of range %d are not recorded yet", id)
			}
			return err
		})
	}
	if err = reads.Wait(); err == nil {
		q.proof.Store(&proof{cluster.EraOf(t.Version), time.Now()})
	}
	return err
}

// BanNodes puts unreachable nodes in quarantine, provided that the store serves all keys. It begins era, unless the
// recovery has done so: even a system group that has kept its majority may consist of snapshots. It may be repeated.
// Errors: Conflict (the group has just changed), Unavailable, Timeout.
func (q *quarantine) BanNodes(ctx context.Context, nodes []cluster.NodeID, era cluster.Era, nonce uint64) error {
	if err := q.prove(ctx); err != nil {
		return err
	}
	t, err := q.view.readTopology(ctx)
	if err != nil {
		return err
	}
	system, current := t.Groups[cluster.SystemGroup], cluster.EraOf(t.Version)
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
		op.Out = append(op.Out, string(lineage.NodeBan{Era: max(era, current), Nonce: nonce, Node: id}.ID()))
	}
	if _, err := q.view.propose(ctx, &metapb.SysCommand{Op: &metapb.SysCommand_SetReplicas{SetReplicas: op}}); err != nil {
		return err
	}
	return q.drives.Renew(ctx)
}

// eraToYieldTo returns the era that a node in quarantine may enter by giving up its replicas, or 0 if it must wait.
func (q *quarantine) eraToYieldTo(id cluster.NodeID) cluster.Era {
	missed := q.missedEra(id)
	if missed == 0 || q.isForgotten(id) || !q.view.LeadsSystem() {
		return 0
	}
	if p := q.proof.Load(); p != nil && p.era >= missed && time.Since(p.at) < proofLifetime {
		return missed
	}
	poke(q.asked)
	return 0
}
