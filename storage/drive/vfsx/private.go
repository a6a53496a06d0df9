package vfsx

import (
	"os"
	"path/filepath"
	"runtime"
	"strings"
)

// PrivateDir is the mode of every directory that cairn creates.
const PrivateDir os.FileMode = 0o700

// MkdirAll ignores the permissions of others, because Pebble asks for them.
func (o osFS) MkdirAll(dir string, perm os.FileMode) error {
	return o.FS.MkdirAll(dir, perm&PrivateDir)
}

// MakeDrivePrivate takes all permissions of other users away from a drive's directory and those in it. It reports whether
// they can still reach the files. That is no error, because some file systems choose the modes themselves.
func MakeDrivePrivate(fs FS, dir string) (open bool) {
	return onOS(fs, dir, func(dir string) bool {
		open := restrict(dir)
		below := restrictBelow(dir, depthMax)
		return open && below
	})
}

// MakeDataDirPrivate is MakeDrivePrivate for a data directory, without its drives. own selects its subdirectories that
// cairn has created. A data directory that also serves other users keeps its mode: one like /tmp, or one with another
// subdirectory that they can enter.
func MakeDataDirPrivate(fs FS, dir string, own, isDrive func(name string) bool) (open bool) {
	return onOS(fs, dir, func(dir string) bool {
		info, err := os.Stat(dir)
		shared := err == nil && info.Mode()&os.ModeSticky != 0
		for _, name := range subdirectories(dir) {
			switch path := filepath.Join(dir, name); {
			case isDrive(name): // its disk may hang
			case own(name):
				restrict(path)
			case isOpen(path):
				shared = true
			}
		}
		if shared {
			return isOpen(dir)
		}
		return restrict(dir)
	})
}

// IsOwnPrivateDir reports whether dir is a directory, not a link, that belongs to this user and is closed to others.
func IsOwnPrivateDir(fs FS, dir string) bool {
	if _, err := fs.Stat(dir); err != nil {
		return false
	}
	return !onOS(fs, dir, func(dir string) bool {
		info, err := os.Lstat(dir)
		return err != nil || !info.IsDir() || isOpenMode(info.Mode()) || !isOwn(info)
	})
}

// onOS runs fn with the operating system's path of dir. It returns false for a file system without users, and for a
// drive that hangs.
func onOS(fs FS, dir string, fn func(dir string) bool) bool {
	switch f := fs.(type) {
	case osFS:
		return runtime.GOOS != "windows" && fn(dir) // which has no such modes
	case *Encrypted:
		return onOS(f.FS, dir, fn)
	case *around:
		result, _ := call(f, dir, false, func() (bool, error) { return onOS(f.FS, f.at(dir), fn), nil })
		return result
	}
	return false
}

// restrictBelow restricts the directories in dir, and reports whether one of them stays open. It skips hidden ones,
// which are the snapshots of a NAS.
func restrictBelow(dir string, depth int) (open bool) {
	for _, name := range subdirectories(dir) {
		path := filepath.Join(dir, name)
		if strings.HasPrefix(name, ".") || !isOpen(path) {
			continue
		}
		if depth > 1 && name != extentsFolder {
			restrictBelow(path, depth-1)
		}
		open = restrict(path) || open
	}
	return open
}

func subdirectories(dir string) (names []string) {
	entries, _ := os.ReadDir(dir) // those who use the directory report the error
	for _, e := range entries {
		if e.IsDir() && e.Name() != "lost+found" {
			names = append(names, e.Name())
		}
	}
	return names
}

// restrict takes the permissions of other users away from a directory, and reports whether they still have any.
func restrict(dir string) (open bool) {
	if info, err := os.Stat(dir); err == nil && isOpenMode(info.Mode()) {
		_ = os.Chmod(dir, info.Mode()&^(os.ModePerm&^PrivateDir)) // only the result counts
	}
	return isOpen(dir)
}

func isOpen(dir string) bool {
	info, err := os.Stat(dir)
	return err == nil && isOpenMode(info.Mode())
}

func isOpenMode(mode os.FileMode) bool { return mode.Perm()&^PrivateDir != 0 }
