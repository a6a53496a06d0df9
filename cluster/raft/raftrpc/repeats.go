package raftrpc

import (
	"cairn/cluster/raft/multiraft"
	"cairn/proto/nodepb"
)

// A heartbeat has over 100 bytes, and almost always equals the last one of its replicas. So both ends of a stream
// remember heartbeats in numbered slots, and a repetition costs a byte or two.

// beatKey is the whole content of a heartbeat.
type beatKey struct {
	envelope multiraft.Envelope
	protocol uint32
	term     uint64
}

// expand turns the repetitions of a message into heartbeats, which then come first, and fills the slots that the
// message names. A repetition of an empty slot has no receiver, and so gets an error.
func expand(m *nodepb.RaftBeats, slots map[uint32]*nodepb.RaftBeat) {
	m.Repeats = m.Repeats[:min(len(m.Repeats), beatsMax)]
	all := make([]*nodepb.RaftBeat, 0, len(m.Repeats)+len(m.Beats))
	for i, slot := range m.Repeats {
		all = append(all, &nodepb.RaftBeat{Call: m.Sequence + uint64(i), Envelope: slots[slot].GetEnvelope(), Term: slots[slot].GetTerm()})
	}
	for _, b := range m.Beats {
		if b.Slot != 0 && b.Slot <= beatsMax {
			slots[b.Slot] = b
		}
	}
	m.Beats = append(all, m.Beats...)
}

// abbreviate replaces the answers to an expanded message with their number, if the message had only repetitions, and
// all were accepted with nothing to report.
func abbreviate(rep *nodepb.RaftBeatsReply, m *nodepb.RaftBeats) {
	if rep.Remembers = len(m.Repeats) < len(m.Beats); rep.Remembers || len(rep.Answers) < len(m.Beats) {
		return
	}
	for _, r := range rep.Answers {
		if a := r.Answer; !a.GetSuccess() || a.Term != m.Beats[r.Call-m.Sequence].Term || a.Space != uint32(multiraft.SpaceEnough) {
			return
		}
	}
	rep.Accepted, rep.Answers = uint32(len(rep.Answers)), nil
}
