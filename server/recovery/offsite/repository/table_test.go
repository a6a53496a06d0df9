package repository

import (
	"maps"
	"math/rand/v2"
	"slices"
	"testing"
)

// similarID returns one of a few thousand IDs, which share shelves, and differ at the ends of all their parts.
func similarID(random *rand.Rand) (id FileID) {
	for _, at := range []int{0, writerBytes - 1, writerBytes, tailStart, tailStart + 1, len(id) - 1} {
		id[at] = []byte{0, 0x0f, 0x10, 0xff}[random.IntN(4)]
	}
	return id
}

func TestFileTableIsLikeAMap(t *testing.T) {
	random, got, want := rand.New(rand.NewPCG(1, 2)), FileTable{}, map[FileID]File{}
	for range 20_000 {
		id := similarID(random)
		file, found := got.Get(id)
		if wanted, exists := want[id]; file != wanted || found != exists {
			t.Fatalf("%s: got %+v, %t, want %+v, %t", id, file, found, wanted, exists)
		}
		if random.IntN(2) == 0 {
			got.Delete(id)
			delete(want, id)
			continue
		}
		want[id] = File{Bytes: random.Int64N(documentBytesMax), Written: random.Int64N(1 << 32), Archived: random.IntN(2) == 0}
		got.Set(id, want[id])
	}
	if got.Len() != len(want) || !maps.Equal(maps.Collect(got.All()), want) {
		t.Errorf("the table has %d files, which differ from the %d of the map", got.Len(), len(want))
	}
}

func TestPackUsesAreDecodedAsTheyWereEncoded(t *testing.T) {
	random := rand.New(rand.NewPCG(1, 2))
	var want []PackUse
	for range 1000 {
		want = append(want, PackUse{
			Pack: similarID(random), Repository: ID(random.IntN(3)) << 62, Bytes: random.Int64N(PackBytes), End: random.Int64N(PackBytes),
			Only: random.IntN(2) == 0,
		})
	}
	if encoded := EncodePackUses(slices.Values(want)); !encoded.isWellFormed() || !slices.Equal(slices.Collect(encoded.All()), want) {
		t.Error("the uses differ")
	}
	one := EncodePackUses(slices.Values([]PackUse{{Repository: 1, Bytes: PackBytes}}))
	for n := 1; n < len(one); n++ {
		if one[:n].isWellFormed() {
			t.Errorf("%d of %d bytes count as well formed", n, len(one))
		}
	}
}
