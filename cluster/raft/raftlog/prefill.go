package raftlog

import (
	"errors"
	"strings"
	"sync/atomic"

	"github.com/cockroachdb/pebble/v2/vfs"

	"cairn/storage/drive/vfsx"
)

// prefillBytes is how far a WAL is filled ahead of its records. A hard disk writes this in a fraction of a seek's time.
const prefillBytes = 256 << 10

// prefillFS fills WALs ahead of their records. The sync of a file that has grown must commit the file system's journal,
// which costs a hard disk two seeks and a second flush. Preallocation does not prevent that. On an SSD, only duplicated
// WALs are filled. They grow in two places, which would make each sync up to 40 % slower than with one copy.
//
// To a reader, including earlier releases, the filler is like the old contents of a recycled WAL. On a hard disk, these
// are replaced, too: their pages may have left the cache, and the first record in each would have to wait for a read.
//
// It belongs below guardFS, which handles its errors, and which recycles a WAL with OpenReadWrite.
type prefillFS struct {
	vfs.FS
	space     func() (free, reserve int64, err error) // nil: no reserve
	ssd       bool
	duplicate *atomic.Bool // whether new WALs are duplicated; required for an SSD
}

func (fs prefillFS) Create(name string, c vfs.DiskWriteCategory) (vfs.File, error) {
	f, err := fs.FS.Create(name, c)
	if err != nil {
		return nil, err
	}
	return fs.wrap(name, f), nil
}

func (fs prefillFS) OpenReadWrite(name string, c vfs.DiskWriteCategory, opts ...vfs.OpenOption) (vfs.File, error) {
	f, err := fs.FS.OpenReadWrite(name, c, opts...)
	if err != nil {
		return nil, err
	}
	return fs.wrap(name, f), nil
}

func (fs prefillFS) Unwrap() vfs.FS { return fs.FS }

func (fs prefillFS) wrap(name string, f vfs.File) vfs.File {
	if !strings.HasSuffix(name, ".log") {
		return f
	}
	filled := int64(walHeader) // a log that is closed without records needs no filler
	if fs.ssd {
		if !fs.duplicate.Load() {
			return f
		}
		filled = max(filled, vfsx.DuplicatedBytes(f))
	}
	return &prefilledWAL{File: f, fs: fs, filled: filled}
}

// hasSpace reports whether filler would stay clear of the reserve.
func (fs prefillFS) hasSpace() bool {
	if fs.space == nil {
		return true
	}
	free, reserve, err := fs.space()
	return err == nil && free-reserve >= 2*prefillBytes
}

// prefilledWAL is a WAL that is being written. Pebble never writes and syncs it concurrently.
type prefilledWAL struct {
	vfs.File
	fs              prefillFS
	written, filled int64
}

func (w *prefilledWAL) Write(p []byte) (int, error) {
	n, err := w.File.Write(p)
	w.written += int64(n)
	return n, err
}

// SyncData adds filler if the records have passed its end, because this sync must commit the journal anyway. So the
// filler needs no sync of its own, and does not delay the change to a new WAL.
func (w *prefilledWAL) SyncData() (err error) {
	if w.written > w.filled && w.fs.hasSpace() {
		w.filled, err = vfsx.Prefill(w.File, w.written, prefillBytes)
		if err != nil && !vfsx.IsNoSpace(err) && !vfsx.IsShortage(err) && !errors.Is(err, vfsx.ErrUnsupported) {
			return err
		}
	}
	return w.File.SyncData()
}
