package compress

import (
	"math/rand/v2"
	"slices"
	"testing"

	"cairn/storage"
	"cairn/test/testkit"
	"cairn/test/testkit/seed"
)

func TestTextAfterNoiseIsCompressedWithTheSmallestBudget(t *testing.T) {
	rnd := rand.New(rand.NewPCG(seed.Of(t), 0))
	p, err := New(Config{Chunks: newFake(), WriteBytesMax: budgetMin})
	testkit.Must(t, err)
	refs, _, err := write(p, storage.Glacier, slices.Concat(testkit.RandomBytes(rnd, 9<<20), make([]byte, 7<<20)))
	testkit.Must(t, err)
	var stored uint64
	for _, ref := range refs {
		stored += uint64(ref.Length)
	}
	if stored > 10<<20 {
		t.Errorf("9 MiB of noise and 7 MiB of zeros take %d bytes", stored)
	}
	if !p.writing.TryAcquire(budgetMin) {
		t.Error("the write has kept memory of the budget")
	}
}
