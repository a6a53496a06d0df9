package controller

import (
	"hash/fnv"
	"io"
	"sync"
	"time"

	"cairn/storage/vfsx"
)

// mountTable notices that a file system was mounted or unmounted, without touching a disk. The zero value is ready.
type mountTable struct {
	mu     sync.Mutex
	readAt time.Time
	sum    uint64
}

// checksum identifies the mounts of at most maxAge ago, so that all slots share one read. It returns 0 if they are
// unknown, as on systems other than Linux.
func (t *mountTable) checksum(fsys vfsx.FS, maxAge time.Duration) uint64 {
	t.mu.Lock()
	defer t.mu.Unlock()
	if time.Since(t.readAt) < maxAge {
		return t.sum
	}
	t.readAt, t.sum = time.Now(), 0
	f, err := fsys.Open("/proc/self/mountinfo")
	if err != nil {
		return 0
	}
	defer f.Close()
	hash := fnv.New64a()
	if _, err := io.Copy(hash, f); err == nil {
		t.sum = hash.Sum64()
	}
	return t.sum
}
