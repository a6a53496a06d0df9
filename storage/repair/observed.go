package repair

import (
	"context"

	"cairn/proto/metapb"
	"cairn/storage"
	"cairn/storage/base/errs"
)

// ObserveRebuilds returns a wrapper of plane that reports its rebuilds to k. They return Gone only if no version or part
// needs the chunk.
func (k *DamageRegistry) ObserveRebuilds(plane Plane) Plane { return observedPlane{plane, k} }

type observedPlane struct {
	Plane
	damage *DamageRegistry
}

func (t observedPlane) Rebuild(ctx context.Context, owner storage.Owner, ref *metapb.ChunkRef, indexes []int) error {
	err := t.damage.confirmGone(ctx, owner, ref, t.Plane.Rebuild(ctx, owner, ref, indexes))
	if err == nil && len(ref.GetId()) == len(storage.ChunkID{}) {
		t.damage.RecordRepair(storage.ChunkID(ref.Id), indexes)
	}
	return err
}

func (t observedPlane) RebuildMissing(ctx context.Context, owner storage.Owner, ref *metapb.ChunkRef, indexes []int) error {
	return t.damage.confirmGone(ctx, owner, ref, t.Plane.RebuildMissing(ctx, owner, ref, indexes))
}

func (t observedPlane) RebuildUnverified(ctx context.Context, owner storage.Owner, ref *metapb.ChunkRef, indexes []int) error {
	return t.damage.confirmGone(ctx, owner, ref, t.Plane.RebuildUnverified(ctx, owner, ref, indexes))
}

// confirmGone passes on the result of a rebuild, but Gone only if that is true of the metadata, too. A recovery, restore or
// snapshot can bring back a row whose chunk some drives have deleted. These reject its shards, so the data is written to
// another chunk. Errors: Unavailable, Corrupt.
func (k *DamageRegistry) confirmGone(ctx context.Context, owner storage.Owner, ref *metapb.ChunkRef, rebuilt error) error {
	if !errs.Is(rebuilt, errs.Gone) || len(ref.GetId()) != len(storage.ChunkID{}) {
		return rebuilt
	}
	id := storage.ChunkID(ref.Id)
	named, err := k.cfg.Refers.Ref(ctx, owner, id)
	if err != nil {
		return errs.Newf(errs.Unavailable, "repair", id.String(), "a drive has deleted the chunk, and its row cannot be read: %v", err)
	}
	// The search could link a copy that is about to be discarded, because each rejoin lets it accept younger chunks.
	if named != nil && searching(k.cfg.Cluster.Topology()) {
		return errs.New(errs.Unavailable, "repair", id.String(), "drives have deleted its shards, and cairn still searches for another copy")
	}
	if named != nil {
		if err := k.cfg.Rewriter.Rewrite(ctx, owner, named); err != nil {
			return errs.Newf(errs.Corrupt, "repair", id.String(), "drives have deleted its shards, and it cannot be written again: %v", err)
		}
	}
	k.Gone(id)
	return rebuilt
}
