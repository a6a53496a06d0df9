package salvage

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"slices"

	"cairn/storage"
	"cairn/storage/chunkio/compress"
	"cairn/storage/chunkio/crypt"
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
		c := &copier{found: f, write: w, dst: &output{to: dst}, base: base}
		size := c.run(ctx, keys)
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
func (c *copier) run(ctx context.Context, keys Keys) int64 {
	w := c.write
	all := w.Chunks
	if w.all != nil {
		all = w.all
	}
	c.open = c.found.opener(ctx, w.Owner, all, keys)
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
func (c *copier) concatenate(ctx context.Context) (size int64) {
	for i := range c.write.Chunks {
		got := c.found.load(ctx, c.open, &c.write.Chunks[i])
		c.why = cmp.Or(c.why, got.why)
		if !got.hasHead() && got.where.Stream == 0 { // this chunk and the later ones may be encrypted
			return size + max(got.length, 1)
		}
		for _, p := range got.parts {
			c.put(p.data, size+p.at)
		}
		size += got.length
	}
	return size
}

// place copies a chunk to its offset. The chunks of a write can overlap, because a rewrite leaves the former ones for a
// while, and a chunk whose placement group failed ends early. A complete chunk overrides an incomplete one.
func (c *copier) place(ctx context.Context, chunk *Chunk) {
	got := c.found.load(ctx, c.open, chunk)
	c.why = cmp.Or(c.why, got.why)
	size := c.write.Size
	at := chunk.ID.Hint()
	switch {
	case got.where.Stream != 0:
		at = got.where.At()
	case at >= c.limit() || (chunk.Layout.Length == size && at+size > c.limit()):
		at = 0
	}
	end := at + got.length
	isAnchored := got.hasHead() || got.where.Stream != 0
	switch {
	case len(got.parts) == 0:
	case end > c.limit():
		c.opaque = true
	case got.why == nil:
		c.placeWhole(got.parts[0].data, at)
	case got.isCut(chunk, at), end == size, end > size && isAnchored:
		c.fillGaps(&got, at) // any other length means compressed bytes, or encrypted ones that seem plain
	}
}

// fillGaps copies the readable bytes of an incomplete chunk.
func (c *copier) fillGaps(got *contents, at int64) {
	for _, p := range got.parts {
		from := at + p.at
		to := from + int64(len(p.data))
		if to < at+got.length {
			to = min(to, c.write.Size-1) // only the end of a chunk proves where a form ends
		}
		for _, gap := range c.have.gaps(from, to) {
			c.put(p.data[gap.from-from:gap.to-from], gap.from)
		}
	}
}

// placeWhole copies the contents of a complete chunk.
func (c *copier) placeWhole(data []byte, at int64) {
	end, size := at+int64(len(data)), c.write.Size
	switch raw := compress.RawLength(data); {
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
func (c *copier) limit() int64 { return sizeLimit(c.write.Owner.Write.Info().Kind, c.write.Size) }

func sizeLimit(kind storage.WriteKind, size int64) int64 {
	if kind == storage.WriteForm {
		return size + formTailMax
	}
	return size
}

func (c *copier) put(data []byte, at int64) {
	if len(data) > 0 {
		_, _ = c.dst.WriteAt(data, c.base+at) // dst keeps the error
		c.have = c.have.with(span{at, at + int64(len(data))})
	}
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

// spans are ordered, and neither overlap nor touch.
type spans []span

func (s spans) end() int64 {
	if len(s) == 0 {
		return 0
	}
	return s[len(s)-1].to
}

func (s spans) with(add span) spans {
	for _, x := range s {
		if x.from <= add.to && add.from <= x.to {
			add = span{min(x.from, add.from), max(x.to, add.to)}
		}
	}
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
