package rangestate

import (
	"slices"

	"cairn/proto/metapb"
	"cairn/storage"
	"cairn/storage/topology"
)

// A lifecycle rule decides on what its own site knows. This file keeps the decision's condition in force when the
// histories of two sites meet: see "Replication" in the package's comment.

// expiryNumber returns the number for the delete marker that expires a version, or 0 for an ordinary new number. It is
// directly above the version. So a later write of another site is above the marker, whenever it arrives.
//
// Senders recognize the marker by that: see replication.IsExpiry.
//
// In a bucket with a home, and before format 7, a destination may get the marker but no deletes of versions, and so still
// have the newer versions that were deleted here. For such a bucket, the marker is directly above those.
func (m *Machine) expiryNumber(b *metapb.BucketRow, key []byte, cur *metapb.ObjectRow) (uint64, error) {
	if m.format < topology.Format4 || b.Versioning != metapb.Versioning_VERSIONING_ENABLED {
		return 0, nil
	}
	seq := rank(cur)
	onlyMarkers := func(r *metapb.ReplicationRule) bool { return r.GetDeleteMarkers() && !r.GetVersionDeletes() }
	mayBeSent := m.format < topology.Format7 || b.GetHome().GetStore() != ""
	if mayBeSent && slices.ContainsFunc(b.GetReplication().GetRules(), onlyMarkers) {
		// The tombstone of another site may have overtaken a write that its delete has made current there.
		undone, err := m.tombstoneAbove(b.Id, key, cur.Seq, func(t *metapb.ObjectRow) bool {
			at := t.GetSync().GetRemovedAt()
			return at == 0 || storage.NumberSite(storage.Seq(at)) == m.site
		})
		if err != nil {
			return 0, err
		}
		if undone != nil {
			seq = max(seq, rank(undone))
		}
	}
	for {
		seq = uint64(storage.VersionNumber(storage.Seq(seq), 0, m.site))
		taken, err := m.tombstone(b.Id, key, seq)
		if taken == nil && err == nil {
			taken, err = m.hiddenVersion(b.Id, key, seq)
		}
		if taken == nil {
			return seq, err
		}
	}
}

// sameVersion reports whether two rows with the same number are the same version. A site that was restored expires a
// version again, and that marker gets the number of the lost one.
func (m *Machine) sameVersion(x, y *metapb.ObjectRow) bool {
	numberedMarker := func(row *metapb.ObjectRow) bool {
		return row.DeleteMarker && !row.NullVersion && row.Origin == nil && row.GetSync().GetCounter() == 0 && !hasCounterNumber(row)
	}
	return x.Nonce == y.Nonce || (m.format >= topology.Format4 && numberedMarker(x) && numberedMarker(y))
}

// expiryCondition returns the condition for the tombstone of a version that an entry removes, or nil if it gets none.
// waits is true while the condition is not yet met at a destination, because an earlier change has not arrived there.
func (m *Machine) expiryCondition(b *metapb.BucketRow, e *metapb.ExpireEntry, row *metapb.ObjectRow) (c *metapb.ExpiryCondition, waits bool, err error) {
	if m.format < topology.Format4 || !mayExistOnOtherSite(b, row) {
		return nil, false, nil
	}
	var cause *metapb.ObjectRow
	if c = (&metapb.ExpiryCondition{TagsHash: e.TagsHash}); e.What == metapb.ExpireEntry_MARKER {
		cause, err = m.newestTombstone(b.Id, e.Key, func(t *metapb.ObjectRow) bool { return t.Seq < row.Seq })
	} else {
		cause, err = m.successor(b.Id, e.Key, row.Seq)
		c.Successor, c.NewerNoncurrent = cause.GetSeq(), e.Judged.GetNewerNoncurrent()
	}
	if err == nil && cause != nil && slices.ContainsFunc(b.GetReplication().GetRules(), (*metapb.ReplicationRule).GetVersionDeletes) {
		waits, err = m.unsent(b, e.Key, cause)
	}
	return c, waits, err
}

// expiryHolds reports whether the condition in a tombstone from another site is true for the version here.
func (m *Machine) expiryHolds(bucket uint64, key []byte, have, tomb *metapb.ObjectRow) (bool, error) {
	c := tomb.Sync.Expiry
	if c.TagsHash != 0 && c.TagsHash != TagsHash(have.GetAttributes().GetTags()) {
		return false, nil
	}
	if c.Successor == 0 {
		older, err := newestBelow(m.b, bucket, key, have.Seq)
		return older == nil, err
	}
	gone, err := m.tombstone(bucket, key, c.Successor)
	if err != nil {
		return false, err
	}
	if gone != nil {
		// If the same site has removed the successor afterwards, the two tombstones have only arrived out of order.
		at, expired := gone.GetSync().GetRemovedAt(), tomb.Sync.RemovedAt
		return at > expired && storage.NumberSite(storage.Seq(at)) == storage.NumberSite(storage.Seq(expired)), nil
	}
	kept := &newerKept{m: m, bucket: bucket}
	keeps, err := kept.keeps(key, &metapb.Judged{NewerNoncurrent: c.NewerNoncurrent}, have)
	return have.NoncurrentMs != 0 && !keeps, err
}

// overruleExpiry answers an expiry whose condition is false here: the version stays, and returns to the sites that have
// removed it.
func (m *Machine) overruleExpiry(b *metapb.BucketRow, key []byte, have *metapb.ObjectRow, isCurrent bool) error {
	if b.Replication == nil { // without a number, the tombstone can be judged again after a resync
		return nil
	}
	syncOf(have).KeptAt = m.nextVersion()
	if err := m.queueDecision(b, key, have); err != nil {
		return err
	}
	return m.store(b.Id, key, have, isCurrent)
}

// queueDecision queues a decision that this site has made about a version, even if that is a replica. The caller must
// store the row afterwards.
func (m *Machine) queueDecision(b *metapb.BucketRow, key []byte, row *metapb.ObjectRow) error {
	s := syncOf(row)
	replica := s.Replica
	s.Replica = false
	err := m.replicateChange(b, key, row, true)
	s.Replica = replica
	return err
}

// overrules reports whether a site has kept a version after the expiry that has left a tombstone.
func overrules(version, tomb *metapb.ObjectRow) bool {
	return tomb.GetSync().GetExpiry() != nil && version.GetSync().GetKeptAt() > tomb.Sync.RemovedAt
}

// mergeTombstones keeps the stronger of two tombstones of a version: that of a client, or else the later expiry.
func (m *Machine) mergeTombstones(bucket uint64, key []byte, have, row *metapb.ObjectRow) (*metapb.RangeResult, error) {
	if s := row.GetSync(); m.format < topology.Format4 || have.GetSync().GetExpiry() == nil ||
		(s.GetExpiry() != nil && s.RemovedAt <= have.Sync.RemovedAt) {
		return replicaResult(metapb.ReplicaOutcome_REPLICA_KNOWN), nil
	}
	syncOf(row).Replica = true
	return replicaResult(metapb.ReplicaOutcome_REPLICA_STORED), m.leaveTombstone(bucket, key, row)
}

// restoreMarker brings back a delete marker that a rule has removed as the last version of its key, if a version
// arrives that it would have hidden.
func (m *Machine) restoreMarker(b *metapb.BucketRow, key []byte, row *metapb.ObjectRow) error {
	if m.format < topology.Format4 || row.DeleteMarker {
		return nil
	}
	// A null marker would be a second null version.
	tomb, err := m.tombstoneAbove(b.Id, key, row.Seq, func(t *metapb.ObjectRow) bool {
		c := t.GetSync().GetExpiry()
		return c != nil && c.Successor == 0 && t.DeleteMarker && !t.NullVersion
	})
	if tomb == nil {
		return err
	}
	marker := &metapb.ObjectRow{
		Format: 1, Seq: tomb.Seq, Nonce: tomb.Nonce, DeleteMarker: true, ModifiedMs: tomb.ModifiedMs, Owner: row.Owner, Origin: tomb.Origin,
		Sync: &metapb.VersionSync{Replica: true, KeptAt: m.nextVersion(), Counter: tomb.Sync.Counter},
	}
	if err := m.revive(b, key, marker); err != nil {
		return err
	}
	m.stampArrival(b, marker)
	return m.place(b, key, marker)
}

// revive removes the tombstone of a version that the caller is about to place, and queues the version for the sites
// that may have got the tombstone.
func (m *Machine) revive(b *metapb.BucketRow, key []byte, row *metapb.ObjectRow) error {
	m.key = appendSeqRow(m.key[:0], kindRemoved, b.Id, key, row.Seq)
	if err := m.del(m.key); err != nil {
		return err
	}
	return m.queueDecision(b, key, row)
}
