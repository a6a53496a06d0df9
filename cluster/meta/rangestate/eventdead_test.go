package rangestate

import (
	"math"
	"testing"

	"cairn/proto/metapb"
	"cairn/storage/topology"
	"cairn/test/testkit/tier"
)

// mustApplyAs applies a command with the version of a format.
func (s *store) mustApplyAs(format topology.Format, cmd *metapb.RangeCommand) {
	s.t.Helper()
	cmd.Version = uint32(format)
	if res := s.apply(cmd); !res.Ok {
		s.t.Fatalf("the command was rejected: %v", res)
	}
}

// addDead writes events for the target "q", and makes them dead letters.
func (s *store) addDead(format topology.Format, n int) {
	s.puts(1, n)
	for row := s.targetRow("q"); row.Queued > 0; row = s.targetRow("q") {
		page := got(s.view().Events(&EventQuery{After: row.Cursor, Target: "q", Limit: AckDeadMax}))
		op := &metapb.AckEventsOp{Target: "q", From: row.Cursor, To: page.Next}
		for _, e := range page.Items {
			op.Dead = append(op.Dead, &metapb.DeadEvent{Seq: e.Seq, Error: "no"})
		}
		s.mustApplyAs(format, s.command(op))
	}
}

func TestDeadLetterLimit(t *testing.T) {
	tier.CI(t)
	s := newStore(t)
	s.notified(1, metapb.Versioning_VERSIONING_NEVER, everything())
	for _, step := range []struct {
		name        string
		format      topology.Format
		added, kept int
	}{
		{"old logs keep the newest ones", topology.Format6, format6DeadLetters + 20, format6DeadLetters},
		{"format 7 keeps all", topology.Format7, 20, format6DeadLetters + 20},
		{"so does a proposer that has not heard of it", topology.Format6, 1, format6DeadLetters + 21},
	} {
		s.addDead(step.format, step.added)
		dead := got(s.view().DeadEvents("q", 0, math.MaxInt))
		if row := s.targetRow("q"); len(dead) != step.kept || row.Dead != uint64(step.kept) || dead[len(dead)-1].Seq != s.outboxLog().Newest {
			t.Errorf("%s: got %d dead letters and %v, want %d", step.name, len(dead), row, step.kept)
		}
	}
}

func TestEndOfADeadLetterIsCountedOnceFromFormat7On(t *testing.T) {
	s := newStore(t)
	s.notified(1, metapb.Versioning_VERSIONING_NEVER, everything())
	s.addDead(topology.Format6, 2)
	if row := s.targetRow("q"); row.DeadBytes != 0 {
		t.Errorf("format 6 has written %v, which its release would not", row)
	}
	s.addDead(topology.Format7, 3)
	dead := got(s.view().DeadEvents("q", 0, 10))
	if row := s.targetRow("q"); row.DeadBytes < 3*uint64(dead[2].Row.Event.SizeVT()) {
		t.Errorf("got %v, want the bytes of three events", row)
	}
	for i, step := range []struct {
		format                     topology.Format
		dropped                    bool
		wantDelivered, wantDropped int64
	}{
		{topology.Format6, true, 0, 0}, {topology.Format7, true, 0, 1}, {topology.Format7, false, 1, 1},
		{topology.Format7, true, 1, 2}, {topology.Format6, false, 1, 2},
	} {
		for range 2 {
			s.mustApplyAs(step.format, s.command(&metapb.DropDeadEventsOp{Target: "q", Seqs: []uint64{dead[i].Seq}, Dropped: step.dropped}))
		}
		if c := s.eventCounter(1, "q"); c.Delivered != step.wantDelivered || c.Dropped != step.wantDropped || c.Dead != 5 {
			t.Errorf("after step %d, the counter is %v, want %+v", i, c, step)
		}
	}
	if row := s.targetRow("q"); row.Dead != 0 || row.DeadBytes != 0 {
		t.Errorf("got %v, want no dead letters and no bytes", row)
	}
}
