package topology

import (
	"cmp"
	"maps"
	"slices"

	"cairn/storage"
)

// Layout is the hardware as placement sees it. It follows what the nodes report, unless that would
// shrink the store or lower its protection: then it waits for an operator (plan.ReviewLayout). With the zero value, all
// drives are used, and nothing is shared. Its maps and slices are never changed.
type Layout struct {
	Hosts map[NodeID]NodeID                   // for nodes that fail together, the first of them
	Disks map[storage.DriveID]storage.DriveID // for drives of a host and zone that share a disk, the first of them

	SharingHeld bool              // the nodes report other Hosts or Disks
	Waiting     []storage.DriveID // new drives that get no shards and no metadata
	Confirmed   []storage.DriveID // new drives that are accepted, until they are in placement groups
	// Era is the latest one whose settings may lower the protection of stored data. Those of a later era may be outdated,
	// because they come from a restore or a recovery.
	Era Era
}

// Host returns the same node for all nodes that fail together.
func (l Layout) Host(node NodeID) NodeID { return cmp.Or(l.Hosts[node], node) }

// Disk returns the same drive for all drives that share a disk.
func (l Layout) Disk(id storage.DriveID) storage.DriveID { return cmp.Or(l.Disks[id], id) }

// Waits reports whether a drive gets no shards yet.
func (l Layout) Waits(id storage.DriveID) bool { return slices.Contains(l.Waiting, id) }

// SameSharing reports whether both have the same Hosts and Disks.
func (l Layout) SameSharing(o Layout) bool {
	return maps.Equal(l.Hosts, o.Hosts) && maps.Equal(l.Disks, o.Disks)
}

// Equal reports whether both are the same.
func (l Layout) Equal(o Layout) bool {
	return l.SameSharing(o) && l.SharingHeld == o.SharingHeld && l.Era == o.Era && slices.Equal(l.Waiting, o.Waiting) && slices.Equal(l.Confirmed, o.Confirmed)
}
