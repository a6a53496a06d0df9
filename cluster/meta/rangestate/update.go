package rangestate

import (
	"cairn/cluster/meta/rangestate/notification"
	"cairn/proto/metapb"
	"cairn/storage"
	"cairn/storage/base/errs"
)

// S3's retention modes.
const (
	governance = "GOVERNANCE"
	compliance = "COMPLIANCE"
)

// grantsMax is S3's maximum number of grants in an ACL.
const grantsMax = 100

// updateVersion changes one property of a version in place. The rest of the row remains the same: its data with the
// data's generation, so that an update never conflicts with a rewrite, its sequence and its times.
func (m *Machine) updateVersion(cmd *metapb.RangeCommand, op *metapb.UpdateVersionOp) ([]byte, error) {
	detail := checkKey(op.GetBucket(), op.GetKey())
	if detail == "" {
		detail = checkUpdate(op)
	}
	if detail != "" {
		return m.encode(refuse(errs.InvalidArgument, detail))
	}
	if out, err := m.enter(cmd, op.Bucket, op.Key); out != nil || err != nil {
		return out, err
	}
	res, err := m.tryUpdate(op)
	if err != nil {
		return nil, err
	}
	return m.leave(cmd, op.Bucket, op.Key, res)
}

func checkUpdate(op *metapb.UpdateVersionOp) string {
	switch c := op.Change.(type) {
	case *metapb.UpdateVersionOp_Tags, *metapb.UpdateVersionOp_LegalHold:
		return ""
	case *metapb.UpdateVersionOp_Acl:
		if len(c.Acl.GetAcl().GetGrants()) > grantsMax {
			return "an ACL has at most 100 grants"
		}
		return ""
	case *metapb.UpdateVersionOp_Retention:
		switch r := c.Retention; r.GetMode() {
		case "":
			if r.GetUntilMs() != 0 {
				return "a retention without a mode has no end"
			}
			return ""
		case governance, compliance:
			if r.UntilMs <= 0 {
				return "a retention has an end"
			}
			return ""
		}
		return "unknown retention mode"
	case *metapb.UpdateVersionOp_Restore:
		return checkRestore(c.Restore)
	}
	return "an update names a change"
}

func (m *Machine) tryUpdate(op *metapb.UpdateVersionOp) (*metapb.RangeResult, error) {
	b, refused, err := m.live(op.Bucket)
	if refused != nil || err != nil {
		return refused, err
	}
	if refused := rejectIfClosed(b); refused != nil && op.GetRestore() == nil {
		return refused, nil
	}
	switch op.Change.(type) {
	case *metapb.UpdateVersionOp_LegalHold, *metapb.UpdateVersionOp_Retention:
		if !b.ObjectLock {
			return refuse(errs.InvalidRequest, noObjectLock), nil
		}
	}
	row, isCurrent, err := m.updated(b, op)
	switch {
	case err != nil:
		return nil, err
	case row == nil && op.HasVersion:
		return refuse(errs.NoSuchVersion, ""), nil
	case row == nil:
		return refuse(errs.NoSuchKey, ""), nil
	}
	res := &metapb.RangeResult{ModifiedMs: row.ModifiedMs}
	nameVersion(res, b, row)
	if row.DeleteMarker {
		res.Ok, res.Kind = false, uint32(errs.IsDeleteMarker)
		return res, nil
	}
	if LacksAttributes(row) {
		return refuse(errs.InvalidState, "the version's tags and locks have not been imported yet: see 'cairn import status'"), nil
	}
	restore := row.Restore
	if res = m.change(op, row, res); !res.Ok {
		return res, nil
	}
	begun := row.Restore != restore
	e, refused, err := m.askUpdate(b, op, row, begun)
	if refused != nil || err != nil {
		return refused, err
	}
	if begun {
		c, err := m.count(op.Bucket, row.GetAttributes().GetStorageClass())
		if err != nil {
			return nil, err
		}
		c.RestoredBytes += row.Size
	}
	if op.GetRestore() != nil {
		if err := m.setTimer(b, op, row, restore, res); err != nil {
			return nil, err
		}
	}
	if err := m.tell(&e, op.Bucket, op.Key, row, res); err != nil {
		return nil, err
	}
	if m.stampUpdate(op, row) {
		if err := m.recordClientChange(b, op.Key, changedProperty); err != nil {
			return nil, err
		}
		if err := m.replicateChange(b, op.Key, row, true); err != nil {
			return nil, err
		}
	}
	return res, m.store(op.Bucket, op.Key, row, isCurrent)
}

// askUpdate is like ask, for an update. A restore causes an event only if a new one is started.
func (m *Machine) askUpdate(b *metapb.BucketRow, op *metapb.UpdateVersionOp, row *metapb.ObjectRow, begun bool) (event, *metapb.RangeResult, error) {
	if op.GetTags() != nil {
		kind := notification.ObjectTaggingPut
		if op.TagsDeleted {
			kind = notification.ObjectTaggingDelete
		}
		return m.ask(b, kind, op.Bucket, op.Key)
	}
	if op.GetAcl() != nil {
		return m.ask(b, notification.ObjectACLPut, op.Bucket, op.Key)
	}
	switch op.Change.(type) { // no rule selects these events before format 5
	case *metapb.UpdateVersionOp_Retention:
		return m.ask(b, notification.ObjectRetentionPut, op.Bucket, op.Key)
	case *metapb.UpdateVersionOp_LegalHold:
		return m.ask(b, notification.ObjectLegalHoldPut, op.Bucket, op.Key)
	}
	if !begun {
		return event{}, nil, nil
	}
	e, refused, err := m.ask(b, notification.ObjectRestorePost, op.Bucket, op.Key)
	e.class = string(classOf(row))
	return e, refused, err
}

// change makes the change in row, which must not be a delete marker. It returns res, or a rejection, in which case row
// is unchanged.
func (m *Machine) change(op *metapb.UpdateVersionOp, row *metapb.ObjectRow, res *metapb.RangeResult) *metapb.RangeResult {
	if c, ok := op.Change.(*metapb.UpdateVersionOp_Restore); ok {
		return m.restore(res, row, c.Restore)
	}
	if row.Attributes == nil {
		row.Attributes = &metapb.Attributes{}
	}
	switch a := row.Attributes; c := op.Change.(type) {
	case *metapb.UpdateVersionOp_Tags:
		a.Tags = c.Tags.GetTags()
	case *metapb.UpdateVersionOp_Acl:
		a.Acl = c.Acl.GetAcl()
	case *metapb.UpdateVersionOp_LegalHold:
		a.LegalHold = c.LegalHold
	case *metapb.UpdateVersionOp_Retention:
		if m.retained(a, c.Retention) {
			return refuse(errs.ObjectLocked, "the retention that the version has forbids this one")
		}
		a.LockMode, a.LockUntilMs = c.Retention.GetMode(), c.Retention.GetUntilMs()
	}
	return res
}

// updated returns the version that op names, or nil, and whether it is the current one. If op names no version, it
// returns the newest one, which may be a delete marker.
func (m *Machine) updated(b *metapb.BucketRow, op *metapb.UpdateVersionOp) (*metapb.ObjectRow, bool, error) {
	if op.HasVersion {
		return m.findVersion(op.Bucket, op.Key, storage.VersionID{Seq: storage.Seq(op.VersionSeq), Nonce: op.VersionNonce, Foreign: op.ForeignId})
	}
	row, err := m.current(op.Bucket, op.Key)
	if err != nil || row != nil || b.Versioning == metapb.Versioning_VERSIONING_NEVER {
		return row, true, err
	}
	row, err = newestBelow(m.b, op.Bucket, op.Key, 0)
	return row, false, err
}

// retained reports whether the retention of a version forbids changing it to r. An active retention may always be
// extended. Other changes need a bypass in GOVERNANCE mode, and are not possible in COMPLIANCE mode.
func (m *Machine) retained(a *metapb.Attributes, r *metapb.Retention) bool {
	if a.LockMode == "" || a.LockUntilMs <= m.sure {
		return false
	}
	if r.GetMode() == a.LockMode && r.GetUntilMs() >= a.LockUntilMs {
		return false
	}
	return !(a.LockMode == governance && r.GetBypassGovernance())
}
