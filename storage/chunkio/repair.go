package chunkio

import (
	"bytes"
	"context"
	"math/bits"
	"slices"
	"sync"
	"sync/atomic"

	"cairn/cluster"
	"cairn/proto/metapb"
	"cairn/storage"
	"cairn/storage/errs"
	"cairn/storage/placement"
)

// Rebuild computes shards of every stripe of a chunk from the others, appends them to the current drives of the
// placement group, and reads them back. If it returns nil, each of them was on its drive and had the correct contents.
// Rebuild processes a few stripes at a time and may be repeated. It does not read the given shards, so these may be
// corrupt. During a move, it copies a shard from the previous drive, if that drive has it.
//
// Errors: InvalidArgument (an index is outside the scheme); Unavailable (too few other shards can be read, or a target
// drive is unreachable); Corrupt (too few shards are intact); Conflict, DriveFull, StaleEpoch and others from
// ShardStore.Append; Gone (the chunk was removed).
func (p *Plane) Rebuild(ctx context.Context, owner storage.Owner, ref *metapb.ChunkRef, indexes []int) error {
	return p.eachStripe(ctx, ref, indexes, func(ctx context.Context, c *readChunk, stripe int, lost uint64) error {
		return p.rebuildStripe(ctx, owner, c, stripe, lost)
	})
}

// RebuildMissing is Rebuild for only those of the shards that their drives lack. A write records a shard index as
// missing if its drive was late for a single stripe, and most of these shards exist a moment later. Checking a shard
// takes one read, and rebuilding it k reads and a write.
func (p *Plane) RebuildMissing(ctx context.Context, owner storage.Owner, ref *metapb.ChunkRef, indexes []int) error {
	return p.eachStripe(ctx, ref, indexes, func(ctx context.Context, c *readChunk, stripe int, lost uint64) error {
		for rest := lost; rest != 0; rest &= rest - 1 {
			if i := bits.TrailingZeros64(rest); p.holds(ctx, c, stripe, i) {
				lost &^= 1 << i
			}
		}
		if lost == 0 {
			return nil
		}
		return p.rebuildStripe(ctx, owner, c, stripe, lost)
	})
}

// eachStripe calls fn for the stripes of a chunk, a few at a time, with the indexes as bits. It stops at the first
// error.
func (p *Plane) eachStripe(ctx context.Context, ref *metapb.ChunkRef, indexes []int, fn func(ctx context.Context, c *readChunk, stripe int, lost uint64) error) error {
	c, err := p.readChunk(ctx, ref)
	if err != nil {
		return err
	}
	var lost uint64
	for _, i := range indexes {
		if i < 0 || i >= c.layout.Scheme.Shards() {
			return errs.Newf(errs.InvalidArgument, "chunkio.rebuild", c.id.String(), "shard %d of %s", i, c.layout.Scheme)
		}
		lost |= 1 << i
	}
	if lost == 0 {
		return nil
	}
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	stripes := c.layout.Stripes()
	var next atomic.Int32
	var wg sync.WaitGroup
	for range min(stripesAtOnce, stripes) {
		c, err := p.readChunk(ctx, ref) // each goroutine needs its own, because it stores what a read has learned
		if err != nil {
			return err
		}
		wg.Go(func() {
			for stripe := int(next.Add(1)) - 1; stripe < stripes && ctx.Err() == nil; stripe = int(next.Add(1)) - 1 {
				if err := fn(ctx, c, stripe, lost); err != nil {
					cancel(err) // only the first one has an effect
				}
			}
		})
	}
	wg.Wait()
	return context.Cause(ctx)
}

// stripesAtOnce is the number of stripes of a chunk that are rebuilt at the same time: while one is written and read
// back, the next one is being read.
const stripesAtOnce = 2

// holds reports whether the current drive of shard i has the shard of a stripe, and it is intact.
func (p *Plane) holds(ctx context.Context, c *readChunk, stripe, i int) bool {
	store, _, err := p.target(c, i)
	if err != nil {
		return false
	}
	buf, err := p.buffers.get(ctx, background+outbound, c.layout.ShardLen(stripe))
	if err != nil {
		return false
	}
	defer buf.release()
	ctx, cancel := context.WithTimeout(ctx, p.cfg.ShardTimeout)
	defer cancel()
	id := storage.ShardID{PG: c.group.pg.ID, Chunk: c.id, Stripe: uint16(stripe), Index: uint8(i)}
	return p.readInTime(ctx, store, id, buf.b, buf) == nil
}

func (p *Plane) rebuildStripe(ctx context.Context, owner storage.Owner, c *readChunk, stripe int, lost uint64) error {
	// Wait for the budget only once, for the data that is read. It also limits the rest.
	n := c.layout.ShardLen(stripe)
	lane := background + outbound
	check, err := p.buffers.get(ctx, lane, n)
	if err != nil {
		return err
	}
	defer check.release()
	for rest := lost & c.moving(); rest != 0; rest &= rest - 1 {
		if i := bits.TrailingZeros64(rest); p.copyShard(ctx, owner, c, stripe, i, check) {
			lost &^= 1 << i
		}
	}
	if lost == 0 || ctx.Err() != nil {
		return ctx.Err()
	}
	r := &reader{plane: p, ctx: ctx, owner: owner, lane: lane}
	s := newStripeRead(r, piece{chunk: c, stripe: stripe})
	defer s.close()
	s.lo, s.hi, s.skip = 0, n, lost
	if scheme := c.layout.Scheme; scheme.Shards()-bits.OnesCount64(lost) < int(scheme.K) {
		s.skip = lost &^ c.moving()
	}
	s.takeTurns()
	if err := s.gatherAny(); err != nil {
		return err
	}
	shards := s.shards()
	lacking := lost
	for i, shard := range shards {
		if len(shard) > 0 {
			lacking &^= 1 << i
		}
	}
	if err := s.compute(shards, lacking); err != nil {
		return err
	}
	for rest := lost; rest != 0; rest &= rest - 1 {
		i := bits.TrailingZeros64(rest)
		if err := p.replaceShard(ctx, owner, c, stripe, i, shards[i], s.bufferOf(shards[i]), check); err != nil {
			return err
		}
	}
	return nil
}

// moving returns the shards whose positions have moved and are being filled. Their previous drives still have them.
func (c *readChunk) moving() (bits uint64) {
	for i := range c.layout.Scheme.Shards() {
		if now, before := placement.DriveAt(&c.group.pg, i); !before.IsZero() && before != now {
			bits |= 1 << i
		}
	}
	return bits
}

// copyShard copies a shard from its previous drive during a move. This takes one read instead of k, which matters if
// the network is slow. If copyShard fails for any reason, the shard is computed from the others.
func (p *Plane) copyShard(ctx context.Context, owner storage.Owner, c *readChunk, stripe, i int, check *buffer) bool {
	_, before := placement.DriveAt(&c.group.pg, i)
	store := p.cfg.Store(before)
	if store == nil || c.view.topology.Drives[before].State != cluster.DriveActive {
		return false
	}
	if d, ok := p.drives.Load(before); ok && d.(*drive).slow.Load() {
		return false
	}
	buf := p.buffers.force(background+outbound, c.layout.ShardLen(stripe)) // at most one per check buffer
	defer buf.release()
	in, cancel := context.WithTimeout(ctx, p.cfg.ShardTimeout)
	defer cancel()
	id := storage.ShardID{PG: c.group.pg.ID, Chunk: c.id, Stripe: uint16(stripe), Index: uint8(i)}
	if p.readInTime(in, storage.Behind(store), id, buf.b, buf) != nil {
		return false
	}
	return p.replaceShard(ctx, owner, c, stripe, i, buf.b, buf, check) == nil
}

// replaceShard appends a shard to its drive and reads it back. held is the buffer that contains payload.
func (p *Plane) replaceShard(ctx context.Context, owner storage.Owner, c *readChunk, stripe, i int, payload []byte, held, check *buffer) error {
	id := storage.ShardID{PG: c.group.pg.ID, Chunk: c.id, Stripe: uint16(stripe), Index: uint8(i)}
	store, epoch, err := p.target(c, i)
	if err != nil {
		return err
	}
	ctx, cancel := context.WithTimeout(ctx, p.cfg.ShardTimeout)
	defer cancel()
	held.retain()
	err = store.Append(ctx, storage.ShardHeader{ID: id, Epoch: epoch, Owner: owner, Layout: c.layout}, payload, held.release)
	if err != nil {
		return err
	}
	back := check.b[:len(payload)]
	if err := p.readInTime(ctx, store, id, back, check); err != nil {
		return err
	}
	if !bytes.Equal(back, payload) {
		return errs.Newf(errs.Corrupt, "chunkio.rebuild", id.String(), "the written data reads back differently")
	}
	return nil
}

// target returns the current drive of shard i.
func (p *Plane) target(c *readChunk, i int) (storage.ShardStore, storage.Epoch, error) {
	v := p.view()
	g := v.groups[c.group.pg.ID]
	if g == nil || g.pg.Scheme != c.layout.Scheme {
		return nil, 0, errs.New(errs.Unavailable, "chunkio.rebuild", c.id.String(), "the placement group no longer exists")
	}
	d := g.drives[i].id
	store := storage.Behind(p.cfg.Store(d))
	if g.active&(1<<i) == 0 || store == nil {
		return nil, 0, errs.New(errs.Unavailable, "chunkio.rebuild", d.Short(), "the drive for the shard is down")
	}
	return store, g.pg.Epoch, nil
}

// readInTime is like ReadAt, but returns when ctx ends. The buffer is retained until the drive no longer uses it.
func (p *Plane) readInTime(ctx context.Context, store storage.ShardStore, id storage.ShardID, mem []byte, buf *buffer) error {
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
		return errs.Wrap(errs.Timeout, "chunkio.read", id.String(), ctx.Err())
	}
}

// bufferOf returns the buffer that contains a shard.
func (s *stripeRead) bufferOf(shard []byte) *buffer {
	for _, b := range s.spare {
		if len(b.b) > 0 && &b.b[0] == &shard[0] {
			return b
		}
	}
	panic("chunkio: shard outside of every buffer") // every shard of a rebuild has its own buffer
}

// Remove notifies every drive that may have shards of the chunks, including the previous drives of moves in progress,
// that a committed delete has removed them. done reports whether every such drive has acknowledged this durably, except
// drives that are removed themselves. If done is false, the garbage stays, and Remove must be repeated. err is the
// reason why a drive that should have responded did not, or why a placement group is unknown. Drives that are recorded
// as down cause no error.
func (p *Plane) Remove(ctx context.Context, refs []*metapb.ChunkRef) (done bool, err error) {
	v := p.viewWith(ctx, refs...)
	byDrive, err := removals(v, refs)
	if err != nil {
		return false, err
	}
	ctx, cancel := context.WithTimeout(ctx, p.cfg.ShardTimeout)
	defer cancel()
	type answer struct {
		drive storage.DriveID
		err   error
	}
	answers := make(chan answer, len(byDrive))
	for d, chunks := range byDrive {
		go func() {
			store := p.cfg.Store(d)
			if store == nil {
				answers <- answer{d, errs.New(errs.DriveFailed, "chunkio.remove", d.Short(), "the drive is not reachable")}
				return
			}
			answers <- answer{d, store.Remove(ctx, chunks)}
		}()
	}
	done = true
	for range byDrive {
		select {
		case a := <-answers:
			if a.err == nil {
				continue
			}
			done = false
			if v.topology.Drives[a.drive].State != cluster.DriveDown {
				err = a.err
			}
		case <-ctx.Done():
			return false, errs.Wrap(errs.Timeout, "chunkio.remove", "", ctx.Err())
		}
	}
	return done && p.samePlaces(v, refs), err
}

// removals returns the chunks that each drive must remove.
func removals(v *view, refs []*metapb.ChunkRef) (map[storage.DriveID][]storage.ChunkRemoval, error) {
	byDrive := map[storage.DriveID][]storage.ChunkRemoval{}
	for _, ref := range refs {
		g := v.groups[storage.PGID(ref.Pg)]
		if v.removed(ref) {
			continue // no drive had any of its data
		}
		if g == nil || len(ref.Id) != len(storage.ChunkID{}) {
			return nil, errs.Newf(errs.Unavailable, "chunkio.remove", "", "placement group %d is not known here", ref.Pg)
		}
		removal := storage.ChunkRemoval{PG: g.pg.ID, Chunk: storage.ChunkID(ref.Id)}
		for _, d := range slices.Concat(g.pg.Drives, g.pg.Previous) {
			if d.IsZero() || v.topology.Drives[d].State == cluster.DriveRemoved {
				continue
			}
			if of := byDrive[d]; len(of) == 0 || of[len(of)-1] != removal { // a drive may be in both lists
				byDrive[d] = append(of, removal)
			}
		}
	}
	return byDrive, nil
}

// samePlaces reports whether the chunks' groups still have the same drives. If not, a new drive may have copied a shard
// in the meantime.
func (p *Plane) samePlaces(v *view, refs []*metapb.ChunkRef) bool {
	now := p.view()
	if now == v {
		return true
	}
	for _, ref := range refs {
		a, b := v.groups[storage.PGID(ref.Pg)], now.groups[storage.PGID(ref.Pg)]
		if v.removed(ref) {
			continue
		}
		if b == nil || !slices.Equal(a.pg.Drives, b.pg.Drives) || !slices.Equal(a.pg.Previous, b.pg.Previous) {
			return false
		}
	}
	return true
}
