package rangestate

import (
	"encoding/binary"
	"slices"
	"strings"

	"cairn/proto/metapb"
	"cairn/storage/base/errs"
)

// Limits of the commands on the outbox.
const (
	AckRowsMax  = 5000        // rows of the outbox that one AckEvents reads, including those of other targets
	AckDeadMax  = 1000        // dead letters in one AckEvents, or sequences in one DropDeadEvents
	TrimRowsMax = 5 * RowsMax // rows that one TrimEvents reads
	targetMax   = 256         // bytes of a target's name
	peekMax     = 16          // rows after the acknowledged ones that are read to find the target's next event
)

// checkTarget checks the name of a target in a command. It returns what is wrong, or "" if nothing is.
func checkTarget(name string) string {
	if name == "" || len(name) > targetMax || strings.IndexByte(name, 0) >= 0 {
		return "malformed name of a target"
	}
	return ""
}

// glance contains the fields of an event that an iteration over the outbox needs. The memory that it refers to is valid
// until the next row is read.
type glance struct {
	seq    uint64
	size   uint64
	timeMS int64
	bucket uint64
	target []byte
	bridge bool
}

// targets returns the targets of the event, as event.targets does.
func (g *glance) targets() (out [2]string) {
	out[0] = string(g.target)
	if g.bridge && out[0] != DefaultBus {
		out[1] = DefaultBus
	}
	return out
}

// isFor reports whether the event is sent to a target.
func (g *glance) isFor(target string) bool {
	return string(g.target) == target || g.bridge && target == DefaultBus
}

// glanceAt decodes only the required fields of a row of the outbox.
func glanceAt(raw, value []byte) (g glance, err error) {
	if len(raw) != eventHeadLen+8 {
		return g, corrupt(raw, errMalformed)
	}
	g.seq, g.size = binary.BigEndian.Uint64(raw[eventHeadLen:]), uint64(len(value))
	w := wire{b: value}
	for w.next() {
		switch w.num {
		case 3:
			g.timeMS = int64(w.val)
		case 4:
			g.bucket = w.val
		case 19:
			g.target = w.buf
		case 21:
			g.bridge = w.val != 0
		}
	}
	if w.bad {
		return g, corrupt(raw, errMalformed)
	}
	return g, nil
}

// ---- AckEvents ----

// ackEvents advances the cursor of a target. It reads at most AckRowsMax rows. If there are more up to op.to, the
// cursor stops before op.to and the result's more is true. version_seq is the new cursor.
//
// The result is Conflict if the cursor is not at op.from, if nothing is queued, or if op.to is above the newest event.
// A repetition therefore changes nothing.
func (m *Machine) ackEvents(op *metapb.AckEventsOp) (*metapb.RangeResult, error) {
	if detail := checkAck(op); detail != "" {
		return refuse(errs.InvalidArgument, detail), nil
	}
	known, err := m.target(op.Target)
	if err != nil {
		return nil, err
	}
	log, err := m.readLog()
	if err != nil {
		return nil, err
	}
	if known.row.Queued == 0 || known.row.Cursor != op.From || op.To > log.Newest {
		return refuse(errs.Conflict, "the target's cursor is elsewhere by now"), nil
	}
	a := ack{m: m, op: op, dead: op.Dead, trimmed: log.Trimmed}
	if a.t, err = m.changeTarget(op.Target); err != nil {
		return nil, err
	}
	if err := a.run(); err != nil {
		return nil, err
	}
	return &metapb.RangeResult{Ok: true, VersionSeq: a.t.Cursor, More: a.t.Cursor < op.To}, nil
}

func checkAck(op *metapb.AckEventsOp) string {
	if detail := checkTarget(op.GetTarget()); detail != "" {
		return detail
	}
	if op.To <= op.From {
		return "an ack moves the cursor on"
	}
	if len(op.Dead) > AckDeadMax {
		return "too many dead letters"
	}
	last := op.From
	for _, d := range op.Dead {
		if d.GetSeq() <= last || d.Seq > op.To {
			return "dead letters lie in what is acknowledged, in order"
		}
		last = d.Seq
	}
	return ""
}

// ack processes one AckEvents.
type ack struct {
	m    *Machine
	op   *metapb.AckEventsOp
	t    *metapb.EventTargetRow
	dead []*metapb.DeadEvent // the entries of op.dead that have not been reached yet

	trimmed uint64 // up to this sequence, only events that a target waits for are kept
	rows    int    // rows read, up to op.to
	peeked  int    // rows read after op.to
	last    int64  // time of the last row read
	over    []toldID
}

func (a *ack) run() error {
	start, end := appendEvent(nil, a.m.group, a.op.From+1), prefixEnd(appendEvents(nil, a.m.group))
	if err := a.m.iterate(start, end, a.row); err != nil {
		return err
	}
	if a.rows <= AckRowsMax {
		a.t.Cursor = a.op.To
	}
	// The time of the target's next event is known if that was among the rows read. Otherwise it is not before the time of
	// the last row read.
	if a.t.OldestMs = a.last; a.t.Queued == 0 {
		a.t.OldestMs = 0
	}
	for _, id := range a.over {
		if err := a.m.handOnIfDropped(id); err != nil {
			return err
		}
	}
	return a.m.limitDeadOfFormat6(a.op.Target, a.t)
}

// row processes the next row after the cursor. It returns false to end the iteration.
func (a *ack) row(raw []byte, value func() ([]byte, error)) (bool, error) {
	v, err := value()
	if err != nil {
		return false, errs.Wrap(errs.DriveFailed, "rangestate.read", "", err)
	}
	g, err := glanceAt(raw, v)
	if err != nil {
		return false, err
	}
	if g.seq > a.op.To {
		a.peeked++
		a.last = g.timeMS
		return a.t.Queued > 0 && a.peeked < peekMax && !g.isFor(a.op.Target), nil
	}
	if a.rows++; a.rows > AckRowsMax {
		return false, nil
	}
	a.last = g.timeMS
	if a.rows == AckRowsMax {
		a.t.Cursor = g.seq
	}
	if !g.isFor(a.op.Target) {
		return true, nil
	}
	return true, a.take(&g, raw, v)
}

// take removes an event of the target from its queue, and deletes the event if it was kept only for this target.
func (a *ack) take(g *glance, raw, value []byte) error {
	id := toldID{g.bucket, a.op.Target}
	c, err := a.m.toldCounter(id)
	if err != nil {
		return err
	}
	a.t.Queued--
	a.t.QueuedBytes -= g.size
	c.Queued--
	if c.QueuedBytes -= int64(g.size); c.Queued == 0 && !slices.Contains(a.over, id) {
		a.over = append(a.over, id)
	}
	for len(a.dead) > 0 && a.dead[0].Seq < g.seq {
		a.dead = a.dead[1:] // the target has no such event
	}
	switch {
	case len(a.dead) > 0 && a.dead[0].Seq == g.seq:
		c.Dead++
		if err := a.bury(g.seq, a.dead[0].Error, raw, value); err != nil {
			return err
		}
	case a.op.Dropped:
		c.Dropped++
	default:
		c.Delivered++
	}
	if g.seq > a.trimmed {
		return nil
	}
	if waited, err := a.m.waited(g, a.op.Target); waited || err != nil {
		return err
	}
	return a.m.forget(g, raw)
}

// cutText returns at most the first bytesMax bytes of s, without invalid UTF-8.
func cutText(s string, bytesMax int) string {
	return strings.ToValidUTF8(s[:min(len(s), bytesMax)], "")
}

// ---- the other commands ----

// holdEvents sets whether commands that would create another event for a target are rejected.
func (m *Machine) holdEvents(op *metapb.HoldEventsOp) (*metapb.RangeResult, error) {
	if detail := checkTarget(op.GetTarget()); detail != "" {
		return refuse(errs.InvalidArgument, detail), nil
	}
	known, err := m.target(op.Target)
	if err != nil {
		return nil, err
	}
	if known.row.Held != op.Held {
		t, err := m.changeTarget(op.Target)
		if err != nil {
			return nil, err
		}
		t.Held = op.Held
	}
	return &metapb.RangeResult{Ok: true}, nil
}

// trimEvents deletes events up to a sequence, except those that a target still waits for. These are deleted when the
// last such target has finished with them. It reads at most rows_max rows, or TrimRowsMax, starting where the last
// command ended. The result's more is true if there are more.
func (m *Machine) trimEvents(op *metapb.TrimEventsOp) (*metapb.RangeResult, error) {
	left := int(op.GetRowsMax())
	if left == 0 || left > TrimRowsMax {
		left = TrimRowsMax
	}
	log, err := m.readLog()
	if err != nil {
		return nil, err
	}
	to := min(op.GetTo(), log.Newest)
	res := &metapb.RangeResult{Ok: true}
	if to <= log.Trimmed {
		return res, nil
	}
	if log, err = m.eventLog(); err != nil {
		return nil, err
	}
	start, end := appendEvent(nil, m.group, log.Trimmed+1), prefixEnd(appendEvent(nil, m.group, to))
	err = m.iterate(start, end, func(raw []byte, value func() ([]byte, error)) (bool, error) {
		if left == 0 {
			res.More = true
			return false, nil
		}
		left--
		v, err := value()
		if err != nil {
			return false, errs.Wrap(errs.DriveFailed, "rangestate.read", "", err)
		}
		g, err := glanceAt(raw, v)
		if err != nil {
			return false, err
		}
		log.Trimmed = g.seq
		if waited, err := m.waited(&g, ""); waited || err != nil {
			return true, err
		}
		return true, m.forget(&g, raw)
	})
	if err == nil && !res.More {
		log.Trimmed = to
	}
	return res, err
}

// waited reports whether a target still waits for an event. The target named but, if any, is ignored.
func (m *Machine) waited(g *glance, but string) (bool, error) {
	for _, name := range g.targets() {
		if name == "" || name == but {
			continue
		}
		t, err := m.target(name)
		if err != nil {
			return false, err
		}
		if t.row.Queued > 0 && t.row.Cursor < g.seq {
			return true, nil
		}
	}
	return false, nil
}

// forget deletes an event from the outbox.
func (m *Machine) forget(g *glance, raw []byte) error {
	log, err := m.eventLog()
	if err != nil {
		return err
	}
	log.Rows--
	log.Bytes -= g.size
	return m.del(raw)
}
