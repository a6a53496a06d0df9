package rangestate

import (
	"cairn/proto/metapb"
	"cairn/storage"
	"cairn/storage/base/errs"
	"cairn/storage/topology"
)

// protectOwnData returns a refusal if a row of the old store, with the number seq, would hide or destroy data that has
// not come from there. Otherwise, it returns nil.
func (in *keyImport) protectOwnData(row *metapb.ObjectRow, seq uint64) (*metapb.RangeResult, error) {
	if in.format < topology.Format5 {
		return nil, nil
	}
	b := in.bucket
	isOwn := func(have *metapb.ObjectRow) bool {
		return have != nil && !have.DeleteMarker && !FromOldStore(b.Import, have)
	}
	if row.DeleteMarker { // nothing shows whether a client or a lifecycle rule has made it, or for which version
		if current, err := in.current(b.Id, in.name); err != nil {
			return nil, err
		} else if isOwn(current) && current.Seq <= seq {
			return refuse(errs.Conflict, "this delete marker would hide an object that was written in cairn: delete the key in cairn too, or write it again"), nil
		}
	}
	if !row.NullVersion || in.allowLoss {
		return nil, nil
	}
	null, _, err := in.findVersion(b.Id, in.name, storage.VersionID{})
	if err != nil || !isOwn(null) {
		return nil, err
	}
	// Where both stores have served the key, the later write replaces the earlier one, as it would in one store.
	rewritten := b.Versioning == metapb.Versioning_VERSIONING_NEVER && in.row.WrittenMs != 0
	if rewritten || in.writtenDuringImport(null) || WrittenBack(b.Import, null) != nil {
		return nil, nil
	}
	return refuse(errs.Conflict, "it would replace an object that cairn had before the import: copy that to another key, and finish with --allow-loss"), nil
}
