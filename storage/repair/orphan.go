package repair

import (
	"context"
	"log/slog"
	"slices"

	"cairn/proto/metapb"
	"cairn/storage"
	"cairn/storage/base/errs"
	"cairn/storage/topology"
)

// RowChecker finds out whether the metadata has lost rows: checker.CompleteRows.
type RowChecker interface {
	// CheckRows returns an error if rows of objects are missing, or if that is unknown. In this case, a chunk without
	// references may be the only copy of an object.
	CheckRows(ctx context.Context) error
}

// absenceProves reports whether the absence of references to a chunk proves that the chunk is not needed. It returns
// only errors of ctx.
func absenceProves(ctx context.Context, rows RowChecker) (bool, error) {
	return rows.CheckRows(ctx) == nil, ctx.Err()
}

// orphans removes chunks without references: see Scrub.
type orphans struct {
	plane    Plane
	complete RowChecker
	log      *slog.Logger
}

// remove removes a chunk if it is old enough. The range of its owner contained no reference to it at timeMS.
func (o orphans) remove(
	ctx context.Context, pg *topology.PG, srcs []*source, c *chunk, h *storage.ShardHeader, timeMS int64,
) (removed bool, err error) {
	if timeMS-c.id.BirthMS() <= storage.OrphanAge.Milliseconds() {
		return false, nil
	}
	if proven, err := absenceProves(ctx, o.complete); !proven || err != nil {
		return false, err
	}
	for _, src := range srcs {
		i := slices.IndexFunc(c.shards, func(sh shard) bool { return sh.src == src })
		if i < 0 {
			continue
		}
		id := storage.ShardID{PG: pg.ID, Chunk: c.id, Stripe: c.shards[i].stripe, Index: c.shards[i].index}
		other, err := headerOf(ctx, src.store, id)
		if errs.Is(err, errs.Gone) {
			continue
		}
		if err != nil {
			return false, errs.Wrap(errs.KindOf(err), "scrub", "orphan "+chunkName(h.Owner, c.id), err)
		}
		if other.Owner != h.Owner {
			return false, errs.Newf(errs.Corrupt, "scrub", chunkName(h.Owner, c.id),
				"drive %s says that it belongs to %s; nothing is removed", src.drive.Short(), chunkName(other.Owner, c.id))
		}
	}
	// Drives that are down now keep their shards. These are found when the drives are back.
	_, err = o.plane.Remove(ctx, []*metapb.ChunkRef{refOf(h, pg.Epoch)})
	if err != nil && errs.KindOf(err) != errs.DriveFailed {
		return false, errs.Wrap(errs.KindOf(err), "scrub", "orphan "+chunkName(h.Owner, c.id), err)
	}
	o.log.Info("orphan removed", "what", chunkName(h.Owner, c.id), "born", msTime(c.id.BirthMS()))
	return true, nil
}

// finishRemoval removes a chunk that was deleted while a drive was not in its group, if the position returned before
// Sweep released the old shards. The proof is the tombstone of another drive, and that no row names the chunk. After an
// error, the chunk is left to Scrub.
func (r *Resync) finishRemoval(ctx context.Context, run *resyncRun, c *chunk) (removed bool) {
	if c.id.BirthMS() < r.cfg.Slots.Topology().KeepMS || // after a restore, no row proves anything
		slices.ContainsFunc(c.shards, func(sh shard) bool { return !run.targets(sh.src.drive) }) {
		return false
	}
	hasTombstone := func(s *source) bool {
		return s.err == nil && errs.Is(probe(ctx, s.store, storage.ShardID{PG: run.pg.ID, Chunk: c.id}), errs.Gone)
	}
	if !slices.ContainsFunc(run.srcs, hasTombstone) {
		return false
	}
	h, err := c.header(ctx, run.pg.ID, nil)
	if err != nil {
		return false
	}
	if named, _, err := r.cfg.Refers.Refers(ctx, h.Owner, c.id); named || err != nil {
		return false
	}
	_, err = r.cfg.Plane.Remove(ctx, []*metapb.ChunkRef{refOf(&h, run.pg.Epoch)})
	return err == nil
}
