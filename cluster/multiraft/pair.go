package multiraft

import (
	"fmt"
	"maps"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/raft"

	"cairn/cluster"
	"cairn/storage/errs"
)

// A single-node store with two drives has two voters in each group, one on each drive: a pair. Raft commits with both,
// so either has everything that was acknowledged, but neither is a majority without the other. Nevertheless, a pair can
// continue with one drive: the remaining replica gets the votes and acknowledgements that it needs from a stand-in for
// the other one, until the group has removed that replica.
//
// The danger is the order of events over several starts. Drive B fails, and A continues alone and acknowledges writes.
// Later, only B is available. B cannot know that it is outdated. So a record that is separate from both drives
// (Config.Witness) lists the replicas that may continue alone. For each group, these are the replicas that each have
// everything that was ever acknowledged. They are called whole. The rules:
//
//  1. A replica that is not recorded as whole gets no stand-in. Without a record, no replica does.
//  2. Before a group can commit without a replica, the record no longer names it. This holds for stand-ins (lookAtRest)
//     and for every change of the voters (changeVoters).
//  3. A replica is recorded as whole only if it has everything that was committed before, and the group cannot commit
//     without it (whole).
//  4. A stand-in responds only to the replica to which the record was reduced.
//
// By 2 and 3, each replica in the record has everything. By 4, every majority includes A once the record names A alone:
// either A gets responses from the stand-in, or B returns and needs A's. So without A, no replica is elected and
// nothing is acknowledged, even if B was only slow, or returns while it has a stand-in. Its return needs no
// coordination: the group removes it, and it joins again as an empty replica under a new ID (design rule 1). For the
// same reason, reads stay linearizable: if A's term is still the one in which it leads, no replica was elected after it
// (confirm).
//
// A crash between two steps leaves a record that names too few replicas, never too many:
//
//   - The record was reduced to A, and A has done nothing yet: B cannot start alone, although it has everything. If
//     both are available, the group continues as before, and the record names B again.
//   - A replica has become a voter, and the record does not name it yet: it cannot continue alone.
//
// A group that was created by a split has no entry at first, and needs none: it still has its original voters and has
// committed everything with both. So both are whole. That holds only if every older group has an entry. Therefore a new
// record is written only when the leaders of all groups are in this process.
//
// After Recover, the group continues with a replica that an operator chose, and the record names only that. The other
// one may be the only voter by its own configuration, and would then need no other replica. So a replica that is the
// only voter does not start if the record names another one (isGivenUp).
//
// If the record is lost, or is on the drive that failed, no replica continues alone. Then an operator decides
// (Recover).

// pairPatience is how long a pair waits for a voter that may still start, and for its second drive if the first has
// just returned. Waiting saves work, and nothing else depends on it: a voter that returns later is copied again.
const pairPatience = 10 * time.Second

// pairs is what a host knows about its pairs.
type pairs struct {
	lock     lock // protects the fields below and writes of the record; never held while waiting for a drive or a replica
	record   wholeRecord
	changing map[cluster.GroupID]int         // changes of voters whose outcome is not known
	late     map[cluster.ReplicaID]time.Time // voters that may still start, and since when the host has been waiting for them

	allowed  atomic.Pointer[time.Time] // when ContinueAlone was called
	wake     chan struct{}
	standIns sync.Map // cluster.ReplicaID of the missing replica -> *replica that gets the stand-in's responses
	waits    atomic.Pointer[map[cluster.GroupID]Waiting]
}

func (p *pairs) init() {
	p.lock, p.wake = make(lock, 1), make(chan struct{}, 1)
	p.changing, p.late = map[cluster.GroupID]int{}, map[cluster.ReplicaID]time.Time{}
}

// poke has the pairs examined: a replica stopped, a leader was elected, or the voters of a group changed.
func (p *pairs) poke() {
	select {
	case p.wake <- struct{}{}:
	default:
	}
}

// ContinueAlone allows pairs to continue with one drive. The caller must have added all drives that exist: from now on,
// a missing drive counts as failed. ContinueAlone returns once each pair that lacks a drive continues, or cannot
// (Waiting). Without a Witness, and when repeated, it does nothing.
func (h *Host) ContinueAlone() {
	now := time.Now()
	if h.cfg.Witness == nil || !h.pairs.allowed.CompareAndSwap(nil, &now) {
		return
	}
	again := h.examinePairs()
	go h.pairLoop(again) // ends when the host closes. Close does not wait for the witness's disk
}

// Waiting is the reason why a group that lacks a voter does not continue. The zero value: nothing prevents it.
type Waiting struct {
	Why   string
	Drive bool // the group waits for the missing drive, or for Recover
}

// Waiting returns the latest known reason why a group does not continue.
func (h *Host) Waiting(g cluster.GroupID) Waiting {
	if w := h.pairs.waits.Load(); w != nil {
		return (*w)[g]
	}
	return Waiting{}
}

func (h *Host) pairLoop(again time.Duration) {
	for {
		var retry <-chan time.Time
		if again > 0 {
			retry = time.After(again)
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

// verdict is what has to be done for a group.
type verdict struct {
	settled bool           // whole is the group's entry from now on
	whole   []wholeReplica // nil: it has none, and needs none
	alone   *replica       // continues without gone, once that is recorded
	gone    cluster.ReplicaID
	waits   Waiting // why no replica continues
}

// examinePairs records which replicas are whole, and lets pairs that lack a drive continue. It returns the time after
// which it must be called again; 0: only after a poke.
func (h *Host) examinePairs() (again time.Duration) {
	p := &h.pairs
	p.lock.Lock()
	defer p.lock.Unlock()
	if err := p.record.read(h); err != nil {
		h.cfg.Logger.Warn("failed to read the record of up-to-date metadata replicas", "err", err)
		return time.Second
	}
	next, complete := p.record.clone(), true
	waits, alone := map[cluster.GroupID]Waiting{}, []verdict(nil)
	h.groups.Range(func(k, v any) bool {
		id, d := k.(cluster.GroupID), h.examinePair(v.(*group))
		if d.settled && d.whole != nil {
			next[id] = d.whole
		}
		if d.waits.Why != "" {
			waits[id] = d.waits
		}
		if d.alone != nil {
			alone = append(alone, d)
		}
		complete = complete && d.settled
		return true
	})
	if h.closed.Load() {
		return 0 // checked only now: the result above may only reflect that the replicas stop, one after the other
	}
	var err error
	if p.record.exists() || complete && len(next) > 0 {
		err = p.record.write(h, next)
	}
	for _, d := range alone {
		if err != nil {
			waits[d.alone.g.id] = Waiting{Why: fmt.Sprintf("cannot record that it continues with one drive: %v", err)}
			continue
		}
		h.standIn(d.alone, d.gone)
	}
	p.waits.Store(&waits)
	if err != nil {
		h.cfg.Logger.Warn("failed to save the record of up-to-date metadata replicas", "err", err)
	}
	if err != nil || len(waits) > 0 {
		return time.Second
	}
	return 0
}

// examinePair examines one group. It waits for no drive. The caller holds pairs.lock.
func (h *Host) examinePair(g *group) verdict {
	r := g.spokesman()
	if r == nil {
		if h.hasGivenUp(g.id) {
			return verdict{waits: Waiting{errGivenUp.Detail, true}}
		}
		return verdict{settled: !h.hasReplica(g.id)} // there may only be a subscriber
	}
	here, voters := r.votersHere()
	if here > voters/2 {
		if g.leader.Load() != r || h.pairs.changing[g.id] > 0 {
			return verdict{} // examined again when there is a leader, and when the change is decided
		}
		return r.whole()
	}
	if _, voter := r.memberOf(r.id); voters != 2 || !voter || r.markerPoint().Index == 0 {
		return verdict{waits: Waiting{Why: fmt.Sprintf("%d of its %d voters are missing", voters-here, voters)}}
	}
	return h.examineRest(r)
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

// examineRest examines a pair of which only r runs.
func (h *Host) examineRest(r *replica) (d verdict) {
	p := &h.pairs
	for _, s := range r.configuration().Servers {
		if s.Suffrage == raft.Voter && s.ID != raft.ServerID(r.id) {
			d.gone = cluster.ReplicaID(s.ID)
		}
	}
	entry, ok := p.record.whole[r.g.id]
	switch {
	case !p.record.exists():
		return verdict{waits: Waiting{"one of its two drives is missing, and there is no record of which drive is up to date", true}}
	case ok && !slices.ContainsFunc(entry, r.isWhole):
		return verdict{waits: Waiting{"the drive with its latest changes is missing, and the other one is outdated", true}}
	}
	drive := ""
	for _, w := range entry {
		if w.ID == d.gone {
			drive = w.Drive
		}
	}
	alone := r.raft.State() != raft.Leader && r.raft.LastContact().IsZero() // since it started
	if since := r.ds.since; alone && since.After(*p.allowed.Load()) && time.Since(since) < pairPatience {
		return verdict{waits: Waiting{Why: "one of its two drives has just returned, and the other one may follow"}}
	}
	if h.mayStart(r.g.id, d.gone, drive) {
		since, awaited := p.late[d.gone]
		if !awaited {
			since = time.Now()
			p.late[d.gone] = since
		}
		if time.Since(since) < pairPatience {
			return verdict{waits: Waiting{Why: "one of its two voters has not started yet"}}
		}
	}
	delete(p.late, d.gone)
	d.settled, d.whole, d.alone = true, []wholeReplica{r.asWhole()}, r
	return d
}

// hasReplica reports whether a drive here has a replica of a group, whether it runs or not.
func (h *Host) hasReplica(g cluster.GroupID) bool {
	return slices.ContainsFunc(h.openDrives(), func(ds *driveStore) bool {
		r, lost, held := ds.replicaOf(g)
		return r != nil || lost.why != nil || held.Replica != ""
	})
}

// replicaOf returns a drive's replica of a group: at most one of the three results is set.
func (ds *driveStore) replicaOf(g cluster.GroupID) (*replica, lostReplica, record) {
	ds.mu.Lock()
	defer ds.mu.Unlock()
	return ds.mu.replicas[g], ds.mu.lost[g], ds.mu.held[g]
}

// mayStart reports whether a voter that does not run may still start automatically. drive is its drive; empty: not
// known.
func (h *Host) mayStart(g cluster.GroupID, id cluster.ReplicaID, drive string) bool {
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
		return lost.why == nil && (drive == "" || drive == ds.d.ID.String()) // it may be created by a split that this drive has not applied yet
	})
}

// whole examines a group that r leads: it finds the replicas of which each has everything that the group acknowledged.
//
// The leader has applied a barrier of its term, and no change of the voters is uncommitted, so its latest configuration
// is committed. If that has two voters, neither of which has a stand-in, both acknowledged the barrier. So both have
// everything before it, and the group commits everything after it with both. The caller holds pairs.lock, so that
// neither a stand-in nor a change of the voters can occur before the record is written.
func (r *replica) whole() (d verdict) {
	term := r.readTerm.Load()
	var voters []cluster.ReplicaID
	for _, s := range r.configuration().Servers {
		if s.Suffrage == raft.Voter {
			voters = append(voters, cluster.ReplicaID(s.ID))
		}
	}
	if term == 0 || !r.leads(term) {
		return verdict{}
	}
	d.settled, d.whole = true, []wholeReplica{}
	if len(voters) > 2 {
		return d // a majority continues, and one replica may lack something
	}
	for _, id := range voters {
		v := r.h.replica(id)
		if _, out := r.h.pairs.standIns.Load(id); v == nil || out {
			return verdict{}
		}
		d.whole = append(d.whole, v.asWhole())
	}
	return d
}

// ---- changes of the voters ----

// changeVoters wraps a change after which id is a voter of the group that r leads (joins), or no longer is. Before the
// change begins, it removes from the record any replica without which the group will then be able to commit.
func (r *replica) changeVoters(id cluster.ReplicaID, joins bool, start func() raft.Future) func() raft.Future {
	if _, voter := r.memberOf(id); r.h.cfg.Witness == nil || voter == joins {
		return start
	}
	return func() raft.Future {
		if err := r.beginChange(id, joins); err != nil {
			return refusedFuture{err}
		}
		return decidedFuture{start(), r}
	}
}

func (r *replica) beginChange(id cluster.ReplicaID, joins bool) error {
	p, g := &r.h.pairs, r.g.id
	p.lock.Lock()
	defer p.lock.Unlock()
	if err := p.record.read(r.h); err != nil {
		return err
	}
	if p.record.exists() {
		var voters []wholeReplica
		n := 0
		for _, s := range r.configuration().Servers {
			if s.Suffrage != raft.Voter {
				continue
			}
			n++
			if v := r.h.replica(cluster.ReplicaID(s.ID)); v != nil {
				voters = append(voters, v.asWhole())
			}
		}
		keep, ok := p.record.whole[g]
		if !ok {
			keep = voters // its original voters
		}
		if n > 2 || n == 2 && joins {
			keep = nil // two of three can commit without the third
		}
		next := p.record.clone()
		next[g] = append([]wholeReplica{}, slices.DeleteFunc(slices.Clone(keep), func(w wholeReplica) bool { return w.ID == id })...)
		if err := p.record.write(r.h, next); err != nil {
			return err
		}
	}
	p.changing[g]++
	return nil
}

// endChange is called when the outcome of a change is known. Its caller may have given up long before.
func (r *replica) endChange() {
	p := &r.h.pairs
	p.lock.Lock()
	if p.changing[r.g.id]--; p.changing[r.g.id] == 0 {
		delete(p.changing, r.g.id)
	}
	p.lock.Unlock()
	p.poke()
}

// decidedFuture ends a change of r's group when its outcome is known.
type decidedFuture struct {
	raft.Future
	r *replica
}

func (f decidedFuture) Error() error {
	defer f.r.endChange()
	return f.Future.Error()
}

// refusedFuture is a change that was not begun.
type refusedFuture struct{ err error }

func (f refusedFuture) Error() error { return f.err }

// errGivenUp is the reason why a replica does not start if isGivenUp returns true for it. Nothing on its drive changes.
var errGivenUp = errs.New(errs.Foreign, "multiraft.start", "", "the record in the data directory says that the group continues on another drive. If the data directory is from an old backup, remove copies.json from it")

// hasGivenUp reports whether a drive here has a replica of a group that was given up.
func (h *Host) hasGivenUp(g cluster.GroupID) bool {
	return slices.ContainsFunc(h.openDrives(), func(ds *driveStore) bool {
		_, lost, _ := ds.replicaOf(g)
		return lost.why == error(errGivenUp)
	})
}

// loadRecord reads the record before the first replica of a drive starts.
func (h *Host) loadRecord() error {
	if h.cfg.Witness == nil {
		return nil
	}
	h.pairs.lock.Lock()
	defer h.pairs.lock.Unlock()
	if err := h.pairs.record.read(h); err != nil {
		return errs.Wrap(errs.Unavailable, "multiraft.witness", "", err)
	}
	return nil
}

// isGivenUp reports whether a group continues without a replica that is its only voter by its own configuration. An
// entry without replicas means nothing: the last voters may have left one after the other.
func (h *Host) isGivenUp(g cluster.GroupID, id cluster.ReplicaID) bool {
	if h.cfg.Witness == nil {
		return false
	}
	h.pairs.lock.Lock()
	defer h.pairs.lock.Unlock()
	entry := h.pairs.record.whole[g]
	return len(entry) > 0 && !slices.ContainsFunc(entry, func(w wholeReplica) bool { return w.ID == id })
}

// isSole reports whether a replica that does not run yet is the only voter by the configuration that it has applied.
func (ds *driveStore) isSole(g cluster.GroupID, id cluster.ReplicaID) (bool, error) {
	var c configuration
	if _, err := ds.rowJSON(rowKey(g, rowConfig), &c); err != nil {
		return false, err
	}
	voters := slices.DeleteFunc(c.Servers, func(s server) bool { return !s.Voter })
	return len(voters) == 1 && voters[0].ID == id, nil
}

// recordSole records that r's group continues with r alone, as an operator decided. If there is no record, recordSole
// does not create one.
func (r *replica) recordSole() error {
	p := &r.h.pairs
	if r.h.cfg.Witness == nil {
		return nil
	}
	p.lock.Lock()
	defer p.lock.Unlock()
	if err := p.record.read(r.h); err != nil || !p.record.exists() {
		return err
	}
	next := maps.Clone(p.record.whole)
	next[r.g.id] = []wholeReplica{r.asWhole()}
	return p.record.write(r.h, next)
}
