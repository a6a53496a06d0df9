package rangestate

import (
	"errors"
	"slices"

	"cairn/cluster/meta/rangestate/notification"
	"cairn/cluster/meta/rangestate/replication"
	"cairn/proto/metapb"
	"cairn/storage/base/errs"
)

// ErrorBytesMax is the maximum length of an error text in a command on a replication queue.
const ErrorBytesMax = 1024

// entry returns an entry of a queue, or nil, and whether it has failed. m.key is its raw key afterwards.
func (m *Machine) entry(id queueID, seq uint64) (e *metapb.QueueEntry, failed bool, err error) {
	e = &metapb.QueueEntry{}
	for _, sub := range []byte{subWaiting, subFailed} {
		m.key = id.entryKey(m.key[:0], m.group, sub, seq)
		if ok, err := m.get(m.key, e); err != nil {
			return nil, false, err
		} else if ok {
			return e, sub == subFailed, nil
		}
	}
	return nil, false, nil
}

// settleEntries records what a sender has achieved. An entry is removed only here, after the destination has
// acknowledged a state of the version that was read after the entry was written.
func (m *Machine) settleEntries(op *metapb.SettleEntriesOp) (*metapb.RangeResult, error) {
	long := len(op.GetError()) > ErrorBytesMax || len(op.GetMark()) > ErrorBytesMax
	for _, f := range op.GetFailed() {
		long = long || len(f.GetError()) > ErrorBytesMax
	}
	if long || len(op.GetDone())+len(op.GetFailed())+len(op.GetLate()) > EntriesMax {
		return refuse(errs.InvalidArgument, "a command settles at most 1000 entries, with errors of at most 1024 bytes"), nil
	}
	id := queueID{op.GetBucket(), op.GetDestination()}
	q, err := m.queue(id)
	if err != nil {
		return nil, err
	}
	res := &metapb.RangeResult{Ok: true}
	if q == nil {
		return res, nil // the rules have changed
	}
	for _, seq := range op.Late {
		if err := m.entryLate(id, seq, res); err != nil {
			return nil, err
		}
	}
	for _, f := range op.Failed {
		if err := m.entryFailed(id, q, f, res); err != nil {
			return nil, err
		}
	}
	for _, seq := range op.Done {
		if err := m.entryDone(id, q, seq, res); err != nil {
			return nil, err
		}
	}
	if q.Error == "" || op.Error == "" {
		q.ErrorMs = m.now()
	}
	if q.Error = op.Error; q.Error == "" {
		q.ErrorMs = 0
	}
	if op.Mark != "" && q.Mark != op.Mark {
		if q.Mark != "" { // the destination may have lost what it had acknowledged, and its own versions
			m.requestWalk(q, &metapb.ReplicationWalk{From: 1, Existing: true, Site: op.Site + 1}, m.now())
			q.Backfill = true
		}
		q.Mark = op.Mark
	}
	return res, m.advanceQueueHead(id, q)
}

func (m *Machine) entryDone(id queueID, q *metapb.QueueRow, seq uint64, res *metapb.RangeResult) error {
	e, failed, err := m.entry(id, seq)
	if err != nil || e == nil {
		return err
	}
	if failed {
		q.Failed--
	} else {
		q.Waiting--
	}
	q.Bytes -= entryBytes(e)
	q.Sent++
	q.SentBytes += entryBytes(e)
	if err := errors.Join(m.del(m.key), m.dropRequeued(id, e)); err != nil || !e.Late {
		return err
	}
	return m.emitEntryEvent(notification.ReplicationAfterThreshold, id, e, res)
}

func (m *Machine) entryFailed(id queueID, q *metapb.QueueRow, f *metapb.FailedEntry, res *metapb.RangeResult) error {
	e, failed, err := m.entry(id, f.GetSeq())
	if err != nil || e == nil {
		return err
	}
	e.Error = f.GetError()
	e.Attempts++
	if failed {
		return m.put(m.key, e)
	}
	if err := m.del(m.key); err != nil {
		return err
	}
	q.Waiting--
	q.Failed++
	m.key = id.entryKey(m.key[:0], m.group, subFailed, f.GetSeq())
	if err := m.put(m.key, e); err != nil {
		return err
	}
	return m.emitEntryEvent(notification.ReplicationFailed, id, e, res)
}

// entryLate marks an entry if it has missed the threshold of its own rule. The sender does not know that rule, and
// names the entry at each threshold that the destination's rules have.
func (m *Machine) entryLate(id queueID, seq uint64, res *metapb.RangeResult) error {
	e, _, err := m.entry(id, seq)
	if err != nil || e == nil || e.Late {
		return err
	}
	key := slices.Clone(m.key)
	_, _, rule, err := m.entryRule(id, e)
	if minutes := replication.ThresholdMinutes(rule); err != nil || minutes == 0 || m.now()-e.TimeMs < int64(minutes)*60_000 {
		return err
	}
	e.Late = true
	if err := m.put(key, e); err != nil {
		return err
	}
	return m.emitEntryEvent(notification.ReplicationMissedThreshold, id, e, res)
}

// entryRule returns the bucket, the version and the rule of an entry. The rule is nil if the bucket has no events, if
// the version is not in this range, or if no rule selects it.
func (m *Machine) entryRule(id queueID, entry *metapb.QueueEntry) (b *metapb.BucketRow, row *metapb.ObjectRow, rule *metapb.ReplicationRule, err error) {
	if b, err = m.bucketRow(id.bucket); err != nil || b.GetEvents() == nil || !contains(&m.bounds, id.bucket, entry.Key) {
		return nil, nil, nil, err
	}
	if row, _, err = m.versionOrTombstone(id.bucket, entry.Key, entry.VersionSeq); err != nil || row == nil {
		return nil, nil, nil, err
	}
	return b, row, replication.RuleFor(b.Replication, id.destination, entry.Key, row), nil
}

// emitEntryEvent writes an event about an entry if its rule has metrics enabled, as S3 requires. A full queue of events
// does not hold up replication.
func (m *Machine) emitEntryEvent(kind notification.Type, id queueID, entry *metapb.QueueEntry, res *metapb.RangeResult) error {
	b, row, rule, err := m.entryRule(id, entry)
	if err != nil {
		return err
	}
	minutes := replication.ThresholdMinutes(rule)
	if !rule.GetMetrics() || kind != notification.ReplicationFailed && minutes == 0 {
		return nil
	}
	e := m.wanted(b, kind, id.bucket, entry.Key)
	e.replication = &metapb.ReplicationEvent{Rule: rule.Id, Destination: rule.Arn, RequestMs: entry.TimeMs, ThresholdMinutes: minutes, Operation: "OBJECT_PUT"}
	switch {
	case row.RemovedMs != 0:
		e.replication.Operation = "OBJECT_DELETE"
	case row.DeleteMarker:
		e.replication.Operation = "DELETE_MARKER"
	}
	if kind == notification.ReplicationFailed {
		e.replication.Failure = entry.Error
	}
	return m.tellVersion(&e, b, id.bucket, entry.Key, row, res)
}
