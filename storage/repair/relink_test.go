package repair

import (
	"encoding/binary"
	"math/rand/v2"
	"testing"

	"cairn/proto/metapb"
	"cairn/storage"
	"cairn/test/testkit/seed"
)

// TestRelinkPasses checks that with little memory, the passes cover all chunks of every write, and all chunks of a
// write are in the same pass.
func TestRelinkPasses(t *testing.T) {
	rnd := rand.New(rand.NewPCG(seed.Of(t), 0))
	const writes, chunks, most = 500, 3, 40
	var all []storage.Owner
	for range writes {
		var o storage.Owner
		binary.BigEndian.PutUint64(o.Write[:], rnd.Uint64())
		for range chunks {
			all = append(all, o)
		}
	}
	seen, from := map[storage.Owner]bool{}, storage.WriteID{}
	for passes := 1; ; passes++ {
		run := &relinkRun{pending: map[storage.Owner][]*metapb.ChunkRef{}, writes: [2]storage.WriteID{from}}
		rnd.Shuffle(len(all), func(i, j int) { all[i], all[j] = all[j], all[i] })
		for _, o := range all {
			if run.hold(o, &metapb.ChunkRef{}, most); run.held > most {
				t.Fatalf("%d chunks are held", run.held)
			}
		}
		for o, refs := range run.pending {
			if len(refs) != chunks || seen[o] {
				t.Fatalf("pass %d has %d chunks of a write; seen before: %v", passes, len(refs), seen[o])
			}
			seen[o] = true
		}
		if from = run.writes[1]; from.IsZero() {
			break
		}
		if passes > writes {
			t.Fatal("no end")
		}
	}
	if len(seen) != writes {
		t.Fatalf("%d of %d writes were seen", len(seen), writes)
	}
}
