package controller

import (
	"context"
	"slices"
	"sync"
	"time"

	"golang.org/x/sync/errgroup"

	"cairn/cluster"
	"cairn/proto/nodepb"
)

const (
	proofLifetime = 5 * time.Second
	proofReadsMax = 64 // ranges that are read at the same time
	// stalledAfter is how long ranges may elect leaders or be recovered before they count as dependent on lost nodes.
	stalledAfter = 15 * time.Second
)

// proof says which groups have served without the nodes in quarantine.
type proof struct {
	served    []uint64 // sorted
	complete  bool     // they have all keys
	needsLost bool     // neither waiting nor a recovery can bring back the other ranges
	since, at time.Time
}

// termsFor returns what a node in quarantine must give up, or nil if this node cannot tell yet.
func (q *quarantine) termsFor(id cluster.NodeID) *nodepb.Quarantine {
	missed := q.missedEra(id)
	if missed == 0 || q.isForgotten(id) || !q.view.LeadsSystem() || q.recorded().era < missed {
		return nil
	}
	poke(q.asked)
	switch p := q.proof.Load(); {
	case p == nil || time.Since(p.at) > proofLifetime:
	case p.complete:
		return &nodepb.Quarantine{Era: uint64(missed), All: true}
	case p.needsLost && p.at.Sub(p.since) >= stalledAfter:
		return &nodepb.Quarantine{Era: uint64(missed), Groups: p.served}
	}
	return nil
}

// prove reads from each range. The record alone may be older than a split whose child only lost nodes have.
func (q *quarantine) prove(ctx context.Context) {
	began := time.Now()
	t, err := q.view.readTopology(ctx)
	if err != nil { // the node asks again
		return
	}
	p := &proof{served: []uint64{uint64(cluster.SystemGroup)}, complete: true, needsLost: true, since: began}
	var mu sync.Mutex
	var reads errgroup.Group
	reads.SetLimit(proofReadsMax)
	for id, g := range t.Groups {
		if id == cluster.SystemGroup {
			continue
		}
		reads.Go(func() error {
			ctx, cancel := context.WithTimeout(ctx, 2*callTimeout)
			defer cancel()
			bounds, err := q.cfg.Cluster.ReadBounds(ctx, id)
			mu.Lock()
			defer mu.Unlock()
			if p.complete = p.complete && err == nil && bounds == g.Bounds; err == nil {
				p.served = append(p.served, uint64(id))
			} else if len(g.Out) > 0 && !q.hasLostVoter(t, g) { // it was recovered, and waits for another node
				p.needsLost = false
			}
			return nil
		})
	}
	_ = reads.Wait() // no read returns an error
	slices.Sort(p.served)
	p.needsLost = p.needsLost && !p.complete && !q.awaitsNode(t) && !q.cfg.Cluster.CanRecover(ctx)
	if last := q.proof.Load(); last != nil && last.needsLost && began.Sub(last.at) < proofLifetime && slices.Equal(last.served, p.served) {
		p.since = last.since
	}
	p.at = time.Now()
	q.proof.Store(p)
}

// awaitsNode reports whether a node is down that the operator has not given up.
func (q *quarantine) awaitsNode(t *cluster.Topology) bool {
	return slices.ContainsFunc(t.SortedNodes(), func(n cluster.Node) bool {
		return n.State == cluster.NodeDown && !n.Leaving && q.missedEra(n.ID) == 0
	})
}

// hasLostVoter reports whether a node that was given up has a voter of a group that may still act.
func (q *quarantine) hasLostVoter(t *cluster.Topology, g cluster.Group) bool {
	return slices.ContainsFunc(g.Replicas, func(r cluster.Replica) bool {
		return r.Voter && !slices.Contains(g.Out, r.ID) && q.missedEra(t.Drives[r.Drive].Node) != 0
	})
}
