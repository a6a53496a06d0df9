package rangestate

import (
	"cmp"

	"cairn/proto/metapb"
	"cairn/storage"
	"cairn/storage/base/errs"
	"cairn/storage/topology"
)

// Reasons why a change from another site cannot weaken a lock.
const (
	holdNeedsRight      = "a legal hold protects the version at the destination: to release it, the site's user there needs s3:PutObjectLegalHold"
	retentionNeedsRight = "a GOVERNANCE retention protects the version at the destination: to shorten it, the site's user there needs " +
		"s3:PutObjectRetention and s3:BypassGovernanceRetention"
	deleteNeedsRight  = "a GOVERNANCE retention protects the version at the destination: to delete it, the site's user there needs s3:BypassGovernanceRetention"
	deleteNeedsBypass = "a GOVERNANCE retention protects the version at the destination: wait until it ends, or repeat the delete with " +
		"x-amz-bypass-governance-retention"
	retentionsConflict = "the version has another retention at the destination, which this one would weaken: " +
		"set a COMPLIANCE retention that covers both, or wait until it ends"
)

// lockMerge is the result of merging the locks of a row from another site.
type lockMerge struct {
	changed bool
	// overruled means that the retention here is longer than a later one, whose client has not asked to shorten anything.
	overruled bool
	refused   string // why a part of the change was not made
}

// mergeLocks gives have the later legal hold and retention. From format 4 on, a change weakens a lock only if a client
// with the site's rights could do so here.
func (m *Machine) mergeLocks(have, row *metapb.ObjectRow, rights *metapb.ReplicaRights) (out lockMerge) {
	if have.DeleteMarker {
		return out
	}
	a, s := have.Attributes, have.Sync
	from, at := row.GetAttributes(), row.GetSync()
	checks := m.format >= topology.Format4
	switch {
	case at.GetHoldAt() <= s.HoldAt:
	case checks && a.LegalHold && !from.GetLegalHold() && !rights.GetReleaseHold():
		out.refused = holdNeedsRight
	default:
		a.LegalHold, s.HoldAt, out.changed = from.GetLegalHold(), at.HoldAt, true
	}
	if at.GetRetentionAt() == 0 || !laterRetention(row, have) {
		return out
	}
	weakens := checks && a.LockMode != "" && a.LockUntilMs > m.sure &&
		(from.GetLockUntilMs() < a.LockUntilMs || a.LockMode == compliance && from.GetLockMode() != compliance)
	// Earlier formats do not record a bypass. But their sites cannot know of a default retention here.
	bypassed := at.GetBypassAt() > s.RetentionAt || at.BypassAt == nil && !s.DefaultRetention
	switch {
	case !weakens, a.LockMode == governance && bypassed && rights.GetShortenRetention():
		a.LockMode, a.LockUntilMs, out.changed = from.GetLockMode(), from.GetLockUntilMs(), true
		if s.RetentionAt, s.DefaultRetention = at.RetentionAt, false; checks {
			s.BypassAt = at.BypassAt
		}
	case a.LockMode == governance && bypassed:
		out.refused = retentionNeedsRight
	case s.DefaultRetention: // it stays, and only the other store of a pair knows it
	case a.LockMode == compliance || from.GetLockMode() == compliance:
		out.refused = retentionsConflict
	default:
		out.overruled = true
	}
	return out
}

// endsRetentionEarly reports whether a row from another site would shorten a COMPLIANCE retention here only because its
// change is dated in the future, after the end of that retention.
func (m *Machine) endsRetentionEarly(have, row *metapb.ObjectRow) bool {
	here, there := have.GetAttributes(), row.GetAttributes()
	return m.format >= topology.Format6 && here.GetLockMode() == compliance && here.LockUntilMs > m.now()+AheadMaxMS &&
		laterRetention(row, have) && (there.GetLockMode() != compliance || there.LockUntilMs < here.LockUntilMs)
}

// laterRetention reports whether the retention of x replaces that of y. A COMPLIANCE retention counts as if it had been
// set at its end. So only a longer one replaces it, or a change that was made after it had ended.
func laterRetention(x, y *metapb.ObjectRow) bool {
	rank := func(row *metapb.ObjectRow) int64 {
		ms := storage.NumberMS(storage.Seq(row.GetSync().GetRetentionAt()))
		if a := row.GetAttributes(); a.GetLockMode() == compliance {
			return max(ms, a.LockUntilMs)
		}
		return ms
	}
	return cmp.Or(cmp.Compare(rank(x), rank(y)), cmp.Compare(x.GetSync().GetRetentionAt(), y.GetSync().GetRetentionAt())) > 0
}

// stampRetention records the number of a change of a retention, and whether its client has asked for a bypass.
func (m *Machine) stampRetention(s *metapb.VersionSync, n uint64, bypass bool) {
	s.RetentionAt, s.DefaultRetention = n, false
	if m.format < topology.Format4 {
		return
	}
	if !bypass {
		n = s.GetBypassAt()
	}
	s.BypassAt = &n
}

// checkTombstoneLocks merges the locks of a tombstone from another site into its version, and returns a rejection if
// they still protect it. A bypass counts if its client has asked for it after the retention here was set.
func (m *Machine) checkTombstoneLocks(have, tomb *metapb.ObjectRow, rights *metapb.ReplicaRights) *metapb.RangeResult {
	locks := m.mergeLocks(have, tomb, rights)
	bypassed := tomb.GetSync().GetBypassAt() > have.GetSync().GetRetentionAt()
	switch {
	case !m.locked(have, bypassed && rights.GetBypassGovernance()):
		return nil
	case locks.refused == holdNeedsRight:
		return refuse(errs.ObjectLocked, holdNeedsRight)
	case m.format < topology.Format4 || m.locked(have, true):
		return refuse(errs.ObjectLocked, "a lock protects the version at the destination")
	case bypassed:
		return refuse(errs.ObjectLocked, deleteNeedsRight)
	}
	return refuse(errs.ObjectLocked, deleteNeedsBypass)
}
