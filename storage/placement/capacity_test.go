package placement

import (
	"math/rand/v2"
	"slices"
	"testing"

	"cairn/storage"
	"cairn/storage/topology"
)

// TestCapacityIsWithinTheCutSetBound relies on this: what remains after the largest tolerated loss must hold all data.
func TestCapacityIsWithinTheCutSetBound(t *testing.T) {
	for seed := range uint64(2000) {
		random := rand.New(rand.NewPCG(seed, 0))
		counts := make([]int, 1+random.IntN(2)*random.IntN(4))
		for i := range counts {
			counts[i] = 1 + random.IntN(12)
		}
		drives, free := drivesIn(counts...), map[storage.DriveID]int64{}
		var sizes []int64
		for _, d := range drives {
			free[d.ID] = random.Int64N(int64(1) << (1 + random.IntN(44)))
			sizes = append(sizes, free[d.ID])
		}
		slices.Sort(sizes)
		p, err := PlanFor(topology.Protection{}, storage.Standard, drives, false)
		if err != nil {
			t.Fatal(err)
		}
		var bound, usable int64
		for _, size := range sizes[:len(sizes)-min(p.survival.Drives, 2)] {
			bound += size
		}
		for _, l := range Capacity(topology.Protection{}, storage.Standard, drives, free) {
			usable += l.Bytes
		}
		const rounding = 100 // bytes
		if usable > bound+rounding || len(counts) == 1 && len(drives) <= widthOneZone && usable < bound-rounding {
			t.Fatalf("seed %d: %d bytes fit on %v in zones of %v drives, want at most %d, and all of that in a small zone", seed, usable, sizes, counts, bound)
		}
	}
}
