package salvage

import (
	"cmp"
	"context"
	"fmt"
	"math/bits"
	"slices"

	"github.com/cockroachdb/pebble/v2/vfs"

	"cairn/storage"
	"cairn/storage/base/errs"
	"cairn/storage/codec/erasure"
	"cairn/storage/drive/extent"
	"cairn/storage/drive/vfsx"
)

// Chunk is one chunk of a Write.
type Chunk struct {
	ID     storage.ChunkID
	Layout storage.Layout // Length is set as far as known
	frames []frame
}

// frame is the location of a shard.
type frame struct {
	path   string
	off    int64 // of the payload
	bytes  int
	stripe uint16
	index  uint8
	sums   []byte
}

// lacks describes which data of a chunk cannot be read, based on the frames that exist. It returns "" if everything can
// be read.
func (c *Chunk) lacks() string {
	if s, n := c.lacking(); s >= 0 {
		return fmt.Sprintf("%d of %d shards needed of stripe %d of %d", n, c.Layout.Scheme.K, s+1, c.Layout.Stripes())
	}
	return ""
}

// readableBytes returns the length of the stripes before the first one that has too few shards.
func (c *Chunk) readableBytes() int64 {
	if s, _ := c.lacking(); s >= 0 {
		return int64(s) * int64(c.Layout.StripeBytes)
	}
	return c.Layout.Length
}

// lacking returns the first stripe that has too few shards, and its number of shards. It returns stripe -1 if every
// stripe has enough.
func (c *Chunk) lacking() (stripe, shards int) {
	for s := range c.Layout.Stripes() {
		have := uint64(0)
		for i := range c.frames {
			if int(c.frames[i].stripe) == s {
				have |= 1 << c.frames[i].index
			}
		}
		n := 0
		for ; have != 0; have &= have - 1 {
			n++
		}
		if n < int(c.Layout.Scheme.K) {
			return s, n
		}
	}
	return -1, 0
}

// storedChunk is the readable part of a chunk, as it is stored.
type storedChunk struct {
	data []byte // valid until the next read
	have spans  // the ranges of data that are verified
	why  error  // of the first missing range
}

// readChunk reads the first stripes of a chunk. It verifies every block, and decodes missing or damaged ones from the
// other shards. A block that is lost costs no other one.
func (f *Found) readChunk(ctx context.Context, c *Chunk, stripes int) (out storedChunk) {
	codec, err := f.codecs.For(c.Layout.Scheme)
	if err != nil {
		return storedChunk{why: err}
	}
	length := int(min(c.Layout.Length, int64(stripes)*int64(c.Layout.StripeBytes)))
	f.buf = slices.Grow(f.buf[:0], length)[:length]
	clear(f.buf)
	out.data = f.buf
	r := blockReader{fs: f.fs, codec: codec, files: map[string]vfs.File{}}
	defer r.close()
	for s := range stripes {
		if err := ctx.Err(); err != nil {
			return storedChunk{why: err}
		}
		size, frames := c.Layout.ShardLen(s), c.framesOf(s)
		start := s * c.Layout.StripeBytes
		end := start + c.Layout.StripeLen(s)
		for off := 0; off < size; off += storage.BlockBytes {
			blocks, verified, err := r.decode(frames, off)
			if err != nil {
				out.why = cmp.Or(out.why, errs.Wrap(errs.Unavailable, "salvage", fmt.Sprintf("stripe %d", s+1), err))
			}
			for i, p := range blocks {
				at := min(start+i*size+off, end)
				if n := copy(out.data[at:end], p); n > 0 && verified&(1<<i) != 0 {
					out.have = out.have.with(span{int64(at), int64(at + n)})
				}
			}
		}
	}
	return out
}

// framesOf returns the frames of a stripe, those with data before those with parity.
func (c *Chunk) framesOf(stripe int) (frames []frame) {
	for _, fr := range c.frames {
		if int(fr.stripe) == stripe && int(fr.index) < c.Layout.Scheme.Shards() && fr.bytes == c.Layout.ShardLen(stripe) {
			frames = append(frames, fr)
		}
	}
	slices.SortStableFunc(frames, func(a, b frame) int { return cmp.Compare(a.index, b.index) })
	return frames
}

// blockReader reads the blocks of one chunk.
type blockReader struct {
	fs    vfsx.FS
	codec *erasure.Codec
	files map[string]vfs.File
}

func (r *blockReader) close() {
	for _, f := range r.files {
		f.Close()
	}
}

// decode returns the block at off of each data shard of a stripe, and the set of those that are verified. Without an
// error, all are.
func (r *blockReader) decode(frames []frame, off int) (blocks [][]byte, verified uint64, err error) {
	k := int(r.codec.Scheme().K)
	blocks = make([][]byte, r.codec.Scheme().Shards())
	damaged := make([][]byte, len(blocks))
	for i := 0; i < len(frames) && bits.OnesCount64(verified) < k; i++ {
		fr := &frames[i]
		if blocks[fr.index] != nil {
			continue
		}
		if p, ok := r.read(fr, off); ok {
			blocks[fr.index] = p
			verified |= 1 << fr.index
		} else {
			damaged[fr.index] = p
		}
	}
	if have := bits.OnesCount64(verified); have < k {
		for i := range blocks {
			if blocks[i] == nil {
				blocks[i] = damaged[i]
			}
		}
		return blocks[:k], verified, fmt.Errorf("only %d of %d shards needed can be read", have, k)
	}
	all := uint64(1)<<k - 1
	if err := r.codec.Reconstruct(blocks, all); err != nil {
		return nil, 0, err
	}
	return blocks[:k], all, nil
}

// read returns the block at off of a shard, and reports whether it is what was written.
func (r *blockReader) read(fr *frame, off int) ([]byte, bool) {
	in := r.files[fr.path]
	if in == nil {
		var err error
		if in, err = r.fs.Open(fr.path); err != nil {
			return nil, false
		}
		r.files[fr.path] = in
	}
	p := make([]byte, min(fr.bytes-off, storage.BlockBytes))
	_, err := in.ReadAt(p, fr.off+int64(off))
	return p, err == nil && extent.Verify(fr.sums, off/storage.BlockBytes, p) < 0
}
