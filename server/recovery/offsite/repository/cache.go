package repository

import (
	"bytes"
	"context"
	"slices"
	"sync"

	"cairn/proto/metapb"
)

const (
	// smallExtentBytes is the size from which an extent is worth a request of its own.
	smallExtentBytes = 128 << 10
	// A window is fetched when this many of the last recentExtents reads were in it, and these are paid twice. The objects of a pack
	// may be scattered among others, and fetching it for each one would multiply the bill.
	readsBeforeFetch = 8
	recentExtents    = 32
	// cachedWindows lets concurrent reads finish one window while others begin the next.
	cachedWindows = 2
)

// Cache keeps parts of packs for work that reads many small chunks in the order of their keys, which saves a request for each.
// It is safe for concurrent use.
type Cache struct {
	windowBytes int64

	mu      sync.Mutex
	windows []*cachedWindow // the last used one at the end
	recent  []window        // of the reads that found none, the last one at the end
}

// window has the small extents that begin in Cache.windowBytes of a pack.
type window struct {
	pack  FileID
	start int64
}

type cachedWindow struct {
	window
	once     sync.Once
	contents []byte // as far as they could be read
}

type cacheKey struct{}

// WithCache returns a context whose reads share up to this much memory.
func WithCache(ctx context.Context, memoryBytes int64) context.Context {
	segments := (memoryBytes/cachedWindows - smallExtentBytes) / segmentBytes
	return context.WithValue(ctx, cacheKey{}, &Cache{windowBytes: min(max(1, segments)*segmentBytes, PackBytes)})
}

// get returns the contents of an extent, or nil if the caller must read it itself. c may be nil.
func (c *Cache) get(ctx context.Context, rd *Reader, r *Repository, pack FileID, e *metapb.PackExtent) []byte {
	if c == nil || e.Length >= smallExtentBytes {
		return nil
	}
	from := int64(e.Offset) % c.windowBytes
	w := c.use(window{pack, int64(e.Offset) - from})
	if w == nil {
		return nil
	}
	w.once.Do(func() {
		size := c.windowBytes + smallExtentBytes
		contents := bytes.NewBuffer(make([]byte, 0, size))
		_ = rd.readPack(ctx, r, contents, pack, w.start, w.start+size) // the caller's own read finds out whether its extent is affected
		w.contents = contents.Bytes()
	})
	end := from + int64(e.Length)
	if end > int64(len(w.contents)) {
		return nil
	}
	return w.contents[from:end]
}

// use notes a read, and returns the entry of its window if that has or deserves one.
func (c *Cache) use(w window) *cachedWindow {
	c.mu.Lock()
	defer c.mu.Unlock()
	if i := c.index(w); i >= 0 {
		cached := c.windows[i]
		c.windows = append(slices.Delete(c.windows, i, i+1), cached)
		return cached
	}
	c.recent = append(c.recent[max(0, len(c.recent)+1-recentExtents):], w)
	others := slices.DeleteFunc(slices.Clone(c.recent), func(other window) bool { return other == w })
	continues := c.index(window{w.pack, w.start - c.windowBytes}) >= 0
	if !continues && len(c.recent)-len(others) < readsBeforeFetch {
		return nil
	}
	if len(c.windows) == cachedWindows {
		c.windows = slices.Delete(c.windows, 0, 1)
	}
	cached := &cachedWindow{window: w}
	c.windows, c.recent = append(c.windows, cached), others
	return cached
}

func (c *Cache) index(w window) int {
	return slices.IndexFunc(c.windows, func(cached *cachedWindow) bool { return cached.window == w })
}
