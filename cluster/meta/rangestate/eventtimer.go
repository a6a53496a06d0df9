package rangestate

import (
	"google.golang.org/protobuf/proto"

	"cairn/cluster/meta/rangestate/notification"
	"cairn/proto/metapb"
	"cairn/storage/base/errs"
)

// TimersMax is the maximum number of timers in one FireTimers.
const TimersMax = 1000

// setTimer schedules the later events of a version's restore, which an update has just changed. was is the previous
// restore: its events that are due and were not sent yet are sent now. Without a notification configuration, a restore
// has a timer only until its data is found.
func (m *Machine) setTimer(b *metapb.BucketRow, op *metapb.UpdateVersionOp, row *metapb.ObjectRow, was *metapb.Restore, res *metapb.RangeResult) error {
	if b.GetEvents() == nil && !row.Restore.Unconfirmed {
		return nil
	}
	begun := row.Restore != was
	t, err := m.timer(op.Bucket, op.Key, row.Seq)
	if err != nil {
		return err
	}
	if t != nil && begun && b.GetEvents() != nil {
		if err := m.due(b, op.Bucket, op.Key, row, was, t, res); err != nil {
			return err
		}
	}
	if t == nil || begun {
		t = &metapb.EventTimerRow{Format: 1, VersionSeq: row.Seq}
	}
	if begun {
		t.ReadyMs = row.Restore.ReadyMs
	}
	m.follow(t, row.Restore)
	m.key = appendSeqRow(m.key[:0], kindTimer, op.Bucket, op.Key, row.Seq)
	return m.put(m.key, t)
}

// timer returns the timer of a version, or nil.
func (m *Machine) timer(bucket uint64, key []byte, seq uint64) (*metapb.EventTimerRow, error) {
	t := &metapb.EventTimerRow{}
	m.key = appendSeqRow(m.key[:0], kindTimer, bucket, key, seq)
	ok, err := m.get(m.key, t)
	if err != nil || !ok {
		return nil, err
	}
	return t, nil
}

// follow copies the times of a restore to a timer. The event that a restore is ready is sent only once.
func (m *Machine) follow(t *metapb.EventTimerRow, r *metapb.Restore) {
	if t.ReadyMs != 0 || r.ReadyMs > m.now() {
		t.ReadyMs = r.ReadyMs
	}
	t.ExpiresMs, t.Unconfirmed = r.ExpiresMs, r.Unconfirmed
}

// due sends the events of a timer that are due and removes their times from it. r is the restore that the timer belongs
// to, or nil if that has ended.
func (m *Machine) due(b *metapb.BucketRow, bucket uint64, key []byte, row *metapb.ObjectRow, r *metapb.Restore, t *metapb.EventTimerRow, res *metapb.RangeResult) error {
	told := func(kind notification.Type, expiryMS int64) error {
		e := m.wanted(b, kind, bucket, key)
		e.class, e.expiryMS = string(classOf(row)), expiryMS
		return m.tellVersion(&e, b, bucket, key, row, res)
	}
	if !t.Unconfirmed && t.ReadyMs != 0 && t.ReadyMs <= m.now() {
		t.ReadyMs = 0
		if err := told(notification.ObjectRestoreCompleted, r.GetExpiresMs()); err != nil {
			return err
		}
	}
	if r == nil {
		t.ReadyMs, t.ExpiresMs = 0, 0
	}
	if t.ExpiresMs != 0 && t.ExpiresMs <= m.now() {
		t.ExpiresMs = 0
		return told(notification.ObjectRestoreDelete, 0)
	}
	return nil
}

// endTimer deletes the timer of a version that is being removed, if it has one. Events that are due are sent first.
func (m *Machine) endTimer(bucket uint64, key []byte, row *metapb.ObjectRow) error {
	t, err := m.timer(bucket, key, row.Seq)
	if err != nil || t == nil {
		return err
	}
	id := &metapb.EventTimerID{Bucket: bucket, Key: key, VersionSeq: row.Seq}
	if err := m.runTimer(id, t, &metapb.RangeResult{}); err != nil {
		return err
	}
	m.key = appendSeqRow(m.key[:0], kindTimer, bucket, key, row.Seq)
	return m.del(m.key)
}

// fireTimers sends the due events of timers. Timers that do not exist, are not due or belong to another range are
// skipped. A full queue of a target is ignored, because time does not wait for it. The command needs no outcome row:
// after an event was sent, it is no longer due.
func (m *Machine) fireTimers(op *metapb.FireTimersOp) (*metapb.RangeResult, error) {
	if len(op.GetIds()) > TimersMax {
		return refuse(errs.InvalidArgument, "too many timers"), nil
	}
	res := &metapb.RangeResult{Ok: true}
	for _, id := range op.GetIds() {
		if checkKey(id.GetBucket(), id.GetKey()) != "" || !contains(&m.bounds, id.Bucket, id.Key) {
			continue
		}
		if op.Found != nil {
			if err := m.confirmRestore(id, op.Found); err != nil {
				return nil, err
			}
		}
		if err := m.fireTimer(id, res); err != nil {
			return nil, err
		}
	}
	return res, nil
}

func (m *Machine) fireTimer(id *metapb.EventTimerID, res *metapb.RangeResult) error {
	t, err := m.timer(id.Bucket, id.Key, id.VersionSeq)
	if err != nil || t == nil {
		return err
	}
	before := proto.CloneOf(t)
	if err := m.runTimer(id, t, res); err != nil {
		return err
	}
	m.key = appendSeqRow(m.key[:0], kindTimer, id.Bucket, id.Key, id.VersionSeq)
	switch {
	case t.ReadyMs == 0 && t.ExpiresMs == 0:
		return m.del(m.key)
	case !proto.Equal(t, before):
		return m.put(m.key, t)
	}
	return nil
}

// runTimer sends the due events of t. It clears the timer if the version no longer exists or its bucket has no
// notification configuration.
func (m *Machine) runTimer(id *metapb.EventTimerID, t *metapb.EventTimerRow, res *metapb.RangeResult) error {
	b, err := m.bucketRow(id.Bucket)
	if err != nil {
		return err
	}
	row, _, err := m.bySeq(id.Bucket, id.Key, id.VersionSeq)
	if err != nil {
		return err
	}
	if row.GetRestore().GetUnconfirmed() {
		return nil
	}
	if b.GetEvents() == nil || row == nil {
		t.ReadyMs, t.ExpiresMs = 0, 0
		return nil
	}
	if row.Restore != nil { // it may have been changed while the bucket had no notification configuration
		m.follow(t, row.Restore)
	}
	return m.due(b, id.Bucket, id.Key, row, row.Restore, t, res)
}
