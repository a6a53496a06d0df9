package multiraft

import (
	"context"
	"io"
	"time"

	"github.com/hashicorp/raft"

	"cairn/storage/base/errs"
	"cairn/storage/topology"
)

// Envelope names the sender and the receiver of a message. A receiver rejects a message that is not addressed to it.
type Envelope struct {
	Group    topology.GroupID
	From, To topology.ReplicaID

	By     Start // of the sender's drive; see starts.go
	For    Start // of the receiver's drive, as the sender remembers it
	Before Start // of the sender's drive, as the receiver said that it remembers it

	ForCheckpoint uint64 // the highest that the sender has witnessed in For; only set after a meeting
	PreviousSum   uint64 // of the entry before those of an append, until the receiver has accepted one; see forks.go
	CatchingUp    bool   // in a heartbeat: the leader does not regard the receiver as current
}

// Transport carries Raft messages between replicas in different processes. Host.Transport is the receiving end: a
// server passes the messages from its network on to it.
//
// All methods may be called concurrently, end with ctx, and copy the parts of the request that they keep. After an
// error, the message may or may not have arrived.
//
// An implementation over a network must wait in AppendEntries while the peer is unreachable, rather than fail, except
// for heartbeats (IsHeartbeat): after failures, raft backs off for up to 10 s, long after the peer has returned. ctx
// ends when the sender's term or leadership does. Errors for which IsMeeting returns true are meant for the sending
// replica and must reach it unchanged.
type Transport interface {
	AppendEntries(ctx context.Context, e Envelope, req *raft.AppendEntriesRequest) (*raft.AppendEntriesResponse, error)
	RequestVote(ctx context.Context, e Envelope, req *raft.RequestVoteRequest) (*raft.RequestVoteResponse, error)
	RequestPreVote(ctx context.Context, e Envelope, req *raft.RequestPreVoteRequest) (*raft.RequestPreVoteResponse, error)
	// InstallSnapshot sends data to its end. req.Size is 0, because the length is not known in advance.
	InstallSnapshot(ctx context.Context, e Envelope, req *raft.InstallSnapshotRequest, data io.Reader) (*raft.InstallSnapshotResponse, error)
	// TimeoutNow asks the receiver to start an election, if term is still its current term.
	TimeoutNow(ctx context.Context, e Envelope, term uint64) error
	// ConfirmTerm returns the receiver's current term, at a moment after the call arrived.
	ConfirmTerm(ctx context.Context, e Envelope) (uint64, error)
	// ConfirmMerge returns once the receiver's drive durably has both ranges of a merge at their generations.
	ConfirmMerge(ctx context.Context, e Envelope, m topology.Merge) error
}

// IsHeartbeat reports whether an append is a heartbeat.
func IsHeartbeat(req *raft.AppendEntriesRequest) bool {
	return req.PrevLogEntry == 0 && req.PrevLogTerm == 0 && len(req.Entries) == 0 && req.LeaderCommitIndex == 0
}

func errGone(op string, id topology.ReplicaID) error {
	return errs.New(errs.Unavailable, op, string(id), "the replica is not running here")
}

// deliver passes a message to raft and waits for the response. It does not pass on responses that raft gives after the
// replica was cut, because they may be based on made-up results of the log.
func (r *replica) deliver(ctx context.Context, command any, data io.Reader) (any, error) {
	resp := make(chan raft.RPCResponse, 1)
	select {
	case r.consumer <- raft.RPC{Command: command, Reader: data, RespChan: resp}:
	case <-r.cutCh:
		return nil, errGone("multiraft.deliver", r.id)
	case <-ctx.Done():
		return nil, ctx.Err()
	}
	select {
	case a := <-resp:
		return r.answer(a)
	case <-r.cutCh:
		return nil, errGone("multiraft.deliver", r.id)
	case <-ctx.Done():
		return nil, ctx.Err()
	}
}

func (r *replica) answer(a raft.RPCResponse) (any, error) {
	if r.isCut.Load() {
		return nil, errGone("multiraft.deliver", r.id)
	}
	return a.Response, a.Error
}

// beat passes a heartbeat to raft. The usual one, from the known leader, touches no disk and is handled right here, so
// that it never waits for an append. Any other heartbeat goes through the main loop.
func (r *replica) beat(ctx context.Context, req *raft.AppendEntriesRequest) (any, error) {
	if r.raft.CurrentTerm() != req.Term || r.raft.State() != raft.Follower {
		return r.deliver(ctx, req, nil)
	}
	resp := make(chan raft.RPCResponse, 1)
	r.heartbeat(raft.RPC{Command: req, RespChan: resp})
	select {
	case a := <-resp:
		return r.answer(a)
	default:
		return nil, errGone("multiraft.heartbeat", r.id) // raft is shut down
	}
}

// receiver is the Transport that delivers messages to the replicas in this process.
type receiver struct{ h *Host }

// Transport returns the Transport for messages from other processes.
func (h *Host) Transport() Transport { return receiver{h} }

func (t receiver) to(ctx context.Context, op string, e Envelope) (*replica, error) {
	if t.h.outs.has(e.From) {
		if t.h.WritesHeld() != "" { // this may be the history that stops, so the sender must not yield to it
			return nil, errGone(op, e.To)
		}
		return nil, errPutOut(e.From)
	}
	r := t.h.replica(e.To)
	if r == nil || r.g.id != e.Group || t.h.suspended.Load() {
		return nil, errGone(op, e.To)
	}
	if err := r.hears(ctx, &e); err != nil {
		return nil, err
	}
	return r, nil
}

func (t receiver) AppendEntries(ctx context.Context, e Envelope, req *raft.AppendEntriesRequest) (*raft.AppendEntriesResponse, error) {
	r, err := t.to(ctx, "multiraft.append", e)
	if err != nil {
		return nil, err
	}
	if r.forked(&e, req) {
		r.banForked()
		return nil, errGone("multiraft.append", r.id)
	}
	if t.h.cfg.Remote != nil && req.Term >= r.raft.CurrentTerm() {
		r.promise.extend(req.Term, t.h.cfg.HeartbeatTimeout) // before raft sees it; see lease.go
	}
	r.noteSuccessor(e.From, req.Term)
	var a any
	if IsHeartbeat(req) {
		if req.Term >= r.raft.CurrentTerm() {
			r.lastBeat.Store(&receivedBeat{e.From, time.Now()})
			r.rejoining.CompareAndSwap(true, e.CatchingUp)
			r.noteLeader(e.From)
		}
		a, err = r.beat(ctx, req)
	} else {
		c := *req // a copy, because the sender may reuse its own while raft still reads this one
		a, err = r.deliver(ctx, &c, nil)
	}
	if err != nil {
		return nil, err
	}
	return a.(*raft.AppendEntriesResponse), nil
}

func (t receiver) RequestVote(ctx context.Context, e Envelope, req *raft.RequestVoteRequest) (*raft.RequestVoteResponse, error) {
	r, err := t.to(ctx, "multiraft.vote", e)
	if err == nil {
		err = r.mayVote("multiraft.vote", req.Term, req.LeadershipTransfer)
	}
	if err != nil {
		return nil, err
	}
	moved := req.LeadershipTransfer
	if t.h.cfg.Remote != nil && r.raft.State() == raft.Follower {
		// No promise binds this replica. Without this flag, raft would stick to the last known leader until its own timer has
		// expired, up to twice the time later. Until then, no replica could be elected.
		c := *req
		c.LeadershipTransfer = true
		req = &c
	}
	a, err := r.deliver(ctx, req, nil)
	if err != nil {
		return nil, err
	}
	resp := a.(*raft.RequestVoteResponse)
	if resp.Granted {
		// A promise made in the meantime takes precedence, because the leader may already have the response to its append.
		if err := r.mayVote("multiraft.vote", req.Term, moved); err != nil {
			return nil, err
		}
	}
	return resp, nil
}

func (t receiver) RequestPreVote(ctx context.Context, e Envelope, req *raft.RequestPreVoteRequest) (*raft.RequestPreVoteResponse, error) {
	r, err := t.to(ctx, "multiraft.prevote", e)
	if err == nil {
		err = r.mayVote("multiraft.prevote", req.Term, false)
	}
	if err != nil {
		return nil, err
	}
	if _, l := r.raft.LeaderWithID(); t.h.cfg.Remote != nil && r.raft.State() == raft.Follower && l != "" {
		c := *req
		c.Addr = []byte(l) // as in RequestVote: raft does not object to a request from the leader itself. The ID identifies the actual sender.
		req = &c
	}
	a, err := r.deliver(ctx, req, nil)
	if err != nil {
		return nil, err
	}
	return a.(*raft.RequestPreVoteResponse), nil
}

func (t receiver) InstallSnapshot(ctx context.Context, e Envelope, req *raft.InstallSnapshotRequest, data io.Reader) (*raft.InstallSnapshotResponse, error) {
	r, err := t.to(ctx, "multiraft.install", e)
	if err != nil {
		return nil, err
	}
	resp, err := r.receive(ctx, req, data)
	if err == nil && r.isCut.Load() {
		return nil, errGone("multiraft.install", r.id)
	}
	return resp, err
}

func (t receiver) TimeoutNow(ctx context.Context, e Envelope, term uint64) error {
	r, err := t.to(ctx, "multiraft.timeoutNow", e)
	if err != nil {
		return err
	}
	if time.Now().Before(r.holdUntil) && t.h.cfg.Remote != nil {
		return errs.New(errs.Unavailable, "multiraft.timeoutNow", string(r.id), "started a moment ago: no votes yet")
	}
	if err := r.standsBack("multiraft.timeoutNow"); err != nil {
		return err
	}
	if now := r.raft.CurrentTerm(); now != term {
		return errs.Newf(errs.Conflict, "multiraft.timeoutNow", string(r.id), "of term %d, it is %d", term, now)
	}
	return r.stand(ctx, term)
}

func timeoutNow() *raft.TimeoutNowRequest {
	return &raft.TimeoutNowRequest{ProtocolVersion: raft.ProtocolVersionMax}
}

func (t receiver) ConfirmTerm(ctx context.Context, e Envelope) (uint64, error) {
	r, err := t.to(ctx, "multiraft.confirm", e)
	if err != nil {
		return 0, err
	}
	term := r.raft.CurrentTerm()
	if r.isCut.Load() {
		return 0, errGone("multiraft.confirm", e.To)
	}
	return term, nil
}

// trans is the raft.Transport of one replica: the sending end.
type trans struct{ r *replica }

var (
	_ raft.Transport   = (*trans)(nil)
	_ raft.WithPreVote = (*trans)(nil)
)

// route returns the way to a replica: directly if it runs in this process, otherwise over the network; nil if there is
// none now.
func (t *trans) route(id raft.ServerID) (*way, Envelope) {
	r := t.r
	e := Envelope{Group: r.g.id, From: r.id, To: topology.ReplicaID(id), By: r.ds.starts.self}
	if log := r.places.get(e.To); log != 0 {
		e.For = r.ds.remembers(log)
	}
	switch {
	case r.stoodInFor(e.To): // even if the replica has returned: the group demotes it first
		return &r.instead, e
	case r.h.replica(e.To) != nil:
		return &r.here, e
	case r.h.cfg.Remote != nil:
		return &r.away, e
	}
	return nil, e
}

// way is a Transport as used by one replica. If the response to a message is a meeting (see starts.go), way sends the
// message again.
type way struct {
	r  *replica
	to Transport
}

func (w *way) AppendEntries(ctx context.Context, e Envelope, req *raft.AppendEntriesRequest) (*raft.AppendEntriesResponse, error) {
	for try := 1; ; try++ {
		if a, err := w.to.AppendEntries(ctx, e, req); err == nil || !w.r.learns(ctx, &e, err, try) {
			return a, err
		}
	}
}

func (w *way) RequestVote(ctx context.Context, e Envelope, req *raft.RequestVoteRequest) (*raft.RequestVoteResponse, error) {
	for try := 1; ; try++ {
		if a, err := w.to.RequestVote(ctx, e, req); err == nil || !w.r.learns(ctx, &e, err, try) {
			return a, err
		}
	}
}

func (w *way) RequestPreVote(ctx context.Context, e Envelope, req *raft.RequestPreVoteRequest) (*raft.RequestPreVoteResponse, error) {
	for try := 1; ; try++ {
		if a, err := w.to.RequestPreVote(ctx, e, req); err == nil || !w.r.learns(ctx, &e, err, try) {
			return a, err
		}
	}
}

func (w *way) TimeoutNow(ctx context.Context, e Envelope, term uint64) error {
	for try := 1; ; try++ {
		if err := w.to.TimeoutNow(ctx, e, term); err == nil || !w.r.learns(ctx, &e, err, try) {
			return err
		}
	}
}

func (w *way) ConfirmTerm(ctx context.Context, e Envelope) (uint64, error) {
	for try := 1; ; try++ {
		if term, err := w.to.ConfirmTerm(ctx, e); err == nil || !w.r.learns(ctx, &e, err, try) {
			return term, err
		}
	}
}

// out returns an error if the replica may not send anything.
func (t *trans) out() error {
	if t.r.isCut.Load() {
		return errGone("multiraft.send", t.r.id)
	}
	return nil
}

func (t *trans) Consumer() <-chan raft.RPC                                { return t.r.consumer }
func (t *trans) LocalAddr() raft.ServerAddress                            { return raft.ServerAddress(t.r.id) }
func (t *trans) SetHeartbeatHandler(h func(raft.RPC))                     { t.r.heartbeat = h }
func (t *trans) DecodePeer(b []byte) raft.ServerAddress                   { return raft.ServerAddress(b) }
func (t *trans) EncodePeer(id raft.ServerID, _ raft.ServerAddress) []byte { return []byte(id) }

// AppendEntriesPipeline implements raft.Transport. Pipelining is not supported, because the end of a burst would wait
// for CommitTimeout.
func (t *trans) AppendEntriesPipeline(raft.ServerID, raft.ServerAddress) (raft.AppendPipeline, error) {
	return nil, raft.ErrPipelineReplicationNotSupported
}

// AppendEntries implements raft.Transport. While the peer is unreachable, it waits until the peer returns or leaves the
// group, or until the term ends. Otherwise, raft would back off for up to 10 s and log each attempt. It sends only as
// many of the entries as fit into a message, and lets raft count only these.
func (t *trans) AppendEntries(id raft.ServerID, _ raft.ServerAddress, req *raft.AppendEntriesRequest, resp *raft.AppendEntriesResponse) error {
	r := t.r
	ctx := r.replicating(req.Term, topology.ReplicaID(id))
	if ctx == nil {
		return errGone("multiraft.send", r.id)
	}
	if stall := r.view.Stalled(); stall > r.h.cfg.StallTimeout {
		// Otherwise, a leader whose drive hangs would stay the leader forever.
		r.h.kick(r.g.id, true)
		return errs.Newf(errs.Unavailable, "multiraft.send", string(r.id), "its log has not responded for %v", stall)
	}
	if len(req.Entries) > 0 {
		if err := r.awaitSpace(ctx, topology.ReplicaID(id)); err != nil {
			return err
		}
	}
	send := t.send
	if IsHeartbeat(req) && r.h.cfg.Remote != nil && r.h.replica(topology.ReplicaID(id)) == nil {
		send = t.heartbeat
	}
	a, err := send(ctx, id, req)
	if err != nil {
		return err
	}
	*resp = *a
	return t.out()
}

// send sends an append or a heartbeat, and records what the response proves.
func (t *trans) send(ctx context.Context, id raft.ServerID, req *raft.AppendEntriesRequest) (*raft.AppendEntriesResponse, error) {
	r, f := t.r, t.r.follower(topology.ReplicaID(id))
	// A message that is not full contains the last entries that raft wants to send in this round.
	ends := len(req.Entries) < r.h.cfg.AppendEntriesMax
	ends = !fit(req, r.h.cfg.AppendBytesMax) && ends && !IsHeartbeat(req)
	var a *raft.AppendEntriesResponse
	var sent time.Time
	var to *way
	var e Envelope
	for {
		if to, e = t.route(id); to == nil {
			f.missing.Store(true)
			var err error
			if to, err = t.awaitPeer(ctx, id); err != nil {
				return nil, err
			}
		}
		if to == &r.away && r.repeatsIdleAppend(e, req) {
			return &raft.AppendEntriesResponse{RPCHeader: req.RPCHeader, Term: req.Term, LastLog: req.PrevLogEntry, Success: true}, nil
		}
		e.CatchingUp = IsHeartbeat(req) && r.mustRejoin(e.To)
		sent, e.PreviousSum = time.Now(), r.previousSum(e.To, req)
		var err error
		a, err = to.AppendEntries(ctx, e, req)
		if err == nil {
			break
		}
		f.missing.Store(true)
		if to == &r.here || !errs.Is(err, errs.Gone) || IsHeartbeat(req) {
			return nil, err
		}
		// The replica belongs to this process, but does not run now.
		if err := t.awaitLocal(ctx, id); err != nil {
			return nil, err
		}
	}
	if a.Term == req.Term && to != &r.instead {
		f.answered.Store(new(time.Now()))
		f.missing.Store(false)
	}
	if a.Success && to != &r.instead {
		if !IsHeartbeat(req) {
			r.notePeer(e.To, req.PrevLogEntry+uint64(len(req.Entries)))
			f.noteIdleAppend(e, req)
		}
		if l := r.lead.Load(); ends && l != nil && l.term == req.Term {
			l.noteRound(topology.ReplicaID(id))
		}
		if l := r.lead.Load(); r.h.cfg.Remote != nil && l != nil && l.term == req.Term && a.Term == req.Term {
			l.ack(topology.ReplicaID(id), sent, r.configuration().Servers)
			if IsHeartbeat(req) || l.tell(topology.ReplicaID(id), req) {
				t.tellCommit(l, id)
			}
		}
	}
	return a, nil
}

// fit shortens a message to the entries that fit into bytes, but to at least one, and reports whether it did so.
func fit(req *raft.AppendEntriesRequest, bytes int) bool {
	for i, l := range req.Entries {
		if bytes -= len(l.Data) + 64; bytes < 0 && i > 0 {
			req.Entries = req.Entries[:i]
			return true
		}
	}
	return false
}

// awaitLocal waits until a replica runs in this process, but for at most a second, because the replica may have moved.
func (t *trans) awaitLocal(ctx context.Context, id raft.ServerID) error {
	timer := time.NewTimer(time.Second)
	defer timer.Stop()
	for {
		back := t.r.h.peersChanged.wait()
		if t.r.h.replica(topology.ReplicaID(id)) != nil {
			return nil
		}
		select {
		case <-back:
		case <-timer.C:
			return nil
		case <-ctx.Done():
			return errGone("multiraft.send", topology.ReplicaID(id))
		}
	}
}

// awaitPeer waits until a replica whose drive is missing can be reached.
func (t *trans) awaitPeer(ctx context.Context, id raft.ServerID) (*way, error) {
	for {
		back := t.r.h.peersChanged.wait()
		if to, _ := t.route(id); to != nil {
			return to, nil
		}
		select {
		case <-back:
		case <-ctx.Done():
			return nil, errGone("multiraft.send", topology.ReplicaID(id))
		}
	}
}

// RequestVote implements raft.Transport.
func (t *trans) RequestVote(id raft.ServerID, _ raft.ServerAddress, req *raft.RequestVoteRequest, resp *raft.RequestVoteResponse) error {
	if err := t.out(); err != nil {
		return err
	}
	if err := t.r.mayStand("multiraft.vote", req); err != nil {
		return err
	}
	ctx, cancel := context.WithTimeout(t.r.ctx, t.r.h.cfg.ElectionTimeout) // after that, raft asks again
	defer cancel()
	if err := t.ballot(ctx, id, func(to *way, e Envelope) error {
		a, err := to.RequestVote(ctx, e, req)
		if err == nil {
			*resp = *a
		}
		return err
	}); err != nil {
		return err
	}
	return t.out()
}

// RequestPreVote implements raft.WithPreVote.
func (t *trans) RequestPreVote(id raft.ServerID, _ raft.ServerAddress, req *raft.RequestPreVoteRequest, resp *raft.RequestPreVoteResponse) error {
	if err := t.out(); err != nil {
		return err
	}
	if err := t.r.standsBack("multiraft.prevote"); err != nil {
		return err
	}
	ctx, cancel := context.WithTimeout(t.r.ctx, t.r.h.cfg.ElectionTimeout)
	defer cancel()
	if err := t.awaitLateHeartbeats(ctx); err != nil {
		return err
	}
	if err := t.ballot(ctx, id, func(to *way, e Envelope) error {
		a, err := to.RequestPreVote(ctx, e, req)
		if err == nil {
			*resp = *a
		}
		return err
	}); err != nil {
		return err
	}
	return t.out()
}

// InstallSnapshot implements raft.Transport.
func (t *trans) InstallSnapshot(id raft.ServerID, _ raft.ServerAddress, req *raft.InstallSnapshotRequest, resp *raft.InstallSnapshotResponse, data io.Reader) error {
	ctx := t.r.replicating(req.Term, topology.ReplicaID(id))
	to, e := t.route(id)
	if ctx == nil || to == nil {
		return errGone("multiraft.install", e.To)
	}
	if t.r.follower(e.To).snapshot.Swap(req.LastLogIndex) == req.LastLogIndex {
		// The peer may have the snapshot and still reject what follows. Then raft would send the snapshot again and again
		// without a pause.
		pause := time.NewTimer(t.r.h.cfg.HeartbeatTimeout)
		defer pause.Stop()
		select {
		case <-pause.C:
		case <-ctx.Done():
			return errGone("multiraft.install", e.To)
		}
	}
	// The data can be sent only once. So both sides learn about each other's starts before.
	if _, err := to.ConfirmTerm(ctx, e); err == nil {
		_, e = t.route(id)
	}
	var a *raft.InstallSnapshotResponse
	err := t.r.sendCounted(e.To, data, func(data io.Reader) (err error) {
		a, err = to.to.InstallSnapshot(ctx, e, req, data)
		return err
	})
	if err != nil {
		t.r.h.cfg.Logger.Warn("failed to install snapshot", "from", string(e.From), "to", string(e.To), "err", err)
		return err
	}
	*resp = *a
	if a.Success {
		t.r.notePeer(e.To, req.LastLogIndex)
	}
	return t.out()
}

// TimeoutNow implements raft.Transport. raft's request does not contain a term, but this one does. The lease of the
// term ends here.
func (t *trans) TimeoutNow(id raft.ServerID, _ raft.ServerAddress, _ *raft.TimeoutNowRequest, _ *raft.TimeoutNowResponse) error {
	to, e := t.route(id)
	l := t.r.lead.Load()
	if err := t.out(); err != nil || to == nil || l == nil {
		return errGone("multiraft.timeoutNow", e.To)
	}
	l.noLease.Store(true)
	l.noteTaken(e.To)
	ctx, cancel := context.WithTimeout(l.ctx, t.r.h.cfg.ElectionTimeout)
	defer cancel()
	return to.TimeoutNow(ctx, e, l.term)
}
