package chunkio

import (
	"context"
	"io"
	"math"
	"slices"
	"sync"
	"time"

	"cairn/proto/metapb"
	"cairn/storage"
	"cairn/storage/base/errs"
	"cairn/storage/codec/erasure"
	"cairn/storage/placement"
)

// Write stores a body durably and returns its chunks, in order. If it returns no error, the chunks survive the failures
// defined by the quorum rule, and the body has returned io.EOF after exactly Size bytes. There are no references to the
// chunks yet. All chunks belong to req.Staging, including those that a failed write does not return.
//
// Errors: IncompleteBody, EntityTooLarge (the body is longer than Size), errors of the body, Busy (no buffers),
// Unavailable (no quorum), DriveFull (no space), errors of ctx.
func (p *Plane) Write(ctx context.Context, req WriteRequest) ([]*metapb.ChunkRef, error) {
	if req.Size < 0 || req.Size > storage.ChunkBytesMax*storage.ObjectChunksMax {
		return nil, errs.Newf(errs.EntityTooLarge, "chunkio.write", string(req.Owner.Key), "%d bytes in one write", req.Size)
	}
	w := &writer{plane: p, ctx: ctx, req: req, wake: make(chan struct{}, 1), lane: laneOf(ctx, inbound)}
	if copying(ctx) {
		w.pace = steady
	}
	if req.Staging == nil {
		w.req.Staging = &Staging{}
		defer w.req.Staging.Close()
	}
	if w.lane < background && req.Size < placement.CopiedBelow(req.Class) {
		p.smallWriters.Add(1)
		defer p.smallWriters.Add(-1)
	}
	defer w.close()
	if err := w.run(); err != nil {
		return nil, err
	}
	refs, err := w.refs()
	if req.Staging == nil {
		p.HandOver(refs)
	}
	return refs, err
}

// writer is one call of Write. Only the goroutine of Write uses its fields, except those guarded by mu.
type writer struct {
	plane *Plane
	ctx   context.Context
	req   WriteRequest

	chunks []*chunk  // in order; the last one is being filled
	window []*stripe // stripes on their way to the drives, in order
	read   int64     // bytes of the body in stripes so far
	pace   pace      // speed of the body
	scarce bool      // the next chunk has small stripes, because there is not enough memory for larger ones

	ended     bool  // Tee has got all bytes, and the end of the body was read
	quick     bool  // the bytes that gatherSmall has read last arrived quickly
	resumed   int   // how often the write has returned to large stripes
	slowShare int64 // bytes of Plane.slowShares that the write holds
	early     gathered
	lane      direction
	moves     int   // number of placement groups given up since the last stripe was settled
	why       error // error of the last shard that failed; written with mu held, so shipments may read it
	timer     *time.Timer
	wake      chan struct{} // see poke

	stalledAt time.Time // since when the write lacks a quorum; zero if it does not
	bursting  bool      // counted in Plane.burstWriters
	heldSince time.Time // when the first stripe that was not sent yet was complete

	mu           sync.Mutex        // guards every shipment of this write, chunk.group, and the following fields
	avoid        []storage.DriveID // drives that failed since the last stripe was settled; elements are appended, never changed
	borrowed     int               // number of shards whose drives hold a buffer
	appendCtx    context.Context   // for blocking appends; created for the first one
	appendCancel context.CancelFunc
}

// chunk is a chunk that is being written.
type chunk struct {
	group   *group
	id      storage.ChunkID
	codec   *erasure.Codec
	layout  storage.Layout
	try     shardSet    // shards to write
	stored  shardSet    // shards that are stored for every stripe settled so far
	stripes int         // number of stripes so far
	staged  stagedChunk // valid once a stripe was sent

	defersSyncs bool // see mayDeferSyncs; valid once a stripe was sent
}

// stripe is data that is not stored yet. buf contains it in the layout of its codec.
type stripe struct {
	chunk  *chunk
	index  int
	buf    *buffer // the stripe holds one reference until it is settled
	length int
	hashed int64 // number of bytes that the digest must have processed before the buffer is released
	shards [][]byte
	ship   *shipment // nil while it is held for a burst

	resends int // of shards of ship
}

func (w *writer) run() error {
	for w.read < w.req.Size {
		s, err := w.nextStripe()
		if err != nil {
			return err
		}
		if w.shouldHold(s) {
			err = s.encode() // while the data is in the processor's cache
		} else {
			err = w.sendHeld()
		}
		if err != nil {
			return err
		}
		if w.req.Digest != nil { // while the drives write
			s.hashed = w.req.Digest.Add(s.buf.b[:s.length])
		}
		for w.bursting && w.oldestResponded() || !w.bursting && len(w.window) >= windowStripes {
			if err := w.settleFirst(); err != nil {
				return err
			}
		}
	}
	if w.req.Size == 0 {
		return w.req.ExpectEnd()
	}
	for len(w.window) > 0 {
		if err := w.settleFirst(); err != nil {
			return err
		}
	}
	return nil
}

// nextStripe reads the next stripe of the body and adds it to the window. With the last stripe, it also reads the end
// of the body. So if a small body turns out to be invalid at its end, none of it has reached a drive.
func (w *writer) nextStripe() (*stripe, error) {
	s, err := w.filledStripe()
	if err != nil {
		return nil, err
	}
	w.read += int64(s.length)
	if c := s.chunk; c.stripes == c.layout.Stripes() && c.layout.StripeBytes == SmallStripeBytes {
		w.scarce = false // decide again for the next chunk
		if w.pace = unknown; copying(w.ctx) {
			w.pace = steady
		}
	}
	if w.read == w.req.Size {
		return s, w.endBody(s.buf.b[:s.length])
	}
	w.tee(s.buf.b[:s.length])
	return s, nil
}

// endBody passes the last bytes of the body to Tee, and then reads its end, unless that has been done.
func (w *writer) endBody(last []byte) error {
	if w.ended {
		return nil
	}
	w.tee(last)
	w.ended = true
	return w.req.ExpectEnd()
}

func (w *writer) tee(p []byte) {
	if w.req.Tee != nil && !w.ended {
		w.req.Tee(p)
	}
}

// settleDigest must be called before the stripe's buffer is released.
func (w *writer) settleDigest(s *stripe) {
	if w.req.Digest != nil {
		w.req.Digest.Settle(s.hashed)
	}
}

// emptyStripe returns the next stripe with a buffer. whole means that all its data was already received.
func (w *writer) emptyStripe(whole bool) (*stripe, error) {
	for {
		c, err := w.fillingChunk()
		if err != nil {
			return nil, err
		}
		n := c.layout.StripeLen(c.stripes)
		var buf *buffer
		switch {
		case !whole:
			buf, err = w.buffer(c, n)
		case n <= SmallStripeBytes:
			buf, err = w.reserveBuffer(c.codec.BufferLen(n))
		default:
			buf, err = w.replacingBuffer(c, n)
		}
		if err != nil {
			return nil, err
		}
		if c == w.chunks[len(w.chunks)-1] {
			c.stripes++
			return &stripe{chunk: c, index: c.stripes - 1, buf: buf, length: n}, nil
		}
		buf.release() // while this call waited, the write moved to another placement group
	}
}

// reserveBuffer gets n bytes for a small stripe whose data has arrived. Stalled clients cannot keep it waiting.
func (w *writer) reserveBuffer(n int) (*buffer, error) {
	if buf := w.plane.buffers.tryGet(w.lane, n); buf != nil {
		return buf, nil
	}
	return w.plane.buffers.get(w.ctx, reserveLane, n)
}

// replacingBuffer gets the memory for a large stripe whose data has arrived. It goes ahead of writes that wait, because
// they may wait for the memory that contains this data.
func (w *writer) replacingBuffer(c *chunk, length int) (*buffer, error) {
	if buf := w.plane.buffers.tryGetAhead(w.lane, c.codec.BufferLen(length)); buf != nil {
		return buf, nil
	}
	return w.buffer(c, length)
}

// bufferWait returns how long a stripe of length bytes waits for a buffer before useLessMemory applies.
func (w *writer) bufferWait(length int) time.Duration {
	switch {
	case w.pace == steady:
		return w.plane.cfg.BufferWait
	case length <= SmallStripeBytes:
		return 0 // it keeps its size
	}
	return w.largeStripeWait()
}

// buffer gets the memory for a stripe of c with length bytes. It waits for other writers only if this write holds no
// buffers. Otherwise, writers could wait for each other.
func (w *writer) buffer(c *chunk, length int) (*buffer, error) {
	n := c.codec.BufferLen(length)
	for {
		if err := w.ctx.Err(); err != nil {
			return nil, err
		}
		inBursts := w.burstStripes()
		if inBursts < w.burstShare(c) {
			if buf := w.plane.buffers.tryGet(burstLane, n); buf != nil {
				return buf, nil
			}
		}
		if len(w.window) == 0 {
			return w.plane.buffers.getWithin(w.ctx, w.lane, n, w.bufferWait(length))
		}
		if len(w.window)-inBursts < windowStripes {
			if buf := w.plane.buffers.tryGet(w.lane, n); buf != nil {
				return buf, nil
			}
		}
		if err := w.settleFirst(); err != nil {
			return nil, err
		}
	}
}

// ReadNext fills p from the body, of which before bytes were already read, and calls Show. Errors: IncompleteBody;
// errors of the body.
func (r *WriteRequest) ReadNext(p []byte, before int64) error {
	n, err := io.ReadFull(r.Body, p)
	switch {
	case err == io.EOF || err == io.ErrUnexpectedEOF && n < len(p):
		return errs.Newf(errs.IncompleteBody, "chunkio.write", string(r.Owner.Key), "%d of %d bytes came", before+int64(n), r.Size)
	case err != nil:
		return err
	}
	r.Show(p)
	return nil
}

// Show passes bytes that the caller has read from the body to Tee and Digest. When it returns, they no longer need the
// bytes.
func (r *WriteRequest) Show(p []byte) {
	if r.Tee != nil {
		r.Tee(p)
	}
	if r.Digest != nil {
		r.Digest.Add(p)
		r.Digest.Settle(math.MaxInt64)
	}
}

// ExpectEnd reads the io.EOF of the body. Errors: EntityTooLarge; errors of the body.
func (r *WriteRequest) ExpectEnd() error {
	var one [1]byte
	for range 100 {
		n, err := r.Body.Read(one[:])
		switch {
		case n > 0:
			return errs.Newf(errs.EntityTooLarge, "chunkio.write", string(r.Owner.Key), "the body is longer than %d bytes", r.Size)
		case err == io.EOF:
			return nil
		case err != nil:
			return err
		}
	}
	return io.ErrNoProgress
}

// fillingChunk returns the chunk of the next stripe.
func (w *writer) fillingChunk() (*chunk, error) {
	if last := len(w.chunks) - 1; last >= 0 && w.chunks[last].stripes < w.chunks[last].layout.Stripes() {
		return w.chunks[last], nil
	}
	length, stripeBytes := min(w.req.Size-w.read, storage.ChunkBytesMax), storage.StripeBytes
	// A client's write would fail if memory became scarce during a chunk of large stripes that it may not cut.
	lacksChunks := w.lane < background && !w.mayAddChunks(chunksToBegin)
	if (w.scarce || lacksChunks) && length >= placement.CopiedBelow(w.req.Class) {
		stripeBytes = SmallStripeBytes
	}
	c, err := w.newChunk(w.read, length, stripeBytes)
	if err != nil {
		return nil, err
	}
	w.chunks, w.stalledAt = append(w.chunks, c), time.Time{}
	return c, nil
}

// newChunk chooses the placement group for a chunk of length bytes that begins at offset at of the body and will be
// divided into stripes of stripeBytes.
func (w *writer) newChunk(at, length int64, stripeBytes int) (*chunk, error) {
	p := w.plane
	want := w.need(length)
	g, try, err := w.choosePaced(&want)
	if err != nil {
		return nil, err
	}
	if err := p.wake(w.ctx, g, w.lane, canWrite); err != nil { // before the chunk takes buffers
		return nil, err
	}
	if want.by == byClient && len(w.chunks) == 0 && w.req.Size > length && p.view().tooLarge(w.req.Class, g, w.req.Size) {
		return nil, noRoom(w.req.Class) // before the write fills the drives for all others
	}
	codec, err := p.codecs.For(g.pg.Scheme)
	if err != nil {
		return nil, err
	}
	return &chunk{
		group: g, codec: codec, try: try, stored: g.all,
		id:     storage.NewChunkID(w.req.BirthMS(), p.cfg.Rand()).At(w.req.At + at),
		layout: storage.Layout{Scheme: g.pg.Scheme, StripeBytes: stripeBytes, Length: length},
	}, nil
}

// need describes a chunk of this write.
func (w *writer) need(length int64) need {
	n := need{class: w.req.Class, small: length < placement.CopiedBelow(w.req.Class), length: length, by: byClient}
	if w.lane >= background {
		n.by, n.original = byWork, w.plane.view().original(w.req.Replaces)
	}
	return n
}

// chooseInTime chooses a group. If a zone fails, no group has a quorum until the failure is recorded, which takes a
// moment. The write waits for that, and meanwhile tries drives again whose appends have ended or advance.
func (w *writer) chooseInTime(want *need) (g *group, try shardSet, err error) {
	p := w.plane
	for waited := false; ; waited = true {
		w.mu.Lock()
		if waited && w.quorumWaitLeft() > 0 {
			w.avoid = slices.DeleteFunc(slices.Clone(w.avoid), func(id storage.DriveID) bool {
				return p.drive(id).lag.Load() == 0 || p.isReceiving(id)
			})
		}
		want.avoid = w.avoid
		w.mu.Unlock()
		if g, try, err = p.choose(p.view(), want); err == nil || errs.Is(err, errs.DriveFull) {
			return g, try, err // a full store usually stays full for a while
		}
		left := w.quorumWaitLeft()
		if left <= 0 {
			if w.why != nil {
				err = w.unavailable()
			}
			return nil, 0, err
		}
		if err := w.sleep(min(left, quorumPoll)); err != nil {
			return nil, 0, err
		}
	}
}

// unavailable returns the error for a write that drives rejected.
func (w *writer) unavailable() error {
	return &errs.Error{Kind: errs.Unavailable, Op: "chunkio.write", Subject: string(w.req.Class), Detail: "too few drives took the data", Err: w.why}
}

// encode computes the parity shards, once.
func (s *stripe) encode() (err error) {
	if s.shards == nil {
		s.shards, err = s.chunk.codec.Encode(s.buf.b, s.length, make([][]byte, 0, s.chunk.codec.Scheme().Shards()))
	}
	return err
}

// ship encodes a stripe and sends its shards to the drives.
func (w *writer) ship(s *stripe) error {
	if err := s.encode(); err != nil {
		return err
	}
	if err := w.plane.wake(w.ctx, s.chunk.group, w.lane, canWrite); err != nil { // the client may have paused
		return err
	}
	if s.index == 0 {
		w.stage(s.chunk)
		s.chunk.defersSyncs = w.mayDeferSyncs(s.chunk)
	}
	s.ship, s.resends = newShipment(w, s), 0
	s.ship.send(s.chunk.try)
	return nil
}

// settleFirst waits until the oldest stripe in the window is stored, and releases its buffer. If the stripe cannot
// reach its quorum in its placement group, it moves the stripe.
func (w *writer) settleFirst() error {
	if w.window[0].ship == nil {
		if err := w.sendHeld(); err != nil {
			return err
		}
	}
	for {
		s := w.window[0]
		switch verdict, again := w.judge(s); verdict {
		case settled:
			w.settleDigest(s)
			w.window = append(w.window[:0], w.window[1:]...)
			if s.buf.release(); s.index == 0 {
				return w.syncPrevious(s.chunk)
			}
			return nil
		case interrupted:
			if err := w.resendOrMove(s); err != nil {
				return err
			}
		case lost:
			if err := w.move(s); err != nil {
				return err
			}
		default:
			if err := w.awaitShards(s, again); err != nil {
				return err
			}
		}
	}
}

type verdict int

const (
	waiting     verdict = iota
	settled             // stored by a quorum, and no shard is worth waiting for
	interrupted         // needs shards that have failed
	lost                // cannot reach its quorum here
)

// judge returns the state of a stripe. While the stripe is waiting, again is the time until the next check.
func (w *writer) judge(s *stripe) (v verdict, again time.Duration) {
	w.mu.Lock()
	defer w.mu.Unlock()
	v, again = w.judgeLocked(s)
	if v == waiting {
		return v, again
	}
	if s.ship.full { // see group.hasFullDrive
		return lost, 0
	}
	if v != settled {
		return v, 0
	}
	if !w.plane.staged.extend(s) {
		return lost, 0
	}
	s.ship.leaveLocked()
	s.chunk.stored = s.chunk.stored.intersect(s.ship.stored)
	// A shard that lacks one stripe is rebuilt completely, so do not write its other stripes. But a slow drive will
	// eventually have all of them.
	s.chunk.try = s.chunk.try.intersect(s.chunk.stored.union(s.ship.late.intersect(s.ship.slow)))
	w.avoid, w.moves, w.stalledAt = nil, 0, time.Time{}
	if s.chunk.usesBursts() {
		w.plane.adaptLane(burstLane, s.buf, s.ship.tookLocked())
	}
	return settled, 0
}

// giveUp ends the shipment of a stripe that must move.
func (w *writer) giveUp(s *stripe) {
	w.mu.Lock()
	defer w.mu.Unlock()
	s.ship.giveUpLocked()
	w.why = s.ship.why
	if s.chunk.usesBursts() && errs.Is(w.why, errs.Timeout) {
		w.plane.buffers.resize(burstLane, -1, 0) // start again with the ordinary window
	}
}

func (w *writer) judgeLocked(s *stripe) (verdict, time.Duration) {
	ship, c, cfg := s.ship, s.chunk, &w.plane.cfg
	open := w.refreshLocked(c)
	pending := ship.pendingLocked().intersect(c.group.active)
	have := ship.stored.intersect(c.stored)
	if c.group.isQuorum(have) {
		if ship.quorumAt.IsZero() {
			ship.quorumAt = time.Now()
		}
		if left := w.plane.graceLeft(c.group, pending.without(ship.lagging), w.lane, ship.quorumAt); left > 0 {
			return waiting, left
		}
		return settled, 0
	}
	if expected := have.union(pending.intersect(c.stored)); !c.group.isQuorum(expected) {
		if open && c.group.isQuorum(expected.union(ship.failedLocked())) {
			return interrupted, 0
		}
		return lost, 0
	}
	left := w.plane.timeLeft(c.group, pending, w.lane, ship.sent)
	if left <= 0 {
		return lost, 0
	}
	return waiting, min(left, cfg.QuorumGrace)
}

// refreshLocked gives a chunk the quorum of the newest topology, in which an outage may have begun or ended. It returns
// false instead if the group was closed, and so gets no more data, or has other drives.
func (w *writer) refreshLocked(c *chunk) bool {
	g := w.plane.view().groups[c.group.pg.ID]
	if g != nil && !g.pg.Closed && g != c.group && slices.Equal(g.pg.Drives, c.group.pg.Drives) {
		if g.pg.Epoch != c.group.pg.Epoch {
			w.stalledAt = time.Time{}
		}
		c.group = g
		c.try = c.try.intersect(g.active)
	}
	return g == c.group
}

// poke wakes the writer.
func (w *writer) poke() {
	select {
	case w.wake <- struct{}{}:
	default:
	}
}

// avoidLocked prevents this write, and for a while other writes, from choosing a drive.
func (w *writer) avoidLocked(d *drive) {
	w.avoid = append(w.avoid[:len(w.avoid):len(w.avoid)], d.id)
	d.shun()
}

// sleep waits until a shipment has news, at most for d.
func (w *writer) sleep(d time.Duration) error {
	if w.timer == nil {
		w.timer = time.NewTimer(d)
	} else {
		w.timer.Reset(d)
	}
	defer w.timer.Stop()
	select {
	case <-w.wake:
	case <-w.timer.C:
	case <-w.ctx.Done():
		return w.ctx.Err()
	}
	return nil
}

// move ends the chunk before stripe s, and sends s and the following stripes of the chunk to another placement group,
// as a new chunk. Their buffers still exist, because stripes are settled in order.
func (w *writer) move(s *stripe) error {
	old := s.chunk
	w.giveUp(s)
	if !errs.Is(w.why, errs.DriveFull) { // this drive is avoided from now on, and others may become full at the same time
		w.moves++
	}
	if w.moves > movesMax && w.quorumWaitLeft() <= 0 || len(w.chunks) >= storage.ObjectChunksMax {
		return w.unavailable()
	}
	w.leave(old) // first, so that the choice of a group sees the lag that this causes
	kept := int64(s.index) * int64(old.layout.StripeBytes)
	at := kept
	for _, before := range w.chunks[:slices.Index(w.chunks, old)] {
		at += before.layout.Length
	}
	c, err := w.newChunk(at, old.layout.Length-kept, old.layout.StripeBytes)
	if err != nil {
		return err
	}
	w.plane.cfg.Logger.Warn("write moved to another placement group", "from", old.group.pg.ID, "to", c.group.pg.ID, "err", w.why)
	w.replaceChunk(old, c, kept)
	for _, s := range w.window {
		if s.chunk != old {
			continue
		}
		s.chunk, s.index = c, c.stripes
		c.stripes++
		if err := w.recode(s, old.codec); err != nil {
			return err
		}
		if err := w.ship(s); err != nil {
			return err
		}
	}
	return nil
}

// leave stops waiting for the shipments of a chunk.
func (w *writer) leave(c *chunk) {
	w.mu.Lock()
	defer w.mu.Unlock()
	for _, s := range w.window {
		if s.chunk == c && s.ship != nil {
			s.ship.leaveLocked()
		}
	}
}

// replaceChunk shortens old to its first kept bytes, or removes it if there are none, and inserts c after it.
func (w *writer) replaceChunk(old, c *chunk, kept int64) {
	for i := range w.chunks {
		if w.chunks[i] != old {
			continue
		}
		rest := append([]*chunk{c}, w.chunks[i+1:]...)
		if kept > 0 {
			old.layout.Length, old.stripes = kept, int(kept/int64(old.layout.StripeBytes))
			i++
		}
		w.chunks = append(w.chunks[:i], rest...)
		return
	}
}

// recode prepares a stripe for another chunk. Drives may still be reading the old shards, so another scheme needs
// separate memory. This may exceed the budget, but only by the window of a write for each of its moves.
func (w *writer) recode(s *stripe, old *erasure.Codec) error {
	codec := s.chunk.codec
	if codec == old {
		return nil
	}
	buf := w.plane.buffers.force(s.buf.lane, codec.BufferLen(s.length))
	copy(buf.b, s.buf.b[:s.length])
	w.settleDigest(s)
	s.buf.release()
	s.buf, s.shards = buf, nil
	return nil
}

// refs makes the chunks durable in the current topology, and returns the references to them.
func (w *writer) refs() ([]*metapb.ChunkRef, error) {
	refs := make([]*metapb.ChunkRef, len(w.chunks))
	w.plane.staged.mu.Lock()
	for i, c := range w.chunks {
		refs[i] = c.staged.ref()
	}
	w.plane.staged.mu.Unlock()
	if _, err := w.plane.EnsureDurable(w.ctx, refs); err != nil {
		return nil, err
	}
	return refs, nil
}

// close releases everything. Drives that have not responded keep their references to the buffers. After a successful
// write, they get another ShardTimeout to finish, because their data is useful.
func (w *writer) close() {
	w.mu.Lock()
	for _, s := range w.window {
		if s.ship != nil {
			s.ship.leaveLocked()
		}
	}
	borrowed, cancel := w.borrowed, w.appendCancel
	w.mu.Unlock()
	failed := len(w.window) > 0
	if failed && w.req.Digest != nil {
		w.req.Digest.Drop()
	}
	for _, s := range w.window {
		s.buf.release()
	}
	w.early.drop()
	w.releaseSlowShare()
	if w.bursting {
		w.plane.burstWriters.Add(-1)
	}
	switch {
	case cancel == nil:
	case failed || borrowed == 0:
		cancel()
	default:
		time.AfterFunc(w.plane.cfg.ShardTimeout, cancel)
	}
}

// contextForAppendLocked returns the context for blocking appends, which outlives the request.
func (w *writer) contextForAppendLocked() context.Context {
	if w.appendCtx == nil {
		w.appendCtx, w.appendCancel = context.WithCancel(context.WithoutCancel(w.ctx))
	}
	return w.appendCtx
}
