package controller

import (
	"slices"
	"sync/atomic"

	"cairn/cluster"
	"cairn/cluster/lineage"
)

// suspension keeps lost nodes from forming their former majority, without costing them their replicas. Survivors and
// lost nodes announce its bans from their data directories, because no drive with them may be left.
type suspension struct {
	*env
	view *clusterView

	entered atomic.Uint64             // the last cluster.Era to which this process has yielded, or that its drives know
	lost    atomic.Pointer[lostNodes] // may be nil; kept in drives.json
}

// lostNodes is never changed, only replaced.
type lostNodes struct {
	Bans        []cluster.ReplicaID `json:"bans,omitempty"`         // each is a lineage.NodeBan
	SuspendedIn cluster.Era         `json:"suspended_in,omitempty"` // in which this node was given up, until it has rejoined
}

func (s *suspension) lostNodes() lostNodes {
	if lost := s.lost.Load(); lost != nil {
		return *lost
	}
	return lostNodes{}
}

// hasMissed reports whether the metadata of this node is from before an era.
func (s *suspension) hasMissed(era cluster.Era) bool {
	return era > cluster.Era(s.entered.Load()) && era > recordedEra(s.view.Topology())
}

func (s *suspension) isActive() bool { return s.hasMissed(s.lostNodes().SuspendedIn) }

// announcedBy returns what another node says about lost nodes. system has the bans on its drives.
func (s *suspension) announcedBy(from announcement, system lineage.Copy) lostNodes {
	bans, stored := lineage.OnlyNodeBans(system.Bans), convertAll[cluster.ReplicaID](from.GetNodeBans())
	// The stored bans of a node that a second recovery has given up are void.
	if len(stored) > len(bans) && !lineage.MissedOwnBan(cluster.NodeID(from.GetHello().GetNode()), stored, s.cfg.Groups.Out(cluster.SystemGroup)) {
		bans = stored
	}
	return lostNodes{bans, lineage.LostNodesOf(bans)[s.cfg.Node]}
}

// followReplicas ends a suspension, and copies the bans from the replicas. Unless the node serves, these may lack some.
func (s *suspension) followReplicas(serves bool) {
	lost, bans := s.lostNodes(), lineage.OnlyNodeBans(s.cfg.Groups.Out(cluster.SystemGroup))
	if lost.SuspendedIn != 0 || len(bans) > len(lost.Bans) || serves && !slices.Equal(bans, lost.Bans) {
		s.lost.Store(&lostNodes{Bans: bans})
	}
}
