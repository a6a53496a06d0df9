package rangestate

import (
	"slices"

	"cairn/proto/metapb"
	"cairn/storage/base/errs"
	"cairn/storage/topology"
)

// A bucket may be deleted and created again with the same name while events of the old bucket are still queued in a
// range. Events of one key must arrive in order, so the events of the new bucket wait for those of the old one.
// dropBucket reports what may still be undelivered (EventsWait), the system group stores this for the name, and the
// rows of the new bucket pass it to the ranges that write its events.

// eventWaitsMax is the maximum number of waits of a range. Above it, events of buckets that were created again may
// arrive too early.
const eventWaitsMax = 1000

// undelivered returns the events written in this range so far that later events of a key may have to wait for: those in
// its own outbox, and those that the outbox waits for.
func (m *Machine) undelivered() ([]*metapb.EventsWait, error) {
	log, err := m.readLog()
	if err != nil {
		return nil, err
	}
	var out []*metapb.EventsWait
	if had, err := m.hadEvents(log); err != nil {
		return nil, err
	} else if had {
		out = append(out, &metapb.EventsWait{Group: uint64(m.group), Seq: m.clock.Seq})
	}
	if log.WaitGroup != 0 {
		out = append(out, &metapb.EventsWait{Group: log.WaitGroup, Seq: log.WaitSeq})
	}
	for _, w := range log.Waits {
		out = append(out, &metapb.EventsWait{Group: w.Group, Seq: w.Seq})
	}
	return out, nil
}

// hadEvents reports whether receivers may have seen sequencers for the keys of this range. From format 4 on, that
// includes events that were written while the keys belonged to a parent, or to a range that was merged into this one.
func (m *Machine) hadEvents(log *metapb.EventLogRow) (bool, error) {
	if log.Newest != 0 || m.format < topology.Format4 {
		return log.Newest != 0, nil
	}
	if m.desc.Absorbed != 0 || m.outbox.logDirty {
		return true, nil
	}
	return m.get(appendGroup(nil, m.group, subLog), &metapb.EventLogRow{})
}

// waitFor makes the events of a bucket that gets its first notification configuration in this range wait for those of
// earlier buckets with the same name.
func (m *Machine) waitFor(row, old *metapb.BucketRow) error {
	after := row.GetEvents().GetAfter()
	if len(after) == 0 || old.GetEvents() != nil {
		return nil
	}
	log, err := m.eventLog()
	if err != nil {
		return err
	}
	for _, w := range after {
		// Receivers compare the sequencers of a key's events.
		m.clock.Seq, m.clockDirty = max(m.clock.Seq, w.Seq), true
	}
	for _, w := range after {
		if w.Group != uint64(m.group) && len(log.Waits) < eventWaitsMax { // the range's own outbox is in order anyway
			log.Waits = append(log.Waits, &metapb.EventsWait{Group: w.Group, Seq: w.Seq, From: m.clock.Seq})
		}
	}
	return nil
}

// waitForParent makes a new child range deliver nothing until its parent has delivered the events that it had at the
// split, and until the waits of the parent are over. Nothing is written if the parent's keys never had an event and it
// does not wait itself.
func (m *Machine) waitForParent(child topology.GroupID) error {
	log, err := m.readLog()
	if err != nil {
		return err
	}
	row := &metapb.EventLogRow{Format: 1}
	if log.Newest != 0 || log.WaitGroup != 0 || len(log.Waits) > 0 {
		row.WaitGroup, row.WaitSeq = uint64(m.group), m.clock.Seq
	} else if had, err := m.hadEvents(log); err != nil || !had {
		return err
	}
	for _, w := range log.Waits {
		row.Waits = append(row.Waits, &metapb.EventsWait{Group: w.Group, Seq: w.Seq}) // all events of the child are later
	}
	m.key = appendGroup(m.key[:0], child, subLog)
	return m.put(m.key, row)
}

// eventsReady ends waits whose events have been delivered. It returns Conflict if the range waits for another sequence
// of its parent.
func (m *Machine) eventsReady(op *metapb.EventsReadyOp) (*metapb.RangeResult, error) {
	log, err := m.readLog()
	if err != nil {
		return nil, err
	}
	if log.WaitGroup == 0 && len(log.Waits) == 0 {
		return &metapb.RangeResult{Ok: true}, nil
	}
	if log.WaitGroup != 0 && log.WaitSeq != op.GetWaitSeq() {
		return refuse(errs.Conflict, "the range waits for another sequence of its parent"), nil
	}
	if log, err = m.eventLog(); err != nil {
		return nil, err
	}
	log.WaitGroup, log.WaitSeq = 0, 0
	log.Waits = slices.DeleteFunc(log.Waits, func(w *metapb.EventsWait) bool { return metapb.Contains(op.Waits, w) })
	return &metapb.RangeResult{Ok: true}, nil
}
