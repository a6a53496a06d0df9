package crypt

import (
	"cmp"
	"context"
	"crypto/rand"
	"encoding/binary"
	"io"
	"math"
	"runtime"
	"time"

	"cairn/proto/metapb"
	"cairn/storage/base/errs"
	"cairn/storage/chunkio"
)

// Write encrypts a body and stores it durably, with the same guarantees and errors as chunkio.Plane.Write. Tee receives
// the bytes of the unencrypted body.
func (p *Plane) Write(ctx context.Context, req chunkio.WriteRequest) ([]*metapb.ChunkRef, error) {
	if req.Size <= 0 {
		return p.crypt.chunks.Write(ctx, req)
	}
	s := &sealing{plane: p, req: req, stream: newStream()}
	if p.spare != nil {
		s.lead = metapb.SpareBytes
	}
	defer s.close()
	below := req
	below.Body, below.Size, below.Tee, below.Digest = s, metapb.SealedBytes(req.Size, p.spare != nil), nil, nil
	refs, err := p.crypt.chunks.Write(ctx, below)
	if err != nil {
		return nil, err
	}
	s.settle()
	segment := uint64(0)
	for i, ref := range refs {
		if ref.Length%stored != 0 && i < len(refs)-1 {
			return nil, errs.Newf(errs.Other, "crypt.write", string(req.Owner.Key), "a chunk was cut inside a segment, after %d bytes", ref.Length)
		}
		ref.Stream, ref.StreamAt, ref.Segment, ref.Spare = s.stream, uint64(req.At), uint32(segment), p.spare != nil
		segment += ref.Length / stored
	}
	return refs, nil
}

// newStream returns the random number of a stream, which is never 0.
func newStream() uint64 {
	for {
		var b [8]byte
		rand.Read(b[:])
		if n := binary.BigEndian.Uint64(b[:]); n != 0 {
			return n
		}
	}
}

// Parameters to measure the speed of a body, as package chunkio does for a body that it reads itself.
const (
	paceBytes = 4 << 10
	paceTime  = 200 * time.Millisecond
)

// Parameters for reading a body into wide buffers.
const (
	wideMin    = 256 << 10   // bytes of the body that must be left
	wideStep   = 64 << 10    // a wide read ends at a multiple of this offset in the body, where signed chunks usually end
	wideTime   = time.Second // a read that takes longer ends early, because the plane below holds a stripe meanwhile
	wideResume = 16 << 20    // bytes that are then read into narrow buffers
)

// sealing encrypts a body during the upload: reading from it returns the segments. Only one goroutine may use it.
type sealing struct {
	plane  *Plane
	req    chunkio.WriteRequest
	stream uint64
	id     segmentID
	next   uint32 // next segment
	lead   int    // bytes before the contents of the next segment: the recovery copy in the first one
	read   int64  // bytes read from the body so far
	slow   bool   // the last bytes of the body arrived slowly
	wideAt int64  // wide buffers may be used from this offset on

	buf   *[]byte     // from the pool; if nil, small is used
	lent  bool        // the digest may need the data in buf until it has processed upTo bytes
	upTo  int64       //
	held  []heldBytes // other buffers that the digest may need, oldest first
	small []byte      // for a slow body: grows with the received data
	plain []byte      // read, but not encrypted yet; a part of buf or small
	torn  []byte      // the beginning of the next segment, if that was not read at once
	out   []byte      // encrypted, but not returned yet; a part of kept
	kept  []byte      // has no contents, but capacity for a segment that is returned in pieces
}

var _ chunkio.Pacer = (*sealing)(nil)

// Slow implements chunkio.Pacer.
func (s *sealing) Slow() bool { return s.slow }

// heldBytes is a buffer with unencrypted data that the digest may need until it has processed upTo bytes.
type heldBytes struct {
	buf  *[]byte
	upTo int64
}

// close releases all memory. Data that the digest has not processed by then is discarded, because the write has failed.
func (s *sealing) close() {
	if s.lent || len(s.held) > 0 {
		s.req.Digest.Drop()
	}
	s.release()
}

// settle waits until the digest has processed all data.
func (s *sealing) settle() {
	if s.lent || len(s.held) > 0 {
		s.req.Digest.Settle(math.MaxInt64)
	}
	s.release()
}

func (s *sealing) release() {
	s.releaseHeld()
	s.lent = false
	s.setBuf(nil)
}

// releaseHeld releases the buffers that waited for the digest, which must be done with them.
func (s *sealing) releaseHeld() {
	pool := &s.plane.crypt.buffers
	for _, h := range s.held {
		if !isWide(h.buf) {
			pool.held.Add(-1)
		}
		pool.put(h.buf)
	}
	s.held = nil
}

// setBuf replaces buf, which must not be lent, by a buffer of another size or by nil. It releases the other buffers,
// too, so that all of a write's buffers have the same size.
func (s *sealing) setBuf(buf *[]byte) {
	if len(s.held) > 0 {
		s.req.Digest.Settle(math.MaxInt64)
		s.releaseHeld()
	}
	s.plane.crypt.buffers.put(s.buf)
	s.buf = buf
}

// show passes the data that was read last to Tee and Digest.
func (s *sealing) show() {
	if s.req.Digest == nil || s.buf == nil {
		s.req.Show(s.plain)
		return
	}
	s.lent, s.upTo = true, s.req.Digest.Add(s.plain) // first, because it may work on another core while Tee runs
	if s.req.Tee != nil {
		s.req.Tee(s.plain)
	}
}

// turn provides a buffer in buf that the digest does not need. While the limits allow it, this is another buffer from
// the pool. Otherwise, it is the buffer that the digest has had longest.
func (s *sealing) turn() {
	if !s.lent {
		return
	}
	pool := &s.plane.crypt.buffers
	s.held, s.lent = append(s.held, heldBytes{s.buf, s.upTo}), false
	if isWide(s.buf) {
		if len(s.held) <= heldWideMax {
			if s.buf = pool.getWide(true); s.buf != nil {
				return
			}
		}
	} else if pool.held.Add(1) <= heldAllMax && len(s.held) <= heldMax {
		s.buf = pool.getNarrow()
		return
	} else {
		pool.held.Add(-1)
	}
	first := s.held[0]
	runtime.Gosched() // let other goroutines add their available data first: a body that arrives all at once would be hashed alone, which costs several times as much
	s.req.Digest.Settle(first.upTo)
	s.buf, s.held = first.buf, s.held[1:]
}

// Read implements io.Reader. It returns the segments as they are stored and, after the last one, the result of the body
// at its end.
func (s *sealing) Read(p []byte) (n int, err error) {
	for n < len(p) {
		if len(s.out) > 0 {
			m := copy(p[n:], s.out)
			s.out = s.out[m:]
			n += m
			continue
		}
		if len(s.plain) == 0 {
			if n > 0 {
				return n, nil // return the available data instead of waiting for more
			}
			left := int(min(s.req.Size-s.read, opened+1))
			if left == 0 {
				return s.req.Body.Read(p)
			}
			if len(s.torn) == 0 && left <= opened-s.lead && len(p) >= s.lead+left+tag {
				return s.sealHere(p, left)
			}
			if err := s.fill(); err != nil {
				return 0, err
			}
		}
		piece := s.nextPiece()
		if piece == nil {
			continue
		}
		length := s.lead + len(piece) + tag
		if len(p)-n >= length {
			n += len(s.seal(p[n:n], piece))
			continue
		}
		if cap(s.kept) < length {
			s.kept = make([]byte, 0, length)
		}
		s.out = s.seal(s.kept, piece)
	}
	return n, nil
}

// nextPiece takes the contents of the next segment from plain. If plain ends before them, it keeps their beginning and
// returns nil. The result is valid until the next call.
func (s *sealing) nextPiece() []byte {
	missing := opened - s.lead - len(s.torn)
	piece := s.plain[:min(len(s.plain), missing)]
	s.plain = s.plain[len(piece):]
	whole := len(piece) == missing || s.read == s.req.Size
	if whole && len(s.torn) == 0 {
		return piece
	}
	if s.torn == nil {
		s.torn = make([]byte, 0, opened)
	}
	if s.torn = append(s.torn, piece...); !whole {
		return nil
	}
	piece, s.torn = s.torn, s.torn[:0]
	return piece
}

// seal appends the next segment to dst.
func (s *sealing) seal(dst, piece []byte) []byte {
	s.id.set(s.stream, uint64(s.req.At), s.next)
	if s.lead > 0 {
		dst = s.plane.spare.seal(dst, s.plane.key, &s.req.Owner, s.stream, uint64(s.req.At))
	}
	s.next, s.lead = s.next+1, 0
	return s.plane.key.aead.Seal(dst, s.id.nonce[:], piece, s.id.at[:])
}

// sealHere reads the last n bytes of the body directly into p and encrypts them there.
func (s *sealing) sealHere(p []byte, n int) (int, error) {
	piece := p[s.lead : s.lead+n]
	if err := s.req.ReadNext(piece, s.read); err != nil {
		return 0, err
	}
	s.read += int64(n)
	return len(s.seal(p[:0], piece)), nil
}

// fill reads the next segments of the body: several if the body is fast, or one if it is slow, into memory that grows
// with the data.
func (s *sealing) fill() error {
	s.turn()
	left := s.req.Size - s.read
	first := int(min(left, paceBytes))
	if s.small == nil && s.buf == nil {
		s.small = make([]byte, first)
	}
	mem := s.small
	if s.buf != nil {
		mem = *s.buf
	}
	began, took := time.Time{}, time.Duration(0)
	for n := 0; n < first; { // the wait for the first byte does not count for the speed
		m, err := io.ReadAtLeast(s.req.Body, mem[n:first], 1)
		if n += m; err != nil && n < first {
			return s.short(n, err)
		}
		if began.IsZero() {
			began = time.Now()
		}
		took = time.Since(began)
	}
	s.slow = took > paceTime
	want := first
	if left > int64(first) {
		mem, want = s.room(mem, first, left)
	}
	for n := first; n < want; {
		m, err := io.ReadAtLeast(s.req.Body, mem[n:want], 1)
		if n += m; err != nil {
			return s.short(n, err)
		}
		if isWide(s.buf) && time.Since(began) > wideTime {
			want, s.wideAt = min(want, n+s.toStep(n)), s.read+wideResume
		}
	}
	s.plain = mem[:want]
	s.read += int64(want)
	s.show()
	return nil
}

// toStep returns the distance from the next n bytes of the body to a multiple of wideStep.
func (s *sealing) toStep(n int) int { return int(-(s.read + int64(n)) & (wideStep - 1)) }

// room returns the memory for the next bytes of the body, of which left remain, and how many to read. It begins with
// the first bytes of mem.
func (s *sealing) room(mem []byte, first int, left int64) (_ []byte, want int) {
	if s.slow {
		want = int(min(left, int64(opened-s.lead)))
		mem = s.grow(mem, first, want)
		s.setBuf(nil)
		return mem, want
	}
	pool, buf := &s.plane.crypt.buffers, s.buf
	if s.read < s.wideAt {
		if isWide(buf) {
			buf = nil
		}
	} else if !isWide(buf) && left >= wideMin {
		buf = cmp.Or(pool.getWide(false), buf)
	}
	if buf == nil {
		buf = pool.getNarrow()
	}
	if buf != s.buf {
		copy(*buf, mem[:first])
		s.setBuf(buf)
	}
	if want = batch*opened - s.lead; isWide(buf) {
		want = wideBytes - int(s.read%wideStep)
	}
	return *buf, int(min(left, int64(want)))
}

// grow returns memory for want bytes of a slow body. It begins with the first bytes of mem.
func (s *sealing) grow(mem []byte, first, want int) []byte {
	if len(s.small) < want {
		s.small = make([]byte, want)
	}
	copy(s.small, mem[:first])
	return s.small
}

// short returns the error for a body that failed after n more bytes.
func (s *sealing) short(n int, err error) error {
	if err == io.EOF || err == io.ErrUnexpectedEOF {
		return errs.Newf(errs.IncompleteBody, "crypt.write", string(s.req.Owner.Key), "%d of %d bytes came", s.read+int64(n), s.req.Size)
	}
	return err
}
