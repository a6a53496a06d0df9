package rangestate

import (
	"encoding/binary"
	"slices"

	"github.com/cockroachdb/pebble/v2"

	"cairn/proto/metapb"
	"cairn/storage"
)

// FindChunk returns the reference to the chunk in a version or part of the owner's key, or nil if there is none. A
// garbage row may still refer to the chunk (see Refers). It returns WrongRange if another range is responsible.
//
// The first query for a key may read all its versions and parts. A View from Views remembers the result for later
// queries.
func (v *View) FindChunk(owner storage.Owner, chunk storage.ChunkID) (*metapb.ChunkRef, error) {
	ref, _, err := v.FindHolder(owner, chunk)
	return ref, err
}

// FindHolder is like FindChunk and also returns the version or part that refers to the chunk, in the form of a repair
// row, or nil if there is none.
//
// With a zero chunk ID it returns the version or part that the owner's write created, whatever its chunks are, and an
// empty reference. This requires format 3.
func (v *View) FindHolder(owner storage.Owner, chunk storage.ChunkID) (*metapb.ChunkRef, *metapb.RepairRow, error) {
	r, done := v.frozen()
	defer done()
	if chunk == (storage.ChunkID{}) {
		return v.findWrite(r, owner)
	}
	ref, at, err := v.findChunk(r, owner, chunk)
	if err != nil || ref == nil {
		return nil, nil, err
	}
	holder := &metapb.RepairRow{VersionSeq: at.seq, WriteId: slices.Clone(owner.Write[:])}
	if at.part != 0 {
		holder.VersionSeq, holder.UploadSeq, holder.Part = 0, at.seq, at.part
	}
	return ref, holder, nil
}

func (v *View) findChunk(r pebble.Reader, owner storage.Owner, chunk storage.ChunkID) (ref *metapb.ChunkRef, at place, err error) {
	if !contains(&v.config.bounds, uint64(owner.Bucket), owner.Key) {
		return nil, at, v.wrongRange("rangestate.findChunk", uint64(owner.Bucket), owner.Key)
	}
	look := func(p place, data *metapb.Data) bool {
		if i := findChunk(data.GetChunks(), chunk[:]); i >= 0 {
			ref, at = data.Chunks[i], p
		}
		return ref != nil
	}
	row, err := v.current(r, owner.Bucket, owner.Key)
	if err != nil || look(place{seq: row.GetSeq()}, row.GetData()) {
		return ref, at, err
	}
	id := nameKey{v.group, owner.Bucket, owner.Key}
	if v.names != nil {
		if known := v.names.of(id); known != nil {
			p, named := known.places[chunk]
			if !named && chunk.BirthMS() < known.timeMS-chunkCommitMS {
				return nil, at, nil
			}
			if named {
				if data, err := rowData(r, owner, p); err != nil || look(p, data) {
					return ref, at, err
				}
			}
			return v.learnNames(r, id, owner, chunk) // younger than the remembered rows, or its reference was moved to another row
		}
	}
	rows := 0
	err = keyRows(r, owner, func(p place, _ []byte, data *metapb.Data) bool {
		rows++
		return !look(p, data) && (v.names == nil || rows < namesRows)
	})
	if err != nil || ref != nil || v.names == nil || rows < namesRows {
		return ref, at, err
	}
	return v.learnNames(r, id, owner, chunk)
}

// findWrite implements FindHolder for a zero chunk ID.
func (v *View) findWrite(r pebble.Reader, owner storage.Owner) (*metapb.ChunkRef, *metapb.RepairRow, error) {
	if !contains(&v.config.bounds, uint64(owner.Bucket), owner.Key) {
		return nil, nil, v.wrongRange("rangestate.findWrite", uint64(owner.Bucket), owner.Key)
	}
	row, err := v.current(r, owner.Bucket, owner.Key)
	if err != nil {
		return nil, nil, err
	}
	if row != nil && string(row.WriteId) == string(owner.Write[:]) {
		return &metapb.ChunkRef{}, &metapb.RepairRow{VersionSeq: row.Seq, WriteId: row.WriteId}, nil
	}
	var holder *metapb.RepairRow
	err = keyRows(r, owner, func(p place, write []byte, _ *metapb.Data) bool {
		switch {
		case string(write) != string(owner.Write[:]):
			return true
		case p.part != 0:
			holder = &metapb.RepairRow{UploadSeq: p.seq, Part: p.part, WriteId: write}
		default:
			holder = &metapb.RepairRow{VersionSeq: p.seq, WriteId: write}
		}
		return false
	})
	if err != nil || holder == nil {
		return nil, nil, err
	}
	return &metapb.ChunkRef{}, holder, nil
}

// learnNames reads all rows of a key, remembers the chunks that they name, and returns the reference to the chunk and
// its place.
func (v *View) learnNames(r pebble.Reader, id nameKey, owner storage.Owner, chunk storage.ChunkID) (ref *metapb.ChunkRef, at place, err error) {
	known := &keyNames{timeMS: v.clock.TimeMs, places: map[storage.ChunkID]place{}}
	err = keyRows(r, owner, func(p place, _ []byte, data *metapb.Data) bool {
		eachChunk(data.GetChunks(), func(id storage.ChunkID) { known.places[id] = p })
		if i := findChunk(data.GetChunks(), chunk[:]); i >= 0 {
			ref, at = data.Chunks[i], p
		}
		return true
	})
	if err != nil {
		return nil, at, err
	}
	// The current version is read for each query, and another one may be current by the next query.
	if row, err := v.current(r, owner.Bucket, owner.Key); err != nil {
		return nil, at, err
	} else if row != nil {
		eachChunk(row.GetData().GetChunks(), func(id storage.ChunkID) { known.places[id] = place{seq: row.Seq} })
	}
	v.names.keep(id, known)
	return ref, at, nil
}

// keyRows calls fn with the place, the write ID and the data of each noncurrent or hidden version and each part of the
// owner's key, until fn returns false.
func keyRows(r pebble.Reader, owner storage.Owner, fn func(place, []byte, *metapb.Data) bool) error {
	more := true
	for _, kind := range [...]byte{kindVersion, kindPart, kindHidden} {
		start := appendRow(nil, kind, uint64(owner.Bucket), owner.Key)
		head := len(start)
		err := iterate(r, start, prefixEnd(slices.Clone(start)), func(raw []byte, value func() ([]byte, error)) (bool, error) {
			if len(raw) < head+8 {
				return false, corrupt(raw, errMalformed)
			}
			at := place{seq: binary.BigEndian.Uint64(raw[head:])}
			var write []byte
			var data *metapb.Data
			if kind != kindPart {
				row := &metapb.ObjectRow{}
				if err := decode(raw, value, row); err != nil {
					return false, err
				}
				at.seq, write, data = ^at.seq, row.WriteId, row.Data // the inverse of appendSeqRow
			} else {
				row := &metapb.PartRow{}
				if err := decode(raw, value, row); err != nil {
					return false, err
				}
				at.part, write, data = suffixNumber(raw), row.WriteId, row.Data
			}
			more = fn(at, write, data)
			return more, nil
		})
		if err != nil || !more {
			return err
		}
	}
	return nil
}

// rowData returns the data of a noncurrent or hidden version or a part of the owner's key, or nil if the row is gone.
func rowData(r pebble.Reader, owner storage.Owner, at place) (*metapb.Data, error) {
	if at.part != 0 {
		row := &metapb.PartRow{}
		_, err := getRow(r, appendUploadRow(nil, kindPart, uint64(owner.Bucket), owner.Key, at.seq, at.part), row)
		return row.Data, err
	}
	row, err := numberedRow(r, owner.Bucket, owner.Key, at.seq, kindVersion, kindHidden)
	return row.GetData(), err
}

// numberedRow returns the version with this number from the first of the kinds that has it, or nil.
func numberedRow(r pebble.Reader, bucket storage.BucketID, key storage.Key, seq uint64, kinds ...byte) (*metapb.ObjectRow, error) {
	row := &metapb.ObjectRow{}
	for _, kind := range kinds {
		if ok, err := getRow(r, appendSeqRow(nil, kind, uint64(bucket), key, seq), row); err != nil {
			return nil, err
		} else if ok {
			return row, nil
		}
	}
	return nil, nil
}
