package multiraft

import (
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"cairn/storage/topology"
)

// A follower is either current or catching up. Only its leader can tell: a follower that waits for a snapshot answers
// heartbeats like any other. If a majority needs a voter that is catching up, the group commits nothing until it has
// caught up. So status does not count it, and its leader keeps the log for it (retention.go).

// lagPeriod is the interval at which a leader samples its commit index. A current follower has all entries of the
// sample before the last, so it lags by less than two periods.
const lagPeriod = 2 * time.Second

// follower is what a leader has learned about another member in its term.
type follower struct {
	match      atomic.Uint64              // index up to which it is known to have the log
	snapshot   atomic.Uint64              // index of the last snapshot that it needed
	sentBytes  atomic.Uint64              // of all snapshots
	installing atomic.Int32               // snapshots that were sent completely and have no response yet
	answered   atomic.Pointer[time.Time]  // when it last responded in this term
	missing    atomic.Bool                // a message could not be delivered since then
	missed     atomic.Uint64              // commit index when it was last missing
	idle       atomic.Pointer[idleAppend] // see repeatsIdleAppend
	mirror     mirrorState
}

// follower returns the record of a member, which is only meaningful while this replica leads.
func (r *replica) follower(id topology.ReplicaID) *follower {
	v, ok := r.followers.Load(id)
	if !ok {
		v, _ = r.followers.LoadOrStore(id, &follower{})
	}
	return v.(*follower)
}

// notePeer records that a peer has everything up to index.
func (r *replica) notePeer(id topology.ReplicaID, index uint64) {
	raise(&r.follower(id).match, index)
	r.acked.signal()
	r.shareWith(id, index)
}

// peerHas returns the index up to which a peer is known to have the log, or 0 if that is not known.
func (r *replica) peerHas(id topology.ReplicaID) uint64 { return r.follower(id).match.Load() }

func (f *follower) needsSnapshot() bool { return f.snapshot.Load() > f.match.Load() }

func (f *follower) answeredWithin(d time.Duration) bool {
	at := f.answered.Load()
	return at != nil && time.Since(*at) < d
}

// commitSamples contains the last two samples of a leader's commit index. Heartbeats keep them fresh.
type commitSamples struct {
	mu             sync.Mutex
	earlier, later uint64
	at             time.Time // of later
}

// due returns the index that a current follower has reached.
func (s *commitSamples) due(commit uint64) uint64 {
	s.mu.Lock()
	defer s.mu.Unlock()
	switch age := time.Since(s.at); {
	case age >= 2*lagPeriod:
		s.earlier, s.later, s.at = commit, commit, time.Now()
	case age >= lagPeriod:
		s.earlier, s.later, s.at = s.later, commit, time.Now()
	}
	return s.earlier
}

// catchingUp reports whether this replica leads, and has no proof that a member is current.
func (r *replica) catchingUp(id topology.ReplicaID) bool {
	l := r.lead.Load()
	if l == nil || id == r.id {
		return false
	}
	f := r.follower(id)
	return f.match.Load() < max(l.inherited, l.commits.due(r.raft.CommitIndex()), f.snapshot.Load())
}

// mustRejoin is catchingUp for the member's own health check, which ends once this is false. So a member that was
// away for only a moment must first get all that it has missed. A leader that has just stepped down cannot tell.
func (r *replica) mustRejoin(id topology.ReplicaID) bool {
	f := r.follower(id)
	if f.missing.Load() {
		raise(&f.missed, r.raft.CommitIndex())
	}
	return r.lead.Load() == nil || r.catchingUp(id) || f.match.Load() < f.missed.Load()
}

// Rejoining returns a group whose local replica has not caught up with its leader since the start. Call it when the
// leaders are known. After it has once found none, it never does: load must not take a running node out of service.
//
// For the same reason, it finds none on a node that has won an election of the system group without a transfer. After a
// restart of all nodes, each may be behind in some group.
func (h *Host) Rejoining() (group topology.GroupID, found bool) {
	if h.rejoined.Load() || h.cfg.Remote == nil {
		return 0, false
	}
	h.replicas.Range(func(_, v any) bool {
		r := v.(*replica)
		if l := r.lead.Load(); l != nil && r.g.id == topology.SystemGroup && r.moved.Load() != l.term-1 {
			group, found = 0, false
			return false
		}
		// A replica that its group has removed hears from no leader. A member can lose it for a moment on a full link.
		if _, leader := r.raft.LeaderWithID(); r.rejoining.Load() && (leader != "" || r.isRecordedMember()) {
			group, found = r.g.id, true
		}
		return true
	})
	if !found {
		h.rejoined.Store(true)
	}
	return group, found
}

// isRecordedMember reports whether the replica runs, and the topology counts on it.
func (r *replica) isRecordedMember() bool {
	return !r.isCut.Load() && slices.ContainsFunc(r.h.topology.Load().Groups[r.g.id].Replicas, func(m topology.Replica) bool {
		return m.ID == r.id && !m.Lost
	})
}
