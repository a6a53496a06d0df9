package controller

import (
	"errors"
	"io/fs"
	"path/filepath"
	"slices"
	"syscall"

	"cairn/cluster/situation"
	"cairn/storage/drive"
	"cairn/storage/vfsx"
)

// The drives of a single-node store can restore its data directory. So if that is read-only, dead or unmounted at a
// start, a directory on a working drive stands in for it, and the start continues as after the loss of the data
// directory. Each drive records the data directory and its mount point, so a mistyped path gets no stand-in. The locks
// of the drives keep a second server out.

// StandInName is the directory on a drive that stands in for the data directory.
const StandInName = "stand-in"

// StandIn is a directory that takes the place of an unusable data directory.
type StandIn struct {
	Dir   string // "": there is none
	For   string // the data directory, absolute
	Why   string // that is unusable
	mount string // where its file system belongs
}

// FindStandIn returns a stand-in if the data directory needs one, and one of the drives in dirs can have it.
func FindStandIn(fsys vfsx.FS, dataDir string, dirs []string) StandIn {
	if names, _ := fsys.List(dataDir); hasOwnFiles(names) && dataDirProblem(fsys, dataDir, "") == "" {
		return StandIn{} // without a look at the drives, which may be asleep
	}
	fsys = vfsx.WithTimeouts(fsys, dirs)
	var found StandIn
	for _, dir := range dirs {
		id, err := drive.ReadIdentity(fsys, dir)
		if err != nil || id.DataDir != dataDir {
			continue
		}
		s := StandIn{Dir: filepath.Join(dir, StandInName), For: dataDir, mount: id.DataDirMount}
		if s.Why = dataDirProblem(fsys, dataDir, s.mount); s.Why == "" {
			continue
		}
		lock, err := fsys.Lock(filepath.Join(dir, lockName))
		if err != nil && vfsx.IsLockHeld(err) {
			return StandIn{} // a server runs, and must not find keys on its drive
		}
		if err != nil || errors.Join(probe(fsys, dir), lock.Close()) != nil {
			continue
		}
		if _, err := fsys.Stat(filepath.Join(s.Dir, lockName)); err == nil { // an earlier start has used it
			return s
		}
		if found.Dir == "" {
			found = s
		}
	}
	return found
}

// IsNeedless reports whether there is a stand-in, although the data directory is usable by now.
func (s StandIn) IsNeedless(fsys vfsx.FS) bool {
	return s.Dir != "" && dataDirProblem(fsys, s.For, s.mount) == ""
}

// hasOwnFiles reports whether a server has used a directory, or an operator has restored the keys there.
func hasOwnFiles(names []string) bool {
	return slices.ContainsFunc(names, func(name string) bool { return name == registryName || filepath.Ext(name) == ".key" })
}

// dataDirProblem returns why the disk of a data directory is unusable, or "". The start reports all other problems.
func dataDirProblem(fsys vfsx.FS, dir, mount string) string {
	names, err := fsys.List(dir)
	if errors.Is(err, fs.ErrPermission) || slices.Contains(names, restoreName) {
		return "" // the wrong user, or an interrupted restore, which a stand-in would hide
	}
	if why := unmountedAt(fsys, mount); why != "" && !hasOwnFiles(names) {
		return why
	}
	if errors.Is(err, fs.ErrNotExist) {
		err = vfsx.MakeDir(fsys, dir)
	}
	if err == nil {
		err = probe(fsys, dir)
	}
	switch {
	case err == nil, errors.Is(err, fs.ErrNotExist), vfsx.IsNoSpace(err), vfsx.IsShortage(err):
		return ""
	case errors.Is(err, syscall.EROFS):
		return "its file system is read-only"
	case errors.Is(err, fs.ErrPermission) && hasOwnFiles(names):
		return ""
	}
	return situation.Reason(err)
}
