package chunkio

import (
	"io"
	"time"

	"cairn/storage"
	"cairn/storage/errs"
)

// pace is the speed of an incoming body. A fast body is read directly into the buffer in which it is encoded. A slow
// body would occupy this buffer for a long time. So its data is collected in memory that grows with it, and a buffer
// for encoding is taken only when the data is complete. If a slow body is large, it is written in small stripes.
type pace int

const (
	unknown pace = iota
	fast
	slow
	steady // the body comes from drives (see Copying) and is never treated as slow
)

const (
	smallStripeBytes = 64 << 10               // data bytes of a stripe if there is little memory or time
	paceBytes        = 4 << 10                // the speed is measured with this many bytes at the beginning of a body
	paceTime         = 200 * time.Millisecond // a slow body needs longer for paceBytes, counted from its first byte
	stallTime        = 2 * time.Second        // a body is slow if one of its stripes takes longer
	quickStripes     = 8                      // a write returns to large stripes after this many small ones that have arrived quickly
	growthMax        = 256 << 10              // maximum growth of the memory for a slow body in one step
)

// gathered contains data of a slow body that is not in a stripe yet: buf.b[at:end].
type gathered struct {
	buf     *buffer // nil if there is no data
	at, end int
}

func (g *gathered) len() int { return g.end - g.at }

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
		s, err := w.emptyStripe(whole)
		if errs.Is(err, errs.Busy) && w.lane < background && w.ctx.Err() == nil && w.cutSmall(w.chunks[len(w.chunks)-1]) {
			w.pace = slow // treat the body as slow: small stripes are filled before they take a buffer
			continue
		}
		if err != nil {
			return nil, err
		}
		p := s.buf.b[:s.length]
		n, err := w.readFast(p, w.early.take(p))
		if n == s.length || err != nil {
			w.window = append(w.window, s)
			return s, err
		}
		// The client became slow. Keep the received data in memory of the same length, and release the larger buffer.
		w.pace = slow
		w.early = gathered{buf: w.plane.buffers.force(w.lane, n), end: n} // replaces the larger buffer
		copy(w.early.buf.b, p[:n])
		s.chunk.stripes--
		s.buf.release()
		w.cutSmall(s.chunk)
	}
}

// gather reads the beginning of the next stripe if the speed of the body is not known yet, and the entire stripe if the
// body is slow.
func (w *writer) gather() (whole bool, err error) {
	if w.pace == fast || w.pace == steady || w.pace == unknown && w.req.Size-w.read <= tinyMax {
		return false, nil
	}
	c, err := w.fillingChunk()
	if err != nil {
		return false, err
	}
	if w.pace == unknown {
		if err := w.measure(); err != nil || w.pace == fast {
			return false, err
		}
		w.cutSmall(c)
	}
	for len(w.window) > 0 { // data that the drives have stored does not need to stay in memory while the client is slow
		if err := w.settleFirst(); err != nil {
			return false, err
		}
	}
	if c, err = w.fillingChunk(); err != nil { // the write may have moved to another chunk
		return false, err
	}
	began := time.Now()
	for n := c.layout.StripeLen(c.stripes); w.early.len() < n; {
		if err := w.readEarly(n); err != nil {
			return false, err
		}
	}
	if w.quick++; time.Since(began) > paceTime/2 {
		w.quick = 0
	}
	return true, nil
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
	g := &w.early
	if g.buf == nil || g.end == len(g.buf.b) {
		n := g.len()
		buf, err := w.plane.buffers.get(w.ctx, w.lane, min(most, max(paceBytes, n+min(3*n, growthMax))))
		if err != nil {
			return err
		}
		g.take(buf.b)
		*g = gathered{buf: buf, end: n}
	}
	n, err := w.readOnce(g.buf.b[g.end:min(len(g.buf.b), g.at+most)], g.len())
	g.end += n
	return err
}

// readFast reads the rest of a stripe of which n bytes are available. If this takes so long that the body counts as
// slow, it returns early without an error.
func (w *writer) readFast(p []byte, n int) (int, error) {
	var began time.Time
	for n < len(p) {
		m, err := w.readOnce(p[n:], n)
		if n += m; err != nil {
			return n, err
		}
		if len(p)-n <= smallStripeBytes || w.pace == steady {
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
	if c.layout.StripeLen(c.stripes) <= smallStripeBytes {
		return false
	}
	if c.stripes > 0 && !w.mayAddChunks(storage.ObjectChunksMax-8) {
		return false
	}
	w.scarce = true
	if c.stripes > 0 {
		c.layout.Length = int64(c.stripes) * int64(c.layout.StripeBytes)
	} else {
		c.layout.StripeBytes = smallStripeBytes
	}
	return true
}

// resumeLarge ends a chunk of small stripes if the body is fast and there is memory again. Each of these stripes waits
// for the drives, so one moment of overload would otherwise slow down the entire chunk. Every return takes twice as
// long as the one before, which keeps the number of chunks low.
func (w *writer) resumeLarge() {
	if w.pace != slow || w.quick < quickStripes<<w.resumed || w.req.Size-w.read < storage.StripeBytes ||
		!w.mayAddChunks(storage.ObjectChunksMax/2) {
		return
	}
	c := w.chunks[len(w.chunks)-1]
	if c.layout.StripeBytes != smallStripeBytes || c.stripes < quickStripes {
		return
	}
	buf := w.plane.buffers.tryGet(w.lane, c.codec.BufferLen(storage.StripeBytes))
	if buf == nil {
		return
	}
	buf.release()
	c.layout.Length = int64(c.stripes) * smallStripeBytes
	w.pace, w.scarce, w.quick = fast, false, 0
	w.resumed++
}

// mayAddChunks reports whether the write needs at most this many chunks if it begins a new one now.
func (w *writer) mayAddChunks(most int64) bool {
	return int64(len(w.chunks))+(w.req.Size-w.read)/storage.ChunkBytesMax <= most
}
