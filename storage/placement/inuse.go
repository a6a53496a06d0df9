package placement

import (
	"slices"

	"cairn/storage"
	"cairn/storage/topology"
)

// DrivesInUse returns the drives that the store relies on, sorted. Voters, the wait for a second machine, key shares
// and status all follow it. A new drive may have joined by mistake, so it is in use only when the layout has accepted
// it for shards, or when no other drive for shards stays. A leaving drive is in use while it has a position or a
// replica.
func DrivesInUse(t *topology.Topology) []topology.Drive {
	all, fresh := t.SortedDrives(), unreviewed(t)
	accepted := slices.DeleteFunc(slices.Clone(all), func(d topology.Drive) bool { return fresh[d.ID] || t.Protection.Layout.Waits(d.ID) })
	if !slices.ContainsFunc(Staying(t, accepted), func(d topology.Drive) bool { return d.HoldsShards() }) {
		return all
	}
	return accepted
}

// Staying returns those of some drives that were not asked to leave, alone or with their node.
func Staying(t *topology.Topology, drives []topology.Drive) []topology.Drive {
	return slices.DeleteFunc(slices.Clone(drives), func(d topology.Drive) bool { return d.Leaving || t.Nodes[d.Node].Leaving })
}

// unreviewed returns the drives that plan.ReviewLayout may still hold. A drive with a replica is in use already.
func unreviewed(t *topology.Topology) map[storage.DriveID]bool {
	fresh := map[storage.DriveID]bool{}
	for id, d := range t.Drives {
		if d.State != topology.DriveRemoved && d.HoldsShards() && !slices.Contains(t.Protection.Layout.Confirmed, id) {
			fresh[id] = true
		}
	}
	for _, pg := range t.PGs {
		if len(fresh) == 0 { // each group asks in each tick
			return nil
		}
		if pg.Temporary {
			continue
		}
		for _, id := range pg.Drives {
			delete(fresh, id)
		}
		for _, id := range pg.Previous {
			delete(fresh, id)
		}
	}
	for _, g := range t.Groups {
		for _, r := range g.Replicas {
			delete(fresh, r.Drive)
		}
	}
	return fresh
}

// IsLeaving reports whether a drive or its node was asked to leave.
func IsLeaving(t *topology.Topology, id storage.DriveID) bool {
	d := t.Drives[id]
	return d.Leaving || t.Nodes[d.Node].Leaving
}

// RemainingDrives returns all drives except leaving drives and drives of leaving nodes.
func RemainingDrives(t *topology.Topology) []topology.Drive {
	return Staying(t, t.SortedDrives())
}

// ShardDrives returns the drives that can receive shards.
func ShardDrives(t *topology.Topology) []topology.Drive {
	return slices.DeleteFunc(RemainingDrives(t), func(d topology.Drive) bool { return !d.HoldsShards() })
}

// Misplaced reports whether a chunk of some bytes must be rewritten in the class of its object, although its group is
// not outgrown. It is not safe for concurrent use.
type Misplaced func(group storage.PGID, class storage.StorageClass, bytes int64) bool
