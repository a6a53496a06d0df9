package repairadapter

import (
	"context"
	"sync/atomic"

	"cairn/cluster/controller"
	"cairn/cluster/plan"
	"cairn/cluster/raft/multiraft"
	"cairn/storage"
	"cairn/storage/topology"
)

// Stores finds the drives of all nodes. In a single-node store, that is the controller.
type Stores interface {
	// Store returns a drive, or nil if it is unreachable.
	Store(storage.DriveID) storage.ShardStore
}

// Cluster implements repair.Cluster.
type Cluster struct {
	Controller *controller.Controller
	Groups     *multiraft.Host
	Stores     Stores
	SingleNode bool
}

// Topology implements repair.Cluster.
func (c Cluster) Topology() *topology.Topology { return c.Controller.Topology() }

// Table implements repair.Cluster.
func (c Cluster) Table(ctx context.Context) (*topology.Topology, error) {
	return c.Controller.Table(ctx)
}

// Store implements repair.Cluster.
func (c Cluster) Store(id storage.DriveID) storage.ShardStore { return c.Stores.Store(id) }

// Local implements repair.Cluster.
func (c Cluster) Local(id storage.DriveID) bool { return c.Controller.Local(id) }

// Coordinates implements repair.Cluster. In a cluster, the leader of the system group does.
func (c Cluster) Coordinates() bool { return c.SingleNode || c.Groups.LeadsSystem() }

// Held returns the bytes and shards on a drive of this node.
func (c Cluster) Held(id storage.DriveID) (bytes, shards int64) {
	for _, d := range c.Controller.Drives() {
		if d.ID() == id {
			return d.Held()
		}
	}
	return 0, 0
}

// scarceFrom is the used part of a drive from which on the space of data that was moved away is reclaimed immediately.
const scarceFrom = 0.9

// Scarce reports whether the space of a drive will be needed soon.
func (c Cluster) Scarce(id storage.DriveID) bool {
	spaces := c.Controller.Spaces()
	return spaces != nil && (*spaces)[id].Used() >= scarceFrom
}

// Slots implements repair.Slots. While data movement is paused, only positions that lack redundancy must be filled.
type Slots struct {
	Cluster
	seen atomic.Pointer[[2]*topology.Topology] // the latest topology, and its urgent part
}

// Topology implements repair.Slots.
func (u *Slots) Topology() *topology.Topology {
	t := u.Controller.Topology()
	if !t.Paused {
		return t
	}
	if s := u.seen.Load(); s != nil && s[0] == t {
		return s[1]
	}
	s := [2]*topology.Topology{t, plan.RepairTopology(t)}
	u.seen.Store(&s)
	return s[1]
}

// ClearDirty implements repair.Slots.
func (u *Slots) ClearDirty(ctx context.Context, pg storage.PGID, index int, epoch storage.Epoch) error {
	return u.Controller.ClearDirty(ctx, pg, index, epoch)
}
