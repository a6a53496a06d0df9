package rangestate

import (
	"cairn/proto/metapb"
	"cairn/storage"
	"cairn/storage/topology"
)

// AheadMaxMS is how far the clock of another site may be ahead. A site whose clock is further ahead would win every
// conflict.
const AheadMaxMS = 10 * 60 * 1000

// DatedAheadMaxMS returns how far the numbers of a version from another site may be ahead of range time. They drag this
// range's numbers along.
//
// A store's time does not go back with a clock that was ahead, so its versions are dated in the future long after the
// clock was corrected. Waiting for their dates would decide no conflict better: they would then replace everything that
// was written here meanwhile. A clock that is still wrong cannot sign requests, and fails the test of the destination.
func DatedAheadMaxMS(format topology.Format) int64 {
	if format < topology.Format6 {
		return AheadMaxMS
	}
	return 31 * 24 * 60 * 60 * 1000
}

// restoreSkipMS is how far version numbers skip after a restore or recovery. Time alone makes new numbers differ from
// the lost ones, unless the numbers were ahead of it. This covers 15 million versions for that case.
const restoreSkipMS = 60 * 1000

// usesVersionNumbers reports whether new versions get version numbers instead of the range's sequence. A gateway that
// does not know of format 3 yet may send a command after the first number was assigned. Its version must be above that,
// too.
func (m *Machine) usesVersionNumbers() bool {
	return m.format >= topology.Format3 || m.clock.Version != 0
}

// nextVersion returns the Seq of a new version. It also dates changes of versions.
func (m *Machine) nextVersion() uint64 {
	seq := m.nextSeq() // in either case: see View.Seq
	if !m.usesVersionNumbers() {
		return seq
	}
	m.clock.Version = uint64(storage.VersionNumber(storage.Seq(max(m.clock.Version, seq)), m.now(), m.site))
	return m.clock.Version
}

// highestNumber returns the latest version number in a row.
func highestNumber(row *metapb.ObjectRow) uint64 {
	s := row.GetSync()
	return max(row.Seq, s.GetTagsAt(), s.GetAclAt(), s.GetHoldAt(), s.GetRetentionAt(), s.GetBypassAt(), s.GetRemovedAt(), s.GetKeptAt())
}

// observe makes all later numbers higher than those in a row from another site. It returns false, and changes nothing,
// if they or the row's date are too far ahead. Lifecycle rules would not act on a version until its date.
func (m *Machine) observe(row *metapb.ObjectRow) bool {
	latest := m.now() + DatedAheadMaxMS(m.format)
	if row.ModifiedMs > latest {
		return false
	}
	n := highestNumber(row)
	if m.format >= topology.Format5 { // a counter may become the number of its date at any time
		n = max(n, rank(row))
	}
	if n <= m.clock.Version {
		return true
	}
	if storage.NumberMS(storage.Seq(n)) > latest {
		return false
	}
	m.clock.Version, m.clockDirty = n, true
	return true
}

// syncOf returns the row's VersionSync for changing.
func syncOf(row *metapb.ObjectRow) *metapb.VersionSync {
	if row.Sync == nil {
		row.Sync = &metapb.VersionSync{}
	}
	return row.Sync
}

// stampUpdate records the number of an update in the row, so that all sites can tell which of two updates is the later
// one. It returns false for updates that are local to a site.
func (m *Machine) stampUpdate(op *metapb.UpdateVersionOp, row *metapb.ObjectRow) bool {
	if !m.usesVersionNumbers() || op.GetRestore() != nil {
		return false
	}
	switch s, n := syncOf(row), m.nextVersion(); op.Change.(type) {
	case *metapb.UpdateVersionOp_Tags:
		s.TagsAt = n
	case *metapb.UpdateVersionOp_Acl:
		s.AclAt = n
	case *metapb.UpdateVersionOp_LegalHold:
		s.HoldAt = n
	case *metapb.UpdateVersionOp_Retention:
		m.stampRetention(s, n, op.GetRetention().GetBypassGovernance())
	}
	return true
}
