package repair

import (
	"bytes"
	"context"
	"slices"
	"time"

	"cairn/storage"
	"cairn/storage/base/errs"
	"cairn/storage/base/worker"
)

// scrubPiece is the number of bytes read from a shard at a time.
const scrubPiece = 1 << 20

// readShards verifies the shards of the drive. It takes them by age from all placement groups together, because shards
// of the same age are neighbors on the disk.
func (d *driveScrub) readShards(ctx context.Context) error {
	var lists []*shardList
	for _, pg := range d.groups() {
		lists = append(lists, &shardList{pg: pg, next: d.pos.Chunk})
	}
	for !d.pos.Read {
		began := time.Now()
		batch, next, last, err := d.nextBatch(ctx, lists)
		if err != nil {
			return err
		}
		if v, ok := d.store.(storage.RunVerifier); ok {
			v.SortByLocation(batch)
		}
		if err := d.yield(ctx, began); err != nil {
			return err
		}
		size, err := d.readBatch(ctx, batch)
		if err != nil {
			return err
		}
		d.pos.Chunk, d.pos.Read, d.pos.Retry, d.unread = next, last, d.unread, false
		d.cursor.Count(countShards, int64(len(batch)))
		d.cursor.Advance(ctx, d.pos, size)
	}
	return nil
}

// shardList is the unread rest of a drive's list of one placement group.
type shardList struct {
	pg     storage.PGID
	chunks []chunk
	next   storage.ChunkID
	last   bool
}

// shardListPage is the number of entries that a shardList keeps in memory. A drive has one for each of its groups.
const shardListPage = 128

// batchBytesMax limits the work that a restart repeats: about two minutes at the lowest pace.
const batchBytesMax = 256 << 20

// nextBatch takes up to about PageMax shards from the lists: all that are before the chunk next, or the last ones.
func (d *driveScrub) nextBatch(ctx context.Context, lists []*shardList) (batch []storage.ShardInfo, next storage.ChunkID, last bool, err error) {
	for size := 0; ; {
		var oldest *shardList
		for _, l := range lists {
			if err := d.refill(ctx, l); err != nil {
				return nil, next, false, err
			}
			if len(l.chunks) > 0 && (oldest == nil || bytes.Compare(l.chunks[0].id[:], oldest.chunks[0].id[:]) < 0) {
				oldest = l
			}
		}
		if oldest == nil {
			return batch, next, true, nil
		}
		c := oldest.chunks[0]
		if len(batch) >= d.cfg.PageMax || size >= batchBytesMax {
			return batch, c.id, false, nil
		}
		oldest.chunks = oldest.chunks[1:]
		for _, sh := range c.shards {
			size += sh.bytes
			batch = append(batch, storage.ShardInfo{ID: storage.ShardID{PG: oldest.pg, Chunk: c.id, Stripe: sh.stripe, Index: sh.index}, Bytes: sh.bytes})
		}
	}
}

func (d *driveScrub) refill(ctx context.Context, l *shardList) (err error) {
	for len(l.chunks) == 0 && !l.last {
		src := &source{drive: d.drive, store: d.store}
		if l.chunks, l.next, l.last, err = page(ctx, l.pg, []*source{src}, l.next, shardListPage); err != nil {
			return err
		}
		if src.err != nil {
			return src.err
		}
		l.chunks, l.next = slices.DeleteFunc(l.chunks, d.isNew), d.skipNew(l.next)
	}
	return nil
}

// readBatch verifies shards, repairs the bad ones, and returns the size of all.
func (d *driveScrub) readBatch(ctx context.Context, batch []storage.ShardInfo) (size int64, err error) {
	failed := map[storage.ChunkID]bool{}
	for left := batch; len(left) > 0; {
		began := time.Now()
		n, runBytes := 0, int64(0)
		for ; n < min(len(left), runShardsMax) && runBytes < storage.RunBytes; n++ {
			runBytes += int64(left[n].Bytes)
		}
		if err := d.readRun(ctx, left[:n], failed); err != nil {
			return 0, err
		}
		if err := d.rest(ctx, began, runBytes); err != nil {
			return 0, err
		}
		left, size = left[n:], size+runBytes
	}
	for _, sh := range batch {
		if !failed[sh.ID.Chunk] {
			d.bad.clear(scrubKey{sh.ID.PG, sh.ID.Chunk, d.drive})
		}
	}
	return size, nil
}

// runShardsMax limits the time between two rests if each small shard needs a seek.
const runShardsMax = 256

// readRun adds the chunks that it cannot repair to failed. Its errors concern the whole drive.
//
// A shard that is Unavailable, for example in a file without permissions, interrupts the walk once. If the next attempt
// cannot read it either, it counts as bad, so that one file does not keep all others from being checked.
func (d *driveScrub) readRun(ctx context.Context, run []storage.ShardInfo, failed map[storage.ChunkID]bool) error {
	intact := 0 // of the next shards
	for i, sh := range run {
		if v, ok := d.store.(storage.RunVerifier); ok && intact == 0 {
			intact = v.VerifyRun(ctx, run[i:])
		}
		var err error
		if intact > 0 {
			intact--
		} else {
			err = d.read(ctx, sh)
		}
		switch k := errs.KindOf(err); {
		case ctx.Err() != nil:
			return ctx.Err()
		case err == nil:
			d.add(func(st *ScrubStats) { st.Bytes += int64(sh.Bytes); st.Shards++ })
		case k == errs.DriveFailed || k == errs.Closed || k == errs.Busy:
			return err
		case k == errs.Unavailable && !d.pos.Retry:
			d.pos.Retry = true
			d.cursor.Advance(ctx, d.pos, 0)
			return err
		case k == errs.Gone || !d.belongs(sh.ID):
		case k == errs.Corrupt || k == errs.NotFound || k == errs.Unavailable:
			d.unread = d.unread || k == errs.Unavailable
			d.add(func(st *ScrubStats) { st.BadShards++ })
			d.cursor.Count(countBad, 1)
			if k == errs.Corrupt {
				d.cfg.Damage.RecordCorruption(d.drive, sh.ID.Chunk, int(sh.ID.Index))
			}
			if !failed[sh.ID.Chunk] {
				failed[sh.ID.Chunk] = d.note(ctx, scrubKey{sh.ID.PG, sh.ID.Chunk, d.drive}, d.repairShard(ctx, sh.ID))
			}
		default:
			worker.Fail(ctx, err)
		}
	}
	return nil
}

// read reads an entire shard and its header, which verifies their checksums.
func (d *driveScrub) read(ctx context.Context, sh storage.ShardInfo) error {
	read := d.store.ReadAt
	if m, ok := d.store.(storage.MediumReader); ok {
		read = m.ReadMedium
	}
	for off := 0; off < sh.Bytes; off += scrubPiece {
		n := min(scrubPiece, sh.Bytes-off)
		d.buf = slices.Grow(d.buf[:0], n)[:n]
		if err := read(ctx, sh.ID, off, d.buf); err != nil {
			return err
		}
	}
	_, err := headerOf(ctx, d.store, sh.ID)
	return err
}

// belongs reports whether the shard's position still belongs to the drive. The list may have been read long ago, and
// Sweep may have released the shard since.
func (d *driveScrub) belongs(id storage.ShardID) bool {
	pg := d.cfg.Cluster.Topology().PGs[id.PG]
	return int(id.Index) < len(pg.Drives) && pg.Drives[id.Index] == d.drive
}

// repairShard rebuilds a bad shard. It needs the lists of the other drives to find an intact header.
func (d *driveScrub) repairShard(ctx context.Context, id storage.ShardID) error {
	t := d.cfg.Cluster.Topology()
	pg := t.PGs[id.PG]
	chunks, _, _, err := page(ctx, id.PG, sources(t, &pg, d.cfg.Cluster), id.Chunk, shardListPage)
	if err != nil || len(chunks) == 0 || chunks[0].id != id.Chunk {
		return err
	}
	h, err := chunks[0].header(ctx, id.PG, nil)
	if err != nil {
		return err
	}
	ref, err := d.cfg.Refers.Ref(ctx, h.Owner, id.Chunk)
	if err != nil && ctx.Err() == nil { // the registry retries, long before the next pass
		d.cfg.Damage.Found(Damage{Owner: h.Owner, Chunk: id.Chunk, Shards: 1 << id.Index, Repair: true, Why: err.Error()})
	}
	if err != nil || ref == nil {
		return err
	}
	return d.heal(ctx, h.Owner, ref, 1<<id.Index)
}
