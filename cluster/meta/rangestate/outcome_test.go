package rangestate

import (
	"testing"

	"google.golang.org/protobuf/proto"

	"cairn/proto/metapb"
	"cairn/storage/base/errs"
	"cairn/storage/topology"
)

// TestHeldOutcomeSurvivesChangesOfItsRow repeats a PUT whose row holds its outcome, after each thing that can happen to
// that row. TestRandom does the same with all commands of format 1.
func TestHeldOutcomeSurvivesChangesOfItsRow(t *testing.T) {
	do := func(s *store, op *metapb.RangeCommand) *metapb.RangeResult {
		op.Version = uint32(topology.Format3)
		return s.apply(op)
	}
	replica := func(marker bool) func(*store, *metapb.RangeResult) *metapb.RangeCommand {
		return func(s *store, first *metapb.RangeResult) *metapb.RangeCommand {
			row := s.put(1, "k", 10).Row
			if marker {
				row = &metapb.ObjectRow{DeleteMarker: true}
			}
			row.Seq, row.Nonce, row.ModifiedMs, row.Outcome = first.VersionSeq+1<<20, 7, s.now, outcomeHeld
			return &metapb.RangeCommand{Id: s.id16(), IssuedMs: s.now, Op: &metapb.RangeCommand_PutReplica{PutReplica: &metapb.PutReplicaOp{Bucket: 1, Key: []byte("k"), Row: row}}}
		}
	}
	for name, next := range map[string]func(*store, *metapb.RangeResult) *metapb.RangeCommand{
		"another key":      func(s *store, _ *metapb.RangeResult) *metapb.RangeCommand { return s.command(s.put(1, "other", 10)) },
		"overwritten":      func(s *store, _ *metapb.RangeResult) *metapb.RangeCommand { return s.command(s.put(1, "k", 10)) },
		"deleted":          func(s *store, _ *metapb.RangeResult) *metapb.RangeCommand { return s.command(s.delete(1, "k")) },
		"replica":          replica(false),
		"replica's marker": replica(true),
	} {
		t.Run(name, func(t *testing.T) {
			s := newStore(t)
			s.bucket(1, metapb.Versioning_VERSIONING_ENABLED)
			outcomes := func() (n int) {
				for _, kv := range dump(t, s.db) {
					if kv[0][0] == kindOutcome {
						n++
					}
				}
				return n
			}
			before, cmd := outcomes(), s.command(s.put(1, "k", 10))
			cmd.Id, cmd.IssuedMs = cmd.GetPutObject().Row.WriteId, s.now+5000
			first := do(s, proto.CloneOf(cmd))
			if !first.Ok || outcomes() != before {
				t.Fatalf("%v, with %d new outcome rows", first, outcomes()-before)
			}
			s.now += 1000
			if res := do(s, next(s, first)); !res.Ok {
				t.Fatalf("got %v, want the command after the first PUT to succeed", res)
			}
			s.now = cmd.IssuedMs + retentionMS
			if again := do(s, proto.CloneOf(cmd)); !proto.Equal(again, first) {
				t.Fatalf("the repetition got %v, want %v", again, first)
			}
			s.now++
			wantKind(t, do(s, proto.CloneOf(cmd)), errs.TooLate, false)
		})
	}
}
