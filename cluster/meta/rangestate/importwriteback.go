package rangestate

import (
	"cairn/proto/metapb"
	"cairn/storage"
	"cairn/storage/base/errs"
)

// WrittenBack returns the latest copy of a version in the store that its bucket imports now, or nil.
func WrittenBack(now *metapb.BucketImport, row *metapb.ObjectRow) *metapb.WriteBackCopy {
	if c := row.GetSync().GetWrittenBack(); c.GetStore() == now.GetStore() {
		return c
	}
	return nil
}

// recordWriteBack records a step of the write-back of a version, which is nil if it was removed meanwhile.
func (m *Machine) recordWriteBack(b *metapb.BucketRow, op *metapb.AmendImportOp, have *metapb.ObjectRow, isCurrent bool) (*metapb.RangeResult, error) {
	step, id := op.WriteBack, op.WriteBack.GetCopy().GetVersionId()
	if step.ImportId != b.Import.Id {
		return refuse(errs.InvalidState, "the import of the bucket has ended"), nil
	}
	row, err := m.importRow(b.Id, op.Key)
	if err != nil {
		return nil, err
	}
	hasID := id != "" && storage.ValidForeignID(id) // a store may also create a version without returning its ID
	if step.Start {
		row.UnconfirmedWrites++
	} else if row.UnconfirmedWrites > 0 && (step.Copy == nil || hasID) {
		row.UnconfirmedWrites--
	}
	if hasID {
		alias, err := aliasOf(m.b, b.Id, op.Key, id)
		if err == nil && alias == nil {
			err = m.putAlias(b.Id, op.Key, id, nil)
		}
		if err != nil {
			return nil, err
		}
	}
	if step.Copy != nil && have != nil && !have.DeleteMarker {
		syncOf(have).WrittenBack = step.Copy
		if err := m.store(b.Id, op.Key, have, isCurrent); err != nil {
			return nil, err
		}
	}
	return &metapb.RangeResult{Ok: true}, m.putImportRow(b.Id, op.Key, row)
}

// wouldBeRecorded reports whether an entry would have an alias if cairn had written it.
func (in *keyImport) wouldBeRecorded(e *metapb.ImportEntry) bool {
	from := in.bucket.Import.RecordedMs
	return from != 0 && e.AtMs >= from+writeBackSkewMS && !e.Row.NullVersion && in.row.UnconfirmedWrites == 0
}
