package chunkio

import (
	"bytes"
	"cmp"
	"context"
	"crypto/sha256"
	"sync"
	"sync/atomic"
	"time"

	"cairn/proto/metapb"
	"cairn/storage"
	"cairn/storage/base/errs"
	"cairn/storage/placement"
	"cairn/storage/topology"
)

const (
	runConcurrency = 2                // per chunk: while one run is written and read back, the next one is being read
	runWait        = 10 * time.Minute // for the memory of a run, which other runs hold while they yield to clients
)

// Rebuild computes shards of every stripe of a chunk from the others, appends them to the current drives of the
// placement group, and reads them back. If it returns nil, each of them was on its drive and had the correct contents.
// Rebuild processes a few runs at a time and may be repeated. It does not read the given shards, so these may be
// corrupt. During a move, it copies a shard from the previous drive, if that drive has it.
//
// Errors: InvalidArgument (an index is outside the scheme); Unavailable (too few other shards can be read, or a target
// drive is unreachable); Corrupt (too few shards are intact); Conflict, DriveFull, StaleEpoch and others from
// ShardStore.Append; Gone (the chunk was removed).
func (p *Plane) Rebuild(ctx context.Context, owner storage.Owner, ref *metapb.ChunkRef, indexes []int) error {
	return p.rebuild(ctx, owner, ref, indexes, rebuildAll)
}

// RebuildMissing is Rebuild for only those of the shards that their drives lack. A write records a shard index as
// missing if its drive was late for a single stripe, and most of these shards exist a moment later. Checking a shard
// takes one read, and rebuilding it k reads and a write.
func (p *Plane) RebuildMissing(ctx context.Context, owner storage.Owner, ref *metapb.ChunkRef, indexes []int) error {
	return p.rebuild(ctx, owner, ref, indexes, rebuildMissing)
}

// RebuildUnverified is Rebuild without the read-back, and with deferred appends (ShardHeader.Deferred). The caller must
// read the shards later, before it relies on them.
func (p *Plane) RebuildUnverified(ctx context.Context, owner storage.Owner, ref *metapb.ChunkRef, indexes []int) error {
	return p.rebuild(ctx, owner, ref, indexes, rebuildUnverified)
}

type rebuildMode int

const (
	rebuildAll rebuildMode = iota
	rebuildMissing
	rebuildUnverified
)

// rebuild starts no further runs after an error. Those in progress finish, so that their work is kept.
func (p *Plane) rebuild(ctx context.Context, owner storage.Owner, ref *metapb.ChunkRef, indexes []int, mode rebuildMode) error {
	c, err := p.readChunk(ctx, ref)
	if err != nil {
		return err
	}
	var lost shardSet
	for _, i := range indexes {
		if i < 0 || i >= c.layout.Scheme.Shards() {
			return errs.Newf(errs.InvalidArgument, "chunkio.rebuild", c.id.String(), "shard %d of %s", i, c.layout.Scheme)
		}
		lost.add(i)
	}
	if lost == 0 {
		return nil
	}
	needed := func(p *Plane, g *group, waking shardSet) bool { return waking&lost == 0 && canRead(p, g, waking|lost) }
	if err := p.wake(ctx, c.group, background, needed); err != nil {
		return err
	}
	ctx, end := context.WithCancel(ctx) // ends reads that are no longer needed
	defer end()
	more, stop := context.WithCancelCause(ctx)
	defer stop(nil)
	stripes, length := c.layout.Stripes(), 1
	if c.group.rotating != 0 {
		length = storage.RunStripes(c.layout.ShardLen(0))
	}
	runs := (stripes + length - 1) / length
	var next atomic.Int32
	var wg sync.WaitGroup
	for range min(runConcurrency, runs) {
		own := *c // it stores what a read has learned
		wg.Go(func() {
			for n := int(next.Add(1)) - 1; n < runs && more.Err() == nil; n = int(next.Add(1)) - 1 {
				r := runRebuild{plane: p, mode: mode, owner: owner, chunk: &own, number: n, from: n * length, to: min((n+1)*length, stripes)}
				if err := r.do(ctx, lost); err != nil {
					stop(err) // only the first one has an effect
				}
			}
		})
	}
	wg.Wait()
	return context.Cause(more)
}

// runRebuild rebuilds shards of the stripes [from, to): a run on hard disks, and a single stripe on other drives. It
// computes all of them, then appends them together, and then reads them back.
type runRebuild struct {
	plane    *Plane
	mode     rebuildMode
	owner    storage.Owner
	chunk    *readChunk
	number   int // among the runs of the chunk
	from, to int

	memory *buffer // contains the payloads
	used   int     // bytes of memory
	shards []rebuiltShard

	lateTarget   error    // a current drive did not respond in time, which ends the run
	latePrevious shardSet // shards whose previous drive did not, and is not asked again
}

type rebuiltShard struct {
	id      storage.ShardID
	payload []byte
	store   storage.ShardStore // the drive to which it was appended
}

func (r *runRebuild) do(ctx context.Context, lost shardSet) (err error) {
	// Wait for the budget only once. It also limits the other buffers, which hold one stripe at a time.
	lane, wait := background+outbound, r.plane.cfg.BufferWait
	if r.to-r.from > 1 {
		lane, wait = rebuildLane, runWait
	}
	size := (r.to - r.from) * lost.count() * r.chunk.layout.ShardLen(r.from)
	if r.memory, err = r.plane.buffers.getWithin(ctx, lane, size, wait); err != nil {
		return err
	}
	defer r.memory.release()
	if lane == rebuildLane {
		// A disk that hangs keeps the buffer, which must not stop the repair of other disks.
		defer r.plane.buffers.transfer(r.memory, burstLane)
	}
	for stripe := r.from; stripe < r.to; stripe++ {
		left := lost
		for i := range lost.indexes() {
			if (r.mode == rebuildMissing && r.present(ctx, stripe, i)) || r.copyFromPrevious(ctx, stripe, i) {
				left.remove(i)
			}
		}
		if r.lateTarget != nil {
			return r.lateTarget
		}
		if err = r.compute(ctx, stripe, left); err != nil {
			break // the earlier stripes are still worth storing
		}
	}
	if err := r.appendAll(ctx); err != nil {
		return err
	}
	if err != nil || r.mode == rebuildUnverified {
		return err
	}
	return r.readBack(ctx)
}

func (r *runRebuild) id(stripe, i int) storage.ShardID {
	return storage.ShardID{PG: r.chunk.group.pg.ID, Chunk: r.chunk.id, Stripe: uint16(stripe), Index: uint8(i)}
}

// ahead returns the argument of storage.WithReadAhead for a stripe.
func (r *runRebuild) ahead(stripe int) int {
	if stripe > r.from {
		return 0
	}
	return r.to - stripe - 1
}

// add copies a shard that must be appended.
func (r *runRebuild) add(stripe, i int, payload []byte) {
	kept := r.memory.b[r.used : r.used+len(payload)]
	r.used += copy(kept, payload)
	r.shards = append(r.shards, rebuiltShard{id: r.id(stripe, i), payload: kept})
}

// read reads an entire shard and passes it to use. Each read has its own buffer, because a drive that is late may still
// write to it.
func (r *runRebuild) read(ctx context.Context, from *drive, store storage.ShardStore, id storage.ShardID, use func([]byte)) error {
	buf, err := r.readBuffer(ctx, r.chunk.layout.ShardLen(int(id.Stripe)))
	if err != nil {
		return err
	}
	defer buf.release()
	ctx, cancel := r.plane.withDeadline(storage.WithReadAhead(ctx, r.ahead(int(id.Stripe))), from, outbound)
	defer cancel()
	err = r.plane.readWithTimeout(ctx, store, id, buf.b, buf)
	if err == nil {
		use(buf.b)
	}
	return err
}

// readBuffer waits for the budget, which limits what hanging drives can hold, unless the run has already done so.
func (r *runRebuild) readBuffer(ctx context.Context, n int) (*buffer, error) {
	if r.memory.lane == rebuildLane {
		return r.plane.buffers.get(ctx, background+outbound, n)
	}
	return r.plane.buffers.force(background+outbound, n), nil // one at a time per run
}

// present reports whether the current drive of shard i has the shard of a stripe, and it is intact.
func (r *runRebuild) present(ctx context.Context, stripe, i int) bool {
	store, _, err := r.plane.target(r.chunk, i)
	if err != nil {
		return false
	}
	if err = r.verify(ctx, store, r.id(stripe, i), nil); errs.Is(err, errs.Timeout) {
		r.lateTarget = err
	}
	return err == nil
}

// copyFromPrevious copies a shard from its previous drive during a move. This takes one read instead of k, which
// matters if the network is slow. If it fails for any reason, the shard is computed from the others.
func (r *runRebuild) copyFromPrevious(ctx context.Context, stripe, i int) bool {
	p, c := r.plane, r.chunk
	if !c.movingShards().without(r.latePrevious).has(i) {
		return false
	}
	_, before := placement.DriveAt(&c.group.pg, i)
	store := p.cfg.Store(before)
	if store == nil || c.view.topology.Drives[before].State != topology.DriveActive || p.drive(before).slow.Load() {
		return false
	}
	err := r.read(ctx, p.drive(before), store.Behind(), r.id(stripe, i), func(shard []byte) { r.add(stripe, i, shard) })
	if errs.Is(err, errs.Timeout) {
		r.latePrevious.add(i)
	}
	return err == nil
}

// compute decodes the lost shards of a stripe from the others.
func (r *runRebuild) compute(ctx context.Context, stripe int, lost shardSet) error {
	if lost == 0 || ctx.Err() != nil {
		return ctx.Err()
	}
	c := r.chunk
	s := newStripeRead(&reader{plane: r.plane, ctx: ctx, owner: r.owner, lane: background + outbound}, piece{chunk: c, stripe: stripe, ahead: r.ahead(stripe)})
	defer s.close()
	s.lo, s.hi, s.skip = 0, c.layout.ShardLen(stripe), lost
	if scheme := c.layout.Scheme; scheme.Shards()-lost.count() < int(scheme.K) {
		s.skip = lost &^ c.movingShards()
	}
	s.takeTurns(r.number)
	if err := s.gatherAny(); err != nil {
		return err
	}
	shards := s.shards()
	lacking := lost
	for i, shard := range shards {
		if len(shard) > 0 {
			lacking.remove(i)
		}
	}
	if err := s.compute(shards, lacking); err != nil {
		return err
	}
	for i := range lost.indexes() {
		r.add(stripe, i, shards[i])
	}
	return nil
}

// rebuildCostInZone replaces cost for a shard in this zone. All of them are equally near for a rebuild, unless a link
// is full. Otherwise, the link to one neighbor would set the pace while those to other zones are idle.
func (r *reader) rebuildCostInZone(c *readChunk, i int) int {
	return int(min(r.plane.link(c.group.drives[i].id, r.lane).Backlog/delayStep, costs-1))
}

// appendAll appends the shards concurrently, so that those for the same drive share a sync.
func (r *runRebuild) appendAll(ctx context.Context) error {
	if err := ctx.Err(); err != nil {
		return err
	}
	began, results := time.Now(), make([]error, len(r.shards))
	var wg sync.WaitGroup
	for n := range r.shards {
		s := &r.shards[n]
		header := storage.ShardHeader{ID: s.id, Owner: r.owner, Layout: r.chunk.layout, Deferred: r.mode == rebuildUnverified}
		if s.store, header.Epoch, results[n] = r.plane.target(r.chunk, int(s.id.Index)); results[n] == nil {
			wg.Go(func() { results[n] = r.append(ctx, s, header) })
		}
	}
	wg.Wait()
	if r.memory.lane == rebuildLane && len(r.shards) > 0 {
		r.plane.adaptLane(rebuildLane, r.memory, time.Since(began))
	}
	return cmp.Or(results...)
}

// append appends one shard. If its drive keeps the payload afterwards, that counts as lag, and a drive with too much
// lag gets no further shards.
func (r *runRebuild) append(ctx context.Context, s *rebuiltShard, header storage.ShardHeader) error {
	d, bytes := r.chunk.group.drives[s.id.Index], int64(cap(r.memory.b)/len(r.shards))
	if r.memory.lane == rebuildLane && d.lag.Load() > r.plane.lagMax {
		return errs.New(errs.Unavailable, "chunkio.rebuild", d.id.Short(), "the drive for the shard does not respond")
	}
	ctx, cancel := r.plane.withDeadline(ctx, d, inbound)
	defer cancel()
	var ended atomic.Bool // set by the return of the call and by that of the payload, in any order
	r.memory.retain()
	err := s.store.Append(ctx, header, s.payload, func() {
		if ended.Swap(true) {
			d.lag.Add(-bytes)
		}
		r.memory.release()
	})
	if !ended.Swap(true) {
		d.lag.Add(bytes)
	}
	if err == nil {
		r.plane.noteProgress(r.chunk.group, int(s.id.Index), inbound)
	}
	return err
}

func (r *runRebuild) readBack(ctx context.Context) error {
	for _, s := range r.shards {
		if err := r.verify(ctx, s.store, s.id, s.payload); err != nil {
			return err
		}
	}
	return nil
}

// verify checks that a shard is intact on its current drive and, unless want is nil, has these bytes. A node in another
// zone reads the shard itself, and sends only its hash.
func (r *runRebuild) verify(ctx context.Context, store storage.ShardStore, id storage.ShardID, want []byte) (err error) {
	d, same := r.chunk.group.drives[id.Index], want == nil
	remote, hashed := store.(storage.Remote)
	if hashed = hashed && r.plane.cfg.Distance(d.id) >= otherZone; hashed {
		var sum [sha256.Size]byte
		sum, err = remote.Digest(storage.WithReadAhead(ctx, r.ahead(int(id.Stripe))), id, r.chunk.layout.ShardLen(int(id.Stripe)))
		same = same || sum == sha256.Sum256(want)
	}
	if !hashed || errs.Is(err, errs.NotImplemented) {
		err = r.read(ctx, d, store, id, func(got []byte) { same = want == nil || bytes.Equal(got, want) })
	}
	if err == nil && !same {
		return errs.Newf(errs.Corrupt, "chunkio.rebuild", id.String(), "the written data reads back differently")
	}
	return err
}

// movingShards returns the shards whose positions have moved and are being filled. Their previous drives still have
// them.
func (c *readChunk) movingShards() (moving shardSet) {
	for i := range c.layout.Scheme.Shards() {
		if now, before := placement.DriveAt(&c.group.pg, i); !before.IsZero() && before != now {
			moving.add(i)
		}
	}
	return moving
}

// target returns the current drive of shard i.
func (p *Plane) target(c *readChunk, i int) (storage.ShardStore, storage.Epoch, error) {
	v := p.view()
	g := v.groups[c.group.pg.ID]
	if g == nil || g.pg.Scheme != c.layout.Scheme {
		return nil, 0, errs.New(errs.Unavailable, "chunkio.rebuild", c.id.String(), "the placement group no longer exists")
	}
	d := g.drives[i].id
	store := p.cfg.Store(d)
	if !g.active.has(i) || store == nil {
		return nil, 0, errs.New(errs.Unavailable, "chunkio.rebuild", d.Short(), "the drive for the shard is down")
	}
	return store.Behind(), g.pg.Epoch, nil
}

// readWithTimeout is like ReadAt, but returns when ctx ends. The buffer is retained until the drive no longer uses it.
func (p *Plane) readWithTimeout(ctx context.Context, store storage.ShardStore, id storage.ShardID, mem []byte, buf *buffer) error {
	result := make(chan error, 1)
	buf.retain()
	go func() {
		defer buf.release()
		result <- store.ReadAt(ctx, id, 0, mem)
	}()
	select {
	case err := <-result:
		return err
	case <-ctx.Done():
		return errs.Wrap(errs.Timeout, "chunkio.read", id.String(), context.Cause(ctx))
	}
}
