package plan

import (
	"cairn/storage"
	"cairn/storage/placement"
	"cairn/storage/topology"
)

// autoFillMax is the share of the usable space that the stored data may take after a change that no operator has asked
// for.
const autoFillMax = 0.8

// AdaptToDrives returns the levels that a store should record without being asked, now that its drives have these
// sizes. load is called only if a change is possible. ok is false if it lacks a drive, so that nothing can be decided
// yet.
//
// An automatic level rises if the data fits, and never falls. But while no shard is stored, it is that of a new store
// on these drives, so that it does not depend on the order in which machines join. The same holds for ClassDrives.
func AdaptToDrives(t *topology.Topology, sizes map[storage.DriveID]int64, load func() placement.Load) (next topology.Protection, ok bool) {
	now, drives := t.Protection.Store, placement.ShardDrives(t)
	fresh := freshLevel(t.Protection, drives, sizes)
	if fresh == now && ClassDrives(t, t.Protection) == t.Protection.ClassDrives {
		return t.Protection, true
	}
	l := load()
	if !countsAll(l, drives) {
		return t.Protection, false
	}
	if l.ObjectBytes(t) == 0 {
		next = t.Protection.With("", fresh)
		next.ClassDrives = ClassDrives(t, next)
		return next, true
	}
	next = risen(t.Protection, fresh)
	if fillWith(t, next, drives, l).Max() > autoFillMax {
		next = t.Protection
	}
	raised := next
	raised.ClassDrives = ClassDrives(t, next)
	if raised.ClassDrives > next.ClassDrives && spaceForColderClasses(t, raised, l).MissingBytes == 0 {
		return raised, true
	}
	return next, true
}

// freshLevel returns the level that a new store with the same mode would have on some drives.
func freshLevel(p topology.Protection, drives []topology.Drive, sizes map[storage.DriveID]int64) topology.Level {
	if p.Store.Mode != topology.LevelAuto && p.Store.Mode != topology.LevelRedundant {
		return p.Store
	}
	fresh := placement.AutoLevel(p.Layout, drives, sizes)
	if p.Store.Mode == topology.LevelRedundant {
		fresh = topology.Level{Mode: p.Store.Mode, Nodes: fresh.Nodes}
	}
	return LimitToMedium(p, fresh, drives)
}

// risen returns the levels after that of the store has risen to fresh wherever it is lower.
func risen(p topology.Protection, fresh topology.Level) topology.Protection {
	now := p.Store
	return p.With("", topology.Level{
		Mode: now.Mode, Drives: max(now.Drives, fresh.Drives), ExtraDrive: now.ExtraDrive || fresh.ExtraDrive, Nodes: now.Nodes || fresh.Nodes,
	})
}

// countsAll reports whether a load includes the data on all of these drives.
func countsAll(l placement.Load, drives []topology.Drive) bool {
	for _, d := range drives {
		if _, counted := l.Sizes[d.ID]; !counted {
			return false
		}
	}
	return true
}

// LimitToMedium keeps an automatic level from rising to a second drive that the medium of STANDARD cannot give. That
// drive is optional. The medium is an explicit choice, so it comes first.
func LimitToMedium(p topology.Protection, l topology.Level, drives []topology.Drive) topology.Level {
	if !suitsMedium(p.With("", l), storage.Standard, drives) {
		l.Drives, l.ExtraDrive = min(l.Drives, max(p.Store.Drives, 1)), l.ExtraDrive && p.Store.ExtraDrive
	}
	return l
}
