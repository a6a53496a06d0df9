package repairadapter

import (
	"context"

	"cairn/cluster/meta/rangestate"
	"cairn/proto/metapb"
	"cairn/storage"
	"cairn/storage/base/errs"
	"cairn/storage/topology"
)

// Refers implements repair.Referrer.
func (m Meta) Refers(ctx context.Context, owner storage.Owner, chunk storage.ChunkID) (refers bool, timeMS int64, err error) {
	var parent topology.GroupID
	var merged bool
	err = m.Client.Read(ctx, owner.Bucket, owner.Key, func(v rangestate.Reader) (err error) {
		refers, err = v.Refers(owner, chunk)
		timeMS = v.TimeMS() // read after the query, because it arrives with the response
		if err == nil && !refers {
			var info rangestate.Info
			info, err = v.Info()
			parent, merged = topology.GroupID(info.Descriptor.GetParent()), info.Descriptor.GetAbsorbed() != 0
		}
		return err
	})
	// The parent of a range has the garbage rows of everything that was deleted before the split.
	for err == nil && !refers && parent != 0 {
		parent, refers, err = m.garbageNames(ctx, parent, chunk)
	}
	if errs.Is(err, errs.Gone) || (err == nil && !refers && merged) { // the ancestors no longer tell where such rows are
		refers, err = m.anyGarbageNames(ctx, chunk)
	}
	if m.Client.Keeps(chunk) {
		timeMS = chunk.BirthMS() // as if the chunk were new, so that it never counts as an orphan
	}
	return refers, timeMS, err
}

// anyGarbageNames reports whether a garbage row of any range names the chunk.
func (m Meta) anyGarbageNames(ctx context.Context, chunk storage.ChunkID) (names bool, err error) {
	err = m.Client.ReadAll(ctx, 0, func() {}, func(g topology.GroupID) (err error) {
		if !names {
			_, names, err = m.garbageNames(ctx, g, chunk)
		}
		return err
	})
	return names, err
}

// garbageNames reports whether a garbage row of the group names the chunk, and the group's parent.
func (m Meta) garbageNames(
	ctx context.Context, g topology.GroupID, chunk storage.ChunkID,
) (parent topology.GroupID, names bool, err error) {
	err = m.Client.ReadGroup(ctx, g, func(v rangestate.Reader) error {
		info, err := v.Info()
		if err != nil {
			return err
		}
		parent = topology.GroupID(info.Descriptor.GetParent())
		names, err = v.Refers(storage.Owner{}, chunk)
		return err
	})
	return parent, names, err
}

// Ref implements repair.Referrer.
func (m Meta) Ref(ctx context.Context, owner storage.Owner, chunk storage.ChunkID) (ref *metapb.ChunkRef, err error) {
	err = m.Client.Read(ctx, owner.Bucket, owner.Key, func(v rangestate.Reader) (err error) {
		ref, err = v.FindChunk(owner, chunk)
		return err
	})
	return ref, err
}
