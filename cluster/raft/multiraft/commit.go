package multiraft

import (
	"context"
	"time"

	"github.com/hashicorp/raft"

	"cairn/storage/topology"
)

// raft informs followers of commits only with the next entries or every CommitTimeout, even in an idle group. Consumers
// of a group on other nodes (the topology, the creation of a range) should not wait that long. So after a heartbeat to
// a peer that has the whole log but does not know of the last commit, the leader sends the commit index once.

// AnnounceCommit sends the commit index of a group to each follower as soon as that has the whole log, without waiting
// for a heartbeat. It does not wait, and does nothing unless the group is led here.
func (h *Host) AnnounceCommit(id topology.GroupID) {
	r, err := h.leader("multiraft.announce", id)
	if err != nil {
		return
	}
	l := r.lead.Load()
	if l == nil {
		return
	}
	raise(&l.announced, r.raft.CommitIndex())
	for _, s := range r.configuration().Servers {
		if peer := topology.ReplicaID(s.ID); peer != r.id && !r.stoodInFor(peer) {
			(&trans{r}).tellCommit(l, s.ID)
		}
	}
}

// tell records the commit index that a peer has learned from an append that it acknowledged. It is limited to the part
// of the peer's log that is known to match the leader's. tell reports whether the peer has missed an AnnounceCommit.
func (l *leadership) tell(id topology.ReplicaID, req *raft.AppendEntriesRequest) (missed bool) {
	commit := min(req.LeaderCommitIndex, req.PrevLogEntry+uint64(len(req.Entries)))
	l.mu.Lock()
	defer l.mu.Unlock()
	l.mu.told[id] = max(l.mu.told[id], commit)
	return l.mu.told[id] < l.announced.Load()
}

// tellCommit sends the latest commit index to a peer that has the whole log and does not know it. It does not wait.
func (t *trans) tellCommit(l *leadership, id raft.ServerID) {
	r, peer := t.r, topology.ReplicaID(id)
	index, term := r.view.Last()
	commit := r.raft.CommitIndex()
	if index == 0 || r.peerHas(peer) != index || commit > index {
		return
	}
	l.mu.Lock()
	busy := l.mu.telling[peer] || l.mu.told[peer] >= commit
	if !busy {
		l.mu.telling[peer] = true
	}
	l.mu.Unlock()
	if busy {
		return
	}
	req := &raft.AppendEntriesRequest{
		ProtocolVersion: raft.ProtocolVersionMax, ID: []byte(r.id), Addr: []byte(r.id), Term: l.term,
		PrevLogEntry: index, PrevLogTerm: term, LeaderCommitIndex: commit, // not beyond PrevLogEntry, because raft would accept it
	}
	r.spawn(func() {
		ctx, cancel := context.WithTimeout(l.ctx, r.h.cfg.HeartbeatTimeout)
		defer cancel()
		if to, e := t.route(id); to != nil && t.out() == nil {
			if a, err := to.AppendEntries(ctx, e, req); err == nil && a.Success {
				l.tell(peer, req)
			}
		}
		l.mu.Lock()
		l.mu.telling[peer] = false
		l.mu.Unlock()
	})
}

// idleAppendEvery is how often an idle follower in another process gets the same append without entries.
const idleAppendEvery = time.Minute

// idleAppend is an append without entries that a follower has accepted.
type idleAppend struct {
	previous, commit uint64
	start            Start // of the follower's drive: a restart forgets the commit index
	at               time.Time
}

func (f *follower) noteIdleAppend(e Envelope, req *raft.AppendEntriesRequest) {
	if len(req.Entries) == 0 {
		f.idle.Store(&idleAppend{req.PrevLogEntry, req.LeaderCommitIndex, e.For, time.Now()})
	}
}

// repeatsIdleAppend reports whether an append can be omitted, because its receiver has accepted the same one, and no
// heartbeat has failed since. Without entries, raft derives no commit from a response.
func (r *replica) repeatsIdleAppend(e Envelope, req *raft.AppendEntriesRequest) bool {
	f, l := r.follower(e.To), r.lead.Load()
	last := f.idle.Load()
	if l == nil || last == nil || len(req.Entries) > 0 || IsHeartbeat(req) || *last != (idleAppend{req.PrevLogEntry, req.LeaderCommitIndex, e.For, last.at}) {
		return false
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.mu.stuck[e.To] == 0 && time.Since(last.at) < idleAppendEvery && f.answeredWithin(r.h.cfg.HeartbeatTimeout/2)
}
