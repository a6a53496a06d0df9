package controller

import (
	"maps"
	"slices"
	"sync"
	"time"

	"cairn/proto/nodepb"
	"cairn/storage/topology"
)

const (
	peersMax    = 1024 // nodes that are remembered in addition to the topology
	replicasMax = 4096 // maximum number of accepted replicas of one node
	callTimeout = time.Second
)

// peerTable contains what other nodes have reported directly, without a quorum: their addresses and their replicas
// (design rule 4).
type peerTable struct {
	mu       sync.Mutex
	nodes    map[topology.NodeID]*peer
	replicas map[topology.ReplicaID]topology.NodeID
	leader   topology.NodeID // reported leader of the system group
}

type peer struct {
	addresses []string // as reported by the node itself
	indirect  []string // as reported by other nodes
}

func (p *peerTable) node(id topology.NodeID) *peer {
	n := p.nodes[id]
	if n == nil {
		n = &peer{}
		if len(p.nodes) < peersMax {
			p.nodes[id] = n
		}
	}
	return n
}

// addSaved stores addresses from a file.
func (p *peerTable) addSaved(addrs map[topology.NodeID][]string) {
	p.mu.Lock()
	defer p.mu.Unlock()
	for id, a := range addrs {
		p.node(id).indirect = a
	}
}

// addDirect stores a node's report about itself.
func (p *peerTable) addDirect(h *nodepb.Hello, replicas []*nodepb.HelloReplica) {
	p.mu.Lock()
	defer p.mu.Unlock()
	id := topology.NodeID(h.Node)
	n := p.node(id)
	n.addresses = slices.Clone(h.Addresses)
	maps.DeleteFunc(p.replicas, func(_ topology.ReplicaID, n topology.NodeID) bool { return n == id })
	for i, r := range replicas {
		if i < replicasMax {
			p.replicas[topology.ReplicaID(r.Id)] = id
		}
	}
}

// addIndirect stores a node's report about other nodes. A node's report about itself takes precedence.
func (p *peerTable) addIndirect(known []*nodepb.Hello, leader string) {
	p.mu.Lock()
	defer p.mu.Unlock()
	for _, h := range known {
		if len(h.Addresses) > 0 {
			p.node(topology.NodeID(h.Node)).indirect = slices.Clone(h.Addresses)
		}
	}
	if leader != "" {
		p.leader = topology.NodeID(leader)
	}
}

func (p *peerTable) setLeader(leader topology.NodeID) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.leader = leader
}

// Addresses returns the addresses at which a node may be reached, best first: the recorded ones, those reported by the
// node itself, and those reported by others. They may change at run time. The node's own report is not the first,
// because a second process may use its name.
func (cv *clusterView) Addresses(id topology.NodeID) []string {
	var out []string
	add := func(addrs []string) {
		for _, a := range addrs {
			if !slices.Contains(out, a) {
				out = append(out, a)
			}
		}
	}
	if id == cv.cfg.Node && cv.cfg.Cluster != nil {
		add(cv.cfg.Cluster.Advertise)
	}
	add(cv.Topology().Nodes[id].Addresses)
	cv.peers.mu.Lock()
	defer cv.peers.mu.Unlock()
	if n := cv.peers.nodes[id]; n != nil {
		add(n.addresses)
		add(n.indirect)
	}
	if cv.cfg.Cluster != nil {
		add(cv.cfg.Cluster.Peers) // if another node responds there, its certificate shows it
	}
	return out
}

// Resolve returns the node of a replica, as recorded or otherwise as reported by the nodes themselves.
func (cv *clusterView) Resolve(g topology.GroupID, id topology.ReplicaID) (topology.NodeID, bool) {
	t := cv.Topology()
	for _, r := range t.Groups[g].Replicas {
		if r.ID == id {
			if d, ok := t.Drives[r.Drive]; ok {
				return d.Node, true
			}
		}
	}
	cv.peers.mu.Lock()
	defer cv.peers.mu.Unlock()
	n, ok := cv.peers.replicas[id]
	return n, ok
}

// OtherNodes returns the known nodes except this one: those of the topology, and those that an outdated or missing
// topology lacks, but node.json or an announcement has named.
func (cv *clusterView) OtherNodes() []topology.NodeID {
	set := map[topology.NodeID]bool{}
	for _, n := range cv.Topology().SortedNodes() {
		set[n.ID] = true
	}
	cv.peers.mu.Lock()
	for id := range cv.peers.nodes {
		if n, ok := cv.Topology().Nodes[id]; !ok || n.State != topology.NodeRemoved {
			set[id] = true
		}
	}
	cv.peers.mu.Unlock()
	delete(set, cv.cfg.Node)
	return slices.Sorted(maps.Keys(set))
}

// systemLeader returns the node that leads the system group, as far as this node knows, or "" if there is none.
func (cv *clusterView) systemLeader() topology.NodeID {
	if l, ok := cv.cfg.Groups.LeaderOf(topology.SystemGroup); ok {
		if n, ok := cv.Resolve(topology.SystemGroup, l); ok {
			return n
		}
		for _, st := range cv.cfg.Groups.Status() {
			if st.Group == topology.SystemGroup && st.Local {
				return cv.cfg.Node // at startup, before the topology is known
			}
		}
	}
	cv.peers.mu.Lock()
	defer cv.peers.mu.Unlock()
	return cv.peers.leader
}

// leadsSystem reports whether this node leads the system group, and in which term.
func (cv *clusterView) leadsSystem() (term uint64, ok bool) {
	if cv.systemLeader() != cv.cfg.Node {
		return 0, false
	}
	return cv.cfg.Groups.Leads(topology.SystemGroup)
}

// LeadsSystem reports whether this node leads the system group.
func (cv *clusterView) LeadsSystem() bool {
	_, leads := cv.leadsSystem()
	return leads
}
