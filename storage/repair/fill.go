package repair

import (
	"context"
	"slices"
	"sync"
	"time"

	"cairn/storage"
	"cairn/storage/base/errs"
)

// filled is the result for one chunk.
type filled struct {
	item    Item
	rebuilt bool
	blocks  bool  // if err is set: the chunk is missing on a dirty slot, so the slot must not be cleared
	err     error //
}

// doPage processes chunks from the page until it is empty, the time is over or the table has changed, with up to
// Parallel chunks at a time. Each goroutine continues with the next chunk immediately, so they wait for the slowest one
// only at the end.
func (r *Resync) doPage(ctx context.Context, run *resyncRun, until time.Time) (done int64, err error) {
	batch := run.page
	results := make([]filled, len(batch))
	var mu sync.Mutex
	n := 0
	next := func() int { // returns the next chunk, or -1 if it must wait for another step; a step always processes at least one chunk
		mu.Lock()
		defer mu.Unlock()
		if n == len(batch) || n > 0 && (!time.Now().Before(until) || run.changed(r.cfg.Slots.Topology())) {
			return -1
		}
		n++
		return n - 1
	}
	var wg sync.WaitGroup
	for range min(r.cfg.Parallel, len(batch)) {
		wg.Go(func() {
			for more := true; more; {
				r.places <- struct{}{} // every holder returns it, because all work done while holding it ends with ctx
				i := next()
				if more = i >= 0; more {
					results[i] = r.fill(ctx, run, &batch[i])
				}
				<-r.places
			}
		})
	}
	wg.Wait()
	run.page = batch[n:]
	if ctx.Err() != nil {
		return 0, ctx.Err()
	}
	for i, x := range results[:n] {
		k := chunkKey{run.pg.ID, batch[i].id}
		if x.err != nil {
			if x.blocks { // otherwise, Scrub reports it
				run.left, run.lastErr = run.left+1, x.err
				r.bad.failed(k, x.item, x.err)
			}
			r.warn(ctx, "failed to resync chunk, will retry", x.err, "what", x.item.What, "pg", run.pg.ID)
			continue
		}
		r.bad.clear(k)
		done++
		if x.rebuilt {
			r.mu.Lock()
			r.mu.status.Rebuilt++
			r.mu.Unlock()
		}
	}
	return done, nil
}

// fill creates the shards of a chunk that the drives lack.
func (r *Resync) fill(ctx context.Context, run *resyncRun, c *chunk) (f filled) {
	f.item.What = "chunk " + c.id.String()
	if r.finishRemoval(ctx, run, c) {
		return f
	}
	stripes := c.stripes()
	lacking, err := r.lacking(ctx, run, c, stripes)
	if err != nil || len(lacking) == 0 {
		return filled{f.item, false, true, err}
	}
	f.blocks = slices.ContainsFunc(lacking, func(i int) bool { return slices.Contains(run.slots, i) })
	h, err := c.header(ctx, run.pg.ID, run.targets)
	if err != nil {
		h, err = c.header(ctx, run.pg.ID, nil)
	}
	if errs.Is(err, errs.Gone) || errs.Is(err, errs.NotFound) {
		f.err = r.stillListed(ctx, run, c, err)
		return f
	}
	if err != nil {
		f.err = err
		return f
	}
	f.item = chunkItem(h.Owner, c.id)
	ref := refOf(&h, run.pg.Epoch)
	if h.Layout.Length == 0 || stripesOf(ref) != stripes || !c.enough(stripes, int(run.pg.Scheme.K)) {
		if ref, err = r.cfg.Refers.Ref(ctx, h.Owner, c.id); err != nil {
			f.err = err
			return f
		}
		if ref == nil {
			// This is a write that is in progress or was never committed, so nothing must be repaired. Its commit records which
			// shards are missing, and Rows repairs them. But shards that the write stored on the previous drive of the slot
			// cannot be found once the slot is cleared. Sweep copies them here later. Until then, the other drives must have
			// enough shards.
			if run.pg.Scheme.M == 0 && r.cfg.Now().UnixMilli()-c.id.BirthMS() <= writeTimeMax.Milliseconds() {
				f.blocks, f.err = true, errs.New(errs.Busy, "resync", f.item.What, "a write that began before the place moved is not over yet")
			}
			return f
		}
		if lacking, f.err = r.lacking(ctx, run, c, stripesOf(ref)); f.err != nil || len(lacking) == 0 {
			return f
		}
		f.blocks = slices.ContainsFunc(lacking, func(i int) bool { return slices.Contains(run.slots, i) })
	}
	rebuild := r.cfg.Plane.Rebuild
	if r.filledMeanwhile(ctx, run, c, stripesOf(ref), lacking[0]) {
		rebuild = r.cfg.Plane.RebuildMissing
	} else if run.verifiesLater(lacking) {
		rebuild = r.cfg.Plane.RebuildUnverified
	}
	err = rebuild(ctx, h.Owner, ref, lacking)
	if err == nil || errs.Is(err, errs.Gone) {
		f.rebuilt = err == nil
		return f
	}
	// A chunk without references does not need to be repaired.
	refers, _, rerr := r.cfg.Refers.Refers(ctx, h.Owner, c.id)
	if rerr != nil {
		f.err = rerr
	} else if refers {
		f.err = err
		r.cfg.Damage.suspect(ctx, h.Owner, c.id)
	}
	return f
}

// filledMeanwhile reports whether a slot has got the chunk's last shard since it was listed, as when Rows was first.
func (r *Resync) filledMeanwhile(ctx context.Context, run *resyncRun, c *chunk, stripes, slot int) bool {
	drive := run.pg.Drives[slot]
	store := r.cfg.Slots.Store(drive)
	return store != nil && stripes > 0 && c.found(stripes, &drive)[stripes-1]&(1<<slot) == 0 &&
		probe(ctx, store, storage.ShardID{PG: run.pg.ID, Chunk: c.id, Stripe: uint16(stripes - 1), Index: uint8(slot)}) == nil
}

// stillListed distinguishes a chunk that was removed since its page was read, which is no error, from one whose headers
// cannot be read.
func (r *Resync) stillListed(ctx context.Context, run *resyncRun, c *chunk, err error) error {
	for _, s := range c.shards {
		still := false
		lerr := s.src.store.List(ctx, run.pg.ID, c.id, func(i storage.ShardInfo) bool {
			still = i.ID.Chunk == c.id
			return false
		})
		if lerr != nil {
			return lerr
		}
		if still {
			return err
		}
	}
	return nil
}

// writeTimeMax is how long a write may take to reach all its drives. During this time, it is not repaired.
const writeTimeMax = 10 * time.Minute

// lacking returns the slots whose drive is reachable but does not have the slot's shard of every stripe.
func (r *Resync) lacking(ctx context.Context, run *resyncRun, c *chunk, stripes int) (out []int, err error) {
	settled := r.cfg.Now().UnixMilli()-c.id.BirthMS() > writeTimeMax.Milliseconds()
	for i, drive := range run.pg.Drives {
		at := slices.IndexFunc(run.srcs, func(s *source) bool { return s.drive == drive && s.err == nil })
		dirty := slices.Contains(run.slots, i)
		if at < 0 || !dirty && !settled {
			continue
		}
		lacks := false
		for stripe, bits := range c.found(stripes, &drive) {
			if lacks = bits&(1<<i) == 0; lacks {
				break
			}
			if !dirty {
				continue
			}
			id := storage.ShardID{PG: run.pg.ID, Chunk: c.id, Stripe: uint16(stripe), Index: uint8(i)}
			switch err := probe(ctx, run.srcs[at].store, id); {
			case err == nil:
			case errs.Is(err, errs.Gone):
				return nil, nil
			case errs.Is(err, errs.Corrupt), errs.Is(err, errs.NotFound):
				lacks = true
			default:
				return nil, err
			}
			if lacks {
				break
			}
		}
		if lacks {
			out = append(out, i)
		}
	}
	return out, nil
}

// probe checks whether a listed shard exists. It reads no data. Otherwise, a drive that disconnects and returns
// frequently would be read completely each time.
func probe(ctx context.Context, s storage.ShardStore, id storage.ShardID) error {
	return s.Behind().ReadAt(ctx, id, 0, nil)
}

func (r *Resync) warn(ctx context.Context, msg string, err error, args ...any) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.mu.warner.warn(ctx, msg, err, args...)
}
