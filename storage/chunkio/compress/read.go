package compress

import (
	"context"
	"io"
	"slices"

	"cairn/proto/metapb"
	"cairn/storage"
	"cairn/storage/base/errs"
	"cairn/storage/chunkio"
)

// Read writes n bytes of the object in refs, starting at off, to dst, in order. The slices passed to dst are valid only
// during the call. Every byte is verified: after an error, the data in dst is correct, but incomplete.
//
// Errors: those of chunkio.Plane.Read; also Busy if there is no memory for decoding, and Corrupt for a chunk that
// cannot be decoded.
func (p *Plane) Read(ctx context.Context, dst io.Writer, owner storage.Owner, refs []*metapb.ChunkRef, off, n int64) error {
	if !slices.ContainsFunc(refs, compressed) {
		return p.chunks.Read(ctx, dst, owner, refs, off, n)
	}
	var total int64
	for _, ref := range refs {
		total += int64(ref.ObjectBytes())
	}
	if off < 0 || n < 0 || off > total-n {
		return errs.Newf(errs.InvalidRange, "compress.read", string(owner.Key), "bytes %d to %d of %d", off, off+n, total)
	}
	for n > 0 {
		// Take the next chunk if it is compressed, otherwise all chunks before the next compressed one.
		size, i := int64(refs[0].ObjectBytes()), 1
		for !compressed(refs[0]) && i < len(refs) && !compressed(refs[i]) {
			size += int64(refs[i].ObjectBytes())
			i++
		}
		if off < size {
			read := p.chunks.Read
			if compressed(refs[0]) {
				read = p.readChunk
			}
			take := min(n, size-off)
			if err := read(ctx, dst, owner, refs[:i], off, take); err != nil {
				return err
			}
			off, n = off+take, n-take
		}
		refs, off = refs[i:], off-size
	}
	return nil
}

func compressed(ref *metapb.ChunkRef) bool {
	return ref.Compression != metapb.Compression_COMPRESSION_NONE
}

// readChunk reads from one compressed chunk. The chunk must contain n > 0 bytes starting at off.
func (p *Plane) readChunk(ctx context.Context, dst io.Writer, owner storage.Owner, refs []*metapb.ChunkRef, off, n int64) error {
	ref := refs[0]
	raw, stored := int64(ref.RawLength), int64(ref.CodedBytes())
	if !ref.WellCompressed() || ref.Compression != metapb.Compression_ZSTD_SEEKABLE || ref.RawLength > storage.ChunkBytesMax {
		return errs.Newf(errs.Corrupt, "compress.read", string(owner.Key), "malformed reference to a compressed chunk: %v", ref)
	}
	frame := int64(ref.FrameBytes)
	frames := framesOf(raw, frame)
	table := tableLen(frames)
	unit := min(raw, frame)
	memory := unit + storedMost(unit) + table
	from := p.reading
	if chunkio.InBackground(ctx) {
		from = p.moving
	}
	if err := p.acquire(ctx, from, memory, p.wait); err != nil {
		return err
	}
	defer from.Release(memory)
	f := &frameReader{plane: p, dst: dst, rawLen: raw, frameLen: frame, out: make([]byte, unit)}
	if frames == 1 { // read all of it at once; the stored size is less than unit
		return f.readWhole(ctx, owner, refs, off, n)
	}
	tail := &sink{b: make([]byte, 0, table)}
	if err := p.chunks.Read(ctx, tail, owner, refs, max(0, stored-table), min(table, stored)); err != nil {
		return err
	}
	var err error
	if f.at, err = parseTable(tail.b, raw, stored, frame); err != nil {
		return about(err, owner, ref)
	}
	first, last := int(off/frame), int((off+n-1)/frame)
	f.frame, f.skip, f.left = first, off-int64(first)*frame, n
	f.buf = make([]byte, 0, storedMost(unit))
	if err := p.chunks.Read(ctx, f, owner, refs, f.at[first], f.at[last+1]-f.at[first]); err != nil {
		return about(err, owner, ref)
	}
	if f.left > 0 {
		return errs.New(errs.Corrupt, "compress.read", string(owner.Key), "too few bytes came of a chunk")
	}
	return nil
}

// about adds the chunk to a decoding error. Other errors already name it.
func about(err error, owner storage.Owner, ref *metapb.ChunkRef) error {
	if errs.Is(err, errs.Corrupt) {
		return errs.Wrap(errs.Corrupt, "compress.read", string(owner.Key)+" chunk "+storage.ChunkID(ref.Id).String(), err)
	}
	return err
}

// sink stores the data that is written to it.
type sink struct{ b []byte }

func (s *sink) Write(p []byte) (int, error) {
	s.b = append(s.b, p...)
	return len(p), nil
}

// frameReader receives the stored bytes of frames and writes the requested part of their contents to dst.
type frameReader struct {
	plane            *Plane
	dst              io.Writer
	rawLen, frameLen int64   // of the chunk
	at               []int64 // start of each frame
	frame            int     // the next frame
	buf              []byte  // bytes received of that frame
	out              []byte  // buffer for its contents
	skip             int64   // leading bytes of its contents that were not requested
	left             int64   // requested bytes that remain
}

// readWhole reads from a chunk that consists of one frame.
func (f *frameReader) readWhole(ctx context.Context, owner storage.Owner, refs []*metapb.ChunkRef, off, n int64) error {
	stored := int64(refs[0].CodedBytes())
	all := &sink{b: make([]byte, 0, stored)}
	if err := f.plane.chunks.Read(ctx, all, owner, refs, 0, stored); err != nil {
		return err
	}
	cut := max(0, stored-tableLen(1))
	if _, err := parseTable(all.b[cut:], f.rawLen, stored, f.frameLen); err != nil {
		return about(err, owner, refs[0])
	}
	f.buf, f.skip, f.left = all.b[:cut], off, n
	return about(f.pass(), owner, refs[0])
}

// Write receives stored bytes. It returns errors of dst unchanged.
func (f *frameReader) Write(p []byte) (int, error) {
	for rest := p; len(rest) > 0; {
		if f.frame >= len(f.at)-1 {
			return 0, errs.New(errs.Corrupt, "compress.read", "", "more bytes than frames")
		}
		lacks := int(f.at[f.frame+1]-f.at[f.frame]) - len(f.buf)
		take := min(lacks, len(rest))
		f.buf, rest = append(f.buf, rest[:take]...), rest[take:]
		if take < lacks {
			break
		}
		if err := f.pass(); err != nil {
			return 0, err
		}
		f.buf, f.frame, f.skip = f.buf[:0], f.frame+1, 0
	}
	return len(p), nil
}

// pass decodes the frame in buf and writes the requested part of its contents to dst.
func (f *frameReader) pass() error {
	out, err := f.plane.decode(f.buf, f.out, rawLen(f.rawLen, f.frameLen, f.frame))
	if err != nil {
		return err
	}
	out = out[f.skip:]
	out = out[:min(int64(len(out)), f.left)]
	f.left -= int64(len(out))
	n, err := f.dst.Write(out)
	if err == nil && n < len(out) {
		err = io.ErrShortWrite
	}
	return err
}

// VerifyStored reads a whole chunk without decompressing it, and returns an error unless its bytes are intact.
func (p *Plane) VerifyStored(ctx context.Context, owner storage.Owner, ref *metapb.ChunkRef) error {
	return p.chunks.Read(ctx, io.Discard, owner, []*metapb.ChunkRef{ref}, 0, int64(ref.Length))
}
