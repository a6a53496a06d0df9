package multiraft

import (
	"context"
	"errors"
	"time"

	"github.com/hashicorp/raft"

	"cairn/storage/base/errs"
	"cairn/storage/topology"
)

// LeaderOf returns the replica that leads the group as far as this process knows, which may be a local one. The result
// may be outdated.
func (h *Host) LeaderOf(id topology.GroupID) (topology.ReplicaID, bool) {
	g := h.group(id, false)
	if g == nil {
		return "", false
	}
	if r := g.leader.Load(); r != nil {
		return r.id, true
	}
	l := g.knownLeader()
	return l, l != ""
}

// Leads returns Term and Local of a group's status, without the cost of listing all groups and their members.
func (h *Host) Leads(id topology.GroupID) (term uint64, ok bool) {
	g := h.group(id, false)
	if g == nil {
		return 0, false
	}
	r := g.leader.Load()
	if r == nil {
		return 0, false
	}
	term = r.readTerm.Load()
	return term, term != 0
}

// LeaderHint returns the leader that a NotLeader error names, even if the error was received over the network.
func LeaderHint(err error) (topology.ReplicaID, bool) {
	for err != nil {
		var e *errs.Error
		if !errors.As(err, &e) {
			break
		}
		if e.Kind == errs.NotLeader && e.Subject != "" {
			return topology.ReplicaID(e.Subject), true
		}
		err = e.Err
	}
	return "", false
}

// knownLeader returns the leader that the local replica with the highest term follows, or an empty ID if there is none.
func (g *group) knownLeader() (leader topology.ReplicaID) {
	best := uint64(0)
	for _, r := range g.replicas() {
		term := r.raft.CurrentTerm()
		if l := r.knownLeader(); l != "" && (leader == "" || term > best) {
			leader, best = l, term
		}
	}
	return leader
}

func (r *replica) knownLeader() topology.ReplicaID {
	if l := r.lead.Load(); l != nil && l.successor.Load() != nil {
		return *l.successor.Load()
	}
	_, l := r.raft.LeaderWithID()
	return topology.ReplicaID(l)
}

// noteSuccessor takes the sender of an append. A leader whose log hangs cannot step down, because raft's main loop waits
// for the log. So its callers are sent to the new leader from here.
func (r *replica) noteSuccessor(from topology.ReplicaID, term uint64) {
	l := r.lead.Load()
	if l == nil || term <= l.term || r.view.Stalled() <= r.h.cfg.StallTimeout {
		return
	}
	r.g.leader.CompareAndSwap(r, nil)
	if l.successor.Swap(new(from)) == nil {
		close(l.replaced)
		r.g.changed.signal()
	}
}

// notLeader returns the error for a group whose leader is not in this process. Its Subject is the leader's replica ID
// if one is known, and otherwise empty (LeaderHint).
func (g *group) notLeader(op string) error {
	if l := g.knownLeader(); l != "" {
		return errs.Newf(errs.NotLeader, op, string(l), "group %d is led by %s", g.id, l)
	}
	return errs.Newf(errs.NotLeader, op, "", "group %d has no leader now", g.id)
}

// TransferLeader transfers the leadership of a group from the local leader to another voter, if that has the whole log
// or gets it within half a HeartbeatTimeout. It returns when the voter has been asked to start an election. Proposals
// are rejected in the meantime. TransferLeader does nothing if the replica already leads. Errors: NotLeader,
// InvalidArgument (not a voter of the group), Unavailable (the voter does not respond, is too far behind or was so a
// moment ago, or ctx ended; the transfer may still happen).
func (h *Host) TransferLeader(ctx context.Context, id topology.GroupID, to topology.ReplicaID) error {
	lead, err := h.leader(opTransfer, id)
	if err != nil {
		return err
	}
	if lead.id == to {
		return nil
	}
	if _, voter := lead.memberOf(to); !voter {
		return errs.Newf(errs.InvalidArgument, opTransfer, string(to), "not a voter of group %d", id)
	}
	return lead.transfer(ctx, to)
}

const opTransfer = "multiraft.transferLeader"

// transfer asks raft to transfer leadership. raft itself gives up after an election timeout, and rejects proposals
// until then.
//
// If a peer lacks entries, raft leaves a note for the goroutine that sends to it. There is space for one note. While
// the peer is unreachable, that goroutine waits (trans.AppendEntries). The next transfer would then wait, too, whether
// raft has given up the first one or not. All proposals would be rejected until the peer returns, or forever if the
// term ends first. So transfer tries a peer only if it has the whole log. If the attempt fails for this reason anyway,
// transfer tries the peer again only after the note was taken.
func (r *replica) transfer(ctx context.Context, to topology.ReplicaID) error {
	l := r.lead.Load()
	if l == nil {
		return r.g.notLeader(opTransfer)
	}
	if err := r.awaitWholeLog(ctx, to); err != nil {
		return err
	}
	if r.lead.Load() != l {
		return r.g.notLeader(opTransfer)
	}
	if !l.tryTransfer(to) {
		return errs.New(errs.Unavailable, opTransfer, string(to), "leadership could not be handed to it a moment ago")
	}
	err := r.ask(ctx, opTransfer, func() raft.Future {
		return r.raft.LeadershipTransferToServer(raft.ServerID(to), raft.ServerAddress(to))
	})
	switch {
	case err == nil:
		return nil
	case errors.Is(err, raft.ErrNotLeader):
		return r.g.notLeader(opTransfer)
	case errors.Is(err, raft.ErrLeadershipTransferInProgress), errors.Is(err, raft.ErrEnqueueTimeout):
		l.noteTaken(to) // it left no note, because another transfer is in progress
	}
	return &errs.Error{Kind: errs.Unavailable, Op: opTransfer, Subject: string(to), Detail: "leadership was not handed over", Err: err}
}

// awaitWholeLog waits until a peer is known to have everything that is in the log now, but for at most half a
// HeartbeatTimeout.
func (r *replica) awaitWholeLog(ctx context.Context, id topology.ReplicaID) error {
	ctx, cancel := context.WithTimeout(ctx, r.h.cfg.HeartbeatTimeout/2)
	defer cancel()
	last, _ := r.view.Last()
	tick := time.NewTicker(5 * time.Millisecond)
	defer tick.Stop()
	for {
		has := r.peerHas(id)
		if has >= last {
			return nil
		}
		select {
		case <-tick.C:
		case <-ctx.Done():
			return errs.Newf(errs.Unavailable, opTransfer, string(id), "its log ends at %d or later, the leader's at %d", has, last)
		case <-r.cutCh:
			return errGone(opTransfer, r.id)
		}
	}
}

// stuckRounds is the number of rounds of replication to a peer after which the note of a transfer is assumed to be
// gone. In each round, raft chooses at random between the note and its other work.
const stuckRounds = 16

// tryTransfer reports whether a transfer to a peer may be tried, and records the attempt.
func (l *leadership) tryTransfer(to topology.ReplicaID) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.mu.stuck[to] > 0 {
		return false
	}
	l.mu.stuck[to] = stuckRounds
	return true
}

// noteTaken records that raft has taken the note of a transfer. It is called when raft sends TimeoutNow, because raft
// waits for the note first.
func (l *leadership) noteTaken(to topology.ReplicaID) {
	l.mu.Lock()
	defer l.mu.Unlock()
	delete(l.mu.stuck, to)
}

// noteRound is called after the append that ends a round of replication to a peer.
func (l *leadership) noteRound(to topology.ReplicaID) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.mu.stuck[to]--; l.mu.stuck[to] <= 0 {
		delete(l.mu.stuck, to)
	}
}
