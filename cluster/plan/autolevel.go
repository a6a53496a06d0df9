package plan

import (
	"cairn/cluster"
	"cairn/storage"
	"cairn/storage/placement"
)

// easyFillMax is the share of the usable space that the stored data may take after a change that no operator has asked
// for.
const easyFillMax = 0.8

// FollowDrives returns the levels that a store should record without being asked, now that its drives have these sizes.
// load is called only if a change is possible. ok is false if it lacks a drive, so that nothing can be decided yet.
//
// An automatic level rises if the data fits, and never falls. But while no shard is stored, it is that of a new store
// on these drives, so that it does not depend on the order in which machines join.
func FollowDrives(t *cluster.Topology, sizes map[storage.DriveID]int64, load func() placement.Load) (next cluster.Protection, ok bool) {
	now, drives := t.Protection.Store, Homes(t)
	if now.Mode != cluster.LevelAuto && now.Mode != cluster.LevelRedundant {
		return t.Protection, true
	}
	fresh := placement.AutoLevel(drives, sizes)
	if now.Mode == cluster.LevelRedundant {
		fresh = cluster.Level{Mode: now.Mode, Nodes: fresh.Nodes}
	}
	if !suitsMedium(t.Protection.With("", fresh), storage.Standard, drives) {
		// A second drive is optional, and only STANDARD gets it. The medium is an explicit choice, so it comes first.
		fresh.Drives, fresh.ExtraDrive = min(fresh.Drives, max(now.Drives, 1)), fresh.ExtraDrive && now.ExtraDrive
	}
	if fresh == now {
		return t.Protection, true
	}
	l := load()
	if !countsAll(l, drives) {
		return t.Protection, false
	}
	if l.ObjectBytes(t) == 0 {
		return t.Protection.With("", fresh), true
	}
	next = t.Protection.With("", cluster.Level{
		Mode: now.Mode, Drives: max(now.Drives, fresh.Drives), ExtraDrive: now.ExtraDrive || fresh.ExtraDrive, Nodes: now.Nodes || fresh.Nodes,
	})
	if fill := fillWith(t, next, drives, l); fill[""]+max(fill[cluster.SSDLabel], fill[cluster.HDDLabel]) > easyFillMax {
		return t.Protection, true
	}
	return next, true
}

// countsAll reports whether a load includes the data on all of these drives.
func countsAll(l placement.Load, drives []cluster.Drive) bool {
	for _, d := range drives {
		if _, counted := l.Sizes[d.ID]; !counted {
			return false
		}
	}
	return true
}

// fillWith estimates the share of the usable space that the stored data would take with other levels or media, for the
// classes on each medium. It errs on the high side.
func fillWith(t *cluster.Topology, next cluster.Protection, drives []cluster.Drive, load placement.Load) map[cluster.Label]float64 {
	space := map[storage.DriveID]int64{} // what cairn could use: other programs may share a file system
	for _, d := range drives {
		space[d.ID] = load.Spaces[d.ID].ForClients()
		for _, bytes := range load.Sizes[d.ID] {
			space[d.ID] += bytes
		}
	}
	coded, copied := map[storage.StorageClass]int64{}, map[storage.StorageClass]int64{}
	for id, pg := range t.PGs {
		bytes, class := load.ObjectBytes(&cluster.Topology{PGs: map[storage.PGID]cluster.PG{id: pg}}), placement.SameTarget(pg.Class)
		if coded[class] += bytes; pg.Scheme.K == 1 {
			copied[class] += bytes
		}
	}
	shares := map[cluster.Label]float64{}
	for class, need := range coded {
		large, _ := placement.PlanFor(next, class, drives, false) // it fails only without drives
		now, err := placement.PlanFor(t.Protection, class, drives, false)
		if copies, err2 := placement.PlanFor(next, class, drives, true); err == nil && err2 == nil && now.Scheme.K > 1 && large.Scheme.K > 1 {
			need += copied[class] * int64(copies.Scheme.M) // these are small objects, which stay copies
		}
		shares[large.Medium] += float64(need) / float64(max(1, placement.UsableBytes(placement.Capacity(next, class, drives, space))))
	}
	return shares
}
