package plan

import (
	"slices"

	"cairn/storage"
	"cairn/storage/placement"
	"cairn/storage/topology"
)

// MisplacedIn returns the Misplaced of a topology. There are two kinds of such chunks:
//
//   - Those in a group of another class that lacks the level or medium of their own, as after a restore of metadata.
//   - Large ones that were stored as copies, because a drive was late or full.
//
// No operator has asked for these rewrites, so they wait until the drives of the class work and have space to spare.
func MisplacedIn(t *topology.Topology, spaces placement.Spaces) placement.Misplaced {
	type target struct {
		placement.Plan
		ready, encodes bool
	}
	drives, targets := placement.ShardDrives(t), map[storage.StorageClass]target{}
	return func(group storage.PGID, class storage.StorageClass, bytes int64) bool {
		pg, exists := t.PGs[group]
		foreign, copied := placement.SameTarget(pg.Class) != placement.SameTarget(class), pg.Scheme.K == 1 && bytes >= placement.CopiedBelow(class)
		if (!foreign && !copied) || !exists || pg.Closed || pg.Temporary || settingsMayBeOld(t) {
			return false
		}
		to, known := targets[class]
		if !known {
			p, err := placement.PlanFor(t.Protection, class, drives, false)
			to.Plan, to.ready = p, err == nil && len(permanentGroups(t, p)) > 0 &&
				!slices.ContainsFunc(p.Preferred(drives), func(d topology.Drive) bool {
					return d.State != topology.DriveActive || spaces[d.ID].Total == 0 || spaces[d.ID].Used() > autoFillMax
				})
			to.encodes = to.ready && p.Scheme.K > 1 && !placement.CopiesLargeChunks(t.Protection, class, p.Preferred(drives), spaces)
			targets[class] = to
		}
		return to.ready && foreign && !to.Accepts(t, &pg) || to.encodes && !foreign
	}
}
