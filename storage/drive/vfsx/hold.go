package vfsx

import (
	"cmp"
	"errors"
	"io"
	"os"
	"path/filepath"
	"strings"

	"github.com/cockroachdb/pebble/v2/vfs"

	"cairn/storage/base/errs"
)

// Pinner is a file system that can refer to a directory independently of its path. alias is a path that refers to the
// directory as long as handle is reachable. handle is nil if the operating system does not support this.
type Pinner interface {
	Pin(dir string) (alias string, handle any, err error)
}

// Hold returns fs for use with the drive in dir while the drive is open. All paths in dir refer to the directory that
// is there now, even if another disk is mounted there later or directories are exchanged. So an open drive never
// accesses the files of another one. The result keeps dir open until Release, or as long as it is referenced. Calls have
// no time limit (see WithTimeouts). Lock fails after such an exchange, and may leave an empty file on the other disk.
//
// If the operating system does not support this, paths refer to whatever is there at the time of the call.
func Hold(fs FS, dir string) (FS, error) {
	switch f := fs.(type) {
	case *Encrypted:
		below, err := Hold(f.FS, dir)
		if err != nil {
			return nil, err
		}
		return f.over(below), nil
	case *around:
		return Hold(f.FS, dir)
	case Pinner:
		alias, handle, err := f.Pin(dir)
		if err != nil || handle == nil {
			return fs, err
		}
		return newHeld(fs, filepath.Clean(dir), alias, handle), nil
	}
	return fs, nil
}

// ByPath returns the file system below Hold, in which a path refers to whatever is there now.
func ByPath(fs FS) FS {
	switch f := fs.(type) {
	case *Encrypted:
		return ByPath(f.FS)
	case *around:
		return ByPath(f.FS)
	}
	return fs
}

func newHeld(fs FS, dir, alias string, handle any) FS {
	p := &pin{handle: handle, files: map[*heldFile]bool{}}
	h := &around{FS: fs, run: p.run, pin: p}
	h.at = func(name string) string {
		if rest, ok := strings.CutPrefix(filepath.Clean(name), dir); ok && (rest == "" || rest[0] == filepath.Separator) {
			return alias + rest
		}
		return name
	}
	h.say = func(err error) error { return rename(err, alias, dir) }
	h.file = func(name string, f vfs.File) vfs.File { return p.add(&heldFile{file: f, name: name, h: h}) }
	h.data = func(name string, f File) File { return &heldData{p.add(&heldFile{file: f, name: name, h: h}), f} }
	return h
}

// lockHeld locks a file that is at alias in a held directory. It must use the original name, because a process
// identifies its own locks by their names. That name can lead to another disk, also while Lock waits for one that hangs.
// So it compares the two files afterwards.
//
// A missing file is not reported as ErrNotExist, which callers take for damage of the held directory.
func lockHeld(fs FS, name, alias string) (io.Closer, error) {
	lock, err := fs.Lock(name)
	if alias == name {
		return lock, err
	}
	if err == nil {
		locked, errLocked := fs.StatID(name)
		held, errHeld := fs.StatID(alias)
		if err = cmp.Or(errLocked, errHeld); err == nil && locked.Same(held) {
			return lock, nil
		}
		_ = lock.Close() // nothing was written
	}
	if err == nil || errors.Is(err, os.ErrNotExist) {
		err = errs.New(errs.DriveFailed, "lock", name, "the directory was exchanged or removed while the drive was being opened")
	}
	return nil, err
}

// rename replaces the alias in an error with the original path.
func rename(err error, alias, dir string) error {
	path := func(name string) string {
		if rest, ok := strings.CutPrefix(name, alias); ok {
			return dir + rest
		}
		return name
	}
	var file *os.PathError
	var two *os.LinkError
	switch {
	case errors.As(err, &file) && path(file.Path) != file.Path:
		return &os.PathError{Op: file.Op, Path: path(file.Path), Err: file.Err}
	case errors.As(err, &two):
		return &os.LinkError{Op: two.Op, Old: path(two.Old), New: path(two.New), Err: two.Err}
	}
	return err
}
