package chunkio

import (
	"context"
	"slices"

	"cairn/proto/metapb"
	"cairn/storage"
	"cairn/storage/base/errs"
	"cairn/storage/placement"
	"cairn/storage/topology"
)

// Rebuilder is a Plane, or a layer above it.
type Rebuilder interface {
	Rebuild(ctx context.Context, owner storage.Owner, ref *metapb.ChunkRef, indexes []int) error
}

// KeepDurable makes sure that a chunk that no row refers to yet is still durable after the topology has changed, see
// placement.Recheck. It adds displaced shards to ref.Missing. If the remaining shards do not suffice, for example
// because a zone that was down has returned and the stricter rule applies again, it rebuilds the missing ones. changed
// reports whether a shard was displaced or the chunk was not durable. Error: Unavailable.
func KeepDurable(
	ctx context.Context, r Rebuilder, owner storage.Owner, ref *metapb.ChunkRef, was *topology.PG, now *topology.Topology,
) (changed bool, err error) {
	missing, durable, ok := placement.Recheck(was, now, storage.PGID(ref.Pg), ref.Missing)
	if !ok {
		return false, errs.Newf(errs.Unavailable, "chunkio.write", string(owner.Key), "placement group %d changed during the write", ref.Pg)
	}
	changed, ref.Missing = missing != ref.Missing || !durable, missing
	if durable {
		return changed, nil
	}
	if err := RebuildMissing(ctx, r, owner, ref); err != nil {
		return changed, &errs.Error{Kind: errs.Unavailable, Op: "chunkio.write", Subject: string(owner.Key), Detail: "the placement group changed during the write", Err: err}
	}
	return changed, nil
}

// RebuildMissing rebuilds the shards in ref.Missing, and clears that field.
func RebuildMissing(ctx context.Context, r Rebuilder, owner storage.Owner, ref *metapb.ChunkRef) error {
	if ref.Missing == 0 {
		return nil
	}
	if err := r.Rebuild(ctx, owner, ref, slices.Collect(shardSet(ref.Missing).indexes())); err != nil {
		return err
	}
	ref.Missing = 0
	return nil
}
