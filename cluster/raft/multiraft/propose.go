package multiraft

import (
	"context"
	"errors"

	"github.com/cockroachdb/pebble/v2"
	"github.com/hashicorp/raft"

	"cairn/storage/base/errs"
	"cairn/storage/topology"
)

// Propose commits and applies a command, and returns its result. Call it in the process of the group's leader. data is
// copied.
//
// Errors: NotLeader (definitely not proposed; see LeaderHint), Timeout (ctx had already ended; not proposed), Busy (too
// many commands in flight, in the group or in total; not proposed), DriveFull (the command grows the state, see Grower,
// and too few voters have their reserve; not proposed), InvalidArgument (too large), Closed, and OutcomeUnknown: the
// command may have been applied, or may still be. Propose also returns OutcomeUnknown if ctx ends while the command is
// in flight.
func (h *Host) Propose(ctx context.Context, id topology.GroupID, data []byte) ([]byte, error) {
	return h.propose(ctx, id, data, false)
}

func (h *Host) propose(ctx context.Context, id topology.GroupID, data []byte, split bool) ([]byte, error) {
	r, err := h.leader("multiraft.propose", id)
	if err != nil {
		return nil, err
	}
	if err := r.checkNotHeld(data); err != nil {
		return nil, err
	}
	if len(data) > h.cfg.CommandBytesMax {
		return nil, errs.Newf(errs.InvalidArgument, "multiraft.propose", "", "a command of %d bytes", len(data))
	}
	if err := ctx.Err(); err != nil {
		return nil, &errs.Error{Kind: errs.Timeout, Op: "multiraft.propose", Detail: "not proposed", Err: err}
	}
	if err := r.room(data); err != nil {
		return nil, err
	}
	size := int64(len(data))
	n, sum, all := r.inflight.Add(1), r.inBytes.Add(size), h.inBytes.Add(size)
	if n > int64(h.cfg.ProposalsMax) || sum > h.cfg.ProposalBytesMax && n > 1 || all > h.cfg.ProposalBytesAll && all > size {
		r.release(size)
		return nil, errs.New(errs.Busy, "multiraft.propose", string(r.id), "too many commands in flight")
	}
	if r.isCut.Load() { // checked only now, because shutdown reads the count after the cut
		r.release(size)
		return nil, r.g.notLeader("multiraft.propose")
	}
	entry := encodeEntry(r.stampMS(), data)
	if split {
		entry[0] = birthFormat
		r.splitting.Add(1)
	}
	var replaced <-chan struct{}
	if l := r.lead.Load(); l != nil {
		replaced = l.replaced
	}
	done := make(chan raft.ApplyFuture, 1)
	// raft's futures cannot be awaited with a ctx. The goroutine ends when the outcome of the command is known; see
	// shutdown.
	go func() {
		f := r.raft.Apply(entry, 0)
		_ = f.Error()
		r.release(size)
		if split {
			r.splitting.Add(-1)
			r.g.changed.signal()
		}
		done <- f
	}()
	select {
	case f := <-done:
		return r.outcome(ctx, f, data)
	case <-ctx.Done():
		return nil, &errs.Error{Kind: errs.OutcomeUnknown, Op: "multiraft.propose", Subject: string(r.id), Err: ctx.Err()}
	case <-replaced:
		return nil, errs.New(errs.OutcomeUnknown, "multiraft.propose", string(r.id), "the drive of the leader hangs")
	case <-r.cutCh:
		select {
		case f := <-done: // applied just before
			return r.outcome(ctx, f, data)
		default:
			return nil, &errs.Error{Kind: errs.OutcomeUnknown, Op: "multiraft.propose", Subject: string(r.id), Detail: "the leader stopped", Err: r.why}
		}
	}
}

func (r *replica) release(size int64) {
	r.inflight.Add(-1)
	r.inBytes.Add(-size)
	r.h.inBytes.Add(-size)
}

func (r *replica) outcome(ctx context.Context, f raft.ApplyFuture, command []byte) ([]byte, error) {
	err := f.Error()
	switch {
	case err == nil:
		switch res := f.Response().(type) {
		case []byte:
			if err := r.awaitMirror(ctx, f.Index(), command); err != nil {
				return nil, err
			}
			return res, nil
		case error:
			err = res
		default:
			err = errors.New("no result")
		}
	case errors.Is(err, raft.ErrNotLeader), errors.Is(err, raft.ErrLeadershipTransferInProgress):
		return nil, r.g.notLeader("multiraft.propose")
	}
	return nil, &errs.Error{Kind: errs.OutcomeUnknown, Op: "multiraft.propose", Subject: string(r.id), Err: err}
}

// leader returns the local replica that leads the group.
func (h *Host) leader(op string, id topology.GroupID) (*replica, error) {
	if h.closed.Load() {
		return nil, errs.New(errs.Closed, op, "", "")
	}
	if h.suspended.Load() {
		return nil, errs.New(errs.NotLeader, op, "", h.WritesHeld())
	}
	g := h.group(id, false)
	if g != nil {
		if r := g.leader.Load(); r != nil {
			return r, nil
		}
	}
	if g == nil {
		return nil, errs.Newf(errs.NotLeader, op, "", "group %d has no replica here", id)
	}
	return nil, g.notLeader(op)
}

// Read calls fn with the state of the group's leader. The read is linearizable: fn sees the effects of everything that
// was acknowledged before Read was called. Call it in the process of the leader. fn may run on the live state, in which
// later commands appear between two reads, so a function that makes several reads should take a Snapshot. It must not
// keep r after it returns. Read returns fn's error unchanged. Other errors: NotLeader, Unavailable (no quorum confirms
// the leader, or ctx ended; also after fn was called, if the replica was stopped in the meantime), Closed.
//
// Proof that it is linearizable. Let t0 be the start of the call, and T the leader's term.
//
//  1. In term T, the leader has applied a barrier of its own (readTerm), so its state contains everything that was
//     committed in earlier terms. Commands of term T are acknowledged only after they are in its state.
//  2. Either the leader's lease (lease.go) was valid at some moment after t0, so that no leader of a later term had
//     been elected before. Or, after t0, a quorum of the voters in the leader's latest configuration still had term T.
//     A leader of a later term that was elected before t0 would have had the votes of a quorum. Each of these voters
//     would have raised its term before t0, and terms only increase (raft stores a term before it uses it, and a
//     replica that lost its own never acts again). The two quorums share a voter, which is a contradiction. They do
//     intersect, because the configuration of the first such leader is the same as this one's or one change away from
//     it: raft allows a change only after the last one and an entry of term T (the barrier) are committed.
//  3. So before t0, only leaders of terms up to T acknowledged anything, and all of that is in the state that fn reads.
//
// So it does not matter how long fn takes, or whether the replica still leads then. Without a lease, no clock is
// involved.
func (h *Host) Read(ctx context.Context, id topology.GroupID, fn func(r pebble.Reader) error) error {
	r, err := h.readable(ctx, id)
	if err != nil {
		return err
	}
	return r.withState("multiraft.read", fn)
}

// readable returns the group's local leader, once its state contains everything that was acknowledged before the call.
func (h *Host) readable(ctx context.Context, id topology.GroupID) (*replica, error) {
	r, err := h.leader("multiraft.read", id)
	if err != nil {
		return nil, err
	}
	term := r.readTerm.Load()
	if term == 0 {
		if term, err = r.awaitReadable(ctx); err != nil {
			return nil, err
		}
	}
	done, err := r.confirm(term)
	if err != nil {
		return nil, err
	}
	if !done && !r.holdsLease(term) {
		if err := r.rounds.confirm(ctx, r, term); err != nil {
			return nil, err
		}
	}
	return r, r.awaitBirths(ctx, term)
}

// withState calls fn with the replica's state, which is neither closed nor replaced in the meantime.
func (r *replica) withState(op string, fn func(pebble.Reader) error) error {
	if !r.ds.users.Enter() {
		return errs.New(errs.Unavailable, op, string(r.id), "the replica stopped")
	}
	defer r.ds.users.Leave()
	r.reading.RLock()
	defer r.reading.RUnlock()
	err := fn(r.ds.db())
	if r.isCut.Load() { // then even a "not found" may be wrong
		return errs.New(errs.Unavailable, op, string(r.id), "the replica stopped; its rows may be going")
	}
	if err != nil && errs.Is(err, errs.DriveFailed) && r.ds.state.Err() != nil { // it is about to be cut, so another one can answer
		return errs.Wrap(errs.Unavailable, op, string(r.id), err)
	}
	return err
}

// awaitReadable waits until a new leader has applied its barrier, and returns the leader's term.
func (r *replica) awaitReadable(ctx context.Context) (uint64, error) {
	for {
		changed := r.g.changed.wait()
		if t := r.readTerm.Load(); t != 0 {
			return t, nil
		}
		if r.g.leader.Load() != r {
			return 0, r.g.notLeader("multiraft.read")
		}
		select {
		case <-changed:
		case <-ctx.Done():
			return 0, &errs.Error{Kind: errs.Unavailable, Op: "multiraft.read", Subject: string(r.id), Detail: "the leader is not ready yet", Err: ctx.Err()}
		}
	}
}

// confirm reports whether a quorum of the voters, all of them in this process, was in term at some moment after the
// call began. An error means that it is useless to ask the voters in other processes.
func (r *replica) confirm(term uint64) (bool, error) {
	voters, confirmed, away := 0, 0, 0
	for _, s := range r.configuration().Servers {
		if s.Suffrage != raft.Voter {
			continue
		}
		voters++
		v := r.h.replica(topology.ReplicaID(s.ID))
		switch {
		case r.stoodInFor(topology.ReplicaID(s.ID)): // no replica is elected without r; see pair.go
			confirmed++
		case v == nil:
			away++
		case v.raft.CurrentTerm() == term && !v.isCut.Load():
			confirmed++
		}
	}
	if confirmed > voters/2 {
		return true, nil
	}
	if r.h.cfg.Remote != nil && confirmed+away > voters/2 {
		return false, nil
	}
	if r.raft.CurrentTerm() != term {
		return false, r.g.notLeader("multiraft.read")
	}
	return false, errs.Newf(errs.Unavailable, "multiraft.read", string(r.id), "%d of %d voters confirm the leader", confirmed, voters)
}

// ReadLocal calls fn with the state of the most up-to-date local replica. The state may be outdated and lack changes
// that were acknowledged. Errors: fn's; Unavailable (no replica here).
func (h *Host) ReadLocal(id topology.GroupID, fn func(r pebble.Reader) error) error {
	var best *replica
	if g := h.group(id, false); g != nil {
		for _, r := range g.replicas() {
			if r.markerPoint().Index != 0 && (best == nil || r.applied.Load() > best.applied.Load()) {
				best = r
			}
		}
	}
	if best == nil {
		return errs.Newf(errs.Unavailable, "multiraft.readLocal", "", "group %d has no state here", id)
	}
	return best.withState("multiraft.readLocal", fn)
}

// Snapshot returns a consistent view of the state behind a Reader that Read passed to fn. It must be closed before fn
// returns.
func Snapshot(r pebble.Reader) pebble.Reader {
	if db, ok := r.(*pebble.DB); ok {
		return db.NewSnapshot()
	}
	return noClose{r}
}

type noClose struct{ pebble.Reader }

func (noClose) Close() error { return nil }
