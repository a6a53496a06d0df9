package rangestate

import (
	"cmp"
	"slices"

	"cairn/proto/metapb"
	"cairn/storage/base/errs"
	"cairn/storage/topology"
)

// closedDetail returns why clients cannot write to a bucket on this site, or "" if they can.
func closedDetail(b *metapb.BucketRow) string {
	if !b.GetHome().GetClosed() {
		return ""
	}
	return "this site does not accept writes for the bucket: send them to its home site " + cmp.Or(b.Home.Name, "when the move is complete")
}

// Closed returns InvalidState if clients cannot write to a bucket on this site.
func Closed(b *metapb.BucketRow) error {
	if detail := closedDetail(b); detail != "" {
		return errs.New(errs.InvalidState, "write", "", detail)
	}
	return nil
}

// rejectIfClosed returns a rejection if clients cannot write to a bucket on this site. The range decides this, not the
// gateway: once every range has the closed row, the queues contain all writes that this site will ever acknowledge.
func rejectIfClosed(b *metapb.BucketRow) *metapb.RangeResult {
	if detail := closedDetail(b); detail != "" {
		return refuse(errs.InvalidState, detail)
	}
	return nil
}

// deletesAtHome reports whether a version that this site removes would also be removed at the bucket's home, which is
// another site. This site may be behind: at the home, the version may be current again.
func deletesAtHome(b *metapb.BucketRow) bool {
	return b.GetHome().GetClosed() && slices.ContainsFunc(b.GetReplication().GetRules(), (*metapb.ReplicationRule).GetVersionDeletes)
}

// liveForReplica is like live, for replicas. A call of the other store of a pair may have been admitted before the
// bucket was replaced or became independent. Such a bucket has no home, so nothing arrives once 'mirror --stop' has
// returned.
func (m *Machine) liveForReplica(bucket uint64) (*metapb.BucketRow, *metapb.RangeResult, error) {
	b, refused, err := m.live(bucket)
	if refused == nil && err == nil && m.format >= topology.Format4 && m.mirrored != 0 &&
		(m.mirrored != bucket || b.GetHome().GetStore() == "") {
		refused = refuse(errs.InvalidState, "the bucket no longer replicates with the whole store")
	}
	return b, refused, err
}

// writable is like live, for commands of clients that create, change or delete a version.
func (m *Machine) writable(bucket uint64) (*metapb.BucketRow, *metapb.RangeResult, error) {
	b, refused, err := m.live(bucket)
	if refused == nil && err == nil {
		refused = rejectIfClosed(b)
	}
	return b, refused, err
}
