package multiraft

import (
	"context"
	"io"
	"time"

	"github.com/hashicorp/raft"

	"cairn/cluster"
)

// stoodInFor reports whether a stand-in responds to r in place of a replica.
func (r *replica) stoodInFor(gone cluster.ReplicaID) bool {
	v, ok := r.h.pairs.standIns.Load(gone)
	return ok && v.(*replica) == r
}

// standIn lets r continue without its peer, and makes the group remove the peer. The record must name r alone. standIn
// does not wait.
func (h *Host) standIn(r *replica, gone cluster.ReplicaID) {
	if v, there := h.pairs.standIns.Swap(gone, r); there && v.(*replica) == r {
		return
	}
	h.cfg.Logger.Warn("metadata group continues with one drive", "group", r.g.id, "replica", r.id, "drive", r.ds.d.ID.Short(), "without", gone)
	h.peersChanged.signal() // messages may be waiting for the peer
	r.spawn(func() {
		defer h.pairs.standIns.CompareAndDelete(gone, r)
		h.kick(r.g.id, true)
		for !r.isCut.Load() && !r.leaveBehind(gone) {
		}
		h.pairs.poke()
	})
}

// leaveBehind tries to remove a replica that has a stand-in, and reports whether the group continues without it. If
// there is no leader, it waits a while for one.
func (r *replica) leaveBehind(gone cluster.ReplicaID) bool {
	changed := r.g.changed.wait()
	if lead := r.g.leader.Load(); lead != nil {
		remove := func() raft.Future { return lead.raft.RemoveServer(raft.ServerID(gone), 0, 0) }
		if member, _ := lead.memberOf(gone); !member { // an earlier attempt has begun the removal: if a later entry is committed, so is the removal
			remove = func() raft.Future { return lead.raft.Barrier(0) }
		}
		if lead.change(r.ctx, lead.changeVoters(gone, false, remove)) == nil {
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

// standIn is the Transport to a missing replica, for the replica that continues without it. It agrees to everything.
type standIn struct{ r *replica }

func (standIn) AppendEntries(_ context.Context, _ Envelope, req *raft.AppendEntriesRequest) (*raft.AppendEntriesResponse, error) {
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

func (standIn) ConfirmMerge(_ context.Context, e Envelope, _ cluster.Merge) error {
	return errGone("multiraft.merge", e.To)
}

func (standIn) InstallSnapshot(_ context.Context, e Envelope, _ *raft.InstallSnapshotRequest, _ io.Reader) (*raft.InstallSnapshotResponse, error) {
	return nil, errGone("multiraft.install", e.To)
}

func (standIn) TimeoutNow(_ context.Context, e Envelope, _ uint64) error {
	return errGone("multiraft.timeoutNow", e.To)
}

// ballot asks a voter for a vote. If there is a Witness, ballot waits for a missing voter until ctx ends, because that
// may get a stand-in.
func (t *trans) ballot(ctx context.Context, id raft.ServerID, ask func(to *way, e Envelope) error) error {
	for {
		to, e := t.route(id)
		if to == nil {
			if t.r.h.cfg.Witness == nil {
				return errGone("multiraft.vote", e.To)
			}
			if _, err := t.awaitPeer(ctx, id); err != nil {
				return err
			}
			continue
		}
		err := ask(to, e)
		if err == nil || t.r.h.cfg.Witness == nil || ctx.Err() != nil || t.r.h.replica(e.To) != nil {
			return err
		}
	}
}
