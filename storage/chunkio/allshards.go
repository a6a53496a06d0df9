package chunkio

import (
	"bytes"
	"context"
	"io"

	"cairn/proto/metapb"
	"cairn/storage"
	"cairn/storage/base/errs"
)

// ReadAllShards writes the stored bytes of a chunk to dst. Unlike Read, it reads every shard from its current drive and
// compares the parity with the data. So if it returns nil, the chunk is complete. It is background work, and repairs
// nothing.
//
// Errors: Corrupt (the parity does not match); Unavailable (a drive is down); Busy; Timeout; errors of
// ShardStore.ReadAt and of dst.
func (p *Plane) ReadAllShards(ctx context.Context, dst io.Writer, ref *metapb.ChunkRef) error {
	c, err := p.readChunk(ctx, ref)
	if err != nil {
		return err
	}
	for stripe := range c.layout.Stripes() {
		if err := p.copyWholeStripe(ctx, dst, c, stripe); err != nil {
			return err
		}
	}
	return nil
}

func (p *Plane) copyWholeStripe(ctx context.Context, dst io.Writer, c *readChunk, stripe int) error {
	n, k, all := c.layout.ShardLen(stripe), int(c.layout.Scheme.K), c.layout.Scheme.Shards()
	buf, err := p.buffers.get(ctx, background+outbound, (all+1)*n) // with space to compute one shard
	if err != nil {
		return err
	}
	defer buf.release()
	shard := func(i int) []byte { return buf.b[i*n : (i+1)*n : (i+1)*n] }
	if c.group.rotating != 0 && stripe%storage.RunStripes(c.layout.ShardLen(0)) == 0 {
		ctx = storage.WithReadAhead(ctx, c.layout.Stripes()-stripe-1)
	}
	if err := p.readWholeStripe(ctx, c, stripe, buf); err != nil {
		return err
	}
	shards := make([][]byte, all)
	for i := range k {
		shards[i] = shard(i)
	}
	for i := k; i < all; i++ {
		shards[i] = shard(all)[:0]
		if err := c.codec.Reconstruct(shards, 1<<i); err != nil {
			return err
		}
		if !bytes.Equal(shards[i], shard(i)) {
			return errs.Newf(errs.Corrupt, "chunkio.read", c.id.String(), "shard %d of stripe %d does not match the data", i, stripe)
		}
		shards[i] = nil
	}
	_, err = dst.Write(buf.b[:c.layout.StripeLen(stripe)])
	return err
}

// readWholeStripe reads all shards of a stripe concurrently, one after the other into buf. A drive that is late retains it.
func (p *Plane) readWholeStripe(ctx context.Context, c *readChunk, stripe int, buf *buffer) error {
	type read struct {
		ctx    context.Context
		result chan error
	}
	n, reads := c.layout.ShardLen(stripe), make([]read, c.layout.Scheme.Shards())
	for i := range reads {
		store, _, err := p.target(c, i)
		if err != nil {
			return err
		}
		ctx, cancel := p.withDeadline(ctx, c.group.drives[i], outbound)
		defer cancel()
		reads[i] = read{ctx, make(chan error, 1)}
		id := storage.ShardID{PG: c.group.pg.ID, Chunk: c.id, Stripe: uint16(stripe), Index: uint8(i)}
		buf.retain()
		go func() {
			err := store.ReadAt(ctx, id, 0, buf.b[i*n:(i+1)*n])
			buf.release()
			reads[i].result <- err
		}()
	}
	for i, r := range reads {
		select {
		case err := <-r.result:
			if err != nil {
				return err
			}
			p.noteProgress(c.group, i, outbound)
		case <-r.ctx.Done():
			if len(r.result) == 0 || <-r.result != nil { // it may have succeeded while an earlier one was awaited
				return errs.Wrap(errs.Timeout, "chunkio.read", c.id.String(), context.Cause(r.ctx))
			}
		}
	}
	return nil
}
