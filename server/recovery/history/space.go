package history

import (
	"cmp"
	"context"

	"cairn/server/status"
	"cairn/storage"
	"cairn/storage/base/errs"
	"cairn/storage/placement"
)

// copyBytes is the size of the copies that a restore needs, by the class whose placement groups they use.
type copyBytes map[storage.StorageClass]int64

func (c copyBytes) add(keys []*keyState) {
	for _, k := range keys {
		if k.needsCopy() {
			class := cmp.Or(storage.StorageClass(k.then.GetAttributes().GetStorageClass()), storage.Standard)
			c[placement.SameTarget(class)] += max(int64(k.then.Size), 1)
		}
	}
}

// checkSpace returns InvalidState if copies would fill the store, which would stop the uploads to all buckets.
func (s *selection) checkSpace(ctx context.Context, copies copyBytes) error {
	if len(copies) == 0 {
		return nil
	}
	var needed int64
	var share float64 // of the free space. Classes may use the same drives
	for class, free := range s.cfg.FreeBytes(ctx) {
		if n := copies[class]; n > 0 {
			needed, share = needed+n, share+float64(n)/float64(free)
		}
	}
	if share <= 1 {
		return nil
	}
	return errs.Newf(errs.InvalidState, restoreOp, "", "the copies need %s, and the store has room for only about %s: add drives, free space in other buckets, or restore a part with --prefix",
		status.Bytes(needed), status.Bytes(int64(float64(needed)/share)))
}
