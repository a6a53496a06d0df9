package rangestate

import (
	"encoding/binary"
	"slices"

	"cairn/proto/metapb"
	"cairn/storage/base/errs"
	"cairn/storage/topology"
)

const deadErrorMax = 1024 // bytes of the error in a dead letter

// format6DeadLetters is how many dead letters of a target an AckEvents before format 7 leaves. Old logs depend on that effect.
const format6DeadLetters = 10000

// bury stores an event as a dead letter.
func (a *ack) bury(seq uint64, why string, raw, value []byte) error {
	row := &metapb.DeadEventRow{Format: 1, Event: &metapb.EventRow{}, Error: cutText(why, deadErrorMax), AtMs: a.m.now()}
	if err := row.Event.UnmarshalVT(value); err != nil {
		return corrupt(raw, err)
	}
	if a.m.format >= topology.Format7 {
		row.CountedBytes = uint64(len(value) + len(row.Error))
	}
	a.t.Dead++
	a.t.DeadBytes += row.CountedBytes
	a.m.key = binary.BigEndian.AppendUint64(appendDead(a.m.key[:0], a.m.group, a.op.Target), seq)
	return a.m.put(a.m.key, row)
}

// limitDeadOfFormat6 deletes the oldest dead letters above format6DeadLetters, for a command before format 7. Counted
// bytes show that the store has format 7 by now, and that only the proposer has not heard of it.
func (m *Machine) limitDeadOfFormat6(target string, t *metapb.EventTargetRow) error {
	if m.format >= topology.Format7 || t.DeadBytes > 0 || t.Dead <= format6DeadLetters {
		return nil
	}
	start := appendDead(nil, m.group, target)
	return m.iterate(start, prefixEnd(slices.Clone(start)), func(raw []byte, _ func() ([]byte, error)) (bool, error) {
		t.Dead--
		return t.Dead > format6DeadLetters, m.del(raw)
	})
}

// dropDeadEvents deletes dead letters of a target. Those that do not exist are skipped, so a repetition changes nothing.
func (m *Machine) dropDeadEvents(op *metapb.DropDeadEventsOp) (*metapb.RangeResult, error) {
	if detail := checkTarget(op.GetTarget()); detail != "" {
		return refuse(errs.InvalidArgument, detail), nil
	}
	if len(op.Seqs) > AckDeadMax {
		return refuse(errs.InvalidArgument, "too many dead letters"), nil
	}
	for _, seq := range op.Seqs {
		var row metapb.DeadEventRow
		key := binary.BigEndian.AppendUint64(appendDead(nil, m.group, op.Target), seq)
		ok, err := m.get(key, &row)
		if err != nil {
			return nil, err
		}
		if !ok {
			continue
		}
		t, err := m.changeTarget(op.Target)
		if err != nil {
			return nil, err
		}
		t.Dead--
		t.DeadBytes -= row.CountedBytes
		if err := m.del(key); err != nil {
			return nil, err
		}
		if err := m.countDeadEnd(toldID{row.Event.GetBucket(), op.Target}, op.Dropped); err != nil {
			return nil, err
		}
	}
	return &metapb.RangeResult{Ok: true}, nil
}

// countDeadEnd counts a dead letter as dropped or delivered, from format 7 on.
func (m *Machine) countDeadEnd(id toldID, dropped bool) error {
	if m.format < topology.Format7 {
		return nil
	}
	c, err := m.toldCounter(id)
	if err != nil {
		return err
	}
	if dropped {
		c.Dropped++
	} else {
		c.Delivered++
	}
	return m.handOnIfDropped(id)
}
