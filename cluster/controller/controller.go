package controller

import (
	"context"
	"encoding/hex"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"maps"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"cairn/cluster"
	"cairn/cluster/metaclient"
	"cairn/proto/metapb"
	"cairn/storage"
	"cairn/storage/drive"
	"cairn/storage/errs"
	"cairn/storage/vfsx"
)

// proposeTimeout bounds one command of the loops, so that one without a leader holds up the others only so long.
const proposeTimeout = 5 * time.Second

// Controller is a running node's hold on its drives and the topology. Its
// methods are safe for concurrent use.
type Controller struct {
	cfg  Config
	log  *slog.Logger
	meta *metaclient.Client
	lock io.Closer // of the data directory

	topology atomic.Pointer[cluster.Topology]
	stores   atomic.Pointer[map[storage.DriveID]*drive.Drive] // open drives; replaced, never changed
	ready    chan struct{}

	// Of a node of a cluster.
	cl    clustered
	peers peerTable
	table sessions

	witnesses witnesses
	opened    atomic.Bool // Start has opened the drives

	spaces  knownSpaces
	evening atomic.Bool // by the plan to even drives out more has to move than has been begun

	emptySearched time.Time // when giveUpEmpty last read the metadata; only leaveLoop uses it

	config      atomic.Uint64             // the newest that the system group's leader knows this node to use; see ConfigMark
	configUntil atomic.Pointer[time.Time] // end of the lease on it

	slots   []*slot
	poked   chan struct{} // wakes the main loop
	looked  chan struct{} // wakes the record loop: the main loop has looked
	retry   atomic.Bool   // the record loop tries again what failed
	regPoke chan struct{} // wakes the registry loop
	cancel  context.CancelFunc
	loops   sync.WaitGroup // slot, main and group loops
	closes  sync.WaitGroup // closings of failed drives, which may hang
	fences  sync.Map       // storage.DriveID -> *vfsx.Fence of its latest opening

	regMu sync.Mutex // held over writing the registry
	// Full while held: mutexes would not do, since others wait for a drive or a leader in them.
	clearing   chan struct{} // over a read of sharedTopology
	publishing chan struct{} // over pushing epochs and publishing, and over adding a drive to stores

	mu struct { // guards what follows and the shared fields of slots
		sync.Mutex
		reg      registry
		regDirty bool
		notes    map[string]string // the last logged message, by subject
		subs     map[int]chan struct{}
		nextSub  int
		making   bool // a new store, not complete yet
		lease    lease
		downs    map[cluster.NodeID]time.Time   // nodes that are down, and when that was first seen here
		backs    map[cluster.NodeID]time.Time   // nodes that were down, and when they were seen to be back
		lost     map[storage.DriveID]time.Time  // drives that are not active, and when that was first seen here
		swaps    map[cluster.GroupID]wantedSwap // see MoveVoter
		clones   map[cluster.NodeID]clone
		leavers  departures
		closed   bool
		sealed   cluster.Format // that drives.json names on disk
		era      uint64         // the latest that a drive here names; see enterEra
		nextRead *sharedRead    // that has not begun; nil: no caller waits for one
	}
	began       time.Time     // of this process
	triedBefore time.Duration // see triedLocked; set before the loops start

	planned string    // the drives that placement groups were planned for last; record loop only
	groups  groupWork // group loop only
}

// clustered is the state that only a node of a cluster has.
type clustered struct {
	identity    NodeIdentity  // changed by start and main loop only
	incarnation []byte        // 16 random bytes that identify this process
	call        chan struct{} // full during a call for a session (not a mutex, because fake time stops while one is awaited)
	foundDrives [][]byte      // IDs of the drives that the start has found
	rejected    chan error    // see Rejected
	gone        bool          // a goodbye was said; guarded by call
	grown       time.Time     // when the drives changed last; record loop only
	drives      string        // those; record loop only

	startZone atomic.Pointer[cluster.Zone] // that node.json named at the start; nil if there was none
	joinedMS  atomic.Int64                 // see NodeIdentity.JoinedMS
}

// New makes a controller that knows nothing yet and does nothing, so that what needs
// it can be put together before Start. Start or Close must follow. After an error cfg.Groups is closed.
func New(cfg Config) (*Controller, error) {
	if err := cfg.complete(); err != nil {
		if cfg.Groups != nil {
			cfg.Groups.Close()
		}
		return nil, err
	}
	c := &Controller{cfg: cfg, log: cfg.Logger, ready: make(chan struct{}), poked: make(chan struct{}, 1), looked: make(chan struct{}, 1), regPoke: make(chan struct{}, 1), cancel: func() {}}
	c.began = time.Now()
	c.groups = newGroupWork()
	c.peers.nodes, c.peers.replicas = map[cluster.NodeID]*peer{}, map[cluster.ReplicaID]cluster.NodeID{}
	c.mu.notes, c.mu.swaps = map[string]string{}, map[cluster.GroupID]wantedSwap{}
	c.mu.downs, c.mu.backs, c.mu.lost = map[cluster.NodeID]time.Time{}, map[cluster.NodeID]time.Time{}, map[storage.DriveID]time.Time{}
	c.mu.subs, c.mu.clones = map[int]chan struct{}{}, map[cluster.NodeID]clone{}
	c.witnesses.nodes = map[cluster.NodeID]*witness{}
	c.stores.Store(&map[storage.DriveID]*drive.Drive{})
	c.topology.Store(&cluster.Topology{})
	c.cl.rejected = make(chan error, 1)
	c.clearing, c.publishing, c.cl.call = make(chan struct{}, 1), make(chan struct{}, 1), make(chan struct{}, 1)
	var propose metaclient.Groups = cfg.Groups
	if cfg.Cluster != nil {
		id, err := c.newID()
		if err != nil {
			cfg.Groups.Close()
			return nil, err
		}
		c.cl.incarnation = id[:]
		propose = proposals{cfg.Groups, cfg.Cluster.Proposer}
	}
	c.meta = metaclient.New(metaclient.Config{
		Groups: propose, Topology: c.Topology, Now: cfg.Now, Rand: cfg.Rand, Timeout: proposeTimeout,
	})
	for i, s := range cfg.Slots {
		c.slots = append(c.slots, &slot{Slot: s, configured: s.Label, index: i, name: cfg.slotName(s.Path), poke: make(chan struct{}, 1), asked: make(chan replaceRequest)})
	}
	return c, nil
}

// Start makes or opens the store and begins to watch over it.
// It returns when the store is ready: both first groups have leaders and the topology is
// published. A refusal (see Situation) is InvalidArgument; a second process is
// Busy; a store without a majority is Unavailable. After an error the controller is closed.
// ctx is only for the start.
//
// A node of a cluster does not wait for other nodes: it is open once its own drives are, and ready (Ready, NotReady)
// when the others are up.
func (c *Controller) Start(ctx context.Context) error {
	if err := c.start(ctx); err != nil {
		if cerr := c.Close(); cerr != nil {
			c.log.Warn("giving up the start", "err", cerr)
		}
		return err
	}
	run, cancel := context.WithCancel(context.WithoutCancel(ctx))
	c.cancel = cancel
	c.opened.Store(true)
	for _, s := range c.slots {
		c.loops.Go(func() { c.watchSlot(run, s) })
	}
	c.loops.Go(func() { c.mainLoop(run) })
	c.loops.Go(func() { c.recordLoop(run) })
	c.loops.Go(func() { c.groupLoop(run) })
	c.loops.Go(func() { c.registryLoop(run) })
	c.loops.Go(func() { c.balanceLoop(run) })
	c.loops.Go(func() { c.leaveLoop(run) })
	c.loops.Go(func() { c.speedLoop(run) })
	c.loops.Go(func() { c.checkpointLoop(run) })
	if !c.cfg.KeepFormat {
		c.loops.Go(func() { c.formatLoop(run) })
		c.loops.Go(func() { c.liftLoop(run) })
	}
	if c.cfg.Cluster == nil {
		c.readyOnce()
		return nil
	}
	c.loops.Go(func() { c.sessionLoop(run) })
	c.loops.Go(func() { c.leadLoop(run) })
	return nil
}

// proposals goes to the group's leader wherever it is; reads are those of this process.
type proposals struct {
	Groups
	to Proposer
}

func (p proposals) Propose(ctx context.Context, g cluster.GroupID, data []byte) ([]byte, error) {
	return p.to.Propose(ctx, g, data)
}

// readyOnce opens the store for requests. A node's copy of the topology may date from two starts ago, so the node is
// not ready until it has the topology that the system group's leader had when it granted the first session.
func (c *Controller) readyOnce() {
	c.mu.Lock()
	defer c.mu.Unlock()
	if v := c.Topology().Version; c.cfg.Cluster != nil && (c.mu.lease.first == 0 || v < c.mu.lease.first) {
		return // it comes
	}
	if !c.isReady() {
		close(c.ready)
	}
}

// start brings the store up without any loop running.
func (c *Controller) start(ctx context.Context) error {
	if err := vfsx.MakeDir(c.cfg.FS, c.cfg.DataDir); err != nil {
		return errs.Wrap(errs.AccessDenied, "start", c.cfg.DataDir, err)
	}
	var err error
	if c.lock, err = lockDir(c.cfg.FS, c.cfg.DataDir); err != nil {
		return err
	}
	era, err := checkRestored(&c.cfg)
	if err != nil {
		return err
	}
	c.mu.Lock()
	c.mu.era = era
	c.mu.Unlock()
	if err := c.checkLabelsAtStart(); err != nil {
		return err
	}
	if c.cfg.Cluster != nil {
		return c.startNode(ctx)
	}
	if _, err := inspectNode(&c.cfg); err != nil {
		return err
	}
	return c.startStore(ctx)
}

// startStore makes or opens a store all of which is in this process.
func (c *Controller) startStore(ctx context.Context) error {
	sit, err := c.openEnough(ctx)
	if err != nil {
		return err
	}
	ctx, cancel := context.WithTimeout(ctx, c.cfg.StartTimeout)
	defer cancel()
	if sit.intent != nil {
		if err := c.birth(sit.intent); err != nil {
			return err
		}
	}
	c.mu.Lock()
	onDisk := cluster.Format(c.mu.reg.Format) // by drives.json or a drive
	c.mu.Unlock()
	c.allowPairs(onDisk)
	if err := c.waitLeaders(ctx); err != nil {
		return err
	}
	if err := c.soundCopies(ctx); err != nil {
		return err
	}
	t, err := c.readTopology(ctx)
	if err != nil {
		return err
	}
	if c.cfg.Cluster == nil {
		if err := checkStillSole(t); err != nil {
			return err
		}
	}
	if sit.Kind == ExistingStore {
		// The registry may have been lost or be older than the last changes.
		sit.checkRecords(&c.cfg, c.recordsOf(t))
		if err := sit.Err(); err != nil {
			return err
		}
		for i, s := range c.slots {
			if why := sit.Slots[i].Hold; why != "" && s.drv != nil {
				c.failSlot(s, s.drv, errs.New(errs.Foreign, "start", s.Path, why))
			}
		}
	}
	c.mu.Lock()
	c.mu.making = false
	c.mu.Unlock()
	for _, s := range c.slots {
		if err := c.recordStart(ctx, s); err != nil && !refused(err) { // a rejected drive is dropped, and the others continue
			c.noteRecord(ctx, s, err) // the main loop retries it
		}
	}
	c.refresh(ctx)
	c.flushRegistry() // before the intent goes
	c.warnOfConfiguredZones()
	if c.Topology().Version == 0 {
		return errs.New(errs.Unavailable, "start", "", "the topology cannot be read")
	}
	if c.cfg.Cluster != nil {
		if err := c.putCA(ctx); err != nil {
			return err
		}
		if err := c.nodeMade(t.StoreID); err != nil {
			return err
		}
	}
	if sit.intent != nil {
		c.log.Info("new store", "store", sit.intent.StoreID, "drives", len(sit.intent.Drives))
		return errs.Wrap(errs.DriveFailed, "start", c.cfg.DataDir, removeFile(c.cfg.FS, c.intentPath()))
	}
	c.dropIntent(sit)
	return nil
}

// openEnough opens the drives of a store. An existing store waits until a majority of its metadata is available,
// because disks may be mounted late or respond late.
func (c *Controller) openEnough(ctx context.Context) (*Situation, error) {
	for waits := ""; ; {
		sit, err := c.inspectPatiently(ctx)
		if err != nil && ctx.Err() != nil && waits != "" {
			return nil, errs.New(errs.Unavailable, "start", "", waits)
		}
		if err != nil {
			return nil, err
		}
		if err := sit.Err(); err != nil {
			return nil, err
		}
		if sit.Kind != ExistingStore {
			if err := c.makeDrives(sit); err != nil {
				return nil, err
			}
			return sit, c.openFound(sit)
		}
		if sit.Waits == "" {
			if err := c.openFound(sit); err != nil {
				return nil, err
			}
			if c.findsNoLeader(sit); sit.Waits == "" {
				return sit, nil
			}
		}
		waits = sit.Waits
		c.note("start", slog.LevelWarn, sit.Waits)
		if c.cfg.Waiting != nil {
			c.cfg.Waiting(sit.Waits)
		}
		select {
		case <-time.After(c.cfg.Tick):
		case <-ctx.Done():
			return nil, errs.New(errs.Unavailable, "start", "", sit.Waits)
		}
	}
}

// findsNoLeader finds out whether the drives that are open now are too few.
func (c *Controller) findsNoLeader(sit *Situation) {
	open := map[string]bool{}
	c.mu.Lock()
	for i, s := range c.slots {
		switch {
		case s.drv == nil:
		case c.cfg.Groups.Rejected(s.id) != nil:
			sit.Slots[i].Hold = "holds an old image, which lacks changes that another drive has seen"
		default:
			open[s.id.String()] = true
		}
	}
	c.mu.Unlock()
	sit.checkQuorum(&c.cfg, open)
}

// dropIntent removes an intent that outlived the creation of its store. Otherwise, if drives.json were lost, a later
// start would recreate replicas that a drive has lost (design rule 1).
func (c *Controller) dropIntent(sit *Situation) {
	if !sit.stale {
		return
	}
	if err := removeFile(c.cfg.FS, c.intentPath()); err != nil {
		c.noteErr("intent", fmt.Sprintf("%s in the data directory is left over and cannot be removed: remove it (%v)", intentName, err))
	}
}

// openFound opens the formatted drives, side by side. One that fails to open is
// left to its loop, if the metadata plane can do without.
func (c *Controller) openFound(sit *Situation) error {
	c.mu.Lock() // other nodes may ask already
	c.mu.reg.Format, c.mu.reg.StoreID, c.mu.making = int(cluster.Format1), sit.StoreID, sit.intent != nil
	if sit.registry != nil {
		c.mu.reg = *sit.registry
		c.mu.sealed = cluster.Format(sit.registry.Format)
		if sit.registry.Tried == int(cluster.FormatNewest) {
			c.triedBefore = time.Duration(sit.registry.TriedS) * time.Second
		}
	}
	for _, f := range sit.Slots { // drives.json may be lost
		c.mu.reg.Format = max(c.mu.reg.Format, f.Identity.Format)
		c.mu.era = max(c.mu.era, f.Identity.Era)
	}
	c.mu.Unlock()
	var wg sync.WaitGroup
	failed := make([]error, len(c.slots))
	for i, s := range c.slots {
		f := sit.Slots[i]
		if !c.mayOpen(s) {
			continue
		}
		if f.Err != nil {
			s.fail = f.Err
			s.trouble = troubleText(&c.cfg, s.Path, "cannot be read", f.Err)
			continue
		}
		if f.Hold != "" {
			c.setTrouble(s, nil, "%s", f.Hold)
			continue
		}
		if f.State != drive.Formatted {
			continue
		}
		wg.Go(func() {
			if failed[i] = c.openSlot(s, f.Identity); failed[i] != nil {
				s.retries.failed(failed[i], false, c.cfg.Tick)
				c.setTrouble(s, failed[i], "%s", troubleText(&c.cfg, s.Path, "does not open", failed[i]))
			}
		})
	}
	wg.Wait()
	for i, s := range c.slots {
		if err := failed[i]; err != nil {
			if errs.Is(err, errs.Busy) && !vfsx.IsShortage(err) || errs.Is(err, errs.AccessDenied) || sit.intent != nil {
				return err // another store's, or no store yet
			}
			c.note("slot "+s.name, slog.LevelError, s.trouble)
		}
	}
	return nil
}

// mayOpen reports whether the drive in a slot is to be opened now: it is not open, nor being opened, and did not fail
// just now.
func (c *Controller) mayOpen(s *slot) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	if s.closing != nil {
		select {
		case <-s.closing:
		default:
			return false
		}
	}
	return s.drv == nil && !s.retries.rest()
}

// Close stops watching, then the metadata plane, then the drives. It waits for
// a drive that hangs for a bounded time only.
func (c *Controller) Close() error {
	c.mu.Lock()
	if c.mu.closed {
		c.mu.Unlock()
		return nil
	}
	c.mu.closed = true
	if c.mu.lease.end != nil {
		c.mu.lease.end.Stop()
	}
	c.mu.Unlock()
	if c.cfg.Cluster != nil {
		c.goodbye()
	}
	c.cancel()
	done := make(chan struct{})
	go func() { c.loops.Wait(); close(done) }() // ends with the loops; a hung drive may keep one
	c.waitBounded(done, "loops")
	if c.opened.Load() {
		c.lastCheckpoint()
	}
	err := c.cfg.Groups.Close()
	c.mu.Lock()
	c.stores.Store(&map[storage.DriveID]*drive.Drive{})
	for _, s := range c.slots {
		if d := s.drv; d != nil {
			s.drv = nil
			lock := s.lock
			c.closes.Go(func() {
				if cerr := d.Close(); cerr != nil && d.Failed() == nil {
					c.log.Error("closing a drive", "drive", s.Path, "err", cerr)
				}
				lock.Close()
			})
		}
	}
	c.mu.Unlock()
	done = make(chan struct{})
	go func() { c.closes.Wait(); close(done) }() // likewise
	c.waitBounded(done, "drives")
	if c.lock != nil {
		err = errors.Join(err, c.lock.Close())
	}
	return err
}

// waitBounded waits for done, but not for ever on a hung drive.
func (c *Controller) waitBounded(done <-chan struct{}, what string) {
	timer := time.NewTimer(c.cfg.HangAfter)
	defer timer.Stop()
	select {
	case <-done:
	case <-timer.C:
		c.log.Error("a drive hangs: not waiting for it any longer", "what", what)
	}
}

// Ready is closed once the store is ready.
func (c *Controller) Ready() <-chan struct{} { return c.ready }

func (c *Controller) isReady() bool {
	select {
	case <-c.ready:
		return true
	default:
		return false
	}
}

// NotReady says for people why the store does not serve reads and writes now; empty if it does.
func (c *Controller) NotReady() string {
	if c.cfg.Cluster != nil {
		return c.notReadyNode()
	}
	if !c.isReady() {
		return "the store is starting"
	}
	leads := map[cluster.GroupID]bool{}
	for _, g := range c.cfg.Groups.Status() {
		leads[g.Group] = g.Leader != ""
	}
	for id := range c.Topology().Groups {
		if !leads[id] {
			return fmt.Sprintf("group %d of the metadata has no leader: too few of its copies can be reached", id)
		}
	}
	return ""
}

// Topology is the newest topology published; never nil. It is immutable.
func (c *Controller) Topology() *cluster.Topology { return c.topology.Load() }

// Store is a drive of this node as the data plane sees it, or nil if it is failed,
// missing or another node's.
func (c *Controller) Store(id storage.DriveID) storage.ShardStore {
	if d := (*c.stores.Load())[id]; d != nil {
		return d
	}
	return nil
}

// Drives are the drives of this node that are open now.
func (c *Controller) Drives() []*drive.Drive {
	return slices.Collect(maps.Values(*c.stores.Load()))
}

// Local reports whether a drive is recorded as this node's.
func (c *Controller) Local(id storage.DriveID) bool {
	return c.Topology().Drives[id].Node == c.cfg.Node
}

// StoreID is the store's id.
func (c *Controller) StoreID() string {
	if id := c.Topology().StoreID; id != "" {
		return id
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.mu.reg.StoreID // of a node that has not heard of the others yet
}

// Subscribe returns a channel that is signaled after every publication of a topology, and a function that ends the
// subscription. The channel holds one signal; read Topology after each.
func (c *Controller) Subscribe() (<-chan struct{}, func()) {
	ch := make(chan struct{}, 1)
	c.mu.Lock()
	defer c.mu.Unlock()
	id := c.mu.nextSub
	c.mu.nextSub++
	c.mu.subs[id] = ch
	return ch, func() {
		c.mu.Lock()
		defer c.mu.Unlock()
		delete(c.mu.subs, id)
	}
}

// poke wakes a loop that waits on ch.
func poke(ch chan struct{}) {
	select {
	case ch <- struct{}{}:
	default:
	}
}

// note logs a line about a subject unless it was the last one logged about it; an empty line forgets the subject.
func (c *Controller) note(subject string, level slog.Level, line string) {
	c.mu.Lock()
	same := c.mu.notes[subject] == line
	if line == "" {
		delete(c.mu.notes, subject)
	} else {
		c.mu.notes[subject] = line
	}
	c.mu.Unlock()
	if !same && line != "" {
		c.log.Log(context.Background(), level, line, "subject", subject)
	}
}

// sys proposes a command of the system group. cmd keeps its id, so that it may be handed in again after OutcomeUnknown.
func (c *Controller) sys(ctx context.Context, cmd *metapb.SysCommand) (*metapb.SysResult, error) {
	res, err := c.meta.Sys(ctx, cmd)
	if err == nil {
		c.heardOf(res.Version)
	}
	return res, err
}

// newID returns 16 random bytes that are not all zero.
func (c *Controller) newID() (id [16]byte, err error) {
	for id == ([16]byte{}) {
		if err := c.cfg.random(id[:]); err != nil {
			return id, err
		}
	}
	return id, nil
}

func hex16(b [16]byte) string { return hex.EncodeToString(b[:]) }
