package plan

import (
	"maps"
	"slices"

	"cairn/storage"
	"cairn/storage/placement"
	"cairn/storage/topology"
)

// AdaptToMedia returns the protection with the classes that are displaced now. A class leaves its medium when that has
// too few drives for its level, or no space for the data that must move there. It may then outgrow the medium, so it
// returns only if its data fits. load and ok are as for AdaptToDrives.
func AdaptToMedia(t *topology.Topology, load func() placement.Load) (next topology.Protection, ok bool) {
	next, ok = t.Protection, true
	drives := placement.ShardDrives(t)
	for _, class := range slices.Sorted(maps.Keys(next.Media)) {
		switch {
		case !suitsMedium(next, class, drives):
			next = next.WithDisplaced(class, true)
		case !next.Displaced[class]:
			over, known := overfillsMedium(t, next, class, load)
			next, ok = next.WithDisplaced(class, over), ok && known
		case !countsAll(load(), drives):
			ok = false
		default:
			back := next.WithDisplaced(class, false)
			if fill := fillWith(t, back, drives, load()); max(fill[""], fill[back.Media[class]]) <= autoFillMax {
				next = back
			}
		}
	}
	return next, ok
}

// suitsMedium reports whether a class is as safe on its medium as on all drives. That is true if it has no medium.
func suitsMedium(p topology.Protection, class storage.StorageClass, drives []topology.Drive) bool {
	layout, _ := placement.PlanFor(p.WithDisplaced(class, false), class, drives, false) // it fails only without drives
	return layout.Medium == p.Media[class]
}

// overfillsMedium reports whether a class has data that must move to its medium, and does not fit there. So a medium
// that uploads have filled keeps its classes.
func overfillsMedium(
	t *topology.Topology, p topology.Protection, class storage.StorageClass, load func() placement.Load,
) (over, known bool) {
	medium, stays := p.Media[class], map[storage.DriveID]bool{}
	drives := placement.Plan{Medium: medium}.OnMedium(placement.ShardDrives(t))
	for _, d := range drives {
		stays[d.ID] = true
	}
	moving := *t
	moving.PGs = maps.Clone(t.PGs)
	maps.DeleteFunc(moving.PGs, func(_ storage.PGID, pg topology.PG) bool {
		return pg.Temporary || placement.SameTarget(pg.Class) != class || !slices.ContainsFunc(pg.Drives, func(id storage.DriveID) bool { return !stays[id] })
	})
	if len(moving.PGs) == 0 || load().ObjectBytes(&moving) == 0 {
		return false, true
	}
	// Rewritten data counts twice until its old chunks are deleted. So that this does not reverse a move that fits, the
	// other groups count only when a drive is nearly full.
	counted, l := &moving, load()
	if slices.ContainsFunc(drives, func(d topology.Drive) bool { s := l.Spaces[d.ID]; return s.ForClients() <= s.Total/20 }) {
		counted = t
	}
	share, known := MediumFill(counted, p, medium, l)
	return share > 1, known
}
