package raftrpc

import (
	"context"
	"slices"
	"sync"
	"time"

	"github.com/hashicorp/raft"
	"google.golang.org/grpc"

	"cairn/cluster/net/rpc"
	"cairn/cluster/raft/multiraft"
	"cairn/proto/nodepb"
	"cairn/storage/base/errs"
)

type beatFlow = flow[nodepb.RaftBeats, nodepb.RaftBeatsReply]

// beats gathers the heartbeats to a node.
type beats struct {
	p    *peer
	lane lane[nodepb.RaftBeats, nodepb.RaftBeatsReply]

	mu       sync.Mutex
	on       *beatFlow // stream to which the next two fields belong
	queue    []*pendingBeat
	slots    map[beatKey]uint32 // see repeats.go
	calls    uint64             // last number of a call
	sequence uint64             // of the last message, which is the number of its first call
	asked    asked              // when that message was sent
}

// pendingBeat is a heartbeat whose caller waits for the response.
type pendingBeat struct {
	beatKey
	reply chan *nodepb.RaftAppendReply // one without an answer or an error means that it was accepted
	call  uint64                       // 0 until it is sent; guarded by beats.mu
}

func (b *beats) init(p *peer) {
	b.p = p
	b.lane = lane[nodepb.RaftBeats, nodepb.RaftBeatsReply]{t: p.t, op: "raftrpc.heartbeat",
		open: func(ctx context.Context) (grpc.BidiStreamingClient[nodepb.RaftBeats, nodepb.RaftBeatsReply], error) {
			c, err := p.t.cfg.Conn(p.node, rpc.Raft)
			if err != nil {
				return nil, err
			}
			return nodepb.NewRaftClient(c).Beats(ctx)
		},
		got: b.got,
	}
}

// beat sends a heartbeat with the message of the next tick and waits for the response.
func (t *Transport) beat(ctx context.Context, e multiraft.Envelope, req *raft.AppendEntriesRequest) (*raft.AppendEntriesResponse, error) {
	p, err := t.peer("raftrpc.heartbeat", e)
	if err != nil {
		return nil, err
	}
	if p.delivery.blocked() {
		return nil, errs.New(errs.Unavailable, "raftrpc.heartbeat", string(p.node), "appends do not reach the node")
	}
	m := &pendingBeat{beatKey: beatKey{e, uint32(req.ProtocolVersion), req.Term}, reply: make(chan *nodepb.RaftAppendReply, 1)}
	f, err := p.beats.add(m)
	if err != nil {
		return nil, err
	}
	defer p.beats.forget(f, m)
	began := t.elapsed()
	timer := time.NewTimer(t.cfg.BeatTimeout)
	defer timer.Stop()
	select {
	case a := <-m.reply:
		if a.Answer == nil && a.Error == nil {
			a.Answer = &nodepb.RaftAppended{Protocol: m.protocol, Term: m.term, Success: true}
		}
		resp, err := t.fromReply(e.To, a)
		if err == nil {
			t.isBack(e.To)
		}
		return resp, err
	case <-f.broken:
		return nil, f.why
	case <-ctx.Done():
		return nil, ctx.Err()
	case <-timer.C:
		err := errs.New(errs.Unavailable, "raftrpc.heartbeat", string(p.node), "no answer")
		if f.heard.Load() < began {
			f.fail(err) // nothing has arrived at all
		}
		return nil, err
	}
}

// add adds a heartbeat to the next message.
func (b *beats) add(m *pendingBeat) (*beatFlow, error) {
	f, err := b.lane.get()
	if err != nil {
		return nil, err
	}
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.on != f {
		b.queue, b.on = nil, f // callers that wait on the old stream know that it has failed
		b.slots = map[beatKey]uint32{}
	}
	b.queue = append(b.queue, m)
	if len(b.queue) == 1 {
		window := b.p.t.cfg.BeatWindow
		time.AfterFunc(window-time.Duration(b.p.t.cfg.Now().UnixNano())%window, func() { b.send(f) })
	}
	return f, nil
}

// send sends the heartbeats that were gathered.
func (b *beats) send(f *beatFlow) {
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.on != f || len(b.queue) == 0 {
		return
	}
	if len(b.slots) == beatsMax {
		clear(b.slots) // most are from earlier terms
	}
	b.sequence, b.asked = b.calls+1, b.p.t.ask()
	m := &nodepb.RaftBeats{Sequence: b.sequence}
	number := func(beat *pendingBeat) {
		b.calls++
		beat.call = b.calls
		f.expect(beat.call, beat.reply)
	}
	for _, beat := range b.queue {
		if slot := b.slots[beat.beatKey]; slot != 0 && len(m.Repeats) < beatsMax {
			number(beat)
			m.Repeats = append(m.Repeats, slot)
		}
	}
	for _, beat := range b.queue {
		if beat.call != 0 {
			continue
		}
		number(beat)
		if b.slots[beat.beatKey] == 0 && len(b.slots) < beatsMax {
			b.slots[beat.beatKey] = uint32(len(b.slots) + 1)
		}
		envelope := fromEnvelope(beat.envelope, raft.RPCHeader{ProtocolVersion: raft.ProtocolVersion(beat.protocol)})
		m.Beats = append(m.Beats, &nodepb.RaftBeat{Call: beat.call, Envelope: envelope, Term: beat.term, Slot: b.slots[beat.beatKey]})
	}
	b.queue = nil
	select {
	case f.out <- m:
	default: // without this message, the slots of the two ends would differ
		f.fail(errs.New(errs.Unavailable, "raftrpc.heartbeat", string(b.p.node), "the node accepts no messages"))
	}
}

// forget ends the wait for the response to a heartbeat.
func (b *beats) forget(f *beatFlow, m *pendingBeat) {
	b.mu.Lock()
	defer b.mu.Unlock()
	if m.call == 0 {
		b.queue = slices.DeleteFunc(b.queue, func(o *pendingBeat) bool { return o == m })
	}
	f.forget(m.call)
}

func (b *beats) got(f *beatFlow, m *nodepb.RaftBeatsReply) {
	b.mu.Lock()
	at, known := b.asked, m.Sequence != 0 && m.Sequence == b.sequence
	b.mu.Unlock()
	b.p.delivery.heartbeatPassed()
	if known {
		b.p.t.compare(b.p.node, at, m.NowUnixNs)
	}
	for i := range uint64(min(m.Accepted, beatsMax)) {
		f.answer(&nodepb.RaftAppendReply{Call: m.Sequence + i})
	}
	for _, a := range m.Answers {
		f.answer(a)
	}
}
