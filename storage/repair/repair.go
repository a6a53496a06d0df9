// Package repair restores redundancy. It contains these workers, each for a worker.Runner and
// independent of the others:
//
//   - Rows: shards that missed their write's quorum. The same command as the write recorded them in
//     repair rows.
//   - Healer: shards that reads found missing or corrupt.
//   - Resync: everything that a drive lacks that was down or was replaced by an empty one, as
//     recorded by dirty slots of placement groups.
//   - Scrub: everything else, found by slowly reading all data, and orphans.
//   - Census: objects with too few shards, found by asking for the shards that rows name.
//   - Sweep: space of data that moved to other drives.
//   - Interrupted: reports the space of writes that a crash has interrupted.
//   - DamageRegistry: everything that the others and verifications found and that is not repaired yet.
//
// They have common rules. "Done" means verified: a shard counts as repaired only after it has been
// read back, and only then a row or a slot changes. Repair removes nothing, and the only removal
// in this package is that of orphans (orphan.go). An item that cannot be repaired is skipped, shown
// in the status and tried again after a growing back-off, and never delays others. Every worker can
// be stopped or killed at any time, because all of its work can be repeated.
//
// The response Gone means that a committed delete removed the chunk in the meantime. This is no
// error, and ends the work on the chunk.
//
// The workers reach the metadata and the topology through interfaces, which cluster/repairadapter implements.
//
// # Moving data
//
// There are two ways to bring a chunk to its place. If only the drive changes, a position moves:
// the new drive gets its shards from the previous one, and what that lacks from the others. This
// costs only the bytes that move. If the layout changes, because there are more zones or fewer
// drives, the data is rewritten in another placement group. Either way, the source is removed only
// after the copy has been read back, and the least redundant data comes first.
//
// Known damage is in a file of each node, not in metadata rows. A corrupt drive would cost a
// command for each of its objects, and a verification that should change nothing would trigger
// repairs.
package repair

import (
	"context"

	"cairn/proto/metapb"
	"cairn/storage"
	"cairn/storage/topology"
)

// Plane is the data plane as used by the workers: chunkio.Plane.
type Plane interface {
	// Rebuild computes the shards with the given indexes, in every stripe of the chunk, from the others. It appends them
	// to the current drives of the placement group, reads them back and verifies them. It does not change existing intact
	// shards. Errors: Gone (chunk removed); Unavailable (fewer than k intact shards of a stripe can be read now); errors
	// of the appends. After an error, some shards may have been rebuilt.
	Rebuild(ctx context.Context, owner storage.Owner, ref *metapb.ChunkRef, indexes []int) error
	// RebuildMissing is Rebuild for only those of the shards that their drives lack.
	RebuildMissing(ctx context.Context, owner storage.Owner, ref *metapb.ChunkRef, indexes []int) error
	// RebuildUnverified is Rebuild without waiting for a sync or reading back.
	RebuildUnverified(ctx context.Context, owner storage.Owner, ref *metapb.ChunkRef, indexes []int) error
	// Remove makes every drive of the chunks' placement groups record that the chunks are removed. done reports whether
	// all drives did so. Remove may be repeated.
	Remove(ctx context.Context, refs []*metapb.ChunkRef) (done bool, err error)
}

// Referrer determines whether a chunk is referenced, and returns the reference.
//
// The header of a frame permanently identifies the owner, but contains only the layout that was planned when the frame
// was written. If a write has to continue in another placement group, it shortens the chunk to the stripes that were
// durable, and the row contains the shorter length. The frames of later stripes stay with the chunk and have no
// meaning.
type Referrer interface {
	// Refers reports whether any row refers to the chunk: a version, a part of an upload that is completed, in progress or
	// doomed, or a garbage row. The read is linearizable in the range of the owner's key, and timeMS is the range time of
	// the same view. A bucket that does not exist has no references. After an error, nothing is known.
	Refers(ctx context.Context, owner storage.Owner, chunk storage.ChunkID) (refers bool, timeMS int64, err error)
	// Ref returns the reference to the chunk in a version or part of the owner's key, or nil if there is none. The read is
	// linearizable.
	Ref(ctx context.Context, owner storage.Owner, chunk storage.ChunkID) (*metapb.ChunkRef, error)
}

// Cluster is what the workers know about the drives and nodes of the store: repairadapter.Cluster.
type Cluster interface {
	// Topology returns the newest snapshot that this node has. It can be outdated, above all after a start.
	Topology() *topology.Topology
	// Table returns the recorded topology. The read is linearizable.
	Table(ctx context.Context) (*topology.Topology, error)
	// Store returns the shards of a drive of any node, or nil if the drive is unreachable.
	Store(storage.DriveID) storage.ShardStore
	// Local reports whether a drive is on this node.
	Local(storage.DriveID) bool
	// Held returns the contents of a local drive.
	Held(storage.DriveID) (bytes, shards int64)
	// Scarce reports whether a drive will need its space soon.
	Scarce(storage.DriveID) bool
	// Coordinates reports whether this node does the work that one node does for the entire store.
	Coordinates() bool
}

// headerOf reads the header of a shard.
func headerOf(ctx context.Context, s storage.ShardStore, id storage.ShardID) (storage.ShardHeader, error) {
	return s.Behind().Header(ctx, id)
}

// refOf returns the reference that a row would contain for the chunk of a shard.
func refOf(h *storage.ShardHeader, epoch storage.Epoch) *metapb.ChunkRef {
	return &metapb.ChunkRef{
		Id: h.ID.Chunk[:], Pg: uint32(h.ID.PG), Epoch: uint64(epoch),
		K: uint32(h.Layout.Scheme.K), M: uint32(h.Layout.Scheme.M),
		StripeBytes: uint32(h.Layout.StripeBytes), Length: uint64(h.Layout.Length),
	}
}

// stripesOf returns the number of stripes of a reference.
func stripesOf(ref *metapb.ChunkRef) int {
	l := storage.Layout{Scheme: storage.Scheme{K: uint8(ref.K), M: uint8(ref.M)}, StripeBytes: int(ref.StripeBytes), Length: int64(ref.Length)}
	if l.StripeBytes <= 0 {
		return 0
	}
	return l.Stripes()
}

// active reports whether the system group has recorded the drive as active.
func active(t *topology.Topology, id storage.DriveID) bool {
	d, ok := t.Drives[id]
	return ok && d.State == topology.DriveActive
}

// indexesOf returns the set bits, in order.
func indexesOf(bits uint64) (out []int) {
	for i := range 64 {
		if bits&(1<<i) != 0 {
			out = append(out, i)
		}
	}
	return out
}
