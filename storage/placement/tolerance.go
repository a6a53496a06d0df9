package placement

import (
	"maps"
	"slices"

	"cairn/cluster"
)

// Location names the failure domains of a drive. Drives that fail together have the same Disk.
type Location struct {
	Disk string // unique in the store
	Node cluster.NodeID
	Zone cluster.Zone
}

// NoTolerance returns what data survives that survives no failure.
func NoTolerance() Survival { return nothing }

// ToleranceOf returns the failures after which need of some shards or voters remain. Unlike a Plan, it describes where
// they really are, and its Drives counts disks. Each of them is lost with any of its locations: a shard that is being
// moved has two, because the old drive has the old data and the new one the rest.
func ToleranceOf(members [][]Location, need int) Survival {
	redundant := len(members) - need
	if redundant <= 0 {
		return NoTolerance()
	}
	disks := lossesBy(members, func(l Location) string { return l.Disk })
	disksWithin := func(redundant int) (n int) {
		for ; n < len(disks) && disks[n] <= redundant; n++ {
			redundant -= disks[n]
		}
		return n
	}
	t := NoTolerance()
	if t.Drives = disksWithin(redundant); t.Drives == 0 {
		return t
	}
	t.Node = lossesBy(members, func(l Location) cluster.NodeID { return l.Node })[0] <= redundant
	if left := redundant - lossesBy(members, func(l Location) cluster.Zone { return l.Zone })[0]; left >= 0 {
		t.Zone = disksWithin(left)
	}
	return t
}

// lossesBy returns how many members the failure of each domain would lose, the largest number first.
func lossesBy[D comparable](members [][]Location, domain func(Location) D) []int {
	lost := map[D]int{}
	for _, locations := range members {
		for i, l := range locations {
			if !slices.ContainsFunc(locations[:i], func(o Location) bool { return domain(o) == domain(l) }) {
				lost[domain(l)]++
			}
		}
	}
	return slices.SortedFunc(maps.Values(lost), func(a, b int) int { return b - a })
}
