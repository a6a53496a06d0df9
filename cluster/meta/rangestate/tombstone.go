package rangestate

import (
	"errors"

	"github.com/cockroachdb/pebble/v2"

	"cairn/proto/metapb"
	"cairn/storage"
	"cairn/storage/base/errs"
	"cairn/storage/topology"
)

// tombstone returns the tombstone of the version with this number, or nil.
func (m *Machine) tombstone(bucket uint64, key []byte, seq uint64) (*metapb.ObjectRow, error) {
	row := &metapb.ObjectRow{}
	m.key = appendSeqRow(m.key[:0], kindRemoved, bucket, key, seq)
	ok, err := m.get(m.key, row)
	if err != nil || !ok {
		return nil, err
	}
	return row, nil
}

// mayExistOnOtherSite reports whether another site may have a version.
func mayExistOnOtherSite(b *metapb.BucketRow, row *metapb.ObjectRow) bool {
	return b.GetReplication() != nil || row.GetSync().GetChange() != 0 || row.GetSync().GetReplica()
}

// getsTombstone reports whether the removal of a version leaves a tombstone. Only an import sends from a bucket without
// versioning, and never a delete. No site has a version without data.
func getsTombstone(b *metapb.BucketRow, row *metapb.ObjectRow) bool {
	return mayExistOnOtherSite(b, row) && b.GetVersioning() != metapb.Versioning_VERSIONING_NEVER && !Remote(row)
}

// leaveTombstone leaves a tombstone for a removed version if another site may have the version, and queues it. The
// tombstone keeps the lock: if a client ends a legal hold and then deletes the version, the other site learns of both
// from it.
func (m *Machine) leaveTombstone(bucket uint64, key []byte, row *metapb.ObjectRow) error {
	return m.putTombstone(bucket, key, row, true)
}

// putTombstone is leaveTombstone with the choice whether other sites get the tombstone.
func (m *Machine) putTombstone(bucket uint64, key []byte, row *metapb.ObjectRow, send bool) error {
	b, err := m.bucketRow(bucket)
	if err != nil || !getsTombstone(b, row) {
		return err
	}
	tomb := &metapb.ObjectRow{
		Format: 1, Seq: row.Seq, Nonce: row.Nonce, NullVersion: row.NullVersion, DeleteMarker: row.DeleteMarker, ModifiedMs: row.ModifiedMs, RemovedMs: m.since(),
	}
	if s := row.GetSync(); s.GetHoldAt() != 0 || s.GetRetentionAt() != 0 {
		a := row.GetAttributes()
		tomb.Sync = &metapb.VersionSync{HoldAt: s.HoldAt, RetentionAt: s.RetentionAt, DefaultRetention: s.DefaultRetention}
		tomb.Attributes = &metapb.Attributes{LegalHold: a.GetLegalHold(), LockMode: a.GetLockMode(), LockUntilMs: a.GetLockUntilMs()}
	}
	if m.format >= topology.Format4 {
		s, from := syncOf(tomb), syncOf(row)
		s.BypassAt, s.RemovedAt, s.Expiry, s.Counter = from.BypassAt, from.RemovedAt, from.Expiry, from.Counter
		if s.RemovedAt == 0 {
			s.RemovedAt = m.nextVersion()
		}
		tomb.Origin = row.Origin // for its ID
	}
	if send {
		if err := m.replicateChange(b, key, tomb, false); err != nil {
			return err
		}
	}
	m.nextSeq() // see View.Seq
	return m.store(bucket, key, tomb, false)
}

// stampBypass records in a version that its client deletes it with a bypass, which its tombstone passes on.
func (m *Machine) stampBypass(b *metapb.BucketRow, row *metapb.ObjectRow, bypass bool) {
	if bypass && m.format >= topology.Format4 && mayExistOnOtherSite(b, row) {
		n := m.nextVersion()
		syncOf(row).BypassAt = &n
	}
}

// deleteAgain applies a client's delete to the tombstone of a version. The version can then no longer return after an
// expiry, and a bypass reaches the sites where a retention has stopped the first delete.
func (m *Machine) deleteAgain(b *metapb.BucketRow, key []byte, id storage.VersionID, bypass bool) error {
	if m.format < topology.Format4 {
		return nil
	}
	tomb, err := m.tombstone(b.Id, key, uint64(id.Seq))
	if err == nil && (tomb == nil || !isVersion(tomb, id)) {
		tomb, err = m.newestTombstone(b.Id, key, func(t *metapb.ObjectRow) bool { return isVersion(t, id) })
	}
	if err != nil || tomb == nil || !bypass && tomb.GetSync().GetExpiry() == nil {
		return err
	}
	s := syncOf(tomb)
	s.Expiry, s.RemovedAt, s.Replica = nil, 0, true
	m.stampBypass(b, tomb, bypass)
	return m.leaveTombstone(b.Id, key, tomb)
}

// searchedMax limits a search among the tombstones of a key, which may have millions.
const searchedMax = 1000

// newestTombstone returns the first tombstone of a key that matches, from the newest on, or nil.
func (m *Machine) newestTombstone(bucket uint64, key []byte, matches func(*metapb.ObjectRow) bool) (*metapb.ObjectRow, error) {
	return m.tombstoneAbove(bucket, key, 0, matches)
}

// tombstoneAbove is newestTombstone for the tombstones with numbers above seq.
func (m *Machine) tombstoneAbove(bucket uint64, key []byte, seq uint64, matches func(*metapb.ObjectRow) bool) (found *metapb.ObjectRow, err error) {
	start, _ := keySpan(kindRemoved, bucket, key)
	n := 0
	err = m.iterate(start, appendSeqRow(nil, kindRemoved, bucket, key, seq), func(raw []byte, value func() ([]byte, error)) (bool, error) {
		row := &metapb.ObjectRow{}
		if err := decode(raw, value, row); err != nil {
			return false, err
		}
		if n++; matches(row) {
			found = row
		}
		return found == nil && n < searchedMax, nil
	})
	return found, err
}

// successor returns the oldest version of a key with a number above seq, or nil.
func (m *Machine) successor(bucket uint64, key []byte, seq uint64) (*metapb.ObjectRow, error) {
	start, _ := keySpan(kindVersion, bucket, key)
	it, err := m.b.NewIter(&pebble.IterOptions{LowerBound: start, UpperBound: appendSeqRow(nil, kindVersion, bucket, key, seq)})
	if err != nil {
		return nil, errs.Wrap(errs.DriveFailed, "rangestate.read", "", err)
	}
	var row *metapb.ObjectRow
	if it.Last() {
		row = &metapb.ObjectRow{}
		err = decode(it.Key(), it.ValueAndErr, row)
	}
	if closed := it.Close(); closed != nil {
		err = errors.Join(err, errs.Wrap(errs.DriveFailed, "rangestate.read", "", closed))
	}
	if err == nil && row == nil {
		row, err = m.current(bucket, key)
	}
	if err != nil || row.GetSeq() <= seq {
		return nil, err
	}
	return row, nil
}

// keySpan returns the raw keys between which all rows of a kind and a key are.
func keySpan(kind byte, bucket uint64, key []byte) (start, end []byte) {
	start, end = appendRow(nil, kind, bucket, key), appendRow(nil, kind, bucket, key)
	end[len(end)-1]++ // above escEnd, and so above every suffix
	return start, end
}

// dropRows removes all rows of a bucket that have one of these kinds.
func (m *Machine) dropRows(bucket uint64, kinds ...byte) error {
	one := m.bounds.within(bucket)
	for _, kind := range kinds {
		span := one.span(kind)
		found, err := m.exists(span.Start, span.End)
		if err == nil && found {
			err = m.b.DeleteRange(span.Start, span.End, nil)
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// exists reports whether there is a row in [start, end).
func (m *Machine) exists(start, end []byte) (found bool, err error) {
	err = m.iterate(start, end, func([]byte, func() ([]byte, error)) (bool, error) {
		found = true
		return false, nil
	})
	return found, err
}
