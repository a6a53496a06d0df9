package chunkio

import (
	"context"
	"io"

	"cairn/proto/metapb"
	"cairn/storage"
)

// CheckReadable returns the error of Read if a chunk lacks too many shards. For an intact chunk, it reads only one
// block from each of k drives, so it leaves corrupt bytes elsewhere to the scrub.
func (p *Plane) CheckReadable(ctx context.Context, owner storage.Owner, ref *metapb.ChunkRef) error {
	if ref.IsOffsite() {
		return p.Read(ctx, io.Discard, owner, []*metapb.ChunkRef{ref}, int64(ref.Length)-1, 1)
	}
	c, err := p.readChunk(ctx, ref)
	if err == nil {
		err = p.wake(ctx, c.group, outbound, canRead)
	}
	if err != nil || p.hasLastStripe(ctx, c) {
		return err
	}
	return p.Read(ctx, io.Discard, owner, []*metapb.ChunkRef{ref}, 0, int64(ref.Length))
}

// hasLastStripe reports whether enough drives have the stripe that an interrupted write or rebuild would lack.
func (p *Plane) hasLastStripe(ctx context.Context, c *readChunk) bool {
	ctx, cancel := context.WithTimeout(ctx, p.cfg.ShardTimeout)
	defer cancel()
	r, last, needed := &reader{plane: p}, piece{chunk: c, stripe: c.layout.Stripes() - 1}, c.layout.Scheme.K
	var found uint64
	for _, rank := range []int{good, doubtful} {
		for i := 0; i < c.layout.Scheme.Shards() && needed > 0; i++ {
			if found&(1<<i) == 0 && p.preference(c, i) == rank && r.readShard(ctx, last, i, 0, make([]byte, 1)) == nil {
				found, needed = found|1<<i, needed-1
			}
		}
	}
	return needed == 0
}
