package drive

import (
	"context"
	"hash/crc32"
	"sync/atomic"

	"cairn/storage"
	"cairn/storage/drive/extent"
	"cairn/storage/drive/vfsx"
)

const (
	firstReadStripes = 4         // a shorter run always uses the page cache
	firstReadBytes   = 128 << 10 // and so does a run of smaller shards

	// fillingMiss is the miss of a run that fills the page cache. It is not the second, because much data is read exactly
	// twice. The count then begins again: if the run is missed once more, the page cache could not keep it.
	fillingMiss = 3
)

// missCounts counts how often runs were not found in the page cache. A slot has the count in its lowest byte, and above
// that a part of the checksum of a run's first key. A later run may take the slot, which affects only speed.
type missCounts [16 << 10]atomic.Uint32

// add counts a miss of the run that begins with id, and reports whether the run should now fill the page cache.
func (m *missCounts) add(id storage.ShardID) (fill bool) {
	const countMask = 0xff
	sum := crc32.ChecksumIEEE(appendShardKey(nil, &id))
	slot, tag, misses := &m[sum%uint32(len(m))], sum&^countMask, uint32(1)
	if old := slot.Load(); old&^countMask == tag {
		misses += old & countMask
	}
	slot.Store(tag | misses%fillingMiss)
	return misses == fillingMiss
}

// isFirstRead reports whether a run that begins with the shard id should bypass the page cache. It may wait for the disk.
func (d *Drive) isFirstRead(id storage.ShardID, shards []locatedShard) bool {
	long := len(shards) >= firstReadStripes && shards[0].at.payload >= firstReadBytes
	if !long || !d.needsLoad(shards[0]) || d.enter() != nil {
		return false
	}
	defer d.gate.Leave()
	at, possible := shards[0].at, false
	d.withExtent(at.extent, func(f vfsx.File) { possible = !cachedIn(f, at) && vfsx.ReadDirect(f) })
	return possible && !d.misses.add(id)
}

var _ storage.BatchReader = (*Drive)(nil)

// ReadBatch implements storage.BatchReader. Shards that are cached, or whose direct read fails in any way, get an
// ordinary read. So its errors are always those of ReadAt.
func (d *Drive) ReadBatch(ctx context.Context, id storage.ShardID, bufs [][]byte, mayBeCorrupt bool) []error {
	mode := verified
	if mayBeCorrupt {
		mode = unverified
	}
	filled, failures := make([]bool, len(bufs)), make([]error, len(bufs))
	shards := d.locateShards(id, len(bufs))
	for from, to := 0, 0; from < len(shards); from = to {
		for to < len(shards) && shards[to].at.extent == shards[from].at.extent {
			to++
		}
		d.readDirect(shards[from:to], bufs[from:to], filled[from:to], mode)
	}
	for i, p := range bufs {
		if !filled[i] {
			failures[i] = d.readForClient(ctx, id, 0, p, mode)
		}
		id.Stripe++
	}
	return failures
}

// readDirect reads the beginnings of shards in one extent without the page cache. It sets filled for those that are done.
func (d *Drive) readDirect(shards []locatedShard, bufs [][]byte, filled []bool, mode readMode) {
	if d.enter() != nil {
		return
	}
	defer d.gate.Leave()
	d.withExtent(shards[0].at.extent, func(f vfsx.File) {
		reads := make([]vfsx.DirectRead, 0, len(shards))
		for i, s := range shards {
			if filled[i] = s.allowsDirectRead(len(bufs[i]), mode) && !cachedIn(f, s.at); filled[i] {
				reads = append(reads, vfsx.DirectRead{Off: s.at.payloadOff(), Into: bufs[i]})
			}
		}
		d.counters.calls.Add(int64(len(reads)))
		if !vfsx.ReadDirect(f, reads...) {
			clear(filled)
		}
	})
	for i, s := range shards {
		if filled[i] && mode == verified {
			filled[i] = extent.Verify(s.sums, 0, bufs[i]) < 0
		}
	}
}

// allowsDirectRead reports whether the first n bytes exist, and are all that a read in this mode needs.
func (s locatedShard) allowsDirectRead(n int, mode readMode) bool {
	if mode == verified {
		return n == int(s.at.payload)
	}
	return n > 0 && n <= int(s.at.payload)
}
