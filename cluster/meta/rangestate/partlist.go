package rangestate

import (
	"cairn/proto/metapb"
	"cairn/storage"
	"cairn/storage/base/errs"
	"cairn/storage/topology"
)

// isPartList reports whether a PutPart brings the storage.PartList of a completed upload.
func isPartList(cmd *metapb.RangeCommand, row *metapb.PartRow) bool {
	return row.GetNumber() == storage.PartListNumber && cmd.Version >= uint32(topology.Format7)
}

// putPartList adds the row of a part list to a completed upload. No counter includes it. It needs the manifest: a doomed
// row deletes that in the same step as its last part row, so the list is always freed with the version.
func (m *Machine) putPartList(op *metapb.PutPartOp) (*metapb.RangeResult, error) {
	row := op.Row
	completed, err := m.get(appendUploadRow(nil, kindManifest, op.Bucket, op.Key, op.UploadSeq, 0), &metapb.ManifestRow{})
	if err != nil {
		return nil, err
	}
	var old metapb.PartRow
	key := appendUploadRow(nil, kindPart, op.Bucket, op.Key, op.UploadSeq, row.Number)
	exists, err := m.get(key, &old)
	if err != nil {
		return nil, err
	}
	chunks := row.GetData().GetChunks()
	switch {
	case len(chunks) == 0:
		return refuse(errs.InvalidArgument, "a part list must be in chunks"), nil
	case exists && findChunk(old.GetData().GetChunks(), chunks[0].Id) >= 0:
		return refuse(errs.InvalidRequest, sameWrite), nil
	case exists || !completed:
		res := refuse(errs.NoSuchUpload, "")
		return res, m.refund(res, op.Bucket, op.Key, row.WriteId, chunks, "")
	}
	row.Format, row.ModifiedMs, row.Data.Generation = 1, m.now(), 1
	if err := m.put(key, row); err != nil {
		return nil, err
	}
	repair := &metapb.RepairRow{UploadSeq: op.UploadSeq, Part: row.Number, WriteId: row.WriteId}
	return &metapb.RangeResult{Ok: true}, m.repair(op.Bucket, op.Key, repair, chunks)
}
