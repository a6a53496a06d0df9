package controller

import (
	"path/filepath"
	"slices"
	"sync/atomic"

	"cairn/cluster"
	"cairn/cluster/lineage"
	"cairn/storage/errs"
)

// suspension keeps lost nodes from forming their former majority, without costing them their replicas. Survivors and
// lost nodes announce its bans from their data directories, because no drive with them may be left.
type suspension struct {
	*env
	secondRecovery
	view *clusterView

	entered  atomic.Uint64             // the last cluster.Era to which this process has yielded, or that its drives know
	lost     atomic.Pointer[lostNodes] // may be nil; kept in drives.json
	restored []cluster.ReplicaID       // bans of the nodes that the last restore here has given up; set by load
}

// load reads the data directory, before any drive is opened.
func (s *suspension) load(state *StartupState) error {
	var last *recoveryRecord
	if reg := state.registry; reg != nil {
		s.lost.Store(&reg.LostNodes)
		if last = reg.Recovery; last != nil { // before format 3, its drives know no era
			s.entered.Store(last.Yielded)
		}
	}
	var marker restoreMarker
	if _, err := readJSON(s.cfg.FS, filepath.Join(s.cfg.DataDir, restoreName), &marker); err != nil {
		return err
	}
	for _, id := range marker.Lost {
		s.restored = append(s.restored, lineage.NodeBan{Era: cluster.Era(marker.Era), Nonce: marker.Era, Node: id}.ID())
	}
	return s.findMarker(&s.cfg, state, last)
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

func (s *suspension) isActive() bool {
	return s.holdsForRecovery() || s.hasMissed(s.lostNodes().SuspendedIn)
}

// announcedBy returns what another node says about lost nodes. system has the bans on its drives.
func (s *suspension) announcedBy(from announcement, system lineage.Copy) lostNodes {
	bans, stored := lineage.OnlyNodeBans(system.Bans), convertAll[cluster.ReplicaID](from.GetNodeBans())
	if lineage.LostNodesOf(stored)[s.cfg.Node] > lineage.LostNodesOf(bans)[s.cfg.Node] && !s.areVoid(cluster.NodeID(from.GetHello().GetNode()), stored) {
		bans = stored
	}
	return lostNodes{bans, lineage.LostNodesOf(bans)[s.cfg.Node]}
}

// areVoid reports whether a recovery here has given up a node together with its stored bans. A restore voids none: no
// node learns its bans, so nothing shows which came first. A needless suspension loses no write, unlike a missed one.
func (s *suspension) areVoid(node cluster.NodeID, stored []cluster.ReplicaID) bool {
	return lineage.MissedOwnBan(node, stored, s.cfg.Groups.Out(cluster.SystemGroup))
}

// followReplicas ends a suspension, and copies the bans from the replicas. Unless the node serves, these may lack some.
func (s *suspension) followReplicas(serves bool) {
	lost, bans := s.lostNodes(), lineage.OnlyNodeBans(s.cfg.Groups.Out(cluster.SystemGroup))
	if serves { // until then, the operator may abandon a restore
		bans = append(bans, s.restored...)
	}
	if lost.SuspendedIn != 0 || len(bans) > len(lost.Bans) || serves && !slices.Equal(bans, lost.Bans) {
		s.lost.Store(&lostNodes{Bans: bans})
	}
}

// CheckNotSuspended returns Conflict while this node knows of a recovery without it, and has not yielded.
func (s *suspension) CheckNotSuspended() error {
	if !s.isActive() || s.AwaitsSecondRecovery() {
		return nil
	}
	return errs.New(errs.Conflict, "recover", "", "this node has not rejoined since the last recovery. Run 'cairn recover' on a node that took part in it. If their metadata is lost, a second recovery can keep the writes on this node, even those since a restore. See \"Lost nodes and drives that return\" in docs/recovery.md")
}
