package crypt

import (
	"context"
	"io"

	"cairn/proto/metapb"
	"cairn/storage"
	"cairn/storage/chunkio"
)

type cachingKey struct{}

// Caching marks the downloads of clients. No other read uses the Cache, so verification and repair always see the drives.
func Caching(ctx context.Context) context.Context { return context.WithValue(ctx, cachingKey{}, true) }

// cacheServes reports whether a read of refs goes through the cache. size is the length of their contents.
func (c *Crypt) cacheServes(ctx context.Context, refs []*metapb.ChunkRef, size int64) bool {
	if c.Cache == nil || size < blockBytes || ctx.Value(cachingKey{}) == nil {
		return false
	}
	for _, ref := range refs {
		if ref.IsOffsite() || len(ref.Id) != len(storage.ChunkID{}) {
			return false
		}
	}
	return true
}

// readThroughCache is Chunks.Read for a dst that authenticates every byte: cached bytes have no checksum.
func (c *Crypt) readThroughCache(ctx context.Context, dst io.Writer, owner storage.Owner, refs []*metapb.ChunkRef, off, n int64) error {
	r := &cacheRead{cache: c.Cache, dst: dst, at: position{refs: refs}.plus(off), left: n, counts: n >= blockBytes}
	pace := chunkio.PaceOf(ctx)
	for r.left > 0 {
		before := r.left
		err := ctx.Err()
		if err != nil {
			return err
		}
		if b := r.cache.acquire(r.at.blockID()); b != nil {
			err = r.send(b, &pace)
			r.cache.release(b)
		} else {
			err = c.chunks.Read(ctx, r, owner, r.at.refs, r.at.off, r.missing())
			r.abandon()
		}
		if r.left == 0 { // the rest of the last block was only for the cache
			return nil
		}
		if err != nil || r.left == before { // without progress, the caller reports that bytes are missing
			return err
		}
	}
	return nil
}

// forget removes all blocks of refs from the cache.
func (c *Cache) forget(refs []*metapb.ChunkRef) {
	for at := (position{refs: refs}); len(at.refs) > 0; at = at.plus(at.restOfBlock()) {
		c.remove(at.blockID())
	}
}

// position is an offset in the stored bytes of the first of some chunks. After their end, it has no chunks.
type position struct {
	refs []*metapb.ChunkRef
	off  int64
}

func (p position) plus(n int64) position {
	p.off += n
	for len(p.refs) > 0 && p.off >= int64(p.refs[0].Length) {
		p.off -= int64(p.refs[0].Length)
		p.refs = p.refs[1:]
	}
	return p
}

func (p position) blockID() blockID {
	return blockID{chunk: storage.ChunkID(p.refs[0].Id), length: p.refs[0].Length, index: p.off / blockBytes}
}

func (p position) inBlock() int64 { return p.off % blockBytes }

func (p position) restOfBlock() int64 {
	return min(blockBytes-p.inBlock(), int64(p.refs[0].Length)-p.off)
}

// cacheRead is one read through the cache. Only one goroutine uses it.
type cacheRead struct {
	cache *Cache
	dst   io.Writer
	at    position
	left  int64 // bytes that dst has not accepted yet
	// counts means that the read counts for the blocks whose beginning it contains, so that adjacent ranges count once.
	// Small ranges do not count, because they would have to read a whole block.
	counts  bool
	filling *block // the admitted block at the position, or nil
}

// send writes the requested part of the block at the position to dst.
func (r *cacheRead) send(b *block, pace *chunkio.Pace) error {
	data := b.data[r.at.inBlock():]
	data = data[:min(int64(len(data)), r.left)]
	for len(data) > 0 {
		n, _, err := pace.Write(r.dst, data)
		if err != nil {
			return err
		}
		data = data[n:]
		r.at, r.left = r.at.plus(int64(n)), r.left-int64(n)
	}
	return nil
}

// missing returns how many bytes to read from the drives: up to the next cached block, or to the end of the request. If
// that lies in a block that will be admitted, they include its rest.
func (r *cacheRead) missing() int64 {
	var n int64
	for at := r.at; ; {
		n += at.restOfBlock()
		if n >= r.left {
			if r.counts && at.inBlock() == 0 && r.cache.due(at.blockID()) {
				return n
			}
			return r.left
		}
		at = at.plus(at.restOfBlock())
		if r.cache.has(at.blockID()) {
			return n
		}
	}
}

// Write receives the bytes from the drives. It returns errors of dst unchanged.
func (r *cacheRead) Write(p []byte) (int, error) {
	if wanted := p[:min(int64(len(p)), r.left)]; len(wanted) > 0 {
		if _, err := r.dst.Write(wanted); err != nil {
			return 0, err
		}
		r.left -= int64(len(wanted))
	}
	for rest := p; len(rest) > 0; {
		n := min(int64(len(rest)), r.at.restOfBlock())
		r.keep(rest[:n])
		r.at, rest = r.at.plus(n), rest[n:]
	}
	return len(p), nil
}

// keep offers the cache the bytes at the position, which lie in one block.
func (r *cacheRead) keep(p []byte) {
	if r.counts && r.at.inBlock() == 0 {
		r.filling = r.cache.countRead(r.at.blockID())
	}
	if r.filling == nil {
		return
	}
	r.filling.data = append(r.filling.data, p...)
	if int64(len(p)) == r.at.restOfBlock() {
		r.cache.insert(r.filling)
		r.filling = nil
	}
}

// abandon releases a block that has stayed incomplete.
func (r *cacheRead) abandon() {
	if r.filling != nil {
		r.cache.release(r.filling)
		r.filling = nil
	}
}
