package placement

import (
	"fmt"
	"math/bits"
	"math/rand/v2"
	"slices"
	"testing"

	"cairn/cluster"
)

// TestToleranceIsSurvivable tries every loss of disks, nodes and zones on random placements.
func TestToleranceIsSurvivable(t *testing.T) {
	const disks = 8
	for seed := range uint64(1000) {
		random := rand.New(rand.NewPCG(seed, 0))
		var locations []Location
		for disk := range disks {
			node := random.IntN(6)
			locations = append(locations, Location{fmt.Sprint(disk), cluster.NodeID(fmt.Sprint(node)), cluster.Zone(fmt.Sprint(node / 2))})
		}
		members, moving := make([][]Location, 1+random.IntN(7)), seed%4 == 0
		for i := range members {
			members[i] = []Location{locations[random.IntN(disks)]}
			if moving {
				members[i] = append(members[i], locations[random.IntN(disks)])
			}
		}
		need := 1 + random.IntN(len(members))
		survives := func(lost func(Location) bool) bool {
			return len(slices.DeleteFunc(slices.Clone(members), func(m []Location) bool { return slices.ContainsFunc(m, lost) })) >= need
		}
		got, want := ToleranceOf(members, need), Survival{disks, disks, true}
		for set := range uint(1 << disks) {
			inSet := func(l Location) bool { return set>>slices.Index(locations, l)&1 == 1 }
			if !survives(inSet) {
				want.Drives = min(want.Drives, bits.OnesCount(set)-1)
			}
			for _, at := range locations {
				if !survives(func(l Location) bool { return inSet(l) || l.Zone == at.Zone }) {
					want.Zone = min(want.Zone, bits.OnesCount(set)-1)
				}
			}
		}
		for _, at := range locations {
			want.Node = want.Node && survives(func(l Location) bool { return l.Node == at.Node })
		}
		if got.And(want) != got || !moving && (got.Drives != want.Drives || got.Node != want.Node || got.Zone < 0 != (want.Zone < 0)) {
			t.Fatalf("seed %d: %d of %v are needed: got %#v, want %#v", seed, need, members, got, want)
		}
	}
}
