package balancer

import (
	"context"
	"maps"
	"slices"
	"sync"
	"time"

	"cairn/cluster/plan"
	"cairn/cluster/raft/multiraft"
	"cairn/proto/nodepb"
	"cairn/storage/topology"
)

const (
	requestsMin  = 64        // fewer say nothing about where the clients are
	requestsKept = 256       // beyond this number, earlier requests fade ...
	fade         = 0.9       // ... by this factor in each period with new ones
	clientsGone  = time.Hour // without a request, after which distance no longer matters for a range

	surveysKept     = 4           // the shortest round trip among them counts, because queues come and go
	idleSurveyEvery = time.Minute // with requests, each period has a survey
	surveyNodesMax  = 16          // in a larger cluster, one node represents its zone

	// passCooldown is how long a node keeps a group that it has already passed on once. A leader's own traffic can
	// lengthen its round trips, and then any other node looks better.
	passCooldown = 15 * time.Minute
)

// trips contains the round trips from one node to the others.
type trips = map[topology.NodeID]time.Duration

// survey contains the trips of this node and, if some node is far, those of the voters of the groups that it leads.
type survey map[topology.NodeID]trips

// addRequests returns the demand after another period.
func addRequests(old requestMix, p *period, self topology.NodeID) requestMix {
	writes := float64(p.writes.count.Load())
	local, keep := writes+float64(p.reads.count.Load()), 1.0
	if old.Requests > requestsKept {
		keep = fade
	}
	d := requestMix{From: map[topology.NodeID]float64{}, Requests: keep*old.Requests + local, Writes: keep*old.Writes + writes}
	for n, requests := range old.From {
		d.From[n] = keep * requests
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	for n, requests := range p.forwarded {
		d.From[n] += requests
		local -= requests
	}
	d.From[self] += max(local, 0)
	return d
}

// ownTrips returns the round trips from this node to the nodes that are up.
func (b *Balancer) ownTrips(t *topology.Topology) trips {
	out, byZone := trips{b.cfg.Self: 0}, map[topology.Zone]time.Duration{}
	for _, n := range t.SortedNodes() {
		if n.ID == b.cfg.Self || n.State != topology.NodeActive {
			continue
		}
		trip, ok := byZone[n.Zone]
		if !ok || len(t.Nodes) <= surveyNodesMax {
			trip, ok = b.cfg.RoundTrip(n.ID)
		}
		if ok {
			out[n.ID], byZone[n.Zone] = trip, trip
		}
	}
	return out
}

// takeSurvey measures the distances that matter for the groups that are led here, if that is due.
func (b *Balancer) takeSurvey(ctx context.Context, t *topology.Topology, groups []multiraft.GroupStatus) {
	voters, due := map[topology.NodeID]bool{}, time.Since(b.surveyed) >= idleSurveyEvery
	for _, g := range groups {
		if !g.Local {
			continue
		}
		writes, reads := b.Rates(g.Group)
		due = due || writes+reads > 0
		for _, n := range voterNodes(t, g.Group) {
			voters[n] = true
		}
	}
	if len(voters) == 0 || b.cfg.RoundTrip == nil {
		b.mu.Lock()
		defer b.mu.Unlock()
		b.mu.surveys, b.surveyed = nil, time.Time{}
		return
	}
	if !due {
		return
	}
	b.surveyed = time.Now()
	ctx, cancel := context.WithTimeout(ctx, reportTimeout)
	defer cancel()
	own := b.ownTrips(t)
	s, far := survey{b.cfg.Self: own}, slices.Max(slices.Collect(maps.Values(own))) > near
	var wg sync.WaitGroup
	for n := range own {
		if far && voters[n] && n != b.cfg.Self {
			row := trips{}
			s[n] = row
			wg.Go(func() { b.fetchTrips(ctx, n, row) })
		}
	}
	wg.Wait()
	b.mu.Lock()
	defer b.mu.Unlock()
	b.mu.surveys = append(b.mu.surveys[max(0, len(b.mu.surveys)+1-surveysKept):], s)
	maps.DeleteFunc(b.mu.passed, func(_ topology.GroupID, p pass) bool { return time.Since(p.at) >= passCooldown })
}

// fetchTrips asks a node for its round trips. One that does not respond has none, and so gets no leader.
func (b *Balancer) fetchTrips(ctx context.Context, node topology.NodeID, into trips) {
	peer, err := b.cfg.Peer(node)
	if err != nil {
		return
	}
	report, _ := peer.Report(ctx, &nodepb.LoadRequest{RoundTrips: true})
	for n, ns := range report.GetRoundTripsNs() {
		into[topology.NodeID(n)] = time.Duration(ns)
	}
}

// tripsOf returns the shortest recent round trips from a node to those that it has reached in the last survey.
func (b *Balancer) tripsOf(node topology.NodeID) trips {
	b.mu.Lock()
	defer b.mu.Unlock()
	if len(b.mu.surveys) == 0 {
		return nil
	}
	out := maps.Clone(b.mu.surveys[len(b.mu.surveys)-1][node])
	for _, s := range b.mu.surveys {
		for n, trip := range s[node] {
			if trip < out[n] {
				out[n] = trip
			}
		}
	}
	return out
}

func voterNodes(t *topology.Topology, g topology.GroupID) (nodes []topology.NodeID) {
	for _, r := range t.Groups[g].Replicas {
		if r.Voter {
			nodes = append(nodes, t.Drives[r.Drive].Node)
		}
	}
	return nodes
}

// ranking compares the nodes as leaders of a group that is led here.
type ranking struct {
	own    trips
	delays map[topology.NodeID]time.Duration // of the nodes that may lead; empty if the clients are unknown
	best   topology.NodeID
}

func (b *Balancer) rank(t *topology.Topology, g topology.GroupID) ranking {
	r := ranking{own: b.tripsOf(b.cfg.Self), delays: map[topology.NodeID]time.Duration{}}
	var demand requestMix
	switch m := b.measurementOf(g); {
	case g == topology.SystemGroup: // all nodes use it alike
		demand = requestMix{From: map[topology.NodeID]float64{}, Requests: float64(len(r.own)), Writes: float64(len(r.own))}
		for n := range r.own {
			demand.From[n] = 1
		}
	case m != nil && m.demand.Requests >= requestsMin:
		demand = m.demand
	default:
		return r
	}
	fit := slices.DeleteFunc(slices.Clone(t.Groups[g].Replicas),
		func(m topology.Replica) bool { return !m.Voter || m.Lost || !b.cfg.Placer.MayLead(m.Drive) })
	voters := voterNodes(t, g)
	for _, m := range plan.FastLeaders(t.Drives, fit) {
		n := t.Drives[m.Drive].Node
		if delay, ok := demand.Delay(b.tripsOf(n), voters); ok {
			if r.delays[n] = delay; r.best == "" || delay < r.delays[r.best] {
				r.best = n
			}
		}
	}
	return r
}

// allows reports whether the group may move to a node. Without a delay to compare, it stays in the same place.
func (r *ranking) allows(n topology.NodeID) bool {
	if delay, ok := r.delays[n]; ok {
		return mayGetLeader(delay, r.delays[r.best])
	}
	trip, ok := r.own[n]
	return ok && trip <= near
}

// distant returns the nodes to which load must not move a range that is led here.
func (b *Balancer) distant(t *topology.Topology, g topology.GroupID) (nodes []string) {
	r := b.rank(t, g)
	for n := range r.own {
		if !r.allows(n) {
			nodes = append(nodes, string(n))
		}
	}
	return nodes
}

// pass is a decision to hand a group to a nearer node.
type pass struct {
	term uint64
	at   time.Time
}

// ChooseLeader returns the node that should lead a group whose leader is here, in the given term, and fit to stay.
// Distance comes first, then load. If neither objects, it is home, which spreads the leaders evenly.
func (b *Balancer) ChooseLeader(g topology.GroupID, term uint64, home topology.NodeID) topology.NodeID {
	t, self, m := b.cfg.Placer.Topology(), b.cfg.Self, b.measurementOf(g)
	if b.Places(g) {
		home = self
	}
	if b.cfg.RoundTrip == nil || (m != nil && time.Since(m.askedAt) >= clientsGone) {
		return home
	}
	r := b.rank(t, g)
	if mustPassLeader(r.delays[self], r.delays[r.best]) {
		b.mu.Lock()
		defer b.mu.Unlock()
		if last, ok := b.mu.passed[g]; ok && last.term != term {
			return self
		}
		b.mu.passed[g] = pass{term, time.Now()}
		return r.best
	}
	if r.allows(home) {
		return home
	}
	return self
}
