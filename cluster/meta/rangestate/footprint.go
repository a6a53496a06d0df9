package rangestate

import (
	"bytes"

	"cairn/proto/metapb"
	"cairn/storage"
	"cairn/storage/topology"
)

// The counters of a class contain the footprint of exactly those versions that have Data.measured. So the footprint
// must depend on nothing but the version's row, and its calculation must never change. The format of a command decides
// only whether a version becomes measured: a command of an earlier format may follow one of format 6.

// smallChunkBytes is storage.ReplicateBelow as of format 6.
const smallChunkBytes = 128 << 10

// initData prepares the data that a command has brought for a version. finishComplete measures multipart data.
func (m *Machine) initData(d *metapb.Data) {
	d.Generation, d.Measured, d.PartsFootprint = 1, m.format >= topology.Format6 && d.UploadSeq == 0, nil
}

// addChunks adds chunks to a footprint, or subtracts them if sign is -1.
func addChunks(f *metapb.Footprint, chunks []*metapb.ChunkRef, sign int64) {
	for _, c := range chunks {
		if c.IsOffsite() {
			f.OffsiteBytes += sign * int64(c.UncompressedBytes())
			continue
		}
		scheme, stripe, length := storage.Scheme{K: uint8(c.K), M: uint8(c.M)}, int64(c.StripeBytes), int64(c.Length)
		if scheme.K == 0 || stripe == 0 {
			continue // the row is damaged, which verification reports
		}
		perDrive := length/stripe*int64(scheme.ShardLen(int(stripe))) + int64(scheme.ShardLen(int(length%stripe)))
		f.ShardBytes += sign * perDrive * int64(scheme.Shards())
		if uncompressed := int64(c.UncompressedBytes()); uncompressed < smallChunkBytes {
			f.SmallBytes += sign * uncompressed
		} else {
			f.LargeBytes += sign * uncompressed
		}
	}
}

// countFootprint adds a version's footprint to the counters of its class, or subtracts it if sign is -1.
func countFootprint(c *metapb.CounterRow, row *metapb.ObjectRow, sign int64) {
	if !row.GetData().GetMeasured() {
		return
	}
	f := row.Data.PartsFootprint
	if f == nil {
		f = &metapb.Footprint{}
		addChunks(f, row.Data.Refs(), 1)
	}
	c.MeasuredBytes += sign * int64(row.Size)
	c.ShardBytes += sign * f.ShardBytes
	c.SmallBytes += sign * f.SmallBytes
	c.LargeBytes += sign * f.LargeBytes
	c.OffsiteBytes += sign * f.OffsiteBytes
}

// changeFootprint calls change, which may change a version's data but not its class, and updates the counters.
func (m *Machine) changeFootprint(bucket uint64, row *metapb.ObjectRow, change func()) error {
	c, err := m.count(bucket, row.GetAttributes().GetStorageClass())
	if err != nil {
		return err
	}
	countFootprint(c, row, -1)
	change()
	countFootprint(c, row, 1)
	return nil
}

// measureVersion makes a version measured if the format allows it. The caller must store the row.
func (m *Machine) measureVersion(bucket uint64, key []byte, row *metapb.ObjectRow) (err error) {
	if row.Data.Measured || m.format < topology.Format6 {
		return nil
	}
	var parts *metapb.Footprint
	if row.Data.UploadSeq != 0 {
		if parts, err = m.measureParts(bucket, key, row); parts == nil || err != nil {
			return err
		}
	}
	return m.changeFootprint(bucket, row, func() { row.Data.Measured, row.Data.PartsFootprint = true, parts })
}

// measureParts returns the footprint of a version's parts, at most 10,000, and names the version in its manifest. It
// returns nil if the manifest is lost.
func (m *Machine) measureParts(bucket uint64, key []byte, row *metapb.ObjectRow) (*metapb.Footprint, error) {
	upload := row.Data.UploadSeq
	var page metapb.ManifestRow
	pageKey := appendUploadRow(nil, kindManifest, bucket, key, upload, 0)
	if ok, err := m.get(pageKey, &page); !ok || err != nil {
		return nil, err
	}
	sum, listed := &metapb.Footprint{}, manifest{r: m.b, bucket: bucket, key: key, upload: upload}
	start, end := uploadSpan(kindPart, bucket, key, upload)
	err := m.iterate(start, end, func(raw []byte, value func() ([]byte, error)) (bool, error) {
		if ok, _, err := listed.lists(suffixNumber(raw)); !ok || err != nil {
			return true, err
		}
		var part metapb.PartRow
		err := decode(raw, value, &part)
		addChunks(sum, part.GetData().Refs(), 1)
		return true, err
	})
	if err != nil {
		return nil, err
	}
	page.MeasuredSeq = row.Seq
	return sum, m.put(pageKey, &page)
}

// measureCompleted measures the stored version that an upload has just become.
func (m *Machine) measureCompleted(bucket uint64, key []byte, upload, seq uint64) error {
	if m.format < topology.Format6 {
		return nil
	}
	rowKey, row, err := m.versionOfUpload(bucket, key, upload, seq)
	if row == nil || err != nil {
		return err
	}
	if err := m.measureVersion(bucket, key, row); err != nil {
		return err
	}
	return m.put(rowKey, row)
}

// recountPart updates the footprint of the version whose part op has rewritten. old are the part's previous chunks, and
// seq is ManifestRow.measured_seq.
func (m *Machine) recountPart(op *metapb.RewriteDataOp, old []*metapb.ChunkRef, seq uint64) error {
	if seq == 0 {
		return nil
	}
	listed := manifest{r: m.b, bucket: op.Bucket, key: op.Key, upload: op.UploadSeq}
	if ok, _, err := listed.lists(op.Part); !ok || err != nil {
		return err
	}
	rowKey, row, err := m.versionOfUpload(op.Bucket, op.Key, op.UploadSeq, seq)
	sum := row.GetData().GetPartsFootprint()
	if sum == nil || err != nil {
		return err
	}
	err = m.changeFootprint(op.Bucket, row, func() {
		addChunks(sum, old, -1)
		addChunks(sum, op.Data.Refs(), 1)
	})
	if err != nil {
		return err
	}
	return m.put(rowKey, row)
}

// versionOfUpload returns the version that consists of an upload's parts, and its raw key, or nil if it is gone. It
// reads the key's other versions only if that one no longer has the number seq, as after a restore from history.
func (m *Machine) versionOfUpload(bucket uint64, key []byte, upload, seq uint64) (rowKey []byte, row *metapb.ObjectRow, err error) {
	for _, rowKey := range [...][]byte{
		appendRaw(nil, kindCurrent, bucket, key),
		appendSeqRow(nil, kindVersion, bucket, key, seq),
		appendSeqRow(nil, kindHidden, bucket, key, seq),
	} {
		row := &metapb.ObjectRow{}
		if _, err := m.get(rowKey, row); err != nil || row.GetData().GetUploadSeq() == upload {
			return rowKey, row, err
		}
	}
	for _, kind := range [...]byte{kindVersion, kindHidden} {
		start, end := keySpan(kind, bucket, key)
		err = m.iterate(start, end, func(raw []byte, value func() ([]byte, error)) (bool, error) {
			other := &metapb.ObjectRow{}
			err := decode(raw, value, other)
			if other.GetData().GetUploadSeq() == upload {
				rowKey, row = bytes.Clone(raw), other
			}
			return row == nil, err
		})
		if row != nil || err != nil {
			break
		}
	}
	return rowKey, row, err
}
