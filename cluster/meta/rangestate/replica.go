package rangestate

import (
	"cmp"
	"errors"
	"slices"

	"cairn/cluster/meta/rangestate/notification"
	"cairn/proto/metapb"
	"cairn/storage"
	"cairn/storage/base/errs"
	"cairn/storage/topology"
)

// putReplica merges a version from another site into the versions of its key. The result of any set of these commands
// does not depend on their order or on repetitions: see "Replication" in the package's comment.
func (m *Machine) putReplica(cmd *metapb.RangeCommand, op *metapb.PutReplicaOp) ([]byte, error) {
	row := op.GetRow()
	detail := cmp.Or(checkKey(op.GetBucket(), op.GetKey()), m.checkReplica(row))
	switch {
	case detail != "":
	case len(row.WriteId) == 0 && row.Data == nil:
	case len(row.WriteId) != idLen || row.DeleteMarker || row.RemovedMs != 0:
		detail = "malformed write id"
	default:
		detail = checkData(row.Data, row.Size)
	}
	if detail != "" {
		return m.encode(refuse(errs.InvalidArgument, detail))
	}
	if out, err := m.enter(cmd, op.Bucket, op.Key); out != nil || err != nil {
		return out, err
	}
	chunks := row.GetData().GetChunks()
	if slices.ContainsFunc(chunks, m.tooOld) {
		return m.encode(tooOldResult())
	}
	if len(row.WriteId) != 0 {
		have, _, err := m.versionBySeq(op.Bucket, op.Key, row.Seq)
		if err != nil {
			return nil, err
		}
		if string(have.GetWriteId()) == string(row.WriteId) {
			return m.encode(refuse(errs.InvalidRequest, sameWrite))
		}
		row.Data = cmp.Or(row.Data, &metapb.Data{})
		m.initData(row.Data)
	}
	res, inserted, err := m.mergeReplica(op.Bucket, op.Key, row, op.Rights, notification.ObjectCreatedPut)
	switch {
	case err != nil:
	case inserted:
		err = m.repair(op.Bucket, op.Key, &metapb.RepairRow{VersionSeq: row.Seq, WriteId: row.WriteId}, chunks)
	default:
		err = m.refund(res, op.Bucket, op.Key, row.WriteId, chunks, className(row.GetAttributes().GetStorageClass()))
	}
	if err != nil {
		return nil, err
	}
	return m.leave(cmd, op.Bucket, op.Key, res)
}

// checkReplica returns what is wrong with a row from another site, or "".
func (m *Machine) checkReplica(row *metapb.ObjectRow) string {
	switch {
	case !m.usesVersionNumbers():
		return "the command needs a later format"
	case row.GetSeq() == 0:
		return "a replica has a version number"
	case row.DeleteMarker && row.Size != 0:
		return "a delete marker has no data"
	}
	return ""
}

// completeReplica turns an upload into a version from another site. If the version is not needed, it aborts the upload.
func (m *Machine) completeReplica(op *metapb.CompleteUploadOp, up *metapb.UploadRow) (*metapb.RangeResult, error) {
	row := op.Replica
	if detail := m.checkReplica(row); detail != "" {
		return refuse(errs.InvalidArgument, detail), nil
	}
	size, unlisted, refused, err := m.checkParts(op)
	if refused != nil || err != nil {
		return refused, err
	}
	if size != row.Size || row.DeleteMarker || row.RemovedMs != 0 {
		return refuse(errs.InvalidPart, "the parts do not have the size of the version"), nil
	}
	// The parts were stored and encrypted as the upload says.
	row.Attributes = cmp.Or(row.Attributes, &metapb.Attributes{})
	row.Attributes.StorageClass, row.Attributes.Encryption = up.GetAttributes().GetStorageClass(), up.GetAttributes().GetEncryption()
	row.WriteId, row.Data = up.WriteId, &metapb.Data{Generation: 1, UploadSeq: up.Seq, Parts: uint32(len(op.Parts))}
	res, inserted, err := m.mergeReplica(op.Bucket, op.Key, row, op.ReplicaRights, notification.ObjectCreatedCompleteMultipartUpload)
	if err != nil || !res.Ok {
		return res, err
	}
	if !inserted {
		_, err := m.abort(op.Bucket, op.Key, up)
		return res, err
	}
	c, err := m.count(op.Bucket, up.GetAttributes().GetStorageClass())
	if err != nil {
		return nil, err
	}
	uncountUpload(c, up)
	return res, m.finishComplete(op, up, row, unlisted)
}

func replicaResult(outcome metapb.ReplicaOutcome) *metapb.RangeResult {
	return &metapb.RangeResult{Ok: true, Replica: outcome}
}

// ahead marks the refusal of a row that is dated in the future.
func ahead(res *metapb.RangeResult) *metapb.RangeResult {
	res.Replica = metapb.ReplicaOutcome_REPLICA_AHEAD
	return res
}

func numberTaken() *metapb.RangeResult {
	return refuse(errs.Conflict, "the destination has another version of the key with the same number: write the object again")
}

// mergeReplica merges a row from another site. inserted is true if the row, with its data, is a version of the key now.
func (m *Machine) mergeReplica(bucket uint64, key []byte, row *metapb.ObjectRow, rights *metapb.ReplicaRights, created notification.Type) (res *metapb.RangeResult, inserted bool, err error) {
	b, refused, err := m.liveForReplica(bucket)
	if refused != nil || err != nil {
		return refused, false, err
	}
	if m.format < topology.Format4 { // as in releases that do not know these fields
		if rights = nil; row.Sync != nil {
			s := row.Sync
			s.BypassAt, s.RemovedAt, s.Expiry, s.KeptAt, s.Counter = nil, 0, nil, 0, 0
		}
	}
	a := row.GetAttributes()
	switch {
	case b.Versioning != metapb.Versioning_VERSIONING_ENABLED:
		return refuse(errs.InvalidState, "the destination bucket does not have versioning enabled"), false, nil
	case !b.ObjectLock && row.RemovedMs == 0 && (a.GetLegalHold() || a.GetLockMode() != ""):
		return refuse(errs.InvalidRequest, "the version has a lock, and the destination bucket does not have object lock enabled"), false, nil
	case !m.observe(row):
		res = refuse(errs.InvalidRequest, "the version is dated more than ten minutes after the destination's time: check the clocks of both sites")
		if m.format >= topology.Format6 {
			res = refuse(errs.InvalidRequest, "the version is dated over 31 days after the destination's time: check the clocks of both sites")
		}
		return ahead(res), false, nil
	}
	byDate, refused, err := m.alignNumber(b, key, row)
	if refused != nil || err != nil {
		return refused, false, err
	}
	if res, inserted, err = m.mergeAligned(b, key, row, rights, created); err != nil {
		return nil, false, err
	}
	res.ByDate = byDate
	return res, inserted, nil
}

// mergeAligned is mergeReplica for a row that has the number of its position here.
func (m *Machine) mergeAligned(b *metapb.BucketRow, key []byte, row *metapb.ObjectRow, rights *metapb.ReplicaRights, created notification.Type) (res *metapb.RangeResult, inserted bool, err error) {
	have, isCurrent, err := m.versionOrTombstone(b.Id, key, row.Seq)
	removes := row.RemovedMs != 0
	switch {
	case err != nil:
	case have == nil && removes: // the version may still be on its way from a third site
		syncOf(row).Replica = true
		res, err = replicaResult(metapb.ReplicaOutcome_REPLICA_STORED), errors.Join(m.leaveTombstone(b.Id, key, row), m.abortReplica(b.Id, key, row))
	case have == nil:
		return m.insertReplica(b, key, row, rights, created, false)
	case !m.sameVersion(have, row) && !removes:
		res = numberTaken()
	case !m.sameVersion(have, row):
		res = replicaResult(metapb.ReplicaOutcome_REPLICA_KNOWN)
	case have.RemovedMs != 0 && removes:
		res, err = m.mergeTombstones(b.Id, key, have, row)
	case have.RemovedMs != 0 && (overrules(row, have) || (rights.GetUndelete() && m.format >= topology.Format5)):
		return m.insertReplica(b, key, row, rights, created, true)
	case have.RemovedMs != 0:
		res = replicaResult(metapb.ReplicaOutcome_REPLICA_KNOWN)
	case m.endsRetentionEarly(have, row):
		res = ahead(refuse(errs.InvalidRequest, "the change is dated in the future, and would shorten a COMPLIANCE retention"))
	case removes:
		res, err = m.removeReplica(b, key, have, isCurrent, row, rights)
	default:
		res, err = m.updateReplica(b, key, have, isCurrent, row, rights)
	}
	return res, false, err
}

// abortReplica aborts the interrupted transfer of a version that was removed. No client can see its upload.
func (m *Machine) abortReplica(bucket uint64, key []byte, tomb *metapb.ObjectRow) error {
	if m.format < topology.Format4 || tomb.DeleteMarker {
		return nil
	}
	var found *metapb.UploadRow
	start, end := keySpan(kindUpload, bucket, key)
	n := 0
	err := m.iterate(start, end, func(raw []byte, value func() ([]byte, error)) (bool, error) {
		up := &metapb.UploadRow{}
		err := decode(raw, value, up)
		if n++; up.Imported && up.Nonce == tomb.Nonce {
			found = up
		}
		return found == nil && n < searchedMax, err
	})
	if err == nil && found != nil {
		_, err = m.abort(bucket, key, found)
	}
	return err
}

// removeReplica removes a version for its tombstone from another site, unless a lock protects it or the condition of
// its expiry is false here.
func (m *Machine) removeReplica(b *metapb.BucketRow, key []byte, have *metapb.ObjectRow, isCurrent bool, tomb *metapb.ObjectRow, rights *metapb.ReplicaRights) (*metapb.RangeResult, error) {
	if overrules(have, tomb) {
		return replicaResult(metapb.ReplicaOutcome_REPLICA_KNOWN), nil
	}
	if tomb.GetSync().GetExpiry() != nil {
		if holds, err := m.expiryHolds(b.Id, key, have, tomb); err != nil {
			return nil, err
		} else if !holds {
			return replicaResult(metapb.ReplicaOutcome_REPLICA_KNOWN), m.overruleExpiry(b, key, have, isCurrent)
		}
	}
	mergeProperties(b, have, tomb, rights)
	if refused := m.checkTombstoneLocks(have, tomb, rights); refused != nil {
		return refused, nil
	}
	e, refused, err := m.ask(b, notification.ObjectRemovedDelete, b.Id, key)
	if refused != nil || err != nil {
		return refused, err
	}
	s := syncOf(have)
	if s.Replica = true; m.format >= topology.Format4 {
		from := syncOf(tomb)
		s.BypassAt, s.RemovedAt, s.Expiry = from.BypassAt, from.RemovedAt, from.Expiry
	}
	if err := m.erase(b, key, have, isCurrent); err != nil {
		return nil, err
	}
	res := replicaResult(metapb.ReplicaOutcome_REPLICA_STORED)
	nameVersion(res, b, have)
	return res, m.tell(&e, b.Id, key, nil, res)
}

// updateReplica merges the properties of a row from another site into the same version here. If it must reject the
// change of a lock, it still makes the others, which may add protection.
func (m *Machine) updateReplica(b *metapb.BucketRow, key []byte, have *metapb.ObjectRow, isCurrent bool, row *metapb.ObjectRow, rights *metapb.ReplicaRights) (*metapb.RangeResult, error) {
	tagsAt := have.GetSync().GetTagsAt()
	changed := mergeProperties(b, have, row, rights)
	locks := m.mergeLocks(have, row, rights)
	res := replicaResult(metapb.ReplicaOutcome_REPLICA_KNOWN)
	getsID := m.keepsBothNulls() && have.NullVersion && !row.NullVersion && m.mustStayNull(b, have) == nil
	if changed = changed || locks.changed || locks.overruled || getsID; changed {
		res.Replica = metapb.ReplicaOutcome_REPLICA_STORED
		nameVersion(res, b, have)
	}
	if locks.refused != "" {
		res = refuse(errs.ObjectLocked, locks.refused)
	}
	if !changed {
		return res, nil
	}
	if have.GetSync().GetTagsAt() != tagsAt {
		e, refused, err := m.ask(b, notification.ObjectTaggingPut, b.Id, key)
		if refused != nil || err != nil {
			return refused, err
		}
		if err := m.tell(&e, b.Id, key, have, res); err != nil {
			return nil, err
		}
	}
	if getsID {
		if err := m.assignIDToStored(b, key, have, isCurrent); err != nil {
			return nil, err
		}
	}
	if locks.overruled { // so the longer retention becomes the later one on all sites
		m.stampRetention(have.Sync, m.nextVersion(), false)
		if err := m.queueDecision(b, key, have); err != nil {
			return nil, err
		}
	} else if err := m.forwardReplica(b, key, have, rights, true); err != nil {
		return nil, err
	}
	return res, m.store(b.Id, key, have, isCurrent)
}

// mergeProperties gives have the later state of each mutable property except its locks, and reports whether it has
// changed.
func mergeProperties(b *metapb.BucketRow, have, row *metapb.ObjectRow, rights *metapb.ReplicaRights) (changed bool) {
	from, at := row.GetAttributes(), row.GetSync()
	if at.GetKeptAt() > have.GetSync().GetKeptAt() {
		syncOf(have).KeptAt, changed = at.KeptAt, true
	}
	if rights.GetOwner() && have.GetSync().GetReplica() && have.Owner != row.Owner { // earlier formats did not keep it
		have.Owner, changed = row.Owner, true
	}
	if have.DeleteMarker {
		if have.Nonce != row.Nonce && cmp.Or(cmp.Compare(row.ModifiedMs, have.ModifiedMs), cmp.Compare(row.Nonce, have.Nonce)) > 0 { // see sameVersion
			if b.GetHistory().GetDays() != 0 { // see stampArrival
				historyOf(have).ArrivedMs = CreatedMS(have)
			}
			have.Nonce, have.ModifiedMs, changed = row.Nonce, row.ModifiedMs, true
		}
		return changed
	}
	have.Attributes = cmp.Or(have.Attributes, &metapb.Attributes{})
	a, s := have.Attributes, syncOf(have)
	if at.GetTagsAt() > s.TagsAt {
		a.Tags, s.TagsAt, changed = from.GetTags(), at.TagsAt, true
	}
	if at.GetAclAt() > s.AclAt {
		a.Acl, s.AclAt, changed = from.GetAcl(), at.AclAt, true
	}
	return changed
}

// insertReplica adds a version that this site does not know or, if revived is set, one that overrules its tombstone.
func (m *Machine) insertReplica(b *metapb.BucketRow, key []byte, row *metapb.ObjectRow, rights *metapb.ReplicaRights, created notification.Type, revived bool) (res *metapb.RangeResult, inserted bool, err error) {
	var null *metapb.ObjectRow // a key has only one null version
	var nullIsCurrent bool
	if row.NullVersion {
		if null, nullIsCurrent, err = m.findVersion(b.Id, key, storage.VersionID{}); err != nil {
			return nil, false, err
		}
	}
	isEarlierNull := null != nil && isLaterNull(null, row)
	if isEarlierNull && !m.keepsBothNulls() {
		syncOf(row).Replica = true
		// Its source may have the only copy. Only the plan of a whole store lists the losses of both sites.
		send := m.format < topology.Format4 || rights.GetExact()
		return replicaResult(metapb.ReplicaOutcome_REPLICA_KNOWN), false, m.putTombstone(b.Id, key, row, send)
	}
	if null != nil && !isEarlierNull {
		if refused := m.mustStayNull(b, null); refused != nil {
			return refused, false, nil
		}
	}
	switch {
	case row.DeleteMarker:
		created = notification.ObjectRemovedDeleteMarkerCreated
	case len(row.WriteId) == 0:
		return replicaResult(metapb.ReplicaOutcome_REPLICA_NEEDS_DATA), false, nil
	}
	e, refused, err := m.ask(b, created, b.Id, key)
	if refused != nil || err != nil {
		return refused, false, err
	}
	if isEarlierNull {
		assignID(row)
	} else if null != nil {
		if err := m.displaceNull(b, key, null, nullIsCurrent); err != nil {
			return nil, false, err
		}
	}
	switch m.localizeReplica(b, row, rights); {
	case revived:
		err = m.revive(b, key, row)
	case isEarlierNull: // its source must learn of the ID, even if the later null version is deleted before it is sent
		err = m.queueDecision(b, key, row)
	}
	if err != nil {
		return nil, false, err
	}
	if err := m.restoreMarker(b, key, row); err != nil {
		return nil, false, err
	}
	if err := m.forwardReplica(b, key, row, rights, false); err != nil {
		return nil, false, err
	}
	if err := m.place(b, key, row); err != nil {
		return nil, false, err
	}
	res = replicaResult(metapb.ReplicaOutcome_REPLICA_STORED)
	nameVersion(res, b, row)
	if row.DeleteMarker {
		return res, true, m.tell(&e, b.Id, key, nil, res)
	}
	return res, true, m.tell(&e, b.Id, key, row, res)
}

// localizeReplica resets the parts of a row that are local to a site, and applies the bucket's default retention.
func (m *Machine) localizeReplica(b *metapb.BucketRow, row *metapb.ObjectRow, rights *metapb.ReplicaRights) {
	row.Format, row.NoncurrentMs, row.ClassSinceMs, row.Restore, row.Tiering = 1, 0, 0, nil, nil
	m.stampArrival(b, row)
	s := row.GetSync()
	row.Sync = &metapb.VersionSync{Replica: true, TagsAt: s.GetTagsAt(), AclAt: s.GetAclAt(), HoldAt: s.GetHoldAt(), RetentionAt: s.GetRetentionAt()}
	if s != nil {
		row.Sync.BypassAt, row.Sync.KeptAt, row.Sync.Counter = s.BypassAt, s.KeptAt, s.Counter
		row.Sync.DefaultRetention = s.DefaultRetention && rights.GetExact()
	}
	if row.DeleteMarker {
		row.Attributes = nil
	} else if b.ObjectLock && !rights.GetExact() && b.DefaultLockMode != "" && row.GetAttributes().GetLockMode() == "" && s.GetRetentionAt() == 0 {
		row.Attributes = m.retain(row.Attributes, b.DefaultLockMode, b.DefaultLockDays, b.DefaultLockYears)
		row.Sync.DefaultRetention = true
	}
}

// place inserts a version at the position that its number defines.
func (m *Machine) place(b *metapb.BucketRow, key []byte, row *metapb.ObjectRow) error {
	row.Outcome = 0 // that of a command at another site
	if err := m.vacateNumber(b.Id, key, row.Seq); err != nil {
		return err
	}
	cur, err := m.current(b.Id, key)
	newest := cur
	if err == nil && cur == nil {
		newest, err = newestBelow(m.b, b.Id, key, 0)
	}
	if err != nil {
		return err
	}
	return m.placeAmong(b, key, row, cur, newest)
}

// placeAmong is place for a caller that knows that the number is free, and has read the key's current and newest
// version.
func (m *Machine) placeAmong(b *metapb.BucketRow, key []byte, row, cur, newest *metapb.ObjectRow) error {
	if newest.GetSeq() > row.Seq {
		row.NoncurrentMs = m.since()
	} else if err := m.supersede(b, b.Id, key, heads{cur: cur}); err != nil {
		return err
	} else if cur != nil && row.DeleteMarker {
		m.key = appendRaw(m.key[:0], kindCurrent, b.Id, key)
		if err := m.del(m.key); err != nil {
			return err
		}
	}
	c, err := m.count(b.Id, row.GetAttributes().GetStorageClass())
	if err != nil {
		return err
	}
	m.nextSeq() // see View.Seq
	countRemote(c, row, 1)
	if id := row.GetOrigin().GetVersionId(); id != "" {
		if err := m.putAlias(b.Id, key, id, row); err != nil {
			return err
		}
	}
	isCurrent := row.NoncurrentMs == 0 && !row.DeleteMarker
	countVersion(c, row, isCurrent, 1)
	if err := m.store(b.Id, key, row, isCurrent); err != nil || isCurrent || !row.NullVersion {
		return err
	}
	return m.putNull(b.Id, key, row.Seq)
}

// countVersion adds a version to the counters of its class, or subtracts it if sign is -1.
func countVersion(c *metapb.CounterRow, row *metapb.ObjectRow, isCurrent bool, sign int64) {
	countFootprint(c, row, sign)
	switch c.Bytes += sign * int64(row.Size); {
	case isCurrent:
		c.Objects += sign
	case row.DeleteMarker:
		c.Markers += sign
	default:
		c.Versions += sign
	}
}

// store writes the row of a version or tombstone.
func (m *Machine) store(bucket uint64, key []byte, row *metapb.ObjectRow, isCurrent bool) error {
	m.rowKey(bucket, key, row, isCurrent)
	return m.put(m.key, row)
}

// rowKey sets m.key to the raw key of a version or tombstone.
func (m *Machine) rowKey(bucket uint64, key []byte, row *metapb.ObjectRow, isCurrent bool) {
	switch {
	case row.RemovedMs != 0:
		m.key = appendSeqRow(m.key[:0], kindRemoved, bucket, key, row.Seq)
	case isCurrent:
		m.key = appendRaw(m.key[:0], kindCurrent, bucket, key)
	default:
		m.key = appendSeqRow(m.key[:0], kindVersion, bucket, key, row.Seq)
	}
}

// versionBySeq returns the version with this number, or nil, and whether it is the current one.
func (m *Machine) versionBySeq(bucket uint64, key []byte, seq uint64) (row *metapb.ObjectRow, isCurrent bool, err error) {
	if row, err = m.current(bucket, key); err != nil || row.GetSeq() == seq {
		return row, row != nil, err
	}
	row, err = m.version(bucket, key, seq)
	return row, false, err
}

// versionOrTombstone is like versionBySeq, but also finds tombstones.
func (m *Machine) versionOrTombstone(bucket uint64, key []byte, seq uint64) (row *metapb.ObjectRow, isCurrent bool, err error) {
	if row, isCurrent, err = m.versionBySeq(bucket, key, seq); err == nil && row == nil {
		row, err = m.tombstone(bucket, key, seq)
	}
	return row, isCurrent, err
}
