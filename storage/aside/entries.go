package aside

import (
	"cmp"
	"context"
	"errors"
	"io/fs"
	"slices"

	"github.com/cockroachdb/pebble/v2/vfs"

	"cairn/storage/errs"
	"cairn/storage/vfsx"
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
	if err := ctx.Err(); err != nil {
		return 0, err
	}
	info, err := fsys.Stat(path)
	if err == nil && !info.IsDir() {
		return info.Size(), nil
	}
	var names []string
	if err == nil {
		names, err = fsys.List(path)
	}
	if errors.Is(err, fs.ErrNotExist) { // it is being freed
		return 0, nil
	}
	for _, name := range names {
		n, serr := Size(ctx, fsys, fsys.PathJoin(path, name))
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
	if err = fsys.RemoveAll(path); err == nil {
		err = vfsx.SyncDir(fsys, dir)
	}
	return errs.Wrap(errs.DriveFailed, op, path, err)
}
