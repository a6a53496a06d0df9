package multiraft

import (
	"context"
	"sync"
	"sync/atomic"
	"time"

	"github.com/cockroachdb/pebble/v2"
	"github.com/hashicorp/raft"

	"cairn/cluster/raft/raftlog"
	"cairn/storage/base/errs"
	"cairn/storage/topology"
)

// group is the local part of a Raft group.
type group struct {
	id      topology.GroupID
	leader  atomic.Pointer[replica] // the local replica that leads, or nil
	freed   atomic.Uint64           // newest term whose local leader has stopped or given up its lease
	changed broadcast               // leader or replicas changed, or the leader can serve reads now
	pair    pairState

	mu struct {
		sync.Mutex
		replicas []*replica // running here
	}
	subs struct {
		sync.RWMutex
		m map[*chan struct{}]chan struct{}
	}
}

func (g *group) replicas() []*replica {
	g.mu.Lock()
	defer g.mu.Unlock()
	return append([]*replica(nil), g.mu.replicas...)
}

func (g *group) add(r *replica) {
	g.mu.Lock()
	g.mu.replicas = append(g.mu.replicas, r)
	g.mu.Unlock()
	g.changed.signal()
}

func (g *group) remove(r *replica) {
	g.mu.Lock()
	for i, o := range g.mu.replicas {
		if o == r {
			g.mu.replicas = append(g.mu.replicas[:i:i], g.mu.replicas[i+1:]...)
			break
		}
	}
	g.leader.CompareAndSwap(r, nil)
	g.mu.Unlock()
	g.changed.signal()
}

// elected records r, which leads in the term of l, as the group's local leader. If two replicas are elected in quick
// succession, the goroutine of the earlier one may get here last. Then it changes nothing, because the later leader
// would not be reported again.
func (g *group) elected(r *replica, l *leadership) {
	g.mu.Lock()
	defer g.mu.Unlock()
	if r.isCut.Load() { // remove is called after the cut
		return
	}
	if old := g.leader.Load(); old != nil {
		if now := old.lead.Load(); now != nil && now.term > l.term {
			return
		}
	}
	g.leader.Store(r)
}

// poke notifies the subscribers that entries were applied.
func (g *group) poke() {
	g.subs.RLock()
	defer g.subs.RUnlock()
	for _, ch := range g.subs.m {
		select {
		case ch <- struct{}{}:
		default:
		}
	}
}

// replica is one running replica. A stopped replica is never started again: a new value replaces it.
type replica struct {
	h    *Host
	g    *group
	ds   *driveStore
	id   topology.ReplicaID
	view *raftlog.View
	sm   StateMachine
	raft *raft.Raft // set before other goroutines see the replica

	unshared       atomic.Uint64 // see unshared.go; 0: the other machine has all acknowledged writes
	savingUnshared chan struct{} // full while the row changes

	consumer  chan raft.RPC
	heartbeat func(raft.RPC)
	started   time.Time
	holdUntil time.Time // before then, it grants no vote; see Config.VoteHold

	ctx     context.Context // ends when the replica is cut
	cancel  context.CancelFunc
	isCut   atomic.Bool   // no message or response of the replica gets out any more
	cutCh   chan struct{} // closed when the replica is cut
	why     error         // reason for the cut; valid once cutCh is closed
	stopped chan struct{} // raft and all goroutines have ended
	changed broadcast     // raft's state, term or peers changed
	acked   broadcast     // a follower has stored entries

	promise   promise
	moved     atomic.Uint64 // newest term whose leader asked this replica to start an election in the next one
	rounds    rounds
	timeMS    atomic.Int64 // the group's time as applied here, unix ms
	lineMS    atomic.Int64 // value of timeMS when the clock that stamps commands last changed; see lateLocked
	pace      pace
	lead      atomic.Pointer[leadership]
	readTerm  atomic.Uint64 // term in which a barrier was applied; 0: none
	applied   atomic.Uint64 // index of the last entry in the state
	capture   atomic.Pointer[capture]
	inflight  atomic.Int64 // proposals
	inBytes   atomic.Int64
	asked     atomic.Int64 // other requests that raft has not answered yet; see ask
	splitting atomic.Int64 // Splits proposed here and not yet applied
	followers sync.Map     // topology.ReplicaID -> *follower
	rejoining atomic.Bool  // no leader has found it current since its restart
	lastBeat  atomic.Pointer[receivedBeat]

	appliedBytes atomic.Int64 // of the commands that were applied since the start
	compacting   atomic.Bool  // snapshotLoop waits for raft to take a snapshot
	postponed    []truncation // oldest first; only snapshotLoop uses it, or raft while compacting is set

	here, away way // to replicas in this process and in others
	instead    way // to the stand-in of a missing replica
	places     places

	reading  sync.RWMutex // held by readers; locked for writing while an install replaces the state
	writing  lock         // held while entries or a snapshot change the state; see stopAbsorbed
	absorbed atomic.Bool  // another group has taken over its rows

	snapPoke   chan struct{}
	snapMu     sync.Mutex // held during a local snapshot or an install
	installing atomic.Bool
	pending    atomic.Pointer[pendingInstall]

	reserveAfter atomic.Int64 // Unix nanoseconds before which its snapshots do not use the reserve (snapshotSpace)

	mu struct {
		sync.Mutex
		closed bool
		wg     sync.WaitGroup
		marker marker
	}

	// Used only by the goroutine that applies entries.
	appliedPoint point
	configIndex  uint64             // of the entry that set the configuration, as of appliedPoint
	sinceMarker  int64              // bytes of commands
	broken       error              // the state machine failed
	absorbs      []topology.GroupID // in the current batch
	scratch      []topology.Entry
	positions    []int
}

// startReplica checks that log and state match and runs the replica. Corrupt means that the replica is lost.
func (ds *driveStore) startReplica(gid topology.GroupID, rec record, newborn bool) error {
	r, err := ds.prepareReplica(gid, rec, newborn)
	if err != nil {
		return err
	}
	return r.run()
}

// prepareReplica returns a replica whose log and state match, after finishing an interrupted install. The caller must
// call run or abandon.
func (ds *driveStore) prepareReplica(gid topology.GroupID, rec record, newborn bool) (*replica, error) {
	r := &replica{
		h: ds.h, ds: ds, id: rec.Replica,
		g:        ds.h.group(gid, true),
		sm:       ds.h.cfg.NewStateMachine(gid),
		consumer: make(chan raft.RPC, 16),
		cutCh:    make(chan struct{}),
		stopped:  make(chan struct{}),
		snapPoke: make(chan struct{}, 1),
		writing:  make(lock, 1),
		started:  time.Now(),
	}
	if a, ok := r.sm.(Absorber); ok {
		a.OnAbsorb(r.absorb)
	}
	r.here, r.away, r.instead = way{r, receiver{r.h}}, way{r, r.h.cfg.Remote}, way{r, standIn{r: r}}
	r.ctx, r.cancel = context.WithCancel(context.Background())
	if !newborn {
		r.holdUntil = r.started.Add(ds.h.cfg.VoteHold)
		r.rejoining.Store(true)
		ds.h.noteRestart(r.g)
	}
	var err error
	if err = ds.markBorn(rec); err != nil {
		return nil, err
	}
	if r.view, err = ds.log.View(string(r.id)); err != nil {
		return nil, err
	}
	if err := r.load(rec); err != nil {
		return nil, err
	}
	if err := r.loadUnshared(); err != nil {
		return nil, err
	}
	// From here on, a failure of the drive stops this replica, too.
	ds.mu.Lock()
	ds.mu.replicas[gid] = r
	ds.mu.Unlock()
	select {
	case <-ds.failed:
		r.cut(errs.New(errs.DriveFailed, "multiraft.start", string(r.id), ""))
	default:
	}
	if err := ds.isRefused(); err != nil {
		r.cut(err)
	}
	return r, nil
}

// abandon stops a replica that was prepared but does not run.
func (r *replica) abandon(why error) {
	r.cut(why)
	r.shutdown()
}

// run starts the replica. Corrupt means that the replica is lost.
func (r *replica) run() error {
	ds, gid := r.ds, r.g.id
	rf, err := raft.NewRaft(r.raftConfig(), r, logs{r.view, r}, r.view, r, &trans{r})
	r.mu.Lock()
	r.raft = rf
	cut := r.isCut.Load()
	r.mu.Unlock()
	if err != nil || cut {
		if err != nil {
			err = errs.Wrap(errs.Corrupt, "multiraft.start", string(r.id), err)
			ds.mu.Lock()
			delete(ds.mu.replicas, gid)
			ds.mu.Unlock()
		}
		r.cut(err)
		r.shutdown()
		return err
	}
	rf.RegisterObserver(raft.NewObserver(nil, false, r.observe))
	r.spawn(r.snapshotLoop)
	ds.h.spawn(r.missing) // not one of the replica's own goroutines: it may wait for the one that stops the replica
	ds.h.replicas.Store(r.id, r)
	r.g.add(r)
	if r.isCut.Load() {
		// It was cut in between: remove what was just published.
		ds.h.replicas.CompareAndDelete(r.id, r)
		r.g.remove(r)
	}
	if ds.h.outs.has(r.id) {
		r.putOut() // the ban became known while the replica was starting
	}
	ds.h.peersChanged.signal()
	return nil
}

// logs is a replica's log as raft reads it. It also contains the entry at the marker, as far as raft compares it (index
// and term).
//
// Before raft's followers accept entries, they look for the preceding entry, and only in the log. After a group was
// created or a snapshot installed, the log has nothing at the marker. If the first entry after the marker is then
// disputed (its leader sent it to no other replica), followers would reject the entries of every later leader forever,
// without a pause between the attempts. The entry at the marker is never sent to a follower: for that, a leader would
// need the entry before it.
type logs struct {
	*raftlog.View
	r *replica
}

// GetLog implements raft.LogStore. It finds nothing once the drive's stores are being closed, which happens after raft
// has stopped: raft does not wait for the goroutine in which a leader measures the age of the log.
func (l logs) GetLog(index uint64, out *raft.Log) error {
	if !l.r.ds.users.Enter() {
		return raft.ErrLogNotFound
	}
	defer l.r.ds.users.Leave()
	err := l.View.GetLog(index, out)
	if err == raft.ErrLogNotFound { // as raft compares it
		if p := l.r.markerPoint(); p.Index == index && index >= birthIndex {
			*out = raft.Log{Index: p.Index, Term: p.Term, Type: raft.LogNoop}
			return nil
		}
	}
	return err
}

func (r *replica) raftConfig() *raft.Config {
	c := raft.DefaultConfig()
	hc := r.h.cfg
	c.LocalID = raft.ServerID(r.id)
	c.HeartbeatTimeout = hc.HeartbeatTimeout
	c.ElectionTimeout = hc.ElectionTimeout
	c.LeaderLeaseTimeout = hc.LeaderLease
	c.CommitTimeout = hc.CommitTimeout
	c.MaxAppendEntries = hc.AppendEntriesMax
	c.TrailingLogs = hc.TrailingLogs
	// The replica decides when to take snapshots: raft's own timer would wake an idle process, and could coincide with an
	// install.
	c.SnapshotInterval = 1 << 61
	c.SnapshotThreshold = 1 << 62
	c.NoSnapshotRestoreOnStart = true
	c.ShutdownOnRemove = false
	c.NoLegacyTelemetry = true
	c.Logger = raftLogger{r.h.cfg.Logger.With("replica", string(r.id)), "raft"}
	return c
}

// load reads the replica's rows in the state, finishes an install that a crash interrupted, and checks that log and
// state are consistent.
func (r *replica) load(rec record) error {
	lost := func(format string, args ...any) error {
		return errs.Newf(errs.Corrupt, "multiraft.start", string(r.id), format, args...)
	}
	var in install
	switch ok, err := r.ds.rowJSON(rowKey(r.g.id, rowInstall), &in); {
	case err != nil:
		return err
	case ok:
		if err := r.runInstall(in); err != nil {
			if r.ds.state.Err() != nil {
				return err
			}
			return lost("an install was cut off and cannot be repeated: %v", err)
		}
	}
	if err := r.readTime(); err != nil {
		return err
	}
	var m marker
	hasMarker, err := r.ds.rowJSON(rowKey(r.g.id, rowMarker), &m)
	if err != nil {
		return err
	}
	ap, err := unlessFailed(r.ds, func(db *pebble.DB) (point, error) { return readApplied(db, r.g.id) })
	if err != nil {
		return err
	}
	r.mu.marker = m
	r.appliedPoint = ap
	r.applied.Store(ap.Index)
	var conf configuration
	if _, err := r.ds.rowJSON(rowKey(r.g.id, rowConfig), &conf); err != nil {
		return err
	}
	r.configIndex = max(conf.Index, m.Config.Index)

	first, _ := r.view.FirstIndex()
	last, lastTerm := r.view.Last()
	term, err := r.view.GetUint64([]byte("CurrentTerm"))
	if err != nil && err.Error() != "not found" {
		return err
	}
	switch {
	case !hasMarker && !rec.Empty:
		return lost("the state has no marker")
	case !hasMarker && (last != 0 || ap.Index != 0):
		return lost("the state was never filled, but there is a log")
	case ap.Index > max(last, m.Point.Index):
		return lost("the state is at %d, the log ends at %d", ap.Index, last)
	case last > m.Point.Index && first > m.Point.Index+1:
		return lost("the log begins at %d, the state is safe up to %d", first, m.Point.Index)
	case term < max(m.Point.Term, ap.Term, lastTerm):
		return lost("the term %d is older than the log's %d or the state's %d", term, lastTerm, max(m.Point.Term, ap.Term))
	}
	// raft panics if an entry is missing.
	return r.view.Check(m.Point.Index + 1)
}

// spawn runs fn in a goroutine that stop waits for, unless the replica is already stopping.
func (r *replica) spawn(fn func()) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.mu.closed {
		return
	}
	r.mu.wg.Go(func() {
		fn()
	})
}

// cut isolates the replica permanently and begins to shut it down; why is nil for an orderly stop. It never waits. It
// lets pending calls of the log return only after nothing can get out any more.
func (r *replica) cut(why error) {
	r.mu.Lock()
	if r.isCut.Load() {
		r.mu.Unlock()
		return
	}
	r.why = why
	r.isCut.Store(true)
	rf := r.raft
	r.mu.Unlock()
	r.free()
	close(r.cutCh)
	r.cancel()
	r.readTerm.Store(0)
	r.h.replicas.CompareAndDelete(r.id, r)
	r.g.remove(r)
	r.changed.signal()
	r.h.peersChanged.signal()
	r.h.pairs.poke()
	r.view.Cut()
	if rf != nil {
		go r.shutdown() // ends with raft; one of the goroutines that a failed drive may leave behind
	}
}

func (r *replica) shutdown() {
	if r.raft != nil {
		// When raft is shut down, it drops the futures of entries that are committed but not yet applied. So first let it
		// answer the pending requests: proposals, barriers and configuration changes. Because the replica is cut, it steps
		// down within a lease.
		r.drain(2*r.h.cfg.LeaderLease + time.Second)
		_ = r.raft.Shutdown().Error()
	}
	r.mu.Lock()
	r.mu.closed = true
	r.mu.Unlock()
	r.mu.wg.Wait()
	close(r.stopped)
}

// drain waits until raft has answered all requests, but no longer than wait.
func (r *replica) drain(wait time.Duration) {
	for end := time.Now().Add(wait); r.inflight.Load()+r.asked.Load() > 0 && time.Now().Before(end); {
		time.Sleep(2 * time.Millisecond)
	}
}

// ask sends raft a request other than a proposal and waits for the result, until ctx ends or the replica is cut. raft's
// futures can neither be cancelled nor awaited with a ctx. The goroutine ends when raft answers, and shutdown waits for
// that.
func (r *replica) ask(ctx context.Context, op string, start func() raft.Future) error {
	r.asked.Add(1)
	if r.isCut.Load() { // checked only now, because shutdown reads the count after the cut
		r.asked.Add(-1)
		return errGone(op, r.id)
	}
	done := make(chan error, 1)
	go func() {
		err := start().Error()
		r.asked.Add(-1)
		done <- err
	}()
	select {
	case err := <-done:
		return err
	case <-ctx.Done():
		return ctx.Err()
	case <-r.cutCh:
		return errGone(op, r.id)
	}
}

// observe is called by raft, synchronously. It must neither block nor call raft's observers.
func (r *replica) observe(o *raft.Observation) bool {
	switch d := o.Data.(type) {
	case raft.RaftState:
		if d == raft.Leader && !r.isCut.Load() {
			r.followers.Clear()
			r.rejoining.Store(false)
			l := newLeadership(r.ctx, r.id, r.raft.CurrentTerm())
			l.inherited = r.raft.LastIndex()
			r.setLead(l)
			r.g.elected(r, l)
			r.spawn(r.becomeReadable)
			if r.h.judge().off {
				r.spawn(r.moveAway)
			}
		} else {
			r.readTerm.Store(0)
			r.setLead(nil)
			r.g.leader.CompareAndSwap(r, nil)
		}
		r.changed.signal()
		r.g.changed.signal()
	case raft.PeerObservation:
		if l := r.lead.Load(); l != nil && d.Removed {
			l.dropPeer(topology.ReplicaID(d.Peer.ID))
		}
		r.changed.signal()
	}
	return false
}

// becomeReadable runs a barrier when the replica has become the leader. After that, its state contains everything that
// was ever acknowledged.
func (r *replica) becomeReadable() {
	term := r.raft.CurrentTerm()
	for r.leads(term) {
		if r.barrier() == nil {
			// Terms only increase, so the barrier was in this very term.
			if r.leads(term) {
				raise(&r.readTerm, term) // by now, it may lead in a later term
			}
			if !r.leads(term) {
				r.readTerm.CompareAndSwap(term, 0)
			}
			r.g.changed.signal()
			r.h.pairs.poke()
			return
		}
		select {
		case <-time.After(10 * time.Millisecond):
		case <-r.cutCh:
		}
	}
}

// leads reports whether the replica leads in term.
func (r *replica) leads(term uint64) bool {
	return !r.isCut.Load() && r.raft.State() == raft.Leader && r.raft.CurrentTerm() == term
}

// configuration returns the latest configuration that raft knows, committed or not.
func (r *replica) configuration() raft.Configuration {
	return r.raft.GetConfiguration().Configuration()
}

func (r *replica) memberOf(id topology.ReplicaID) (member, voter bool) {
	for _, s := range r.configuration().Servers {
		if s.ID == raft.ServerID(id) {
			return true, s.Suffrage == raft.Voter
		}
	}
	return false, false
}

// snapshotLoop takes local snapshots when enough entries were applied, and carries out postponed truncations.
func (r *replica) snapshotLoop() {
	for {
		var check <-chan time.Time
		if len(r.postponed) > 0 {
			check = time.After(retainCheckEvery)
		}
		select {
		case <-r.snapPoke:
		case <-check:
			r.snapMu.Lock()
			_ = r.truncate() // an error of the log stops the drive
			r.snapMu.Unlock()
			continue
		case <-r.cutCh:
			return
		}
		r.snapMu.Lock()
		r.compacting.Store(true)
		err := r.raft.Snapshot().Error()
		r.compacting.Store(false)
		r.snapMu.Unlock()
		if err == nil || r.isCut.Load() || r.markerPoint().Index >= r.applied.Load() { // a duplicate request fails too
			continue
		}
		r.h.cfg.Logger.Debug("failed to take snapshot, will retry", "replica", string(r.id), "err", err)
		select {
		case <-time.After(time.Second):
			r.pokeSnapshot()
		case <-r.cutCh:
			return
		}
	}
}

func (r *replica) pokeSnapshot() {
	select {
	case r.snapPoke <- struct{}{}:
	default:
	}
}
