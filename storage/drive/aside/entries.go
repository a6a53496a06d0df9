package aside

import (
	"cmp"
	"context"
	"errors"
	"io/fs"
	"slices"
	"syscall"

	"github.com/cockroachdb/pebble/v2/vfs"

	"cairn/storage/base/errs"
	"cairn/storage/drive/vfsx"
)

// Entry is a directory with files that were set aside.
type Entry struct {
	Path   string
	Reason Reason
}

// List returns the entries of a drive or data directory, including those of earlier releases, sorted by name.
func List(fsys vfs.FS, dir string) (entries []Entry, err error) {
	names, err := fsys.List(dir)
	if err != nil {
		return nil, errs.Wrap(errs.DriveFailed, "aside.list", dir, err)
	}
	slices.Sort(names)
	for _, name := range names {
		if reason := ReasonOf(name); reason != "" {
			entries = append(entries, Entry{fsys.PathJoin(dir, name), reason})
		}
	}
	return entries, nil
}

// Size returns the sum of the lengths of the files below a path. It takes long for a replaced drive.
func Size(ctx context.Context, fsys vfs.FS, path string) (bytes int64, err error) {
	return size(ctx, fsys, path, depthMax)
}

// depthMax is more than the depth of any store. Symbolic links among foreign files could lead anywhere.
const depthMax = 8

func size(ctx context.Context, fsys vfs.FS, path string, depth int) (bytes int64, err error) {
	if err := ctx.Err(); err != nil {
		return 0, err
	}
	info, err := fsys.Stat(path)
	if err == nil && !info.IsDir() {
		return info.Size(), nil
	}
	var names []string
	if err == nil && depth > 0 {
		names, err = fsys.List(path)
	}
	if errors.Is(err, fs.ErrNotExist) { // it is being freed
		return 0, nil
	}
	for _, name := range names {
		n, serr := size(ctx, fsys, fsys.PathJoin(path, name), depth-1)
		bytes, err = bytes+n, cmp.Or(err, serr)
	}
	return bytes, err
}

// Free deletes an entry of a directory. The caller has verified that the store no longer needs it. Errors: NotFound
// (List does not return this path), DriveFailed.
func Free(fsys vfs.FS, dir, path string) error {
	const op = "aside.free"
	entries, err := List(fsys, dir)
	if err != nil {
		return err
	}
	if !slices.ContainsFunc(entries, func(e Entry) bool { return e.Path == path }) {
		return errs.New(errs.NotFound, op, path, "cairn has not set this aside")
	}
	if err = removeTree(fsys, path); err == nil {
		err = vfsx.SyncDir(fsys, dir)
	}
	return errs.Wrap(errs.DriveFailed, op, path, err)
}

// removeTree is RemoveAll in short calls: a single one for a whole drive would take so long that the drive would seem
// to hang. It enters only what the system reports as a directory with files, so it follows no symbolic link.
func removeTree(fsys vfs.FS, path string) error {
	if err := fsys.Remove(path); !errors.Is(err, syscall.ENOTEMPTY) && !errors.Is(err, fs.ErrExist) {
		return err
	}
	names, err := fsys.List(path)
	if err != nil {
		return err
	}
	for _, name := range names {
		if err := removeTree(fsys, fsys.PathJoin(path, name)); err != nil {
			return err
		}
	}
	return fsys.Remove(path)
}
