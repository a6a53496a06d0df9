package chunkio

import (
	"sync"

	"cairn/proto/metapb"
	"cairn/storage"
)

// Staging owns the chunks of one object, part or rewrite, from their first shard until a command takes them over
// (Plane.HandOver). It may span several calls of Write with the same owner. The zero value is ready for use by one
// goroutine, which must call Close.
type Staging struct {
	plane  *Plane // nil while there are no chunks
	chunks []*stagedChunk
}

// Close discards the chunks that no command has taken over. No command may name them afterwards.
func (s *Staging) Close() {
	if len(s.chunks) == 0 {
		return
	}
	var unused []*metapb.ChunkRef
	all, owner := &s.plane.staged, s.chunks[0].owner
	all.mu.Lock()
	for _, c := range s.chunks {
		if all.chunks[c.id] == c {
			delete(all.chunks, c.id)
			ref := c.ref()
			ref.Length = max(ref.Length, 1) // rows have no empty chunks, and drives remove all shards, whatever it says
			unused = append(unused, ref)
		}
	}
	all.mu.Unlock()
	if s.chunks = nil; len(unused) > 0 && s.plane.cfg.Discard != nil {
		s.plane.cfg.Discard(owner, unused)
	}
}

// stagedChunks contains the chunks of all stagings of a plane. The number of requests limits its size.
type stagedChunks struct {
	mu     sync.Mutex // also guards the chunks
	chunks map[storage.ChunkID]*stagedChunk
	ever   int64 // chunks that were staged since the start
}

// stagedChunk describes the settled stripes of a chunk that no command has named yet.
type stagedChunk struct {
	owner      storage.Owner
	id         storage.ChunkID
	epoch      storage.Epoch
	layout     storage.Layout
	background bool     // it is not written for a client
	group      *group   // has the drives on which the shards are stored
	missing    shardSet // shards that some stripe lacks
	unsynced   shardSet // shards that are not known to be durable in some stripe, until syncStaged
	sealed     bool     // a repair has begun, and would not cover further stripes
}

// ref returns the reference to the chunk for its row.
func (c *stagedChunk) ref() *metapb.ChunkRef {
	return &metapb.ChunkRef{
		Id: c.id[:], Pg: uint32(c.group.pg.ID), Epoch: uint64(c.epoch),
		K: uint32(c.layout.Scheme.K), M: uint32(c.layout.Scheme.M),
		StripeBytes: uint32(c.layout.StripeBytes), Length: uint64(c.layout.Length), Missing: uint64(c.missing),
	}
}

// stage must be called before the first shard of a chunk is sent.
func (w *writer) stage(c *chunk) {
	c.staged = stagedChunk{
		owner: w.req.Owner, id: c.id, epoch: c.group.pg.Epoch, group: c.group, background: w.lane >= background,
		layout: storage.Layout{Scheme: c.layout.Scheme, StripeBytes: c.layout.StripeBytes},
	}
	s, all := w.req.Staging, &w.plane.staged
	s.plane, s.chunks = w.plane, append(s.chunks, &c.staged)
	all.mu.Lock()
	defer all.mu.Unlock()
	all.chunks[c.id] = &c.staged
	all.ever++
}

// StagedChunks returns a new map of the chunks that are staged now, and how many were staged since the start.
func (p *Plane) StagedChunks() (open map[storage.ChunkID]storage.PGID, ever int64) {
	p.staged.mu.Lock()
	defer p.staged.mu.Unlock()
	open = make(map[storage.ChunkID]storage.PGID, len(p.staged.chunks))
	for id, c := range p.staged.chunks {
		open[id] = c.group.pg.ID
	}
	return open, p.staged.ever
}

// extend adds a settled stripe to its chunk. It returns false if the chunk is sealed.
func (all *stagedChunks) extend(s *stripe) bool {
	all.mu.Lock()
	defer all.mu.Unlock()
	c := &s.chunk.staged
	if !c.sealed {
		c.group = s.chunk.group
		c.missing = c.missing.union(c.group.all.without(s.ship.stored))
		c.unsynced = c.unsynced.union(s.ship.deferred)
		c.layout.Length += int64(s.length)
	}
	return !c.sealed
}

// read returns a copy of a chunk.
func (all *stagedChunks) read(c *stagedChunk) stagedChunk {
	all.mu.Lock()
	defer all.mu.Unlock()
	return *c
}

// findLocked returns the chunk of a reference, or nil if it is not staged.
func (all *stagedChunks) findLocked(ref *metapb.ChunkRef) *stagedChunk {
	if len(ref.GetId()) != len(storage.ChunkID{}) {
		return nil
	}
	return all.chunks[storage.ChunkID(ref.Id)]
}

// HandOver must be called before a command that names these chunks is proposed. It returns those that a Staging has
// owned until now, and their owner. From then on, only their range can decide that they are unused.
func (p *Plane) HandOver(refs []*metapb.ChunkRef) (owner storage.Owner, taken []*metapb.ChunkRef) {
	p.staged.mu.Lock()
	defer p.staged.mu.Unlock()
	for _, ref := range refs {
		if c := p.staged.findLocked(ref); c != nil {
			delete(p.staged.chunks, c.id)
			owner, taken = c.owner, append(taken, ref)
		}
	}
	return owner, taken
}
