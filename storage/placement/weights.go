package placement

import (
	"cmp"
	"maps"
	"slices"

	"cairn/storage"
	"cairn/storage/topology"
)

// Unequal drives are used fully only if all layers fill at the same rate, and if the larger drives of a layer are in
// more stripes than the smaller ones. Otherwise, a small drive would be full early, and a voter on it would stop
// writes. So such a store has groups for each layer, and writers choose among all groups by weight. Weights follow
// from the free space. They are not stored, and they correct earlier deviations.

const (
	// weightedDrivesMax limits the work for weights. Larger stores have so many groups that Balance evens them out.
	weightedDrivesMax = 64
	layerSteps        = 32   // steps in which the filling of a layer is simulated; each may need a set of drives
	weightSteps       = 256  // steps in which the filling of a store is simulated
	sizeTolerance     = 0.02 // drives whose sizes differ by a smaller share count as equal
)

// NeedsWeights reports whether the groups of a class cannot use the drives fully if all get the same amount of data.
func NeedsWeights(protection topology.Protection, class storage.StorageClass, drives []topology.Drive, spaces Spaces) bool {
	if protection.Of(SameTarget(class)).Mode == topology.LevelUnset || len(drives) > weightedDrivesMax {
		return false
	}
	sizes, known := spaces.Sizes(drives)
	if !known || len(sizes) == 0 {
		return false
	}
	all := slices.Collect(maps.Values(sizes))
	return len(protection.Layout.Disks) > 0 || float64(slices.Min(all)) < (1-sizeTolerance)*float64(slices.Max(all)) || len(Capacity(protection, class, drives, sizes)) > 1
}

// CopiesLargeChunks reports whether a notable part of the capacity of some drives can only be used for copies.
func CopiesLargeChunks(protection topology.Protection, class storage.StorageClass, drives []topology.Drive, spaces Spaces) bool {
	sizes, _ := spaces.Sizes(drives)
	layers := Capacity(protection, class, drives, sizes)
	return slices.ContainsFunc(layers, func(l Layer) bool {
		return l.Scheme.K == 1 && float64(l.Bytes) > sizeTolerance*float64(UsableBytes(layers))
	})
}

// Weights returns how many bytes of objects each group should get, so that together they store the most in the free
// bytes of their drives. It simulates that: each step fills the most economical group whose drives have the most space.
func Weights(groups []*topology.PG, free map[storage.DriveID]int64) []int64 {
	sets, left := driveSets(groups, free)
	var total int64
	for _, bytes := range left {
		total += bytes
	}
	for len(sets) > 0 {
		best, minFree := emptiestSet(sets, left)
		if best == nil {
			break
		}
		step := min(minFree, total/int64(weightSteps*len(best.drives))+1)
		for _, d := range best.drives {
			left[d] -= step
		}
		best.bytes += step * int64(best.scheme.K)
	}
	weights := make([]int64, len(groups))
	for _, s := range sets {
		for _, g := range s.groups {
			weights[g] = s.bytes / int64(len(s.groups))
		}
	}
	return weights
}

// driveSet is the groups that differ only in the order of their drives.
type driveSet struct {
	scheme storage.Scheme
	drives []int // sorted indexes in the list of free bytes
	groups []int
	bytes  int64 // of objects
}

// driveSets returns the sets of some groups, the most economical first, and the free bytes of their drives.
func driveSets(groups []*topology.PG, free map[storage.DriveID]int64) (sets []driveSet, left []int64) {
	index := map[storage.DriveID]int{}
	for g, pg := range groups {
		drives := make([]int, len(pg.Drives))
		for i, id := range pg.Drives {
			if _, ok := index[id]; !ok {
				index[id], left = len(left), append(left, free[id])
			}
			drives[i] = index[id]
		}
		slices.Sort(drives)
		at := slices.IndexFunc(sets, func(s driveSet) bool { return s.scheme == pg.Scheme && slices.Equal(s.drives, drives) })
		if at < 0 {
			at, sets = len(sets), append(sets, driveSet{scheme: pg.Scheme, drives: drives})
		}
		sets[at].groups = append(sets[at].groups, g)
	}
	slices.SortStableFunc(sets, func(a, b driveSet) int {
		return cmp.Or(int(b.scheme.K)*a.scheme.Shards()-int(a.scheme.K)*b.scheme.Shards(), int(b.scheme.K)-int(a.scheme.K))
	})
	return sets, left
}

// emptiestSet returns the set with the most free bytes in the first scheme that has any, and the free bytes of its
// fullest drive.
func emptiestSet(sets []driveSet, left []int64) (best *driveSet, bestMinFree int64) {
	var bestSum int64
	for i := range sets {
		s := &sets[i]
		if best != nil && s.scheme != best.scheme {
			break
		}
		sum, minFree := int64(0), left[s.drives[0]]
		for _, d := range s.drives {
			sum, minFree = sum+left[d], min(minFree, left[d])
		}
		if minFree > 0 && sum > bestSum {
			best, bestSum, bestMinFree = s, sum, minFree
		}
	}
	return best, bestMinFree
}

// PGs returns placement groups that can fill a layer. IDs are 0, epochs 1.
func (l Layer) PGs() (out []topology.PG) {
	if l.plan.InZone {
		return nil // the layers of such a class span zones, which its groups must not
	}
	n, left := l.Scheme.Shards(), maps.Clone(l.free)
	steps := max(layerSteps, 2*l.on.total)
	var sets [][]topology.Drive
	for range steps {
		set := l.emptiestDrives(left)
		if len(set) < n {
			break
		}
		for _, d := range set {
			left[d.ID] -= l.Bytes / int64(l.Scheme.K) / int64(steps)
		}
		if !slices.ContainsFunc(sets, func(s []topology.Drive) bool { return setKey(s) == setKey(set) }) {
			sets = append(sets, set)
		}
	}
	for _, order := range rotations(sets, n, max(len(sets), 2*n)) {
		out = append(out, l.plan.group(order))
	}
	return out
}

// emptiestDrives returns the drives with the most free bytes that one group may have.
func (l Layer) emptiestDrives(left map[storage.DriveID]int64) (set []topology.Drive) {
	byFreeSpace := func(a, b topology.Drive) int { return cmp.Compare(left[b.ID], left[a.ID]) }
	for _, z := range l.on.zones {
		drives := onePerDisk(l.plan.layout, slices.SortedStableFunc(slices.Values(z.drives), byFreeSpace))
		set = append(set, drives[:min(len(drives), l.plan.PerZoneMax)]...)
	}
	slices.SortStableFunc(set, byFreeSpace)
	return set[:min(len(set), l.Scheme.Shards())]
}
