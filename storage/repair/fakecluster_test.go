package repair

import (
	"context"
	"sync/atomic"

	"cairn/proto/metapb"
	"cairn/storage"
	"cairn/storage/topology"
)

// A world is a single node, whose drives have space and never rest. Tests embed it to change that.

func (w *world) Table(context.Context) (*topology.Topology, error) { return w.Topology(), nil }
func (*world) Local(storage.DriveID) bool                          { return true }
func (*world) Scarce(storage.DriveID) bool                         { return false }
func (*world) Coordinates() bool                                   { return true }
func (*world) MayRest(storage.DriveID) bool                        { return false }
func (*world) Resting(storage.DriveID) bool                        { return false }
func (*world) GroupRests(storage.PGID) bool                        { return false }
func (*world) AnyDriveRests() bool                                 { return false }
func (*world) Day() int64                                          { return 0 }
func (*world) CheckRows(context.Context) error                     { return nil }
func (*world) Review([]NamedChunk)                                 {}
func (*world) EstimateChunks(context.Context) int64                { return 0 }
func (w *world) NamedChunks() Named                                { return w }

// Held reports so much that only the share of the time limits a scrub.
func (*world) Held(storage.DriveID) (bytes, shards int64) { return 1 << 60, 0 }

// oneNode is a node that has only some of the drives.
type oneNode struct {
	*world
	has func(storage.DriveID) bool
}

func (n oneNode) Local(id storage.DriveID) bool { return n.has(id) }

// otherStores is a world whose drives are reached through store.
type otherStores struct {
	*world
	store func(storage.DriveID) storage.ShardStore
}

func (o otherStores) Store(id storage.DriveID) storage.ShardStore { return o.store(id) }

// fakeRewriter counts its calls, and returns err.
type fakeRewriter struct {
	calls atomic.Int64
	err   error
}

func (r *fakeRewriter) Rewrite(context.Context, storage.Owner, *metapb.ChunkRef) error {
	r.calls.Add(1)
	return r.err
}
