package rangestate

import (
	"bytes"

	"cairn/proto/metapb"
)

// Most commands are PUTs of objects that outlive their outcome. An outcome row for each would double the rows that the
// state store sorts, and would have to be swept again. So if the ID of a PutObject is its write ID, the object's row
// stands for the outcome for as long as it is the current version. When it stops being that, releaseOutcome writes the
// outcome row. A repetition gets the same response either way.

// ObjectRow.outcome contains the parts of the result that the rest of the row does not.
const (
	outcomeHeld      = 1 << iota // the row stands for the outcome
	outcomeVersioned             // RangeResult.versioned
	outcomeEvents                // RangeResult.events
	outcomeQueued                // RangeResult.queued

	outcomeAheadShift = iota // the remaining bits: by how many ms the command's issue time was ahead of modified_ms
)

// holdsOutcome reports whether the row of op stands for its outcome if it is stored.
func holdsOutcome(cmd *metapb.RangeCommand, op *metapb.PutObjectOp) bool {
	return bytes.Equal(cmd.Id, op.Row.WriteId)
}

// holdOutcome records in a new current version that cmd has stored it, with the result res.
func (m *Machine) holdOutcome(cmd *metapb.RangeCommand, row *metapb.ObjectRow, res *metapb.RangeResult) {
	row.Outcome = outcomeHeld | uint64(max(0, cmd.IssuedMs-row.ModifiedMs))<<outcomeAheadShift
	if res.Versioned {
		row.Outcome |= outcomeVersioned
	}
	if res.Events {
		row.Outcome |= outcomeEvents
	}
	if m.queued {
		row.Outcome |= outcomeQueued
	}
}

// heldOutcome returns the outcome row that a current version stands for. It returns nil if there is none, or if it has
// expired. cur may be nil.
func (m *Machine) heldOutcome(cur *metapb.ObjectRow) (*metapb.OutcomeRow, error) {
	held := cur.GetOutcome()
	at := cur.GetModifiedMs() + int64(held>>outcomeAheadShift)
	if held&outcomeHeld == 0 || expired(at, retentionMS, m.now()) {
		return nil, nil
	}
	out, err := (&metapb.RangeResult{
		Ok: true, TimeMs: cur.ModifiedMs, VersionSeq: cur.Seq, VersionNonce: cur.Nonce, NullVersion: cur.NullVersion,
		Versioned: held&outcomeVersioned != 0, Events: held&outcomeEvents != 0, Queued: held&outcomeQueued != 0,
	}).MarshalVT()
	return &metapb.OutcomeRow{AtMs: at, Result: out}, err
}

// releaseOutcome must be called for every version that stops being the current one. It moves the outcome out of its
// row.
func (m *Machine) releaseOutcome(bucket uint64, key []byte, cur *metapb.ObjectRow) error {
	row, err := m.heldOutcome(cur)
	if cur.Outcome = 0; row == nil || err != nil {
		return err
	}
	m.key = append(appendRow(m.key[:0], kindOutcome, bucket, key), cur.WriteId...)
	return m.put(m.key, row)
}
