package vfsx

import (
	"errors"
	"os"

	"github.com/cockroachdb/pebble/v2/vfs"
)

// tmpSuffix is the suffix of a file that will replace another one.
const tmpSuffix = ".tmp"

// ReplaceFile durably replaces the file name with one that contains data. After a crash, there is either the old file
// (or none, if there was none) or the complete new file. The new file is first written to name.tmp. If ReplaceFile
// fails, it removes this file immediately. After a crash, the next call for name removes it. Calls for the same name
// must not run concurrently.
func ReplaceFile(fs vfs.FS, name string, data []byte) error {
	return replace(fs, name, data, func(tmp string) (vfs.File, error) { return fs.Create(tmp, vfs.WriteCategoryUnspecified) })
}

// ReplacePrivateFile is like ReplaceFile, but only the owner can read the file, if the file system supports users.
func ReplacePrivateFile(fs FS, name string, data []byte) error {
	return replace(fs, name, data, func(tmp string) (vfs.File, error) { return createPrivate(fs, tmp) })
}

func replace(fs vfs.FS, name string, data []byte, create func(tmp string) (vfs.File, error)) error {
	tmp := name + tmpSuffix
	if err := fs.Remove(tmp); err != nil && !errors.Is(err, os.ErrNotExist) {
		return err
	}
	return ReplaceVia(fs, name, tmp, func() error {
		f, err := create(tmp)
		if err != nil {
			return err
		}
		if _, err = f.Write(data); err == nil {
			err = f.Sync()
		}
		return errors.Join(err, f.Close())
	})
}

// ReplaceVia is like ReplaceFile for contents that do not fit into memory. write must create and sync the file tmp.
func ReplaceVia(fs vfs.FS, name, tmp string, write func() error) error {
	err := write()
	if err == nil {
		err = fs.Rename(tmp, name)
	}
	if err != nil {
		_ = fs.Remove(tmp) // otherwise the next call does it
		return err
	}
	return SyncDir(fs, fs.PathDir(name))
}

// createPrivate creates a file that must not exist yet.
func createPrivate(fs FS, name string) (File, error) {
	if p, ok := fs.(interface {
		createPrivate(name string) (File, error)
	}); ok {
		return p.createPrivate(name)
	}
	return fs.CreateFile(name)
}

// MakeDir durably creates a directory and its missing parents. It also syncs the names of existing parents, because the
// process that created them may have been killed before it synced them. It ignores parents that this user may not read,
// because this user did not create them. It stops at the mount point, above which directories may have no fsync.
func MakeDir(fs FS, dir string) error {
	if err := fs.MkdirAll(dir, PrivateDir); err != nil {
		return err
	}
	mounts := ReadMounts(fs)
	point := mounts.Find(dir).Point
	for p := dir; p != fs.PathDir(p) && mounts.Find(fs.PathDir(p)).Point == point; p = fs.PathDir(p) {
		if err := SyncDir(fs, fs.PathDir(p)); err != nil && !errors.Is(err, os.ErrPermission) {
			return err
		}
	}
	return nil
}
