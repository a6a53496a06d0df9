package garbage

import (
	"context"
	"slices"

	"cairn/proto/metapb"
	"cairn/storage"
	"cairn/storage/topology"
)

// collect removes the chunks of a page of rows and drops the rows whose removal all drives have acknowledged. The
// cursor of the range moves past the page only if every command succeeded.
func (c *Collector) collect(
	ctx context.Context, g topology.GroupID, rs *rangeState, rows []Row, held func(storage.WriteID) bool,
) (int64, error) {
	if len(rows) == 0 {
		return 0, nil
	}
	var k kept
	b := batch{}
	var gone []ID
	var chunks int64
	flush := func() error {
		n := len(b.rows)
		ids, removed, err := c.remove(ctx, b.rows, rs.frontier)
		gone, chunks = append(gone, ids...), chunks+removed
		k.blocked += n - len(ids)
		b = batch{}
		return err
	}
	needed := c.cfg.Needed(ctx, g)
	for _, r := range rows {
		if w, ok := writeID(r.Row.GetPinWrite()); (ok && held(w)) || needed(r) {
			k.held++
			continue
		}
		if !sound(r.Row) {
			// Never drop such a row: the space that it was meant to free would be lost without a trace.
			k.bad++
			c.cfg.Logger.Error("garbage row invalid, not dropping it", "group", g, "seq", r.ID.Seq, "n", r.ID.N)
			continue
		}
		if c.awaitsWake(rs, r) {
			continue
		}
		b.rows, b.chunks = append(b.rows, r), b.chunks+len(r.Row.Chunks)
		if b.chunks >= c.cfg.RemoveChunks {
			if err := flush(); err != nil {
				return 0, err
			}
		}
	}
	if err := flush(); err != nil {
		return 0, err
	}
	// A page never contains more rows than one command may name.
	if len(gone) > 0 {
		if err := c.cfg.Meta.DropGarbage(ctx, g, gone); err != nil {
			return 0, err
		}
	}
	last := rows[len(rows)-1].ID
	rs.cursor = last
	if rs.frontier.Compare(last) < 0 {
		rs.frontier = last
	}
	rs.kept.held += k.held
	rs.kept.blocked += k.blocked
	rs.kept.bad += k.bad
	c.mu.Lock()
	c.mu.stats.RowsDropped += int64(len(gone))
	c.mu.stats.ChunksRemoved += chunks
	c.mu.Unlock()
	return int64(len(gone)), nil
}

// awaitsWake reports whether a row has a chunk on resting drives. A new round begins when these wake.
func (c *Collector) awaitsWake(rs *rangeState, r Row) bool {
	for _, ref := range r.Row.Chunks {
		if pg := storage.PGID(ref.Pg); c.cfg.Rest.RemovalWaits(pg) {
			if !slices.Contains(rs.resting, pg) {
				rs.resting = append(rs.resting, pg)
			}
			return true
		}
	}
	return false
}

// batch contains the rows of one removal.
type batch struct {
	rows   []Row
	chunks int
}

// sound reports whether all chunks in the row are valid, so that they can be removed.
func sound(r *metapb.GarbageRow) bool {
	if r == nil {
		return false
	}
	for _, ref := range r.Chunks {
		if len(ref.GetId()) != len(storage.ChunkID{}) || ref.Pg == 0 {
			return false
		}
	}
	return true
}

// remove sends the chunks of the rows to the drives. It returns the rows whose removal every drive has acknowledged,
// and the number of their chunks. It returns only errors of ctx, because responses of drives only affect their
// placement group.
func (c *Collector) remove(ctx context.Context, rows []Row, frontier ID) (ids []ID, chunks int64, err error) {
	var open, blocked []Row
	for _, r := range rows {
		switch {
		case !c.blocks.anyOf(r.Row.Chunks):
			open = append(open, r)
		case r.ID.Compare(frontier) > 0:
			blocked = append(blocked, r) // new row: send it once, so that the drives that respond free the space now
		}
	}
	acked := func(rs []Row) {
		for _, r := range rs {
			for _, ref := range r.Row.Chunks {
				c.blocks.clear(storage.PGID(ref.Pg))
			}
		}
	}
	take := func(rs []Row) {
		for _, r := range rs {
			ids = append(ids, r.ID)
			chunks += int64(len(r.Row.Chunks))
		}
	}
	if done, _ := c.try(ctx, refsOf(open)); done {
		acked(open)
		take(open)
	} else {
		take(c.removeByPG(ctx, open))
	}
	if done, _ := c.try(ctx, refsOf(blocked)); done {
		acked(blocked)
		take(blocked)
	}
	return ids, chunks, ctx.Err()
}

// removeByPG determines which placement groups did not acknowledge the removal, and returns the rows whose chunks are
// all in other groups.
func (c *Collector) removeByPG(ctx context.Context, rows []Row) (done []Row) {
	byPG := make(map[storage.PGID][]*metapb.ChunkRef)
	for _, r := range rows {
		for _, ref := range r.Row.Chunks {
			byPG[storage.PGID(ref.Pg)] = append(byPG[storage.PGID(ref.Pg)], ref)
		}
	}
	acked := make(map[storage.PGID]bool, len(byPG))
	for pg, refs := range byPG {
		ok, err := c.try(ctx, refs)
		if ctx.Err() != nil {
			return nil
		}
		acked[pg] = ok
		if ok {
			c.blocks.clear(pg)
		} else if c.blocks.block(pg, err) && err != nil { // otherwise, a drive is down, which the operator has been told
			c.cfg.Logger.Warn("cannot reclaim space of removed chunks yet, drives not responding", "pg", pg, "err", err)
		}
	}
	for _, r := range rows {
		all := true
		for _, ref := range r.Row.Chunks {
			all = all && acked[storage.PGID(ref.Pg)]
		}
		if all {
			done = append(done, r)
		}
	}
	return done
}

func (c *Collector) try(ctx context.Context, refs []*metapb.ChunkRef) (bool, error) {
	if len(refs) == 0 {
		return true, nil
	}
	done, err := c.cfg.Plane.Remove(ctx, refs)
	return done && err == nil, err
}

func refsOf(rows []Row) (refs []*metapb.ChunkRef) {
	for _, r := range rows {
		refs = append(refs, r.Row.Chunks...)
	}
	return refs
}
