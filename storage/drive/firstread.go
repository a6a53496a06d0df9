package drive

import (
	"hash/crc32"
	"sync/atomic"

	"cairn/storage"
	"cairn/storage/drive/vfsx"
)

const (
	firstReadStripes = 4         // a shorter run always uses the page cache
	firstReadBytes   = 128 << 10 // and so does a smaller read of a shard
)

// readLately remembers shards that were read without the page cache, so that their next read fills it. A later shard
// may take the place of an earlier one. That happens after several GiB on average, and affects only speed.
type readLately [16 << 10]atomic.Uint32

// slot returns the place of a shard's key, and the value that stands for the shard there.
func (r *readLately) slot(key []byte) (*atomic.Uint32, uint32) {
	sum := crc32.ChecksumIEEE(key)
	return &r[sum%uint32(len(r))], sum
}

func (r *readLately) add(key []byte) {
	slot, sum := r.slot(key)
	slot.Store(sum)
}

func (r *readLately) has(key []byte) bool {
	slot, sum := r.slot(key)
	return slot.Load() == sum
}

// isFirstRead reports whether a run that begins with the shard id should bypass the page cache. It may wait for the disk.
func (d *Drive) isFirstRead(id storage.ShardID, shards []locatedShard) (first bool) {
	long := len(shards) >= firstReadStripes && shards[0].at.payload >= firstReadBytes
	if !long || !d.needsLoad(shards[0]) || d.lately.has(appendShardKey(nil, &id)) || d.enter() != nil {
		return false
	}
	defer d.gate.Leave()
	at := shards[0].at
	d.withExtent(at.extent, func(f vfsx.File) { first = !cachedIn(f, at) && vfsx.ReadDirect(f, nil, 0) })
	return first
}

// directFile is a file whose reads bypass the page cache if they can. Errors are always those of an ordinary read.
type directFile struct{ vfsx.File }

func (f directFile) ReadAt(p []byte, off int64) (int, error) {
	if vfsx.ReadDirect(f.File, p, off) {
		return len(p), nil
	}
	return f.File.ReadAt(p, off)
}
