package multiraft

import (
	"cmp"
	"context"
	"errors"
	"log/slog"
	"maps"
	"slices"
	"sort"
	"sync"
	"sync/atomic"
	"time"

	"github.com/cockroachdb/pebble/v2"
	"github.com/hashicorp/raft"

	"cairn/cluster/raft/raftlog"
	"cairn/storage"
	"cairn/storage/base/errs"
	"cairn/storage/topology"
)

// Host runs the Raft replicas of one process. Its methods are safe for concurrent use.
type Host struct {
	cfg          Config
	fileCache    *pebble.FileCache
	compactions  *raftlog.Compactions
	ownCache     bool
	groups       sync.Map // topology.GroupID -> *group
	replicas     sync.Map // topology.ReplicaID -> *replica: running replicas
	peersChanged broadcast
	clocks       clocks
	outs         outs
	spools       atomic.Uint64
	inBytes      atomic.Int64 // of the proposals in flight
	lowUntil     atomic.Int64 // unix ns: until then, the drive of a voter may be below its reserve
	spaces       sync.Map     // topology.ReplicaID -> heardSpace: replicas in other processes whose drives are below their reserve
	unreadable   sync.Map     // storeKey -> string: the name of the file whose read error has failed the store
	pairs        pairs
	rejoined     atomic.Bool // see Rejoining
	closed       atomic.Bool

	topology  atomic.Pointer[topology.Topology] // see SetTopology; never nil
	sides     atomic.Pointer[mirrorSides]       // by topology; see mirror.go
	hold      atomic.Pointer[string]            // see HoldWrites; never nil
	readOnly  atomic.Bool                       // see SetReadOnly
	suspended atomic.Bool                       // see SetSuspended

	closing chan struct{} // closed as soon as Close has begun

	admin lock // serializes changes to the drives and replicas of this process; held while waiting

	mu struct {
		sync.Mutex
		drives  map[storage.DriveID]*driveStore
		opening map[storage.DriveID]chan struct{} // closed by DropDrive
		dropped map[string]*driveStore            // by directory: being closed
		wg      sync.WaitGroup
	}
}

// New returns a host without drives. Error: InvalidArgument.
func New(cfg Config) (*Host, error) {
	if err := cfg.setDefaults(); err != nil {
		return nil, err
	}
	h := &Host{cfg: cfg, closing: make(chan struct{}), admin: make(lock, 1), clocks: clocks{start: time.Now()}}
	h.clocks.mu.sure.base = cfg.Kept.SureMS
	h.clocks.late.Store(&cfg.Kept.Late)
	h.clocks.sawTime(cfg.Kept.SureMS)
	if h.cfg.Cache == nil {
		h.cfg.Cache = pebble.NewCache(32 << 20)
		h.ownCache = true
	}
	h.fileCache = pebble.NewFileCache(1, h.cfg.OpenTablesMax)
	h.compactions = raftlog.NewCompactions(cfg.CompactionsMax)
	h.SetTopology(&topology.Topology{})
	h.HoldWrites("")
	h.pairs.wake = make(chan struct{}, 1)
	h.mu.drives = map[storage.DriveID]*driveStore{}
	h.mu.opening = map[storage.DriveID]chan struct{}{}
	h.mu.dropped = map[string]*driveStore{}
	return h, nil
}

func (h *Host) driveLogger(d Drive) *slog.Logger {
	return h.cfg.Logger.With("drive", d.ID.Short())
}

// spawn runs fn in a goroutine that Close waits for.
func (h *Host) spawn(fn func()) {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.mu.wg.Go(func() {
		fn()
	})
}

// group returns the local part of a group, or nil if there is none and create is false.
func (h *Host) group(id topology.GroupID, create bool) *group {
	if g, ok := h.groups.Load(id); ok {
		return g.(*group)
	}
	if !create {
		return nil
	}
	g := &group{id: id}
	g.subs.m = map[*chan struct{}]chan struct{}{}
	a, _ := h.groups.LoadOrStore(id, g)
	return a.(*group)
}

func (h *Host) replica(id topology.ReplicaID) *replica {
	if r, ok := h.replicas.Load(id); ok {
		return r.(*replica)
	}
	return nil
}

func (h *Host) drive(id storage.DriveID) *driveStore {
	h.mu.Lock()
	defer h.mu.Unlock()
	return h.mu.drives[id]
}

func (h *Host) openDrives() []*driveStore {
	h.mu.Lock()
	defer h.mu.Unlock()
	return slices.Collect(maps.Values(h.mu.drives))
}

// AddDrive opens a drive's log and state and starts the replicas recorded there. It sets a corrupt store aside (see
// package aside) and reports its replicas as lost. Errors: Conflict (the drive is already open),
// DriveFailed, Closed.
//
// A drive that hangs does not delay any other: AddDrive opens its stores without the lock, and DropDrive ends the steps
// that follow.
func (h *Host) AddDrive(d Drive) error {
	dropped, err := h.expect(d)
	if err != nil {
		return err
	}
	defer h.unexpect(d.ID, dropped)
	h.mu.Lock()
	old := h.mu.dropped[d.Dir]
	h.mu.Unlock()
	if old != nil {
		select {
		case <-old.closed:
		case <-old.failed:
			old.fail(nil) // only waits for the first call, which releases the lock files
		}
	}
	ds, err := h.openDrive(d, dropped)
	if err != nil {
		return err
	}
	ds.mu.Lock()
	var groups []topology.GroupID
	for g := range ds.mu.replicas {
		groups = append(groups, g)
	}
	ds.mu.Unlock()
	for _, g := range groups {
		h.kick(g, false)
	}
	h.pairs.poke()
	return nil
}

// expect checks whether a drive may be opened, and keeps the caches open for it, because Close does not wait for stores
// that are being opened. DropDrive closes the returned channel.
func (h *Host) expect(d Drive) (dropped chan struct{}, err error) {
	h.admin.Lock()
	defer h.admin.Unlock()
	if err := h.mayAdd(d); err != nil {
		return nil, err
	}
	h.cfg.Cache.Ref()
	h.fileCache.Ref()
	dropped = make(chan struct{})
	h.mu.Lock()
	defer h.mu.Unlock()
	h.mu.opening[d.ID] = dropped
	return dropped, nil
}

func (h *Host) unexpect(id storage.DriveID, dropped chan struct{}) {
	h.mu.Lock()
	if h.mu.opening[id] == dropped {
		delete(h.mu.opening, id)
	}
	h.mu.Unlock()
	h.fileCache.Unref()
	h.cfg.Cache.Unref()
}

func (h *Host) mayAdd(d Drive) error {
	if h.closed.Load() {
		return errs.New(errs.Closed, "multiraft.addDrive", d.Dir, "")
	}
	if h.drive(d.ID) != nil {
		return errs.New(errs.Conflict, "multiraft.addDrive", d.Dir, "the drive is open")
	}
	return nil
}

// begin starts the replicas of a drive whose stores are open, and adds the drive to the host.
func (h *Host) begin(ds *driveStore, dropped <-chan struct{}) error {
	h.admin.Lock()
	defer h.admin.Unlock()
	if err := h.mayAdd(ds.d); err != nil {
		return err
	}
	begun := make(chan struct{})
	defer close(begun)
	go func() {
		select {
		case <-dropped:
			ds.fail(errs.New(errs.DriveFailed, "multiraft.dropDrive", ds.d.Dir, "the drive was taken out while it was being opened"))
		case <-begun:
		}
	}()
	err := ds.begin()
	if err == nil {
		h.mu.Lock()
		h.mu.drives[ds.d.ID] = ds
		h.mu.Unlock()
	}
	return err
}

// DropDrive stops the drive's replicas immediately, without waiting for its I/O. If the drive is healthy, its stores
// are closed in the background, and may use its files until the returned channel is closed. If the drive is still being
// opened, its AddDrive fails.
func (h *Host) DropDrive(id storage.DriveID) <-chan struct{} {
	h.mu.Lock()
	ds, opening := h.mu.drives[id], h.mu.opening[id]
	delete(h.mu.drives, id)
	if ds != nil {
		h.mu.dropped[ds.d.Dir] = ds
	} else if opening != nil {
		close(opening)
		delete(h.mu.opening, id)
	}
	h.mu.Unlock()
	if ds == nil {
		none := make(chan struct{})
		close(none)
		return none
	}
	groups := ds.cutAll(errs.New(errs.DriveFailed, "multiraft.dropDrive", id.Short(), "the drive was taken out"))
	h.spawn(func() {
		if err := ds.close(); err != nil {
			h.driveLogger(ds.d).Warn("failed to close dropped drive", "err", err)
		}
		h.mu.Lock()
		if h.mu.dropped[ds.d.Dir] == ds {
			delete(h.mu.dropped, ds.d.Dir)
		}
		h.mu.Unlock()
		close(ds.closed)
	})
	for _, g := range groups {
		h.kick(g, true)
	}
	return ds.closed
}

// A group is created in birthTerm, in which no replica ever leads, from a marker at birthIndex. The index is not 1,
// because a leader sends entry 1 without checking what precedes it. So raft could mistake the entry that represents the
// marker (see logs) for one to send.
const (
	birthTerm  = 1
	birthIndex = 2
)

// Birth creates the local replicas of a new group. Each starts from a marker at birthIndex and birthTerm, with g's
// replicas as its configuration. birth writes the group's first rows, which must be the same on every drive. Birth does
// not change a replica that already exists under its ID. So an interrupted call may be repeated, but only if the group
// has never worked yet: a lost replica must not be created again under its ID. Errors: Conflict (a drive has another
// replica of the group, or a lost one), DriveFailed.
func (h *Host) Birth(g topology.Group, birth func(b *pebble.Batch) error) error {
	h.admin.Lock()
	defer h.admin.Unlock()
	c := configuration{Format: rowFormat, Index: birthIndex}
	for _, r := range g.Replicas {
		c.Servers = append(c.Servers, server{r.ID, r.Voter})
	}
	at := point{birthIndex, birthTerm}
	fill := func(b *pebble.Batch) error {
		return errors.Join(
			b.Set(rowKey(g.ID, rowMarker), encodeRow(marker{rowFormat, at, c}), nil),
			b.Set(rowKey(g.ID, rowApplied), encodeApplied(at), nil),
			b.Set(rowKey(g.ID, rowConfig), encodeRow(c), nil),
			birth(b))
	}
	var born []func() error
	for _, r := range g.Replicas {
		ds := h.drive(r.Drive)
		if ds == nil {
			continue
		}
		rec := record{Format: rowFormat, Group: g.ID, Replica: r.ID}
		exists, err := ds.createOnce(rec, at.Term, fill)
		if err != nil {
			return err
		}
		if !exists {
			born = append(born, func() error { return ds.startReplica(g.ID, rec, true) })
		}
	}
	for _, start := range born {
		if err := start(); err != nil {
			return err
		}
	}
	h.kick(g.ID, false)
	return nil
}

// createOnce calls create unless the replica already exists.
func (ds *driveStore) createOnce(rec record, term uint64, fill func(*pebble.Batch) error) (exists bool, err error) {
	if err := ds.isRefused(); err != nil {
		return false, errs.Wrap(errs.DriveFailed, "multiraft.create", string(rec.Replica), err)
	}
	if err := ds.clearOut(rec.Group); err != nil {
		return false, err
	}
	ds.mu.Lock()
	r, lost := ds.mu.replicas[rec.Group], ds.mu.lost[rec.Group]
	held, isHeld := ds.mu.held[rec.Group]
	ds.mu.Unlock()
	switch {
	case isHeld && held.Replica == rec.Replica:
		return true, nil
	case isHeld:
		return false, errs.Newf(errs.Conflict, "multiraft.create", string(rec.Replica), "drive %s has %s of the group", ds.d.ID.Short(), held.Replica)
	case r != nil && r.id == rec.Replica:
		return true, nil
	case r != nil:
		return false, errs.Newf(errs.Conflict, "multiraft.create", string(rec.Replica), "drive %s has %s of the group", ds.d.ID.Short(), r.id)
	case lost.why != nil:
		return false, errs.Newf(errs.Conflict, "multiraft.create", string(rec.Replica), "drive %s has %s of the group, which is lost: remove it first", ds.d.ID.Short(), lost.id)
	}
	logged, err := ds.log.Meta(recordName(rec.Group))
	if err != nil {
		return false, err
	}
	var in record
	if logged != nil {
		if err := parseRow(logged, &in); err != nil {
			return false, err
		}
	}
	if in.Parent == "" || in.Phase != phaseReady {
		return false, ds.create(rec, term, fill)
	}
	// A split has just created it, and it is about to start.
	if in.Replica != rec.Replica {
		return false, errs.Newf(errs.Conflict, "multiraft.create", string(rec.Replica), "drive %s has %s of the group", ds.d.ID.Short(), in.Replica)
	}
	return true, nil
}

// kick makes the most up-to-date local voter start an election immediately instead of after a timeout, if the group has
// no leader in this process, or one whose log hangs.
//
// Without a Remote, it does so after a start (lost is false) if there is no leader, and after the loss of a leader
// (lost is true) whenever a majority is in this process. With a Remote, it does so only after the loss of a local
// leader, and for a new group whose voters are all in this process. In all other cases, another leader might hold a
// lease.
func (h *Host) kick(id topology.GroupID, lost bool) {
	g := h.group(id, false)
	if g == nil || h.closed.Load() {
		return
	}
	var best *replica
	var bestIndex, bestTerm uint64
	for _, r := range g.replicas() {
		if r.view.Stalled() > h.cfg.StallTimeout {
			r.free()
			continue
		}
		if r.raft.State() == raft.Leader {
			return
		}
		if leader, _ := r.raft.LeaderWithID(); leader != "" && !lost {
			return
		}
		if _, voter := r.memberOf(r.id); !voter {
			continue
		}
		index, term := r.view.Last()
		if m := r.markerPoint(); m.Index > index {
			index, term = m.Index, m.Term
		}
		if best == nil || term > bestTerm || term == bestTerm && index > bestIndex {
			best, bestIndex, bestTerm = r, index, term
		}
	}
	if best == nil {
		return
	}
	term := best.raft.CurrentTerm()
	switch here, voters := best.votersHere(); {
	case h.cfg.Remote == nil && here <= voters/2:
		return
	case h.cfg.Remote != nil && g.freed.Load() != term && (term > birthTerm || here < voters):
		return
	}
	best.spawn(func() { _ = best.stand(best.ctx, term) })
}

// Campaign makes a local voter start an election immediately, if the group was just created and has never had a leader.
// Otherwise, the first leader would be elected only after HeartbeatTimeout. Call it in one process only.
func (h *Host) Campaign(id topology.GroupID) {
	g := h.group(id, false)
	if g == nil || h.closed.Load() {
		return
	}
	for _, r := range g.replicas() {
		if _, voter := r.memberOf(r.id); voter && r.raft.CurrentTerm() == birthTerm {
			r.spawn(func() { _ = r.stand(r.ctx, birthTerm) })
			return
		}
	}
}

// votersHere returns how many voters of the latest known configuration can respond to r within this process, and how
// many voters there are.
func (r *replica) votersHere() (here, all int) {
	for _, s := range r.configuration().Servers {
		if s.Suffrage == raft.Voter {
			all++
			if id := topology.ReplicaID(s.ID); r.h.replica(id) != nil || r.stoodInFor(id) {
				here++
			}
		}
	}
	return here, all
}

// WaitLeader waits until the group has a leader: a local one that can serve reads, or a known one in another process.
// Error: Unavailable, if ctx ends.
func (h *Host) WaitLeader(ctx context.Context, id topology.GroupID) error {
	g := h.group(id, true)
	for {
		changed := g.changed.wait()
		if r := g.leader.Load(); r != nil && r.readTerm.Load() != 0 {
			return nil
		}
		poll := time.NewTimer(50 * time.Millisecond) // no signal announces a leader in another process
		if h.cfg.Remote != nil {
			for _, r := range g.replicas() {
				if _, l := r.raft.LeaderWithID(); l != "" && h.replica(topology.ReplicaID(l)) == nil {
					poll.Stop()
					return nil
				}
			}
		} else {
			poll.Stop()
		}
		select {
		case <-changed:
			poll.Stop()
		case <-poll.C:
		case <-ctx.Done():
			poll.Stop()
			return &errs.Error{Kind: errs.Unavailable, Op: "multiraft.waitLeader", Detail: "no leader yet", Err: ctx.Err()}
		}
	}
}

// Subscribe returns a channel that receives a value after entries of the group were applied in this process, and a
// function that ends the subscription. The channel buffers one value.
func (h *Host) Subscribe(id topology.GroupID) (<-chan struct{}, func()) {
	g := h.group(id, true)
	ch := make(chan struct{}, 1)
	key := &ch
	g.subs.Lock()
	g.subs.m[key] = ch
	g.subs.Unlock()
	return ch, func() {
		g.subs.Lock()
		delete(g.subs.m, key)
		g.subs.Unlock()
	}
}

// ReplicaState is the condition of a replica.
type ReplicaState string

// States of a replica.
const (
	ReplicaRunning ReplicaState = "running"
	ReplicaEmpty   ReplicaState = "empty"  // running, waiting for its first snapshot
	ReplicaFailed  ReplicaState = "failed" // stopped; Err is the reason. It may run again after a restart, if its drive is healthy
	ReplicaLost    ReplicaState = "lost"   // its log or state is missing or corrupt: replace it under a new ID
	ReplicaAway    ReplicaState = "away"   // a member in another process
	// ReplicaWaiting is the state of a replica created by a split. It continues as soon as its parent's replica on the
	// drive has applied the split again.
	ReplicaWaiting ReplicaState = "waiting"
)

// ReplicaStatus describes one replica.
type ReplicaStatus struct {
	ID      topology.ReplicaID
	Drive   storage.DriveID // zero if away
	Member  bool            // in the latest configuration known here
	Voter   bool
	Applied uint64 // index; 0 if away
	State   ReplicaState
	Err     error
	// CatchingUp is set for a member that lacks entries from more than a few seconds ago, whether it runs or not. Only the
	// process of the leader knows that.
	CatchingUp bool
	// Unreachable is set for a member that has not responded since a message of the local leader failed. In an idle group,
	// it lacks nothing.
	Unreachable bool
}

// GroupStatus describes one group as seen from this process.
type GroupStatus struct {
	Group    topology.GroupID
	Leader   topology.ReplicaID // empty if none is known
	Local    bool               // the leader is in this process and can serve reads
	Term     uint64
	Replicas []ReplicaStatus // sorted by ID
	// SendsSnapshot is set while a member catches up from a snapshot of the local leader. Another leader would start
	// again.
	SendsSnapshot bool
}

// Status returns the status of all groups that have, or had, a replica in this process, sorted by ID. It waits for no
// I/O.
func (h *Host) Status() []GroupStatus {
	drives := h.openDrives()
	var out []GroupStatus
	h.groups.Range(func(_, v any) bool {
		if s := v.(*group).status(drives); len(s.Replicas) > 0 {
			out = append(out, s)
		}
		return true
	})
	sort.Slice(out, func(i, j int) bool { return out[i].Group < out[j].Group })
	return out
}

// LedRanges returns the ranges whose leaders are in this process, which also does their background work.
func (h *Host) LedRanges() []topology.GroupID {
	var ids []topology.GroupID
	for _, g := range h.Status() {
		if g.Local && g.Group != topology.SystemGroup {
			ids = append(ids, g.Group)
		}
	}
	return ids
}

// LeadsSystem reports whether the system group's leader is in this process.
func (h *Host) LeadsSystem() bool {
	for _, g := range h.Status() {
		if g.Group == topology.SystemGroup {
			return g.Local
		}
	}
	return false
}

func (g *group) status(drives []*driveStore) GroupStatus {
	s := GroupStatus{Group: g.id}
	conf := raft.Configuration{}
	newest := uint64(0)
	at := map[topology.ReplicaID]int{}
	for _, ds := range drives {
		ds.mu.Lock()
		r, lost := ds.mu.replicas[g.id], ds.mu.lost[g.id]
		held, isHeld := ds.mu.held[g.id]
		ds.mu.Unlock()
		rs := ReplicaStatus{Drive: ds.d.ID}
		switch {
		case r != nil && r.absorbed.Load():
			continue
		case r != nil:
			rs.ID, rs.State, rs.Applied = r.id, ReplicaRunning, r.applied.Load()
			if r.isCut.Load() {
				rs.State, rs.Err = ReplicaFailed, r.reason()
				break
			}
			if v, ok := ds.h.replicas.Load(r.id); !ok || v.(*replica) != r {
				rs.State = ReplicaEmpty // still starting: it has no raft yet
				break
			}
			if r.markerPoint().Index == 0 {
				rs.State = ReplicaEmpty
			}
			term := r.raft.CurrentTerm()
			if _, l := r.raft.LeaderWithID(); l != "" && term >= s.Term {
				s.Leader = topology.ReplicaID(l)
			}
			s.Term = max(s.Term, term)
			if c := r.configuration(); len(c.Servers) > 0 && (r == g.leader.Load() || rs.Applied >= newest) {
				conf, newest = c, rs.Applied
				if r == g.leader.Load() {
					newest = ^uint64(0)
				}
			}
		case isHeld:
			rs.ID, rs.State = held.Replica, ReplicaWaiting
		case lost.why != nil:
			rs.ID, rs.State, rs.Err = lost.id, ReplicaLost, lost.why
		default:
			continue
		}
		at[rs.ID] = len(s.Replicas)
		s.Replicas = append(s.Replicas, rs)
	}
	for _, m := range conf.Servers {
		i, ok := at[topology.ReplicaID(m.ID)]
		if !ok {
			i = len(s.Replicas)
			s.Replicas = append(s.Replicas, ReplicaStatus{ID: topology.ReplicaID(m.ID), State: ReplicaAway})
		}
		s.Replicas[i].Member, s.Replicas[i].Voter = true, m.Suffrage == raft.Voter
	}
	if r := g.leader.Load(); r != nil {
		s.Leader, s.Local = r.id, r.readTerm.Load() != 0
		if l := r.lead.Load(); l != nil {
			s.Term = l.term // another local replica may know of a later one
		}
		for i := range s.Replicas {
			rs := &s.Replicas[i]
			rs.CatchingUp = rs.Member && (r.catchingUp(rs.ID) || r.lacksUnshared(rs.ID))
			rs.Unreachable = rs.Member && rs.ID != r.id && r.follower(rs.ID).missing.Load()
			if f := r.follower(rs.ID); rs.CatchingUp && f.sentBytes.Load() > 0 && f.answeredWithin(retainSilence) {
				s.SendsSnapshot = true
			}
		}
	}
	slices.SortFunc(s.Replicas, func(a, b ReplicaStatus) int {
		if a.ID < b.ID {
			return -1
		}
		return 1
	})
	return s
}

func (r *replica) reason() error {
	select {
	case <-r.cutCh:
		return r.why
	default:
		return nil
	}
}

// Close stops all replicas and closes the healthy drives. First, it transfers leadership to voters in other processes;
// each such voter that does not respond costs up to one and a half election timeouts. Afterwards, every call returns
// Closed.
func (h *Host) Close() error {
	h.admin.Lock()
	defer h.admin.Unlock()
	if h.closed.Swap(true) {
		return nil
	}
	close(h.closing)
	h.moveLeaders()
	h.mu.Lock()
	drives := make([]*driveStore, 0, len(h.mu.drives))
	for _, ds := range h.mu.drives {
		drives = append(drives, ds)
	}
	h.mu.drives = map[storage.DriveID]*driveStore{}
	h.mu.Unlock()
	// While all replicas still run, let requests in progress finish.
	end := time.Now().Add(time.Second)
	h.replicas.Range(func(_, v any) bool {
		v.(*replica).drain(time.Until(end))
		return true
	})
	// Cut all replicas before waiting for any of them, because they may be waiting for each other.
	for _, ds := range drives {
		ds.cutAll(nil)
	}
	errsAll := make([]error, len(drives))
	var closing sync.WaitGroup
	for i, ds := range drives { // in parallel, so that a drive that does not stop delays no other
		closing.Go(func() { errsAll[i] = ds.close() })
	}
	closing.Wait()
	h.mu.wg.Wait()
	h.fileCache.Unref()
	if h.ownCache {
		h.cfg.Cache.Unref()
	}
	return errors.Join(errsAll...)
}

// moveLeaders transfers leadership to voters in other processes. Without a Remote, there are none.
func (h *Host) moveLeaders() {
	if h.cfg.Remote == nil {
		return
	}
	var wg sync.WaitGroup
	h.replicas.Range(func(_, v any) bool {
		if r := v.(*replica); r.raft.State() == raft.Leader {
			wg.Go(func() {
				r.moveAway()
			})
		}
		return true
	})
	wg.Wait()
}

// moveAway transfers leadership to a voter in another process, if one can take it. It tries the most up-to-date voters
// first.
func (r *replica) moveAway() {
	servers := slices.Clone(r.configuration().Servers)
	slices.SortStableFunc(servers, func(a, b raft.Server) int {
		return cmp.Compare(r.peerHas(topology.ReplicaID(b.ID)), r.peerHas(topology.ReplicaID(a.ID)))
	})
	for _, s := range servers {
		id := topology.ReplicaID(s.ID)
		if s.Suffrage == raft.Voter && r.h.replica(id) == nil {
			if r.transfer(r.ctx, id) == nil {
				return
			}
		}
	}
}
