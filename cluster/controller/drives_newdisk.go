package controller

import (
	"errors"
	"io/fs"
	"path/filepath"
	"slices"
	"strings"

	"cairn/storage/drive"
	"cairn/storage/drive/vfsx"
	"cairn/storage/topology"
)

// A missing directory usually means a missing disk, so cairn does not create it. But a new disk has no directories
// either, and in a container no operator knows which ones it needs. Two kinds of evidence show that a disk is new:
//
//   - An empty file system is mounted where drives.json has recorded the mount of a drive.
//   - drives.json was lost, and so was every drive in the data directory, or on its disk. These drives then belong in the
//     new data directory, or on its disk.
//
// Both only provide an empty directory. handleEmpty still decides whether the store can do without the former drive.

// markLostWithDataDir sets slot.lostWithDataDir in a single-node store. t must have the hardware from before this start.
func (ld *localDrives) markLostWithDataDir(state *StartupState, t *topology.Topology) {
	left := slices.DeleteFunc(slices.Clone(state.Slots), func(f SlotState) bool { return f.Err != nil || f.State != drive.Formatted })
	if ld.cfg.Cluster != nil || ld.cfg.StandsInFor != "" || len(left) == len(state.Slots) {
		return
	}
	leftInside := slices.ContainsFunc(left, func(f SlotState) bool { return isBelow(f.Path, ld.cfg.DataDir) })
	leftOnDisk := slices.ContainsFunc(left, func(f SlotState) bool { return !isOnOtherDevice(&ld.cfg, f.Path) })
	for _, s := range ld.slots {
		d, ok := ld.recordedDrive(t, s)
		if !ok || ld.dataDirMayLackMount(left, d.Hardware.Disks) {
			continue
		}
		s.lostWithDataDir = (!leftInside && !filepath.IsAbs(d.Path)) || (!leftOnDisk && d.Hardware.Disks.Overlaps(d.Hardware.DataDir))
	}
}

// dataDirMayLackMount reports whether a container seems to have got a bare mount point of its host for the data
// directory, in place of the former disks. Its own record is lost, so the drives that are left serve as the pattern.
func (ld *localDrives) dataDirMayLackMount(left []SlotState, former topology.Disks) bool {
	mount := vfsx.MountOf(ld.cfg.FS, ld.cfg.DataDir)
	if mount.Point == "/" || (ld.cfg.DisksOf != nil && ld.cfg.DisksOf(ld.cfg.DataDir).Overlaps(former)) {
		return false
	}
	return slices.ContainsFunc(left, func(f SlotState) bool { return isBareMountPoint(mount.Root, vfsx.MountOf(ld.cfg.FS, f.Path).Root) })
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
	if why, _ := reg.Drives[i].unmounted(&w.cfg, point); why != "" || !w.isEmptyDisk(point) {
		return nil
	}
	for _, r := range reg.Drives {
		if path := w.cfg.slotPath(r.Path); r.isUsed() && r.MountedAt == point && isBelow(path, point) {
			dirs = append(dirs, path)
		}
	}
	return dirs
}

// isEmptyDisk reports whether a file system has nothing but what this process has written since it was mounted. If the
// data directory was on the former disk, the process creates it again.
func (w *slotWatcher) isEmptyDisk(point string) bool {
	_, err := w.cfg.FS.Stat(filepath.Join(w.cfg.DataDir, lockName))
	isNew := errors.Is(err, fs.ErrNotExist) || w.dataDirIsNew.Load()
	isOwn := func(path string) bool {
		if point == w.cfg.DataDir { // only the names tell its records and keys from other files
			name := filepath.Base(path)
			return strings.Contains(name, ".json") || strings.Contains(name, ".key") || name == lockName || name == pidName
		}
		return path == w.cfg.DataDir || isBelow(w.cfg.DataDir, path)
	}
	names, listErr := w.cfg.FS.List(point)
	return listErr == nil && !slices.ContainsFunc(names, func(name string) bool {
		return name != "lost+found" && (!isNew || !isOwn(filepath.Join(point, name)))
	})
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
