package topology

import (
	"math/rand/v2"
	"testing"

	"cairn/storage"
)

// TestErasNeverMeet restores copies of a counter in any order, each some time after it was copied. No number is issued
// twice if each restore begins a newer era than all before it.
func TestErasNeverMeet(t *testing.T) {
	for seed := range uint64(200) {
		rnd := rand.New(rand.NewPCG(seed, 0))
		count, seq, pg := uint64(5), uint64(5), storage.PGID(5)
		type copied struct {
			count, seq uint64
			pg         storage.PGID
		}
		var copies []copied
		counts, seqs, pgs := map[uint64]bool{}, map[uint64]bool{}, map[storage.PGID]bool{}
		for era := Era(0); era < 20; {
			for range rnd.IntN(10) { // the store is in use
				if counts[count] || seqs[seq] || pgs[pg] {
					t.Fatalf("seed %d, era %d: %d, %d or %d was given out before", seed, era, count, seq, pg)
				}
				counts[count], seqs[seq], pgs[pg] = true, true, true
				count, seq, pg = count+1, seq+1, pg+1
			}
			copies = append(copies, copied{count, seq, pg})
			if rnd.IntN(2) == 0 {
				c := copies[rnd.IntN(len(copies))]
				era++
				count, seq, pg = era.Count(c.count), era.Seq(c.seq), era.NextPG(c.pg)
				if EraOf(count) != era || MemoryOf(map[storage.PGID]storage.Epoch{pg: 1}, 0).Era != era {
					t.Fatalf("era %d begins with %d and placement group %d", era, count, pg)
				}
			}
		}
	}
}
