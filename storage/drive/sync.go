package drive

import (
	"context"
	"time"

	"cairn/storage"
	"cairn/storage/base/errs"
	"cairn/storage/drive/extent"
)

// Limits for deferred appends. Beyond any of them, the drive syncs without a request. They bound the memory, the
// duration of one sync, and how long repairs cannot see a shard.
const (
	unsyncedBytesMax  = 32 << 20
	unsyncedShardsMax = 4096
	unsyncedTimeMax   = time.Second

	// syncTimeTarget is how long a sync should take at most: half of what a write waits for a late drive. Hard disks get
	// twice as much of both. Behind a write cache, a sync takes the time for all bytes since the last one.
	syncTimeTarget = 100 * time.Millisecond
)

// unsynced contains the shards that were written to the open extent since its last sync. They are not in the index, and
// the extent's size does not include them. Only the writer uses it.
type unsynced struct {
	shards   []unsyncedShard
	ids      map[storage.ShardID]struct{}
	sums     []byte    // the memory of the shards' checksums
	from, to int64     // offsets of the first batch and of the end of the last shard; 0 without shards
	since    time.Time // when the first batch was written
	bytesMax int64     // what the drive has shown that it can sync within syncTimeTarget
}

type unsyncedShard struct {
	id          storage.ShardID
	at, replace location // see request
	sums        []byte
	moved       bool // by a compaction
}

// add records the shards of a batch that was written from start to end.
func (u *unsynced) add(shards []*request, start, end int64) {
	for _, r := range shards {
		if len(u.shards) == 0 {
			u.from, u.since = start, time.Now()
		}
		n := len(u.sums)
		u.sums = append(u.sums, extent.ShardSums(r.header)...)
		u.shards = append(u.shards, unsyncedShard{id: r.id, at: r.at, replace: r.replace, sums: u.sums[n:], moved: r.kind == kindMove})
		u.ids[r.id], u.to = struct{}{}, end
	}
}

func (u *unsynced) reset() {
	clear(u.ids)
	*u = unsynced{shards: u.shards[:0], ids: u.ids, sums: u.sums[:0], bytesMax: u.bytesMax}
}

// overLimit reports whether the shards must be synced now.
func (u *unsynced) overLimit() bool {
	return len(u.shards) > 0 && (u.to-u.from >= u.bytesMax || len(u.shards) >= unsyncedShardsMax || time.Since(u.since) >= unsyncedTimeMax)
}

// syncDeferred syncs and indexes the shards of earlier batches, if there are any. An error has failed the drive.
func (w *writer) syncDeferred() error {
	if err := w.d.Failed(); err != nil || len(w.unsynced.shards) == 0 {
		return err
	}
	return w.syncAndIndex(w.unsynced.to, w.unsynced.to)
}

// syncAndIndex makes the open extent durable up to end, and only then adds its new frames to the index. The frames from
// shardsEnd on are the lists of the current batch. An error has failed the drive.
func (w *writer) syncAndIndex(shardsEnd, end int64) error {
	defer w.unsynced.reset()
	began := time.Now()
	if err := w.cur.file.SyncData(); err != nil {
		w.d.Fail(err) // even for lack of space: it is unknown which data a failed sync has lost
		return w.d.Failed()
	}
	took, target := time.Since(began), syncTimeTarget
	if w.d.cfg.Rotating {
		target *= 2
	}
	// The time includes a fixed part, so a quick sync of a few bytes must not lower the limit.
	if fits := (end - w.cur.size.Load()) * int64(target) / int64(max(took, 1)); took > target || fits > w.unsynced.bytesMax {
		w.unsynced.bytesMax = min(fits, unsyncedBytesMax)
	}
	w.d.counters.syncNanos.Add(int64(took))
	w.d.counters.batches.Add(1)
	if err := w.checkAfterSync(); err != nil {
		return err
	}
	return w.enterIndex(shardsEnd, end)
}

// SyncChunk implements storage.ShardStore. The index is the proof, because it names only synced frames. That includes
// frames from before a crash, which recovery has synced and verified.
func (d *Drive) SyncChunk(ctx context.Context, last storage.ShardID) error {
	if err := d.enter(); err != nil {
		return err
	}
	defer d.gate.Leave()
	if err := d.checkIndexed(last); !errs.Is(err, errs.NotFound) {
		return err
	}
	r := d.newRequest(kindSync)
	r.id = last
	if err := d.do(ctx, r); err != nil {
		return err
	}
	return d.checkIndexed(last)
}

// stageSync makes the batch sync, unless another sync has covered the chunk while r was in the queue.
func (w *writer) stageSync(r *request) {
	for i := range w.unsynced.shards {
		if w.unsynced.shards[i].id.Chunk == r.id.Chunk {
			w.others = append(w.others, r)
			return
		}
	}
	w.d.finish(r, w.d.Failed())
}

// checkIndexed returns nil if the drive has a shard, and those with the same index in all earlier stripes.
func (d *Drive) checkIndexed(last storage.ShardID) error {
	var key []byte
	for id := last; ; id.Stripe-- {
		key = appendShardKey(key[:0], &id)
		at, ok, err := d.index.location(key)
		if err != nil {
			return d.readFailed("drive.sync", err)
		}
		if !ok {
			return errs.New(errs.NotFound, "drive.sync", id.String(), "")
		}
		if e := d.extents.get(at.extent); e == nil || e.missing.Load() || e.truncated.Load() {
			if err := d.read(&id, 0, nil, verified); err != nil { // tells a lost frame from one that was just moved
				return err
			}
		}
		if id.Stripe == 0 {
			return d.Check()
		}
	}
}
