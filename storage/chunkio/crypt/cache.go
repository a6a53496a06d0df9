package crypt

import (
	"sync"
	"time"

	"github.com/hashicorp/golang-lru/v2/simplelru"

	"cairn/storage"
	"cairn/storage/drive/vfsx"
)

const (
	// blockBytes is the unit of a Cache. Every block takes this much memory, so that its arena cannot fragment.
	blockBytes = 16 * stored
	// admitAt is the read of a block that puts it into the cache. Much data is read exactly twice, as by a copy and its check.
	admitAt = 3
	// cacheIdleMax is how long a block stays without a read.
	cacheIdleMax = time.Hour
)

// Cache keeps the ciphertext of chunks that clients read repeatedly. Chunks never change, and a read finds them through
// a current row and authenticates them with its key. So nothing is ever invalidated, and damage only costs a repeated read.
//
// The cache counts the reads of as many blocks as it can hold. A scan therefore never enters it, and neither does a loop
// over data that does not fit. It is safe for concurrent use. A nil Cache keeps nothing.
type Cache struct {
	arena *vfsx.Arena

	mu     sync.Mutex
	blocks *simplelru.LRU[blockID, *block]
	reads  *simplelru.LRU[blockID, int] // of blocks that are not cached
	closed bool
}

// blockID names the stored bytes of a chunk from index*blockBytes on.
type blockID struct {
	chunk  storage.ChunkID
	length uint64 // of the chunk, which a damaged or restored row may give differently
	index  int64
}

// block is memory of the arena. It returns there with its last holder, because decryption relies on bytes that do not change.
type block struct {
	id      blockID
	data    []byte
	holders int       // the cache and the reads; guarded by Cache.mu
	used    time.Time // guarded by Cache.mu
}

// NewCache returns a Cache of at most this many bytes, or nil if that is too little. It takes memory only as it fills.
func NewCache(bytes int64) *Cache {
	c, capacity := &Cache{arena: vfsx.NewArena(bytes)}, int(bytes/blockBytes)
	var err error
	if c.blocks, err = simplelru.NewLRU(capacity, func(_ blockID, b *block) { c.releaseLocked(b) }); err != nil {
		return nil
	}
	if c.reads, err = simplelru.NewLRU[blockID, int](capacity, nil); err != nil {
		return nil
	}
	return c
}

// Trim frees the blocks that were not read for an hour. Call it about every 30 seconds.
func (c *Cache) Trim() {
	if c == nil {
		return
	}
	c.mu.Lock()
	for {
		_, oldest, ok := c.blocks.GetOldest()
		if !ok || time.Since(oldest.used) < cacheIdleMax {
			break
		}
		c.blocks.RemoveOldest()
	}
	c.mu.Unlock()
	c.arena.Trim()
}

// Close frees the memory. Reads in progress keep their blocks until they end.
func (c *Cache) Close() {
	if c == nil {
		return
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	c.closed = true
	c.blocks.Purge()
	c.arena.Close()
}

// acquire returns a cached block, which the caller must release, or nil.
func (c *Cache) acquire(id blockID) *block {
	c.mu.Lock()
	defer c.mu.Unlock()
	b, ok := c.blocks.Get(id)
	if ok {
		b.holders++
		b.used = time.Now()
	}
	return b
}

func (c *Cache) release(b *block) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.releaseLocked(b)
}

func (c *Cache) releaseLocked(b *block) {
	b.holders--
	if b.holders == 0 {
		c.arena.Put(b.data)
	}
}

func (c *Cache) has(id blockID) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.blocks.Contains(id)
}

// due reports whether the next read of a block will admit it.
func (c *Cache) due(id blockID) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	reads, _ := c.reads.Peek(id)
	return reads+1 >= admitAt
}

// countRead notes that a block is being read from the drives. If that admits it, countRead returns an empty block, which
// the caller must fill and insert, or release.
func (c *Cache) countRead(id blockID) *block {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.blocks.Contains(id) {
		return nil
	}
	if reads, _ := c.reads.Peek(id); reads+1 < admitAt {
		c.reads.Add(id, reads+1)
		return nil
	}
	c.reads.Remove(id)
	mem := c.arena.Get(blockBytes)
	if mem == nil {
		c.blocks.RemoveOldest()
		mem = c.arena.Get(blockBytes)
	}
	if mem == nil { // a slow client still holds the block that was removed
		return nil
	}
	return &block{id: id, data: mem[:0], holders: 1}
}

// insert takes over a block that is complete.
func (c *Cache) insert(b *block) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.closed || c.blocks.Contains(b.id) {
		c.releaseLocked(b)
		return
	}
	b.used = time.Now()
	c.blocks.Add(b.id, b)
	c.reads.Remove(b.id)
}

func (c *Cache) remove(id blockID) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.blocks.Remove(id)
}
