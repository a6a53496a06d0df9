package controller

import (
	"errors"
	"io/fs"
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
	view *clusterView

	entered  atomic.Uint64             // the last cluster.Era to which this process has yielded, or that its drives know
	lost     atomic.Pointer[lostNodes] // may be nil; kept in drives.json
	again    atomic.Bool               // the data directory had againName at the start, and no recovery has followed
	restored []cluster.ReplicaID       // bans of the nodes that the last restore here has given up; set by load
}

// againName is a file with which an operator abandons the recoveries that have given up this node or its drives. The
// node then serves nothing until it is recovered itself, even if it has a majority.
const againName = "recover.again"

// load reads the data directory, before any drive is opened. reg may be nil.
func (s *suspension) load(reg *registry) error {
	if reg != nil {
		s.lost.Store(&reg.LostNodes)
		if reg.Recovery != nil { // before format 3, its drives know no era
			s.entered.Store(reg.Recovery.Yielded)
		}
	}
	var marker restoreMarker
	if _, err := readJSON(s.cfg.FS, filepath.Join(s.cfg.DataDir, restoreName), &marker); err != nil {
		return err
	}
	for _, id := range marker.Lost {
		s.restored = append(s.restored, lineage.NodeBan{Era: cluster.Era(marker.Era), Node: id}.ID())
	}
	_, err := s.cfg.FS.Stat(filepath.Join(s.cfg.DataDir, againName))
	if s.again.Store(err == nil); errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	return errs.Wrap(errs.DriveFailed, "start", againName, err)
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
	return s.again.Load() || s.hasMissed(s.lostNodes().SuspendedIn)
}

// announcedBy returns what another node says about lost nodes. system has the bans on its drives.
func (s *suspension) announcedBy(from announcement, system lineage.Copy) lostNodes {
	bans, stored := lineage.OnlyNodeBans(system.Bans), convertAll[cluster.ReplicaID](from.GetNodeBans())
	// The stored bans of a node that a second recovery has given up are void.
	if lineage.LostNodesOf(stored)[s.cfg.Node] > lineage.LostNodesOf(bans)[s.cfg.Node] &&
		!lineage.MissedOwnBan(cluster.NodeID(from.GetHello().GetNode()), stored, s.cfg.Groups.Out(cluster.SystemGroup)) {
		bans = stored
	}
	return lostNodes{bans, lineage.LostNodesOf(bans)[s.cfg.Node]}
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
	return errs.New(errs.Conflict, "recover", "", "this node has not rejoined since the last recovery. Run 'cairn recover' on a node that took part in it. If their metadata is lost, see \"Lost nodes and drives that return\" in docs/recovery.md")
}

// AwaitsSecondRecovery reports whether the operator has chosen the metadata of this node over a recovery without it.
func (s *suspension) AwaitsSecondRecovery() bool { return s.again.Load() }

// recordForDrives returns the record that drives must follow when they open, or nil. Before a second recovery, a
// given-up drive opens as it is, and stays given up unless that recovery takes place.
func (s *suspension) recordForDrives(last *recoveryRecord) *recoveryRecord {
	if s.AwaitsSecondRecovery() {
		return nil
	}
	return last
}
