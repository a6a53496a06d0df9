package testkit

import (
	"errors"
	"os"
	"path/filepath"
	"testing"

	"golang.org/x/sys/unix"
)

// These functions skip a test if the kernel or the file system of t.TempDir lacks something. They use no code of the
// product, because a fault in it must fail the test, not skip it.

// NeedDirectReads skips the test unless files can be opened with O_DIRECT.
func NeedDirectReads(t *testing.T) {
	t.Helper()
	f, err := os.OpenFile(cachedFile(t).Name(), os.O_RDONLY|unix.O_DIRECT, 0)
	if err != nil {
		t.Skipf("the file system has no direct reads: %v", err)
	}
	Must(t, f.Close())
}

// NeedCacheControl skips the test unless the kernel reports which pages of a file are cached, and evicts them on request.
func NeedCacheControl(t *testing.T) {
	t.Helper()
	fd := cachedFile(t).Fd()
	var before, after unix.Cachestat_t
	err := errors.Join(
		unix.Cachestat(uint(fd), &unix.CachestatRange{}, &before, 0),
		unix.Fadvise(int(fd), 0, 0, unix.FADV_DONTNEED),
		unix.Cachestat(uint(fd), &unix.CachestatRange{}, &after, 0),
	)
	if err != nil || before.Cache == 0 || after.Cache > 0 {
		t.Skipf("the system does not report or evict cached pages: %d before, %d after, error %v", before.Cache, after.Cache, err)
	}
}

// NeedReadsWithoutWaiting skips the test unless the file system supports RWF_NOWAIT, or is in memory.
func NeedReadsWithoutWaiting(t *testing.T) {
	t.Helper()
	fd := int(cachedFile(t).Fd())
	var fs unix.Statfs_t
	Must(t, unix.Fstatfs(fd, &fs))
	_, err := unix.Preadv2(fd, [][]byte{make([]byte, 1)}, 0, unix.RWF_NOWAIT)
	if err != nil && fs.Type != unix.TMPFS_MAGIC {
		t.Skipf("the file system has no reads without waiting: %v", err)
	}
}

// cachedFile returns an open file whose pages are in the cache, and synced.
func cachedFile(t *testing.T) *os.File {
	t.Helper()
	f, err := os.Create(filepath.Join(t.TempDir(), "probe"))
	Must(t, err)
	t.Cleanup(func() { _ = f.Close() })
	_, err = f.Write(make([]byte, 64<<10))
	Must(t, errors.Join(err, f.Sync()))
	return f
}
