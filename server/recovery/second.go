package recovery

import (
	"context"
	"slices"
	"strings"
	"sync"

	"cairn/cluster"
	"cairn/storage/errs"
)

// A second recovery continues with the metadata of one node that an earlier recovery has given up.

// abandonedErasMax is how many eras a second recovery skips at least. The node may not have heard of those that it
// abandons, and their bans, epochs and IDs are harmless only if they are lower than its own.
const abandonedErasMax = 64

// prepareSecondRecovery returns assessment.blocked, and adjusts its arguments. It does nothing for other recoveries.
func (c *Coordinator) prepareSecondRecovery(ctx context.Context, from *survivors, evidence *cluster.Memory) (map[cluster.GroupID][]string, error) {
	if !c.Controller.AwaitsSecondRecovery() {
		return nil, nil
	}
	r := from.assess(ctx, evidence)
	evidence.Era = (evidence.Era/abandonedErasMax + 2) * abandonedErasMax // the same whether or not it has heard of them
	elsewhere := from.recover                                             // lost nodes can rejoin before the last group has continued
	from.recover = func(ctx context.Context, node cluster.NodeID, g cluster.GroupID, id cluster.ReplicaID, out []cluster.ReplicaID, commands ...[]byte) error {
		if node != c.Self || id == "" {
			return elsewhere(ctx, node, g, id, out, commands...)
		}
		if err := c.Groups.Overrule(g, id, out, commands...); err != nil || g != cluster.SystemGroup {
			return err
		}
		c.Controller.Resume()
		return nil
	}
	err := r.blockAllGroups(c.runningNodes(ctx))
	return r.blocked, err
}

// runningNodes returns the other nodes that respond, sorted. An assessment misses them, because they are in quarantine.
func (c *Coordinator) runningNodes(ctx context.Context) []string {
	ctx, cancel := context.WithTimeout(ctx, replicaStateTimeout)
	defer cancel()
	nodes := c.Controller.OtherNodes()
	names := make([]string, len(nodes))
	var wg sync.WaitGroup
	for i, id := range nodes {
		wg.Go(func() {
			if c.Peers.Ping(ctx, id) == nil {
				names[i] = string(id)
			}
		})
	}
	wg.Wait()
	return slices.DeleteFunc(names, func(name string) bool { return name == "" })
}

// blockAllGroups puts each group into the plan, because even one with a majority lacks the abandoned changes. Errors:
// Conflict.
func (r *assessment) blockAllGroups(running []string) error {
	if len(running) > 0 {
		return errs.Newf(errs.Conflict, "recover", "", "a second recovery needs this node alone. If the store works, delete recover.again and restart this node. Otherwise, choose the node as described under \"Lost nodes and drives that return\" in docs/recovery.md, because the wrong one loses writes. To continue here, stop %s, and repeat the command", strings.Join(running, ", "))
	}
	r.second, r.blocked = true, map[cluster.GroupID][]string{}
	for _, id := range r.groups() {
		r.blocked[id] = []string{}
	}
	return nil
}
