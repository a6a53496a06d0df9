package chunkio

import (
	"context"
	"slices"
	"sync/atomic"
	"time"

	"cairn/storage"
	"cairn/storage/base/errs"
	"cairn/storage/placement"
)

// stripeRead reads columns of the shards of one stripe. It begins with the shards that contain the requested bytes, and
// reads each into its part of one buffer. If one of them fails or is late, the read becomes degraded: it reads the
// columns [lo, hi) of as many other shards as are needed to have k, and computes the missing data.
//
// A late read may still write to its part of the buffer, so the data that replaces it gets separate memory.
type stripeRead struct {
	piece
	r        *reader
	out      *buffer // for the requested bytes; nil if any k shards are wanted
	lo, hi   int     // columns needed for decoding
	wants    []wanted
	fetches  []*fetch
	results  chan *fetch // never full
	skip     shardSet    // shards that must not be read
	byRuns   bool        // some fetches use runs, see take
	degraded bool
	rebuild  bool      // see bestSource
	first    uint8     // the first shard to consider
	begun    time.Time // when the caller began to wait for it
	spare    []*buffer // for computed data
	failures []error   // error of each shard, see verdict

	remote context.Context // for reads from other nodes; created for the first one
	cancel context.CancelFunc
}

// wanted is a part of the requested bytes: columns [lo, hi) of a data shard.
type wanted struct {
	index  int
	lo, hi int
	pad    int    // number of zeros after hi, up to the end of the shard
	mem    []byte // its part of out
	fetch  *fetch // nil if its drive was not worth trying
}

// fetch is one read from one shard.
type fetch struct {
	s      *stripeRead
	index  int
	lo, hi int
	buf    *buffer // contains mem; the fetch holds a reference while it runs
	mem    []byte
	pad    int // number of columns after hi that are zeros; mem has capacity for them
	begun  time.Time
	run    *run         // the run that delivers the data when it is needed; nil: the fetch has a goroutine
	phase  atomic.Int32 // see the constants below
	hedged bool         // another shard is read although this one is not late

	// Used by the reader after it has received the fetch from results.
	done bool
	err  error
}

// Phases of a fetch.
const (
	running int32 = iota
	overdue       // counted in slowReads of its drive
	over
)

func newStripeRead(r *reader, pc piece) *stripeRead {
	shards := pc.chunk.layout.Scheme.Shards()
	return &stripeRead{
		piece: pc, r: r, begun: time.Now(), failures: make([]error, shards),
		results: make(chan *fetch, 2*shards), // per shard, at most one fetch for the requested bytes and one for decoding
	}
}

// want starts the reads of the bytes [from, to) of the stripe.
func (s *stripeRead) want() {
	c := s.chunk
	if c.layout.Scheme.K == 1 {
		s.lo, s.hi = s.from, s.to
		s.wants = []wanted{{index: s.bestCopy(), lo: s.from, hi: s.to, mem: s.out.b}}
	} else {
		s.wantDataShards(c.layout.ShardLen(s.stripe))
	}
	computed := s.computed()
	for i := range s.wants {
		w := &s.wants[i]
		if p := s.r.plane.preference(c, w.index); (p == good && !computed.has(w.index)) || (c.layout.Scheme.K == 1 && p != unreachable) {
			w.fetch = &fetch{s: s, index: w.index, lo: w.lo, hi: w.hi, buf: s.out, mem: w.mem, pad: w.pad, begun: s.begun, run: s.r.runFor(&s.piece, w)}
			s.launch(w.fetch)
		} else {
			s.degraded = true
		}
	}
	if !c.standIns.empty() && s.entire() {
		for i := range c.standIns.indexes() {
			s.launchSpare(i, s.r.runFor(&s.piece, &wanted{index: i, hi: s.hi}))
		}
	}
	if s.degraded {
		s.launchSpares()
	}
}

// wantDataShards divides the requested bytes at the boundaries of the data shards. The padding at the end of the data
// is known to consist of zeros, and out has space for it.
func (s *stripeRead) wantDataShards(shardLen int) {
	first, last := s.from/shardLen, (s.to-1)/shardLen
	s.wants = make([]wanted, 0, last-first+1)
	s.lo, s.hi = shardLen, 0
	place := s.out.b
	for i := first; i <= last; i++ {
		w := wanted{index: i, lo: max(0, s.from-i*shardLen), hi: min(shardLen, s.to-i*shardLen)}
		n := w.hi - w.lo
		w.mem, place = place[:n], place[n:]
		s.lo, s.hi = min(s.lo, w.lo), max(s.hi, w.hi)
		s.wants = append(s.wants, w)
	}
	if w := &s.wants[len(s.wants)-1]; s.to == s.chunk.layout.StripeLen(s.stripe) {
		w.pad = shardLen - w.hi
	}
}

// bestCopy returns the index of the copy to read.
func (s *stripeRead) bestCopy() int { return max(0, s.bestSource(func(int) bool { return true })) }

// bestSource returns the best shard for which ok returns true, or -1 if none is reachable. If several are equally good,
// it returns the nearest one. Among equally near ones, a rebuild reads different ones for each run, so that a repair
// puts the same load on all drives that can contribute.
func (s *stripeRead) bestSource(ok func(i int) bool) int {
	best, bestCost := -1, costs*unreachable
	for n := range s.failures {
		i := (n + int(s.first)) % len(s.failures)
		if s.skip.has(i) || !ok(i) {
			continue
		}
		cost := s.r.cost(s.chunk, i)
		if s.rebuild && cost < otherZone {
			cost = s.r.rebuildCostInZone(s.chunk, i)
		}
		cost += costs * s.r.plane.preference(s.chunk, i)
		if cost < bestCost {
			best, bestCost = i, cost
		}
		if cost == 0 {
			break
		}
	}
	return best
}

// launch reads columns of a shard in a goroutine, unless a run delivers them.
func (s *stripeRead) launch(f *fetch) {
	s.fetches = append(s.fetches, f)
	if f.run != nil {
		f.phase.Store(over)
		s.byRuns = true
		return
	}
	s.start(f)
}

// start begins a fetch that no run delivers.
func (s *stripeRead) start(f *fetch) {
	f.buf.retain()
	f.phase.Store(running)
	if !s.r.addToBatch(f) {
		go f.start(s.contextFor(f.index))
	}
}

// contextFor returns the context for a read of shard i.
func (s *stripeRead) contextFor(i int) context.Context {
	if s.r.plane.cfg.Distance(s.chunk.group.drives[i].id) == 0 {
		return s.r.ctx
	}
	if s.remote == nil {
		s.remote, s.cancel = context.WithCancel(s.r.ctx)
	}
	return s.remote
}

// cancelRemote ends the reads from other nodes, so that those that are no longer needed use no link.
func (s *stripeRead) cancelRemote() {
	if s.cancel != nil {
		s.cancel()
	}
}

// link returns the state of the network for shard i. During a move, the shard may come from either drive.
func (s *stripeRead) link(i int) storage.LinkState {
	now, before := placement.DriveAt(&s.chunk.group.pg, i)
	link := s.r.plane.link(now, s.r.lane)
	if !before.IsZero() {
		if other := s.r.plane.link(before, s.r.lane); other.Progress.After(link.Progress) {
			return other
		}
	}
	return link
}

// stackAhead is the approximate stack size that a read needs. A goroutine's stack grows by copying its contents. With
// this variable, it grows once at the beginning, when there is nothing to copy, instead of deep in the index. This
// saves 4 % of the CPU time of a large GET.
const stackAhead = 4 << 10

func (f *fetch) start(ctx context.Context) {
	var room [stackAhead]byte
	f.read(ctx, &room)
}

func (f *fetch) read(ctx context.Context, _ *[stackAhead]byte) {
	s := f.s
	d := s.chunk.group.drives[f.index]
	d.reading.Add(1)
	err := s.r.readShard(ctx, s.piece, f.index, f.lo, f.mem)
	d.reading.Add(-1)
	f.end(err)
}

// end passes the result of the drive to the reader.
func (f *fetch) end(err error) {
	s := f.s
	d := s.chunk.group.drives[f.index]
	if f.err = err; err == nil {
		s.r.plane.noteProgress(s.chunk.group, f.index, outbound)
	}
	if f.phase.Swap(over) == overdue {
		d.slowReads.Add(-1)
	}
	f.buf.release()
	s.results <- f
}

// covers reports whether the fetch can be used for decoding.
func (f *fetch) covers() bool { return f.lo <= f.s.lo && f.hi+f.pad >= f.s.hi }

// gather waits until the requested bytes are available, and returns them in order. They are valid until close.
func (s *stripeRead) gather() ([][]byte, error) {
	s.begin()
	return s.finish()
}

// begin is the first part of gather. It takes the data that runs deliver.
func (s *stripeRead) begin() {
	s.beginToWait()
	if s.byRuns {
		s.take()
	}
}

// finish is the rest of gather.
func (s *stripeRead) finish() ([][]byte, error) {
	for !s.complete() {
		if s.degraded {
			if s.decodable() {
				return s.decode()
			}
			s.launchSpares()
		}
		if err := s.next(); err != nil {
			return nil, err
		}
	}
	return [][]byte{s.out.b[:s.to-s.from]}, nil
}

// beginToWait restarts the clock of a read that was started ahead. Since it was not monitored, it may have become late
// without being noticed.
func (s *stripeRead) beginToWait() {
	if time.Since(s.begun) < s.r.hedgeAfter() {
		return
	}
	s.begun = time.Now()
	for {
		select {
		case f := <-s.results:
			s.took(f)
			continue
		default:
		}
		s.hedge()
		return
	}
}

// gatherAny waits until the columns of any k shards are available.
func (s *stripeRead) gatherAny() error {
	s.degraded = true
	for !s.decodable() {
		s.launchSpares()
		if err := s.next(); err != nil {
			return err
		}
	}
	return nil
}

// complete reports whether all requested bytes were read, so that nothing must be computed.
func (s *stripeRead) complete() bool {
	for i := range s.wants {
		if f := s.wants[i].fetch; f == nil || !f.done || f.err != nil {
			return false
		}
	}
	return true
}

// decodable reports whether k shards are available.
func (s *stripeRead) decodable() bool {
	have := 0
	for _, f := range s.fetches {
		if f.done && f.err == nil && f.covers() {
			have++
		}
	}
	return have >= int(s.chunk.layout.Scheme.K)
}

// expected returns the number of shards for decoding, if the pending reads that are neither late nor hedged succeed.
func (s *stripeRead) expected() (shards int) {
	for _, f := range s.fetches {
		if f.covers() && (f.done && f.err == nil || !f.done && !f.hedged && f.phase.Load() != overdue) {
			shards++
		}
	}
	return shards
}

// launchSpares reads as many further shards as are needed to expect k.
func (s *stripeRead) launchSpares() {
	for n := s.expected(); n < int(s.chunk.layout.Scheme.K); n++ {
		i := s.bestSource(s.notAsked)
		if i < 0 {
			return
		}
		s.launchSpare(i, nil)
	}
}

// launchSpare reads the columns for decoding from shard i, or takes them from a run if that is not nil.
func (s *stripeRead) launchSpare(i int, from *run) {
	// Waiting here could deadlock with other degraded reads. A stripe takes at most one such buffer per shard.
	buf := s.r.plane.buffers.force(s.r.lane, s.hi-s.lo)
	s.spare = append(s.spare, buf)
	s.launch(&fetch{s: s, index: i, lo: s.lo, hi: s.hi, buf: buf, mem: buf.b, begun: time.Now(), run: from})
}

// takeTurns makes each run of a chunk begin with a different shard.
func (s *stripeRead) takeTurns(run int) {
	s.rebuild = true
	if sources := slices.Collect(s.chunk.group.all.without(s.skip).indexes()); len(sources) > 0 {
		s.first = uint8(sources[(int(s.chunk.id[len(s.chunk.id)-1])+run)%len(sources)])
	}
}

// notAsked reports whether the columns needed for decoding were not requested from shard i yet.
func (s *stripeRead) notAsked(i int) bool {
	for _, f := range s.fetches {
		if f.index == i && (f.covers() || f.done && f.err != nil) {
			return false
		}
	}
	return true
}

// next waits for the next result, and reads other shards if that takes too long. It fails if the pending reads cannot
// be sufficient.
func (s *stripeRead) next() error {
	s.r.startBatches()
	if err := s.hopeless(); err != nil {
		return err
	}
	select {
	case f := <-s.results:
		s.took(f)
		return nil
	default:
	}
	left := s.timeLeft()
	if left <= 0 {
		return s.failed()
	}
	timer := s.r.startTimer(min(left, s.untilHedge()))
	defer timer.Stop()
	select {
	case f := <-s.results:
		s.took(f)
	case <-timer.C:
		s.hedge()
	case <-s.r.ctx.Done():
		return s.r.ctx.Err()
	}
	return nil
}

// timeLeft returns the time until all pending reads count as failed.
func (s *stripeRead) timeLeft() time.Duration {
	p := s.r.plane
	left := p.cfg.ShardTimeout - time.Since(s.begun)
	for _, f := range s.fetches {
		if left <= 0 && !f.done {
			left = p.untilFailed(p.waitOf(s.chunk.group.drives[f.index], outbound, s.link(f.index), f.begun))
		}
	}
	return left
}

func (r *reader) startTimer(d time.Duration) *time.Timer {
	if r.timer == nil {
		r.timer = time.NewTimer(d)
	} else {
		r.timer.Reset(d)
	}
	return r.timer
}

// took processes the result of a fetch.
func (s *stripeRead) took(f *fetch) {
	f.done = true
	d := s.chunk.group.drives[f.index]
	if f.err == nil {
		d.answered()
		return
	}
	s.degraded, s.chunk.byShard = true, false
	s.chunk.replaced, s.chunk.standIns, s.chunk.far = 0, 0, 0
	s.chunk.failed.add(f.index)
	s.r.shardFailed = true
	s.failures[f.index] = f.err
	switch kind := errs.KindOf(f.err); {
	case s.r.ctx.Err() != nil:
	case kind == errs.DriveFailed || kind == errs.Unavailable || kind == errs.Timeout || kind == errs.Closed:
		d.shun() // even if it is the drive of a node that does not respond
	case kind == errs.Corrupt || kind == errs.NotFound && !s.chunk.mayLack(f.index):
		s.r.plane.report(BadShard{Owner: s.r.owner, Ref: s.chunk.ref, Stripe: s.stripe, Index: f.index, Drive: d.id, Err: f.err})
	}
}

// hopeless returns an error if too few shards can still be read.
func (s *stripeRead) hopeless() error {
	may := 0
	for i := range s.failures {
		if s.failures[i] == nil && !s.skip.has(i) && (s.asked(i) || s.r.plane.preference(s.chunk, i) != unreachable) {
			may++
		}
	}
	if may >= int(s.chunk.layout.Scheme.K) {
		return nil
	}
	return s.failed()
}

func (s *stripeRead) asked(i int) bool {
	for _, f := range s.fetches {
		if f.index == i {
			return true
		}
	}
	return false
}

// failed returns the error of a read that did not find k shards. It is Unavailable if the data may be readable when
// drives return. It is Corrupt or Gone if so many drives have reported that their shard is missing or damaged that the
// others cannot be sufficient.
func (s *stripeRead) failed() error {
	kind, detail := errs.Unavailable, "too few drives respond"
	may, gone := 0, false
	var cause error
	for i, err := range s.failures {
		switch k := errs.KindOf(err); {
		case s.skip.has(i):
		case err == nil || k != errs.Corrupt && k != errs.NotFound && k != errs.Gone:
			may++
		default:
			gone = gone || k == errs.Gone
		}
		if err != nil {
			cause = err
		}
	}
	if may < int(s.chunk.layout.Scheme.K) {
		if kind, detail = errs.Corrupt, "too few intact shards"; gone {
			kind, detail = errs.Gone, "the chunk was removed"
		}
	}
	return &errs.Error{Kind: kind, Op: "chunkio.read", Subject: s.chunk.id.String(), Detail: detail, Err: cause}
}

// decode computes the data that was not read, and returns everything in order.
func (s *stripeRead) decode() ([][]byte, error) {
	shards := s.shards()
	if s.chunk.layout.Scheme.K == 1 {
		for _, shard := range shards {
			if len(shard) > 0 {
				return [][]byte{shard}, nil
			}
		}
	}
	var lost shardSet
	for i := range s.wants {
		if w := &s.wants[i]; !w.fetch.ok() {
			if lost.add(w.index); w.fetch == nil && s.entire() && len(shards[w.index]) == 0 {
				shards[w.index] = w.mem[: 0 : len(w.mem)+w.pad] // no read can write there, and decoding then needs no further buffer
			}
		}
	}
	if err := s.compute(shards, lost); err != nil {
		return nil, err
	}
	parts := make([][]byte, len(s.wants))
	for i := range s.wants {
		w := &s.wants[i]
		if lost.has(w.index) {
			parts[i] = shards[w.index][w.lo-s.lo : w.hi-s.lo]
		} else {
			parts[i] = w.mem
		}
	}
	return parts, nil
}

func (f *fetch) ok() bool { return f != nil && f.done && f.err == nil }

// shards returns the columns [lo, hi) of the shards that were read, and nil for the others.
func (s *stripeRead) shards() [][]byte {
	shards := make([][]byte, s.chunk.layout.Scheme.Shards())
	for _, f := range s.fetches {
		if f.ok() && f.covers() {
			clear(f.mem[len(f.mem) : len(f.mem)+f.pad])
			shards[f.index] = f.mem[s.lo-f.lo : s.hi-f.lo]
		}
	}
	return shards
}

// compute fills the columns of lost shards, in new buffers unless they have memory. It may exceed the budget, with the same limit as
// launchSpares.
func (s *stripeRead) compute(shards [][]byte, lost shardSet) error {
	for i := range lost.indexes() {
		if cap(shards[i]) < s.hi-s.lo {
			buf := s.r.plane.buffers.force(s.r.lane, s.hi-s.lo)
			s.spare = append(s.spare, buf)
			shards[i] = buf.b[:0]
		}
	}
	return s.chunk.codec.Reconstruct(shards, uint64(lost))
}

// close releases the buffers. Fetches that are still running keep theirs.
func (s *stripeRead) close() {
	s.cancelRemote()
	if s.out != nil {
		s.out.release()
	}
	for _, b := range s.spare {
		b.release()
	}
	s.out, s.spare = nil, nil
}
