package chunkio

import (
	"iter"
	"math/bits"
)

// shardSet is a set of the shard indexes of a placement group. Bit i represents shard i, as in ChunkRef.Missing.
type shardSet uint64

func (s shardSet) has(i int) bool                { return s&(1<<i) != 0 }
func (s shardSet) empty() bool                   { return s == 0 }
func (s shardSet) count() int                    { return bits.OnesCount64(uint64(s)) }
func (s shardSet) union(t shardSet) shardSet     { return s | t }
func (s shardSet) intersect(t shardSet) shardSet { return s & t }
func (s shardSet) without(t shardSet) shardSet   { return s &^ t }
func (s *shardSet) add(i int)                    { *s |= 1 << i }
func (s *shardSet) remove(i int)                 { *s &^= 1 << i }

// indexes returns the members in ascending order.
func (s shardSet) indexes() iter.Seq[int] {
	return func(yield func(int) bool) {
		for rest := s; rest != 0; rest &= rest - 1 {
			if !yield(bits.TrailingZeros64(uint64(rest))) {
				return
			}
		}
	}
}

// isQuorum reports whether a chunk is durable if these shards are.
func (g *group) isQuorum(shards shardSet) bool { return g.quorum.Holds(uint64(shards)) }
