package rangestate

import (
	"encoding/binary"
	"errors"
	"slices"

	"github.com/cockroachdb/pebble/v2"

	"cairn/cluster/meta/rangestate/notification"
	"cairn/proto/metapb"
	"cairn/storage"
	"cairn/storage/base/errs"
)

// ---- garbage, doom and repair ----

// garbage writes a garbage row for the chunks, if there are any. The class is empty if it is not known.
func (m *Machine) garbage(bucket uint64, key, pin []byte, chunks []*metapb.ChunkRef, class string) error {
	if len(chunks) == 0 {
		return nil
	}
	return m.putGarbage(&metapb.GarbageRow{Bucket: bucket, Key: key, PinWrite: pin, Chunks: chunks, StorageClass: class})
}

// putGarbage completes and writes a garbage row, unless it has no chunks.
func (m *Machine) putGarbage(row *metapb.GarbageRow) error {
	if len(row.Chunks) == 0 {
		return nil
	}
	row.Format, row.AtMs = 1, m.now()
	m.key = appendGarbage(m.key[:0], m.group, m.nextSeq(), 0)
	return m.put(m.key, row)
}

// refund completes a final rejection: the chunks that the command brought become garbage.
func (m *Machine) refund(res *metapb.RangeResult, bucket uint64, key, write []byte, chunks []*metapb.ChunkRef, class string) error {
	res.Freed = len(chunks) > 0
	return m.garbage(bucket, key, write, chunks, class)
}

// doom writes a doomed row for an upload. There may be an older one for the parts that its manifest does not list. The
// order in which they are expanded does not matter: the second one finds fewer parts.
func (m *Machine) doom(bucket uint64, key []byte, upload uint64, pin []byte, keepManifest bool) error {
	m.key = appendSeqRow(m.key[:0], kindDoomed, bucket, key, m.nextSeq())
	return m.put(m.key, &metapb.DoomedRow{Format: 1, UploadSeq: upload, PinWrite: pin, KeepManifestParts: keepManifest})
}

// repair adds a write to the repair queue if shards of its chunks are missing.
func (m *Machine) repair(bucket uint64, key []byte, row *metapb.RepairRow, chunks []*metapb.ChunkRef) error {
	n := lost(chunks)
	if n == 0 {
		return nil
	}
	row.Format, row.AtMs, row.Lost = 1, m.now(), uint32(n)
	m.key = appendSeqRow(m.key[:0], kindRepair, bucket, key, m.nextSeq())
	return m.put(m.key, row)
}

// free releases the data of a version that no row contains any more.
func (m *Machine) free(bucket uint64, key []byte, row *metapb.ObjectRow) error {
	if up := row.GetData().GetUploadSeq(); up != 0 {
		return m.doom(bucket, key, up, row.WriteId, false)
	}
	return m.garbage(bucket, key, row.WriteId, row.GetData().GetChunks(), className(row.GetAttributes().GetStorageClass()))
}

// ---- versions of a key ----

func (m *Machine) current(bucket uint64, key []byte) (*metapb.ObjectRow, error) {
	m.key = appendRaw(m.key[:0], kindCurrent, bucket, key)
	if absent, err := m.afterTail(m.key); absent || err != nil {
		return nil, err
	}
	row := &metapb.ObjectRow{}
	ok, err := m.getRising(m.seekers.current, &m.probes.current, m.key, row)
	if err != nil || !ok {
		return nil, err
	}
	return row, nil
}

// version returns the row with this sequence in 'v', or nil.
func (m *Machine) version(bucket uint64, key []byte, seq uint64) (*metapb.ObjectRow, error) {
	row := &metapb.ObjectRow{}
	m.key = appendSeqRow(m.key[:0], kindVersion, bucket, key, seq)
	ok, err := m.get(m.key, row)
	if err != nil || !ok {
		return nil, err
	}
	return row, nil
}

// nullSeq returns the sequence of the null version in 'v', or 0 if it is not there.
func nullSeq(r pebble.Reader, rawKey []byte) (uint64, error) {
	v, closer, err := r.Get(rawKey)
	if errors.Is(err, pebble.ErrNotFound) {
		return 0, nil
	}
	if err != nil {
		return 0, errs.Wrap(errs.DriveFailed, "rangestate.read", "", err)
	}
	defer closer.Close()
	if len(v) != 8 {
		return 0, corrupt(rawKey, errors.New("a sequence has 8 bytes"))
	}
	return binary.BigEndian.Uint64(v), nil
}

// nullVersion returns the null version in 'v', or nil.
func (m *Machine) nullVersion(bucket uint64, key []byte) (*metapb.ObjectRow, error) {
	m.key = appendRow(m.key[:0], kindNull, bucket, key)
	seq, err := nullSeq(m.b, m.key)
	if err != nil || seq == 0 {
		return nil, err
	}
	row, err := m.version(bucket, key, seq)
	if err == nil && row == nil {
		err = corrupt(m.key, errors.New("the null version is not there"))
	}
	return row, err
}

// newestBelow returns the newest row in 'v' with a sequence below seq, or nil. Starting at seq avoids reading the
// tombstones of newer versions that were removed before.
func newestBelow[K bytestring](r pebble.Reader, bucket uint64, key K, seq uint64) (row *metapb.ObjectRow, err error) {
	end := appendRow(nil, kindVersion, bucket, key)
	start := binary.BigEndian.AppendUint64(append(make([]byte, 0, len(end)+8), end...), ^(seq - 1))
	end[len(end)-1]++ // above escEnd, and so above every suffix
	err = iterate(r, start, end, func(raw []byte, value func() ([]byte, error)) (bool, error) {
		row = &metapb.ObjectRow{}
		return false, decode(raw, value, row)
	})
	return row, err
}

func decode(raw []byte, value func() ([]byte, error), row decoder) error {
	v, err := value()
	if err != nil {
		return errs.Wrap(errs.DriveFailed, "rangestate.read", "", err)
	}
	if err := row.UnmarshalVT(v); err != nil {
		return corrupt(raw, err)
	}
	return nil
}

// heads contains the existing rows that a new newest version of a key affects.
type heads struct {
	cur  *metapb.ObjectRow // the current version, or nil
	null *metapb.ObjectRow // on a suspended bucket: the null version if it is in 'v', or nil
}

func (m *Machine) heads(b *metapb.BucketRow, bucket uint64, key []byte) (heads, error) {
	cur, err := m.current(bucket, key)
	if err != nil {
		return heads{}, err
	}
	return m.headsWith(b, bucket, key, cur)
}

// headsWith is heads for a caller that has read the current version.
func (m *Machine) headsWith(b *metapb.BucketRow, bucket uint64, key []byte, cur *metapb.ObjectRow) (h heads, err error) {
	h.cur = cur
	if b.Versioning == metapb.Versioning_VERSIONING_SUSPENDED && !h.cur.GetNullVersion() {
		h.null, err = m.nullVersion(bucket, key)
	}
	return h, err
}

// replaced returns the version that a new newest version deletes, or nil.
func (h *heads) replaced(b *metapb.BucketRow) *metapb.ObjectRow {
	switch b.Versioning {
	case metapb.Versioning_VERSIONING_NEVER:
		return h.cur
	case metapb.Versioning_VERSIONING_SUSPENDED:
		if h.cur.GetNullVersion() {
			return h.cur
		}
		return h.null
	}
	return nil
}

// supersede prepares a key for a new newest version: the replaced version is removed, and the others become noncurrent.
// The caller must overwrite or delete the 'c' row.
func (m *Machine) supersede(b *metapb.BucketRow, bucket uint64, key []byte, h heads) error {
	gone := h.replaced(b)
	if gone != nil {
		if err := m.remove(bucket, key, gone, gone == h.cur); err != nil {
			return err
		}
	}
	switch {
	case b.Versioning == metapb.Versioning_VERSIONING_NEVER || h.cur != nil && gone == h.cur:
		return nil
	case h.cur != nil:
		return m.retire(bucket, key, h.cur)
	}
	// No current version: the newest may be a delete marker, which is noncurrent from now on.
	newest, err := newestBelow(m.b, bucket, key, 0)
	if err != nil || newest == nil || newest.NoncurrentMs != 0 {
		return err
	}
	newest.NoncurrentMs = m.since()
	m.key = appendSeqRow(m.key[:0], kindVersion, bucket, key, newest.Seq)
	return m.put(m.key, newest)
}

// since returns the time for noncurrent_ms and class_since_ms. It is never 0, because 0 means that the time is not set.
func (m *Machine) since() int64 { return max(m.now(), 1) }

// retire moves the current version to 'v', but does not delete its 'c' row.
func (m *Machine) retire(bucket uint64, key []byte, cur *metapb.ObjectRow) error {
	c, err := m.count(bucket, cur.GetAttributes().GetStorageClass())
	if err != nil {
		return err
	}
	if err := m.releaseOutcome(bucket, key, cur); err != nil {
		return err
	}
	c.Objects--
	c.Versions++
	cur.NoncurrentMs = m.since()
	m.key = appendSeqRow(m.key[:0], kindVersion, bucket, key, cur.Seq)
	if err := m.put(m.key, cur); err != nil || !cur.NullVersion {
		return err
	}
	return m.putNull(bucket, key, cur.Seq)
}

func (m *Machine) putNull(bucket uint64, key []byte, seq uint64) error {
	var v [8]byte
	binary.BigEndian.PutUint64(v[:], seq)
	m.key = appendRow(m.key[:0], kindNull, bucket, key)
	return m.b.Set(m.key, v[:], nil)
}

func (m *Machine) delNull(bucket uint64, key []byte) error {
	m.key = appendRow(m.key[:0], kindNull, bucket, key)
	return m.del(m.key)
}

// remove subtracts a version from the counters, hides it or releases its data and, unless it is the current one,
// deletes its rows.
func (m *Machine) remove(bucket uint64, key []byte, row *metapb.ObjectRow, isCurrent bool) error {
	c, err := m.count(bucket, row.GetAttributes().GetStorageClass())
	if err != nil {
		return err
	}
	switch {
	case isCurrent:
		if err := m.releaseOutcome(bucket, key, row); err != nil {
			return err
		}
		c.Objects--
	case row.DeleteMarker:
		c.Markers--
	default:
		c.Versions--
	}
	c.Bytes -= int64(row.Size)
	countRemote(c, row, -1)
	countFootprint(c, row, -1)
	m.early(c, row)
	if err := m.releaseAlias(bucket, key, row); err != nil {
		return err
	}
	if row.Restore != nil {
		if err := m.endTimer(bucket, key, row); err != nil {
			return err
		}
	}
	if err := m.leaveTombstone(bucket, key, row); err != nil {
		return err
	}
	if err := m.hideOrFree(bucket, key, row, c); err != nil || isCurrent {
		return err
	}
	m.key = appendSeqRow(m.key[:0], kindVersion, bucket, key, row.Seq)
	if err := m.del(m.key); err != nil || !row.NullVersion {
		return err
	}
	return m.delNull(bucket, key)
}

// promote makes the newest version below seq the newest of the key. An object becomes the current version. A delete
// marker only loses its noncurrent time.
func (m *Machine) promote(bucket uint64, key []byte, seq uint64) error {
	row, err := newestBelow(m.b, bucket, key, seq)
	if err != nil || row == nil {
		return err
	}
	row.NoncurrentMs = 0
	m.key = appendSeqRow(m.key[:0], kindVersion, bucket, key, row.Seq)
	if row.DeleteMarker {
		return m.put(m.key, row)
	}
	c, err := m.count(bucket, row.GetAttributes().GetStorageClass())
	if err != nil {
		return err
	}
	c.Versions--
	c.Objects++
	m.key = appendSeqRow(m.key[:0], kindVersion, bucket, key, row.Seq)
	if err := m.del(m.key); err != nil {
		return err
	}
	if row.NullVersion {
		if err := m.delNull(bucket, key); err != nil {
			return err
		}
	}
	m.key = appendRaw(m.key[:0], kindCurrent, bucket, key)
	return m.put(m.key, row)
}

// install makes row (without sequence and time) the current version of its key and fills res. The caller must have
// checked that no locked version is replaced.
func (m *Machine) install(b *metapb.BucketRow, bucket uint64, key []byte, h heads, row *metapb.ObjectRow, res *metapb.RangeResult) error {
	if err := m.prepare(b, bucket, key, h, row, res); err != nil {
		return err
	}
	return m.store(bucket, key, row, true)
}

// prepare is install, except that the caller stores the row.
func (m *Machine) prepare(b *metapb.BucketRow, bucket uint64, key []byte, h heads, row *metapb.ObjectRow, res *metapb.RangeResult) error {
	if err := m.supersede(b, bucket, key, h); err != nil {
		return err
	}
	row.Format = 1
	row.Seq = m.nextVersion()
	row.ModifiedMs = m.now()
	row.NullVersion = b.Versioning != metapb.Versioning_VERSIONING_ENABLED
	row.DeleteMarker = false
	row.NoncurrentMs = 0
	row.Restore, row.Tiering, row.History = nil, nil, nil
	row.ClassSinceMs = 0
	row.Sync, row.RemovedMs, row.Origin, row.Outcome = nil, 0, nil, 0
	if err := m.recordClientChange(b, key, wroteObject); err != nil {
		return err
	}
	if err := m.replicateChange(b, key, row, false); err != nil {
		return err
	}
	c, err := m.count(bucket, row.GetAttributes().GetStorageClass())
	if err != nil {
		return err
	}
	countVersion(c, row, true, 1)
	nameVersion(res, b, row)
	return nil
}

// nameVersion marks a result as successful and sets the version's ID in it.
func nameVersion(res *metapb.RangeResult, b *metapb.BucketRow, row *metapb.ObjectRow) {
	res.Ok = true
	res.VersionSeq, res.VersionNonce, res.NullVersion = row.Seq, row.Nonce, row.NullVersion
	res.ForeignId = row.GetOrigin().GetVersionId()
	res.Versioned = b.Versioning != metapb.Versioning_VERSIONING_NEVER
}

// ---- PutObject ----

func (m *Machine) putObject(cmd *metapb.RangeCommand, op *metapb.PutObjectOp) ([]byte, error) {
	row := op.GetRow()
	detail := checkKey(op.GetBucket(), op.GetKey())
	if detail == "" && (row == nil || len(row.WriteId) != idLen) {
		detail = "malformed write id"
	}
	if detail == "" {
		detail = checkData(row.Data, row.Size)
	}
	if detail != "" {
		return m.encode(refuse(errs.InvalidArgument, detail))
	}
	if !contains(&m.bounds, op.Bucket, op.Key) {
		return m.wrongRange(op.Bucket, op.Key)
	}
	cur, err := m.current(op.Bucket, op.Key)
	if err != nil {
		return nil, err
	}
	if string(cur.GetWriteId()) == string(cmd.Id) {
		if old, err := m.heldOutcome(cur); old != nil || err != nil {
			return old.GetResult(), err
		}
	}
	if out, err := m.enter(cmd, op.Bucket, op.Key); out != nil || err != nil {
		return out, err
	}
	if slices.ContainsFunc(row.GetData().GetChunks(), m.tooOld) {
		return m.encode(tooOldResult())
	}
	res, stored, err := m.tryPut(cmd, op, cur)
	if err != nil {
		return nil, err
	}
	if stored {
		return m.encode(refuse(errs.InvalidRequest, sameWrite))
	}
	if !res.Ok {
		if err := m.refund(res, op.Bucket, op.Key, row.WriteId, row.GetData().GetChunks(), className(row.GetAttributes().GetStorageClass())); err != nil {
			return nil, err
		}
	} else if holdsOutcome(cmd, op) {
		return m.encode(res)
	}
	return m.leave(cmd, op.Bucket, op.Key, res)
}

// sameWrite is the detail of the rejection of a command whose write ID is that of the row it would replace. Its chunks
// belong to that row, so the command must not free them either.
const sameWrite = "another command has stored this write id already"

// tryPut returns the result. cur is the key's current version, or nil. stored is true if an existing row has the same
// write ID.
func (m *Machine) tryPut(cmd *metapb.RangeCommand, op *metapb.PutObjectOp, cur *metapb.ObjectRow) (res *metapb.RangeResult, stored bool, err error) {
	b, refused, err := m.writable(op.Bucket)
	if refused != nil || err != nil {
		return refused, false, err
	}
	h, err := m.headsWith(b, op.Bucket, op.Key, cur)
	if err != nil {
		return nil, false, err
	}
	row := op.Row
	if string(h.cur.GetWriteId()) == string(row.WriteId) || string(h.null.GetWriteId()) == string(row.WriteId) {
		return nil, true, nil
	}
	if refused, err := m.applyConditions(b, op.Key, op.Conditions, h.cur); refused != nil || err != nil {
		return refused, false, err
	}
	if row.Attributes, refused = m.lockAttributes(b, row.Attributes); refused != nil {
		return refused, false, nil
	}
	if gone := h.replaced(b); gone != nil && m.locked(gone, false) {
		return refuse(errs.ObjectLocked, ""), false, nil
	}
	e, refused, err := m.ask(b, putKind(op.Event), op.Bucket, op.Key)
	if refused != nil || err != nil {
		return refused, false, err
	}
	if row.Data == nil {
		row.Data = &metapb.Data{}
	}
	m.initData(row.Data)
	res = &metapb.RangeResult{}
	if err := m.prepare(b, op.Bucket, op.Key, h, row, res); err != nil {
		return nil, false, err
	}
	if err := m.tell(&e, op.Bucket, op.Key, row, res); err != nil {
		return nil, false, err
	}
	if holdsOutcome(cmd, op) {
		m.holdOutcome(cmd, row, res)
	}
	if err := m.store(op.Bucket, op.Key, row, true); err != nil {
		return nil, false, err
	}
	return res, false, m.repair(op.Bucket, op.Key, &metapb.RepairRow{VersionSeq: row.Seq, WriteId: row.WriteId}, row.Data.Chunks)
}

// putKind returns the event type of a PutObject. Types that do not belong to a put are treated as a normal put.
func putKind(event uint32) notification.Type {
	switch event {
	case uint32(notification.ObjectCreatedPost):
		return notification.ObjectCreatedPost
	case uint32(notification.ObjectCreatedCopy):
		return notification.ObjectCreatedCopy
	}
	return notification.ObjectCreatedPut
}

// ---- DeleteObjects ----

// deleteObjects runs the entries in order. If every entry was rejected for the same reason and the reason does not
// concern the entry itself (bucket, bounds, time), the whole result has it too.
func (m *Machine) deleteObjects(cmd *metapb.RangeCommand, op *metapb.DeleteObjectsOp) ([]byte, error) {
	if op.GetBucket() == 0 || len(op.Entries) == 0 || len(op.Entries) > DeleteEntriesMax {
		return m.encode(refuse(errs.InvalidArgument, "a bulk delete names a bucket and 1 to 1000 entries"))
	}
	for _, e := range op.Entries {
		if detail := checkKey(op.Bucket, e.GetKey()); detail != "" {
			return m.encode(refuse(errs.InvalidArgument, detail))
		}
	}
	bk := &bulk{
		bucket: op.Bucket, results: make([]*metapb.RangeResult, len(op.Entries)),
		key: func(i int) []byte { return op.Entries[i].Key },
		run: func(i int) (*metapb.RangeResult, error) { return m.deleteEntry(op, op.Entries[i]) },
	}
	res, err := m.bulk(cmd, bk)
	if err != nil {
		return nil, err
	}
	return m.encode(res)
}

func (m *Machine) deleteEntry(op *metapb.DeleteObjectsOp, e *metapb.DeleteEntry) (*metapb.RangeResult, error) {
	b, refused, err := m.writable(op.Bucket)
	if refused != nil || err != nil {
		return refused, err
	}
	m.keepDays = 0 // that of the previous entry
	if e.HasVersion {
		return m.deleteVersion(b, op.Bucket, e)
	}
	h, err := m.heads(b, op.Bucket, e.Key)
	if err != nil {
		return nil, err
	}
	if refused, err := m.applyConditions(b, e.Key, e.Conditions, h.cur); refused != nil || err != nil {
		return refused, err
	}
	gone := h.replaced(b)
	if gone != nil && m.locked(gone, e.BypassGovernance) {
		return refuse(errs.ObjectLocked, ""), nil
	}
	if b.Versioning == metapb.Versioning_VERSIONING_NEVER && h.cur == nil {
		return &metapb.RangeResult{Ok: true}, m.recordClientChange(b, e.Key, wroteObject) // the old store may have the object
	}
	return m.deleteNewest(b, op.Bucket, e.Key, h, newMarker{nonce: e.MarkerNonce, owner: op.Owner}, removal{notification.ObjectRemovedDelete, notification.ObjectRemovedDeleteMarkerCreated})
}

// removal contains the event types of a delete without a version ID: for a deleted object, and for a new delete marker.
type removal struct{ gone, marker notification.Type }

// newMarker describes a delete marker that a command may add.
type newMarker struct {
	seq   uint64 // 0: the next version number
	nonce uint64
	owner string
}

// deleteNewest removes the current version in a bucket that never had versioning. In other buckets it adds the delete
// marker as the newest version. The caller must have checked that no locked version is replaced.
func (m *Machine) deleteNewest(b *metapb.BucketRow, bucket uint64, key []byte, h heads, marker newMarker, told removal) (*metapb.RangeResult, error) {
	kind := told.marker
	if b.Versioning == metapb.Versioning_VERSIONING_NEVER {
		kind = told.gone
	}
	e, refused, err := m.ask(b, kind, bucket, key)
	if refused != nil || err != nil {
		return refused, err
	}
	res, err := m.removeNewest(b, bucket, key, h, marker)
	if err != nil {
		return nil, err
	}
	return res, m.tell(&e, bucket, key, nil, res)
}

func (m *Machine) removeNewest(b *metapb.BucketRow, bucket uint64, key []byte, h heads, marker newMarker) (*metapb.RangeResult, error) {
	if err := m.supersede(b, bucket, key, h); err != nil {
		return nil, err
	}
	if h.cur != nil {
		m.key = appendRaw(m.key[:0], kindCurrent, bucket, key)
		if err := m.del(m.key); err != nil {
			return nil, err
		}
	}
	if b.Versioning == metapb.Versioning_VERSIONING_NEVER {
		return &metapb.RangeResult{Ok: true}, m.recordClientChange(b, key, wroteObject)
	}
	if err := m.recordClientChange(b, key, wroteMarker); err != nil {
		return nil, err
	}
	return m.putMarker(b, bucket, key, marker)
}

// putMarker writes a delete marker as the newest version.
func (m *Machine) putMarker(b *metapb.BucketRow, bucket uint64, key []byte, marker newMarker) (*metapb.RangeResult, error) {
	if next := m.nextVersion(); marker.seq == 0 {
		marker.seq = next
	} else {
		m.clock.Version = max(next, marker.seq)
	}
	row := &metapb.ObjectRow{
		Format: 1, Seq: marker.seq, Nonce: marker.nonce, DeleteMarker: true, ModifiedMs: m.now(), Owner: marker.owner,
		NullVersion: b.Versioning == metapb.Versioning_VERSIONING_SUSPENDED,
	}
	if err := m.replicateChange(b, key, row, false); err != nil {
		return nil, err
	}
	c, err := m.count(bucket, "")
	if err != nil {
		return nil, err
	}
	c.Markers++
	m.key = appendSeqRow(m.key[:0], kindVersion, bucket, key, row.Seq)
	if err := m.put(m.key, row); err != nil {
		return nil, err
	}
	if row.NullVersion {
		if err := m.putNull(bucket, key, row.Seq); err != nil {
			return nil, err
		}
	}
	res := &metapb.RangeResult{DeleteMarker: true}
	nameVersion(res, b, row)
	return res, nil
}

// deleteVersion permanently removes one version.
func (m *Machine) deleteVersion(b *metapb.BucketRow, bucket uint64, e *metapb.DeleteEntry) (*metapb.RangeResult, error) {
	id := storage.VersionID{Seq: storage.Seq(e.VersionSeq), Nonce: e.VersionNonce, Foreign: e.ForeignId}
	row, isCurrent, err := m.findVersion(bucket, e.Key, id)
	if err != nil {
		return nil, err
	}
	judged := row
	if row.GetDeleteMarker() {
		judged = nil
	}
	if kind := holds(e.Conditions, judged); kind != 0 {
		return refuse(kind, ""), nil
	}
	res := &metapb.RangeResult{Ok: true, Versioned: b.Versioning != metapb.Versioning_VERSIONING_NEVER}
	if row == nil {
		res.VersionSeq, res.VersionNonce, res.ForeignId = e.VersionSeq, e.VersionNonce, e.ForeignId
		res.NullVersion = e.VersionSeq == 0 && e.VersionNonce == 0 && e.ForeignId == ""
		return res, m.deleteAgain(b, e.Key, id, e.BypassGovernance)
	}
	if m.locked(row, e.BypassGovernance) || mayBeLocked(b, row) {
		return refuse(errs.ObjectLocked, ""), nil
	}
	told, refused, err := m.ask(b, notification.ObjectRemovedDelete, bucket, e.Key)
	if refused != nil || err != nil {
		return refused, err
	}
	m.stampBypass(b, row, e.BypassGovernance)
	if err := m.erase(b, e.Key, row, isCurrent); err != nil {
		return nil, err
	}
	if err := m.recordClientRemoval(b, e.Key); err != nil {
		return nil, err
	}
	nameVersion(res, b, row)
	res.DeleteMarker = row.DeleteMarker
	return res, m.tell(&told, bucket, e.Key, nil, res)
}

// erase removes a version. If it was the newest one, the next one takes its place. The caller must have checked that no
// lock protects it.
func (m *Machine) erase(b *metapb.BucketRow, key []byte, row *metapb.ObjectRow, isCurrent bool) error {
	if err := m.remove(b.Id, key, row, isCurrent); err != nil {
		return err
	}
	if isCurrent {
		m.key = appendRaw(m.key[:0], kindCurrent, b.Id, key)
		if err := m.del(m.key); err != nil {
			return err
		}
	}
	// In 'v', only a delete marker that is the newest version of the key has no noncurrent time.
	if isCurrent && b.Versioning != metapb.Versioning_VERSIONING_NEVER || !isCurrent && row.NoncurrentMs == 0 {
		if err := m.promote(b.Id, key, row.Seq); err != nil {
			return err
		}
		return m.replicatePromoted(b, key, row.Seq)
	}
	return nil
}

// findVersion returns the version with an ID, or nil, and whether it is the current one.
func (m *Machine) findVersion(bucket uint64, key []byte, id storage.VersionID) (*metapb.ObjectRow, bool, error) {
	cur, err := m.current(bucket, key)
	if err != nil {
		return nil, false, err
	}
	if cur != nil && isVersion(cur, id) {
		return cur, true, nil
	}
	if id.IsNull() {
		row, err := m.nullVersion(bucket, key)
		return row, false, err
	}
	row, err := olderVersion(m.b, bucket, key, id)
	return row, false, err
}

// isVersion reports whether id is the version ID of the row.
func isVersion(row *metapb.ObjectRow, id storage.VersionID) bool {
	if row.NullVersion || id.IsNull() {
		return row.NullVersion && id.IsNull()
	}
	if foreign := row.GetOrigin().GetVersionId(); foreign != "" && foreign == id.String() {
		return true
	}
	return row.Seq == uint64(id.Seq) && row.Nonce == id.Nonce
}
