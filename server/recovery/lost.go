package recovery

import (
	"context"
	"slices"
	"time"

	"golang.org/x/sync/errgroup"

	"cairn/cluster"
	"cairn/cluster/lineage"
	"cairn/cluster/multiraft"
	"cairn/cluster/rpc"
	"cairn/proto/nodepb"
	"cairn/server/status"
	"cairn/storage/errs"
	"cairn/storage/retry"
)

// A recovery puts lost nodes and drives in quarantine before any group continues without them. So it may end anywhere.

// nodeBans are the bans of one recovery; see lineage.NodeBan.
type nodeBans struct {
	nodes []cluster.NodeID
	era   cluster.Era
	nonce uint64
}

// unreachableAmong returns the names that belong to nodes which do not respond.
func (r *assessment) unreachableAmong(names []string) (nodes []cluster.NodeID) {
	for _, name := range names {
		if id := cluster.NodeID(name); r.nodes[id].Err != nil {
			nodes = append(nodes, id)
		}
	}
	return nodes
}

// givenUpNodes returns the nodes that a recovery has given up, unless they are known to have rejoined, sorted.
func (c *Coordinator) givenUpNodes(r *assessment) (names []string) {
	if c.Controller.AwaitsSecondRecovery() { // it keeps all nodes out
		return nil
	}
	for id, n := range r.nodes {
		if n.Suspended || n.Err != nil && c.Controller.CheckQuarantine(id) != nil {
			names = append(names, string(id))
		}
	}
	slices.Sort(names)
	return names
}

// respondingNodes returns the survivors, sorted.
func (r *assessment) respondingNodes() (names []string) {
	for id, n := range r.nodes {
		if n.Err == nil {
			names = append(names, string(id))
		}
	}
	slices.Sort(names)
	return names
}

// keepLostOut prepares the recovery of the next group.
func (c *Coordinator) keepLostOut(ctx context.Context, r *assessment, next cluster.GroupID, bans nodeBans) error {
	if next != cluster.SystemGroup {
		return c.banNodes(ctx, r, bans)
	}
	for _, id := range bans.nodes {
		r.nodeBans = append(r.nodeBans, lineage.NodeBan{Era: bans.era, Nonce: bans.nonce, Node: id}.ID())
	}
	return nil
}

// banNodes ensures that the system group has recorded the bans.
func (c *Coordinator) banNodes(ctx context.Context, r *assessment, bans nodeBans) error {
	for {
		err := c.Controller.BanNodes(ctx, bans.nodes, bans.era, bans.nonce)
		if err == nil {
			*r.evidence = r.evidence.Join(c.Controller.Memory()) // ranges leap within the era that this may have begun
			return nil
		}
		if !retry.Sleep(ctx, 200*time.Millisecond) {
			return errs.Newf(errs.Unavailable, "recover", "", "the lost nodes could not be recorded (%v). Keep them shut down, and repeat the command", err)
		}
	}
}

// unrecovered returns the ranges of a plan that the survivors cannot continue. It includes the system group until that
// has continued, because only then are all ranges known.
func unrecovered(plan status.RecoverPlan) (ranges []uint64) {
	for _, g := range plan.Groups {
		if g.ID == uint64(cluster.SystemGroup) || g.Refused != "" {
			ranges = append(ranges, g.ID)
		}
	}
	return ranges
}

// stoppedCopy names a drive whose replica of a group may run again after a restart, or returns "".
func (r *assessment) stoppedCopy(id cluster.GroupID) string {
	for _, n := range r.nodes {
		for _, g := range n.Groups {
			for _, rep := range g.Replicas {
				if g.Group == id && rep.State == multiraft.ReplicaFailed && !rep.Drive.IsZero() && !slices.Contains(r.t.Groups[id].Out, rep.ID) {
					return r.driveName(rep.Drive)
				}
			}
		}
	}
	return ""
}

// mustRecordRefusal reports whether a refusal ends a recovery that has changed something, and the operator has named
// all that is lost.
func (c *Coordinator) mustRecordRefusal(r *assessment, plan status.RecoverPlan, lost []string) bool {
	resumed := c.Controller.HasProvisionalRecovery() && plan.Next() == nil && !slices.Contains(unrecovered(plan), uint64(cluster.SystemGroup))
	return (r.begun || resumed) && (r.unplaced || len(r.checkLostNames(plan.Lost, lost, false)) == 0)
}

// recordRecovery makes the survivors give up their missing drives, and tells them which ranges lost nodes and drives
// may bring back. last is what this call has recorded before, or nil.
//
// It must precede the recovery of each group: if the record named a recovered range, an old majority could replace that
// range and its new writes. A call that continues no group only completes a provisional record, because each
// record gives up drives.
func (c *Coordinator) recordRecovery(ctx context.Context, r *assessment, plan status.RecoverPlan, last *nodepb.RecoveryStep) (*nodepb.RecoveryStep, error) {
	step := &nodepb.RecoveryStep{Begin: true, Survivors: r.respondingNodes(), Unrecovered: unrecovered(plan), Eras: map[uint64]uint64{}}
	era := r.evidence.Era
	if c.Controller.AwaitsSecondRecovery() { // the later eras are abandoned
		era = cluster.EraOf(r.t.Version)
	}
	for _, id := range step.Unrecovered {
		step.Eras[id] = uint64(era)
	}
	if last != nil && slices.Equal(last.Unrecovered, step.Unrecovered) {
		return last, nil
	}
	// The empty step finds a node that cannot take part before any other has given up a drive.
	if err := c.recordStep(ctx, r, &nodepb.RecoveryStep{}); err != nil {
		return nil, err
	}
	return step, c.recordStep(ctx, r, step)
}

// recordStep stores a step on all survivors.
func (c *Coordinator) recordStep(ctx context.Context, r *assessment, step *nodepb.RecoveryStep) error {
	var calls errgroup.Group
	for _, node := range r.respondingNodes() {
		calls.Go(func() error {
			switch err := c.Controller.RecordRecovery(ctx, cluster.NodeID(node), step); {
			case rpc.IsUnknownMethod(err):
				return errs.Newf(errs.Conflict, "recover", "", "node %s runs an earlier release, which cannot keep lost nodes out. Restart it with this version of cairn, and repeat the command", node)
			case err != nil:
				return errs.Newf(errs.Conflict, "recover", node, "the recovery cannot be recorded (%v). Correct the cause, and repeat the command", err)
			}
			return nil
		})
	}
	return calls.Wait()
}
