package multiraft

import (
	"fmt"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/raft"

	"cairn/storage/topology"
)

// A store on one node with two drives has two voters in each group, one on each drive: a pair. Raft commits with both,
// so either has everything that was acknowledged, but neither is a majority without the other. Nevertheless, a pair
// continues if one drive fails while the process runs: the remaining replica gets the votes and acknowledgements that
// it needs from a stand-in, until the group has demoted the missing replica to a non-voter. That replica keeps its
// data. When it returns, it catches up like any other, and is promoted again.
//
// The danger is this order: drive B fails, A continues alone and acknowledges writes, and later only B is available. B
// cannot know that it is outdated. So only a replica that this process has seen to have everything gets a stand-in. It
// is called current. The rules:
//
//  1. A replica becomes current when its group, with at most two voters and without a stand-in, commits a barrier
//     (barrier). It then has everything from before, and the group cannot commit without it.
//  2. Before the group can commit without a replica, that is no longer current. This holds for stand-ins
//     (examinePair) and for every change of the voters (changeVoters).
//  3. A replica that stops is no longer current. Nothing of this is stored, so no file can be outdated.
//
// A stand-in responds only to the one current replica A. So without A, no replica is elected and nothing is
// acknowledged, even if B returns while it has a stand-in. For the same reason, reads stay linearizable: if A's term is
// still the one in which it leads, no replica was elected after it (confirm).
//
// After a start, A continues alone if its log makes it the only voter. One of two voters continues if the other drive
// vouches for it (voucher.go). Otherwise, it waits for that drive, or for an operator (Recover).
// history.go deals with drives that were put back from a snapshot.

// pairPatience is how long a pair waits for a voter that may still start. Waiting saves work, and nothing else depends
// on it.
const pairPatience = 10 * time.Second

// pairs is what a host knows about its pairs.
type pairs struct {
	mu      sync.Mutex  // protects the pairState of all groups
	allowed atomic.Bool // ContinueAlone was called
	wake    chan struct{}

	vouchers sync.Map // storage.DriveID -> Start: as the start has found them, until the drive withdraws its own
}

// pairState is what a host knows about the voters of one group.
type pairState struct {
	current  []*replica
	acted    bool      // the group may have committed something, so its replicas cannot inherit
	changes  uint64    // counts the changes of voters that were begun
	changing int       // changes whose outcome is not known
	checking bool      // a barrier is in progress that will set current
	awaited  time.Time // since when a voter that may still start is missing
	waiting  Waiting

	standIn atomic.Pointer[standIn] // may be read without the lock
}

// poke has the pairs examined: a replica started or stopped, a leader was elected, or the voters of a group changed.
func (p *pairs) poke() {
	select {
	case p.wake <- struct{}{}:
	default:
	}
}

// ContinueAlone allows pairs to continue with one drive. The caller must have added all drives that exist: from now on,
// a missing drive counts as failed. When repeated, ContinueAlone does nothing.
func (h *Host) ContinueAlone() {
	if h.pairs.allowed.Swap(true) {
		return
	}
	again := h.examinePairs()
	go h.pairLoop(again) // ends when the host closes
}

// Waiting is the reason why a group that lacks a voter does not continue. The zero value: nothing prevents it.
type Waiting struct {
	Why   string
	Drive bool // the group waits for the missing drive, or for Recover
}

// Waiting returns the latest known reason why a group does not continue.
func (h *Host) Waiting(id topology.GroupID) Waiting {
	h.pairs.mu.Lock()
	defer h.pairs.mu.Unlock()
	if g := h.group(id, false); g != nil {
		return g.pair.waiting
	}
	return Waiting{}
}

func (h *Host) pairLoop(again bool) {
	for {
		var retry <-chan time.Time
		if again {
			retry = time.After(time.Second)
		}
		select {
		case <-h.pairs.wake:
		case <-retry:
		case <-h.closing:
			return
		}
		again = h.examinePairs()
	}
}

// examinePairs examines all groups, and reports whether one of them waits.
func (h *Host) examinePairs() (waits bool) {
	h.pairs.mu.Lock()
	defer h.pairs.mu.Unlock()
	h.groups.Range(func(_, v any) bool {
		g := v.(*group)
		g.pair.waiting = h.examinePair(g)
		waits = waits || g.pair.waiting.Why != ""
		return true
	})
	for _, ds := range h.openDrives() {
		ds.renewVoucher()
	}
	return waits
}

// examinePair lets a group continue without a missing voter, or returns why it does not. It waits for no drive. The
// caller holds pairs.mu.
func (h *Host) examinePair(g *group) Waiting {
	r, p := g.spokesman(), &g.pair
	if r == nil {
		return Waiting{}
	}
	here, all := r.votersHere()
	if here > all/2 {
		p.awaited = time.Time{}
		r.checkCurrent()
		return Waiting{}
	}
	if h.cfg.Remote != nil && len(p.current) == 0 {
		return Waiting{} // the other voters may run elsewhere
	}
	voters := r.voters()
	if len(voters) != 2 || !slices.Contains(voters, r.id) || r.markerPoint().Index == 0 {
		return Waiting{Why: fmt.Sprintf("%d of its %d voters are missing", all-here, all)}
	}
	gone := voters[1-slices.Index(voters, r.id)]
	if h.mayStart(g.id, gone) {
		if p.awaited.IsZero() {
			p.awaited = time.Now()
		}
		if time.Since(p.awaited) < pairPatience {
			return Waiting{Why: "one of its two voters has not started yet"}
		}
	}
	if !slices.Contains(p.current, r) && (p.changes > 0 || len(p.current) > 0 || !r.ds.isVouchedFor()) {
		return Waiting{"one of its two copies is missing, and the other one may lack the latest changes", true}
	}
	if !h.closed.Load() { // checked only now: the replicas of a host that closes stop one after the other
		p.current, p.acted = []*replica{r}, true
		r.continueWithout(gone)
	}
	return Waiting{}
}

// spokesman returns the local replica whose configuration is used to examine a group: the leader; without one, a voter;
// without one, the most up-to-date replica. It returns nil if none runs.
func (g *group) spokesman() (best *replica) {
	if l := g.leader.Load(); l != nil {
		return l
	}
	bestVotes := false
	for _, r := range g.replicas() {
		_, votes := r.memberOf(r.id)
		votes = votes && r.markerPoint().Index != 0
		if best == nil || votes && !bestVotes || votes == bestVotes && r.applied.Load() > best.applied.Load() {
			best, bestVotes = r, votes
		}
	}
	return best
}

// voters returns the voters of the latest configuration that r knows.
func (r *replica) voters() []topology.ReplicaID {
	return toConfiguration(0, r.configuration()).voters()
}

// hasReplica reports whether a drive here has a replica of a group, whether it runs or not.
func (h *Host) hasReplica(g topology.GroupID) bool {
	return slices.ContainsFunc(h.openDrives(), func(ds *driveStore) bool {
		r, lost, held := ds.replicaOf(g)
		return r != nil || lost.why != nil || held.Replica != ""
	})
}

// replicaOf returns a drive's replica of a group: at most one of the three results is set.
func (ds *driveStore) replicaOf(g topology.GroupID) (*replica, lostReplica, record) {
	ds.mu.Lock()
	defer ds.mu.Unlock()
	return ds.mu.replicas[g], ds.mu.lost[g], ds.mu.held[g]
}

// mayStart reports whether a voter that does not run may still start automatically.
func (h *Host) mayStart(g topology.GroupID, id topology.ReplicaID) bool {
	return slices.ContainsFunc(h.openDrives(), func(ds *driveStore) bool {
		select {
		case <-ds.failed:
			return false
		default:
		}
		r, lost, held := ds.replicaOf(g)
		switch {
		case r != nil:
			return r.id == id && !r.isCut.Load()
		case held.Replica != "":
			return held.Replica == id
		}
		// A split that this drive has not applied yet may create it, unless the group has worked already.
		return lost.why == nil && !h.group(g, true).pair.acted
	})
}

// ---- current replicas ----

// barrier commits a barrier in the group that r leads, and notes which replicas it proves to be current.
func (r *replica) barrier() error {
	p := &r.g.pair
	r.h.pairs.mu.Lock()
	voters, changes := r.pairVoters(), p.changes
	quiet := p.changing == 0 && p.standIn.Load() == nil
	r.h.pairs.mu.Unlock()
	if err := r.ask(r.ctx, "multiraft.barrier", func() raft.Future { return r.raft.Barrier(0) }); err != nil {
		return err
	}
	r.h.pairs.mu.Lock()
	defer r.h.pairs.mu.Unlock()
	// A stand-in is given only for a voter that has stopped.
	stopped := slices.ContainsFunc(voters, func(v *replica) bool { return v.isCut.Load() })
	if p.acted = true; quiet && p.changes == changes && voters != nil && !stopped {
		p.current = voters
	}
	return nil
}

// pairVoters returns the voters of r's group if there are at most two, and all of them run in this process.
func (r *replica) pairVoters() (voters []*replica) {
	for i, id := range r.voters() {
		v := r.h.replica(id)
		if v == nil || i >= 2 {
			return nil
		}
		voters = append(voters, v)
	}
	return voters
}

// checkCurrent begins a barrier if r leads, and that would make another voter current. The caller holds pairs.mu.
func (r *replica) checkCurrent() {
	p := &r.g.pair
	if r.readTerm.Load() == 0 || p.checking || p.changing > 0 || p.standIn.Load() != nil {
		return // examined again when that has ended
	}
	if !slices.ContainsFunc(r.pairVoters(), func(v *replica) bool { return !slices.Contains(p.current, v) }) {
		return
	}
	p.checking = true
	r.h.spawn(func() {
		if r.barrier() != nil {
			time.Sleep(10 * time.Millisecond) // a transfer of the leadership rejects barriers for a while
		}
		r.h.pairs.mu.Lock()
		p.checking = false
		r.h.pairs.mu.Unlock()
		r.h.pairs.poke()
	})
}

// inherit makes a replica that r's split has just created current, if r is and the new group has done nothing yet.
// Otherwise, a drive that fails during a split would stop the new group.
func (r *replica) inherit(child topology.ReplicaID) {
	r.h.pairs.mu.Lock()
	defer r.h.pairs.mu.Unlock()
	if c := r.h.replica(child); c != nil && !c.g.pair.acted && slices.Contains(r.g.pair.current, r) {
		c.g.pair.current = append(c.g.pair.current, c)
	}
	r.h.pairs.poke()
}

// noteRestart records that a replica of the group has run before.
func (h *Host) noteRestart(g *group) {
	h.pairs.mu.Lock()
	defer h.pairs.mu.Unlock()
	g.pair.acted = true
}

// isCurrent reports whether r is known to have everything that its group has acknowledged.
func (r *replica) isCurrent() bool {
	r.h.pairs.mu.Lock()
	defer r.h.pairs.mu.Unlock()
	return slices.Contains(r.g.pair.current, r)
}

// ---- changes of the voters ----

// changeVoters wraps a change after which id is a voter of the group that r leads (joins), or no longer is. Before the
// change begins, any replica without which the group will then be able to commit stops being current.
func (r *replica) changeVoters(id topology.ReplicaID, joins bool, start func() raft.Future) func() raft.Future {
	if _, voter := r.memberOf(id); voter == joins {
		return start
	}
	return func() raft.Future {
		p := &r.g.pair
		r.h.pairs.mu.Lock()
		// Two of three can commit without the third. Changes may overlap, so two that join count as three.
		three := joins && len(r.voters())+p.changing >= 2
		// A voter in another process cannot be seen to stop, so it must never get a stand-in.
		remote := joins && r.h.cfg.Remote != nil && r.h.replica(id) == nil
		p.current = slices.DeleteFunc(p.current, func(v *replica) bool { return three || remote || v.id == id })
		p.acted, p.changes, p.changing = true, p.changes+1, p.changing+1
		r.h.pairs.mu.Unlock()
		_ = r.ds.withdrawVoucher() // after an error, the log has failed, and cannot store the change
		return decidedFuture{start(), r}
	}
}

// decidedFuture ends a change of r's group when its outcome is known. Its caller may have given up long before.
type decidedFuture struct {
	raft.Future
	r *replica
}

func (f decidedFuture) Error() error {
	err := f.Future.Error()
	f.r.h.pairs.mu.Lock()
	f.r.g.pair.changing--
	f.r.h.pairs.mu.Unlock()
	f.r.h.pairs.poke()
	return err
}
