package multiraft

import (
	"context"
	"io"
	"time"

	"github.com/hashicorp/raft"

	"cairn/storage/topology"
)

// standIn is the Transport to a missing replica, for the replica that continues without it. It agrees to everything.
type standIn struct {
	r    *replica
	gone topology.ReplicaID
}

// stoodInFor reports whether a stand-in responds to r in place of a replica.
func (r *replica) stoodInFor(gone topology.ReplicaID) bool {
	s := r.g.pair.standIn.Load()
	return s != nil && *s == standIn{r, gone}
}

// continueWithout gives r a stand-in for its peer until the group has demoted that. r must be the only current replica.
// continueWithout does not wait.
func (r *replica) continueWithout(gone topology.ReplicaID) {
	h, s := r.h, &standIn{r, gone}
	r.g.pair.standIn.Store(s)
	h.pairs.vouchers.Delete(r.ds.d.ID)
	h.cfg.Logger.Warn("metadata group continues with one drive", "group", r.g.id, "replica", r.id, "drive", r.ds.d.ID.Short(), "without", gone)
	h.peersChanged.signal() // messages may be waiting for the peer
	h.spawn(func() {
		h.kick(r.g.id, true)
		for !r.isCut.Load() && !r.demote(gone) {
		}
		r.g.pair.standIn.CompareAndSwap(s, nil)
		h.pairs.poke()
	})
}

// demote tries to take the vote from a replica that has a stand-in, and reports whether that is committed. If there is
// no leader, it waits a while for one.
func (r *replica) demote(gone topology.ReplicaID) bool {
	changed := r.g.changed.wait()
	if r.g.leader.Load() == r {
		// If an earlier attempt has begun the change, this one commits the same configuration again.
		start := func() raft.Future { return r.raft.DemoteVoter(raft.ServerID(gone), 0, 0) }
		if r.change(r.ctx, r.changeVoters(gone, false, start)) == nil {
			return true
		}
	}
	again := time.NewTimer(r.h.cfg.HeartbeatTimeout)
	defer again.Stop()
	select {
	case <-changed:
	case <-again.C:
		r.h.kick(r.g.id, true)
	case <-r.cutCh:
	}
	return false
}

func (s standIn) AppendEntries(_ context.Context, _ Envelope, req *raft.AppendEntriesRequest) (*raft.AppendEntriesResponse, error) {
	if err := s.r.ds.withdrawVoucher(); err != nil {
		return nil, err
	}
	return &raft.AppendEntriesResponse{RPCHeader: req.RPCHeader, Term: req.Term, LastLog: req.PrevLogEntry + uint64(len(req.Entries)), Success: true}, nil
}

func (standIn) RequestVote(_ context.Context, _ Envelope, req *raft.RequestVoteRequest) (*raft.RequestVoteResponse, error) {
	return &raft.RequestVoteResponse{RPCHeader: req.RPCHeader, Term: req.Term, Granted: true}, nil
}

func (standIn) RequestPreVote(_ context.Context, _ Envelope, req *raft.RequestPreVoteRequest) (*raft.RequestPreVoteResponse, error) {
	return &raft.RequestPreVoteResponse{RPCHeader: req.RPCHeader, Term: req.Term, Granted: true}, nil
}

func (s standIn) ConfirmTerm(context.Context, Envelope) (uint64, error) {
	return s.r.raft.CurrentTerm(), nil
}

func (standIn) ConfirmMerge(_ context.Context, e Envelope, _ topology.Merge) error {
	return errGone("multiraft.merge", e.To)
}

func (standIn) InstallSnapshot(_ context.Context, e Envelope, _ *raft.InstallSnapshotRequest, _ io.Reader) (*raft.InstallSnapshotResponse, error) {
	return nil, errGone("multiraft.install", e.To)
}

func (standIn) TimeoutNow(_ context.Context, e Envelope, _ uint64) error {
	return errGone("multiraft.timeoutNow", e.To)
}

// ballot asks a voter for a vote. Without a Remote, ballot waits for a missing voter until ctx ends, because that may
// get a stand-in.
func (t *trans) ballot(ctx context.Context, id raft.ServerID, ask func(to *way, e Envelope) error) error {
	for {
		to, e := t.route(id)
		if to == nil {
			if _, err := t.awaitPeer(ctx, id); err != nil {
				return err
			}
			continue
		}
		err := ask(to, e)
		if err == nil || t.r.h.cfg.Remote != nil || ctx.Err() != nil || t.r.h.replica(e.To) != nil {
			return err
		}
	}
}
