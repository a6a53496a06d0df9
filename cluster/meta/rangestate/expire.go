package rangestate

import (
	"encoding/binary"
	"hash/fnv"
	"io"
	"slices"

	"cairn/cluster/meta/rangestate/notification"
	"cairn/proto/metapb"
	"cairn/storage"
	"cairn/storage/base/errs"
	"cairn/storage/topology"
)

// ExpireEntriesMax is the maximum number of entries in one Expire.
const ExpireEntriesMax = 1000

// expire executes decisions of lifecycle rules. It is a bulk command like DeleteObjects. Each entry is conditional: the
// version or upload must still exist and have the same position among the versions of its key. Otherwise the result of
// the entry is Conflict and nothing changes. If the bucket's configuration is not the one on which the decisions were
// based, all entries and the whole result are a Conflict.
func (m *Machine) expire(cmd *metapb.RangeCommand, op *metapb.ExpireOp) ([]byte, error) {
	if detail := checkExpire(op); detail != "" {
		return m.encode(refuse(errs.InvalidArgument, detail))
	}
	b, refused, err := m.configured(op.Bucket, op.ConfigGeneration)
	if err != nil {
		return nil, err
	}
	bk := &bulk{
		bucket: op.Bucket, results: make([]*metapb.RangeResult, len(op.Entries)), refused: refused,
		key: func(i int) []byte { return op.Entries[i].Key },
	}
	kept := &newerKept{m: m, bucket: op.Bucket}
	bk.run = func(i int) (*metapb.RangeResult, error) {
		if cmd.Version < uint32(topology.Format3) {
			op.Entries[i].Judged = nil // nodes of earlier releases ignore it
		}
		return m.expireEntry(b, op.Bucket, op.Entries[i], kept)
	}
	res, err := m.bulk(cmd, bk)
	if err != nil {
		return nil, err
	}
	if bk.conflict {
		res.Ok, res.Kind, res.Detail = false, uint32(errs.Conflict), otherConfig
	}
	return m.encode(res)
}

func checkExpire(op *metapb.ExpireOp) string {
	if op.GetBucket() == 0 || op.ConfigGeneration == 0 || len(op.Entries) == 0 || len(op.Entries) > ExpireEntriesMax {
		return "an expiry names a bucket, a generation of it and 1 to 1000 entries"
	}
	for _, e := range op.Entries {
		if detail := checkKey(op.Bucket, e.GetKey()); detail != "" {
			return detail
		}
		switch e.What {
		case metapb.ExpireEntry_CURRENT, metapb.ExpireEntry_NONCURRENT, metapb.ExpireEntry_MARKER, metapb.ExpireEntry_UPLOAD:
		default:
			return "an expiry says of what"
		}
		if e.VersionSeq == 0 {
			return "an expiry names a version or an upload by its sequence"
		}
	}
	return ""
}

// otherConfig is the detail of the rejection if the rules on which a decision was based may have changed.
const otherConfig = "the bucket is deleted, being deleted, or of another configuration by now"

// configured returns the bucket's row if it is live and of this generation, and a rejection otherwise.
func (m *Machine) configured(bucket, generation uint64) (*metapb.BucketRow, *metapb.RangeResult, error) {
	b, refused, err := m.live(bucket)
	if err != nil {
		return nil, nil, err
	}
	if refused != nil || b.Generation != generation {
		return nil, refuse(errs.Conflict, otherConfig), nil
	}
	return b, nil, nil
}

// changedSince returns the rejection of an entry whose version or upload has changed since the decision.
func changedSince() *metapb.RangeResult {
	return refuse(errs.Conflict, "what was to expire is not there any more, or not in that place")
}

func (m *Machine) expireEntry(b *metapb.BucketRow, bucket uint64, e *metapb.ExpireEntry, kept *newerKept) (*metapb.RangeResult, error) {
	if b.Import != nil && e.What != metapb.ExpireEntry_UPLOAD { // older versions, tags and locks may still be missing
		return refuse(errs.Conflict, "lifecycle rules remove nothing while the bucket is imported"), nil
	}
	switch e.What {
	case metapb.ExpireEntry_CURRENT:
		return m.expireCurrent(b, bucket, e)
	case metapb.ExpireEntry_UPLOAD:
		up, err := m.upload(bucket, e.Key, e.VersionSeq, e.VersionNonce)
		if err != nil {
			return nil, err
		}
		if up == nil {
			return changedSince(), nil
		}
		return m.abort(bucket, e.Key, up)
	}
	return m.expireOther(b, bucket, e, kept)
}

// expireCurrent has the same effect as a delete without a version ID, if the current version is the one that the entry
// names.
func (m *Machine) expireCurrent(b *metapb.BucketRow, bucket uint64, e *metapb.ExpireEntry) (*metapb.RangeResult, error) {
	h, err := m.heads(b, bucket, e.Key)
	if err != nil {
		return nil, err
	}
	if h.cur == nil || !names(e, h.cur) || b.GetHome().GetClosed() { // the home site adds the delete marker
		return changedSince(), nil
	}
	if gone := h.replaced(b); gone != nil && m.locked(gone, false) {
		return refuse(errs.ObjectLocked, ""), nil
	}
	seq, err := m.expiryNumber(b, e.Key, h.cur)
	if err != nil {
		return nil, err
	}
	told := removal{notification.LifecycleExpirationDelete, notification.LifecycleExpirationDeleteMarkerCreated}
	return m.deleteNewest(b, bucket, e.Key, h, newMarker{seq, e.MarkerNonce, e.MarkerOwner}, told)
}

// expireOther removes a noncurrent version (also a noncurrent delete marker), or a delete marker that is the only
// version of its key.
func (m *Machine) expireOther(b *metapb.BucketRow, bucket uint64, e *metapb.ExpireEntry, kept *newerKept) (*metapb.RangeResult, error) {
	row, err := m.version(bucket, e.Key, e.VersionSeq)
	if err != nil {
		return nil, err
	}
	// In 'v', only a delete marker that is the newest version of the key has no noncurrent time.
	marker := e.What == metapb.ExpireEntry_MARKER
	if row == nil || !names(e, row) || (row.NoncurrentMs == 0) != marker {
		return changedSince(), nil
	}
	if keeps, err := kept.keeps(e.Key, e.Judged, row); keeps || err != nil {
		return changedSince(), err
	}
	if marker {
		older, err := newestBelow(m.b, bucket, e.Key, row.Seq)
		if err != nil {
			return nil, err
		}
		if older != nil {
			return changedSince(), nil
		}
	}
	if m.locked(row, false) {
		return refuse(errs.ObjectLocked, ""), nil
	}
	if awaited, err := m.awaited(b, e.Key, row); awaited || err != nil {
		return refuse(errs.ObjectLocked, "the version has not been replicated yet"), err
	}
	if deletesAtHome(b) {
		return refuse(errs.ObjectLocked, "the bucket's home site expires the version"), nil
	}
	condition, waits, err := m.expiryCondition(b, e, row)
	if waits || err != nil {
		return refuse(errs.Busy, "the change that has made the version due has not been replicated yet"), err
	}
	told, refused, err := m.ask(b, notification.LifecycleExpirationDelete, bucket, e.Key)
	if refused != nil || err != nil {
		return refused, err
	}
	if condition != nil {
		syncOf(row).Expiry = condition
	}
	if err := m.remove(bucket, e.Key, row, false); err != nil {
		return nil, err
	}
	res := &metapb.RangeResult{DeleteMarker: row.DeleteMarker}
	nameVersion(res, b, row)
	return res, m.tell(&told, bucket, e.Key, nil, res)
}

// newerKept finds the versions that a rule keeps because they are among the newest noncurrent ones. It caches the
// result for one key, because the entries of a key follow one another.
type newerKept struct {
	m      *Machine
	bucket uint64
	key    string
	n      uint32
	from   uint64 // the sequence of the n-th newest noncurrent version; 0: there are fewer
}

// keeps reports whether the version is now among those that the rule keeps. That is possible if a newer version was
// deleted after the decision. The versions that this command itself removes are older than all that are kept.
func (k *newerKept) keeps(key []byte, j *metapb.Judged, row *metapb.ObjectRow) (bool, error) {
	n := min(j.GetNewerNoncurrent(), NewerNoncurrentMax)
	if n == 0 {
		return false, nil
	}
	if k.n != n || k.key != string(key) {
		k.key, k.n, k.from = string(key), n, 0
		start := appendRow(nil, kindVersion, k.bucket, key)
		end := slices.Clone(start)
		end[len(end)-1]++ // above escEnd, and so above every suffix
		found := uint32(0)
		if err := k.m.iterate(start, end, func(raw []byte, value func() ([]byte, error)) (bool, error) {
			var v metapb.ObjectRow
			if found == 0 { // only the newest row may be a delete marker that is not noncurrent
				if err := decode(raw, value, &v); err != nil || v.NoncurrentMs == 0 {
					return true, err
				}
			}
			if found++; found == n {
				k.from = ^binary.BigEndian.Uint64(raw[len(raw)-8:])
			}
			return found < n, nil
		}); err != nil {
			return false, err
		}
	}
	return k.from == 0 || row.Seq >= k.from, nil
}

// names reports whether the entry means this row. It compares the row's own sequence and nonce, because the ID of the
// null version does not distinguish it from a later null version. Tags on which the decision was based must be
// unchanged. If there were none at the time, new tags cannot make a rule match less.
func names(e *metapb.ExpireEntry, row *metapb.ObjectRow) bool {
	return isAsJudged(e.Judged, row) && row.Seq == e.VersionSeq && row.Nonce == e.VersionNonce && (e.TagsHash == 0 || e.TagsHash == TagsHash(row.GetAttributes().GetTags()))
}

// isAsJudged reports whether a version is still as the rule saw it. It may have become current again in the meantime.
func isAsJudged(j *metapb.Judged, row *metapb.ObjectRow) bool {
	return j == nil || j.ModifiedMs == row.ModifiedMs && j.NoncurrentMs == row.NoncurrentMs && j.Size == row.Size
}

// TagsHash returns a hash of tags for an ExpireEntry, or 0 if there are none.
func TagsHash(tags []*metapb.KV) uint64 {
	if len(tags) == 0 {
		return 0
	}
	h := fnv.New64a()
	for _, t := range tags {
		for _, s := range [...]string{t.GetName(), t.GetValue()} {
			_, _ = io.WriteString(h, s)
			_, _ = h.Write([]byte{0})
		}
	}
	return max(h.Sum64(), 1)
}

// reclass changes the storage class of a version in its row, which the caller stores, and in the counters.
func (m *Machine) reclass(bucket uint64, row *metapb.ObjectRow, isCurrent bool, class string) error {
	was := row.GetAttributes().GetStorageClass()
	from, err := m.count(bucket, was)
	if err != nil {
		return err
	}
	to, err := m.count(bucket, class)
	if err != nil {
		return err
	}
	if isCurrent {
		from.Objects--
		to.Objects++
	} else {
		from.Versions--
		to.Versions++
	}
	from.Bytes -= int64(row.Size)
	to.Bytes += int64(row.Size)
	countFootprint(from, row, -1)
	countFootprint(to, row, 1)
	if className(class) != className(row.GetAttributes().GetStorageClass()) {
		m.early(from, row)
		row.ClassSinceMs = m.since()
	}
	if class == string(storage.Standard) {
		class = ""
	}
	if row.Attributes == nil {
		row.Attributes = &metapb.Attributes{}
	}
	row.Attributes.StorageClass = class
	if row.Tiering = nil; class == string(storage.IntelligentTiering) {
		accessed(row, m.now())
	} else if was == string(storage.IntelligentTiering) {
		row.Restore = nil // this restore has no expiry time, which it would need in another class
	}
	return nil
}
