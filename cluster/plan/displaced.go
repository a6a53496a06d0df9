package plan

import (
	"maps"
	"slices"

	"cairn/cluster"
	"cairn/storage"
	"cairn/storage/placement"
)

// FollowMedia returns the protection with the classes that are displaced now. A class leaves its medium when that has
// too few drives for its level, or no space for the data that must move there. It may then outgrow the medium, so it
// returns only if its data fits. load and ok are as for FollowDrives.
func FollowMedia(t *cluster.Topology, load func() placement.Load) (next cluster.Protection, ok bool) {
	next, ok = t.Protection, true
	drives := Homes(t)
	for _, class := range slices.Sorted(maps.Keys(next.Media)) {
		switch {
		case !suitsMedium(next, class, drives):
			next = next.WithDisplaced(class, true)
		case !next.Displaced[class]:
			if mustMove(t, class, drives, load) { // a medium that uploads have filled keeps its classes
				share, known := MediumFill(t, next, next.Media[class], load())
				next, ok = next.WithDisplaced(class, share > 1), ok && known
			}
		case !countsAll(load(), drives):
			ok = false
		default:
			back := next.WithDisplaced(class, false)
			if fill := fillWith(t, back, drives, load()); max(fill[""], fill[back.Media[class]]) <= easyFillMax {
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

// mustMove reports whether a class has data in a permanent group with a drive that leaves or is not of its medium.
func mustMove(t *cluster.Topology, class storage.StorageClass, homes []cluster.Drive, load func() placement.Load) bool {
	stays := map[storage.DriveID]bool{}
	for _, d := range homes {
		stays[d.ID] = d.Label.Medium() == t.Protection.Media[class]
	}
	astray := maps.Clone(t.PGs)
	maps.DeleteFunc(astray, func(_ storage.PGID, pg cluster.PG) bool {
		return pg.Temporary || placement.SameTarget(pg.Class) != class || !slices.ContainsFunc(pg.Drives, func(id storage.DriveID) bool { return !stays[id] })
	})
	return len(astray) > 0 && load().ObjectBytes(&cluster.Topology{PGs: astray}) > 0
}
