package rangestate

import (
	"bytes"
	"encoding/binary"

	"cairn/proto/metapb"
	"cairn/storage"
)

// checkOffsite is checkData for the data of a rewrite that is in a repository. checkRewrite compares its length.
func checkOffsite(d *metapb.Data) string {
	if len(d.Inline) > 0 || len(d.Chunks) > 0 || len(d.Offsite) > storage.ObjectChunksMax || !d.WellSealed() {
		return "malformed off-site data"
	}
	for _, c := range d.Offsite {
		var length uint64
		for _, e := range c.GetExtents() {
			length += uint64(e.GetLength())
		}
		complete := length == c.GetLength() || len(c.GetExtents()) == 0
		if !c.IsOffsite() || c.Repository != d.Repository() || len(c.Id) != idLen || !complete || !c.WellCompressed() {
			return "malformed off-site data"
		}
	}
	return ""
}

// ConcernsOnlyThisStore reports whether a raw key belongs to a row that is useless on other drives and at a later time. An
// off-site backup omits these rows.
func ConcernsOnlyThisStore(key []byte) bool {
	return key[0] == kindOutcome || key[0] == kindRepair || isGroupRow(key, subGarbage) || isGroupRow(key, subSweep)
}

func isGroupRow(key []byte, sub byte) bool {
	return key[0] == kindGroup && len(key) >= groupHeadLen && key[groupHeadLen-1] == sub
}

// ReleasedBy returns the sequence of a raw garbage row, and its GarbageRow.repository. That is 0 for all other rows.
func ReleasedBy(key, value []byte) (seq storage.Seq, repository uint64) {
	var row metapb.GarbageRow
	if !isGroupRow(key, subGarbage) || len(key) < groupHeadLen+8 || row.UnmarshalVT(value) != nil {
		return 0, 0
	}
	return storage.Seq(binary.BigEndian.Uint64(key[groupHeadLen:])), row.Repository
}

// CanHaveData reports whether a raw key belongs to a version or part.
func CanHaveData(key []byte) bool {
	return key[0] == kindCurrent || key[0] == kindVersion || key[0] == kindHidden || key[0] == kindPart
}

// SizeOfDataRow returns the bytes of a version or part without decoding it, and 0 for other rows.
func SizeOfDataRow(key, value []byte) uint64 {
	if !CanHaveData(key) {
		return 0
	}
	field := 8 // ObjectRow.size
	if key[0] == kindPart {
		field = 5 // PartRow.size
	}
	size, _ := varintField(value, field)
	return size
}

// DataRow is a version or part, decoded from a raw row.
type DataRow struct {
	Owner storage.Owner
	Data  *metapb.Data // may be nil; changes of its fields change the row

	raw    []byte
	object *metapb.ObjectRow // nil in a part
	row    encoder
}

// DecodeDataRow decodes a row that CanHaveData. The result keeps key. Error: Corrupt.
func DecodeDataRow(key, value []byte) (*DataRow, error) {
	if len(key) < headLen {
		return nil, corrupt(key, errMalformed)
	}
	name := key[headLen:]
	if !rawKind(key[0]) {
		var ok bool
		if _, name, _, ok = cutRow(key, nil); !ok {
			return nil, corrupt(key, errMalformed)
		}
	}
	r := &DataRow{raw: key, Owner: storage.Owner{Bucket: storage.BucketID(binary.BigEndian.Uint64(key[1:])), Key: storage.Key(name)}}
	var err error
	if key[0] == kindPart {
		part := &metapb.PartRow{}
		err = part.UnmarshalVT(value)
		r.Data, r.row = part.Data, part
		copy(r.Owner.Write[:], part.WriteId)
	} else {
		r.object = &metapb.ObjectRow{}
		err = r.object.UnmarshalVT(value)
		r.Data, r.row = r.object.Data, r.object
		copy(r.Owner.Write[:], r.object.WriteId)
	}
	if err != nil {
		return nil, corrupt(key, err)
	}
	return r, nil
}

// Version returns the row of a version or delete marker, or nil for a part.
func (r *DataRow) Version() *metapb.ObjectRow { return r.object }

// RawKeys returns the raw keys that the row has or may have had, its own first: a version moves when it becomes
// noncurrent or hidden, and back.
func (r *DataRow) RawKeys() [][]byte {
	keys := [][]byte{r.raw}
	if r.object == nil {
		return keys
	}
	bucket := uint64(r.Owner.Bucket)
	for _, key := range [][]byte{
		appendRaw(nil, kindCurrent, bucket, r.Owner.Key),
		appendSeqRow(nil, kindVersion, bucket, r.Owner.Key, r.object.Seq),
		appendSeqRow(nil, kindHidden, bucket, r.Owner.Key, r.object.Seq),
	} {
		if !bytes.Equal(key, r.raw) {
			keys = append(keys, key)
		}
	}
	return keys
}

// EncodeOffsite returns the row for a store in which all data is off-site. Data must have no Chunks.
func (r *DataRow) EncodeOffsite() ([]byte, error) {
	if f := r.Data.GetPartsFootprint(); f != nil {
		r.Data.PartsFootprint = &metapb.Footprint{OffsiteBytes: f.OffsiteBytes + f.SmallBytes + f.LargeBytes}
	}
	value := make([]byte, r.row.SizeVT())
	_, err := r.row.MarshalToSizedBufferVT(value)
	return value, err
}

// OffsiteCounters is EncodeOffsite for a row without data: it changes counters, and returns other rows as they are.
func OffsiteCounters(key, value []byte) ([]byte, error) {
	if !isGroupRow(key, subCounter) {
		return value, nil
	}
	var c metapb.CounterRow
	if err := c.UnmarshalVT(value); err != nil {
		return nil, corrupt(key, err)
	}
	c.OffsiteBytes += c.SmallBytes + c.LargeBytes
	c.ShardBytes, c.SmallBytes, c.LargeBytes = 0, 0, 0
	return c.MarshalVT()
}
