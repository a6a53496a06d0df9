// Package erasure turns a stripe of data into shards, and restores lost shards. It wraps
// klauspost/reedsolomon and defines the layout of a stripe in memory.
//
// A stripe is in one contiguous buffer. Its data bytes come first, so that data shard i is the
// slice [i*len, (i+1)*len), then zeros up to the end of the last data shard, and then the parity
// shards (len is storage.Scheme.ShardLen). So encoding copies nothing. With k=1, every shard is the
// data itself: all shards are the same slice, and nothing is computed or stored twice.
//
// Reconstruction works bytewise: the same columns [off, off+n) of any k shards give the same
// columns of all others. It trusts its input: verify the input or authenticate the result.
package erasure

import (
	"sync"

	"github.com/klauspost/reedsolomon"

	"cairn/storage"
	"cairn/storage/base/errs"
)

// ShardsMax is the maximum number of shards of a scheme. A set of shards easily fits into a uint64 mask, and wider
// stripes would divide 1 MiB into pieces too small to justify a disk read.
const ShardsMax = 32

// Codecs creates and caches codecs, because building one inverts a matrix. The zero value is ready for use. Codecs is
// safe for concurrent use.
type Codecs struct{ byScheme sync.Map }

// For returns the codec of a scheme. It returns InvalidArgument for a scheme that has no data shards or more than
// ShardsMax shards.
func (c *Codecs) For(s storage.Scheme) (*Codec, error) {
	if codec, ok := c.byScheme.Load(s); ok {
		return codec.(*Codec), nil
	}
	codec, err := newCodec(s)
	if err != nil {
		return nil, err
	}
	kept, _ := c.byScheme.LoadOrStore(s, codec)
	return kept.(*Codec), nil
}

// Codec encodes and decodes stripes of one scheme. It is safe for concurrent use.
type Codec struct {
	scheme storage.Scheme
	rs     reedsolomon.Encoder // nil if there is nothing to compute: k=1 or m=0
}

func newCodec(s storage.Scheme) (*Codec, error) {
	if s.K == 0 || s.Shards() > ShardsMax {
		return nil, errs.Newf(errs.InvalidArgument, "erasure", s.String(), "a scheme has at least one data shard and at most %d shards", ShardsMax)
	}
	c := &Codec{scheme: s}
	if s.K == 1 || s.M == 0 {
		return c, nil
	}
	// Use one goroutine: the shards of a stripe are small enough to stay in the cache, and requests already run in
	// parallel.
	rs, err := reedsolomon.New(int(s.K), int(s.M), reedsolomon.WithMaxGoroutines(1))
	if err != nil {
		return nil, errs.Wrap(errs.InvalidArgument, "erasure", s.String(), err)
	}
	c.rs = rs
	return c, nil
}

// Scheme returns the scheme of the codec.
func (c *Codec) Scheme() storage.Scheme { return c.scheme }

// ShardLen returns the length of each shard of a stripe with dataLen data bytes.
func (c *Codec) ShardLen(dataLen int) int { return c.scheme.ShardLen(dataLen) }

// BufferLen returns the length of the buffer that a stripe with dataLen data bytes needs.
func (c *Codec) BufferLen(dataLen int) int {
	if c.scheme.K == 1 {
		return dataLen
	}
	return c.scheme.Shards() * c.ShardLen(dataLen)
}

// Encode pads the dataLen data bytes at the start of buf, writes the parity after them, and appends the shards, which
// are slices of buf, to shards[:0]. dataLen must be at least 1, and buf must be at least BufferLen(dataLen) bytes long.
func (c *Codec) Encode(buf []byte, dataLen int, shards [][]byte) ([][]byte, error) {
	shards = c.Split(buf, dataLen, shards)
	k := int(c.scheme.K)
	if k > 1 {
		clear(buf[dataLen : k*len(shards[0])])
	}
	if c.rs == nil {
		return shards, nil
	}
	if err := c.rs.Encode(shards); err != nil {
		return nil, errs.Wrap(errs.Other, "erasure.encode", c.scheme.String(), err)
	}
	return shards, nil
}

// Split appends the slices of buf that contain the shards of a stripe to shards[:0]. It writes nothing to buf.
func (c *Codec) Split(buf []byte, dataLen int, shards [][]byte) [][]byte {
	shards = shards[:0]
	n := c.ShardLen(dataLen)
	for i := range c.scheme.Shards() {
		if c.scheme.K == 1 {
			i = 0
		}
		shards = append(shards, buf[i*n:(i+1)*n:(i+1)*n])
	}
	return shards
}

// Reconstruct computes the shards selected by want from the others. shards has one entry per shard: the same columns of
// at least k shards, and empty entries for the rest. Reconstruct fills the entries selected by want, and uses their
// capacity if it suffices. With fewer than k shards, it returns Unavailable.
func (c *Codec) Reconstruct(shards [][]byte, want uint64) error {
	if len(shards) != c.scheme.Shards() {
		return errs.Newf(errs.InvalidArgument, "erasure.reconstruct", c.scheme.String(), "%d shards given", len(shards))
	}
	have, first := 0, -1
	for i, s := range shards {
		if len(s) > 0 {
			have++
			if first < 0 {
				first = i
			}
		}
	}
	if have < int(c.scheme.K) {
		return errs.Newf(errs.Unavailable, "erasure.reconstruct", c.scheme.String(), "%d shards of %d needed", have, c.scheme.K)
	}
	if c.rs == nil {
		return c.copyShards(shards, want, shards[first])
	}
	var required [ShardsMax]bool
	for i := range shards {
		required[i] = want&(1<<i) != 0
	}
	if err := c.rs.ReconstructSome(shards, required[:len(shards)]); err != nil {
		return errs.Wrap(errs.Other, "erasure.reconstruct", c.scheme.String(), err)
	}
	return nil
}

// copyShards fills the requested shards of a scheme whose shards are all identical.
func (c *Codec) copyShards(shards [][]byte, want uint64, from []byte) error {
	for i := range shards {
		if want&(1<<i) == 0 || len(shards[i]) > 0 {
			continue
		}
		if c.scheme.K != 1 {
			return errs.New(errs.Unavailable, "erasure.reconstruct", c.scheme.String(), "a code without parity cannot replace a shard")
		}
		shards[i] = append(shards[i][:0], from...)
	}
	return nil
}
