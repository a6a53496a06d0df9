package multiraft

import (
	"context"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/raft"

	"cairn/storage/base/errs"
	"cairn/storage/topology"
)

// Leases let a leader read without a request to other replicas, even if some voters are in other processes.
//
// Before a replica accepts an append from a leader of its term, it makes a promise: for HeartbeatTimeout from then on,
// no vote of this replica gets out, neither one that it grants nor its own (it requests no votes). The promise is
// enforced here, at the transport, because raft handles heartbeats and elections in different goroutines. A replica
// that starts may have forgotten promises, and keeps them all for VoteHold.
//
// The lease is based on the voters of the leader's latest configuration, including the leader itself. For each voter,
// take the newest append that it acknowledged with success in the leader's term. For the quorum with the newest of
// these appends, let s be the moment before the oldest one was sent. The lease lasts until ReadLease (less than
// HeartbeatTimeout) after s.
//
// Another leader of a later term needs the votes of a quorum of a configuration that is at most one change away. That
// quorum has a replica in common with this one: either the leader itself, which grants no vote while it leads, or a
// voter whose promise was made after s. So no other leader is elected before the lease ends. If a read finds, once it
// has begun, that the replica leads and its lease is valid, the read sees everything that was acknowledged before
// (Host.Read). Only the rates of the clocks matter, not the times that they show.
//
// Leadership can move without waiting for promises only through TimeoutNow. Before this is sent, the leader of the term
// permanently gives up its lease. If it is sent on behalf of a leader in this process (whose drive failed or hangs),
// that leader is cut or gives up its lease. The message contains the term: votes are requested in the very next term or
// not at all, and a voter is only released from its promises to leaders of earlier terms.

// promise is what a replica has promised to leaders.
type promise struct {
	mu    sync.Mutex
	term  uint64 // of the leader that got the last promise
	until time.Time
}

// extend promises a leader of term not to vote for the duration d from now on.
func (p *promise) extend(term uint64, d time.Duration) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if term >= p.term {
		p.term, p.until = term, time.Now().Add(d)
	}
}

// binds reports whether a vote in term must not get out now. moved: the leader of the previous term requested the
// election.
func (p *promise) binds(term uint64, moved bool) bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	return time.Now().Before(p.until) && !(moved && term > p.term)
}

// leadership is one term in which a replica leads; ctx ends with it.
type leadership struct {
	term   uint64
	self   topology.ReplicaID
	ctx    context.Context
	cancel context.CancelFunc

	inherited uint64 // last index at the election; any entry up to it may be committed
	commits   commitSamples
	announced atomic.Uint64 // commit index of the last AnnounceCommit

	noLease atomic.Bool // permanently
	lease   atomic.Pointer[lease]

	successor atomic.Pointer[topology.ReplicaID] // see noteSuccessor
	replaced  chan struct{}                      // closed when successor is set

	mu struct {
		sync.Mutex
		servers []raft.Server // the configuration to which acks refers
		acks    map[topology.ReplicaID]time.Time
		peers   map[topology.ReplicaID]peerCtx
		told    map[topology.ReplicaID]uint64 // commit index that a peer knows
		stuck   map[topology.ReplicaID]int    // rounds until the note that a transfer left for raft is assumed to be gone; see transfer
		telling map[topology.ReplicaID]bool
	}
}

// lease is valid for a limited time after from, and only while servers is the latest configuration.
type lease struct {
	servers []raft.Server
	from    time.Time
}

type peerCtx struct {
	ctx    context.Context
	cancel context.CancelFunc
}

func newLeadership(ctx context.Context, self topology.ReplicaID, term uint64) *leadership {
	l := &leadership{term: term, self: self, replaced: make(chan struct{})}
	l.ctx, l.cancel = context.WithCancel(ctx)
	l.mu.acks = map[topology.ReplicaID]time.Time{}
	l.mu.peers = map[topology.ReplicaID]peerCtx{}
	l.mu.told = map[topology.ReplicaID]uint64{}
	l.mu.stuck = map[topology.ReplicaID]int{}
	l.mu.telling = map[topology.ReplicaID]bool{}
	return l
}

// sameServers reports whether two configurations are the same value; raft stores a new one at each change.
func sameServers(a, b []raft.Server) bool {
	return len(a) == len(b) && len(a) > 0 && &a[0] == &b[0]
}

// ack records that a replica acknowledged an append that was sent after the moment sent. servers is the latest
// configuration. If it differs from the previous one, the lease ends, and earlier acknowledgements no longer count.
func (l *leadership) ack(id topology.ReplicaID, sent time.Time, servers []raft.Server) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if !sameServers(l.mu.servers, servers) {
		l.mu.servers = servers
		clear(l.mu.acks)
	}
	if sent.After(l.mu.acks[id]) {
		l.mu.acks[id] = sent
	}
	voters, leads := 0, false
	var acks []time.Time
	for _, s := range servers {
		if s.Suffrage != raft.Voter {
			continue
		}
		voters++
		if topology.ReplicaID(s.ID) == l.self {
			leads = true
		} else if at, ok := l.mu.acks[topology.ReplicaID(s.ID)]; ok {
			acks = append(acks, at)
		}
	}
	others := voters / 2 // a quorum together with the leader
	if !leads || others == 0 || len(acks) < others {
		l.lease.Store(nil)
		return
	}
	slices.SortFunc(acks, func(a, b time.Time) int { return b.Compare(a) })
	l.lease.Store(&lease{servers, acks[others-1]})
}

// holds reports whether the lease, of length d, was valid at now. Call it with the latest configuration, read after
// now.
func (l *leadership) holds(now time.Time, d time.Duration, servers []raft.Server) bool {
	le := l.lease.Load()
	if le == nil || !sameServers(le.servers, servers) {
		return false
	}
	// The wall clock includes the time during which the machine was suspended.
	return now.Sub(le.from) < d && now.Round(0).Sub(le.from.Round(0)) < d && !l.noLease.Load()
}

// holdsLease reports whether the replica led in term, with a lease, at some moment after the call began.
func (r *replica) holdsLease(term uint64) bool {
	l := r.lead.Load()
	if r.h.cfg.ReadLease <= 0 || l == nil || l.term != term {
		return false
	}
	return l.holds(time.Now(), r.h.cfg.ReadLease, r.configuration().Servers) && r.leads(term)
}

// replicating returns a context for messages to a member. It ends when the replica no longer leads in term, or when the
// member leaves the group. It is nil if the replica does not lead now.
func (r *replica) replicating(term uint64, id topology.ReplicaID) context.Context {
	l := r.lead.Load()
	if l == nil || l.term != term || r.isCut.Load() {
		return nil
	}
	l.mu.Lock()
	p, ok := l.mu.peers[id]
	if !ok {
		p.ctx, p.cancel = context.WithCancel(l.ctx)
		l.mu.peers[id] = p
	}
	l.mu.Unlock()
	if !ok {
		if member, _ := r.memberOf(id); !member {
			l.dropPeer(id)
		}
	}
	return p.ctx
}

// dropPeer cancels the messages to a member that has left the group.
func (l *leadership) dropPeer(id topology.ReplicaID) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if p, ok := l.mu.peers[id]; ok {
		p.cancel()
		delete(l.mu.peers, id)
	}
}

// setLead begins the leadership l, or ends the current one if l is nil.
func (r *replica) setLead(l *leadership) {
	if old := r.lead.Swap(l); old != nil {
		old.cancel()
	}
}

// free records for the group that the local leader of a term has stopped or has no lease, so that another replica may
// replace it.
func (r *replica) free() {
	if l := r.lead.Load(); l != nil {
		l.noLease.Store(true)
		raise(&r.g.freed, l.term)
	}
}

// mayVote returns an error while no vote of the replica in term may get out. moved: a transfer of leadership requested
// the vote.
func (r *replica) mayVote(op string, term uint64, moved bool) error {
	if r.h.cfg.Remote == nil {
		return nil
	}
	if time.Now().Before(r.holdUntil) {
		return errs.New(errs.Unavailable, op, string(r.id), "started a moment ago: no votes yet")
	}
	if r.promise.binds(term, moved) {
		return errs.New(errs.Unavailable, op, string(r.id), "heard of a leader a moment ago: no votes yet")
	}
	return nil
}

// mayStand is mayVote for the votes that the replica requests for itself.
func (r *replica) mayStand(op string, req *raft.RequestVoteRequest) error {
	if r.h.cfg.Remote == nil {
		return nil
	}
	if req.LeadershipTransfer && r.moved.Load() != req.Term-1 {
		// The leader of another term requested this election. In this term, no leader gave up its lease.
		return errs.New(errs.Unavailable, op, string(r.id), "asked to campaign too late")
	}
	if err := r.mayVote(op, req.Term, req.LeadershipTransfer); err != nil {
		return err
	}
	return r.standsBack(op)
}

// stand makes the replica start an election immediately. The leader of term, which must be the replica's term, must no
// longer have a lease.
func (r *replica) stand(ctx context.Context, term uint64) error {
	raise(&r.moved, term)
	_, err := r.deliver(ctx, timeoutNow(), nil)
	return err
}
