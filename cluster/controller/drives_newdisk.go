package controller

import (
	"path/filepath"
	"slices"

	"cairn/cluster"
	"cairn/storage/drive"
	"cairn/storage/vfsx"
)

// A missing directory usually means a missing disk, so cairn does not create it. But a new disk has no directories
// either, and in a container no operator knows which ones it needs. Two kinds of evidence show that a disk is new:
//
//   - An empty file system is mounted where drives.json has recorded the mount of a drive.
//   - drives.json was lost, and no drive is left on the file system of the data directory. Then the drives that shared a
//     disk with the former data directory belong on the disk of the present one.
//
// Both only provide an empty directory. handleEmpty still decides whether the store can do without the former drive.

// markLostWithDataDir sets slot.lostWithDataDir in a single-node store. t must have the hardware from before this start.
func (ld *localDrives) markLostWithDataDir(state *StartupState, t *cluster.Topology) {
	if ld.cfg.Cluster != nil || slices.ContainsFunc(state.Slots, func(f SlotState) bool {
		return f.Err == nil && f.State == drive.Formatted && !isOnOtherDevice(&ld.cfg, f.Path)
	}) {
		return
	}
	for _, s := range ld.slots {
		if d, ok := ld.recordedDrive(t, s); ok {
			s.lostWithDataDir = !filepath.IsAbs(d.Path) || d.Hardware.Disks.Overlaps(d.Hardware.DataDir)
		}
	}
}

// replacesLostWithDataDir reports whether a slot's drive was lost with the data directory, and its directory is, or
// would be, on the file system of the new one.
func (w *slotWatcher) replacesLostWithDataDir(s *slot, reg *registry) bool {
	known := func(r driveRecord) bool { return r.Path == s.name && (r.MountedAt != "" || r.Mount) }
	if !s.lostWithDataDir || slices.ContainsFunc(reg.Drives, known) || unmountedByFstab(w.cfg.FS, s.Path) != "" {
		return false
	}
	dir := s.Path
	for dir != filepath.Dir(dir) && vfsx.MountOf(w.cfg.FS, dir).Point == "" {
		dir = filepath.Dir(dir)
	}
	return !isOnOtherDevice(&w.cfg, dir)
}

// dirsOnEmptyDisk returns the directories of all slots on the disk of a slot, if that disk is mounted and empty.
func (w *slotWatcher) dirsOnEmptyDisk(s *slot, reg *registry) (dirs []string) {
	i := slices.IndexFunc(reg.Drives, func(r driveRecord) bool { return r.Path == s.name && r.isUsed() })
	if i < 0 || reg.Drives[i].MountedAt == "" {
		return nil
	}
	point := reg.Drives[i].MountedAt
	if why, _ := reg.Drives[i].unmounted(&w.cfg, point); why != "" {
		return nil
	}
	names, err := w.cfg.FS.List(point)
	if err != nil || slices.ContainsFunc(names, func(name string) bool { return name != "lost+found" }) {
		return nil
	}
	for _, r := range reg.Drives {
		if path := w.cfg.slotPath(r.Path); r.isUsed() && r.MountedAt == point && isBelow(path, point) {
			dirs = append(dirs, path)
		}
	}
	return dirs
}

// createDirsOnNewDisk creates the missing directory of a recorded drive if its disk is new, and reports whether it has.
// Without the permission, the operator creates it, as the status advises.
func (w *slotWatcher) createDirsOnNewDisk(s *slot, reg *registry) bool {
	dirs := w.dirsOnEmptyDisk(s, reg)
	if w.replacesLostWithDataDir(s, reg) {
		dirs = []string{s.Path}
	}
	for _, dir := range dirs {
		if err := vfsx.MakeDir(w.cfg.FS, dir); err != nil {
			return false
		}
		w.log.Info("created drive directory on new disk", "path", dir)
	}
	return len(dirs) > 0
}
