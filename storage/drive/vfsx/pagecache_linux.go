package vfsx

import (
	"errors"

	"github.com/cockroachdb/pebble/v2/vfs"
	"golang.org/x/sys/unix"
)

// The kernel ignores advice beyond the size of a disk's largest request, or beyond its read-ahead window if that is
// larger.
const (
	requestBytes = 1 << 20   // most disks accept this
	windowBytes  = 128 << 10 // the default window
)

// ReadAhead starts to read n bytes at off into the page cache. It does not wait for them.
func ReadAhead(f File, off, n int64) {
	if f.Fd() == vfs.InvalidFd {
		_ = f.Prefetch(off, n)
		return
	}
	off, n = off-off%directAlign, n+off%directAlign
	for at := int64(0); at < n; at += windowBytes {
		// Usually, the first advice for a request reads all of it, and the others do nothing.
		_ = unix.Fadvise(int(f.Fd()), off+at, min(n-at, requestBytes-at%requestBytes), unix.FADV_WILLNEED)
	}
}

// Load reads n bytes at off into the page cache, and waits for them. It gives up at the first error, which a read will
// report.
func Load(f File, off, n int64) {
	if f.Fd() == vfs.InvalidFd {
		return
	}
	ReadAhead(f, off, n)
	var one [1]byte
	for at, end := off, off+n; at < end; { // the disk completes its requests in any order
		at = min(at+windowBytes/2, end)
		if _, err := f.ReadAt(one[:], at-1); err != nil {
			return
		}
	}
}

// Cached reports whether the byte at off is known to be in the page cache, which needs Linux 6.5. It does not access
// the disk.
func Cached(f File, off int64) bool {
	var stat unix.Cachestat_t
	return f.Fd() != vfs.InvalidFd && unix.Cachestat(uint(f.Fd()), &unix.CachestatRange{Off: uint64(off), Len: 1}, &stat, 0) == nil && stat.Cache > 0
}

// ReadCached fills p with the bytes at off, and reports whether that was possible without waiting for a disk.
func ReadCached(f File, p []byte, off int64) bool {
	if f.Fd() == vfs.InvalidFd {
		return false
	}
	n, err := unix.Preadv2(int(f.Fd()), [][]byte{p}, off, unix.RWF_NOWAIT)
	if errors.Is(err, unix.EOPNOTSUPP) {
		// Only files in memory have seals. Unlike statfs, this question never reaches a network or FUSE file system.
		if _, err = unix.FcntlInt(f.Fd(), unix.F_GET_SEALS, 0); err == nil {
			n, err = f.ReadAt(p, off)
		}
	}
	return err == nil && n == len(p)
}
