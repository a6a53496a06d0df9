package controller

import (
	"encoding/json"
	"maps"
	"slices"
	"time"

	"cairn/cluster/controller/generation"
	"cairn/cluster/upgrade"
	"cairn/proto/nodepb"
	"cairn/storage/base/errs"
	"cairn/storage/topology"
)

// Nodes exchange votes, metadata and shards only within a generation. Each announcement carries that of its sender.

// summary is the JSON in an announcement.
type summary struct {
	ID       generation.ID `json:"id"`
	Heard    generation.ID `json:"heard"`
	Stamped  bool          `json:"stamped,omitempty"`  // see generations.stamped
	Choice   bool          `json:"choice,omitempty"`   // it is superseded, and waits for an operator
	Starting bool          `json:"starting,omitempty"` // it has not opened its drives, so the rest means nothing
	Held     bool          `json:"held,omitempty"`     // it commits nothing now
}

// peerGeneration is the last announcement of a node.
type peerGeneration struct {
	summary
	at      time.Time
	givenUp topology.Era // by a release without generations; 0: it was not
	process string       // its incarnation
}

// isOvertakenBy reports whether another announcement was sent later. Requests and responses arrive in any order, but the
// generations of a process only rise, unless it learns that an earlier release has given it up.
func (p peerGeneration) isOvertakenBy(o peerGeneration) bool {
	return p.process == o.process && (o.Heard.After(p.Heard) || (o.ID.After(p.ID) && o.ID != generation.ID{}))
}

// announcement is what the request and the response have in common.
type announcement interface {
	GetHello() *nodepb.Hello
	GetReplicas() []*nodepb.HelloReplica
	GetGeneration() []byte
	GetEra() uint64
	GetQuarantined() bool
}

func (h *histories) summary() []byte {
	g := h.drives.generations
	r := g.Generation()
	data, _ := json.Marshal(summary{ // never fails
		ID: r.ID, Heard: r.Heard, Stamped: g.stamped.Load(), Choice: h.needsChoice.Load(),
		Starting: !h.drives.opened.Load(), Held: h.cfg.Groups.WritesHeld() != "",
	})
	return data
}

func parseSummary(from announcement) (s summary) {
	if data := from.GetGeneration(); len(data) > 0 && json.Unmarshal(data, &s) != nil {
		return summary{Starting: true}
	}
	return s
}

// NoGeneration returns AnnounceRequest.Generation for a process that does not run as its node.
func NoGeneration() []byte { return []byte(`{"starting":true}`) }

// HeardBy returns the latest generation that the sender of an announcement knows.
func HeardBy(resp *nodepb.AnnounceResponse) generation.ID { return parseSummary(resp).Heard }

// meet takes the announcement of another node.
func (h *histories) meet(from announcement) {
	g, id, peer := h.drives.generations, topology.NodeID(
		from.GetHello().GetNode(),
	), peerGeneration{
		summary: parseSummary(from), at: time.Now(),
	}
	if peer.Starting || !h.drives.opened.Load() { // the later of the two nodes announces itself when it has started
		return
	}
	peer.process = string(from.GetHello().GetIncarnation())
	if peer.ID == (generation.ID{}) && !peer.Stamped {
		peer.givenUp = h.givenUpIn(id, topology.Era(from.GetEra()), from.GetReplicas())
	}
	if from.GetQuarantined() {
		h.noteGivenUp(max(topology.Era(from.GetEra()), h.ownEra()+1))
	}
	g.hear(peer.Heard) // before the hold of the start ends
	h.holdMu.Lock()
	peers := maps.Clone(*h.peers.Load())
	before, known := peers[id]
	if (known && !peer.isOvertakenBy(before)) || (!known && len(peers) < peersMax) {
		peers[id] = peer
		h.peers.Store(&peers)
	}
	h.holdMu.Unlock()
	if before.summary != peer.summary || g.unsaved.Load() {
		poke(h.wake)
	}
}

// CheckGeneration returns Unavailable unless a node is in the generation of this one. It is quick enough for every call.
func (h *histories) CheckGeneration(id topology.NodeID) error {
	g := h.drives.generations
	peer, known := (*h.peers.Load())[id]
	own := g.record.Load().ID
	switch {
	case id == h.cfg.Node:
	case own != peer.ID, !known && g.stamped.Load(), own == generation.ID{} && (peer.givenUp != 0 || (!known && h.givenUpIn(id, 0, nil) != 0)):
		return errs.Newf(errs.Unavailable, "member", "", "nodes %s and %s are not known to have followed the same recovery", h.cfg.Node, id)
	}
	return nil
}

// OtherGenerations returns the running nodes of other generations, and whether each waits for an operator.
func (h *histories) OtherGenerations() map[topology.NodeID]bool {
	all := map[topology.NodeID]bool{}
	for id, peer := range *h.peers.Load() {
		if time.Since(peer.at) <= refusalLifetime && h.CheckGeneration(id) != nil {
			all[id] = peer.Choice
		}
	}
	return all
}

// peersIn returns the nodes that are in a generation, the one that was heard last first.
func (h *histories) peersIn(g generation.ID) []topology.NodeID {
	peers := maps.Clone(*h.peers.Load())
	maps.DeleteFunc(peers, func(_ topology.NodeID, p peerGeneration) bool { return p.ID != g || time.Since(p.at) > refusalLifetime })
	return slices.SortedFunc(maps.Keys(peers), func(a, b topology.NodeID) int { return peers[b].at.Compare(peers[a].at) })
}

// nodeBans returns the bans of nodes by releases without generations.
func (h *histories) nodeBans() []topology.ReplicaID {
	if h.drives.generations.Generation().ID != (generation.ID{}) || !h.drives.opened.Load() {
		return nil
	}
	bans := slices.Concat(h.cfg.Groups.Out(topology.SystemGroup), h.drives.generations.earlier.Load().Lost.Bans)
	return slices.DeleteFunc(bans, func(ban topology.ReplicaID) bool { _, era := upgrade.LostIn(ban); return era == 0 })
}

// givenUpIn returns the era in which a release without generations has given up a node, or 0 if the node has reached that.
// Before 0.5.0, only the ban of its replica of the system group shows that.
func (h *histories) givenUpIn(id topology.NodeID, reached topology.Era, replicas []*nodepb.HelloReplica) (missed topology.Era) {
	if h.drives.generations.Generation().ID != (generation.ID{}) {
		return 0
	}
	for _, ban := range h.nodeBans() {
		if node, era := upgrade.LostIn(ban); node == id {
			missed = max(missed, era)
		}
	}
	out := h.cfg.Groups.Out(topology.SystemGroup)
	if slices.ContainsFunc(replicas, func(r *nodepb.HelloReplica) bool { return slices.Contains(out, topology.ReplicaID(r.Id)) }) {
		missed = max(missed, upgrade.RecordedEra(h.view.Topology()))
	}
	if missed <= reached {
		return 0
	}
	return missed
}

// tellsGivenUp returns AnnounceRequest.Quarantined.
func (h *histories) tellsGivenUp(id topology.NodeID) bool { return (*h.peers.Load())[id].givenUp != 0 }

// noteGivenUp stops this node, which a release without generations has given up.
func (h *histories) noteGivenUp(era topology.Era) {
	g := h.drives.generations
	h.mu.Lock()
	r := g.Generation()
	applies := r.ID == generation.ID{} && !g.stamped.Load()
	if applies {
		earlier := *g.earlier.Load()
		earlier.Lost.SuspendedIn = era // for the drives that are away
		g.earlier.Store(&earlier)
		g.record.Store(new(generation.Entered(generation.Generation{ID: generation.Unknown()}).Hear(r.Heard)))
		g.unsaved.Store(true)
	}
	h.mu.Unlock()
	if applies {
		g.onChange()
	}
}

// ownEra returns the era for the announcements of this node.
func (h *histories) ownEra() topology.Era {
	return max(h.drives.generations.earlier.Load().Yielded(), topology.Era(h.driveEra.Load()), upgrade.RecordedEra(h.view.Topology()))
}

// Memory returns the state of the store that this node's drives remember, and the last era that it has heard of.
func (h *histories) Memory() topology.Memory {
	heard := max(upgrade.RecordedEra(h.view.Topology()), h.drives.generations.earlier.Load().Lost.SuspendedIn)
	return h.drives.storedMemory().Join(topology.Memory{Era: heard})
}
