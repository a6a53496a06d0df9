package backup

import (
	"context"
	"errors"
	"io"
	"io/fs"

	"cairn/storage/base/errs"
	"cairn/storage/drive/vfsx"
)

// Folder is a Location in a file system.
type Folder struct {
	FS   vfsx.FS
	Path string
}

// String returns its path.
func (f Folder) String() string { return f.Path }

// List implements Location.
func (f Folder) List(context.Context) ([]string, error) {
	names, err := f.FS.List(f.Path)
	if errors.Is(err, fs.ErrNotExist) {
		return nil, nil
	}
	return names, err
}

// Remove implements Location.
func (f Folder) Remove(_ context.Context, name string) error {
	return f.FS.Remove(f.FS.PathJoin(f.Path, name))
}

// Put implements Location.
func (f Folder) Put(ctx context.Context, name string, data []byte) error {
	if err := ctx.Err(); err != nil {
		return err
	}
	if err := vfsx.MakeDir(f.FS, f.Path); err != nil {
		return err
	}
	err := vfsx.ReplacePrivateFile(f.FS, f.FS.PathJoin(f.Path, name), data)
	if vfsx.IsNoSpace(err) {
		return errs.Newf(errs.DriveFull, "backup", f.Path, "there is no space left: free some, or choose another directory (%v)", err)
	}
	return err
}

// Get implements Location.
func (f Folder) Get(ctx context.Context, name string, max int64) ([]byte, error) {
	if err := ctx.Err(); err != nil {
		return nil, err
	}
	in, err := f.FS.Open(f.FS.PathJoin(f.Path, name))
	if err != nil {
		return nil, err
	}
	b, err := io.ReadAll(io.LimitReader(in, max))
	return b, errors.Join(err, in.Close())
}
