package controller

import (
	"cmp"

	"cairn/storage/topology"
)

// markReady opens the store for requests. A node's copy of the topology may date from two starts ago, so the node is
// not ready until it has the topology that the system group's leader had when it granted the first session.
func (l *lease) markReady() {
	l.mu.Lock()
	defer l.mu.Unlock()
	if v := l.view.Topology().Version; l.cfg.Cluster != nil && (l.firstVersion == 0 || v < l.firstVersion) {
		return // it comes
	}
	if !l.isReady() {
		close(l.ready)
	}
}

// Ready is closed once the store is ready.
func (l *lease) Ready() <-chan struct{} { return l.ready }

func (l *lease) isReady() bool {
	select {
	case <-l.ready:
		return true
	default:
		return false
	}
}

const (
	noLeaderText  = "the metadata has no leader: too few of its copies can be reached"
	noContactText = "no contact with the leader of the system group: it has no quorum, or is unreachable"
)

// NotReady says for people why the store does not serve reads and writes now; empty if it does.
func (l *lease) NotReady() string {
	if l.cfg.Cluster != nil {
		return l.notReadyNode()
	}
	if !l.isReady() {
		return "the store is starting"
	}
	if why := l.cfg.Groups.WritesHeld(); why != "" {
		return why
	}
	leads := map[topology.GroupID]bool{}
	for _, g := range l.cfg.Groups.Status() {
		leads[g.Group] = g.Leader != ""
	}
	for id := range l.view.Topology().Groups {
		if !leads[id] {
			return noLeaderText
		}
	}
	return ""
}

// notReadyNode implements NotReady for a node of a cluster.
func (l *lease) notReadyNode() string {
	l.mu.Lock()
	refusal := cmp.Or(l.cfg.Groups.WritesHeld(), l.refusal)
	if refusal == noContactText { // the leader's own words say more
		refusal = cmp.Or(l.refusal, refusal)
	}
	l.mu.Unlock()
	switch exclusion := l.view.Topology().Nodes[l.cfg.Node].Exclusion; {
	case refusal != "":
		return refusal
	case exclusion != nil:
		return exclusionText(exclusion)
	case !l.connected():
		return noContactText
	case !l.isReady():
		return "the topology is not known yet"
	}
	for _, g := range l.cfg.Groups.Status() {
		if g.Leader == "" {
			if _, ok := l.view.Topology().Groups[g.Group]; ok && l.view.hasLocalReplica(g.Group) {
				return noLeaderText
			}
		}
	}
	return ""
}
