package chunkio

import (
	"bytes"
	"context"

	"cairn/proto/metapb"
	"cairn/storage"
	"cairn/storage/base/errs"
)

// CheckChunk reads every shard of every stripe, verifies its checksums, and checks that the parity matches the data.
// missing contains the shards that are not intact on their drives in some stripe. It includes shards on drives that
// could not be read; in this case, err is Unavailable. Corrupt means that the shards are intact individually, but
// contradict each other. Other errors: see Rebuild.
func (p *Plane) CheckChunk(ctx context.Context, _ storage.Owner, ref *metapb.ChunkRef) (missing uint64, err error) {
	c, err := p.readChunk(ctx, ref)
	if err != nil {
		return 0, err
	}
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	var unasked error
	for stripe := range c.layout.Stripes() {
		bad, failed, err := p.checkStripe(ctx, c, stripe)
		missing |= bad
		if err != nil {
			return missing, err
		}
		if failed != nil {
			unasked = failed
		}
	}
	if unasked != nil {
		return missing, &errs.Error{Kind: errs.Unavailable, Op: "chunkio.check", Subject: c.id.String(), Detail: "some drives could not be asked", Err: unasked}
	}
	return missing, nil
}

// checkStripe returns the bad shards and, separately, the reason why some could not be read.
func (p *Plane) checkStripe(ctx context.Context, c *readChunk, stripe int) (bad uint64, unasked, err error) {
	n, shards := c.layout.ShardLen(stripe), c.layout.Scheme.Shards()
	buf, err := p.buffers.get(ctx, outbound, 2*n*shards)
	if err != nil {
		return 0, nil, err
	}
	defer buf.release()
	ctx, cancel := context.WithTimeout(ctx, p.cfg.ShardTimeout)
	defer cancel()
	type answer struct {
		index int
		err   error
	}
	answers := make(chan answer, shards)
	read := make([][]byte, shards)
	for i := range shards {
		read[i] = buf.b[i*n : (i+1)*n : (i+1)*n]
		buf.retain()
		go func() {
			defer buf.release()
			answers <- answer{i, (&reader{plane: p}).readShard(ctx, piece{chunk: c, stripe: stripe}, i, 0, read[i])}
		}()
	}
	bad = uint64(c.group.all)
	for range shards {
		select {
		case a := <-answers:
			switch kind := errs.KindOf(a.err); {
			case a.err == nil:
				bad &^= 1 << a.index
			case kind != errs.NotFound && kind != errs.Corrupt && kind != errs.Gone:
				unasked = a.err
			}
		case <-ctx.Done():
			return bad, errs.Wrap(errs.Timeout, "chunkio.check", c.id.String(), ctx.Err()), nil
		}
	}
	return bad, unasked, c.agree(read, bad, buf.b[n*shards:])
}

// agree computes every intact shard from the others in scratch and compares the results.
func (c *readChunk) agree(read [][]byte, bad uint64, scratch []byte) error {
	k := int(c.layout.Scheme.K)
	n := len(read[0])
	from := make([][]byte, len(read))
	var others uint64
	for i, have := range read {
		switch {
		case bad&(1<<i) != 0:
		case k > 0:
			from[i], k = have, k-1
		default:
			from[i] = scratch[i*n : i*n : (i+1)*n]
			others |= 1 << i
		}
	}
	if others == 0 {
		return nil
	}
	if err := c.codec.Reconstruct(from, others); err != nil {
		return err
	}
	for i := range read {
		if others&(1<<i) != 0 && !bytes.Equal(from[i], read[i]) {
			return errs.Newf(errs.Corrupt, "chunkio.check", c.id.String(), "shard %d does not belong to the others", i)
		}
	}
	return nil
}
