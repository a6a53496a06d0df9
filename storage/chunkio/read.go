package chunkio

import (
	"context"
	"io"
	"math/bits"
	"time"

	"cairn/proto/metapb"
	"cairn/storage"
	"cairn/storage/base/errs"
	"cairn/storage/codec/erasure"
	"cairn/storage/placement"
	"cairn/storage/topology"
)

// Read writes n bytes of the concatenation of refs, starting at off, to dst, in order and one stripe at a time. The
// slices passed to dst are valid only during the call. Every byte is verified, unless ctx is Authenticating: after an
// error, the data in dst is correct, but incomplete.
//
// Errors: InvalidRange; Busy (no buffers); Unavailable (too few drives respond, the data may become readable again);
// Corrupt (every drive responded, and too few have their shard); Gone (the chunk was removed); errors of dst; errors of
// ctx.
func (p *Plane) Read(ctx context.Context, dst io.Writer, owner storage.Owner, refs []*metapb.ChunkRef, off, n int64) error {
	var total int64
	for _, ref := range refs {
		total += int64(ref.Length)
	}
	if off < 0 || n < 0 || off > total-n {
		return errs.Newf(errs.InvalidRange, "chunkio.read", string(owner.Key), "bytes %d to %d of %d", off, off+n, total)
	}
	if len(refs) > 0 && refs[0].IsOffsite() && p.cfg.Offsite != nil {
		return p.cfg.Offsite(ctx, dst, refs, off, n)
	}
	ctx, cancel := context.WithCancel(ctx) // ends the remaining reads that are no longer needed
	defer cancel()
	r := &reader{plane: p, ctx: ctx, owner: owner, refs: refs, off: off, left: n, lane: laneOf(ctx, outbound), pieceMax: storage.StripeBytes, copying: copying(ctx)}
	r.pace = PaceOf(ctx)
	r.authenticating = n > storage.StripeBytes && ctx.Value(authenticatingKey{}) != nil
	defer r.close()
	for r.left > 0 || len(r.ahead) > 0 {
		if err := r.copyPiece(dst); err != nil {
			return err
		}
	}
	if !r.shardFailed && ctx.Value(repeatingKey{}) != nil {
		p.noteUnexplained()
	}
	return nil
}

type repeatingKey struct{}

// Repeating marks the read that follows an Authenticating one whose dst has found wrong bytes.
func Repeating(ctx context.Context) context.Context {
	return context.WithValue(ctx, repeatingKey{}, true)
}

// noteUnexplained counts wrong bytes for which no shard is to blame. It logs less and less often.
func (p *Plane) noteUnexplained() {
	if n := p.unexplained.Add(1); bits.OnesCount64(n) == 1 {
		p.cfg.Logger.Warn("read wrong bytes from intact shards, repeated the read; if this recurs, check the network and memory", "count", n)
	}
}

type authenticatingKey struct{}

// Authenticating marks reads whose dst authenticates every byte before it uses it. They skip the checksums of most
// data shards after the first stripe. If the chunk is encrypted, these shards also cross the network as they are stored.
// If dst finds wrong bytes, the caller must read them again without the mark: only then is a corrupt shard found,
// reported and replaced by others. Parity is always verified, because the second read may not need it.
func Authenticating(ctx context.Context) context.Context {
	return context.WithValue(ctx, authenticatingKey{}, true)
}

// reader is one call of Read. Only one goroutine uses it.
type reader struct {
	plane *Plane
	ctx   context.Context
	owner storage.Owner
	refs  []*metapb.ChunkRef // off is an offset in the first one
	off   int64
	left  int64
	lane  direction
	chunk *readChunk    // for refs[0], after the lookup
	ahead []*stripeRead // reads in progress, in order
	// pieceMax is the maximum length of a piece. It is less than a stripe while dst is slow, because dst would occupy the
	// rest of the stripe.
	pieceMax int
	copying  bool // see Copying
	scarce   bool // there was no memory for a large piece: do not wait for it again
	starved  bool // not even after the longer wait for slow links
	runs     []*run
	batches  []batch // that wait for startBatches
	runless  bool    // a run has failed: start no others
	// begun means that the first piece was started. It is an entire stripe, so that most data that cannot be read causes an
	// error before the first byte is sent.
	begun bool
	pace  Pace
	timer *time.Timer

	authenticating bool // see Authenticating
	shardFailed    bool // a drive has returned an error
}

// readChunk is a chunk that is being read.
type readChunk struct {
	ref    *metapb.ChunkRef
	refs   []*metapb.ChunkRef // this one and the following ones
	id     storage.ChunkID
	view   *view
	group  *group
	codec  *erasure.Codec
	layout storage.Layout
	// byShard means that every data shard is where it should be. Then each shard is a separate piece, and its data is sent
	// while it is in the processor's cache. If a shard is lost, replacing it takes k reads. So in that case, a piece is an
	// entire stripe, and decoding uses its reads, too.
	byShard bool
	// replaced are data shards on other nodes that reads of entire stripes compute from the parity shards standIns, which
	// are nearer. See preferNearest.
	replaced, standIns shardSet
	far                shardSet // the part of replaced that is computed for smaller pieces, too
	failed             shardSet // shards that this read could not get
	firstStripe        int      // where the read has entered the chunk
	uncached           bool     // a local run has failed: start no others
	firstRead          bool     // the reason was storage.ErrFirstRead
}

// piece is the range [from, to) of one stripe: all of it or a part of one data shard.
type piece struct {
	chunk    *readChunk
	stripe   int
	from, to int
	// unverified means that its data shards may be read without verifying their checksums.
	unverified bool
	ahead      int // see storage.WithReadAhead
}

// shardID returns the ID of shard i of the piece's stripe.
func (pc piece) shardID(i int) storage.ShardID {
	return storage.ShardID{PG: pc.chunk.group.pg.ID, Chunk: pc.chunk.id, Stripe: uint16(pc.stripe), Index: uint8(i)}
}

// bufferLen returns the size of the memory for a piece. If the piece ends where the data ends, the size includes the
// padding of the last shard, so that the shard can be used for decoding without copying it.
func (pc piece) bufferLen() int {
	l := pc.chunk.layout
	n := pc.to - pc.from
	if shardLen := l.ShardLen(pc.stripe); l.Scheme.K > 1 && pc.to == l.StripeLen(pc.stripe) {
		n += (shardLen - pc.to%shardLen) % shardLen
	}
	return n
}

// copyPiece writes the next piece to dst. Before it waits for the piece, it starts reads of some following ones.
func (r *reader) copyPiece(dst io.Writer) error {
	if err := r.startAhead(); err != nil {
		return err
	}
	s := r.ahead[0]
	known := s.chunk.firstRead
	s.begin()
	if s.chunk.firstRead && !known { // the drives load nothing ahead on their own
		if err := r.startAhead(); err != nil {
			return err
		}
	}
	r.ahead = r.ahead[1:]
	pc := s.piece
	parts, err := s.finish()
	if err != nil {
		s.close()
		if s, parts, err = r.tryAgain(s.piece, err); err != nil {
			return err
		}
	}
	defer s.close()
	s.cancelRemote()
	r.plane.hedges.earn(pc.to - pc.from)
	// Otherwise, no memory could be released early.
	watched := !r.copying && (r.left > 0 || len(r.ahead) > 0 || pc.to-pc.from > slowPiece)
	sent := 0
	for _, part := range parts {
		for len(part) > 0 {
			n, slow, err := r.pace.Write(dst, part)
			if err != nil {
				return err
			}
			part, sent = part[n:], sent+n
			if slow && watched {
				r.goBack(pc, sent)
				return nil
			}
		}
	}
	r.pieceMax = min(r.pieceMax+slowPiece, storage.StripeBytes) // increase slowly: buffers between this process and dst sometimes accept a lot of data at once
	return nil
}

const (
	slowPiece = 64 << 10               // bytes passed to dst at a time until it has proven fast, and read at a time for a slow dst
	fastPiece = 384 << 10              // maximum number of bytes passed to dst at a time: at least a shard of 3+3
	tinyPiece = 4 << 10                // bytes read at a time if there is hardly any memory; with its padding, this is at most tinyMax
	slowTaker = 200 * time.Millisecond // a slow dst needs longer for slowPiece bytes
	largeWait = 20 * time.Millisecond  // how long to wait for the memory of an entire piece before using a smaller one
)

// goBack discards the data that was read but not accepted, because dst is slow. It is read again when dst is ready. dst
// has accepted sent bytes of pc.
func (r *reader) goBack(pc piece, sent int) {
	r.endRuns()
	for _, s := range r.ahead {
		r.left += int64(s.to - s.from)
		s.close()
	}
	r.left += int64(pc.to - pc.from - sent)
	r.ahead, r.chunk, r.refs = nil, pc.chunk, pc.chunk.refs
	r.off = int64(pc.stripe)*int64(pc.chunk.layout.StripeBytes) + int64(pc.from+sent)
	r.pieceMax = slowPiece
}

// startAhead starts reads of the next pieces: at least one, and as many more as are allowed and get memory immediately.
func (r *reader) startAhead() error {
	defer r.startBatches()
	for room := r.batchRoom(); r.left > 0; room-- {
		batched := room > 0 && r.inFirstRead()
		if !batched && len(r.ahead) > r.aheadMax() {
			break
		}
		pc, err := r.nextPiece(batched)
		if err != nil {
			return err
		}
		var buf *buffer
		if len(r.ahead) > 0 {
			if buf = r.plane.buffers.tryGet(r.lane, pc.bufferLen()); buf == nil {
				return nil
			}
		} else if buf, err = r.memoryFor(&pc); err != nil {
			return err
		}
		if pc.from == 0 && r.chunk.replaced != 0 && len(r.ahead) == 0 && r.plane.buffers.backlogged() {
			r.preferNearest(r.chunk) // the queues have changed during the wait for memory
		}
		r.ahead = append(r.ahead, r.start(pc, buf))
		r.advance(pc.to - pc.from)
	}
	return nil
}

// memoryFor gets the memory for a piece. If there is not enough in time, it shortens the piece: the less memory is
// available, the less one read uses.
func (r *reader) memoryFor(pc *piece) (*buffer, error) {
	b := r.plane.buffers
	if buf := b.tryGet(r.lane, pc.bufferLen()); buf != nil {
		return buf, nil
	}
	if pc.to-pc.from <= tinyPiece {
		return b.get(r.ctx, r.lane, pc.bufferLen())
	}
	if !r.scarce || !r.starved && b.backlogged() { // smaller pieces would need more bytes from the links
		r.scarce = true
		if buf, err := b.getWithin(r.ctx, r.lane, pc.bufferLen(), largeWait); err == nil || r.ctx.Err() != nil {
			r.scarce = !b.backlogged()
			return buf, err
		}
		r.starved = b.backlogged()
	}
	if pc.to-pc.from > slowPiece {
		pc.to = pc.from + slowPiece
		if buf := b.tryGet(r.lane, pc.bufferLen()); buf != nil {
			return buf, nil
		}
	}
	pc.to = pc.from + tinyPiece
	return b.get(r.ctx, r.lane, pc.bufferLen())
}

// aheadMax returns the number of pieces to start ahead. If pieces are shards, all k drives are kept busy. With more
// pieces, the data would no longer be in the processor's cache when it is sent.
func (r *reader) aheadMax() int {
	if r.pieceMax < storage.StripeBytes {
		return 0
	}
	// Runs deliver only when they are asked, so reading ahead would merely use more buffers. The last stripe is the time to
	// begin the runs of the next chunk.
	if n := len(r.ahead); n == 1 && r.ahead[0].servedByRuns() && r.ahead[0].stripe+2 < r.ahead[0].chunk.layout.Stripes() {
		return 0
	}
	if r.chunk != nil && r.chunk.byShard {
		return max(1, int(r.chunk.layout.Scheme.K)-1)
	}
	if r.chunk != nil && r.chunk.replaced != 0 {
		return 1
	}
	return aheadStripes
}

// nextPiece returns the next piece to start. In a batch, it is an entire stripe: its shards then lie in memory as they did
// when they were written, which saves the drives a copy.
func (r *reader) nextPiece(batched bool) (piece, error) {
	for r.off >= int64(r.refs[0].Length) {
		r.off -= int64(r.refs[0].Length)
		r.refs, r.chunk = r.refs[1:], nil
	}
	if r.chunk == nil {
		c, err := r.plane.readChunk(r.ctx, r.refs[0])
		if err != nil {
			return piece{}, err
		}
		c.refs, c.firstStripe = r.refs, int(r.off/int64(c.layout.StripeBytes))
		r.chunk = c
		if r.off%int64(c.layout.StripeBytes) != 0 {
			r.preferNearest(c)
		}
	}
	if len(r.ahead) == 0 || r.off == 0 { // at a new chunk, and after a slow client has paused
		if err := r.plane.wake(r.ctx, r.chunk.group, r.lane, canRead); err != nil {
			return piece{}, err
		}
	}
	l := r.chunk.layout
	i := int(r.off / int64(l.StripeBytes))
	from := int(r.off % int64(l.StripeBytes))
	end := l.StripeLen(i)
	if from == 0 { // drives may fail or return while a chunk is being read
		r.preferNearest(r.chunk)
		r.chunk.byShard = r.begun && !batched && l.Scheme.K > 1 && r.chunk.replaced == 0 && r.plane.allGood(r.chunk)
	}
	if r.chunk.byShard {
		shardLen := l.ShardLen(i)
		end = min(end, (from/shardLen+1)*shardLen)
	}
	return piece{r.chunk, i, from, min(end, from+int(min(r.left, int64(r.pieceMax)))), r.authenticating && r.begun, r.stripesAhead(i)}, nil
}

// stripesAhead returns how many following stripes the reads of a stripe announce to drives. The first stripe may
// involve only some of the drives, so the second one counts as a beginning, too. A slow client gets no read-ahead,
// because the data might leave the cache before it is needed.
func (r *reader) stripesAhead(stripe int) int {
	c := r.chunk
	end, stripeBytes := min(r.off+r.left, c.layout.Length), int64(c.layout.StripeBytes)
	every, last := storage.RunStripes(c.layout.ShardLen(0)), int((end-1)/stripeBytes)
	if c.group.rotating == 0 { // an SSD saves no seek, so it loads only stripes that are needed entirely
		every, last = storage.PrefetchStripes/2, int(end/stripeBytes)-1
	}
	if r.pieceMax < storage.StripeBytes || (stripe > c.firstStripe+1 && stripe%every != 0) {
		return 0
	}
	return max(0, last-stripe)
}

func (r *reader) advance(n int) {
	r.begun = true
	r.off += int64(n)
	r.left -= int64(n)
}

// readChunk looks up the location of a chunk.
func (p *Plane) readChunk(ctx context.Context, ref *metapb.ChunkRef) (*readChunk, error) {
	scheme := storage.Scheme{K: uint8(ref.K), M: uint8(ref.M)}
	if len(ref.Id) != len(storage.ChunkID{}) || ref.StripeBytes == 0 || ref.Length == 0 || ref.Length > storage.ChunkBytesMax {
		return nil, errs.Newf(errs.Corrupt, "chunkio", "", "malformed reference to a chunk: %v", ref)
	}
	codec, err := p.codecs.For(scheme)
	if err != nil {
		return nil, errs.Wrap(errs.Corrupt, "chunkio", "", err)
	}
	v := p.viewWith(ctx, ref)
	p.weigh(v)
	g := v.groups[storage.PGID(ref.Pg)]
	if g == nil || g.pg.Scheme != scheme {
		return nil, errs.Newf(errs.Unavailable, "chunkio", storage.ChunkID(ref.Id).String(), "placement group %d with %s is not known here", ref.Pg, scheme)
	}
	c := &readChunk{ref: ref, id: storage.ChunkID(ref.Id), view: v, group: g, codec: codec,
		layout: storage.Layout{Scheme: scheme, StripeBytes: int(ref.StripeBytes), Length: int64(ref.Length)}}
	return c, nil
}

// allGood reports whether every data shard, and every parity shard that replaces one, is where it should be.
func (p *Plane) allGood(c *readChunk) bool {
	data := shardSet(1)<<c.layout.Scheme.K - 1
	for i := range data.union(c.standIns).indexes() {
		if p.preference(c, i) != good {
			return false
		}
	}
	return true
}

// start begins to read the shards that contain a piece. buf must have the length bufferLen of the piece, and belongs to
// the read from now on.
func (r *reader) start(pc piece, buf *buffer) *stripeRead {
	s := newStripeRead(r, pc)
	s.out = buf
	s.want()
	return s
}

// tryAgain reads a piece again if the topology has changed in the meantime, because its shards may have moved. It also
// does so if it has needed a drive that was still waking.
func (r *reader) tryAgain(pc piece, err error) (*stripeRead, [][]byte, error) {
	woke := errs.Is(err, errs.Unavailable) && r.plane.wokeLately(pc.chunk.group) && r.plane.wake(r.ctx, pc.chunk.group, r.lane, nil) == nil
	c, lookupErr := r.plane.readChunk(r.ctx, pc.chunk.ref)
	if lookupErr != nil || c.view == pc.chunk.view && !woke || r.ctx.Err() != nil {
		return nil, nil, err
	}
	pc.chunk, r.runless = c, true
	s := r.start(pc, r.plane.buffers.force(r.lane, pc.bufferLen())) // replaces the buffer that was just released
	parts, err := s.gather()
	if err != nil {
		s.close()
	}
	return s, parts, err
}

func (r *reader) close() {
	r.endRuns()
	for _, s := range r.ahead {
		s.close()
	}
	if r.timer != nil {
		r.timer.Stop()
	}
}

// Preferences for the drives that may have a shard, best first.
const (
	good        = iota // active, without known problems
	doubtful           // active, but slow or known to lack the shard
	desperate          // recorded as down, but reachable
	unreachable        // not reachable
)

// preference returns how suitable shard i of the chunk is as a source.
func (p *Plane) preference(c *readChunk, i int) int {
	now, before := placement.DriveAt(&c.group.pg, i)
	d := c.group.drives[i]
	here := p.cfg.Store(now) != nil
	there := !before.IsZero() && p.cfg.Store(before) != nil
	switch {
	case !here && !there:
		return unreachable
	case c.view.topology.Drives[now].State != topology.DriveActive && !there:
		return desperate
	case !here || d.slow.Load() || d.slowReads.Load() > 0 || d.failedLately() || c.mayLack(i) && !there:
		return doubtful
	}
	return good
}

// mayLack reports whether the drive of shard i is known to lack it, or has missed writes since before the chunk was
// written.
func (c *readChunk) mayLack(i int) bool {
	if shardSet(c.ref.Missing).has(i) {
		return true
	}
	if _, before := placement.DriveAt(&c.group.pg, i); !before.IsZero() {
		return true // the drive is being filled, and DirtySince describes the previous drive
	}
	dirty := c.group.pg.DirtySince
	return i < len(dirty) && dirty[i] != 0 && storage.Epoch(c.ref.Epoch) >= dirty[i]
}

// readShard reads columns of shard i from its drive, or from its previous drive during a move.
func (r *reader) readShard(ctx context.Context, pc piece, i, off int, mem []byte) error {
	c := pc.chunk
	ctx = storage.WithReadAhead(ctx, pc.ahead)
	id := pc.shardID(i)
	now, before := placement.DriveAt(&c.group.pg, i)
	if before.IsZero() || before == now {
		if r.skipsChecksums(pc, i) {
			if store, ok := r.plane.cfg.Store(now).(storage.UnverifiedReader); ok {
				return store.ReadUnverified(ctx, id, off, mem)
			}
		}
		return r.readAt(ctx, now, id, off, mem)
	}
	first, second := now, before
	if c.view.topology.Drives[now].State != topology.DriveActive {
		first, second = before, now
	}
	err := r.readAt(ctx, first, id, off, mem)
	if err != nil && r.readAt(ctx, second, id, off, mem) == nil {
		return nil
	}
	return err
}

// skipsChecksums reports whether shard i of a piece may be read without verifying it. See Authenticating.
func (r *reader) skipsChecksums(pc piece, i int) bool {
	return pc.unverified && i < int(pc.chunk.layout.Scheme.K) && r.lane < background
}

func (r *reader) readAt(ctx context.Context, d storage.DriveID, id storage.ShardID, off int, mem []byte) error {
	store := r.plane.cfg.Store(d)
	if store == nil {
		return errs.New(errs.DriveFailed, "chunkio.read", d.Short(), "the drive is not reachable")
	}
	if r.lane >= background {
		store = store.Behind()
	}
	return store.ReadAt(ctx, id, off, mem)
}
