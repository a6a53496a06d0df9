package controller

import (
	"cmp"
	"context"
	"fmt"
	"io"
	"log/slog"
	"path/filepath"
	"strings"
	"time"

	"github.com/cockroachdb/pebble/v2"

	"cairn/cluster/controller/generation"
	"cairn/cluster/raft/multiraft"
	"cairn/storage"
	"cairn/storage/base/errs"
	"cairn/storage/base/worker"
	"cairn/storage/drive"
	"cairn/storage/drive/vfsx"
	"cairn/storage/topology"
)

// Slot is a configured place for one drive.
type Slot struct {
	Path  string         // absolute
	Zone  topology.Zone  // of a new drive here; a recorded drive keeps the zone that the system group has for it
	Label topology.Label // if empty, the controller fills in the detected one whenever it opens a drive
	Named bool           // an operator chose the directory: a missing one may be an unmounted disk, so it is never created

	DefaultZone bool // the operator has not chosen Zone
}

// Groups is the metadata plane: *multiraft.Host.
type Groups interface {
	AddDrive(d multiraft.Drive) error
	DropDrive(id storage.DriveID) <-chan struct{}
	BeginDuplicating(id storage.DriveID)
	Birth(g topology.Group, birth func(b *pebble.Batch) error) error
	AddReplica(ctx context.Context, g topology.GroupID, r topology.Replica) error
	DemoteReplica(ctx context.Context, g topology.GroupID, id topology.ReplicaID) error
	RemoveReplica(ctx context.Context, g topology.GroupID, id topology.ReplicaID) error
	Propose(ctx context.Context, g topology.GroupID, data []byte) ([]byte, error)
	Read(ctx context.Context, g topology.GroupID, fn func(r pebble.Reader) error) error
	ReadSnapshot(ctx context.Context, g topology.GroupID, fn func(r pebble.Reader, cut <-chan struct{}) error) error
	ReadLocal(g topology.GroupID, fn func(r pebble.Reader) error) error
	AnnounceCommit(g topology.GroupID)
	EachReplica(g topology.GroupID, fn func(topology.ReplicaID, pebble.Reader) error) error
	Distrust(id topology.ReplicaID, why error)
	WaitLeader(ctx context.Context, g topology.GroupID) error
	Subscribe(g topology.GroupID) (<-chan struct{}, func())
	DestroyReplica(out multiraft.Removal) error
	TransferLeader(ctx context.Context, g topology.GroupID, to topology.ReplicaID) error
	LeaderOf(g topology.GroupID) (topology.ReplicaID, bool)
	Leads(g topology.GroupID) (term uint64, ok bool)
	Status() []multiraft.GroupStatus
	Members(g topology.GroupID) ([]topology.Replica, error)
	Ends() map[topology.ReplicaID]multiraft.End
	PreviewState(id topology.ReplicaID, matters func(command []byte) bool, fn func(pebble.Reader) error) error
	PutOut(g topology.GroupID, ids []topology.ReplicaID)
	Out(g topology.GroupID) []topology.ReplicaID
	ForgetBans()
	SetReadOnly()
	Stored(id storage.DriveID, reader multiraft.StateReader) ([]generation.Replica, error)
	Inspect(d multiraft.Drive, reader multiraft.StateReader) ([]generation.Replica, error)
	HasMirror() bool
	SetTopology(t *topology.Topology)
	HoldWrites(why string)
	WritesHeld() string
	SetSuspended(suspended bool)
	Checkpoint(ctx context.Context) (lacksWitnesses bool)
	Checkpoints() []multiraft.Checkpoint
	Witness(latest, compared []multiraft.Checkpoint, record bool) (earlier []multiraft.Checkpoint)
	CompareCheckpoints(witnessed []multiraft.Checkpoint) (compared []multiraft.Checkpoint)
	AcceptRollback(id storage.DriveID) error
	Rejected(id storage.DriveID) error
	LoadVoucher(storage.DriveID, vfsx.FS, string)
	IsVouchedFor(storage.DriveID) bool
	IsIntact(storage.DriveID) bool
	ContinueAlone()
	Waiting(g topology.GroupID) multiraft.Waiting
	Close() error
	NoteClock(node topology.NodeID, offset time.Duration)
	Clocks() map[topology.NodeID]time.Time
	Now() time.Time
	Time() topology.Time
}

// Values of Config.Rest.
const (
	RestOn  = "on"
	RestOff = "off"
)

// Config of a Controller. DataDir, Slots, FS, Now, Rand and Groups are required.
type Config struct {
	DataDir string // absolute; made if missing
	// StandsInFor is the configured data directory if DataDir is a StandIn, and otherwise "".
	StandsInFor string
	Slots       []Slot
	Node        topology.NodeID // "" is "node-1"
	Cluster     *Cluster        // nil: this process is the whole store
	FS          vfsx.FS
	Now         func() time.Time
	Rand        io.Reader      // of ids; must not fail (crypto/rand.Reader)
	Logger      *slog.Logger   // nil discards
	Describer   Describer      // nil names only the kind of a situation
	Runner      *worker.Runner // lists the loops; may be nil
	Groups      Groups         // the controller closes it, also when Open fails
	Voters      int            // voters of every group: 1, 3 or 5; 0 is as many as the drives can carry
	// Classes are the storage classes that placement groups are made for; nil is STANDARD.
	Classes []storage.StorageClass
	PGsMax  int // placement groups per class and scheme, unless there are many drives (placement.GroupsFor); 0 is 64
	// Drive completes how a drive is opened: caches, reserve, sizes. The controller has set file system, directory,
	// identity and OnFail. May be nil.
	Drive func(*drive.Config)
	// Medium returns the label that suits the disks of a device number, or "". May be nil.
	Medium func(dev uint64) topology.Label
	// DisksOf returns the disks below a directory. May be nil.
	DisksOf func(dir string) topology.Disks
	// Machine and Boot are those of topology.Hardware.
	Machine, Boot string
	// HoldsOnlyUncommitted reports whether all data in a closed placement group belongs to interrupted writes; see package
	// repair. nil always reports false.
	HoldsOnlyUncommitted func(context.Context, *topology.Topology, *topology.PG) bool
	// Unreferenced reports whether the metadata proves that no object has data in these placement groups. nil always
	// reports false. While Topology.KeepMS is set, they may still have data without rows, which can be salvaged.
	Unreferenced func(context.Context, []storage.PGID) bool

	StoreID string          // of a new single-node store; "": a random one
	Format  topology.Format // of a new store; 0 is the newest
	// FinalizeAfter is how long all nodes must run versions that support a newer format before the store adopts it. Until
	// then, each node can roll back. Negative: immediately; 0 is 24 h.
	FinalizeAfter time.Duration

	KeepFormat bool // the store's format does not rise beyond topology.FormatOldest
	// ReadGeneration lets a node of a cluster serve only reads, even if it is superseded. It never rejoins.
	ReadGeneration bool

	Rest string        // whether hard disks rest: RestOn, RestOff, or anything else for the default of the store
	Day  time.Duration // between the windows of resting drives; 0 is 24 h

	// Waiting is called with the drives that a start waits for, without which the store finds no leader. It may be nil.
	Waiting func(why string)

	offline bool // see OpenOffline

	Tick         time.Duration // between looks at a drive; 0 is 1 s
	ProbeEvery   time.Duration // between regular probes of the speed of a drive in use; 0 is 2 s
	HangAfter    time.Duration // a drive that does not respond to a check for this long has failed; 0 is 10 s
	VoterGrace   time.Duration // a voter on a drive down for so long is re-placed; 0 is 10 min
	StartTimeout time.Duration // for the groups to find leaders at start; 0 is 1 min
	PairWait     time.Duration // how long a start waits for the second drive of a store with two; 0 is 10 s
	EpochWait    time.Duration // how long a publication waits for drives to persist epochs; 0 is 150 ms
}

// complete fills in defaults and checks what can be checked without looking at any disk.
func (c *Config) complete() error {
	c.Day = cmp.Or(c.Day, 24*time.Hour)
	if c.Cluster != nil {
		if err := c.completeCluster(); err != nil {
			return err
		}
	}
	if c.Node == "" {
		c.Node = singleNodeID
	}
	if c.Logger == nil {
		c.Logger = slog.New(slog.DiscardHandler)
	}
	if c.Classes == nil {
		c.Classes = []storage.StorageClass{storage.Standard}
	}
	setDefault(&c.PGsMax, 64)
	setDefault(&c.Format, topology.FormatNewest)
	setDefault(&c.FinalizeAfter, 24*time.Hour)
	setDefault(&c.Tick, time.Second)
	setDefault(&c.ProbeEvery, 2*time.Second)
	setDefault(&c.HangAfter, 10*time.Second)
	setDefault(&c.VoterGrace, 10*time.Minute)
	setDefault(&c.StartTimeout, time.Minute)
	setDefault(&c.PairWait, 10*time.Second)
	setDefault(&c.EpochWait, 150*time.Millisecond)
	bad := func(format string, args ...any) error {
		return errs.Newf(errs.InvalidArgument, "start", "", format, args...)
	}
	if !filepath.IsAbs(c.DataDir) {
		return bad("the data directory %q is not an absolute path", c.DataDir)
	}
	c.DataDir = filepath.Clean(c.DataDir)
	if len(c.Slots) == 0 {
		return bad("no drive is configured")
	}
	c.Slots = append([]Slot(nil), c.Slots...)
	for i := range c.Slots {
		s := &c.Slots[i]
		if !filepath.IsAbs(s.Path) {
			return bad("drive %q: not an absolute path", s.Path)
		}
		if s.Zone == "" {
			return bad("drive %s: no zone", s.Path)
		}
		s.Path = filepath.Clean(s.Path)
		for _, o := range c.Slots[:i] {
			if s.Path == o.Path {
				return bad("the directory %s is configured twice: every drive needs its own directory", s.Path)
			}
			if isBelow(s.Path, o.Path) || isBelow(o.Path, s.Path) {
				return bad("the directories %s and %s are nested: every drive needs its own directory", o.Path, s.Path)
			}
		}
		if s.Path == c.configuredDataDir() || isBelow(c.configuredDataDir(), s.Path) {
			return bad("the data directory %s cannot be a drive or be inside one: choose a directory below it, as in %s", c.DataDir, filepath.Join(c.DataDir, "drive-1"))
		}
	}
	return nil
}

func setDefault[T comparable](p *T, v T) {
	var zero T
	if *p == zero {
		*p = v
	}
}

// isBelow reports whether the clean path p is below dir.
func isBelow(p, dir string) bool {
	return strings.HasPrefix(p, strings.TrimSuffix(dir, "/")+"/")
}

// configuredDataDir returns the directory to which the recorded paths of drives are relative.
func (c *Config) configuredDataDir() string { return cmp.Or(c.StandsInFor, c.DataDir) }

// slotName returns how a slot's path is recorded: relative to the data directory if it is below that.
func (c *Config) slotName(path string) string {
	if dir := c.configuredDataDir(); isBelow(path, dir) {
		return strings.TrimPrefix(path[len(dir):], "/")
	}
	return path
}

// slotPath returns the directory for a recorded name.
func (c *Config) slotPath(name string) string {
	if filepath.IsAbs(name) {
		return name
	}
	return filepath.Join(c.configuredDataDir(), name)
}

func (c *Config) random(p []byte) error {
	if _, err := io.ReadFull(c.Rand, p); err != nil {
		return fmt.Errorf("no random numbers: %w", err)
	}
	return nil
}
