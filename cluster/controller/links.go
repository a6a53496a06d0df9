package controller

import (
	"context"
	"maps"
	"slices"
	"sync"
	"time"

	"cairn/cluster/net/links"
	"cairn/proto/nodepb"
	"cairn/storage/base/pulse"
	"cairn/storage/base/worker"
	"cairn/storage/topology"
)

// Network measures the links to other nodes: *rpc.Client.
type Network interface {
	LinkTraffic(topology.NodeID) topology.LinkTraffic
	Probe(context.Context, topology.NodeID) topology.LinkState
	ProbeTransfer(context.Context, topology.NodeID) topology.LinkState
	Ping(context.Context, topology.NodeID) error
	Heard(node topology.NodeID, within time.Duration) bool
}

// linkWatcher runs a links.Monitor for each other node.
type linkWatcher struct {
	*env
	view *clusterView

	peersMu   sync.Mutex
	peers     map[topology.NodeID]*watchedPeer
	advice    links.Advice
	advisedAt time.Time
}

type watchedPeer struct {
	links.Monitor
	incarnation string // findings about an earlier process do not count
}

func (lw *linkWatcher) linkLoop(ctx context.Context) {
	ticker := pulse.NewTicker(links.Tick)
	defer ticker.Stop()
	for ; ; worker.Report(ctx, nil) {
		select {
		case <-ctx.Done():
			return
		case <-ticker.C:
			lw.observe(ctx)
		}
	}
}

func (lw *linkWatcher) observe(ctx context.Context) {
	network, t, now := lw.cfg.Cluster.Network, lw.view.Topology(), time.Now()
	lw.peersMu.Lock()
	defer lw.peersMu.Unlock()
	if now.Sub(lw.advisedAt) > 2*lw.cfg.Cluster.SessionTimeout {
		lw.advice = links.Advice{}
		lw.view.unreachable.Store(nil)
	}
	maps.DeleteFunc(lw.peers, func(id topology.NodeID, p *watchedPeer) bool { return t.Nodes[id].Incarnation != p.incarnation })
	for id, n := range t.Nodes {
		if id == lw.cfg.Node || n.Incarnation == "" { // it was removed, or has never run
			continue
		}
		p := lw.peers[id]
		if p == nil {
			p = &watchedPeer{incarnation: n.Incarnation}
			lw.peers[id] = p
		}
		suspect := n.State == topology.NodeDown || slices.Contains(lw.advice.Suspects, string(id)) ||
			slices.Contains(lw.advice.Suspects, string(lw.cfg.Node))
		switch action := p.Observe(now, network.LinkTraffic(id), suspect, slices.Contains(lw.advice.Busy, string(n.Zone))); action {
		case links.Probe, links.ProbeTransfer:
			probe := network.Probe
			if action == links.ProbeTransfer {
				probe = network.ProbeTransfer
			}
			lw.loops.Go(func() {
				state := probe(ctx, id)
				lw.peersMu.Lock()
				defer lw.peersMu.Unlock()
				p.Record(action, now, time.Now(), state)
			})
		case links.Ping:
			lw.loops.Go(func() { _ = network.Ping(ctx, id) }) // its traffic is the result
		}
	}
}

// findings returns what the leader needs to know. In an idle and healthy cluster, that is nothing.
func (lw *linkWatcher) findings() (out []*nodepb.LinkFinding) {
	lw.peersMu.Lock()
	defer lw.peersMu.Unlock()
	for _, id := range slices.Sorted(maps.Keys(lw.peers)) {
		f := lw.peers[id].Finding(time.Now())
		if f.Reached = f.Reached && !lw.view.isNodeUp(id); f != (links.Finding{}) {
			out = append(out, &nodepb.LinkFinding{Peer: string(id), State: uint32(f.State), Suspected: f.Suspected, Reached: f.Reached, Bytes: f.Bytes})
		}
	}
	return out
}

// losesPackets is links.Monitor.LosesPackets for the link to a node.
func (lw *linkWatcher) losesPackets(id topology.NodeID) bool {
	lw.peersMu.Lock()
	defer lw.peersMu.Unlock()
	p := lw.peers[id]
	return p != nil && p.LosesPackets(time.Now())
}

func linkReportFromWire(findings []*nodepb.LinkFinding) links.Report {
	report := links.Report{}
	for _, f := range findings[:min(len(findings), peersMax)] {
		report[topology.NodeID(f.Peer)] = links.Finding{
			State: topology.LinkState(f.State), Suspected: f.Suspected, Reached: f.Reached, Bytes: f.Bytes,
		}
	}
	return report
}

func (lw *linkWatcher) takeAdvice(resp *nodepb.SessionResponse) {
	lw.peersMu.Lock()
	defer lw.peersMu.Unlock()
	lw.advice, lw.advisedAt = links.Advice{Suspects: resp.Suspects, Busy: resp.BusyZones}, time.Now()
	lw.view.unreachable.Store(&resp.Unreachable)
}

// isUnreachable reports whether a node must lead no group because of its links, although it is not excluded.
func (cv *clusterView) isUnreachable(id topology.NodeID) bool {
	nodes := cv.unreachable.Load()
	return nodes != nil && slices.Contains(*nodes, string(id))
}

// LinkFaults returns the links from this node that fail now, including those to stopped nodes.
func (lw *linkWatcher) LinkFaults() (out []topology.LinkFault) {
	for _, f := range lw.findings() {
		if state := topology.LinkState(f.State); state != topology.LinkWorks {
			out = append(out, topology.LinkFault{From: lw.cfg.Node, To: topology.NodeID(f.Peer), State: state})
		}
	}
	return out
}
