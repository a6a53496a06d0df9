package compress

import (
	"bytes"
	"context"
	"io"

	"cairn/proto/metapb"
	"cairn/storage"
	"cairn/storage/base/errs"
	"cairn/storage/chunkio"
)

// Write stores a body durably, with the same guarantees and errors as chunkio.Plane.Write. It compresses the data if
// the class allows it, there is enough memory, and the savings are sufficient. Tee receives the bytes of the body.
//
// The topology may change between two pieces. The commit checks all chunks again: see chunkio.Plane.EnsureDurable.
func (p *Plane) Write(ctx context.Context, req chunkio.WriteRequest) ([]*metapb.ChunkRef, error) {
	if !Compresses(req.Class) || req.Size <= 0 || req.Coded {
		return p.chunks.Write(ctx, req)
	}
	unit := int(min(req.Size, frameBytes))
	coded := p.enc.MaxEncodedSize(unit)
	memory := int64(2*unit + 2*coded) // for the writer itself and the first frame of a piece, or for skipNoise
	if err := p.acquire(ctx, p.writing, memory, p.wait/5); err != nil {
		if ctx.Err() != nil {
			return nil, err
		}
		return p.chunks.Write(ctx, req)
	}
	defer p.writing.Release(memory)
	w := &writer{
		plane: p, ctx: ctx, req: req,
		pieceMax: min(max((req.Size/piecesWanted+frameBytes)/frameBytes*frameBytes, p.pieces), storage.ChunkBytesMax),
	}
	if err := w.run(); err != nil {
		return nil, err
	}
	return w.done()
}

// writer is one call of Write for a class that is compressed.
type writer struct {
	plane    *Plane
	ctx      context.Context
	req      chunkio.WriteRequest
	pieceMax int64 // a multiple of frameBytes

	raw   []byte // an original frame
	back  []byte // the same frame after encoding and decoding
	coded []byte // scratch
	read  int64  // bytes read from the body so far
	refs  []*metapb.ChunkRef

	promising bool  // the last piece had enough savings, or the next frame may have them
	dull      int64 // bytes in a row that were passed on as noise
}

func (w *writer) run() error {
	for w.read < w.req.Size {
		rest := w.req.Size - w.read
		if !w.mayCut(rest) {
			return w.passOn(w.req.Body, rest)
		}
		next := w.skipNoise
		if w.promising {
			next = w.nextPiece
		}
		if err := next(min(rest, w.pieceMax)); err != nil {
			return err
		}
	}
	return nil
}

// request returns the request for the layer below that continues the write. Its bytes are counted in read.
func (w *writer) request(body io.Reader, size int64) chunkio.WriteRequest {
	req := w.req
	req.Body, req.Size = body, size
	req.OtherChunks += len(w.refs) + chunksFor(w.req.Size-w.read)
	for _, ref := range w.refs {
		req.At += int64(ref.ObjectBytes())
	}
	return req
}

// put writes data that Tee and Digest have already received.
func (w *writer) put(body io.Reader, size int64) ([]*metapb.ChunkRef, error) {
	req := w.request(body, size)
	req.Tee, req.Digest = nil, nil
	return w.plane.chunks.Write(w.ctx, req)
}

// done returns the chunks.
func (w *writer) done() ([]*metapb.ChunkRef, error) {
	if len(w.refs) > storage.ObjectChunksMax {
		return nil, errs.New(errs.Unavailable, "compress.write", string(w.req.Class), "placement groups lost their quorum too often")
	}
	return w.refs, nil
}

// mayCut reports whether the rest of the body fits into the chunks that a row may contain if another piece is cut from
// it, because pieces may be shorter than the chunks of chunkio.
func (w *writer) mayCut(rest int64) bool {
	return w.req.OtherChunks+len(w.refs)+1+chunksFor(rest) <= storage.ObjectChunksMax-chunksSpare
}

// chunksFor returns the smallest number of chunks for n bytes.
func chunksFor(n int64) int { return int((n + storage.ChunkBytesMax - 1) / storage.ChunkBytesMax) }

// nextPiece writes the next piece of the body, at most max bytes.
func (w *writer) nextPiece(max int64) error {
	if w.raw == nil {
		unit := int(min(w.req.Size, frameBytes))
		w.raw, w.back, w.coded = make([]byte, unit), make([]byte, unit), make([]byte, 0, w.plane.enc.MaxEncodedSize(unit))
	}
	pc := &piece{plane: w.plane}
	defer pc.release()
	for pc.raw < max {
		n := int(min(max-pc.raw, frameBytes))
		if !pc.grow(n) {
			break
		}
		if err := w.fill(n); err != nil {
			return err
		}
		if err := w.frame(pc, n); err != nil {
			return err
		}
	}
	if w.promising = pays(pc.raw, pc.stored()); !w.promising {
		return w.chunk(&decoding{piece: pc, mem: w.back}, pc.raw)
	}
	return w.compressed(pc)
}

// pays reports whether storing stored bytes instead of raw bytes justifies the work of decoding. Every byte that a
// chunk is shorter saves space, because shards are adjacent in extents.
func pays(raw, stored int64) bool {
	return raw-stored >= max(raw/20, savedMin)
}

// fill reads the next n bytes of the body into raw and, after the last ones, the end of the body. If the end reveals
// that the body is invalid and the body is a single piece, nothing has reached a drive.
func (w *writer) fill(n int) error {
	if err := w.req.ReadNext(w.raw[:n], w.read); err != nil {
		return err
	}
	w.read += int64(n)
	if w.read == w.req.Size {
		return w.req.ExpectEnd()
	}
	return nil
}

// frame encodes the first n bytes of raw as the next frame of the piece and verifies the result.
func (w *writer) frame(pc *piece, n int) error {
	if err := w.ctx.Err(); err != nil {
		return err
	}
	w.coded = w.plane.enc.EncodeAll(w.raw[:n], w.coded[:0])
	back, err := w.plane.decode(w.coded, w.back, n)
	if err == nil && !bytes.Equal(back, w.raw[:n]) {
		err = errs.New(errs.Corrupt, "compress.write", "", "a frame decodes to other bytes than were coded")
	}
	if err != nil {
		return err
	}
	pc.add(bytes.Clone(w.coded), n)
	return nil
}

// chunk writes n bytes uncompressed. Tee has already received them.
func (w *writer) chunk(from io.Reader, n int64) error {
	refs, err := w.put(from, n)
	w.refs = append(w.refs, refs...)
	return err
}

// passOn writes the next n bytes uncompressed. rest has all bytes of the body that were neither counted in read nor
// passed to Tee and Digest, and its end.
func (w *writer) passOn(rest io.Reader, n int64) error {
	if w.read += n; w.read < w.req.Size {
		rest = io.LimitReader(rest, n)
	}
	refs, err := w.plane.chunks.Write(w.ctx, w.request(rest, n))
	w.refs = append(w.refs, refs...)
	return err
}

// compressed writes a piece as one chunk. If the placement group loses its quorum during the write, the result is
// several chunks. They cannot be used, because a frame must not be split between chunks, so compressed writes the
// entire piece again and, after a few attempts, uncompressed. The request's staging discards the unused chunks.
func (w *writer) compressed(pc *piece) error {
	for range triesMax {
		refs, err := w.put(pc.reader(), pc.stored())
		if err != nil {
			return err
		}
		if len(refs) == 1 {
			refs[0].Compression, refs[0].RawLength, refs[0].FrameBytes = metapb.Compression_ZSTD_SEEKABLE, uint64(pc.raw), frameBytes
			w.refs = append(w.refs, refs...)
			return nil
		}
	}
	return w.chunk(&decoding{piece: pc, mem: w.back}, pc.raw)
}

// piece is the data of one chunk, compressed.
type piece struct {
	plane  *Plane
	frames [][]byte
	raw    int64 // bytes of the body in the piece
	length int64 // total length of the frames
	more   int64 // bytes of the budget that it uses in addition to those of the writer
}

// grow reserves memory for a frame of n bytes and reports whether there was enough. For the first frame, there always
// is.
func (pc *piece) grow(n int) bool {
	if len(pc.frames) == 0 {
		return true
	}
	most := int64(pc.plane.enc.MaxEncodedSize(n))
	if !pc.plane.writing.TryAcquire(most) {
		return false
	}
	pc.more += most
	return true
}

// add adds a frame with n bytes of the body and returns the unused part of its reserved memory.
func (pc *piece) add(frame []byte, n int) {
	if len(pc.frames) > 0 {
		spare := int64(pc.plane.enc.MaxEncodedSize(n) - len(frame))
		pc.plane.writing.Release(spare)
		pc.more -= spare
	}
	pc.frames = append(pc.frames, frame)
	pc.raw, pc.length = pc.raw+int64(n), pc.length+int64(len(frame))
}

func (pc *piece) release() { pc.plane.writing.Release(pc.more) }

// stored returns the length of the chunk.
func (pc *piece) stored() int64 { return pc.length + tableLen(len(pc.frames)) }

// reader returns a reader for the bytes of the chunk.
func (pc *piece) reader() io.Reader {
	var parts []io.Reader
	var lengths []int
	for _, f := range pc.frames {
		parts, lengths = append(parts, bytes.NewReader(f)), append(lengths, len(f))
	}
	return io.MultiReader(append(parts, bytes.NewReader(appendTable(nil, pc.raw, frameBytes, lengths)))...)
}

// decoding is a reader for the original data of a piece.
type decoding struct {
	piece *piece
	mem   []byte
	next  int // next frame
	rest  []byte
}

func (d *decoding) Read(p []byte) (int, error) {
	if len(d.rest) == 0 {
		if d.next == len(d.piece.frames) {
			return 0, io.EOF
		}
		var err error
		if d.rest, err = d.piece.plane.decode(d.piece.frames[d.next], d.mem, rawLen(d.piece.raw, frameBytes, d.next)); err != nil {
			return 0, err
		}
		d.next++
	}
	n := copy(p, d.rest)
	d.rest = d.rest[n:]
	return n, nil
}
