package controller

import (
	"crypto/sha256"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"syscall"

	"cairn/storage/base/errs"
	"cairn/storage/drive"
	"cairn/storage/drive/vfsx"
)

// The drives of a single-node store can restore its data directory. So if that is read-only, dead or unmounted at a
// start, an empty directory in memory stands in for it, and the start continues as after the loss of the data directory.
// Nothing that must last may be created there. Each drive records the data directory and its mount point, so a mistyped
// path gets no stand-in. The locks of the drives keep a second server out.

// MemoryDir is the file system in memory that contains the stand-ins.
const MemoryDir = "/dev/shm"

// StandIn is a directory that takes the place of an unusable data directory.
type StandIn struct {
	Dir   string  // "": there is none
	For   string  // the data directory, absolute
	Why   string  // that is unusable
	Hangs bool    // so that even a read of it may never return
	mount string  // where its file system belongs
	disk  vfsx.FS // leads to it with timeouts, and leaves at most one call hanging
}

// StandInPath returns the path of this user's stand-in for an absolute data directory.
func StandInPath(dataDir string) string {
	sum := sha256.Sum256([]byte(dataDir))
	return filepath.Join(MemoryDir, fmt.Sprintf("cairn-%d-%x", os.Geteuid(), sum[:8]))
}

// MakeStandIn creates an empty stand-in if the data directory of the drives in dirs needs one. In any case, it removes
// the one that a killed server has left, whose credentials may be outdated.
func MakeStandIn(fsys vfsx.FS, dataDir string, dirs []string) (StandIn, error) {
	dir := StandInPath(dataDir)
	err := RemoveStandIn(fsys, dir)
	s := StandIn{Dir: dir, For: dataDir, disk: vfsx.WithTimeouts(fsys, []string{dataDir})}
	if s.findProblem(fsys, dirs); s.Why == "" {
		return StandIn{}, nil
	}
	if errs.Is(err, errs.Busy) {
		return StandIn{}, err
	}
	if err == nil {
		err = makeMemoryDir(fsys, dir)
	}
	if err != nil {
		return StandIn{}, fmt.Errorf("the data directory %s cannot be used (%s), and no directory in memory can stand in for it (%w). "+
			"Mount its disk, put an empty one in its place, or choose another --data-dir", dataDir, s.Why, err)
	}
	_, err = s.disk.List(dataDir)
	s.Hangs = errs.Is(err, errs.Timeout)
	return s, nil
}

// findProblem sets Why if the data directory is unusable, and one of the drives in dirs has recorded it.
func (s *StandIn) findProblem(fsys vfsx.FS, dirs []string) {
	if names, _ := s.disk.List(s.For); hasOwnFiles(names) && dataDirProblem(s.disk, s.For, "") == "" {
		return // without a look at the drives, which may be asleep
	}
	fsys = vfsx.WithTimeouts(fsys, dirs)
	for _, dir := range dirs {
		id, err := drive.ReadIdentity(fsys, dir)
		if err != nil || id.DataDir != s.For {
			continue
		}
		s.mount = id.DataDirMount
		if s.Why = dataDirProblem(s.disk, s.For, s.mount); s.Why != "" {
			return
		}
	}
}

func makeMemoryDir(fsys vfsx.FS, dir string) error {
	if _, err := fsys.Stat(MemoryDir); err != nil { // or it would be created on a disk
		return err
	}
	if err := fsys.MkdirAll(dir, vfsx.PrivateDir); err != nil {
		return err
	}
	if !vfsx.IsOwnPrivateDir(fsys, dir) {
		return fmt.Errorf("%s is not a private directory of this user", dir)
	}
	return nil
}

// RemoveStandIn removes the stand-in at dir, if this user has one there. Errors: Busy (a process uses it), or that of fsys.
func RemoveStandIn(fsys vfsx.FS, dir string) error {
	if dir == "" || !vfsx.IsOwnPrivateDir(fsys, dir) {
		return nil
	}
	lock, err := lockDir(fsys, dir)
	if err != nil {
		return err
	}
	return errors.Join(fsys.RemoveAll(dir), lock.Close())
}

// IsNeedless reports whether there is a stand-in, although the data directory is usable by now.
func (s StandIn) IsNeedless() bool {
	return s.Dir != "" && dataDirProblem(s.disk, s.For, s.mount) == ""
}

// hasOwnFiles reports whether a server has used a directory, or an operator has restored the keys there.
func hasOwnFiles(names []string) bool {
	return slices.ContainsFunc(names, func(name string) bool { return name == registryName || filepath.Ext(name) == ".key" })
}

// dataDirProblem returns why the disk of a data directory is unusable, or "". The start reports all other problems.
func dataDirProblem(fsys vfsx.FS, dir, mount string) string {
	const noResponse = "its disk does not respond"
	names, err := fsys.List(dir)
	if errors.Is(err, fs.ErrPermission) || slices.Contains(names, restoreName) {
		return "" // the wrong user, or an interrupted restore, which a stand-in would hide
	}
	if errs.Is(err, errs.Timeout) {
		return noResponse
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
	case errs.Is(err, errs.Timeout):
		return noResponse
	case errors.Is(err, syscall.EROFS):
		return "its file system is read-only"
	case errors.Is(err, fs.ErrPermission) && hasOwnFiles(names):
		return ""
	}
	return innermostCause(err)
}
