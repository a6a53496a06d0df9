// Package aside keeps metadata that cairn no longer uses, instead of deleting it.
//
// Code that recovers a store works with incomplete knowledge: a store that looks corrupt, outdated or unused may have
// the only copy of something. So it calls Move, which renames the files into a subdirectory of their drive or data
// directory, called an entry. 'cairn status' shows the entries (List), and only an operator frees them (Free).
//
// Files in an entry keep their bytes. They are neither encrypted nor decrypted there, so a new file with metadata must
// be written to its usual directory first, and then be moved.
package aside

import (
	"errors"
	"io/fs"
	"slices"

	"github.com/cockroachdb/pebble/v2/vfs"

	"cairn/storage/base/errs"
	"cairn/storage/drive/vfsx"
)

// Move moves files and directories of dir into the entry with the given name (see Name), and reports whether any of
// them existed. Only then does it create the entry. It never overwrites: if the entry has a file of the same name, the
// new one gets a "~" appended.
//
// Each move is durable before the next one begins. So after a crash, the first names have moved and the others have
// not, and a second call continues. Errors: DriveFailed, InvalidArgument (List would not find the entry).
func Move(fsys vfs.FS, dir, entry string, names ...string) (moved bool, err error) {
	const op = "aside.move"
	if ReasonOf(entry) == "" {
		return false, errs.Newf(errs.InvalidArgument, op, dir, "%q is not a name for files that are set aside", entry)
	}
	target := fsys.PathJoin(dir, entry)
	for _, name := range names {
		from := fsys.PathJoin(dir, name)
		found, err := exists(fsys, from)
		if found && !moved {
			if err = fsys.MkdirAll(target, 0o700); err == nil {
				err = vfsx.SyncDir(fsys, dir)
			}
		}
		if found && err == nil {
			err = rename(fsys, from, target)
		}
		if err != nil {
			return moved, errs.Wrap(errs.DriveFailed, op, from, err)
		}
		moved = moved || found
	}
	return moved, nil
}

// rename durably moves a file or directory into target, under a name that is free there.
func rename(fsys vfs.FS, from, target string) error {
	to := fsys.PathJoin(target, fsys.PathBase(from))
	for {
		taken, err := exists(fsys, to)
		if err != nil {
			return err
		}
		if !taken {
			break
		}
		to += "~"
	}
	if err := fsys.Rename(from, to); err != nil {
		return err
	}
	if err := vfsx.SyncDir(fsys, target); err != nil { // the new name first, so that the file always has one
		return err
	}
	return vfsx.SyncDir(fsys, fsys.PathDir(from))
}

// exists looks for a name in its directory. Stat would read an encrypted file, whose key may be gone.
func exists(fsys vfs.FS, path string) (bool, error) {
	names, err := fsys.List(fsys.PathDir(path))
	if errors.Is(err, fs.ErrNotExist) {
		return false, nil
	}
	return slices.Contains(names, fsys.PathBase(path)), err
}
