package controller

import (
	"hash/fnv"
	"sync"
	"time"

	"cairn/storage/drive/vfsx"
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
	if mounts := vfsx.ReadMounts(fsys); mounts != "" {
		hash := fnv.New64a()
		hash.Write([]byte(mounts))
		t.sum = hash.Sum64()
	}
	return t.sum
}
