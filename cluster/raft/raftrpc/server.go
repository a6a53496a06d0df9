package raftrpc

import (
	"context"
	"runtime"
	"sync"
	"time"

	"github.com/hashicorp/raft"
	"golang.org/x/sync/semaphore"
	"google.golang.org/grpc"

	"cairn/cluster/raft/multiraft"
	"cairn/proto/nodepb"
	"cairn/storage/base/errs"
	"cairn/storage/topology"
)

const (
	messageBytes   = 4 << 10               // memory that a message in progress needs in addition to its entries
	beatsMax       = 4096                  // heartbeats of one peer that are being handled here
	beatPatience   = 10 * time.Millisecond // how long the responses to a message wait for each other
	repliesWaiting = 64
	appendPatience = time.Second // how long an append counts against the limit: see Appends
)

// server passes on the messages from other nodes.
type server struct {
	nodepb.UnimplementedRaftServer
	t    *Transport
	host multiraft.Transport
}

// Register makes s pass the Raft messages that it receives to host, which is Host.Transport().
func (t *Transport) Register(s grpc.ServiceRegistrar, host multiraft.Transport) {
	nodepb.RegisterRaftServer(s, &server{t: t, host: host})
}

// sender is the node that sends the messages of a call or stream.
type sender struct {
	t    *Transport
	node topology.NodeID
	any  bool
}

func (s *server) sender(ctx context.Context) (sender, error) {
	if s.t.cfg.Caller == nil {
		return sender{t: s.t, any: true}, nil
	}
	n, err := s.t.cfg.Caller(ctx)
	return sender{t: s.t, node: n}, err
}

// check rejects messages of a replica that belongs to another node.
func (c sender) check(e multiraft.Envelope) error {
	if c.any {
		return nil
	}
	if n, ok := c.t.cfg.Resolve(e.Group, e.From); ok && n != c.node {
		return errs.Newf(errs.Foreign, "raftrpc.receive", string(e.From), "the replica belongs to node %s, the message came from %s", n, c.node)
	}
	return nil
}

// from returns the envelope of a single call, or an error if the caller must not send it.
func (s *server) from(ctx context.Context, e *nodepb.RaftEnvelope) (multiraft.Envelope, error) {
	env := toEnvelope(e)
	c, err := s.sender(ctx)
	if err == nil {
		err = c.check(env)
	}
	return env, err
}

// serve runs a stream. It receives in a separate goroutine until the stream ends, and sends the handlers' responses in
// this one. The handlers' ctx ends with the stream and with the Transport.
func serve[Req, Rep any](t *Transport, s grpc.BidiStreamingServer[Req, Rep], handle func(ctx context.Context, m *Req, wg *sync.WaitGroup, answer func(*Rep))) error {
	ctx, cancel := context.WithCancel(s.Context())
	var handlers sync.WaitGroup
	replies := make(chan *Rep, repliesWaiting)
	answer := func(m *Rep) {
		select {
		case replies <- m:
		case <-ctx.Done():
		}
	}
	ended := make(chan error, 1)
	receiver := make(chan struct{})
	// It ends when the stream does. If nothing arrives any more, that is after this function has returned.
	go func() {
		defer close(receiver)
		for ctx.Err() == nil {
			m, err := s.Recv()
			if err != nil {
				ended <- err
				return
			}
			handle(ctx, m, &handlers, answer)
		}
	}()
	defer func() {
		cancel()
		select {
		case <-receiver:
			handlers.Wait()
		default: // it is in Recv, or its handlers end with ctx
		}
	}()
	for {
		select {
		case m := <-replies:
			if err := s.Send(m); err != nil {
				return err
			}
		case <-ended:
			return nil // the client is gone and needs no error
		case <-ctx.Done():
			return nil // likewise, while the receiver was handling a message
		case <-t.ctx.Done():
			return errs.New(errs.Unavailable, "raftrpc.receive", "", "the node is stopping")
		}
	}
}

// Appends implements nodepb.RaftServer.
func (s *server) Appends(stream grpc.BidiStreamingServer[nodepb.RaftAppend, nodepb.RaftAppendReply]) error {
	from, err := s.sender(stream.Context())
	if err != nil {
		return err
	}
	limit := semaphore.NewWeighted(s.t.cfg.AppendBytesMax)
	return serve(s.t, stream, func(ctx context.Context, m *nodepb.RaftAppend, wg *sync.WaitGroup, answer func(*nodepb.RaftAppendReply)) {
		size := int64(messageBytes)
		for _, e := range m.Entries {
			size += int64(len(e.Data))
		}
		size = min(size, s.t.cfg.AppendBytesMax)
		if limit.Acquire(ctx, size) != nil {
			return
		}
		wg.Go(func() {
			release := sync.OnceFunc(func() { limit.Release(size) })
			defer release()
			// An append that waits for a drive that hangs must not block all other groups. Each group has about one.
			defer time.AfterFunc(appendPatience, release).Stop()
			ctx, cancel := context.WithTimeout(ctx, s.t.cfg.AppendTimeout)
			defer cancel()
			a, err := s.append(ctx, from, toEnvelope(m.Envelope), toAppend(m))
			answer(s.t.toReply(m.Call, m.Envelope.GetTo(), a, err))
		})
	})
}

func (s *server) append(ctx context.Context, from sender, e multiraft.Envelope, req *raft.AppendEntriesRequest) (*raft.AppendEntriesResponse, error) {
	if err := from.check(e); err != nil {
		return nil, err
	}
	return s.host.AppendEntries(ctx, e, req)
}

// Beats implements nodepb.RaftServer.
func (s *server) Beats(stream grpc.BidiStreamingServer[nodepb.RaftBeats, nodepb.RaftBeatsReply]) error {
	from, err := s.sender(stream.Context())
	if err != nil {
		return err
	}
	limit := semaphore.NewWeighted(beatsMax)
	slots := map[uint32]*nodepb.RaftBeat{}
	return serve(s.t, stream, func(ctx context.Context, m *nodepb.RaftBeats, wg *sync.WaitGroup, answer func(*nodepb.RaftBeatsReply)) {
		expand(m, slots)
		n := int64(min(len(m.Beats), beatsMax))
		if n == 0 || limit.Acquire(ctx, n) != nil {
			return
		}
		wg.Go(func() {
			defer limit.Release(n)
			s.beatAll(ctx, from, m, answer)
		})
	})
}

// beatAll handles the heartbeats of a message at the same time. It sends the responses together, but does not wait
// long, because a heartbeat may be waiting for a disk.
func (s *server) beatAll(ctx context.Context, from sender, m *nodepb.RaftBeats, answer func(*nodepb.RaftBeatsReply)) {
	ctx, cancel := context.WithTimeout(ctx, s.t.cfg.AppendTimeout)
	defer cancel()
	done := make(chan *nodepb.RaftAppendReply, len(m.Beats))
	for _, b := range m.Beats {
		one := func() {
			a, err := s.append(ctx, from, toEnvelope(b.Envelope), heartbeat(b))
			done <- s.t.toReply(b.Call, b.Envelope.GetTo(), a, err)
		}
		if len(m.Beats) == 1 {
			one()
		} else {
			go one() // ends with ctx; the code below waits for all
		}
	}
	rep, sequence := &nodepb.RaftBeatsReply{}, m.Sequence
	flush := func() {
		if len(rep.Answers) > 0 {
			rep.Sequence, rep.NowUnixNs = sequence, s.t.cfg.Now().UnixNano()
			abbreviate(rep, m)
			answer(rep)
			rep, sequence = &nodepb.RaftBeatsReply{}, 0
		}
	}
	left := len(m.Beats)
	// Heartbeats that need no disk are handled as soon as they get processor time. A timer for them would later wake an
	// idle node, stopped or not.
	for try := 0; left > 0 && try < 2*len(m.Beats); try++ {
		select {
		case a := <-done:
			rep.Answers = append(rep.Answers, a)
			left--
		default:
			runtime.Gosched()
		}
	}
	if left == 0 {
		flush()
		return
	}
	patience := time.NewTimer(beatPatience)
	defer patience.Stop()
	late := false
	for left > 0 {
		select {
		case a := <-done:
			rep.Answers = append(rep.Answers, a)
			left--
		case <-patience.C:
			late = true
		}
		if late {
			flush()
		}
	}
	flush()
}

// Vote implements nodepb.RaftServer.
func (s *server) Vote(ctx context.Context, m *nodepb.RaftVote) (*nodepb.RaftVoteReply, error) {
	e, err := s.from(ctx, m.Envelope)
	if err != nil {
		return nil, err
	}
	a, err := s.host.RequestVote(ctx, e, toVote(m))
	if err != nil {
		return nil, err
	}
	return &nodepb.RaftVoteReply{Protocol: uint32(a.ProtocolVersion), Term: a.Term, Granted: a.Granted, NowUnixNs: s.t.cfg.Now().UnixNano()}, nil
}

// PreVote implements nodepb.RaftServer.
func (s *server) PreVote(ctx context.Context, m *nodepb.RaftVote) (*nodepb.RaftVoteReply, error) {
	e, err := s.from(ctx, m.Envelope)
	if err != nil {
		return nil, err
	}
	a, err := s.host.RequestPreVote(ctx, e, &raft.RequestPreVoteRequest{
		RPCHeader: header(m.Envelope.GetProtocol(), m.Envelope.GetFrom()), Term: m.Term, LastLogIndex: m.LastIndex, LastLogTerm: m.LastTerm})
	if err != nil {
		return nil, err
	}
	return &nodepb.RaftVoteReply{Protocol: uint32(a.ProtocolVersion), Term: a.Term, Granted: a.Granted, NowUnixNs: s.t.cfg.Now().UnixNano()}, nil
}

// TimeoutNow implements nodepb.RaftServer.
func (s *server) TimeoutNow(ctx context.Context, m *nodepb.RaftTimeoutNow) (*nodepb.RaftTimeoutNowReply, error) {
	e, err := s.from(ctx, m.Envelope)
	if err == nil {
		err = s.host.TimeoutNow(ctx, e, m.Term)
	}
	return &nodepb.RaftTimeoutNowReply{}, err
}

// ConfirmTerm implements nodepb.RaftServer.
func (s *server) ConfirmTerm(ctx context.Context, m *nodepb.RaftConfirmTerm) (*nodepb.RaftConfirmTermReply, error) {
	e, err := s.from(ctx, m.Envelope)
	if err != nil {
		return nil, err
	}
	term, err := s.host.ConfirmTerm(ctx, e)
	return &nodepb.RaftConfirmTermReply{Term: term}, err
}

// ConfirmMerge implements nodepb.RaftServer.
func (s *server) ConfirmMerge(ctx context.Context, m *nodepb.RaftConfirmMerge) (*nodepb.RaftConfirmMergeReply, error) {
	e, err := s.from(ctx, m.Envelope)
	if err != nil {
		return nil, err
	}
	merge := topology.Merge{Generation: m.Generation, Right: topology.GroupID(m.Right), RightGeneration: m.RightGeneration}
	return &nodepb.RaftConfirmMergeReply{}, s.host.ConfirmMerge(ctx, e, merge)
}
