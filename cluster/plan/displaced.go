package plan

import (
	"maps"
	"slices"

	"cairn/cluster"
	"cairn/storage"
	"cairn/storage/placement"
)

// FollowMedia returns the protection with the classes that are displaced now. A class leaves its medium when that has
// too few drives for its level. It may then outgrow the medium, so it returns only if its data fits. load and ok are as
// for FollowDrives.
func FollowMedia(t *cluster.Topology, load func() placement.Load) (next cluster.Protection, ok bool) {
	next, ok = t.Protection, true
	drives := Homes(t)
	for _, class := range slices.Sorted(maps.Keys(next.Media)) {
		switch {
		case !suitsMedium(next, class, drives):
			next = next.WithDisplaced(class, true)
		case !next.Displaced[class]:
		case !countsAll(load(), drives):
			ok = false
		default:
			back := next.WithDisplaced(class, false)
			if fill := fillWith(t, back, drives, load()); fill[""]+fill[back.Media[class]] <= easyFillMax {
				next = back
			}
		}
	}
	return next, ok
}

// suitsMedium reports whether a class is as safe on its medium as on all drives. That is true if it has no medium.
func suitsMedium(p cluster.Protection, class storage.StorageClass, drives []cluster.Drive) bool {
	layout, _ := placement.PlanFor(p.WithDisplaced(class, false), class, drives, false) // it fails only without drives
	return layout.Medium == p.Media[class]
}
