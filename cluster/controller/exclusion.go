package controller

import (
	"context"
	"fmt"
	"log/slog"
	"maps"
	"slices"
	"sync/atomic"
	"time"

	"cairn/cluster/net/links"
	"cairn/cluster/upgrade"
	"cairn/proto/metapb"
	"cairn/proto/nodepb"
	"cairn/storage/base/errs"
	"cairn/storage/topology"
)

// excluder excludes nodes while this one leads the system group, and hands over groups while it is unreachable itself.
type excluder struct {
	*env
	view   *clusterView
	lease  *lease
	links  *linkWatcher
	grants *sessionTable
	notify func(ctx context.Context, version uint64, but []string) // sessions.notifyAll

	withheld    atomic.Bool // the leader has withheld a session, and has granted none since
	handingOver atomic.Bool // see handOverAll
	outsideAt   time.Time   // see isOutside; guarded by mu

	lossyAt time.Time // when isLossyLeader was last true; only livenessLoop uses it
}

// Excluded reports whether this node knows that it gets no session because of its links.
func (ex *excluder) Excluded() bool {
	return ex.withheld.Load() || ex.view.Topology().Nodes[ex.cfg.Node].Exclusion != nil
}

// exchangeFindings runs on the leader. It stores a node's findings about its links, and returns advice for it.
func (s *sessionTable) exchangeFindings(row *metapb.SysNode, req *nodepb.SessionRequest) links.Advice {
	s.mu.Lock()
	defer s.mu.Unlock()
	if !req.Finalize { // such a request has no findings
		s.links.Add(time.Now(), topology.NodeID(row.Id), linkReportFromWire(req.Links))
	}
	return s.links.Advice(topology.Zone(row.Zone))
}

func exclusionText(e *topology.Exclusion) string {
	return "this node is excluded until its links work again. " + topology.DescribeLinkFaults(e.Faults)
}

// reviewLinks excludes and readmits nodes. The silent ones are about to be recorded as down. It reports whether
// another node should lead the system group.
func (ex *excluder) reviewLinks(ctx context.Context, silent []*metapb.NodeRef) (handOver bool) {
	t, failing := ex.view.Topology(), links.Nodes{}
	for _, n := range silent {
		failing[topology.NodeID(n.Node)] = true
	}
	ex.grants.mu.Lock()
	d, faults := ex.grants.links.Review(time.Now(), t, ex.cfg.Node, failing)
	ex.grants.mu.Unlock()
	if !upgrade.Pending(t) && !maps.Equal(d.Excluded, links.Excluded(t)) && ex.view.isCurrent() {
		if err := ex.recordExclusions(ctx, t, d.Excluded, faults); err != nil && ctx.Err() == nil && !errs.Is(err, errs.Conflict) {
			ex.logOnce("exclusion", slog.LevelWarn, fmt.Sprintf("cannot exclude or readmit nodes: %v", err))
		}
	}
	return d.HandOver
}

// recordExclusions commits a decision, unless the topology has changed since t.
func (ex *excluder) recordExclusions(ctx context.Context, t *topology.Topology, excluded links.Nodes, faults []topology.LinkFault) error {
	op := &metapb.ExcludeNodesOp{IfVersion: t.Version}
	var names []string
	for _, id := range slices.Sorted(maps.Keys(excluded)) {
		node, reasons := &metapb.ExcludedNode{Node: string(id)}, faults
		if e := t.Nodes[id].Exclusion; e != nil {
			reasons = e.Faults
		}
		for _, f := range reasons {
			if f.Touches(id) && len(node.Faults) < topology.ExclusionFaultsMax {
				node.Faults = append(node.Faults, &metapb.SysLinkFault{From: string(f.From), To: string(f.To), State: uint32(f.State)})
			}
		}
		op.Nodes, names = append(op.Nodes, node), append(names, node.Node)
	}
	bounded, cancel := context.WithTimeout(ctx, ex.cfg.Cluster.SessionTimeout)
	defer cancel()
	res, err := ex.view.propose(bounded, &metapb.SysCommand{Op: &metapb.SysCommand_ExcludeNodes{ExcludeNodes: op}})
	if err != nil {
		return err
	}
	before := links.Excluded(t)
	if len(excluded) > len(before) {
		ex.log.Warn("nodes excluded", "nodes", names, "why", topology.DescribeLinkFaults(faults))
		ex.notify(ctx, res.Version, names)
		return nil
	}
	maps.DeleteFunc(before, func(id topology.NodeID, _ bool) bool { return excluded[id] })
	ex.log.Info("nodes readmitted", "nodes", slices.Sorted(maps.Keys(before)))
	return nil
}

// sessionResumed acts on a granted session.
func (ex *excluder) sessionResumed() {
	ex.withheld.Store(false)
	ex.mu.Lock()
	defer ex.mu.Unlock()
	ex.outsideAt = time.Time{}
}

// sessionWithheld acts on the response that this node is excluded. Its last lease ends by itself.
func (ex *excluder) sessionWithheld(resp *nodepb.SessionResponse) {
	ex.withheld.Store(true)
	ex.mu.Lock()
	ex.lease.refusal, ex.outsideAt = resp.Excluded, time.Now()
	ex.mu.Unlock()
	ex.logOnce("session", slog.LevelWarn, resp.Excluded)
	ex.view.observeVersion(resp.Topology)
}
