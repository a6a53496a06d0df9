package chunkio

import (
	"context"
	"math/bits"
	"sync"
	"sync/atomic"
	"time"

	"cairn/storage"
	"cairn/storage/base/errs"
	"cairn/storage/drive/vfsx"
)

// buffers provides memory from several budgets: one for incoming and one for outgoing data, so that slow downloads
// cannot stop uploads, and two more for the same purposes of background work, which clients cannot use up. It keeps
// released buffers for reuse, because touching new memory is expensive.
type buffers struct {
	wait time.Duration // how long get waits for other requests to release memory
	mu   struct {
		sync.Mutex
		lanes     [reserveLane + 1]lane
		free      [sizes][]*buffer
		freeBytes int64
		freeLow   int64 // the lowest value of freeBytes since the last trim: this much was not needed
	}
	freeMax int64
	arena   *vfsx.Arena // provides and keeps the large buffers, as far as it can; may be nil
	empty   sync.Pool   // *buffer whose memory has returned to the arena

	backlog    func() int64 // see Config.Backlog; may be nil
	backlogMin int64        // a smaller backlog does not explain a lack of memory
}

// lane is one budget. Buffers have weights, and a buffer may fill the lane only up to the limit of its weight. So if
// slow clients hold large buffers, there is still space for smaller ones, and if they hold those, for the smallest.
// While requests for large buffers wait, small buffers may use only the difference between the limits, so that neither
// kind starves the other. Tiny buffers are too small to matter.
type lane struct {
	used, max int64
	flat      bool               // all weights have the same limit
	own       [weights]int64     // the part of used per weight
	queue     [weights][]*waiter // first come, first served
	released  [weights]uint64    // number of times that a buffer of at least this weight was released
}

// Weights of buffers: up to tinyMax, up to smallMax, and larger.
const (
	tinyMax  = 8 << 10
	smallMax = 256 << 10
	weights  = 3
)

func weightOf(n int64) int {
	switch {
	case n <= tinyMax:
		return 0
	case n <= smallMax:
		return 1
	}
	return 2
}

// limit returns how far buffers of a weight may fill the lane: completely, to six eighths, or to five eighths.
func (l *lane) limit(weight int) int64 {
	if l.flat {
		return l.max
	}
	return l.max / 8 * [weights]int64{8, 6, 5}[weight]
}

const waitersMax = 4096

type waiter struct {
	n     int64
	ready chan struct{} // closed when the waiter has got n bytes
}

type direction int

const (
	inbound  direction = 0 // for writes
	outbound direction = 1 // for reads

	background direction = 2 // added to one of the others

	burstLane   direction = 4 // for writes to hard disks; see adaptLane
	rebuildLane direction = 5 // for runs that are rebuilt
	lagLane     direction = 6 // for what hanging drives hold; see chargeAsLag
	gatherLane  direction = 7 // for the first SmallStripeBytes that a write collects; only the number of writes limits it
	reserveLane direction = 8 // for small stripes that are complete, so that it is held only by drives, and never by clients
)

// workKey is the context key of a bool: whether the work is done in the background.
type workKey struct{}

// Background marks the operations with ctx as background work, which has separate memory. So repair continues
// regardless of the clients.
func Background(ctx context.Context) context.Context { return context.WithValue(ctx, workKey{}, true) }

// Copying marks reads and writes that have drives at both ends, like background work. They are as fast as the drives,
// and never treated as slow clients.
func Copying(ctx context.Context) context.Context {
	if copying(ctx) {
		return ctx
	}
	return context.WithValue(ctx, workKey{}, false)
}

func copying(ctx context.Context) bool { return ctx.Value(workKey{}) != nil }

// InBackground reports whether ctx was created by Background.
func InBackground(ctx context.Context) bool {
	in, _ := ctx.Value(workKey{}).(bool)
	return in
}

// laneOf returns the budget for work with ctx.
func laneOf(ctx context.Context, d direction) direction {
	if InBackground(ctx) {
		return d + background
	}
	return d
}

// buffer is memory with a reference count. The last release returns it to the pool.
type buffer struct {
	b    []byte // has the requested length; its capacity counts against the budget
	pool *buffers
	lane direction // from which it was taken
	refs atomic.Int32

	charged direction // the lane that counts it now; guarded by pool.mu
}

func newBuffers(max int64, wait time.Duration) *buffers {
	p := &buffers{wait: wait, freeMax: max / 4 * 3, backlogMin: max / 64}
	p.mu.lanes[inbound].max = max / 2
	p.mu.lanes[outbound].max = max / 2
	p.mu.lanes[background+inbound].max = max / 8
	p.mu.lanes[background+outbound].max = max / 8
	p.mu.lanes[lagLane].max = max / 2
	p.mu.lanes[reserveLane] = lane{max: max / 16, flat: true}
	p.mu.lanes[burstLane].flat, p.mu.lanes[rebuildLane].flat = true, true
	return p
}

// slowBytesMax returns how much slow bodies may collect for large stripes: three quarters of the memory for such
// stripes. On average, they hold half of that.
func (p *buffers) slowBytesMax() int64 {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.mu.lanes[inbound].limit(2) / 4 * 3
}

// slowBytesSpare returns how much of slowBytesMax must stay unused, so that slow bodies leave room for a buffer of n bytes.
func (p *buffers) slowBytesSpare(n int) int64 {
	p.mu.Lock()
	defer p.mu.Unlock()
	return max(0, int64(sizeFor(n))-p.mu.lanes[inbound].limit(2)/4)
}

// get waits until n bytes of the budget are free. A request that exceeds the entire budget succeeds when the budget is
// not used otherwise. If ctx ends or the wait takes too long, get returns Busy.
func (p *buffers) get(ctx context.Context, d direction, n int) (*buffer, error) {
	return p.getWithin(ctx, d, n, p.wait)
}

func (p *buffers) getWithin(ctx context.Context, d direction, n int, wait time.Duration) (*buffer, error) {
	if b := p.tryGet(d, n); b != nil {
		return b, nil
	}
	size := int64(sizeFor(n))
	w := &waiter{n: size, ready: make(chan struct{})}
	p.mu.Lock()
	queue := &p.mu.lanes[d].queue[weightOf(size)]
	if len(*queue) >= waitersMax {
		p.mu.Unlock()
		return nil, errs.New(errs.Busy, "chunkio", "", "too many requests wait for buffers")
	}
	*queue = append(*queue, w)
	p.grantLocked(d)
	p.mu.Unlock()
	released := p.releases(d, size)
	timer := time.NewTimer(wait)
	defer timer.Stop()
	for moved := time.Now(); ; timer.Reset(max(wait, quorumPoll)) {
		select {
		case <-w.ready:
			return p.take(d, n), nil
		case <-ctx.Done():
		case <-timer.C:
			if now := p.releases(d, size); now != released {
				released, moved = now, time.Now()
			}
			if time.Since(moved) < queueTimeouts*p.wait && p.backlogged() {
				continue
			}
		}
		p.cancel(d, w)
		return nil, &errs.Error{Kind: errs.Busy, Op: "chunkio", Detail: "all buffers are in use", Err: ctx.Err()}
	}
}

// releases returns a number that changes while the queue for buffers of n bytes advances.
func (p *buffers) releases(d direction, n int64) uint64 {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.mu.lanes[d].released[weightOf(n)]
}

// backlogged reports whether slow links hold much of the memory. Unlike slow clients, they are sure to release it, so
// requests wait for as long as their queue advances.
func (p *buffers) backlogged() bool { return p.backlog != nil && p.backlog() >= p.backlogMin }

// cancel removes a waiter from the queue, or returns the memory that it was granted at the same moment.
func (p *buffers) cancel(d direction, w *waiter) {
	p.mu.Lock()
	defer p.mu.Unlock()
	l := &p.mu.lanes[d]
	queue := &l.queue[weightOf(w.n)]
	for i, q := range *queue {
		if q == w {
			*queue = append((*queue)[:i], (*queue)[i+1:]...)
			p.grantLocked(d)
			return
		}
	}
	l.add(w.n, -1)
	p.grantLocked(d)
}

// tryGet is get without waiting. It returns nil if the budget is used up or other requests are waiting for it.
func (p *buffers) tryGet(d direction, n int) *buffer {
	size := int64(sizeFor(n))
	p.mu.Lock()
	l := &p.mu.lanes[d]
	if len(l.queue[weightOf(size)]) > 0 || !l.fits(size) {
		p.mu.Unlock()
		return nil
	}
	l.add(size, 1)
	p.mu.Unlock()
	return p.take(d, n)
}

// tryGetAhead is tryGet regardless of waiting requests and of the buffer's weight: it may fill the lane. The caller must
// not hold the buffer while it waits for a client.
func (p *buffers) tryGetAhead(d direction, n int) *buffer {
	size := int64(sizeFor(n))
	p.mu.Lock()
	l := &p.mu.lanes[d]
	if l.used+size > l.max {
		p.mu.Unlock()
		return nil
	}
	l.add(size, 1)
	p.mu.Unlock()
	return p.take(d, n)
}

// force gets n bytes even if this exceeds the budget. It is for operations that already hold buffers and could deadlock
// with similar operations if they waited. The memory is counted, so new requests wait for it. Each caller must limit
// how much it takes, and its comment states the limit.
func (p *buffers) force(d direction, n int) *buffer {
	p.mu.Lock()
	p.mu.lanes[d].add(int64(sizeFor(n)), 1)
	p.mu.Unlock()
	return p.take(d, n)
}

// take finds or allocates the memory for bytes that the budget has granted.
func (p *buffers) take(d direction, n int) *buffer {
	size := sizeFor(n)
	var b *buffer
	if mem := p.arena.Get(size); mem != nil {
		if b, _ = p.empty.Get().(*buffer); b == nil {
			b = &buffer{pool: p}
		}
		b.b = mem
	} else if b = p.reuse(sizeClass(n)); b == nil {
		b = &buffer{b: make([]byte, size), pool: p}
	} else if cap(b.b) > size {
		p.mu.Lock()
		p.mu.lanes[d].add(int64(size), -1)
		p.mu.lanes[d].add(int64(cap(b.b)), 1) // a larger buffer was available for reuse
		p.mu.Unlock()
	}
	b.b, b.lane, b.charged = b.b[:n], d, d
	b.refs.Store(1)
	return b
}

// reuse returns a free buffer of the class, or a slightly larger one.
func (p *buffers) reuse(class int) *buffer {
	p.mu.Lock()
	defer p.mu.Unlock()
	for c := class; c < min(class+3, sizes); c++ {
		if last := len(p.mu.free[c]) - 1; last >= 0 {
			b := p.mu.free[c][last]
			p.mu.free[c][last] = nil
			p.mu.free[c] = p.mu.free[c][:last]
			p.mu.freeBytes -= int64(cap(b.b))
			p.mu.freeLow = min(p.mu.freeLow, p.mu.freeBytes)
			return b
		}
	}
	return nil
}

// trim frees the memory that was not used since the last call.
func (p *buffers) trim() {
	p.mu.Lock()
	defer p.mu.Unlock()
	drop := p.mu.freeLow
	for c := sizes - 1; c >= 0 && drop > 0; c-- {
		for last := len(p.mu.free[c]) - 1; last >= 0 && drop > 0; last-- {
			n := int64(cap(p.mu.free[c][last].b))
			drop -= n
			p.mu.freeBytes -= n
			p.mu.free[c][last] = nil
			p.mu.free[c] = p.mu.free[c][:last]
		}
	}
	p.mu.freeLow = p.mu.freeBytes
}

func (b *buffer) retain() { b.refs.Add(1) }

// chargeAsLag returns the budget of a buffer that a drive may hold for a long time, if lagLane has room for it. Writes
// that need every drive lend all their memory to one that hangs before the first of them gives up, and no write could
// begin until it responds. No write depends on the memory for bursts.
func (p *buffers) chargeAsLag(b *buffer) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if l := &p.mu.lanes[lagLane]; b.charged != burstLane && l.used+int64(cap(b.b)) <= l.max {
		p.transferLocked(b, lagLane)
	}
}

// transfer charges a buffer to another lane. The caller holds a reference.
func (p *buffers) transfer(b *buffer, to direction) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.transferLocked(b, to)
}

func (p *buffers) transferLocked(b *buffer, to direction) {
	from := b.charged
	p.mu.lanes[from].add(int64(cap(b.b)), -1)
	p.mu.lanes[to].add(int64(cap(b.b)), 1)
	b.charged = to
	p.grantLocked(from)
}

// release drops one reference. The caller must not access the memory afterwards.
func (b *buffer) release() {
	switch refs := b.refs.Add(-1); {
	case refs > 0:
		return
	case refs < 0:
		panic("chunkio: buffer released twice")
	}
	p, size := b.pool, int64(cap(b.b))
	returned := p.arena.Put(b.b)
	p.mu.Lock()
	p.mu.lanes[b.charged].add(size, -1)
	keepMax := p.freeMax + p.mu.lanes[burstLane].max + p.mu.lanes[rebuildLane].max
	if class := sizeClass(cap(b.b)); !returned && class < sizes && p.mu.freeBytes+size <= keepMax {
		p.mu.free[class] = append(p.mu.free[class], b)
		p.mu.freeBytes += size
	}
	p.grantLocked(b.charged)
	p.mu.Unlock()
	if returned {
		p.empty.Put(b)
	}
}

func (p *buffers) grantLocked(d direction) {
	l := &p.mu.lanes[d]
	for i := range l.queue {
		queue := &l.queue[i]
		for len(*queue) > 0 && l.fits((*queue)[0].n) {
			l.add((*queue)[0].n, 1)
			close((*queue)[0].ready)
			(*queue)[0] = nil
			*queue = (*queue)[1:]
		}
	}
}

// add counts a buffer of n bytes that is taken (1) or released (-1).
func (l *lane) add(n, sign int64) {
	l.used += sign * n
	l.own[weightOf(n)] += sign * n
	for w := weightOf(n); w >= 0 && sign < 0; w-- {
		l.released[w]++
	}
}

// fits reports whether a buffer of n bytes may be provided now.
func (l *lane) fits(n int64) bool {
	if l.used == 0 {
		return true
	}
	w := weightOf(n)
	if l.used+n > l.limit(w) {
		return false
	}
	return w != 1 || len(l.queue[2]) == 0 || l.own[1]+n <= l.limit(1)-l.limit(2)
}

// dense reports whether clients hold so much memory that no more large buffers are available.
func (p *buffers) dense() bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	for _, d := range []direction{inbound, outbound} {
		if l := &p.mu.lanes[d]; l.used+storage.StripeBytes > l.limit(2) {
			return true
		}
	}
	return false
}

// inUse returns the number of bytes in use.
func (p *buffers) inUse() int64 {
	p.mu.Lock()
	defer p.mu.Unlock()
	var n int64
	for i := range p.mu.lanes {
		n += p.mu.lanes[i].used
	}
	return n
}

// The smallest buffer size is 4 KiB. There are eight sizes between two powers of two, so that at most an eighth is
// wasted.
const (
	smallest = 12 // log2
	largest  = 25 // log2; larger buffers are not kept
	sizes    = 1 + 8*(largest-smallest)
)

func sizeFor(n int) int {
	if n <= 1<<smallest {
		return 1 << smallest
	}
	step := 1 << (bits.Len(uint(n-1)) - 4)
	return (n + step - 1) / step * step
}

// sizeClass returns the index of sizeFor(n). It is at least sizes for buffers that are not kept.
func sizeClass(n int) int {
	if n <= 1<<smallest {
		return 0
	}
	log := bits.Len(uint(n - 1))
	step := 1 << (log - 4)
	return 1 + 8*(log-1-smallest) + (n+step-1)/step - 9
}
