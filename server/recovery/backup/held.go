package backup

import (
	"context"
	"io"
	"io/fs"

	"github.com/cockroachdb/pebble/v2/vfs"
)

// held is a Folder whose files are open.
type held struct {
	Folder
	files map[string]vfs.File
}

// Hold opens all files of a backup in a directory, until release is called. A process that drops its permission to open
// them can still read the backup then.
func (b *Backup) Hold() (release func(), err error) {
	from, ok := b.from.(Folder)
	if !ok {
		return func() {}, nil
	}
	h := held{from, map[string]vfs.File{}}
	release = func() {
		for _, f := range h.files {
			_ = f.Close() // it was only read
		}
	}
	for _, g := range b.Groups {
		for _, p := range g.Pieces {
			f, err := from.FS.Open(from.FS.PathJoin(from.Path, p.Name))
			if err != nil {
				release()
				return nil, err
			}
			h.files[p.Name] = f
		}
	}
	b.from = h
	return release, nil
}

// Get implements Location.
func (h held) Get(ctx context.Context, name string, max int64) ([]byte, error) {
	f, ok := h.files[name]
	if !ok {
		return nil, fs.ErrNotExist
	}
	return io.ReadAll(io.NewSectionReader(f, 0, max))
}
