package rangestate

import (
	"encoding/binary"
	"errors"
	"fmt"
	"slices"

	"github.com/cockroachdb/pebble/v2"
	"google.golang.org/protobuf/proto"

	"cairn/proto/metapb"
	"cairn/storage"
	"cairn/storage/base/errs"
	"cairn/storage/topology"
)

// View reads a range's state through a pebble.Reader, which is a snapshot or the store itself. Each method returns data
// from a single point in time, even if the store changes in the meantime: if one Get or one iterator is not sufficient,
// the View takes a snapshot for the call. The results of several calls belong to the same point in time only if the
// reader is a snapshot. With a store, their order matters: if an upload's row is read before its parts, it is not newer
// than they are. The caller may keep and change the returned rows.
//
// Methods that take a bucket check that the requested position is within the range's bounds (WrongRange) and that the
// bucket has a row there (NoSuchBucket). Other errors are described at the methods. In addition, all methods may return
// Corrupt and DriveFailed. A View is not safe for concurrent use.
type View struct {
	r      pebble.Reader
	group  topology.GroupID
	config *config
	clock  metapb.GroupClock
	names  *naming // nil: nothing is remembered
	key    []byte  // buffer
}

// NewView returns a View of the group's range. It returns NotFound if the reader has no such range.
func NewView(r pebble.Reader, group topology.GroupID) (*View, error) {
	v := &View{r: r, group: group, key: make([]byte, 0, 128)}
	if _, err := getRow(r, appendGroup(v.key, group, subClock), &v.clock); err != nil {
		return nil, err
	}
	if err := v.readDescriptor(); err != nil {
		return nil, err
	}
	return v, nil
}

// readDescriptor creates a new config. The clock was read before, so the data that is read from now on is not older
// than the clock's count of changes.
func (v *View) readDescriptor() error {
	desc := &metapb.RangeDescriptor{}
	ok, err := getRow(v.r, appendGroup(v.key[:0], v.group, subDescriptor), desc)
	if err != nil {
		return err
	}
	if !ok {
		return errs.New(errs.NotFound, "rangestate.view", fmt.Sprintf("group %d", v.group), "no range of this group here")
	}
	v.config = &config{count: v.clock.Config, desc: desc, bounds: boundsOf(desc)}
	return nil
}

// TimeMS returns the range time in unix ms.
func (v *View) TimeMS() int64 { return v.clock.TimeMs }

// Seq returns the range's sequence. Every new version, tombstone and upload advances it, so the splitter can tell from
// it how much the range may have grown.
func (v *View) Seq() storage.Seq { return storage.Seq(v.clock.Seq) }

// Descriptor returns the range's descriptor.
func (v *View) Descriptor() *metapb.RangeDescriptor { return proto.CloneOf(v.config.desc) }

// Bounds returns the range's bounds.
func (v *View) Bounds() topology.Bounds {
	b := topology.Bounds{
		Start: topology.Pos{Bucket: storage.BucketID(v.config.bounds.startBucket), Key: storage.Key(v.config.bounds.startKey)},
	}
	if !v.config.bounds.unbounded {
		b.End = topology.Pos{Bucket: storage.BucketID(v.config.bounds.endBucket), Key: storage.Key(v.config.bounds.endKey)}
	}
	return b
}

// Bucket returns the bucket's row in this range. The caller must not change it. It returns WrongRange if no key of the
// bucket can be in the range, and NoSuchBucket if there is no row or the bucket was dropped.
func (v *View) Bucket(id storage.BucketID) (*metapb.BucketRow, error) {
	start, ok := v.config.bounds.bucketStart(uint64(id))
	if !ok {
		return nil, v.wrongRange("rangestate.bucket", uint64(id), "")
	}
	row := v.config.bucket(uint64(id))
	if row == nil {
		row = &metapb.BucketRow{}
		v.key = appendRaw(v.key[:0], kindBucket, uint64(id), start)
		ok, err := getRow(v.r, v.key, row)
		if err != nil {
			return nil, err
		}
		if !ok {
			return nil, errs.New(errs.NoSuchBucket, "rangestate.bucket", "", "")
		}
		v.config.keep(row)
	}
	if row.Dropped {
		return nil, errs.New(errs.NoSuchBucket, "rangestate.bucket", "", "")
	}
	return row, nil
}

// at checks the bounds and the bucket of a key.
func (v *View) at(bucket storage.BucketID, key storage.Key) (*metapb.BucketRow, error) {
	if !contains(&v.config.bounds, uint64(bucket), key) {
		return nil, v.wrongRange("rangestate.read", uint64(bucket), key)
	}
	return v.Bucket(bucket)
}

// Object returns a version of a key, or the current one if version is nil. It returns NoSuchKey or NoSuchVersion if
// there is none. For a delete marker it returns the row together with IsDeleteMarker. The row has its
// replication status.
func (v *View) Object(bucket storage.BucketID, key storage.Key, version *storage.VersionID) (*metapb.ObjectRow, error) {
	b, err := v.at(bucket, key)
	if err != nil {
		return nil, err
	}
	row, err := v.current(v.r, bucket, key)
	if err != nil {
		return nil, err
	}
	if row == nil || version != nil && !isVersion(row, *version) {
		row = nil
		if b.Versioning != metapb.Versioning_VERSIONING_NEVER {
			row, err = v.otherVersion(bucket, key, version)
		}
	}
	switch {
	case err != nil:
		return nil, err
	case row == nil && version == nil:
		return nil, errs.New(errs.NoSuchKey, "rangestate.object", "", "")
	case row == nil:
		return nil, errs.New(errs.NoSuchVersion, "rangestate.object", "", "")
	case b.Replication != nil || row.Sync != nil:
		if err := v.withStatus(b, []byte(key), row); err != nil {
			return nil, err
		}
	}
	if row.DeleteMarker {
		return row, errs.New(errs.IsDeleteMarker, "rangestate.object", "", "")
	}
	return row, nil
}

// frozen returns the view's reader with a state that does not change, and a function to call after use.
func (v *View) frozen() (pebble.Reader, func()) {
	db, ok := v.r.(*pebble.DB)
	if !ok {
		return v.r, func() {}
	}
	s := db.NewSnapshot()
	return s, func() { _ = s.Close() } // fails only if closed twice
}

func (v *View) current(r pebble.Reader, bucket storage.BucketID, key storage.Key) (*metapb.ObjectRow, error) {
	row := &metapb.ObjectRow{}
	v.key = appendRaw(v.key[:0], kindCurrent, uint64(bucket), key)
	ok, err := getRow(r, v.key, row)
	if err != nil || !ok {
		return nil, err
	}
	return row, nil
}

// otherVersion searches for a version that was not in the 'c' row when that was read before. If version is nil, it
// searches for the newest delete marker. Versions move between 'c' and 'v', so it reads both from the same snapshot.
func (v *View) otherVersion(bucket storage.BucketID, key storage.Key, version *storage.VersionID) (*metapb.ObjectRow, error) {
	r, done := v.frozen()
	defer done()
	row, err := v.current(r, bucket, key)
	if err != nil || row != nil && (version == nil || isVersion(row, *version)) {
		return row, err
	}
	if version == nil {
		if row, err = newestBelow(r, uint64(bucket), key, 0); err == nil && row != nil && !row.DeleteMarker {
			err = corrupt(v.key, errors.New("a key without a current version has an object as its newest"))
		}
		return row, err
	}
	if !version.IsNull() {
		return olderVersion(r, uint64(bucket), key, *version)
	}
	v.key = appendRow(v.key[:0], kindNull, uint64(bucket), key)
	seq, err := nullSeq(r, v.key)
	if err != nil || seq == 0 {
		return nil, err
	}
	row = &metapb.ObjectRow{}
	v.key = appendSeqRow(v.key[:0], kindVersion, uint64(bucket), key, seq)
	ok, err := getRow(r, v.key, row)
	if err != nil || !ok || !isVersion(row, *version) {
		return nil, err
	}
	return row, nil
}

// ---- uploads ----

// Upload returns an upload in progress. It returns NoSuchUpload if there is none (any more).
func (v *View) Upload(bucket storage.BucketID, key storage.Key, id storage.UploadID) (*metapb.UploadRow, error) {
	if _, err := v.at(bucket, key); err != nil {
		return nil, err
	}
	row := &metapb.UploadRow{}
	v.key = appendSeqRow(v.key[:0], kindUpload, uint64(bucket), key, uint64(id.Seq))
	ok, err := getRow(v.r, v.key, row)
	if err != nil {
		return nil, err
	}
	if !ok || row.Nonce != id.Nonce {
		return nil, errs.New(errs.NoSuchUpload, "rangestate.upload", "", "")
	}
	return row, nil
}

// Parts returns up to limit parts of an upload in progress with numbers above after, in order and without their data,
// and whether there are more. It returns NoSuchUpload if there is no such upload.
func (v *View) Parts(bucket storage.BucketID, key storage.Key, id storage.UploadID, after, limit int) (rows []*metapb.PartRow, more bool, err error) {
	if _, err := v.Upload(bucket, key, id); err != nil {
		return nil, false, err
	}
	if limit <= 0 || after >= storage.PartNumberMax {
		return nil, false, nil
	}
	start, end := uploadSpan(kindPart, uint64(bucket), key, uint64(id.Seq))
	if after > 0 {
		start = appendUploadRow(nil, kindPart, uint64(bucket), key, uint64(id.Seq), uint32(after)+1)
	}
	err = iterate(v.r, start, end, func(raw []byte, value func() ([]byte, error)) (bool, error) {
		if len(rows) == limit {
			more = true
			return false, nil
		}
		row := &metapb.PartRow{}
		rows = append(rows, row)
		err := decode(raw, value, row)
		row.Data = nil // the data of ten thousand parts would need much memory
		return true, err
	})
	if err != nil {
		return nil, false, err
	}
	return rows, more, nil
}

// Part returns one part by upload sequence and number, as in a repair row. It may belong to an upload in progress or to
// a multipart object. It returns NotFound if the part does not exist.
func (v *View) Part(bucket storage.BucketID, key storage.Key, upload storage.Seq, number int) (*metapb.PartRow, error) {
	if !contains(&v.config.bounds, uint64(bucket), key) {
		return nil, v.wrongRange("rangestate.part", uint64(bucket), key)
	}
	row := &metapb.PartRow{}
	v.key = appendUploadRow(v.key[:0], kindPart, uint64(bucket), key, uint64(upload), uint32(number))
	ok, err := getRow(v.r, v.key, row)
	if err == nil && !ok {
		err = errs.New(errs.NotFound, "rangestate.part", "", "")
	}
	if err != nil {
		return nil, err
	}
	return row, nil
}

// VersionBySeq returns the version of a key with this sequence, as in a repair row, whatever its version ID is. It
// returns NotFound if the version does not exist or is hidden.
func (v *View) VersionBySeq(bucket storage.BucketID, key storage.Key, seq storage.Seq) (*metapb.ObjectRow, error) {
	return v.bySeq(bucket, key, seq, kindVersion)
}

// StoredVersion is like VersionBySeq, but also finds a hidden version. It is for work on stored data, and must not
// serve S3 requests or other sites.
func (v *View) StoredVersion(bucket storage.BucketID, key storage.Key, seq storage.Seq) (*metapb.ObjectRow, error) {
	return v.bySeq(bucket, key, seq, kindVersion, kindHidden)
}

func (v *View) bySeq(bucket storage.BucketID, key storage.Key, seq storage.Seq, kinds ...byte) (*metapb.ObjectRow, error) {
	if !contains(&v.config.bounds, uint64(bucket), key) {
		return nil, v.wrongRange("rangestate.version", uint64(bucket), key)
	}
	r, done := v.frozen()
	defer done()
	row, err := v.current(r, bucket, key)
	if err != nil || row != nil && row.Seq == uint64(seq) {
		return row, err
	}
	if row, err = numberedRow(r, bucket, key, uint64(seq), kinds...); err == nil && row == nil {
		err = errs.New(errs.NotFound, "rangestate.version", "", "")
	}
	return row, err
}

// Completed returns the row that a completed upload left. It returns NoSuchUpload if there is none, or if it has
// expired.
func (v *View) Completed(bucket storage.BucketID, key storage.Key, id storage.UploadID) (*metapb.CompletedUploadRow, error) {
	if _, err := v.at(bucket, key); err != nil {
		return nil, err
	}
	row := &metapb.CompletedUploadRow{}
	v.key = appendSeqRow(v.key[:0], kindCompleted, uint64(bucket), key, uint64(id.Seq))
	ok, err := getRow(v.r, v.key, row)
	if err != nil {
		return nil, err
	}
	if !ok || row.Nonce != id.Nonce || expired(row.CompletedMs, completedMS, v.clock.TimeMs) {
		return nil, errs.New(errs.NoSuchUpload, "rangestate.completed", "", "")
	}
	return row, nil
}

// ---- background work ----

// GarbageItem is a garbage row and its ID.
type GarbageItem struct {
	Seq storage.Seq
	N   uint32
	Row *metapb.GarbageRow
}

// Garbage returns up to limit garbage rows with IDs after (seq, n), oldest first. The zero ID starts at the first row.
func (v *View) Garbage(seq storage.Seq, n uint32, limit int) (out []GarbageItem, err error) {
	end := prefixEnd(appendGroup(nil, v.group, subGarbage))
	err = iterate(v.r, append(appendGarbage(nil, v.group, uint64(seq), n), 0), end, func(raw []byte, value func() ([]byte, error)) (bool, error) {
		if len(out) >= limit {
			return false, nil
		}
		if len(raw) != groupHeadLen+12 {
			return false, corrupt(raw, errMalformed)
		}
		row := &metapb.GarbageRow{}
		out = append(out, GarbageItem{Seq: storage.Seq(binary.BigEndian.Uint64(raw[groupHeadLen:])), N: suffixNumber(raw), Row: row})
		return true, decode(raw, value, row)
	})
	if err != nil {
		return nil, err
	}
	return out, nil
}

// DoomedItem is a doomed row and its position.
type DoomedItem struct {
	Bucket storage.BucketID
	Key    storage.Key
	Seq    storage.Seq
	Row    *metapb.DoomedRow
}

// ID returns the ID of the row for ExpandDoomed.
func (d *DoomedItem) ID() *metapb.DoomedID {
	return &metapb.DoomedID{Bucket: uint64(d.Bucket), Key: []byte(d.Key), Seq: uint64(d.Seq)}
}

// Doomed returns up to limit doomed rows after the row after, or from the first one if after is nil, sorted by key.
func (v *View) Doomed(after *metapb.DoomedID, limit int) (out []DoomedItem, err error) {
	err = v.scanSeqRows(kindDoomed, after.GetBucket(), after.GetKey(), after.GetSeq(), limit, func(bucket storage.BucketID, key storage.Key, seq storage.Seq) decoder {
		row := &metapb.DoomedRow{}
		out = append(out, DoomedItem{bucket, key, seq, row})
		return row
	})
	if err != nil {
		return nil, err
	}
	return out, nil
}

// RepairItem is a repair row and its position.
type RepairItem struct {
	Bucket storage.BucketID
	Key    storage.Key
	Seq    storage.Seq
	Row    *metapb.RepairRow
}

// ID returns the ID of the row for DropRepair.
func (i *RepairItem) ID() *metapb.RepairID {
	return &metapb.RepairID{Bucket: uint64(i.Bucket), Key: []byte(i.Key), Seq: uint64(i.Seq)}
}

// Repairs returns up to limit repair rows after the row after, or from the first one if after is nil, sorted by key.
func (v *View) Repairs(after *metapb.RepairID, limit int) (out []RepairItem, err error) {
	err = v.scanSeqRows(kindRepair, after.GetBucket(), after.GetKey(), after.GetSeq(), limit, func(bucket storage.BucketID, key storage.Key, seq storage.Seq) decoder {
		row := &metapb.RepairRow{}
		out = append(out, RepairItem{bucket, key, seq, row})
		return row
	})
	if err != nil {
		return nil, err
	}
	return out, nil
}

// scanSeqRows reads rows of a kind with a sequence suffix after (bucket, key, seq). add returns the message into which
// a row is decoded.
func (v *View) scanSeqRows(kind byte, bucket uint64, key []byte, seq uint64, limit int, add func(storage.BucketID, storage.Key, storage.Seq) decoder) error {
	span := v.config.bounds.span(kind)
	if bucket != 0 || len(key) != 0 || seq != 0 {
		after := append(appendSeqRow(nil, kind, bucket, key, seq), 0)
		if string(after) > string(span.Start) {
			span.Start = after
		}
	}
	n := 0
	return iterate(v.r, span.Start, span.End, func(raw []byte, value func() ([]byte, error)) (bool, error) {
		if n >= limit {
			return false, nil
		}
		n++
		b, key, suffix, ok := cutRow(raw, nil)
		if !ok || len(suffix) != 8 {
			return false, corrupt(raw, errMalformed)
		}
		return true, decode(raw, value, add(storage.BucketID(b), storage.Key(key), storage.Seq(binary.BigEndian.Uint64(suffix))))
	})
}

// Counter contains the counters of a bucket and storage class in this range. Objects counts current versions, Versions
// counts noncurrent ones without delete markers, and Bytes is the size of all versions. After a split the values of a
// range may be negative: only sums over all ranges are meaningful.
type Counter struct {
	Bucket storage.BucketID
	Class  storage.StorageClass
	Row    *metapb.CounterRow
}

// Counters returns all counters of the range, sorted by bucket and class. Counters with only zeros are omitted.
func (v *View) Counters() (out []Counter, err error) {
	start := appendGroup(nil, v.group, subCounter)
	return v.counters(start, prefixEnd(slices.Clone(start)))
}

// counters returns the counters whose rows are in [start, end).
func (v *View) counters(start, end []byte) (out []Counter, err error) {
	err = iterate(v.r, start, end, func(raw []byte, value func() ([]byte, error)) (bool, error) {
		if len(raw) < groupHeadLen+8 {
			return false, corrupt(raw, errMalformed)
		}
		row := &metapb.CounterRow{}
		out = append(out, Counter{storage.BucketID(binary.BigEndian.Uint64(raw[groupHeadLen:])), storage.StorageClass(raw[groupHeadLen+8:]), row})
		return true, decode(raw, value, row)
	})
	if err != nil {
		return nil, err
	}
	return out, nil
}

// Refers reports whether any row of the owner's key or any garbage row of the group refers to the chunk, in which case
// it is not an orphan. The errors are those of FindChunk.
//
// The cost is that of FindChunk. If that finds nothing, the garbage rows of the group are read too; a View from Views
// reads only those that were added since the last query. If the owner has no bucket, only garbage rows of all keys are
// searched.
func (v *View) Refers(owner storage.Owner, chunk storage.ChunkID) (found bool, err error) {
	r, done := v.frozen() // a chunk that moves from row to row, or to garbage, must not be missed in both
	defer done()
	if owner.Bucket != 0 {
		if ref, _, err := v.findChunk(r, owner, chunk); err != nil || ref != nil {
			return err == nil, err
		}
	}
	return v.garbageNames(r, chunk)
}
