package salvage

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"slices"

	"cairn/proto/metapb"
	"cairn/storage"
	"cairn/storage/compress"
	"cairn/storage/crypt"
)

// Keys returns the keys of the store that have a name: see crypt.NewSalvage.
type Keys func(crypt.RecoveryKeyName) [][32]byte

// Copied is the result of Found.Copy.
type Copied struct {
	Bytes int64  // that were recovered
	Lacks string // which bytes are missing, and why; "" if none are
}

// Copy writes the contents of an object to dst, each byte at its offset. It leaves out what it cannot read. It verifies
// every byte, and decodes missing or damaged data from the other shards. keys may be nil. It holds one chunk in memory.
// Errors: those of dst and ctx.
func (f *Found) Copy(ctx context.Context, o *Object, keys Keys, dst io.WriterAt) (Copied, error) {
	if keys == nil {
		keys = func(crypt.RecoveryKeyName) [][32]byte { return nil }
	}
	var gaps []span
	var out Copied
	var why error
	base := int64(0)
	for i := range o.Writes {
		w := &o.Writes[i]
		c := &copier{found: f, write: w, open: crypt.NewSalvage(w.Owner, keys), dst: &output{to: dst}, base: base}
		size := c.run(ctx)
		if err := cmp.Or(c.dst.err, ctx.Err()); err != nil {
			return out, err
		}
		out.Bytes += size
		for _, gap := range c.have.gaps(0, size) {
			gaps = append(gaps, span{base + gap.from, base + gap.to})
			out.Bytes -= gap.to - gap.from
			why = cmp.Or(why, c.why)
		}
		base += size
	}
	out.Lacks = describeGaps(gaps, why)
	return out, nil
}

// copier copies one write.
type copier struct {
	found *Found
	write *Write
	open  *crypt.Salvage
	dst   *output
	base  int64 // offset of the write in dst
	have  spans // of the write
	why   error // of the first chunk that could not be read

	// A chunk is too long for its place, because it is encrypted with an unknown key. The others then only seem plain.
	opaque bool
}

// run copies the chunks, and returns the size of the write, as far as it is known.
func (c *copier) run(ctx context.Context) int64 {
	w := c.write
	all := w.Chunks
	if w.all != nil {
		all = w.all
	}
	if len(all) > 1 { // the key is at the beginning of a stream, whose chunks can have any order
		for i := range all {
			c.open.Learn(c.found.head(ctx, &all[i]))
		}
	}
	if w.Size == 0 {
		return c.concatenate(ctx)
	}
	for i := 0; i < len(w.Chunks) && ctx.Err() == nil && c.dst.err == nil; i++ {
		c.place(ctx, &w.Chunks[i])
	}
	if c.opaque {
		c.have, c.why = nil, errors.New("the data is encrypted, and its beginning with the key is lost")
	}
	return max(w.Size, c.have.end())
}

// concatenate copies the chunks of a write whose size is unknown. Nothing would confirm that a chunk is compressed, so
// it stays as it is.
func (c *copier) concatenate(ctx context.Context) int64 {
	for i := range c.write.Chunks {
		chunk, at := &c.write.Chunks[i], c.have.end()
		data, _, err := c.load(ctx, chunk)
		c.put(data, at)
		if c.why = err; err != nil {
			return max(at+chunk.Layout.Length, c.have.end()+1)
		}
	}
	return c.have.end()
}

// place copies a chunk to its offset. The chunks of a write can overlap, because a rewrite leaves the former ones for a
// while, and a chunk whose placement group failed ends early. A complete chunk overrides an incomplete one, whose
// compression cannot be detected.
func (c *copier) place(ctx context.Context, chunk *Chunk) {
	data, where, err := c.load(ctx, chunk)
	c.why = cmp.Or(c.why, err)
	size := c.write.Size
	at := chunk.ID.Hint()
	switch {
	case where.Stream != 0:
		at = where.At()
	case at >= c.limit() || chunk.Layout.Length == size && at+size > c.limit():
		at = 0
	}
	end := at + int64(len(data))
	switch raw := compress.RawLength(data); {
	case len(data) == 0:
	case end > c.limit() || where.Stream == 0 && at+chunk.Layout.Length > c.limit():
		c.opaque = true
	case err != nil:
		for _, gap := range c.have.gaps(at, min(end, size-1)) { // only a complete chunk proves where a form ends
			c.put(data[gap.from-at:gap.to-at], gap.from)
		}
	case raw > 0 && at+raw <= c.limit():
		if err := compress.Expand(io.NewOffsetWriter(c.dst, c.base+at), data); err != nil {
			c.why = cmp.Or(c.why, err)
			c.have = c.have.without(span{at, at + raw})
			return
		}
		c.have = c.have.with(span{at, at + raw})
	case compress.EndsWithTable(data) && end < size: // the rest of a compressed chunk that was cut, and written again
	default:
		c.put(data, at)
	}
}

// formTailMax is more than a form can have beyond the size in its ID.
const formTailMax = storage.ChunkAtUnit

// limit returns the largest size that the write can have.
func (c *copier) limit() int64 {
	if c.write.Owner.Write.Info().Kind == storage.WriteForm {
		return c.write.Size + formTailMax
	}
	return c.write.Size
}

func (c *copier) put(data []byte, at int64) {
	if len(data) > 0 {
		_, _ = c.dst.WriteAt(data, c.base+at) // dst keeps the error
		c.have = c.have.with(span{at, at + int64(len(data))})
	}
}

// load returns the decrypted bytes of a chunk, up to the first error. They are valid until the next call.
func (c *copier) load(ctx context.Context, chunk *Chunk) ([]byte, crypt.Where, error) {
	buf := &c.found.buf
	buf.Reset()
	buf.Grow(int(min(chunk.Layout.Length, storage.ChunkBytesMax)))
	opened := c.open.Chunk(buf)
	err := c.found.readChunk(ctx, chunk, opened)
	if err == nil {
		err = opened.Close()
	}
	return buf.Bytes(), opened.Where(), err
}

// head returns the beginning of a chunk, or nothing if it cannot be read.
func (f *Found) head(ctx context.Context, c *Chunk) []byte {
	var h headWriter
	_ = f.readChunk(ctx, c, &h) // load reports the error
	return h
}

// headWriter accepts the beginning of a chunk, and nothing more.
type headWriter []byte

// Write implements io.Writer.
func (h *headWriter) Write(p []byte) (int, error) {
	if *h = append(*h, p[:min(len(p), metapb.SegmentBytes)]...); len(*h) > 2*metapb.SpareBytes {
		return 0, io.ErrShortWrite
	}
	return len(p), nil
}

// output keeps the errors of the destination apart from those of the drives.
type output struct {
	to  io.WriterAt
	err error
}

// WriteAt implements io.WriterAt.
func (o *output) WriteAt(p []byte, off int64) (int, error) {
	n, err := o.to.WriteAt(p, off)
	o.err = cmp.Or(o.err, err)
	return n, err
}

// span is a range of bytes. to is exclusive.
type span struct{ from, to int64 }

// spans are ordered, and do not overlap.
type spans []span

func (s spans) end() int64 {
	if len(s) == 0 {
		return 0
	}
	return s[len(s)-1].to
}

func (s spans) with(add span) spans {
	s = append(s.without(add), add)
	slices.SortFunc(s, func(a, b span) int { return cmp.Compare(a.from, b.from) })
	return s
}

func (s spans) without(cut span) (rest spans) {
	for _, x := range s {
		if x.from < cut.from {
			rest = append(rest, span{x.from, min(x.to, cut.from)})
		}
		if x.to > cut.to {
			rest = append(rest, span{max(x.from, cut.to), x.to})
		}
	}
	return rest
}

// gaps returns the ranges between from and to that s does not cover.
func (s spans) gaps(from, to int64) spans {
	if from >= to {
		return nil
	}
	gaps := spans{{from, to}}
	for _, x := range s {
		gaps = gaps.without(x)
	}
	return gaps
}

func describeGaps(gaps []span, why error) string {
	if len(gaps) == 0 {
		return ""
	}
	text := fmt.Sprintf("bytes %d to %d are missing", gaps[0].from, gaps[0].to-1)
	if len(gaps) > 1 {
		text = fmt.Sprintf("%d ranges of bytes are missing between %d and %d", len(gaps), gaps[0].from, gaps[len(gaps)-1].to-1)
	}
	if why != nil {
		return fmt.Sprintf("%s: %v", text, why)
	}
	return text
}
