package metarpc

import (
	"context"
	"slices"
	"time"

	"google.golang.org/grpc"

	"cairn/proto/nodepb"
	"cairn/storage/topology"
)

// askedMax is the maximum number of nodes that are asked for a leader, unless more nodes have voters.
const askedMax = 5

// search asks the nodes with replicas of the group, all at the same time, for its leader. The first node that reports
// that it leads is the result. Otherwise, it is a node that others name, unless that node did not respond to recent
// calls. If the topology does not know the group yet (a range that a split just created), or the replica that leads it,
// search asks all other nodes. It runs in the caller's goroutine; other callers wait for p.
func (r *Router) search(ctx context.Context, g topology.GroupID, l *leader, p *probe) {
	members, voters := r.members(g)
	members = members[:min(len(members), max(voters, askedMax))] // any of them knows the leader
	node, unresolved := r.askAll(ctx, g, members)
	if node == "" && (unresolved || len(r.cfg.Topology().Groups[g].Replicas) == 0) {
		node, _ = r.askAll(ctx, g, r.strangers(members))
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	p.over, p.node, p.ended, p.gaveUp = true, node, time.Now(), node == "" && ctx.Err() != nil
	if l.node == "" {
		l.node = node
	}
	if p.gaveUp && l.probe == p {
		l.probe = nil // callers that wait start over
	}
	close(p.done)
}

type probeAnswer struct {
	from topology.NodeID
	ans  *nodepb.LeaderAnswer
}

// askAll asks nodes for the leader. unresolved: one of them named a replica whose node is not known.
func (r *Router) askAll(ctx context.Context, g topology.GroupID, nodes []topology.NodeID) (leads topology.NodeID, unresolved bool) {
	ctx, cancel := context.WithTimeout(ctx, r.cfg.ProbeTimeout)
	defer cancel()
	answers := make(chan probeAnswer)
	asked := 0
	for _, n := range nodes {
		cc, err := r.cfg.Conn(n)
		if err != nil {
			continue
		}
		asked++
		go r.ask(ctx, n, cc, g, answers)
	}
	var named, found topology.NodeID
	var late <-chan time.Time
	half := (asked + 1) / 2
	for asked > 0 { // waits for all of them: cancel makes them quick
		select {
		case a := <-answers:
			asked--
			if a.ans == nil || found != "" {
				continue
			}
			if a.ans.Here {
				found = a.from
				cancel()
				continue
			}
			node, known := r.namedBy(g, a.ans)
			if node != "" {
				named = node
			}
			unresolved = unresolved || !known
			if half--; half == 0 {
				timer := time.NewTimer(lateAnswers)
				defer timer.Stop()
				late = timer.C
			}
		case <-late:
			cancel()
		}
	}
	if found != "" {
		return found, false
	}
	return named, unresolved
}

// namedBy returns the leader that another node named, or an empty name if there is none that can be trusted. known is
// false if the node of the named replica is not known.
func (r *Router) namedBy(g topology.GroupID, ans *nodepb.LeaderAnswer) (node topology.NodeID, known bool) {
	if ans.Replica == "" {
		return "", true
	}
	node = topology.NodeID(ans.Node)
	if node == "" {
		node, _ = nodeOf(r.cfg.Topology(), r.cfg.Resolve, g, topology.ReplicaID(ans.Replica))
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	if node == "" {
		return "", false
	}
	if node == r.cfg.Self || r.suspectLocked(node) {
		return "", true
	}
	return node, true
}

// lateAnswers is how long the second half of the nodes has to respond after the first half did.
const lateAnswers = 50 * time.Millisecond

func (r *Router) ask(ctx context.Context, n topology.NodeID, cc grpc.ClientConnInterface, g topology.GroupID, out chan<- probeAnswer) {
	ans, err := nodepb.NewMetaClient(cc).Leader(ctx, &nodepb.LeaderRequest{Group: uint64(g)})
	if err != nil {
		ans = nil
	}
	out <- probeAnswer{n, ans}
}

// strangersMax is the maximum number of nodes that are asked for a group although they may know nothing about it.
const strangersMax = 64

// strangers returns other nodes that are up, those in this zone first.
func (r *Router) strangers(except []topology.NodeID) []topology.NodeID {
	t := r.cfg.Topology()
	zone := t.Nodes[r.cfg.Self].Zone
	var near, far []topology.NodeID
	for _, n := range t.SortedNodes() {
		switch {
		case n.ID == r.cfg.Self || n.State != topology.NodeActive || slices.Contains(except, n.ID):
		case n.Zone == zone:
			near = append(near, n.ID)
		default:
			far = append(far, n.ID)
		}
	}
	all := append(near, far...)
	return all[:min(len(all), strangersMax)]
}

// members returns the other nodes with replicas of the group. Those with a voter come first, and the nearest ones first
// in each part. voters is the number of nodes with a voter.
func (r *Router) members(g topology.GroupID) (nodes []topology.NodeID, voters int) {
	t := r.cfg.Topology()
	zone := t.Nodes[r.cfg.Self].Zone
	type member struct {
		node topology.NodeID
		rank int
	}
	var all []member
	for _, rep := range t.Groups[g].Replicas {
		n, ok := nodeOf(t, r.cfg.Resolve, g, rep.ID)
		if !ok || n == r.cfg.Self {
			continue
		}
		m := member{node: n}
		if !rep.Voter {
			m.rank = 2
		}
		if t.Drives[rep.Drive].Zone != zone {
			m.rank++
		}
		if i := slices.IndexFunc(all, func(o member) bool { return o.node == n }); i >= 0 {
			all[i].rank = min(all[i].rank, m.rank)
		} else {
			all = append(all, m)
		}
	}
	slices.SortStableFunc(all, func(a, b member) int { return a.rank - b.rank })
	for _, m := range all {
		if nodes = append(nodes, m.node); m.rank < 2 {
			voters++
		}
	}
	return nodes, voters
}
