package raftrpc

import (
	"testing"

	"cairn/proto/nodepb"
)

// An abbreviated answer extends the leader's lease, so it must stand for nothing but an acceptance.
func TestOnlyPlainAcceptancesAreAbbreviated(t *testing.T) {
	for name, second := range map[string]*nodepb.RaftAppended{
		"accepted": {Term: 4, Success: true}, "refused": {Term: 4}, "later term": {Term: 5, Success: true},
		"low on space": {Term: 4, Success: true, Space: 1}, "error": nil,
	} {
		slots := map[uint32]*nodepb.RaftBeat{}
		expand(&nodepb.RaftBeats{Beats: []*nodepb.RaftBeat{{Slot: 1, Term: 3}, {Slot: 2, Term: 4}}}, slots)
		m := &nodepb.RaftBeats{Sequence: 7, Repeats: []uint32{1, 2}}
		expand(m, slots)
		rep := &nodepb.RaftBeatsReply{Answers: []*nodepb.RaftAppendReply{{Call: 8, Answer: second}, {Call: 7, Answer: &nodepb.RaftAppended{Term: 3, Success: true}}}}
		abbreviate(rep, m)
		if want := name == "accepted"; (rep.Accepted == 2) != want || int(rep.Accepted)+len(rep.Answers) != 2 {
			t.Errorf("%s: the reply is %v, want it abbreviated: %v", name, rep, want)
		}
	}
}
