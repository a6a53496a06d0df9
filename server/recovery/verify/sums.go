package verify

import (
	"encoding/binary"
	"slices"

	"github.com/cespare/xxhash/v2"

	"cairn/storage"
)

// sumCells is the number of sums of each side: 8 MiB. One chunk that differs makes a millionth of all chunks suspect.
const sumCells = 1 << 20

// sums compares the shards that rows require with the intact frames on the drives, in constant memory. Each chunk
// belongs to a cell, and each side adds a hash of every shard there. A shard that is skipped or counted twice can only
// make more chunks suspect.
type sums struct {
	// Blocks divides the cells among the placement groups, so that an empty drive makes only its own groups suspect.
	Blocks int `json:"blocks"`
	// NewestMS is the latest birth of a chunk that is summed. Writes during the verification would spoil all cells.
	NewestMS int64 `json:"newest_ms"`

	rows, frames []uint64
}

func (s *sums) block(pg storage.PGID) (first, cells int) {
	cells = sumCells / s.Blocks
	return int(uint64(pg)%uint64(s.Blocks)) * cells, cells
}

func (s *sums) cell(pg storage.PGID, id storage.ChunkID) int {
	first, cells := s.block(pg)
	return first + int(xxhash.Sum64(id[:])%uint64(cells))
}

func (s *sums) add(side []uint64, pg storage.PGID, id storage.ChunkID, hash uint64) {
	if id.BirthMS() <= s.NewestMS {
		side[s.cell(pg, id)] += hash
	}
}

// Values that only one side adds, so that a chunk becomes suspect.
const (
	suspectRow   = 1
	suspectFrame = 1 << 32
)

// suspect reports whether the sums leave open that a chunk is as its row says.
func (s *sums) suspect(pg storage.PGID, id storage.ChunkID) bool {
	cell := s.cell(pg, id)
	return id.BirthMS() > s.NewestMS || s.rows[cell] != s.frames[cell]
}

// firstSuspect returns an ID before which a placement group has no suspect chunk.
func (s *sums) firstSuspect(pg storage.PGID) storage.ChunkID {
	if first, cells := s.block(pg); !slices.Equal(s.rows[first:][:cells], s.frames[first:][:cells]) {
		return storage.ChunkID{}
	}
	return storage.NewChunkID(s.NewestMS+1, 0)
}

// shardHash covers everything that a row and a frame must agree on.
func shardHash(drive storage.DriveID, h *storage.ShardHeader, bytes int) uint64 {
	b := append(append(make([]byte, 0, 256), drive[:]...), h.ID.Chunk[:]...)
	b = append(b, h.ID.Index, h.Layout.Scheme.K, h.Layout.Scheme.M)
	for _, n := range [...]int64{int64(h.ID.PG), int64(h.ID.Stripe), int64(h.Layout.StripeBytes), h.Layout.Length, int64(bytes)} {
		b = binary.BigEndian.AppendUint64(b, uint64(n))
	}
	return xxhash.Sum64(appendOwner(b, &h.Owner))
}

// expect adds the shards that a row requires on the drives that are read.
func (r *run) expect(n *named) {
	s, l := &r.scanned.Sums, layoutOf(n.ref)
	if s.rows == nil { // only rows are compared
		return
	}
	h := storage.ShardHeader{ID: storage.ShardID{PG: storage.PGID(n.ref.Pg), Chunk: storage.ChunkID(n.ref.Id)}, Owner: n.owner, Layout: l}
	r.newestMS = max(r.newestMS, h.ID.Chunk.BirthMS())
	if n.by == byGarbage {
		s.add(s.rows, h.ID.PG, h.ID.Chunk, suspectRow)
		return
	}
	r.count(func(k *counts) {
		k.chunks++
		k.shards += int64(l.Stripes() * l.Scheme.Shards())
		if r.old[h.ID.PG] {
			k.outgrown++
		}
	})
	drives, readable, sum := r.topo.PGs[h.ID.PG].Drives, 0, uint64(0)
	for i, drive := range drives {
		if _, read := r.drives[drive]; !read {
			r.unread[drive] += int64(l.Stripes())
			continue
		}
		readable++
		for stripe := range l.Stripes() {
			h.ID.Stripe, h.ID.Index = uint16(stripe), uint8(i)
			sum += shardHash(drive, &h, l.ShardLen(stripe))
		}
	}
	if readable < int(l.Scheme.K) || len(drives) != l.Scheme.Shards() {
		sum += suspectRow
	}
	s.add(s.rows, h.ID.PG, h.ID.Chunk, sum)
}
