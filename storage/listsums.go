package storage

import (
	"encoding/binary"
	"math/bits"

	"github.com/cespare/xxhash/v2"
)

// BirthDay is the day on which a chunk was created, since 1970.
type BirthDay uint64

const dayMS = 24 * 60 * 60 * 1000

// BirthDay returns the day on which the chunk was created.
func (id ChunkID) BirthDay() BirthDay { return BirthDay(uint64(id.BirthMS()) / dayMS) }

// FirstChunk returns the lowest ID of the day.
func (d BirthDay) FirstChunk() ChunkID { return NewChunkID(int64(d*dayMS), 0) }

// ListSums has a checksum of shard IDs for each day with shards. Nodes compare them, so their hash must not change.
type ListSums map[BirthDay]uint64

// ListSumTable has the ListSums of a drive, by placement group and shard index: about 10 KB for each group and year.
type ListSumTable map[PGID]map[uint8]ListSums

// Add counts a shard n times. -1 removes it.
func (t ListSumTable) Add(id *ShardID, n int64) {
	if t[id.PG] == nil {
		t[id.PG] = map[uint8]ListSums{}
	}
	group := t[id.PG]
	if group[id.Index] == nil {
		group[id.Index] = ListSums{}
	}
	var b [len(id.Chunk) + 2]byte
	binary.BigEndian.PutUint16(b[copy(b[:], id.Chunk[:]):], id.Stripe)
	sums, day := group[id.Index], id.Chunk.BirthDay()
	if sums[day] += uint64(n) * xxhash.Sum64(b[:]); sums[day] != 0 {
		return
	}
	if delete(sums, day); len(sums) == 0 {
		delete(group, id.Index)
	}
	if len(group) == 0 {
		delete(t, id.PG)
	}
}

// Of returns the sums of a drive that has the position index in a group. Two drives have the same sum for a day if each
// has its own shard of the same stripes.
func (t ListSumTable) Of(pg PGID, index uint8) ListSums {
	out := ListSums{}
	for i, sums := range t[pg] {
		for day, sum := range sums {
			out[day] += bits.RotateLeft64(sum, int(i^index)) // the shard of another position is no substitute
		}
	}
	return out
}
