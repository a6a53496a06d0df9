package raftrpc

import (
	"errors"
	"strings"
	"time"

	"github.com/hashicorp/raft"

	"cairn/cluster/net/rpc"
	"cairn/cluster/raft/multiraft"
	"cairn/proto/nodepb"
	"cairn/storage/base/errs"
	"cairn/storage/topology"
)

func fromEnvelope(e multiraft.Envelope, h raft.RPCHeader) *nodepb.RaftEnvelope {
	return &nodepb.RaftEnvelope{Group: uint64(e.Group), From: string(e.From), To: string(e.To), Protocol: uint32(h.ProtocolVersion),
		ByLog: e.By.Log, ByCount: e.By.Count, ByMark: e.By.Mark, ForLog: e.For.Log, ForCount: e.For.Count, ForMark: e.For.Mark,
		BeforeLog: e.Before.Log, BeforeCount: e.Before.Count, BeforeMark: e.Before.Mark, ForCheckpoint: e.ForCheckpoint, PreviousSum: e.PreviousSum,
		CatchingUp: e.CatchingUp}
}

func toEnvelope(e *nodepb.RaftEnvelope) multiraft.Envelope {
	return multiraft.Envelope{Group: topology.GroupID(e.GetGroup()), From: topology.ReplicaID(e.GetFrom()), To: topology.ReplicaID(e.GetTo()),
		By:     multiraft.Start{Log: e.GetByLog(), Count: e.GetByCount(), Mark: e.GetByMark()},
		For:    multiraft.Start{Log: e.GetForLog(), Count: e.GetForCount(), Mark: e.GetForMark()},
		Before: multiraft.Start{Log: e.GetBeforeLog(), Count: e.GetBeforeCount(), Mark: e.GetBeforeMark()},

		ForCheckpoint: e.GetForCheckpoint(), PreviousSum: e.GetPreviousSum(), CatchingUp: e.GetCatchingUp()}
}

// header returns what raft expects of a sender: its ID and address are the replica ID.
func header(protocol uint32, id string) raft.RPCHeader {
	return raft.RPCHeader{ProtocolVersion: raft.ProtocolVersion(protocol), ID: []byte(id), Addr: []byte(id)}
}

// fromAppend converts an append. It shares the entries' data, which raft does not change.
func fromAppend(e multiraft.Envelope, req *raft.AppendEntriesRequest) *nodepb.RaftAppend {
	m := &nodepb.RaftAppend{
		Envelope: fromEnvelope(e, req.RPCHeader), Term: req.Term,
		PrevIndex: req.PrevLogEntry, PrevTerm: req.PrevLogTerm, CommitIndex: req.LeaderCommitIndex,
	}
	if len(req.Entries) > 0 {
		entries := make([]nodepb.RaftEntry, len(req.Entries))
		m.Entries = make([]*nodepb.RaftEntry, len(req.Entries))
		for i, l := range req.Entries {
			w := &entries[i]
			w.Index, w.Term, w.Type, w.Data, w.Extensions = l.Index, l.Term, uint32(l.Type), l.Data, l.Extensions
			if !l.AppendedAt.IsZero() {
				w.AppendedUnixNs = l.AppendedAt.UnixNano()
			}
			m.Entries[i] = w
		}
	}
	return m
}

func toAppend(m *nodepb.RaftAppend) *raft.AppendEntriesRequest {
	from := m.Envelope.GetFrom()
	req := &raft.AppendEntriesRequest{
		RPCHeader: header(m.Envelope.GetProtocol(), from), Leader: []byte(from), Term: m.Term,
		PrevLogEntry: m.PrevIndex, PrevLogTerm: m.PrevTerm, LeaderCommitIndex: m.CommitIndex,
	}
	if len(m.Entries) > 0 {
		logs := make([]raft.Log, len(m.Entries))
		req.Entries = make([]*raft.Log, len(m.Entries))
		for i, w := range m.Entries {
			l := &logs[i]
			l.Index, l.Term, l.Type, l.Data, l.Extensions = w.Index, w.Term, raft.LogType(w.Type), w.Data, w.Extensions
			if w.AppendedUnixNs != 0 {
				l.AppendedAt = time.Unix(0, w.AppendedUnixNs)
			}
			req.Entries[i] = l
		}
	}
	return req
}

// heartbeat returns the append without entries that a beat represents.
func heartbeat(b *nodepb.RaftBeat) *raft.AppendEntriesRequest {
	from := b.Envelope.GetFrom()
	return &raft.AppendEntriesRequest{RPCHeader: header(b.Envelope.GetProtocol(), from), Leader: []byte(from), Term: b.Term}
}

// toReply returns the response to an append or a beat, or the error.
func (t *Transport) toReply(call uint64, id string, a *raft.AppendEntriesResponse, err error) *nodepb.RaftAppendReply {
	if err != nil {
		return &nodepb.RaftAppendReply{Call: call, Error: toError(err)}
	}
	return &nodepb.RaftAppendReply{Call: call, Answer: &nodepb.RaftAppended{
		Protocol: uint32(a.ProtocolVersion), Term: a.Term, LastIndex: a.LastLog, Success: a.Success, NoRetryBackoff: a.NoRetryBackoff,
		Space: uint32(t.cfg.Space(topology.ReplicaID(id)))}}
}

func (t *Transport) fromReply(to topology.ReplicaID, m *nodepb.RaftAppendReply) (*raft.AppendEntriesResponse, error) {
	a := m.Answer
	switch {
	case m.Error != nil:
		return nil, fromError(m.Error)
	case a == nil:
		return nil, errs.New(errs.Unavailable, "raftrpc.append", string(to), "an empty response")
	}
	t.cfg.NoteSpace(to, multiraft.Space(min(a.Space, uint32(multiraft.SpaceOut))))
	return &raft.AppendEntriesResponse{RPCHeader: header(a.Protocol, string(to)), Term: a.Term, LastLog: a.LastIndex, Success: a.Success, NoRetryBackoff: a.NoRetryBackoff}, nil
}

// toError converts an error that is sent within a stream, because it must not end the stream. Unknown errors become
// Unavailable: the message was not accepted.
func toError(err error) *nodepb.Error {
	var e *errs.Error
	if !errors.As(err, &e) {
		e = errs.New(errs.Unavailable, "raftrpc.receive", "", err.Error())
	}
	valid := func(s string) string { return strings.ToValidUTF8(s, "\uFFFD") }
	return &nodepb.Error{Kind: uint32(e.Kind), Op: valid(e.Op), Subject: valid(e.Subject), Detail: valid(e.Detail), Meeting: rpc.MeetingOf(err)}
}

func fromError(e *nodepb.Error) error {
	k := errs.Kind(e.Kind)
	if k == errs.Gone {
		k = errs.Unavailable // Gone has a meaning of its own at the sender
	}
	return rpc.WithMeeting(errs.New(k, e.Op, e.Subject, e.Detail), e.Meeting)
}

func fromVote(e multiraft.Envelope, req *raft.RequestVoteRequest) *nodepb.RaftVote {
	return &nodepb.RaftVote{Envelope: fromEnvelope(e, req.RPCHeader), Term: req.Term,
		LastIndex: req.LastLogIndex, LastTerm: req.LastLogTerm, LeadershipTransfer: req.LeadershipTransfer}
}

func toVote(m *nodepb.RaftVote) *raft.RequestVoteRequest {
	from := m.Envelope.GetFrom()
	return &raft.RequestVoteRequest{RPCHeader: header(m.Envelope.GetProtocol(), from), Candidate: []byte(from), Term: m.Term,
		LastLogIndex: m.LastIndex, LastLogTerm: m.LastTerm, LeadershipTransfer: m.LeadershipTransfer}
}

func fromInstall(e multiraft.Envelope, req *raft.InstallSnapshotRequest) *nodepb.RaftInstall {
	return &nodepb.RaftInstall{Header: &nodepb.RaftInstallHeader{
		Envelope: fromEnvelope(e, req.RPCHeader), SnapshotVersion: uint32(req.SnapshotVersion), Term: req.Term,
		LastIndex: req.LastLogIndex, LastTerm: req.LastLogTerm,
		Configuration: req.Configuration, ConfigurationIndex: req.ConfigurationIndex,
	}}
}

func toInstall(h *nodepb.RaftInstallHeader) *raft.InstallSnapshotRequest {
	from := h.Envelope.GetFrom()
	return &raft.InstallSnapshotRequest{
		RPCHeader: header(h.Envelope.GetProtocol(), from), Leader: []byte(from),
		SnapshotVersion: raft.SnapshotVersion(h.SnapshotVersion), Term: h.Term,
		LastLogIndex: h.LastIndex, LastLogTerm: h.LastTerm,
		Configuration: h.Configuration, ConfigurationIndex: h.ConfigurationIndex,
	}
}
