package salvage

import (
	"context"
	"fmt"
	"io"

	"github.com/cockroachdb/pebble/v2/vfs"

	"cairn/storage"
	"cairn/storage/errs"
	"cairn/storage/extent"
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

// readChunk writes the bytes of a chunk to w, as they are stored. It verifies every byte, and decodes missing or damaged
// data from the other shards. Errors: Unavailable (too many shards are missing), errors of w.
func (f *Found) readChunk(ctx context.Context, c *Chunk, w io.Writer) error {
	codec, err := f.codecs.For(c.Layout.Scheme)
	if err != nil {
		return err
	}
	files := map[string]vfs.File{}
	defer func() {
		for _, o := range files {
			o.Close()
		}
	}()
	k := int(c.Layout.Scheme.K)
	for s := range c.Layout.Stripes() {
		if err := ctx.Err(); err != nil {
			return err
		}
		shards := make([][]byte, c.Layout.Scheme.Shards())
		size, have := c.Layout.ShardLen(s), 0
		for _, data := range []bool{true, false} { // read parity only if data is missing
			for i := range c.frames {
				fr := &c.frames[i]
				fits := int(fr.stripe) == s && int(fr.index) < len(shards) && fr.bytes == size
				if have == k || !fits || shards[fr.index] != nil || (int(fr.index) < k) != data {
					continue
				}
				if p := f.readShard(files, fr); p != nil {
					shards[fr.index] = p
					have++
				}
			}
		}
		if have < k {
			return errs.Newf(errs.Unavailable, "salvage", c.ID.String(), "only %d of %d shards needed of stripe %d can be read", have, k, s+1)
		}
		want := uint64(1)<<k - 1
		if err := codec.Reconstruct(shards, want); err != nil {
			return err
		}
		left := c.Layout.StripeLen(s)
		for _, p := range shards[:k] {
			n := min(left, len(p))
			if _, err := w.Write(p[:n]); err != nil {
				return err
			}
			left -= n
		}
	}
	return nil
}

// readShard returns the bytes of a shard, or nil if they differ from what was written.
func (f *Found) readShard(files map[string]vfs.File, fr *frame) []byte {
	in := files[fr.path]
	if in == nil {
		var err error
		if in, err = f.fs.Open(fr.path); err != nil {
			return nil
		}
		files[fr.path] = in
	}
	p := make([]byte, fr.bytes)
	if _, err := in.ReadAt(p, fr.off); err != nil || extent.Verify(fr.sums, 0, p) >= 0 {
		return nil
	}
	return p
}
