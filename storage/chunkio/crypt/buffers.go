package crypt

import (
	"sync"
	"sync/atomic"

	"cairn/storage/drive/vfsx"
)

// Sizes of buffers for unencrypted data.
const (
	narrowBytes = batch * stored
	// wideBytes is how much of a fast body is read at a time. It holds 16 signed chunks of the usual size, whose SHA-256
	// hashes cost a third when they are computed together.
	wideBytes = 1 << 20
	// outBytes is how much a read decrypts at a time if it is given that much: a shard of 3+3 and a segment that began
	// before it.
	outBytes = 24 * stored
)

// Limits for the buffers of all writes. If a digest may lag behind, it is computed together with those of other bodies,
// which at least halves the cost.
const (
	heldMax     = 8   // narrow buffers per write that wait for its digest
	heldAllMax  = 128 // the same of all writes: 8 MiB
	heldWideMax = 2   // wide buffers per write that wait for its digest
)

// buffers provides the memory for unencrypted data. It is safe for concurrent use.
type buffers struct {
	narrow, wide, out sync.Pool    // *[]byte of narrowBytes, wideBytes and outBytes
	held              atomic.Int64 // number of narrow buffers that wait for digests
	wides             atomic.Int64 // number of wide buffers in use
	widesMax          int64        // further writes use narrow ones
	arena             *vfsx.Arena  // is tried before the pools; may be nil
	empty             sync.Pool    // *[]byte whose memory has returned to the arena
}

// UseArena takes the large buffers from an arena while it has space. Call it before the first read or write.
func (c *Crypt) UseArena(a *vfsx.Arena) { c.buffers.arena = a }

func (p *buffers) take(from *sync.Pool, size int) *[]byte {
	if mem := p.arena.Get(size); mem != nil {
		b, ok := p.empty.Get().(*[]byte)
		if !ok {
			b = new([]byte)
		}
		*b = mem
		return b
	}
	if b, ok := from.Get().(*[]byte); ok {
		return b
	}
	b := make([]byte, size)
	return &b
}

func (p *buffers) getNarrow() *[]byte { return p.take(&p.narrow, narrowBytes) }
func (p *buffers) getOut() *[]byte    { return p.take(&p.out, outBytes) }

// getWide returns a wide buffer, or nil if there are too many. A write that has one gets another one only from the
// first half, so that a few writes cannot take all.
func (p *buffers) getWide(another bool) *[]byte {
	limit := p.widesMax
	if another {
		limit /= 2
	}
	if p.wides.Add(1) > limit {
		p.wides.Add(-1)
		return nil
	}
	return p.take(&p.wide, wideBytes)
}

// put takes back a buffer of any size, or nil.
func (p *buffers) put(b *[]byte) {
	if isWide(b) {
		p.wides.Add(-1)
	}
	switch {
	case b == nil:
	case p.arena.Put(*b):
		p.empty.Put(b)
	case isWide(b):
		p.wide.Put(b)
	case len(*b) == outBytes:
		p.out.Put(b)
	default:
		p.narrow.Put(b)
	}
}

func isWide(b *[]byte) bool { return b != nil && len(*b) == wideBytes }
