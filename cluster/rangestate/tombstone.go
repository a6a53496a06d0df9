package rangestate

import (
	"cairn/proto/metapb"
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

// entomb leaves a tombstone for a removed version if another site may have the version, and queues it. The tombstone
// keeps the lock: if a client ends a legal hold and then deletes the version, the other site learns of both from it.
func (m *Machine) entomb(bucket uint64, key []byte, row *metapb.ObjectRow) error {
	b, err := m.bucketRow(bucket)
	if err != nil || b.GetReplication() == nil && row.GetSync().GetChange() == 0 && !row.GetSync().GetReplica() {
		return err
	}
	// Only an import sends from a bucket without versioning, and never a delete. No site has a version without data.
	if b.GetVersioning() == metapb.Versioning_VERSIONING_NEVER || Remote(row) {
		return nil
	}
	tomb := &metapb.ObjectRow{
		Format: 1, Seq: row.Seq, Nonce: row.Nonce, NullVersion: row.NullVersion, DeleteMarker: row.DeleteMarker, ModifiedMs: row.ModifiedMs, RemovedMs: m.since(),
	}
	if s := row.GetSync(); s.GetHoldAt() != 0 || s.GetRetentionAt() != 0 {
		a := row.GetAttributes()
		tomb.Sync = &metapb.VersionSync{HoldAt: s.HoldAt, RetentionAt: s.RetentionAt, DefaultRetention: s.DefaultRetention}
		tomb.Attributes = &metapb.Attributes{LegalHold: a.GetLegalHold(), LockMode: a.GetLockMode(), LockUntilMs: a.GetLockUntilMs()}
	}
	if err := m.changed(b, key, tomb, false); err != nil {
		return err
	}
	m.nextSeq() // see View.Seq
	m.key = appendSeqRow(m.key[:0], kindRemoved, bucket, key, tomb.Seq)
	return m.put(m.key, tomb)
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
