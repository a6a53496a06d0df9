package vfsx

import (
	"github.com/cockroachdb/pebble/v2/vfs"
	"golang.org/x/sys/unix"
)

// adviceBytes is the kernel's default read-ahead window. For some disks, it ignores the rest of longer advice.
const adviceBytes = 128 << 10

// ReadAhead starts to read n bytes at off into the page cache. It does not wait for them.
func ReadAhead(f File, off, n int64) {
	if f.Fd() == vfs.InvalidFd {
		return
	}
	for end := off + n; off < end; {
		next := min(end, (off/adviceBytes+1)*adviceBytes)
		_ = unix.Fadvise(int(f.Fd()), off, next-off, unix.FADV_WILLNEED) // this is only advice
		off = next
	}
}

// Cached reports whether the byte at off is known to be in the page cache, which needs Linux 6.5. It does not access
// the disk.
func Cached(f File, off int64) bool {
	var stat unix.Cachestat_t
	return f.Fd() != vfs.InvalidFd && unix.Cachestat(uint(f.Fd()), &unix.CachestatRange{Off: uint64(off), Len: 1}, &stat, 0) == nil && stat.Cache > 0
}
