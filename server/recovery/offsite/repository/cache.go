package repository

import (
	"bytes"
	"context"
	"slices"
	"sync"

	"cairn/proto/metapb"
)

const (
	// cachedExtentBytes is the size from which an extent is worth a request of its own. The reads before a fetch are paid twice.
	cachedExtentBytes = 128 << 10
	// A pack is fetched when this many of the last recentExtents reads were in it. The objects of a pack may be
	// scattered among others, and fetching it for each one would multiply the bill.
	readsBeforeFetch = 8
	recentExtents    = 32
)

// Cache keeps whole packs for work that reads many small chunks in the order of their keys, which saves a request for each.
// It is safe for concurrent use.
type Cache struct {
	packsMax int
	filling  chan struct{} // has a value while a Packer reads through the cache

	mu     sync.Mutex
	packs  []*cachedPack // the last used one at the end
	recent []FileID      // of the reads that found no pack, the last one at the end
}

type cachedPack struct {
	id       FileID
	once     sync.Once
	contents []byte // as far as they could be read
}

type cacheKey struct{}

// WithCache returns a context whose reads share up to packs*PackBytes of memory.
func WithCache(ctx context.Context, packs int) context.Context {
	return context.WithValue(ctx, cacheKey{}, &Cache{packsMax: max(1, packs), filling: make(chan struct{}, 1)})
}

// get returns the contents of the pack of an extent, or fewer bytes if the caller must read it itself. c may be nil.
func (c *Cache) get(ctx context.Context, rd *Reader, r *Repository, id FileID, e *metapb.PackExtent) []byte {
	if c == nil || e.Length >= cachedExtentBytes {
		return nil
	}
	pack := c.use(id)
	if pack == nil {
		return nil
	}
	pack.once.Do(func() {
		contents := bytes.NewBuffer(make([]byte, 0, PackBytes))
		_ = rd.readPack(ctx, r, contents, id, 0, wholePack) // the caller's own read finds out whether its extent is affected
		pack.contents = contents.Bytes()
	})
	return pack.contents
}

// use notes a read, and returns the entry of the pack if it has or deserves one.
func (c *Cache) use(id FileID) *cachedPack {
	c.mu.Lock()
	defer c.mu.Unlock()
	if i := slices.IndexFunc(c.packs, func(p *cachedPack) bool { return p.id == id }); i >= 0 {
		pack := c.packs[i]
		c.packs = append(slices.Delete(c.packs, i, i+1), pack)
		return pack
	}
	c.recent = append(c.recent[max(0, len(c.recent)+1-recentExtents):], id)
	others := slices.DeleteFunc(slices.Clone(c.recent), func(other FileID) bool { return other == id })
	if len(c.recent)-len(others) < readsBeforeFetch {
		return nil
	}
	if len(c.packs) == c.packsMax {
		c.packs = slices.Delete(c.packs, 0, 1)
	}
	pack := &cachedPack{id: id}
	c.packs, c.recent = append(c.packs, pack), others
	return pack
}
