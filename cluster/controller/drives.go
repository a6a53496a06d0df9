package controller

import (
	"cmp"
	"fmt"
	"io"
	"log/slog"
	"maps"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"cairn/cluster/controller/generation"
	"cairn/cluster/meta/sysstate"
	"cairn/proto/metapb"
	"cairn/storage"
	"cairn/storage/drive"
	"cairn/storage/topology"
)

// localDrives opens and closes the drives of this node, and keeps drives.json. It also publishes each topology, because
// the drives must get its epochs first.
type localDrives struct {
	*env
	view        *clusterView
	lease       *lease
	speed       *speedMonitor
	prover      *prover
	generations *generations

	slots  []*slot
	stores atomic.Pointer[map[storage.DriveID]*drive.Drive] // open drives; replaced, never changed
	opened atomic.Bool                                      // Start has opened the drives
	closes sync.WaitGroup                                   // openings and closings of drives, which may hang
	fences sync.Map                                         // storage.DriveID -> *vfsx.Fence of its latest opening
	// publishing is full while epochs are pushed and a topology is published, or a drive is added to stores. It is not a
	// mutex, because its holder waits for drives.
	publishing chan struct{}
	part       atomic.Pointer[localPart] // see localPartOf

	hasHardDisks atomic.Bool // one was opened since the start
	rest         restPolicy

	regMu          sync.Mutex    // held over writing the registry
	regPoke        chan struct{} // wakes registryLoop
	priorTrialTime time.Duration // see trialTimeLocked; set before the loops start

	// Guarded by mu.
	reg            registry
	regDirty       bool
	bootstrapping  bool                   // a new store, not complete yet
	sealed         topology.Format        // that drives.json names on disk
	promisedDrives map[*slot]*drive.Drive // that were open at the last promise
}

func newLocalDrives(e *env, view *clusterView, l *lease) *localDrives {
	ld := &localDrives{env: e, view: view, lease: l, publishing: make(chan struct{}, 1), regPoke: make(chan struct{}, 1)}
	ld.stores.Store(&map[storage.DriveID]*drive.Drive{})
	for i, s := range e.cfg.Slots {
		ld.slots = append(ld.slots, &slot{
			Slot: s, configured: s.Label, index: i, name: e.cfg.slotName(s.Path),
			poke: make(chan struct{}, 1), replaceRequests: make(chan replaceRequest),
		})
	}
	ld.speed = &speedMonitor{env: e, view: view, slots: ld.slots}
	ld.generations = newGenerations(e)
	ld.prover = &prover{env: e, view: view, generations: ld.generations, wanted: make(chan struct{}, 1)}
	return ld
}

// slot is a configured drive directory and its state. The fields below the line are guarded by env.mu, except
// for drv and problem before the loops start.
type slot struct {
	Slot
	index           int
	name            string        // as recorded
	poke            chan struct{} // wakes the slot's loop
	replaceRequests chan replaceRequest

	configured topology.Label // the label that the operator has given

	lostWithDataDir bool // its drive shared a disk with a data directory that may be lost; set before the loops start

	emptyChecks    int           // consecutive checks that found the directory empty; slot loop only
	backoff        reopenBackoff // slot loop only
	checkStartedAt atomic.Int64  // unix ns of the start of a check that has not ended; 0 is none

	rolledBack  atomic.Pointer[rollback] // see recordRollback
	replaceable atomic.Bool              // multiraft.Drive.Replaceable, while the slot's loop opens the drive again

	superseded atomic.Pointer[closedHolding] // the drive here is of another generation
	permit     atomic.Pointer[permit]
	entered    atomic.Pointer[generation.ID] // in which the start has found the drive, even if it has only promised that

	emptied atomic.Bool // the drive has given up all its replicas to rejoin, and that is not reported yet

	rejoined atomic.Int64 // driveRecord.RejoinedMS of a drive that has just rejoined, until the registry has it

	mayRest atomic.Bool // see manageRest
	window  restWindow  // slot loop only
	mounts  uint64      // slot loop only: mountTable.checksum at the last check during a rest

	drv           *drive.Drive    // open; nil if not
	id            storage.DriveID // of drv, or of the drive that was open here last
	ident         drive.Identity
	medium        topology.Label // detected below drv
	disks         topology.Disks // detected below drv
	lock          io.Closer
	raft          bool                           // drv was handed to the metadata plane
	start         *metapb.SysCommand             // DriveStarted that is not recorded yet
	late          bool                           // a start got TooLate, so it is unknown whether it was recorded
	pending       *metapb.SysCommand             // PutDrive or ReplaceDrive that is not recorded yet
	epochs        map[storage.PGID]storage.Epoch // that drv has persisted
	speed         speedTracker                   // of drv; it has a lock of its own
	epochsChecked epochCheck                     // see advanceEpochs
	closing       chan struct{}                  // closed when the drive that was open here last is closed
	fail          error                          // why that one failed
	gone          bool                           // since then the directory was seen without it
	fails         int                            // how many drives have failed here since the start of the process
	oldImage      bool                           // the directory has a drive with fewer starts than drives.json knows
	problem       string                         // why there is no drive, for people; empty if all is well
	diagnosis     diagnosis                      // of problem
	last          storage.DriveID                // recorded in the slot last
	released      bool                           // that one was retired: the directory is left alone
	openAbandoned bool                           // the start continued without the drive while it was being opened

	offer    offer     // only the slot's loop uses it
	rowsRead time.Time // see isDispensableThrottled; only the slot's loop uses it
}

// Store is a drive of this node as the data plane sees it, or nil if it is failed,
// missing or another node's.
func (ld *localDrives) Store(id storage.DriveID) storage.ShardStore {
	if d := (*ld.stores.Load())[id]; d != nil {
		return d
	}
	return nil
}

// Drives are the drives of this node that are open now.
func (ld *localDrives) Drives() []*drive.Drive {
	return slices.Collect(maps.Values(*ld.stores.Load()))
}

// StoreID is the store's id.
func (ld *localDrives) StoreID() string {
	if id := ld.view.Topology().StoreID; id != "" {
		return id
	}
	ld.mu.Lock()
	defer ld.mu.Unlock()
	return ld.reg.StoreID // of a node that has not heard of the others yet
}

// DriveDir returns the directory of a drive of this process, even if the drive is lost.
func (ld *localDrives) DriveDir(d topology.Drive) string { return ld.cfg.slotPath(d.Path) }

// slotOf is the slot in which a drive is open.
func (ld *localDrives) slotOf(id storage.DriveID) (*slot, bool) {
	ld.mu.Lock()
	defer ld.mu.Unlock()
	for _, s := range ld.slots {
		if s.drv != nil && s.id == id {
			return s, true
		}
	}
	return nil, false
}

// isStartRecorded reports whether the system group knows all about the drive in the slot.
func (ld *localDrives) isStartRecorded(s *slot) bool {
	ld.mu.Lock()
	defer ld.mu.Unlock()
	return s.drv != nil && s.start == nil && s.pending == nil
}

// recordedDrive is the drive that the topology has in the slot, and that is not open in another one.
func (ld *localDrives) recordedDrive(t *topology.Topology, s *slot) (topology.Drive, bool) {
	for _, d := range ld.localPartOf(t).drives {
		if d.State != topology.DriveRemoved && d.Path == s.name && !ld.openElsewhere(d.ID, s) {
			return d, true
		}
	}
	return topology.Drive{}, false
}

func (ld *localDrives) openElsewhere(id storage.DriveID, s *slot) bool {
	ld.mu.Lock()
	defer ld.mu.Unlock()
	for _, o := range ld.slots {
		if o != s && o.drv != nil && o.id == id {
			return true
		}
	}
	return false
}

// isStillInPlace checks whether an open drive is still in its directory; if not, it fails.
func (ld *localDrives) isStillInPlace(id storage.DriveID) bool {
	d := (*ld.stores.Load())[id]
	return d == nil || d.Check() == nil
}

// reachable reports whether a copy on the drive can catch up.
func (ld *localDrives) reachable(id storage.DriveID) bool {
	t := ld.view.Topology()
	if d := t.Drives[id]; d.Node != ld.cfg.Node {
		return d.State == topology.DriveActive
	}
	_, open := ld.slotOf(id)
	return open
}

// anyStore is a drive of the store, here or on another node; nil if there is no way to it.
func (ld *localDrives) anyStore(id storage.DriveID) storage.ShardStore {
	if ld.cfg.Cluster == nil {
		return ld.Store(id)
	}
	if ld.cfg.Cluster.Store == nil {
		return nil
	}
	return ld.cfg.Cluster.Store(id)
}

// anyJoining reports whether a drive of this node is about to be recorded.
func (ld *localDrives) anyJoining(t *topology.Topology) bool {
	for _, s := range ld.slots {
		_, known := ld.recordedDrive(t, s)
		ld.mu.Lock()
		waits := s.pending != nil || !known && s.problem == ""
		ld.mu.Unlock()
		if waits {
			return true
		}
	}
	return false
}

func (ld *localDrives) setPending(s *slot, cmd *metapb.SysCommand) {
	ld.mu.Lock()
	defer ld.mu.Unlock()
	s.pending = cmd
}

// driveRow returns the row of an open drive as of its previous start. The current start is recorded separately
// (startCommand). The caller holds mu.
func (ld *localDrives) driveRow(s *slot, ident drive.Identity) *metapb.SysDrive {
	d := ld.newDrive(s, ident.DriveID)
	d.Zone = cmp.Or(ld.zoneOfDriveLocked(s, d.ID), topology.Zone(ident.Zone))
	d.Label = ld.labelOfDriveLocked(s, d.ID)
	return sysstate.DriveToRow(&d, max(ident.Starts, 1)-1)
}

// newDrive is a slot's drive as it is recorded first.
func (ld *localDrives) newDrive(s *slot, id storage.DriveID) topology.Drive {
	return topology.Drive{ID: id, Node: ld.cfg.Node, Zone: s.Zone, Path: s.name, State: topology.DriveActive, Label: s.Label}
}

func (ld *localDrives) setProblem(s *slot, err error, format string, args ...any) {
	line := fmt.Sprintf(format, args...)
	ld.mu.Lock()
	s.problem, s.diagnosis = line, diagnosis{}
	if err != nil {
		s.fail = err
	}
	ld.mu.Unlock()
	ld.logOnce("slot "+s.name, slog.LevelError, line)
}
