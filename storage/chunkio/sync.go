package chunkio

import (
	"context"
	"slices"
	"time"

	"cairn/storage"
	"cairn/storage/base/errs"
	"cairn/storage/base/retry"
	"cairn/storage/topology"
)

// deferredTripMax is the longest round trip at which a separate request for a sync costs less than the syncs it saves.
const deferredTripMax = 10 * time.Millisecond

// mayDeferSyncs reports whether the drives should sync a new chunk once, instead of for each stripe.
//
// A drive that goes away before that sync takes all its shards of the chunk with it, and their buffers are gone. So the
// others must still have more than k shards (rule 5 of placement.Quorum). Otherwise, as with 2+1, an upload would not
// survive the restart of a node.
func (w *writer) mayDeferSyncs(c *chunk) bool {
	if c.layout.Stripes() <= windowStripes {
		return false
	}
	for i := range c.try.indexes() {
		link := w.plane.link(c.group.drives[i].id, w.lane)
		provenSlow := link.Slow && !link.Unproven
		if provenSlow || link.RoundTrip > deferredTripMax {
			return false
		}
	}
	k := int(c.layout.Scheme.K)
	return c.layout.Scheme.M == 0 || !needsEveryShardAfterLoss(w.plane.view().topology, c.group, c.try, k)
}

// needsEveryShardAfterLoss reports whether the loss of one drive, disk, node, machine or zone can leave exactly k of the
// shards. With fewer, the write would fail even if they had been synced.
func needsEveryShardAfterLoss(t *topology.Topology, g *group, shards shardSet, k int) bool {
	spare, layout := shards.count()-k, &t.Protection.Layout
	for i := range shards.indexes() {
		var disk, node, machine, zone shardSet // the shards that fail together with this one
		a := t.Drives[g.drives[i].id]
		for j := range shards.indexes() {
			b := t.Drives[g.drives[j].id]
			if layout.Disk(a.ID) == layout.Disk(b.ID) {
				disk.add(j)
			}
			if a.Node == b.Node {
				node.add(j)
			}
			if layout.Host(a.Node) == layout.Host(b.Node) {
				machine.add(j)
			}
			if a.Zone == b.Zone {
				zone.add(j)
			}
		}
		if slices.Contains([]int{disk.count(), node.count(), machine.count(), zone.count()}, spare) {
			return true
		}
	}
	return spare <= 1
}

// syncPrevious syncs the chunk before c, whose stripes are all settled. Write syncs the last one at its end.
func (w *writer) syncPrevious(c *chunk) error {
	if i := slices.Index(w.chunks, c); i > 0 {
		return w.plane.syncStaged(w.ctx, &w.chunks[i-1].staged)
	}
	return nil
}

// syncStaged makes the deferred appends of a chunk durable. Afterwards, each of its shards is durable or recorded as
// missing. The chunk must get no further stripes. Error: ctx's.
func (p *Plane) syncStaged(ctx context.Context, c *stagedChunk) error {
	now := p.staged.read(c)
	if now.unsynced.empty() {
		return nil
	}
	durable := p.syncShards(ctx, &now)
	if err := ctx.Err(); err != nil {
		return err
	}
	p.staged.mu.Lock()
	defer p.staged.mu.Unlock()
	c.missing, c.unsynced = c.missing.union(c.unsynced.without(durable)), 0
	return nil
}

// syncShards returns the shards of a chunk that are durable in every stripe. It waits for drives as long as a stripe
// would.
func (p *Plane) syncShards(ctx context.Context, c *stagedChunk) (durable shardSet) {
	type result struct {
		index int
		err   error
	}
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	g, pending, lane := c.group, c.unsynced.without(c.missing), laneOf(ctx, inbound)
	results := make(chan result, pending.count())
	for i := range pending.indexes() {
		go func() { results <- result{i, p.syncShard(ctx, c, i)} }()
	}
	durable = g.all.without(c.missing).without(pending)
	poll := time.NewTicker(quorumPoll)
	defer poll.Stop()
	for sent, quorumAt := time.Now(), (time.Time{}); ctx.Err() == nil; {
		if newer := p.view().groups[g.pg.ID]; newer != nil && slices.Equal(newer.pg.Drives, g.pg.Drives) {
			g = newer // an outage may have been recorded
		}
		awaited := pending.intersect(g.active)
		left := p.timeLeft(g, awaited, lane, sent)
		if g.isQuorum(durable) {
			if quorumAt.IsZero() {
				quorumAt = time.Now()
			}
			left = p.graceLeft(g, awaited, lane, quorumAt)
		}
		if awaited.empty() || left <= 0 {
			break
		}
		select {
		case r := <-results:
			if pending.remove(r.index); r.err == nil {
				durable.add(r.index)
				p.noteProgress(g, r.index, inbound)
			}
		case <-poll.C:
		case <-ctx.Done():
		}
	}
	return durable
}

// syncShard asks one drive. It tries again while the drive is busy, and once after a connection has broken.
func (p *Plane) syncShard(ctx context.Context, c *stagedChunk, i int) error {
	last := storage.ShardID{PG: c.group.pg.ID, Chunk: c.id, Stripe: uint16(c.layout.Stripes() - 1), Index: uint8(i)}
	for attempt := 1; ; attempt++ {
		store := p.cfg.Store(c.group.drives[i].id)
		if store == nil {
			return errs.New(errs.DriveFailed, "chunkio.sync", c.group.drives[i].id.Short(), "the drive is unreachable")
		}
		err := store.SyncChunk(ctx, last)
		again := errs.Is(err, errs.Busy) || (attempt == 1 && errs.Is(err, errs.Unavailable))
		if !again || !retry.Sleep(ctx, retry.Delay(resendPauseMin, resendPauseMax, attempt)) {
			return err
		}
	}
}
