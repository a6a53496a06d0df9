//go:build !linux

package vfsx

import (
	"io"
	"os"
	"syscall"

	"github.com/cockroachdb/pebble/v2/vfs"
)

// Functions for which Linux has a single system call use several calls here, or are missing. This is sufficient for
// development. Since the number of links is not available, an rm -rf is detected only by the missing identity file,
// which the drive also checks.

// directFile and directShared are for I/O that bypasses the page cache, which is supported only on Linux.
type (
	directFile   struct{ shared *directShared }
	directShared struct{}
)

func newDirectShared() *directShared { return nil }

func (*directFile) close() {}

func (f *osFile) readExactly() {}

func isMediumErrno(no syscall.Errno) bool { return no == syscall.EIO }

func fileID(fi os.FileInfo) FileID {
	return FileID{Links: 1, Bytes: fi.Size(), Allocated: fi.Size(), Changed: fi.ModTime().UnixNano()}
}

func (osFS) StatID(name string) (FileID, error) {
	fi, err := os.Stat(name)
	if err != nil {
		return FileID{}, err
	}
	return fileID(fi), nil
}

func (f *osFile) Forget(off, n int64) {}

// Apply implements vfs.OpenOption.
func (Uncached) Apply(vfs.File) {}

func (f *osFile) ID() (FileID, error) {
	fi, err := f.File.Stat()
	if err != nil {
		return FileID{}, err
	}
	return fileID(fi), nil
}

func (f *osFile) WriteV(off int64, bufs [][]byte) (written int64, err error) {
	for _, b := range bufs {
		n, err := f.File.WriteAt(b, off+written)
		written += int64(n)
		if err != nil {
			return written, err
		}
		if n < len(b) {
			return written, io.ErrShortWrite
		}
	}
	return written, nil
}

func (f *osFile) PunchHole(off, n int64) error      { return ErrUnsupported }
func (f *osFile) SeekData(off int64) (int64, error) { return off, nil }
func (f *osFile) SyncData() error                   { return f.File.Sync() }

// Without huge pages, an Arena has no advantage over the heap, and stays empty.
func mapHugePages(int) (mapping, mem []byte) { return nil, nil }
func discardPages([]byte)                    {}
func unmapPages([]byte)                      {}

func syncData(f vfs.File) error { return f.SyncData() }

// isOwn is false, because only stand-ins for the data directory need it, and they exist only on Linux.
func isOwn(os.FileInfo) bool { return false }
