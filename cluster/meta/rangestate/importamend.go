package rangestate

import (
	"cmp"
	"slices"

	"google.golang.org/protobuf/proto"

	"cairn/proto/metapb"
	"cairn/storage/base/errs"
	"cairn/storage/topology"
)

// amendImport gives an imported version its attributes or its data, or removes it.
func (m *Machine) amendImport(cmd *metapb.RangeCommand, op *metapb.AmendImportOp) ([]byte, error) {
	fill := op.GetFill()
	detail := checkKey(op.GetBucket(), op.GetKey())
	if detail == "" && fill != nil {
		if detail = checkData(fill.Data, fill.Size); len(fill.WriteId) != idLen || string(fill.WriteId) == string(op.WriteId) {
			detail = "malformed write id"
		} else if op.Forget || op.Discard {
			detail = "a version that is removed gets no data"
		}
	}
	if detail != "" {
		return m.encode(refuse(errs.InvalidArgument, detail))
	}
	if out, err := m.enter(cmd, op.Bucket, op.Key); out != nil || err != nil {
		return out, err
	}
	chunks := fill.GetData().GetChunks()
	if slices.ContainsFunc(chunks, m.tooOld) {
		return m.encode(tooOldResult())
	}
	have, isCurrent, err := m.versionBySeq(op.Bucket, op.Key, op.VersionSeq)
	if err != nil {
		return nil, err
	}
	if fill != nil && string(have.GetWriteId()) == string(fill.WriteId) {
		return m.encode(refuse(errs.InvalidRequest, sameWrite))
	}
	b, res, err := m.live(op.Bucket)
	if res == nil && err == nil {
		res, err = m.amend(b, op, have, isCurrent)
	}
	switch {
	case err != nil || fill == nil:
	case res.Ok:
		err = m.repair(op.Bucket, op.Key, &metapb.RepairRow{VersionSeq: op.VersionSeq, WriteId: fill.WriteId}, chunks)
	default:
		err = m.refund(res, op.Bucket, op.Key, fill.WriteId, chunks, className(have.GetAttributes().GetStorageClass()))
	}
	if err != nil {
		return nil, err
	}
	return m.leave(cmd, op.Bucket, op.Key, res)
}

// amend applies op to the version that has its number, which may be nil.
func (m *Machine) amend(b *metapb.BucketRow, op *metapb.AmendImportOp, have *metapb.ObjectRow, isCurrent bool) (*metapb.RangeResult, error) {
	said := cmp.Or(op.Describe, op.Fill.GetAttributes(), &metapb.Attributes{})
	recordsFailure := op.Failure != nil && op.Fill == nil && m.format >= topology.Format7
	switch {
	case b.Import == nil:
		return refuse(errs.InvalidState, "the import of the bucket has ended"), nil
	case op.WriteBack != nil && op.Fill == nil && m.format >= topology.Format5:
		return m.recordWriteBack(b, op, have, isCurrent)
	case have.GetOrigin() != nil && len(op.Baseline) > 0 && op.Fill == nil && m.format >= topology.Format4:
		setBaseline(have, op.Baseline)
		return &metapb.RangeResult{Ok: true}, m.store(b.Id, op.Key, have, isCurrent)
	case have.GetOrigin() == nil || string(have.WriteId) != string(op.WriteId),
		op.Fill != nil && (!Remote(have) || op.Fill.Size != have.Size),
		op.Forget && !Remote(have) && !have.DeleteMarker,
		recordsFailure && !Remote(have):
		return refuse(errs.Conflict, "the version was changed meanwhile"), nil
	case recordsFailure:
		have.Origin.Failure = op.Failure
		return &metapb.RangeResult{Ok: true}, m.store(b.Id, op.Key, have, isCurrent)
	case op.Discard && m.locked(have, false):
		return refuse(errs.ObjectLocked, ""), nil
	case op.Forget || op.Discard:
		return &metapb.RangeResult{Ok: true}, m.unimport(b, op.Key, have, isCurrent)
	case have.DeleteMarker:
		return refuse(errs.InvalidArgument, "a delete marker has no attributes"), nil
	case !b.ObjectLock && (said.LegalHold || said.LockMode != ""):
		return refuse(errs.InvalidRequest, "the version has a lock, and the bucket in cairn does not have object lock enabled"), nil
	}
	if m.applyImportedAttributes(have, said) {
		// This is no update for the old store, which the change comes from.
		if err := m.replicateChange(withoutWriteBack(b), op.Key, have, true); err != nil {
			return nil, err
		}
	}
	if op.Fill != nil {
		if err := m.attachImportedData(b, op.Key, have, op.Fill); err != nil {
			return nil, err
		}
	}
	return &metapb.RangeResult{Ok: true}, m.store(b.Id, op.Key, have, isCurrent)
}

// withoutWriteBack returns what replicateChange needs of a bucket, without the rule that sends changes to the old
// store.
func withoutWriteBack(b *metapb.BucketRow) *metapb.BucketRow {
	out := &metapb.BucketRow{Id: b.Id, Versioning: b.Versioning, Replication: proto.CloneOf(b.Replication)}
	if r := out.Replication; r != nil {
		r.Rules = slices.DeleteFunc(r.Rules, (*metapb.ReplicationRule).GetWriteBack)
	}
	return out
}

// applyImportedAttributes gives a version the attributes that it has in the old store. Changes by clients of cairn
// stay. It reports whether other sites need the change: they may have the version once it has its data, and accept only
// numbered changes.
func (m *Machine) applyImportedAttributes(row *metapb.ObjectRow, said *metapb.Attributes) (numbered bool) {
	row.Attributes = cmp.Or(row.Attributes, &metapb.Attributes{})
	a, o := row.Attributes, row.Origin
	a.ContentType, a.RawContentType, a.Headers, a.User = said.ContentType, said.RawContentType, said.Headers, said.User
	numbers := m.format >= topology.Format4 && !Remote(row)
	tags, hold, retention := ClientChanges(row)
	if tags == 0 {
		if numbers && !slices.EqualFunc(a.Tags, said.Tags, metapb.Equal) {
			o.TagsAt, numbered = m.nextVersion(), true
			syncOf(row).TagsAt = o.TagsAt
		}
		a.Tags = said.Tags
	}
	if hold == 0 {
		if numbers && a.LegalHold != said.LegalHold {
			o.HoldAt, numbered = m.nextVersion(), true
			syncOf(row).HoldAt = o.HoldAt
		}
		a.LegalHold, a.LegalHoldOff = said.LegalHold, said.LegalHoldOff && m.format >= topology.Format4
	}
	if retention == 0 && !m.retained(a, &metapb.Retention{Mode: said.LockMode, UntilMs: said.LockUntilMs, BypassGovernance: true}) {
		if numbers && (a.LockMode != said.LockMode || a.LockUntilMs != said.LockUntilMs) {
			o.RetentionAt, numbered = m.nextVersion(), true
			syncOf(row).RetentionAt = o.RetentionAt
		}
		a.LockMode, a.LockUntilMs = said.LockMode, said.LockUntilMs
	}
	if m.format >= topology.Format4 {
		p := PropertiesOf(a)
		for i, changed := range ChangedByClients(row) {
			if changed {
				p[i] = 0
			}
		}
		setBaseline(row, p[:])
	}
	o.Described = true
	return numbered
}

// attachImportedData gives a remote version its data. The caller must store the row.
func (m *Machine) attachImportedData(b *metapb.BucketRow, key []byte, row, with *metapb.ObjectRow) error {
	c, err := m.count(b.Id, row.Attributes.StorageClass)
	if err != nil {
		return err
	}
	countRemote(c, row, -1)
	row.Origin.Remote, row.Origin.Proof = false, with.GetOrigin().GetProof()
	row.Origin.Failure = nil
	row.WriteId, row.Data, row.Checksums = with.WriteId, cmp.Or(with.Data, &metapb.Data{}), with.Checksums
	row.Attributes.Encryption = with.GetAttributes().GetEncryption()
	m.initData(row.Data)
	countFootprint(c, row, 1)
	return m.replicateChange(b, key, row, false)
}

// unimport removes an imported version, and the record that it was imported.
func (m *Machine) unimport(b *metapb.BucketRow, key []byte, row *metapb.ObjectRow, isCurrent bool) error {
	if err := m.erase(b, key, row, isCurrent); err != nil {
		return err
	}
	if !row.NullVersion {
		return m.delAlias(b.Id, key, row.Origin.VersionId)
	}
	seen, err := m.importRow(b.Id, key)
	if err != nil {
		return err
	}
	seen.NullSeenMs, seen.NullEtag, seen.NullModifiedMs, seen.NullSeq = 0, "", 0, 0
	return m.putImportRow(b.Id, key, seen)
}

// completeImported makes an upload the data of an imported version. If the version does not need it, it aborts the
// upload.
func (m *Machine) completeImported(b *metapb.BucketRow, op *metapb.CompleteUploadOp, up *metapb.UploadRow) (*metapb.RangeResult, error) {
	amend := op.Imported
	size, unlisted, refused, err := m.checkParts(op)
	switch {
	case refused != nil || err != nil:
		return refused, err
	case amend.Fill == nil || amend.Forget || amend.Discard || size != amend.Fill.Size:
		return refuse(errs.InvalidPart, "the parts do not have the size of the version"), nil
	}
	// The parts were stored and encrypted as the upload says.
	fill := amend.Fill
	amend.Key, fill.Attributes = op.Key, cmp.Or(fill.Attributes, &metapb.Attributes{})
	fill.Attributes.Encryption = up.GetAttributes().GetEncryption()
	fill.WriteId, fill.Data = up.WriteId, &metapb.Data{UploadSeq: up.Seq, Parts: uint32(len(op.Parts))}
	have, isCurrent, err := m.versionBySeq(op.Bucket, op.Key, amend.VersionSeq)
	if err != nil {
		return nil, err
	}
	res, err := m.amend(b, amend, have, isCurrent)
	if err != nil {
		return nil, err
	}
	if !res.Ok {
		_, err := m.abort(op.Bucket, op.Key, up)
		return res, err
	}
	c, err := m.count(op.Bucket, up.GetAttributes().GetStorageClass())
	if err != nil {
		return nil, err
	}
	uncountUpload(c, up)
	return res, m.finishComplete(op, up, have, unlisted)
}
