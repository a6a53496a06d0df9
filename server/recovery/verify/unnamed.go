package verify

import (
	"bytes"
	"context"
	"fmt"
	"maps"
	"slices"

	"cairn/storage"
	"cairn/storage/base/errs"
	"cairn/storage/repair/walker"
)

// listChunks is the number of chunks that are listed on each drive at a time.
const listChunks = 1024

// examineUnnamed looks for suspect chunks on the drives that no row names.
func (r *run) examineUnnamed(ctx context.Context) error {
	var parts []walker.Part[storage.ShardID]
	for pg := range r.scanned.Holders {
		if from := r.scanned.Sums.firstSuspect(pg); from.BirthMS() <= r.scanned.NewestMS {
			parts = append(parts, walker.Part[storage.ShardID]{Name: fmt.Sprint(pg), Start: storage.ShardID{PG: pg, Chunk: from}})
		}
	}
	ctx, fail := context.WithCancelCause(ctx)
	defer fail(nil)
	w := walker.New(walker.Config[storage.ShardID]{
		Name: "verify", Parallel: r.parallel(), Fixed: true,
		Parts: func(context.Context) ([]walker.Part[storage.ShardID], error) { return parts, nil },
		Walk: func(ctx context.Context, c *walker.Cursor[storage.ShardID]) error {
			if err := r.examineGroup(ctx, c.Position().PG, c.Position().Chunk); err != nil {
				fail(err) // a second attempt would report problems twice
			}
			return nil
		},
	})
	w.Begin()
	if err := w.Run(ctx); ctx.Err() == nil {
		return err
	}
	return context.Cause(ctx)
}

func compareChunks(a, b storage.ChunkID) int { return bytes.Compare(a[:], b[:]) }

func (r *run) examineGroup(ctx context.Context, pg storage.PGID, from storage.ChunkID) error {
	for end := storage.NewChunkID(r.scanned.NewestMS+1, 0); compareChunks(from, end) < 0 && ctx.Err() == nil; {
		var suspects map[storage.ChunkID]frame
		suspects, from = r.listSuspects(ctx, pg, from, end)
		for _, id := range slices.SortedFunc(maps.Keys(suspects), compareChunks) {
			if err := r.examineListed(ctx, suspects[id]); err != nil {
				return err
			}
		}
	}
	return ctx.Err()
}

// listSuspects returns one shard of each suspect chunk between from and next, which is at most end.
func (r *run) listSuspects(ctx context.Context, pg storage.PGID, from, end storage.ChunkID) (suspects map[storage.ChunkID]frame, next storage.ChunkID) {
	suspects, next = map[storage.ChunkID]frame{}, end
	for _, drive := range r.scanned.Holders[pg] {
		_ = r.useDrive(ctx, drive, func(s storage.ShardStore) error { // it reports a failure
			last, chunks := from, 0
			return s.List(ctx, pg, from, func(i storage.ShardInfo) bool {
				if compareChunks(i.ID.Chunk, next) >= 0 {
					return false
				}
				if i.ID.Chunk != last {
					last, chunks = i.ID.Chunk, chunks+1
				}
				if chunks > listChunks {
					next = last
					return false
				}
				// The first shards of the groups are spread over all drives.
				if known, ok := suspects[last]; (!ok || i.ID.Index < known.id.Index) && r.scanned.Sums.suspect(pg, last) {
					suspects[last] = frame{id: i.ID, drive: drive}
				}
				return true
			})
		})
	}
	maps.DeleteFunc(suspects, func(id storage.ChunkID, _ frame) bool { return compareChunks(id, next) >= 0 })
	return suspects, next
}

// examineListed examines the chunk of a shard, unless a row names it. Usually, one header is enough to find the row.
func (r *run) examineListed(ctx context.Context, f frame) error {
	r.count(func(k *counts) { k.examined++ })
	var h storage.ShardHeader
	_ = r.useDrive(ctx, f.drive, func(s storage.ShardStore) (err error) { // without this header, all others are read
		h, err = s.Header(ctx, f.id)
		_, err = wrong(err)
		return err
	})
	if h.ID == f.id && !r.unknown(&h.Owner) {
		if ref, err := r.cfg.Meta.Ref(ctx, h.Owner, f.id.Chunk); Unreachable(err) || ref != nil && storage.PGID(ref.Pg) == f.id.PG {
			return err
		}
	}
	c := &chunk{id: f.id.Chunk}
	if err := r.readFrames(ctx, f.id.PG, c, false); err != nil || len(c.owners) == 0 || len(c.frames) == 0 {
		return err // it was removed, or the scan has reported its frames as damaged parts of extents
	}
	for _, o := range c.owners {
		var named bool
		var err error
		if !r.unknown(&o) {
			named, err = r.isNamed(ctx, c, o)
		}
		if r.unknown(&o) || errs.Is(err, errs.Corrupt) { // the range or the row has been reported
			r.count(func(k *counts) { k.unknown += int64(len(c.frames)) })
			return nil
		}
		if named || err != nil {
			return err
		}
	}
	return r.unreferenced(ctx, c)
}

// isNamed reports whether any row names a chunk, and reports the frames if it names another placement group.
func (r *run) isNamed(ctx context.Context, c *chunk, owner storage.Owner) (bool, error) {
	ref, err := r.cfg.Meta.Ref(ctx, owner, c.id)
	if err != nil {
		return false, err
	}
	if ref == nil {
		garbage, _, err := r.cfg.Meta.Refers(ctx, owner, c.id)
		return garbage, err
	}
	if _, known := r.topo.PGs[storage.PGID(ref.Pg)]; known && storage.PGID(ref.Pg) != c.frames[0].id.PG {
		r.reportFrames(c, &named{owner: owner}, ref, fmt.Sprintf("chunk %v", c.id), &exam{strays: c.frames})
	}
	return true, nil
}
