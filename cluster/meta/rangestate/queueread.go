package rangestate

import (
	"cmp"
	"encoding/binary"
	"errors"
	"math"
	"slices"

	"github.com/cockroachdb/pebble/v2"

	"cairn/cluster/meta/rangestate/replication"
	"cairn/proto/metapb"
	"cairn/storage/topology"
)

var errNoQueue = errors.New("a destination of the bucket's replication rules has no queue")

// eachEntry calls fn for the entries of a queue from a sequence on, until it returns false.
func eachEntry(
	r pebble.Reader, group topology.GroupID, id queueID, sub byte, from uint64, fn func(seq uint64, e *metapb.QueueEntry) bool,
) error {
	start := id.entryKey(nil, group, sub, from)
	return iterate(r, start, prefixEnd(id.key(nil, group, sub)), func(raw []byte, value func() ([]byte, error)) (bool, error) {
		if len(raw) != len(start) {
			return false, corrupt(raw, errMalformed)
		}
		e := &metapb.QueueEntry{}
		if err := decode(raw, value, e); err != nil {
			return false, err
		}
		return fn(binary.BigEndian.Uint64(raw[len(raw)-8:]), e), nil
	})
}

// firstEntry returns the first waiting or failed entry from a sequence on, or nil.
func firstEntry(
	r pebble.Reader, group topology.GroupID, id queueID, sub byte, from uint64,
) (seq uint64, first *metapb.QueueEntry, err error) {
	err = eachEntry(r, group, id, sub, from, func(s uint64, e *metapb.QueueEntry) bool {
		seq, first = s, e
		return false
	})
	return seq, first, err
}

// firstEntries returns the lowest sequence of all entries of a queue, and the earliest time of its first waiting and
// its first failed entry. Both are 0 if the queue is empty.
func firstEntries(r pebble.Reader, group topology.GroupID, id queueID, q *metapb.QueueRow) (seq uint64, ms int64, err error) {
	for _, part := range []struct {
		sub     byte
		n, from uint64
	}{{subWaiting, q.Waiting, q.Head}, {subFailed, q.Failed, 0}} {
		if part.n == 0 {
			continue
		}
		s, e, err := firstEntry(r, group, id, part.sub, part.from)
		if err != nil {
			return 0, 0, err
		}
		if e != nil {
			seq, ms = min(cmp.Or(seq, s), s), min(cmp.Or(ms, e.TimeMs), e.TimeMs)
		}
	}
	return seq, ms, nil
}

// eachQueue calls fn for the queues after a queue, until it returns false. If bucket is not 0, it covers only this
// bucket. Each state has up to failed entries that have failed.
func eachQueue(r pebble.Reader, group topology.GroupID, after queueID, bucket uint64, failed int, fn func(*metapb.QueueState) bool) error {
	prefix := appendGroup(nil, group, subQueue)
	if bucket != 0 {
		prefix = binary.BigEndian.AppendUint64(prefix, bucket)
	}
	start := slices.Clone(prefix)
	if after.bucket != 0 && after.bucket >= bucket {
		start = append(after.key(nil, group, subQueue), 0)
	}
	end := prefixEnd(prefix)
	if string(start) >= string(end) {
		return nil
	}
	return iterate(r, start, end, func(raw []byte, value func() ([]byte, error)) (bool, error) {
		id, _, ok := cutQueue(raw)
		if !ok {
			return false, corrupt(raw, errMalformed)
		}
		s := &metapb.QueueState{Bucket: id.bucket, Destination: id.destination, Row: &metapb.QueueRow{}}
		err := decode(raw, value, s.Row)
		if err == nil {
			_, s.OldestMs, err = firstEntries(r, group, id, s.Row)
		}
		if err == nil && failed > 0 && s.Row.Failed > 0 {
			err = eachEntry(r, group, id, subFailed, 0, func(_ uint64, e *metapb.QueueEntry) bool {
				s.Failed = append(s.Failed, e)
				return len(s.Failed) < failed
			})
		}
		if err != nil {
			return false, err
		}
		if behind := s.Row.BehindMs; behind != 0 {
			s.OldestMs, s.Backfill = min(cmp.Or(s.OldestMs, behind), behind), s.Row.Backfill
		}
		return fn(s), nil
	})
}

// Queues returns a page of the range's replication queues, all at one point in time.
func (v *View) Queues(q *metapb.QueuesQuery) (*metapb.QueuesPage, error) {
	r, done := v.frozen()
	defer done()
	page := &metapb.QueuesPage{}
	err := eachQueue(r, v.group, queueID{q.GetAfterBucket(), q.GetAfterDestination()}, q.GetBucket(), int(min(q.GetFailed(), EntriesMax)), func(s *metapb.QueueState) bool {
		if page.More = len(page.Queues) >= int(max(q.GetLimit(), 1)); !page.More {
			page.Queues = append(page.Queues, s)
		}
		return !page.More
	})
	return page, err
}

// Entries returns the row of a replication queue, and up to q.Limit of its waiting or failed entries.
func (v *View) Entries(q *metapb.EntriesQuery) (*metapb.EntriesPage, error) {
	r, done := v.frozen()
	defer done()
	id, page, row := queueID{q.GetBucket(), q.GetDestination()}, &metapb.EntriesPage{}, &metapb.QueueRow{}
	if ok, err := getRow(r, id.key(v.key[:0], v.group, subQueue), row); err != nil || !ok {
		return page, err
	}
	page.Queue = row
	sub, n, from := subWaiting, row.Waiting, max(row.Head, q.After+1)
	if q.Failed {
		sub, n, from = subFailed, row.Failed, q.After+1
	}
	if n == 0 || q.Limit == 0 || q.After == math.MaxUint64 {
		return page, nil
	}
	return page, eachEntry(r, v.group, id, sub, from, func(seq uint64, e *metapb.QueueEntry) bool {
		page.Seqs, page.Entries = append(page.Seqs, seq), append(page.Entries, e)
		return len(page.Seqs) < int(q.Limit)
	})
}

// sendStatus derives from the queues whether a version has arrived at all destinations that select it. No row records
// that, so sending writes nothing but the queue. r need not be a snapshot, but row must have been read before.
func sendStatus(
	r pebble.Reader, group topology.GroupID, b *metapb.BucketRow, key []byte, row *metapb.ObjectRow,
	queue func(queueID) (*metapb.QueueRow, error),
) (status metapb.ReplicationStatus, err error) {
	for _, destination := range replication.Destinations(b.GetReplication()) {
		rule := replication.RuleFor(b.Replication, destination, key, row)
		if rule == nil {
			continue
		}
		id := queueID{b.Id, destination}
		q, err := queue(id)
		if err != nil {
			return 0, err
		}
		one, err := queuedStatus(r, group, id, q, key, row)
		if err != nil {
			return 0, err
		}
		if one == metapb.ReplicationStatus_NOT_REPLICATED && q != nil {
			one = unqueuedStatus(q, rule, key, row)
		}
		status = max(status, one)
	}
	return status, nil
}

// queuedStatus returns PENDING or FAILED if the queue has an entry for the last change of a version.
func queuedStatus(
	r pebble.Reader, group topology.GroupID, id queueID, q *metapb.QueueRow, key []byte, row *metapb.ObjectRow,
) (metapb.ReplicationStatus, error) {
	status, err := entryStatus(r, group, id, q, row.GetSync().GetChange())
	if err != nil || status != metapb.ReplicationStatus_NOT_REPLICATED {
		return status, err
	}
	return requeuedStatus(r, group, id, q, key, row)
}

// entryStatus returns PENDING or FAILED if the queue has an entry with this sequence. Entries move from waiting to
// failed, so it reads them in this order.
func entryStatus(r pebble.Reader, group topology.GroupID, id queueID, q *metapb.QueueRow, seq uint64) (metapb.ReplicationStatus, error) {
	var e metapb.QueueEntry
	if seq == 0 || q.GetWaiting()+q.GetFailed() == 0 {
		return metapb.ReplicationStatus_NOT_REPLICATED, nil
	}
	if seq >= q.Head {
		if ok, err := getRow(r, id.entryKey(nil, group, subWaiting, seq), &e); err != nil || ok {
			return metapb.ReplicationStatus_PENDING, err
		}
	}
	if ok, err := getRow(r, id.entryKey(nil, group, subFailed, seq), &e); err != nil || ok {
		return metapb.ReplicationStatus_FAILED, err
	}
	return metapb.ReplicationStatus_NOT_REPLICATED, nil
}

// unqueuedStatus returns the status of a version that has no entry in a queue.
func unqueuedStatus(q *metapb.QueueRow, rule *metapb.ReplicationRule, key []byte, row *metapb.ObjectRow) metapb.ReplicationStatus {
	s, w := row.GetSync(), q.Walk
	queued := wasQueued(q, row)
	confirmed := MayBeQueued(q, row) && replication.OverlooksExisting(rule) && q.Older == metapb.QueueRow_OLDER_COMPLETE
	passed := w.GetAfter() != nil && w.Running == w.Id && ComparePos(&metapb.VersionPos{Key: key, Seq: row.Seq}, w.After) <= 0
	switch {
	case !passed && (isLeftToWalk(q, row) || !queued && WalkSelects(q, rule, row)):
		return metapb.ReplicationStatus_PENDING
	case queued, confirmed, rule.GetExisting(), s.GetExisting() && s.Change > q.Since:
		return metapb.ReplicationStatus_COMPLETED
	}
	return metapb.ReplicationStatus_NOT_REPLICATED
}

// withStatus sets the replication status in the row of a version.
func (v *View) withStatus(b *metapb.BucketRow, key []byte, row *metapb.ObjectRow) error {
	if row.GetSync().GetReplica() {
		row.Sync.Status = metapb.ReplicationStatus_REPLICA
		return nil
	}
	status, err := sendStatus(v.r, v.group, b, key, row, func(id queueID) (*metapb.QueueRow, error) {
		q := &metapb.QueueRow{}
		if ok, err := getRow(v.r, id.key(v.key[:0], v.group, subQueue), q); err != nil || !ok {
			return nil, err
		}
		return q, nil
	})
	if status != metapb.ReplicationStatus_NOT_REPLICATED {
		syncOf(row).Status = status
	}
	return err
}

// unsent reports whether a destination still waits for a version, even if its rule is disabled at present.
func (m *Machine) unsent(b *metapb.BucketRow, key []byte, row *metapb.ObjectRow) (bool, error) {
	status, err := sendStatus(m.b, m.group, b, key, row, m.readQueue)
	waits := status == metapb.ReplicationStatus_PENDING || status == metapb.ReplicationStatus_FAILED
	if waits || err != nil || m.format < topology.Format4 {
		return waits, err
	}
	for _, destination := range m.destinations(b) {
		if !replication.Suspended(b.Replication, destination, key, row) {
			continue
		}
		id := queueID{b.Id, destination}
		q, err := m.readQueue(id)
		if err == nil {
			status, err = queuedStatus(m.b, m.group, id, q, key, row)
		}
		if err != nil || status != metapb.ReplicationStatus_NOT_REPLICATED || WalkKeeps(q, row) {
			return err == nil, err
		}
	}
	return false, nil
}

// awaited reports whether a version must not expire yet: it is unsent, or status asks for the KMS key or resync that would send it.
func (m *Machine) awaited(b *metapb.BucketRow, key []byte, row *metapb.ObjectRow) (bool, error) {
	unsent, err := m.unsent(b, key, row)
	if unsent || err != nil || m.format < topology.Format7 {
		return unsent, err
	}
	for _, destination := range m.destinations(b) {
		if leftOut, err := m.mayBeLeftOut(b, destination, key, row); leftOut || err != nil {
			return leftOut, err
		}
		if !replication.LacksKMSKey(b.Replication, destination, key, row) {
			continue
		}
		q, err := m.readQueue(queueID{b.Id, destination})
		if err != nil || q.GetOmittedKms() > 0 || q.GetWalk() != nil { // a walk counts them again
			return err == nil, err
		}
	}
	return false, nil
}
