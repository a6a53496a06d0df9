package rangestate

import (
	"slices"

	"cairn/cluster"
	"cairn/proto/metapb"
	"cairn/s3api/replication"
)

// A rule that says nothing about existing objects does not send them. A walk finds out whether the destination lacks
// any. If so, they do not expire, and the status asks for a resync.

// checkOlder starts the walk that sets QueueRow.older, if one of the queue's enabled rules needs it.
func (m *Machine) checkOlder(q *metapb.QueueRow, rules []*metapb.ReplicationRule) {
	if m.format < cluster.Format7 {
		return
	}
	q.Older = metapb.QueueRow_OLDER_UNKNOWN
	if slices.ContainsFunc(rules, replication.OverlooksExisting) {
		q.Older = metapb.QueueRow_OLDER_CHECKING
		m.requestWalk(q, &metapb.ReplicationWalk{}, m.now())
	}
}

// IsOlder reports whether a version that was written here is from before its rule, and that rule does not say that it
// leaves such versions out on purpose. rule is the result of replication.RuleFor.
func IsOlder(q *metapb.QueueRow, rule *metapb.ReplicationRule, row *metapb.ObjectRow) bool {
	hasOwnData := !row.DeleteMarker && row.RemovedMs == 0 && !row.GetSync().GetReplica()
	return hasOwnData && replication.OverlooksExisting(rule) && !wasQueued(q, row)
}

// wasQueued reports whether a version has changed since the queue was created.
func wasQueued(q *metapb.QueueRow, row *metapb.ObjectRow) bool {
	return row.GetSync().GetChange() > q.Since && !row.Sync.Existing
}

// WasSent reports whether a queue without an entry for a version has sent it, or found it at the destination.
func WasSent(q *metapb.QueueRow, rule *metapb.ReplicationRule, row *metapb.ObjectRow) bool {
	switch {
	case isLeftToWalk(q, row):
		return false
	case wasQueued(q, row):
		return true
	case rule.GetExisting():
		return !q.GetWalk().GetExisting()
	}
	return replication.OverlooksExisting(rule) && q.Older == metapb.QueueRow_OLDER_COMPLETE
}

// mayBeLeftOut reports whether a destination may lack a version only because that is older than its rule. It starts the
// check for a rule from before format 7.
func (m *Machine) mayBeLeftOut(b *metapb.BucketRow, destination string, key []byte, row *metapb.ObjectRow) (bool, error) {
	id := queueID{b.Id, destination}
	q, err := m.readQueue(id)
	if err != nil || q == nil || !IsOlder(q, replication.RuleFor(b.Replication, destination, key, row), row) {
		return false, err
	}
	if q.Older == metapb.QueueRow_OLDER_UNKNOWN {
		if q, err = m.queue(id); err != nil {
			return false, err
		}
		m.checkOlder(q, replication.RulesTo(b.Replication, destination))
	}
	return q.Older != metapb.QueueRow_OLDER_COMPLETE, nil
}

// mergedOlder returns the state of a queue that covers the keys of two. It is the one that claims less.
func mergedOlder(a, b metapb.QueueRow_Older) metapb.QueueRow_Older {
	switch {
	case a == metapb.QueueRow_OLDER_LEFT_OUT || b == metapb.QueueRow_OLDER_LEFT_OUT:
		return metapb.QueueRow_OLDER_LEFT_OUT
	case a == b:
		return a
	}
	return metapb.QueueRow_OLDER_UNKNOWN
}
