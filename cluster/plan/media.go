package plan

import (
	"slices"

	"cairn/storage"
	"cairn/storage/placement"
	"cairn/storage/topology"
)

// VotersByMedium reports whether voters prefer some of these drives, for their medium or because others are full.
func VotersByMedium(drives []topology.Drive, spaces placement.Spaces) bool {
	if slices.ContainsFunc(drives, func(d topology.Drive) bool { return spaces[d.ID].TightForMetadata() }) &&
		slices.ContainsFunc(drives, func(d topology.Drive) bool { return spaces[d.ID].FitsMetadata(0) }) {
		return true
	}
	return slices.ContainsFunc(drives, func(d topology.Drive) bool { return d.Label.MetadataRank() != drives[0].Label.MetadataRank() })
}

// rankFull is the rank of a drive without space. It is worse than a hard disk, because it stops writes.
const rankFull = topology.MetadataRankMax + 1

// rank returns how badly a drive suits the voter that it has. Every decision about voters uses it after the spread over
// zones, nodes and disks, so that it never costs fault tolerance, and no move undoes another.
func (v *View) rank(d topology.Drive) int {
	switch {
	case !v.ByMedium:
		return 0
	case v.Spaces[d.ID].TightForMetadata():
		return rankFull
	}
	return d.Label.MetadataRank()
}

// rankOfNew is rank for a drive that must first get a copy of the group.
func (v *View) rankOfNew(d topology.Drive) int {
	if v.ByMedium && !v.Spaces[d.ID].FitsMetadata(v.CopyBytes) {
		return rankFull
	}
	return v.rank(d)
}

// onDiskOf returns how many other drives of a set share the disk of d, and so would fail with it. Without it, several
// directories or partitions of one SSD would attract a majority.
func (v *View) onDiskOf(d topology.Drive, set []topology.Drive) (n int) {
	disk := v.Spaces[d.ID].Disk
	if !v.ByMedium && len(v.Layout.Disks) == 0 {
		return 0
	}
	for _, o := range set {
		reported := v.ByMedium && disk != "" && o.Node == d.Node && v.Spaces[o.ID].Disk == disk // the layout may not have it yet
		n += oneIf(o.ID != d.ID && (reported || v.Layout.Disk(o.ID) == v.Layout.Disk(d.ID)))
	}
	return n
}

// fastestFirst returns the drives in the order of rankOfNew.
func (v *View) fastestFirst() []topology.Drive {
	return slices.SortedStableFunc(slices.Values(v.Drives), func(a, b topology.Drive) int { return v.rankOfNew(a) - v.rankOfNew(b) })
}

// FastLeaders returns those of some voters that should lead, because each commit waits for the leader's drive. A hard
// disk yields to any other drive. A drive of unknown medium may be fast, so it yields only within its node: otherwise,
// a single label would draw all leaders to one node.
func FastLeaders(drives map[storage.DriveID]topology.Drive, voters []topology.Replica) []topology.Replica {
	return slices.DeleteFunc(slices.Clone(voters), func(r topology.Replica) bool {
		d := drives[r.Drive]
		return !d.Label.Fast() && slices.ContainsFunc(voters, func(other topology.Replica) bool {
			o := drives[other.Drive]
			return d.Label.Rotating() && !o.Label.Rotating() || o.Label.Fast() && o.Node == d.Node
		})
	})
}

// SamePool reports whether the labels of two drives allow shards to move between them.
func SamePool(t *topology.Topology, a, b topology.Drive) bool {
	return t.Protection.Pool(a.Label) == t.Protection.Pool(b.Label)
}

// HasUnusedDrives reports whether a class could use a drive that is in no placement group, or should use a medium on
// which it has no group.
func HasUnusedDrives(t *topology.Topology, classes []storage.StorageClass) bool {
	type use struct {
		class  storage.StorageClass
		medium topology.Label
	}
	drives, media, homes := map[storage.DriveID]bool{}, map[use]bool{}, placement.ShardDrives(t)
	for _, pg := range t.PGs {
		for _, id := range pg.Drives {
			drives[id] = true
			if !pg.Closed {
				media[use{pg.Class, t.Drives[id].Label.Medium()}] = true
			}
		}
	}
	return slices.ContainsFunc(classes, func(class storage.StorageClass) bool {
		p, err := placement.PlanFor(t.Protection, class, homes, false)
		return err == nil && (slices.ContainsFunc(p.OnMedium(homes), func(d topology.Drive) bool { return !drives[d.ID] }) ||
			(!p.InZone && slices.ContainsFunc(p.Preferred(homes), func(d topology.Drive) bool { return !media[use{class, d.Label.Medium()}] })))
	})
}
