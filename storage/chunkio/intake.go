package chunkio

import (
	"io"
	"time"

	"cairn/storage"
	"cairn/storage/base/errs"
)

// pace is the speed of an incoming body. A fast body is read directly into the buffer in which it is encoded. A slow
// body would occupy this buffer for a long time. So its data is collected in memory that grows with it, and a buffer
// for encoding is taken only when the data is complete. The pace does not decide the size of stripes: they are small only
// if there is no memory for large ones.
type pace int

const (
	unknown pace = iota
	fast
	slow
	steady // the body comes from drives (see Copying) and is never treated as slow
)

// SmallStripeBytes is the size of a stripe if there is little memory. Each write may collect this much outside the budget.
const SmallStripeBytes = 64 << 10

const (
	paceBytes       = 4 << 10                // the speed is measured with this many bytes at the beginning of a body
	paceTime        = 200 * time.Millisecond // a slow body needs longer for paceBytes, counted from its first byte
	stallTime       = 2 * time.Second        // a body is slow if one of its stripes takes longer
	quickTime       = 100 * time.Millisecond // a slow body is fast again if SmallStripeBytes take no longer
	smallRunStripes = 32                     // after this many small stripes, a write tries to return to large ones
	growthMax       = 256 << 10              // maximum growth of the memory for a slow body in one step
)

// A row can contain only storage.ObjectChunksMax chunks, and each change of the size of stripes begins one. These are the
// numbers of chunks up to which a write may do something. The gaps between them are left for moves.
const (
	chunksToResume = storage.ObjectChunksMax * 3 / 4 // return to large stripes within a chunk
	chunksToBegin  = storage.ObjectChunksMax - 12    // begin a chunk with large stripes, which it may have to cut
	chunksToCut    = storage.ObjectChunksMax - 8     // change to small stripes within a chunk
)

// gathered contains data of a slow body that is not in a stripe yet: buf.b[at:end].
type gathered struct {
	buf     *buffer // nil if there is no data
	at, end int
}

func (g *gathered) len() int { return g.end - g.at }

func (g *gathered) bytes() []byte { return g.buf.b[g.at:g.end] }

// take moves bytes to p.
func (g *gathered) take(p []byte) int {
	if g.buf == nil {
		return 0
	}
	n := copy(p, g.buf.b[g.at:g.end])
	if g.at += n; g.at == g.end {
		g.drop()
	}
	return n
}

func (g *gathered) drop() {
	if g.buf != nil {
		g.buf.release()
	}
	*g = gathered{}
}

// filledStripe adds the next stripe with its data to the window, and returns it.
func (w *writer) filledStripe() (*stripe, error) {
	w.resumeLarge()
	for {
		whole, err := w.gather()
		if err != nil {
			return nil, err
		}
		if whole && int64(w.early.len()) == w.req.Size-w.read {
			// The client can still stall before its trailer, and must not hold a stripe's buffer meanwhile.
			if err := w.endBody(w.early.bytes()); err != nil {
				return nil, err
			}
		}
		s, err := w.emptyStripe(whole)
		if errs.Is(err, errs.Busy) && w.useLessMemory(whole) {
			continue
		}
		if err != nil {
			return nil, err
		}
		p := s.buf.b[:s.length]
		n, err := w.readFast(p, w.early.take(p))
		if n == s.length || err != nil {
			if !whole {
				w.releaseSlowShare()
			}
			w.window = append(w.window, s)
			return s, err
		}
		// The client became slow. Keep the received data in memory of the same length, and release the larger buffer.
		w.pace, w.quick = slow, false
		w.early = gathered{buf: w.plane.buffers.force(w.laneToGather(n), n), end: n} // replaces the larger buffer
		copy(w.early.buf.b, p[:n])
		s.chunk.stripes--
		s.buf.release()
	}
}

// useLessMemory reports whether a write that got no buffer has another way: small stripes, which are filled before they
// take a buffer. whole means that the stripe was filled already.
func (w *writer) useLessMemory(whole bool) bool {
	if w.lane >= background || w.ctx.Err() != nil || len(w.chunks) == 0 {
		return false
	}
	c := w.chunks[len(w.chunks)-1]
	if c.stripes == c.layout.Stripes() { // it is the next chunk that could not begin
		return false
	}
	w.pace = slow
	if c.layout.StripeLen(c.stripes) <= SmallStripeBytes {
		return !whole
	}
	return w.cutSmall(c)
}

// gather reads the beginning of the next stripe if the speed of the body is not known yet, and the entire stripe if the
// body is slow.
func (w *writer) gather() (whole bool, err error) {
	if w.pace == fast || w.pace == steady || w.pace == unknown && w.req.Size-w.read <= tinyMax {
		return false, nil
	}
	for len(w.window) > 0 { // data that the drives have stored does not need to stay in memory while the client is slow
		if err := w.settleFirst(); err != nil {
			return false, err
		}
	}
	if w.pace == unknown {
		if _, err := w.fillingChunk(); err != nil { // a write that has no place fails before the client sends its body
			return false, err
		}
		if err := w.measure(); err != nil || w.pace == fast {
			return false, err
		}
	}
	return w.gatherSlow()
}

// gatherSlow reads the next stripe of a slow body, or only its beginning if the body turns out to be fast again.
func (w *writer) gatherSlow() (whole bool, err error) {
	c, err := w.fillingChunk()
	if err != nil {
		return false, err
	}
	n := c.layout.StripeLen(c.stripes)
	if err := w.gatherSmall(min(n, SmallStripeBytes)); err != nil || w.early.len() >= n {
		return true, err
	}
	if w.quick {
		w.pace = w.fastPace()
		return false, nil
	}
	if !w.takeSlowShare(c, n) && w.cutSmall(c) {
		return w.gatherSlow()
	}
	for w.early.len() < n {
		err := w.growEarly(n)
		if err != nil && w.useLessMemory(true) {
			return w.gatherSlow()
		}
		if err != nil {
			return false, err
		}
		if err := w.readEarly(n); err != nil {
			return false, err
		}
	}
	return true, nil
}

// gatherSmall collects n bytes, at most SmallStripeBytes, and notes how quickly the missing ones arrive.
func (w *writer) gatherSmall(n int) error {
	for began := time.Now(); w.early.len() < n; w.quick = time.Since(began) <= quickTime {
		if err := w.readEarly(n); err != nil {
			return err
		}
	}
	return nil
}

// fastPace returns the pace of a body that has stopped being slow.
func (w *writer) fastPace() pace {
	if copying(w.ctx) {
		return steady
	}
	return fast
}

// takeSlowShare reports whether this write may collect stripes of n bytes. It keeps its share from one stripe to the next.
// Otherwise, slow bodies would take turns, and each turn would begin a chunk.
func (w *writer) takeSlowShare(c *chunk, n int) bool {
	more := int64(n) - w.slowShare
	if more <= 0 {
		return true
	}
	spare := w.plane.buffers.slowBytesSpare(c.codec.BufferLen(storage.StripeBytes))
	if !w.plane.slowShares.TryAcquire(more + spare) {
		return false
	}
	w.plane.slowShares.Release(spare)
	w.slowShare += more
	return true
}

func (w *writer) releaseSlowShare() {
	if w.slowShare > 0 {
		w.plane.slowShares.Release(w.slowShare)
		w.slowShare = 0
	}
}

// measure reads the first bytes and determines their speed.
func (w *writer) measure() error {
	var began time.Time
	for w.early.len() < paceBytes {
		if err := w.readEarly(paceBytes); err != nil {
			return err
		}
		if began.IsZero() {
			began = time.Now()
		}
	}
	ahead, _ := w.req.Body.(Pacer)
	if w.pace = fast; time.Since(began) > paceTime || ahead != nil && ahead.Slow() {
		w.pace = slow
	}
	return nil
}

// readEarly reads once. It collects up to most bytes, in memory that grows with the data.
func (w *writer) readEarly(most int) error {
	if err := w.growEarly(most); err != nil {
		return err
	}
	g := &w.early
	n, err := w.readOnce(g.buf.b[g.end:min(len(g.buf.b), g.at+most)], g.len())
	g.end += n
	return err
}

// growEarly makes room for more of a stripe of most bytes, unless there is some. Error: Busy.
func (w *writer) growEarly(most int) (err error) {
	g, pool := &w.early, w.plane.buffers
	if g.buf != nil && g.end < len(g.buf.b) {
		return nil
	}
	n := g.len()
	size := min(most, max(paceBytes, n+min(3*n, growthMax)))
	var buf *buffer
	if lane := w.laneToGather(size); lane == gatherLane {
		buf = pool.force(lane, size) // at most SmallStripeBytes for each write
	} else if buf, err = pool.getWithin(w.ctx, lane, size, w.largeStripeWait()); err != nil {
		return err
	}
	g.take(buf.b)
	*g = gathered{buf: buf, end: n}
	return nil
}

// laneToGather returns the budget for n bytes that are collected before their stripe has a buffer.
func (w *writer) laneToGather(n int) direction {
	if n <= SmallStripeBytes {
		return gatherLane
	}
	return w.lane
}

// largeStripeWait is how long a client's write waits for the memory of a large stripe before it uses small ones.
func (w *writer) largeStripeWait() time.Duration { return w.plane.cfg.BufferWait / 5 }

// readFast reads the rest of a stripe of which n bytes are available. If this takes so long that the body counts as
// slow, it returns early without an error.
func (w *writer) readFast(p []byte, n int) (int, error) {
	var began time.Time
	for n < len(p) {
		m, err := w.readOnce(p[n:], n)
		if n += m; err != nil {
			return n, err
		}
		if len(p)-n <= SmallStripeBytes || w.pace == steady {
			continue
		}
		if began.IsZero() {
			began = time.Now()
		} else if time.Since(began) > stallTime {
			return n, nil
		}
	}
	return n, nil
}

// readOnce reads at least one byte. n bytes of the stripe were read before. Errors: IncompleteBody; errors of the body.
func (w *writer) readOnce(p []byte, n int) (int, error) {
	for range 100 {
		m, err := w.req.Body.Read(p)
		switch {
		case m == len(p) || m > 0 && err == nil:
			return m, nil // an error that comes with the last bytes is returned again by the next read
		case err == io.EOF || err == io.ErrUnexpectedEOF:
			return m, errs.Newf(errs.IncompleteBody, "chunkio.write", string(w.req.Owner.Key), "%d of %d bytes came", w.read+int64(n+m), w.req.Size)
		case err != nil:
			return m, err
		}
	}
	return 0, io.ErrNoProgress
}

// cutSmall makes the write continue in small stripes, after the existing stripes of its chunk. It reports whether this
// is possible, because a row can contain only a limited number of chunks.
func (w *writer) cutSmall(c *chunk) bool {
	if c.layout.StripeLen(c.stripes) <= SmallStripeBytes {
		return false
	}
	if c.stripes > 0 && !w.mayAddChunks(chunksToCut) {
		return false
	}
	w.scarce = true
	w.releaseSlowShare()
	if c.stripes > 0 {
		c.layout.Length = int64(c.stripes) * int64(c.layout.StripeBytes)
	} else {
		c.layout.StripeBytes = SmallStripeBytes
	}
	return true
}

// resumeLarge ends a chunk of small stripes if there is memory for large ones again. Small stripes slow down every later
// read, so one moment of overload must not decide about an entire chunk. Every return takes twice as long as the one
// before, because a row can contain only a limited number of chunks.
func (w *writer) resumeLarge() {
	if !w.scarce || w.req.Size-w.read < storage.StripeBytes || !w.mayAddChunks(chunksToResume) {
		return
	}
	c := w.chunks[len(w.chunks)-1]
	due := c.stripes >= smallRunStripes<<w.resumed && c.stripes%smallRunStripes == 0
	if c.layout.StripeBytes != SmallStripeBytes || !due {
		return
	}
	if !w.quick && !w.takeSlowShare(c, storage.StripeBytes) {
		return
	}
	if !w.findsLargeBuffer(c) {
		w.releaseSlowShare()
		return
	}
	c.layout.Length = int64(c.stripes) * SmallStripeBytes
	w.scarce = false
	w.resumed++
}

// findsLargeBuffer reports whether there is memory for a large stripe after the small ones of c. The first attempt of a
// chunk waits for its turn among busy writes. Later ones do not, because paused clients can hold the memory for long, and
// the waits would then limit the speed of this write.
func (w *writer) findsLargeBuffer(c *chunk) bool {
	pool, n := w.plane.buffers, c.codec.BufferLen(storage.StripeBytes)
	buf := pool.tryGet(w.lane, n)
	if isFirst := c.stripes == smallRunStripes<<w.resumed; buf == nil && isFirst {
		var err error
		if buf, err = pool.getWithin(w.ctx, w.lane, n, w.largeStripeWait()/5); err != nil {
			return false
		}
	}
	if buf != nil {
		buf.release()
	}
	return buf != nil
}

// mayAddChunks reports whether the row needs at most this many chunks if it begins a new one now.
func (w *writer) mayAddChunks(most int64) bool {
	return int64(w.req.OtherChunks+len(w.chunks))+(w.req.Size-w.read)/storage.ChunkBytesMax <= most
}
