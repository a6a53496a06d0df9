package controller

import (
	"slices"

	"cairn/storage"
	"cairn/storage/base/errs"
	"cairn/storage/topology"
)

// The label topology.MetaLabel is checked here and not by the system group, because replicas of an earlier version
// accept any label, and all replicas must apply a command in the same way.

// checkLabel returns Conflict if a slot must not have its label. hasShards is set if the drive, or the one that it
// replaces, is recorded as a drive for shards.
func checkLabel(s *slot, hasShards bool) error {
	if s.configured == topology.MetaLabel && hasShards {
		return errs.New(errs.Conflict, "drive", s.Path,
			"this drive holds shards, so it cannot get the label meta: remove the label, or retire the drive and add an empty one")
	}
	return nil
}

// checkFirstLabels checks the labels of a new store.
func (ld *localDrives) checkFirstLabels() error {
	if !slices.ContainsFunc(ld.slots, func(s *slot) bool { return s.configured != topology.MetaLabel }) {
		return errs.New(errs.InvalidArgument, "start", "", "all drives have the label meta, so the store could hold no objects: add a drive without it, or join an existing cluster as a witness")
	}
	return nil
}

// checkLabelsAtStart checks the labels against drives.json, so that a wrong one fails the start before anything
// changes.
func (ld *localDrives) checkLabelsAtStart() error {
	reg, _ := readRegistry(ld.cfg.FS, ld.cfg.DataDir) // the start reports errors later
	if reg == nil || len(reg.Drives) == 0 {
		return nil
	}
	for _, s := range ld.slots {
		hasShards := slices.ContainsFunc(reg.Drives, func(r driveRecord) bool {
			return r.Path == s.name && r.State != topology.DriveRemoved && !r.Unrecorded && r.Label != topology.MetaLabel
		})
		if err := checkLabel(s, hasShards); err != nil {
			return err
		}
		if s.configured != topology.MetaLabel && slices.ContainsFunc(reg.Drives, func(r driveRecord) bool {
			return r.Path == s.name && r.State != topology.DriveRemoved && !r.Retired && r.Label == topology.MetaLabel
		}) {
			ld.log.Warn("drive keeps its recorded label meta: add label=meta to its configuration, or, to store shards there, retire the drive and add an empty one",
				"path", s.Path, "configured", s.configured)
		}
	}
	return nil
}

// labelOfDriveLocked returns the label to record for a drive in a slot. A drive keeps the label meta whatever is
// configured: otherwise one start without it would put shards on a witness, which could then not get the label back.
func (ld *localDrives) labelOfDriveLocked(s *slot, id storage.DriveID) topology.Label {
	rec, known := ld.view.Topology().Drives[id]
	if !known && ld.reg.has(id) {
		rec.Label = ld.reg.find(id).Label
	}
	if !rec.HoldsShards() {
		return topology.MetaLabel
	}
	return s.Label
}

// checkSlotLabel checks a label before it is recorded. This covers nodes that join and drives that have moved.
func (ld *localDrives) checkSlotLabel(s *slot) error {
	if s.configured != topology.MetaLabel {
		return nil
	}
	t := ld.view.Topology()
	if t.Version == 0 {
		return errs.New(errs.Unavailable, "drive", s.Path, "the format of the store is not known yet")
	}
	ld.mu.Lock()
	id := s.id
	ld.mu.Unlock()
	return checkLabel(s, slices.ContainsFunc(t.SortedDrives(), func(d topology.Drive) bool {
		return d.HoldsShards() && (d.ID == id || d.Node == ld.cfg.Node && d.Path == s.name)
	}))
}

// detectMedium gives a slot without a configured label that of its disks. It runs whenever a drive is opened, because
// a disk can be mounted late, or be replaced by one of another kind.
func (ld *localDrives) detectMedium(s *slot) {
	id, err := ld.cfg.FS.StatID(s.Path)
	if err != nil || ld.cfg.Medium == nil {
		return // opening the drive reports the error
	}
	medium, disks := ld.cfg.Medium(id.Dev), topology.Disks("")
	if ld.cfg.DisksOf != nil {
		disks = ld.cfg.DisksOf(s.Path)
	}
	ld.mu.Lock()
	defer ld.mu.Unlock()
	s.disks = disks
	if s.medium = medium; s.configured == "" && s.Label != medium {
		s.Label = medium
	}
}
