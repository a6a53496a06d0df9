package drive

import (
	"slices"

	"cairn/storage"
	"cairn/storage/drive/vfsx"
)

// prefetchesMax limits the goroutines that ask an SSD for shards ahead of their reads. They need no time unless the
// disk is overloaded or hangs, and then further read-ahead is useless.
const prefetchesMax = 32

// prefetchAfter starts to load the shards with the same index in the stripes after id. It may wait for the index.
func (d *Drive) prefetchAfter(id storage.ShardID, stripes int) {
	if stripes > 0 {
		id.Stripe++
		d.startPrefetch(d.locateShards(id, min(stripes, storage.PrefetchStripes)))
	}
}

// startPrefetch is prefetch without waiting for the disk. Cached shards cost no goroutine.
func (d *Drive) startPrefetch(shards []locatedShard) {
	if first := slices.IndexFunc(shards, d.needsLoad); first >= 0 {
		go d.prefetch(shards[first:])
	}
}

// prefetch asks an SSD for the shards that are not cached, all at the same time. It reads nothing between them, and
// affects only speed.
func (d *Drive) prefetch(shards []locatedShard) {
	defer d.prefetches.Add(-1)
	if d.prefetches.Add(1) > prefetchesMax || d.enter() != nil {
		return
	}
	defer d.gate.Leave()
	for _, s := range shards {
		if d.needsLoad(s) {
			d.withExtent(s.at.extent, func(f vfsx.File) { vfsx.ReadAhead(f, s.at.payloadOff(), int64(s.at.payload)) })
		}
	}
}

// needsLoad reports whether a shard is not known to be cached. It does not access the disk.
func (d *Drive) needsLoad(s locatedShard) bool {
	e := d.extents.acquireOpen(s.at.extent)
	if e == nil {
		return true
	}
	defer d.extents.releaseLater(e)
	return !cachedIn(e.file, s.at)
}

// startLoad reads a shard into the page cache, and closes the channel when that has ended, with or without success.
func (d *Drive) startLoad(at location) <-chan struct{} {
	done := make(chan struct{})
	d.waitingRuns.Add(1)
	go func() {
		defer close(done)
		defer d.waitingRuns.Add(-1)
		if d.enter() != nil {
			return
		}
		defer d.gate.Leave()
		d.withExtent(at.extent, func(f vfsx.File) { vfsx.Load(f, at.payloadOff(), int64(at.payload)) })
	}()
	return done
}

// WaitingRuns returns the number of calls of ReadCachedRun that wait for the disk.
func (d *Drive) WaitingRuns() int { return int(d.waitingRuns.Load()) }
