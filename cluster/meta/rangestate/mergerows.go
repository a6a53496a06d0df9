package rangestate

import (
	"encoding/binary"
	"errors"
	"fmt"
	"slices"

	"github.com/cockroachdb/pebble/v2"
	"google.golang.org/protobuf/proto"

	"cairn/proto/metapb"
	"cairn/storage/base/errs"
	"cairn/storage/topology"
)

// mergeBytesMax limits the size of the group rows that one merge moves. RowsMax limits their number.
const mergeBytesMax = 4 << 20

// eachGroupRow calls fn with the rows of a group itself, except its outbox, until it returns false.
func eachGroupRow(r pebble.Reader, group topology.GroupID, fn func(sub byte, raw, value []byte) (bool, error)) error {
	start := appendBE64([]byte{kindGroup}, uint64(group))
	return iterate(r, start, prefixEnd(slices.Clone(start)), func(raw []byte, value func() ([]byte, error)) (bool, error) {
		if len(raw) < groupHeadLen {
			return false, corrupt(raw, errMalformed)
		}
		v, err := value()
		if err != nil {
			return false, errs.Wrap(errs.DriveFailed, "rangestate.read", "", err)
		}
		return fn(raw[groupHeadLen-1], raw, v)
	})
}

func unmarshal(raw, value []byte, row decoder) error {
	if err := row.UnmarshalVT(value); err != nil {
		return corrupt(raw, err)
	}
	return nil
}

// unmovableReason returns why the group rows of a range cannot be moved to another one, or "" if they can. Events and
// entries of queues never can: their sequences are positions that clients, targets and versions refer to.
func unmovableReason(r pebble.Reader, group topology.GroupID) (why string, err error) {
	rows, bytes := 0, 0
	err = eachGroupRow(r, group, func(sub byte, raw, value []byte) (_ bool, err error) {
		switch sub {
		case subLog:
			var log metapb.EventLogRow
			if err = unmarshal(raw, value, &log); log.Rows > 0 || log.WaitGroup != 0 || len(log.Waits) > 0 {
				why = "the range keeps events, or waits for those of another one"
			}
		case subDead:
			why = "the range keeps undeliverable events"
		case subWaiting, subFailed, subRequeued:
			why = replicatingDetail
		case subQueue:
			var q metapb.QueueRow
			if err = unmarshal(raw, value, &q); !isQueueIdle(&q) {
				why = replicatingDetail
			}
			fallthrough
		case subChild, subCounter, subGarbage, subTold:
			if rows, bytes = rows+1, bytes+len(value); rows > RowsMax || bytes > mergeBytesMax {
				why = "the range has more garbage and counters than one command can move"
			}
		case subOutboxes: // its size is limited
		case subDescriptor, subClock, subCheck, subMerged, subSweep, subTarget: // they end with the range
		default:
			why = fmt.Sprintf("the range has rows of kind %q, which a merge would lose", sub)
		}
		return why == "", err
	})
	return why, err
}

const replicatingDetail = "the range has changes to replicate"

func isQueueIdle(q *metapb.QueueRow) bool {
	return q.GetWaiting()+q.GetFailed() == 0 && q.GetWalk() == nil && q.GetBehindMs() == 0
}

// sharedBucket returns a range's row and queues of the bucket that is divided at one of its bounds. Both are nil if the
// bound is between two buckets.
func sharedBucket(r pebble.Reader, d *metapb.RangeDescriptor, bound *metapb.PosPB) (row *metapb.BucketRow, queues []*metapb.QueueState, err error) {
	if len(bound.GetKey()) == 0 {
		return nil, nil, nil
	}
	b := boundsOf(d)
	start, _ := b.bucketStart(bound.Bucket)
	row = &metapb.BucketRow{}
	if ok, err := getRow(r, appendRaw(nil, kindBucket, bound.Bucket, start), row); err != nil || !ok {
		return nil, nil, err
	}
	err = eachQueue(r, topology.GroupID(d.Group), queueID{}, bound.Bucket, 0, func(s *metapb.QueueState) bool {
		queues = append(queues, s)
		return true
	})
	return row, queues, err
}

// bucketMismatch returns why the left range's rows of the shared bucket cannot stand for those in op, or "" if they
// can.
func bucketMismatch(r pebble.Reader, left *metapb.RangeDescriptor, op *metapb.MergeOp) (string, error) {
	row, queues, err := sharedBucket(r, left, left.End)
	switch {
	case err != nil:
		return "", err
	case !proto.Equal(row, op.Bucket) && !(row.GetDropped() && op.Bucket.GetDropped()):
		return "a change of the bucket has reached only one of the ranges", nil
	case slices.ContainsFunc(queues, func(s *metapb.QueueState) bool { return !isQueueIdle(s.Row) }):
		return replicatingDetail, nil
	case !slices.EqualFunc(queues, op.Queues, sameHistory):
		return "the ranges began to replicate the bucket at different points", nil
	}
	return "", nil
}

// sameHistory reports whether two idle queues give every version the same replication status.
func sameHistory(a, b *metapb.QueueState) bool {
	return a.Destination == b.GetDestination() && a.Row.Since == b.GetRow().GetSince() && a.Row.Mark == b.GetRow().GetMark()
}

// takeOver adds the group rows of a frozen range to this one's, deletes them, and records the merge. The rows within
// its bounds stay where they are.
func (m *Machine) takeOver(right *metapb.RangeDescriptor) error {
	group, c := topology.GroupID(right.Group), right.Frozen.Clock
	m.clock.Seq, m.clock.TimeMs, m.clock.Version = max(m.clock.Seq, c.GetSeq()), max(m.clock.TimeMs, c.GetTimeMs()), max(m.clock.Version, c.GetVersion())
	m.clockDirty = true
	err := eachGroupRow(m.b, group, func(sub byte, raw, value []byte) (bool, error) { return true, m.takeRow(sub, raw, value) })
	var mark []byte // not empty if there are outboxes to remember, so that an Examiner misses their row
	if err == nil && m.format >= topology.Format4 {
		var taken bool
		if taken, err = m.takeOutboxes(group); taken {
			mark = []byte{1}
		}
	}
	if err != nil {
		return err
	}
	if at := right.Start; len(at.Key) > 0 { // this range's own row of the bucket is the same
		err = m.del(appendRaw(nil, kindBucket, at.Bucket, at.Key))
	}
	// The children that began within the new bounds no longer exist.
	last := prefixEnd(appendGroup(nil, m.group, subChild))
	if right.End.GetBucket() != 0 {
		last = childKey(m.group, right.End.Bucket, right.End.Key)
	}
	rows := appendBE64([]byte{kindGroup}, right.Group)
	return errors.Join(err, m.b.Set(mergedKey(m.group, right.Group), mark, nil),
		m.b.DeleteRange(childKey(m.group, right.Start.Bucket, right.Start.Key), last, nil),
		m.b.DeleteRange(rows, prefixEnd(slices.Clone(rows)), nil))
}

// takeRow adds a group row of another range to this range, if it has a meaning here.
func (m *Machine) takeRow(sub byte, raw, value []byte) error {
	switch sub {
	case subChild: // this range redirects to them from now on
		return m.b.Set(append(appendGroup(nil, m.group, sub), raw[groupHeadLen:]...), value, nil)
	case subGarbage: // under a new sequence, because readers of garbage do not look back
		return m.b.Set(appendGarbage(nil, m.group, m.nextSeq(), 0), value, nil)
	case subCounter, subTold:
		if len(raw) < groupHeadLen+8 {
			return corrupt(raw, errMalformed)
		}
		bucket, name := binary.BigEndian.Uint64(raw[groupHeadLen:]), string(raw[groupHeadLen+8:])
		if sub == subTold {
			return m.takeEventCounter(toldID{bucket, name}, raw, value)
		}
		var row metapb.CounterRow
		sum, err := m.count(bucket, name)
		if err = errors.Join(err, unmarshal(raw, value, &row)); err == nil {
			AddCounters(sum, &row)
		}
		return err
	case subQueue:
		return m.takeQueue(raw, value)
	}
	return nil
}

// mergedOutboxesMax is the number of merged ranges whose newest events a range remembers.
const mergedOutboxesMax = 256

// takeOutboxes remembers where the events of another range have ended, and those of the ranges that it has taken over.
// Readers learn from that whether they have missed some. It reports whether any of these ranges had events.
func (m *Machine) takeOutboxes(right topology.GroupID) (bool, error) {
	var own, taken metapb.MergedOutboxes
	var log metapb.EventLogRow
	key := appendGroup(nil, m.group, subOutboxes)
	_, err1 := m.get(key, &own)
	_, err2 := m.get(appendGroup(nil, right, subOutboxes), &taken)
	_, err3 := m.get(appendGroup(nil, right, subLog), &log)
	if log.Newest != 0 {
		taken.Ranges = append(taken.Ranges, &metapb.MergedOutbox{Group: uint64(right), Newest: log.Newest})
	}
	if err := errors.Join(err1, err2, err3); err != nil || len(taken.Ranges) == 0 {
		return false, err
	}
	all := append(own.Ranges, taken.Ranges...)
	return true, m.put(key, &metapb.MergedOutboxes{Ranges: all[max(0, len(all)-mergedOutboxesMax):]})
}

func (m *Machine) takeEventCounter(id toldID, raw, value []byte) error {
	var row metapb.EventCounterRow
	sum, err := m.toldCounter(id)
	if err = errors.Join(err, unmarshal(raw, value, &row)); err == nil {
		sum.Delivered, sum.Dead, sum.Dropped = sum.Delivered+row.Delivered, sum.Dead+row.Dead, sum.Dropped+row.Dropped
	}
	return err
}

func (m *Machine) takeQueue(raw, value []byte) error {
	id, _, ok := cutQueue(raw)
	if !ok {
		return corrupt(raw, errMalformed)
	}
	var row metapb.QueueRow
	q, err := m.queue(id)
	switch err = errors.Join(err, unmarshal(raw, value, &row)); {
	case err != nil:
		return err
	case q == nil:
		return m.put(id.key(nil, m.group, subQueue), &row)
	}
	q.Sent, q.SentBytes, q.Overflows = q.Sent+row.Sent, q.SentBytes+row.SentBytes, q.Overflows+row.Overflows
	q.Omitted += row.Omitted
	q.OmittedKms += row.OmittedKms
	q.Older = mergedOlder(q.Older, row.Older)
	q.SharedUntil = max(q.SharedUntil, row.SharedUntil)
	addUnforwarded(q, row.UnforwardedSites...)
	return nil
}
