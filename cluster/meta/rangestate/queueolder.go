package rangestate

import (
	"slices"

	"cairn/cluster/meta/rangestate/replication"
	"cairn/proto/metapb"
	"cairn/storage/topology"
)

// A rule that says nothing about existing objects does not send them. A walk finds out whether the destination lacks
// any. If so, they do not expire, and the status asks for a resync.

// distrustChanges records that the sequences of all changes so far do not prove that this queue has had them. A version
// has one sequence for all destinations, and gets it if any of them selects it. So it is a proof only as long as the
// queue's rules are those that have judged the change. The rule of a write-back never changes.
func (m *Machine) distrustChanges(q *metapb.QueueRow, rules []*metapb.ReplicationRule) {
	if m.format >= topology.Format7 && !slices.ContainsFunc(rules, (*metapb.ReplicationRule).GetWriteBack) {
		q.SharedUntil = m.clock.Seq
	}
}

// checkOlder starts the walk that sets QueueRow.older, if one of the queue's enabled rules needs it.
func (m *Machine) checkOlder(q *metapb.QueueRow, rules []*metapb.ReplicationRule) {
	if m.format < topology.Format7 {
		return
	}
	q.Older = metapb.QueueRow_OLDER_UNKNOWN
	if slices.ContainsFunc(rules, replication.OverlooksExisting) {
		q.Older = metapb.QueueRow_OLDER_CHECKING
		m.requestWalk(q, &metapb.ReplicationWalk{}, m.now())
	}
}

// IsOlder reports whether a version that was written here may be from before its rule, and that rule does not say that
// it leaves such versions out on purpose. rule is the result of replication.RuleFor.
func IsOlder(q *metapb.QueueRow, rule *metapb.ReplicationRule, row *metapb.ObjectRow) bool {
	hasOwnData := !row.DeleteMarker && row.RemovedMs == 0 && !row.GetSync().GetReplica()
	return hasOwnData && replication.OverlooksExisting(rule) && !wasQueued(q, row)
}

// MayBeQueued reports whether a version has changed since the queue was created.
func MayBeQueued(q *metapb.QueueRow, row *metapb.ObjectRow) bool {
	return row.GetSync().GetChange() > q.GetSince() && !row.Sync.Existing
}

// wasQueued reports whether the queue has had the last change of a version that its rules select.
func wasQueued(q *metapb.QueueRow, row *metapb.ObjectRow) bool {
	return MayBeQueued(q, row) && row.Sync.Change > q.SharedUntil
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
	rule := replication.RuleFor(b.Replication, destination, key, row)
	if err != nil || q == nil || !replication.OverlooksExisting(rule) {
		return false, err
	}
	isShared := len(m.destinations(b)) > 1 // an earlier format may have widened the rule
	needsCheck := isShared || IsOlder(q, rule, row)
	if needsCheck && q.Older == metapb.QueueRow_OLDER_UNKNOWN {
		if q, err = m.queue(id); err != nil {
			return false, err
		}
		rules := replication.RulesTo(b.Replication, destination)
		if isShared {
			m.distrustChanges(q, rules)
		}
		m.checkOlder(q, rules)
	}
	return IsOlder(q, rule, row) && q.Older != metapb.QueueRow_OLDER_COMPLETE, nil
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
