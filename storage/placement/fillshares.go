package placement

import (
	"maps"
	"slices"

	"cairn/storage"
	"cairn/storage/topology"
)

// Stored is the data of a class, without parity and copies.
type Stored struct {
	Bytes int64
	Small int64 // the part of Bytes that is in small chunks, which are copied with every level
}

// FillShares contains the share of the usable space that is taken on each medium. "" stands for all drives, as seen by
// the classes without a medium.
type FillShares map[topology.Label]float64

// Max returns the largest share.
func (f FillShares) Max() float64 { return max(f[""], f[topology.SSDLabel], f[topology.HDDLabel]) }

// FillOf returns how full some drives would be with the data of some classes. space contains the bytes that each drive
// has for shards. Classes with a medium are placed first, and the others get what is left.
func FillOf(
	p topology.Protection, drives []topology.Drive, space map[storage.DriveID]int64, data map[storage.StorageClass]Stored,
) FillShares {
	usable := func(class storage.StorageClass, space map[storage.DriveID]int64) float64 {
		return float64(max(1, UsableBytes(Capacity(p, class, drives, space))))
	}
	overhead := func(s storage.Scheme) float64 { return float64(s.Shards()) / float64(s.K) }
	shares, anywhere := FillShares{}, map[storage.StorageClass]float64{}
	for _, class := range slices.Sorted(maps.Keys(data)) { // so that equal input gives equal sums
		large, err := PlanFor(p, class, drives, false)
		small, smallErr := PlanFor(p, class, drives, true)
		d := data[class]
		if err != nil || smallErr != nil || d.Bytes == 0 {
			continue
		}
		capacity := usable(class, space)
		shares[large.Medium] += (float64(d.Bytes-d.Small) + float64(d.Small)*overhead(small.Scheme)/overhead(large.Scheme)) / capacity
		if large.Medium == "" {
			anywhere[class] = capacity
		}
	}
	left := map[storage.DriveID]int64{}
	for _, d := range drives {
		left[d.ID] = space[d.ID]
		if medium := d.Label.Medium(); medium != "" {
			left[d.ID] -= int64(float64(space[d.ID]) * min(1, shares[medium]))
		}
	}
	var taken float64
	for class, capacity := range anywhere {
		taken = max(taken, 1-usable(class, left)/capacity)
	}
	shares[""] += taken
	return shares
}
