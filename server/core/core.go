// Package core is a running store without its network interfaces: both planes, the meaning of S3
// and the background workers, created from a configuration.
package core

import (
	"cmp"
	"context"
	"crypto/rand"
	"io"
	"log/slog"
	"os"
	"path/filepath"
	"sync"
	"sync/atomic"
	"time"

	"github.com/cockroachdb/pebble/v2"

	"cairn/cluster/controller"
	"cairn/cluster/meta/balancer"
	"cairn/cluster/meta/metaclient"
	"cairn/cluster/meta/rangestate"
	"cairn/cluster/meta/splitter"
	"cairn/cluster/raft/multiraft"
	"cairn/cluster/upgrade"
	"cairn/proto/metapb"
	"cairn/s3api"
	"cairn/s3api/auth/directory"
	"cairn/s3api/auth/iam"
	"cairn/s3api/kms"
	"cairn/s3api/objects"
	"cairn/server/config"
	"cairn/server/events"
	"cairn/server/events/target"
	"cairn/server/events/target/catalog"
	"cairn/server/keys/encrypt"
	"cairn/server/keys/escrow"
	"cairn/server/lifecycle"
	"cairn/server/lifecycle/reports"
	"cairn/server/limits"
	"cairn/server/limits/ratelimit"
	"cairn/server/limits/usage"
	"cairn/server/migration/importer"
	"cairn/server/monitoring/audit"
	"cairn/server/monitoring/doctor"
	"cairn/server/monitoring/livetrace"
	"cairn/server/monitoring/smart"
	"cairn/server/netutil/conns"
	"cairn/server/recovery"
	"cairn/server/recovery/checker"
	"cairn/server/recovery/history"
	"cairn/server/recovery/offsite"
	"cairn/server/recovery/offsite/restore"
	"cairn/server/recovery/offsite/tier"
	"cairn/server/replication/failover"
	"cairn/server/replication/replicate"
	"cairn/server/replication/site"
	"cairn/server/status"
	"cairn/server/status/collect"
	"cairn/server/status/conditions"
	"cairn/server/status/overview"
	"cairn/storage"
	"cairn/storage/base/errs"
	"cairn/storage/base/worker"
	"cairn/storage/chunkio"
	"cairn/storage/chunkio/compress"
	"cairn/storage/chunkio/crypt"
	"cairn/storage/chunkio/pins"
	"cairn/storage/codec/seal"
	"cairn/storage/codec/widegcm"
	"cairn/storage/drive"
	"cairn/storage/drive/vfsx"
	"cairn/storage/placement"
	"cairn/storage/repair"
	"cairn/storage/repair/garbage"
	"cairn/storage/topology"
)

// Env contains what a process gets from outside in addition to its configuration. Zero values stand for the real
// environment.
type Env struct {
	// UntrustedProxy returns the text of the condition proxy-untrusted, or "". nil: the node serves no clients.
	UntrustedProxy func() string

	FS      vfsx.FS // nil is the operating system's
	Now     func() time.Time
	Rand    io.Reader // for IDs and keys
	Logger  *slog.Logger
	Version string
	// Listen and Dial are the network between the nodes of a cluster; nil is TCP.
	Listen Listen
	Dial   Dial
	// DialSite opens connections to other sites and to the LDAP directory; nil is TCP.
	DialSite site.Dial
	// Sockets bounds the buffers of the connections to other sites; nil: the kernel's limits suffice.
	Sockets *conns.Memory
	// ListenClients creates the listeners for clients and operators; nil is TCP.
	ListenClients Listen
	DriveFiles    int // number of extents that each drive keeps open; 0 is the drive's default
	TableFiles    int // number of metadata tables that all drives together keep open; 0 is multiraft's default
	FileLimit     int // number of files that the process may open; 0: unknown
	FilesWanted   int // the lowest FileLimit that is enough for everything
	// Kinds are the kinds that event targets can have; nil: those that need no client library, log and webhook.
	Kinds catalog.Catalog
	// Traffic returns the recent traffic of this process's clients. If it is nil or returns nil, the traffic is not known.
	Traffic func(span time.Duration) *status.Traffic
	// Rates returns their present requests and bytes per second. It may be nil.
	Rates func() (requests, bytes float64)
	// S3Until returns when the certificate for S3 expires; nil: there is none.
	S3Until func() time.Time
	// Ready returns why this node does not serve clients; nil: Core.Ready.
	Ready func() error
	// Root distinguishes the root credentials of nodes without revealing them; "": they are not compared.
	Root string
	// Waiting is called with what the start is waiting for, as a text for operators: drives without which the store cannot
	// start. Nil: only the log contains it.
	Waiting func(why string)
	// FindCluster is called for a node that belongs to no cluster yet. It returns a join token, or that the node must
	// create the cluster. Nil: the configuration decides.
	// mayNotCreate is why the node has data of a cluster, or nil.
	FindCluster func(ctx context.Context, mayNotCreate error) (token string, create bool, err error)
	// Disks returns the health of the disks below the file system of a device number; nil: sysfs and smartctl do.
	Disks func(ctx context.Context, dev uint64) []status.Disk
	// DisksOf returns the disks below a drive or the data directory; nil: doctor.DisksOf.
	DisksOf func(dir string) topology.Disks
	// BallastBytesMax limits the ballast of each drive, which is otherwise half of its reserve; 0: drives keep none.
	BallastBytesMax int64
	// Tune may change the settings of the parts: tests need small extents and short intervals.
	Tune func(*Tuning)
	// MustExist makes Open reject, before it writes anything, a start that would create a store or a drive, and the start
	// of a cluster node, which other nodes would notice.
	MustExist bool
	// SaveAddresses writes config.AddressesFile, by which commands on this machine find the server.
	SaveAddresses bool
	// DataDirIsBack is called, unless it is nil, when the configured data directory is on a working disk again.
	DataDirIsBack func()

	// restoredSeals are the original's seal keys while RestoreStore opens the store, and otherwise nil.
	restoredSeals []seal.Key
}

// Tuning contains the settings of the parts that operators do not need to change.
type Tuning struct {
	Controller controller.Config
	Raft       multiraft.Config
	Chunks     chunkio.Config
	Drive      func(*drive.Config)
	Splits     splitter.Config
	Load       balancer.Config
	SplitEvery time.Duration // how often ranges are checked
	Workers    bool          // run background workers
	// OpenTarget opens event targets; nil: as they are configured.
	OpenTarget func(*metapb.SysTarget) (target.Target, error)
	// OpenKeyService opens the clients of key services; nil: as they are configured.
	OpenKeyService func(*kms.ExternalService) (kms.Wrapper, error)
	// Keys are the keys that objects are encrypted with; nil: the store's own.
	Keys objects.Keys
	// ChunkCacheBytes is the size of the cache for chunks that clients read repeatedly; 0: there is none.
	ChunkCacheBytes int64
	// LeadersRest is controller.Cluster.LeaderCooldown.
	LeadersRest time.Duration
	// RelinkHeld is HeldMax of repair.RelinkConfig.
	RelinkHeld int
	// PageRows is how many rows or shards background work reads at a time; 0: each kind of work has its own default.
	PageRows int
	// ScrubMetadataAfter is the time from the start to the first scrub of the metadata; 0 is 15 minutes.
	ScrubMetadataAfter time.Duration
	// ScrubEvery is the period of scrub and census; 0 is repair.ScrubPassEvery.
	ScrubEvery time.Duration
	// HistoryDay is the length of a day of a bucket's history. No setting changes it, because that would free versions
	// before the promised time.
	HistoryDay time.Duration
	// EncryptMetadataFrom is the first format in which a node begins to encrypt its metadata; 0 is any. No setting changes it.
	// With a later one, a store has metadata in clear text, like those from before 0.7.0.
	EncryptMetadataFrom topology.Format
}

// SetDefaults sets missing values.
func (e *Env) SetDefaults() {
	if e.Kinds == nil {
		e.Kinds = catalog.Catalog{catalog.Log(), catalog.Webhook()}
	}
	if e.FS == nil {
		e.FS = vfsx.OS()
	}
	if e.Now == nil {
		e.Now = time.Now
	}
	if e.Rand == nil {
		e.Rand = rand.Reader
	}
	if e.Logger == nil {
		e.Logger = slog.New(slog.DiscardHandler)
	}
}

// Core is a running store without its network interfaces: the metadata plane and the data plane, the meaning of S3, and
// the background workers.
type Core struct {
	// Refusals contains the requests that this node has denied: see FindRefusal.
	Refusals s3api.Refusals

	// Process is random for each start. Unlike the store's ID, no copy of the store shares it.
	Process string

	zone topology.Zone // as configured for a node of a cluster; may be empty

	Memory Memory

	Controller  *controller.Controller
	Groups      *multiraft.Host
	Meta        *metaclient.Client
	Chunks      *chunkio.Plane
	Bodies      *compress.Plane // Chunks with compression, for writing and reading objects
	Crypt       *crypt.Crypt    // between Bodies and Chunks, for encrypted data
	WideGCM     *widegcm.Guard  // nil: cairn's own AES-GCM is not used
	Pins        *pins.Registry
	Objects     *objects.Store
	Runner      *worker.Runner
	Garbage     *garbage.Collector
	Repair      RepairWorkers
	Lifecycle   *lifecycle.Worker
	Retriever   *lifecycle.Retriever
	Encrypt     *encrypt.Worker
	History     *history.Keeper
	Restores    *history.Restorer
	KeyGuard    *history.KeyGuard
	Splits      *splitter.Splitter
	Events      *events.Events
	Identities  *iam.Service
	Directory   *directory.Service
	Audit       *audit.Audit
	Tracer      livetrace.Hub
	Keys        *kms.Service
	Sites       *site.Registry
	Replication *replicate.Service
	Failover    *failover.Service
	Mover       *tier.Mover
	Offsite     *offsite.Service
	Usage       *usage.Service
	Imports     *importer.Service
	Escrow      *escrow.Keeper
	Checker     *checker.Checker
	Recovery    *recovery.Coordinator
	Relinker    *recovery.Relinker
	Aside       *recovery.Aside
	Reports     *reports.Reporter

	meter          balancer.Meter
	balancer       *balancer.Balancer
	rateLedger     ratelimit.Ledger
	moves          *overview.MoveTracker
	room           *overview.CapacityForecaster
	dataDir        dirWatch
	quotas         limits.Watcher
	disks          overview.DiskHealth
	rangeSpace     atomic.Pointer[rangeSpace]
	found          overview.Findings
	figures        overview.Figures
	collector      collect.Collector
	readiness      atomic.Pointer[readiness]
	reloadedRoot   atomic.Pointer[config.Credentials]
	applyProblem   atomic.Pointer[string]
	revoked        atomic.Pointer[[]string] // see SetRevokedAccounts
	cfg            config.Config
	env            Env
	serves         bool            // opened as a server, whose configuration determines whether metadata is encrypted; other processes leave that as it is
	encrypted      *vfsx.Encrypted // env.FS
	formats        formats         // where metadata may be encrypted
	cache          *pebble.Cache
	arena          *vfsx.Arena
	node           *node // nil in a single-node store
	drill          bool
	ungatedSites   *site.Registry // Sites without mayContact
	made           atomic.Bool    // all of the above is ready
	stopWatch      func()         // nil without workers
	clock          *clockKeeper
	foreignKeys    objects.Keys                                    // see Tuning.Keys
	openKeyService func(*kms.ExternalService) (kms.Wrapper, error) // see Tuning.OpenKeyService
	keysInUse      escrow.KeysInUse

	metadataScrub *checker.MetadataScrub
	metadataCheck *checker.MetadataCheck
	wasClear      clearMetadata
	encryptsFrom  topology.Format // Tuning.EncryptMetadataFrom
	mayConvert    atomic.Bool     // metadataEncrypter has found it safe to encrypt metadata that is in clear text
	keysRotated   atomic.Bool     // of the metadata, since the last step of metadataEncrypter
}

// Open creates or opens the store. It returns when the store serves reads and writes. After an error, nothing is
// running. Otherwise, Close must be called.
func Open(ctx context.Context, cfg config.Config, env Env) (*Core, error) {
	c, err := openKnownDrives(ctx, cfg, env)
	if err != nil || !c.hasLearnedOfDrives() {
		return c, err
	}
	if err := c.Close(); err != nil {
		return nil, err
	}
	return openKnownDrives(ctx, cfg, env)
}

// hasLearnedOfDrives reports whether the metadata of a single-node store names drives that are neither configured nor
// were in drives.json, because that file was lost. Only another start can use or rebuild them.
func (c *Core) hasLearnedOfDrives() bool {
	if !c.serves || c.cfg.InCluster() {
		return false
	}
	var slots []controller.Slot
	for _, d := range c.Controller.DriveStatus() {
		slots = append(slots, controller.Slot{Path: d.Path})
	}
	more, _ := controller.UnlistedSlots(c.env.FS, c.cfg.DataDir, c.cfg.StandIn.For, slots) // after an error, the store serves without them
	return len(more) > 0
}

// openKnownDrives is Open with the drives that the configuration and the data directory name.
func openKnownDrives(ctx context.Context, cfg config.Config, env Env) (*Core, error) {
	env.SetDefaults()
	dataDir, err := filepath.Abs(cfg.DataDir)
	if err != nil {
		return nil, err
	}
	cfg.DataDir = dataDir // the layers of the file system know a file by one name only
	if err := upgrade.Check(env.FS, dataDir); err != nil {
		return nil, err
	}
	if err := restore.CheckFinished(env.FS, dataDir); err != nil && env.restoredSeals == nil {
		return nil, err
	}
	c := &Core{cfg: cfg, env: env, Pins: pins.New(), serves: !env.MustExist, Process: rand.Text()}
	if err := c.detectDrill(); err != nil {
		return nil, err
	}
	c.Runner = worker.New(worker.Config{Logger: env.Logger, Yield: c.yield, Context: chunkio.Background(context.Background())})
	if err := c.chooseCryptography(); err != nil {
		return nil, err
	}
	if !env.MustExist { // before anything reads the directories
		if err := c.setUnusedAside(ctx, cfg.InCluster() && (cfg.JoinToken != "" || len(cfg.Peers) > 0) && !cfg.ClusterInit); err != nil {
			return nil, err
		}
	}
	if !env.MustExist && cfg.InCluster() {
		if err := c.joinWithKeptDrives(ctx); err != nil {
			return nil, err
		}
	}
	tune, err := c.tuning()
	if err != nil {
		return nil, err
	}
	if env.MustExist {
		tune.Controller.KeepFormat = true // only a server finalizes an upgrade
		if err := mustExist(&cfg, tune.Controller); err != nil {
			return nil, err
		}
	}
	c.disks.Read, c.disks.Resting = env.Disks, c.restsOn
	c.cache = pebble.NewCache(c.Memory.blockCacheBytes(len(tune.Controller.Slots)))
	tune.Raft.Cache = c.cache
	if env.Tune != nil {
		env.Tune(&tune)
	}
	tune.Workers = tune.Workers && !c.IsDrill()
	c.encryptsFrom = tune.EncryptMetadataFrom
	if cfg.InCluster() {
		if c.node, err = openNode(ctx, c, &tune); err != nil {
			c.cache.Unref()
			return nil, err
		}
		tune.Raft.Node, tune.Raft.Remote, tune.Raft.Heard = c.node.self, c.node.raft, c.node.heard
	}
	if err := c.openPlanes(ctx, &tune); err != nil {
		if c.node != nil {
			c.node.close()
		}
		c.cache.Unref()
		return nil, err
	}
	c.protectDataDir(&tune.Controller)
	oc := objects.Config{
		Meta: c.Meta, Chunks: c.Bodies, Crypt: c.Crypt, Keys: tune.Keys, Pins: c.Pins, Logger: env.Logger, Region: cfg.Region,
		RestoreTimes: c.restoreTime, Day: c.LifecycleDay(), StandardHashes: c.StandardCrypto(),
	}
	if c.foreignKeys = oc.Keys; oc.Keys == nil {
		oc.Keys, oc.KeyID = objectKeys{c.Keys}, c.Keys.SharedID
	}
	oc.ManyAccesses = func() {
		if h := c.Runner.Handle(lifecycle.AccessFlusher{}.Name()); h != nil {
			h.Wake()
		}
	}
	oc.CheckCapacity, oc.HistoryDay, oc.CacheBytes = c.admitUpload, tune.HistoryDay, c.Memory.Settings/2
	if c.node != nil {
		oc.MayRead, oc.AwaitRead = c.Controller.InSession, c.Controller.AwaitSession
	}
	oc.Blocks, oc.ReadOnly, oc.AccountLimits = c.Identities, c.Identities.ReadOnly, c.Identities.AccountLimits
	oc.MayWrite = func(ctx context.Context) error { return c.Failover.MayWrite(ctx) }
	oc.MayServe = func(ctx context.Context) error { return c.Failover.MayServe(ctx) }
	if c.IsDrill() { // it never hears from the other sites, and its only writes are those of RestoreObject
		oc.MayWrite = nil
	}
	oc.RetrieveOffsite = c.retrieveOffsite
	oc.OldStore = func() objects.OldStore { return c.Imports }
	c.quotas.Enforcer = c.newQuotaEnforcer()
	oc.Quotas = c.quotas.Enforcer
	c.Objects = objects.New(oc)
	c.quotas.Service, c.quotas.LeadsSystem = c.Limits(), c.Groups.LeadsSystem
	c.makeReplication(tune.PageRows)
	c.makeOffsite()
	c.makeUsage()
	c.makeRestorer(&tune)
	if err := c.makeWorkers(&tune); err != nil {
		c.Close()
		return nil, err
	}
	c.made.Store(true)
	return c, nil
}

// Files in the data directory with the progress of work, or its findings. The store works without them.
const (
	clockName, damageName, foundName = "clock.json", "damage.json", "found.json"
	scrubName, roomName              = "scrub.json", "room.json"
	metadataDamageName               = "metadata-damage.json"
	metadataScrubName                = "metadata-scrub.json"
	metadataCheckName, censusName    = "metadata-check.json", "census.json"
)

// mustExist rejects a start that would create a store or join one.
func mustExist(cfg *config.Config, ctl controller.Config) error {
	if cfg.InCluster() {
		return errs.New(errs.InvalidArgument, "open", cfg.DataDir, "the drives of one node are not the whole store, and opening them would be a start of that node: ask a running node")
	}
	if _, err := controller.InspectNode(ctl); err != nil {
		return err
	}
	sit, err := controller.Inspect(ctl)
	if err != nil {
		return err
	}
	return sit.MustExist()
}

// openPlanes opens the metadata plane and the data plane.
func (c *Core) openPlanes(ctx context.Context, tune *Tuning) (err error) {
	if c.Groups, err = multiraft.New(tune.Raft); err != nil {
		return err
	}
	c.clock = &clockKeeper{groups: c.Groups, file: c.clockFile(), drives: func() []*drive.Drive { return c.Controller.Drives() }}
	tune.Controller.Groups, tune.Controller.Drive = c.Groups, c.openDrives(tune)
	if c.node != nil {
		c.node.setGroups(c.metered())
	}
	tune.Controller.HoldsOnlyUncommitted, tune.Controller.Unreferenced = c.forsaken, c.unreferenced
	if c.Controller, err = controller.New(tune.Controller); err != nil {
		return err
	}
	c.formats.topology.Store(new(c.Controller.Topology))
	meta := metaclient.Config{
		Served: c.meter.Read, Topology: c.Controller.Topology, Now: c.env.Now, Rand: c.env.Rand, Day: c.LifecycleDay(),
		HistoryDay: tune.HistoryDay,
	}
	meta.WroteEvents = func() { c.Events.Poke() }
	meta.Queued = func() {
		if c.made.Load() {
			c.Replication.Poke()
		}
	}
	meta.GroupsMS, meta.Time, meta.Wake = c.Groups.TimeMS, c.Groups.Time, c.Controller.WakeMetadata
	tune.Chunks.Store, tune.Chunks.Topology, tune.Chunks.Renew, tune.Chunks.Local = c.Controller.Store, c.Controller.Topology, c.Controller.Renew, c.Controller.Local
	tune.Chunks.Spaces, tune.Chunks.Offsite = c.Controller.Spaces, c.readOffsite
	tune.Chunks.OnBadShard = func(b chunkio.BadShard) {
		c.Repair.Healer.Report(repair.BadShard{Owner: b.Owner, Ref: b.Ref, Stripe: b.Stripe, Index: b.Index, Drive: b.Drive, Err: b.Err})
	}
	var groups metaclient.Groups = c.metered()
	if n := c.node; n != nil {
		groups, meta.Elsewhere, meta.Lease, meta.Informed = n.router, n.router, c.Controller, c.Controller.AwaitInformed
		tune.Chunks.Store, tune.Chunks.Distance, tune.Chunks.Backlog = n.Store, n.distance, n.shards.Backlog
	}
	if tune.Chunks.QuorumWait == 0 && (c.node != nil || len(tune.Controller.Slots) == 2) {
		// Longer than it takes to record a zone as down or as excluded, or one of two drives as hanging.
		tune.Chunks.QuorumWait = 15 * time.Second
	}
	tune.Chunks.Discard = func(owner storage.Owner, chunks []*metapb.ChunkRef) { c.Meta.Discard(owner, chunks) }
	c.Chunks = chunkio.New(tune.Chunks)
	meta.Staged = c.Chunks
	c.Meta = metaclient.New(groups, meta)
	c.makeRangeWorkers(tune)
	c.makeReports()
	c.Events = c.makeEvents(tune)
	if err := c.makeIdentities(); err != nil {
		return err
	}
	c.makeKeys(tune.OpenKeyService)
	share := c.Memory.Transfers / 4
	bodies := compress.Config{Chunks: c.Chunks, WriteBytesMax: share, ReadBytesMax: share, Encoders: 1 + int(c.Memory.Encoders),
		Backlog: tune.Chunks.Backlog}
	if c.Bodies, err = compress.New(bodies); err != nil {
		return err
	}
	c.Crypt = crypt.New(c.Chunks, share)
	c.Crypt.UseArena(c.arena)
	c.Crypt.Wide, c.Crypt.Cache = c.WideGCM, crypt.NewCache(tune.ChunkCacheBytes)
	if c.node != nil {
		c.node.serve()
	}
	if err := c.Controller.Start(ctx); err != nil {
		return err
	}
	if c.node != nil {
		c.node.made()
	}
	return nil
}

// openDrives returns a function that completes the settings with which drives are opened.
func (c *Core) openDrives(tune *Tuning) func(*drive.Config) {
	return func(d *drive.Config) {
		d.Cache, d.Logger, d.Now = c.cache, c.env.Logger, c.env.Now
		d.ReserveBytes, d.ExtentFilesMax = c.reserve(d.Dir), c.env.DriveFiles
		d.MemTableBytes = int(c.Memory.indexBufferBytes())
		d.BallastBytes = min(d.ReserveBytes/2, c.env.BallastBytesMax)
		c.hideNames(d)
		if tune.Drive != nil {
			tune.Drive(d)
		}
	}
}

// yield returns how long background work must pause: it does while client data fills more than a quarter of the
// buffers.
func (c *Core) yield() time.Duration {
	if c.Chunks.BytesInUse() > c.Memory.Transfers/4 {
		return 50 * time.Millisecond
	}
	return 0
}

// tuning returns the settings of the parts for the configuration.
func (c *Core) tuning() (Tuning, error) {
	dir, err := filepath.Abs(c.cfg.DataDir)
	if err != nil {
		return Tuning{}, err
	}
	drives, err := config.ResolveDrives(c.env.FS, c.cfg)
	if err != nil {
		return Tuning{}, err
	}
	var dirs []string
	for _, d := range drives {
		dirs = append(dirs, d.Path)
	}
	c.env.FS = vfsx.WithTimeouts(c.env.FS, dirs)
	if fs := c.env.FS; c.env.DisksOf == nil {
		c.env.DisksOf = func(dir string) topology.Disks { return doctor.DisksOf(fs, dir) }
	}
	c.zone = topology.Zone(c.cfg.NodeZone()) // before unlisted drives are added to the configuration
	slots := c.slots(drives)
	more, err := c.unlisted(dir, slots)
	if err != nil {
		return Tuning{}, err
	}
	slots = append(slots, more...)
	for _, s := range more {
		drives, dirs = append(drives, config.DriveSpec{Path: s.Path, Zone: string(s.Zone), Label: string(s.Label)}), append(dirs, s.Path)
		c.cfg.Drives = drives
	}
	if c.Memory, err = DivideMemory(&c.cfg, len(slots), os.DirFS("/")); err != nil && c.serves {
		return Tuning{}, err
	}
	c.arena = vfsx.NewArena(c.Memory.Arena)
	if err := escrow.RestoreAtStart(c.env.FS, &c.cfg, c.env.Logger); err != nil {
		return Tuning{}, err
	}
	if err := c.encryptMetadata(dir, drives); err != nil {
		return Tuning{}, err
	}
	c.env.FS = vfsx.WithTimeouts(c.env.FS, dirs) // above the encryption, too, which lets only one caller use a drive's keys at a time
	t := Tuning{Workers: true, HistoryDay: 24 * time.Hour, SplitEvery: 5 * time.Second, Load: balancer.Config{Threshold: float64(c.cfg.SplitLoad)}}
	t.Controller = controller.Config{
		Runner: c.Runner, Describer: conditions.DriveWords{},
		DataDir: dir, FS: c.env.FS, Now: c.env.Now, Rand: c.env.Rand, Logger: c.env.Logger, Voters: c.cfg.MetaVoters, Classes: placed(),
		FinalizeAfter: cmp.Or(c.cfg.FinalizeAfter, -1), Rest: c.cfg.DriveRest, Day: c.LifecycleDay(),
	}
	t.Controller.Slots, t.Controller.Waiting, t.Controller.StandsInFor = slots, c.env.Waiting, c.cfg.StandIn.For
	if c.cfg.ReadGeneration { // garbage collection would delete shards that the other generation names
		t.Workers, t.Controller.KeepFormat, t.Controller.ReadGeneration = false, true, true
	}
	sysfs := &smart.Reader{Sys: os.DirFS("/sys")}
	t.Controller.Medium, t.Controller.DisksOf = sysfs.Medium, c.env.DisksOf
	t.Controller.Machine, t.Controller.Boot = c.cfg.Machine, doctor.Machine(c.env.FS)
	t.Raft = multiraft.Config{
		Node: "node-1", Now: c.env.Now, Logger: c.env.Logger, NewStateMachine: controller.NewStateMachine, TableBounds: rangestate.TableBounds(),
		OpenTablesMax: c.env.TableFiles, RecentLogBytes: int(c.Memory.recentLogBytes()),
		StateMemTableBytes: uint64(c.Memory.WriteBuffer), LogMemTableBytes: uint64(c.Memory.logBufferBytes()),
	}
	if len(slots) == 1 {
		fitLogToDrive(&t.Raft, c.env.FS, slots[0].Path)
	}
	t.Raft.Kept = c.lastClock(slots)
	t.Chunks = chunkio.Config{BufferBytesMax: c.Memory.Transfers, HardDiskBytesMax: c.Memory.HardDisks, Arena: c.arena, Logger: c.env.Logger}
	t.ChunkCacheBytes = c.Memory.ChunkCache
	return t, nil
}

// slots returns the slots of drives.
func (c *Core) slots(drives []config.DriveSpec) (slots []controller.Slot) {
	for i, d := range drives {
		named := len(c.cfg.Drives) > 0
		slots = append(
			slots,
			controller.Slot{
				Path: d.Path, Zone: topology.Zone(d.Zone), Label: topology.Label(d.Label), Named: named,
				DefaultZone: named && c.cfg.Drives[i].Zone == "",
			},
		)
	}
	return slots
}

// unlisted returns the slots of drives that the store has although they are not configured.
func (c *Core) unlisted(dir string, slots []controller.Slot) ([]controller.Slot, error) {
	more, err := controller.UnlistedSlots(c.env.FS, dir, c.cfg.StandIn.For, slots)
	if err != nil || len(more) == 0 {
		return nil, err
	}
	var dirs []string
	for i := range more {
		s := &more[i]
		dirs = append(dirs, s.Path)
		c.env.Logger.Warn(
			"using a drive that is not configured, because the store has data there: "+
				"add it to the configuration, or remove it with 'cairn drive retire "+topology.ShellArgument(s.Path)+"'",
			"path",
			s.Path,
			"zone",
			s.Zone,
		)
	}
	c.env.FS = vfsx.WithTimeouts(c.env.FS, dirs)
	return more, nil
}

// placed returns the classes that placement groups are created for: of the classes that objects can be put in, one for
// each target. So there are four times two schemes (large and small data), and at most 512 groups for any number of
// drives.
func placed() (out []storage.StorageClass) {
	for _, class := range overview.Classes() {
		if placement.SameTarget(class) == class {
			out = append(out, class)
		}
	}
	return out
}

// reserve returns the space that is kept free on the drive in dir.
func (c *Core) reserve(dir string) int64 {
	usage, err := c.env.FS.GetDiskUsage(dir)
	if err != nil {
		return int64(c.cfg.Reserve)
	}
	return c.cfg.ReserveFor(int64(usage.TotalBytes))
}

// makeWorkers creates the background workers and, if tune says so, starts them.
func (c *Core) makeWorkers(tune *Tuning) error {
	c.makeGarbage(tune.PageRows)
	c.found.File = c.progressFile(foundName, overview.FindingsBytes)
	c.makeRecovery()
	c.makeRepair(tune)
	if err := c.makeAudit(c.targetOpener(tune)); err != nil {
		return err
	}
	moverOptions := c.makeMover()
	lc, lcOptions := c.makeLifecycle(tune.PageRows)
	enc, encOptions := c.makeEncrypt(tune.PageRows)
	c.Lifecycle, c.moves, c.Encrypt = lc, c.makeMovesWatch(), enc
	c.room = &overview.CapacityForecaster{
		Topology: c.Controller.Topology, Spaces: c.Controller.Spaces, Now: c.env.Now,
		File: c.progressFile(roomName, overview.CapacityFileBytesMax),
	}
	c.makeCollector()
	c.dataDir.c, c.Retriever = c, c.makeRetriever()
	expirer := c.makeHistoryKeeper(tune.HistoryDay)
	scrubAfter := cmp.Or(tune.ScrubMetadataAfter, checker.FirstScrubDelay)
	c.metadataScrub, c.metadataCheck = checker.NewMetadataScrub(&c.Checker.Node, c.walkFile(metadataScrubName), scrubAfter), c.makeMetadataCheck()
	if !tune.Workers {
		return c.startDrill()
	}
	for _, w := range []struct {
		worker  worker.Worker
		options worker.Options
	}{
		{c.Garbage, worker.Options{Interval: 2 * time.Second, Linger: 200 * time.Millisecond, BackoffMax: 30 * time.Second}},
		{c.discarder(), worker.Options{Interval: 2 * time.Second, BackoffMax: 10 * time.Second}},
		{c.Repair.Interrupted, worker.Options{Interval: repair.InterruptedEvery, BackoffMax: time.Minute, Rate: interruptedRate}},
		{chunkio.UploadRepair{Plane: c.Chunks}, worker.Options{Interval: 5 * time.Second, BackoffMax: 10 * time.Second}},
		{c.Repair.Rows, worker.Options{Interval: 5 * time.Second, BackoffMax: time.Minute}},
		{c.Repair.Healer, worker.Options{Interval: 30 * time.Second, BackoffMax: time.Minute}},
		{c.Repair.Resync, worker.Options{Interval: 3 * time.Second, BackoffMax: time.Minute}},
		{c.Repair.Scrub, worker.Options{Interval: 10 * time.Second}},
		{c.Repair.Sweep, worker.Options{Interval: 5 * time.Second}},
		{c.Repair.Relink, worker.Options{Interval: 2 * time.Second, BackoffMax: time.Minute}},
		{c.Repair.Reencoder, worker.Options{Interval: 3 * time.Second, BackoffMax: time.Minute}},
		{c.moves, worker.Options{Interval: 5 * time.Second}},
		{c.room, worker.Options{Interval: overview.CapacityInterval}},
		{c.clock, worker.Options{Interval: clockEvery}},
		{&c.dataDir, worker.Options{Interval: 4 * time.Second}},
		{&c.quotas, worker.Options{Interval: limits.WatchInterval, BackoffMax: limits.WatchInterval}},
		{&c.disks, worker.Options{Interval: overview.DiskHealthInterval}},
		{c.metadataScrub, worker.Options{Interval: scrubAfter / 3, BackoffMax: time.Hour}},
		{c.Aside, worker.Options{Interval: recovery.AsideInterval}},
		{whileMetadataAwake{c.metadataCheck, c.Controller}, worker.Options{Interval: 5 * time.Minute, BackoffMax: time.Hour}},
		{c.Repair.Damage, worker.Options{Interval: 10 * time.Second}},
		{c.Repair.Census, worker.Options{Interval: 5 * time.Second, BackoffMin: 5 * time.Second, BackoffMax: 30 * time.Second}},
		{trimmer{c.Chunks, c.arena, c.Crypt.Cache}, worker.Options{Interval: 30 * time.Second}},
		{whileMetadataAwake{c.Splits, c.Controller}, worker.Options{Interval: tune.SplitEvery, BackoffMax: time.Minute}},
		{c.balancer, worker.Options{Interval: c.balancer.Every()}},
		{c.Lifecycle, lcOptions},
		{c.Mover, moverOptions},
		{c.Retriever, retrieverOptions()},
		{c.Encrypt, encOptions},
		{expirer, worker.Options{Interval: expirer.Interval(), BackoffMax: time.Minute}},
		{c.KeyGuard, worker.Options{Interval: time.Minute, BackoffMax: 10 * time.Minute}},
		{lifecycle.AccessFlusher{Objects: c.Objects}, worker.Options{Interval: c.accessEvery(), BackoffMax: time.Minute}},
		{&metadataEncrypter{c: c}, worker.Options{Interval: time.Minute, BackoffMax: time.Hour, Rate: rewriteRate}},
		{keyTender{c}, worker.Options{Interval: 10 * time.Minute, BackoffMax: time.Hour}},
		{keyServiceWatcher{c}, worker.Options{Interval: time.Minute, BackoffMax: time.Minute}},
		{c.Escrow.RecoveryKeyWorker(), worker.Options{Interval: 5 * time.Second, BackoffMax: time.Minute}},
		{c.Escrow, worker.Options{Interval: 10 * time.Second, BackoffMax: time.Minute}},
		{bucketFinisher{c}, worker.Options{Interval: 30 * time.Second, BackoffMax: time.Minute}},
	} {
		if !watchesOnlyThisNode(w.worker) {
			w.options.After = c.Controller.Converted()
		}
		if _, err := c.Runner.Add(w.worker, w.options); err != nil {
			return err
		}
	}
	c.watch()
	return nil
}

// watchesOnlyThisNode reports whether a worker needs no metadata, so that it runs while the store waits for its conversion.
func watchesOnlyThisNode(w worker.Worker) bool {
	switch w.(type) {
	case *clockKeeper, *dirWatch, *overview.DiskHealth:
		return true
	}
	return false
}

// startDeliveries starts the delivery of events and audit records.
func (c *Core) startDeliveries() {
	if err := c.Events.Start(); err != nil {
		c.env.Logger.Error("cannot start delivery of events", "err", err)
	}
	c.Audit.Start()
}

// watch follows changes of the topology, records the use of access keys and replicates, until stopWatch is called.
func (c *Core) watch() {
	watch, stop := context.WithCancel(context.Background())
	watched := make(chan struct{})
	converted := c.Controller.Topology().Format >= topology.FormatOldest
	if converted { // so that Open returns with them running
		c.startDeliveries()
	}
	go func() {
		defer close(watched)
		if !converted {
			if !c.AwaitConversion(watch) {
				return
			}
			c.startDeliveries()
		}
		var others sync.WaitGroup
		others.Go(func() { c.Identities.Run(c.Runner.Service(watch, "access key use")) })
		others.Go(func() { c.Replication.Run(c.Runner.Service(watch, "replication")) })
		monthly := c.Runner.Service(watch, "monthly comparison")
		others.Go(func() {
			c.Replication.CompareMonthly(monthly, func() bool { return c.node == nil || c.Groups.LeadsSystem() })
		})
		others.Go(func() {
			c.Directory.Run(c.Runner.Service(watch, "directory"), func() bool { return c.node == nil || c.Groups.LeadsSystem() })
		})
		others.Go(func() { c.Usage.Run(watch, c.Runner) })
		others.Go(func() { c.Failover.Run(watch) })
		others.Go(func() { c.Imports.Run(c.Runner.Service(watch, "import")) })
		others.Go(func() { c.Restores.Run(c.Runner.Service(watch, "bucket restore")) })
		others.Go(func() { c.Offsite.Run(chunkio.Background(c.Runner.Service(watch, "off-site rounds"))) })
		c.wakeOnChange(watch)
		others.Wait()
	}()
	c.stopWatch = func() { stop(); <-watched }
}

// wakeOnChange wakes the workers when drives have returned or were replaced, so that work that waited for these drives
// does not wait for its back-off.
func (c *Core) wakeOnChange(ctx context.Context) {
	changed, end := c.Controller.Subscribe()
	defer end()
	paused, format := false, c.Controller.Topology().Format
	for {
		if now := c.Controller.Topology().Format; now != format {
			format = now
			c.Runner.Handle(new(metadataEncrypter).Name()).Wake()
		}
		if now := c.Controller.Topology().Paused; now != paused {
			paused = now
			c.pauseLift(now)
		}
		select {
		case <-ctx.Done():
			return
		case <-changed:
		}
		c.Garbage.Unblock()
		for _, w := range []worker.Worker{c.Garbage, c.Repair.Rows, c.Repair.Resync, c.Repair.Reencoder, chunkio.UploadRepair{}, c.Escrow} {
			if h := c.Runner.Handle(w.Name()); h != nil {
				h.Wake()
			}
		}
	}
}

// bucketFinisher is the worker that completes interrupted bucket creations and deletions. In a cluster, it works only
// where the system group is led, and only on buckets that it has seen unfinished for two minutes.
type bucketFinisher struct{ c *Core }

func (bucketFinisher) Name() string { return "buckets" }

func (b bucketFinisher) Step(ctx context.Context) (int64, bool, error) {
	looks := 0
	if b.c.node != nil {
		looks = 4
		if !b.c.Groups.LeadsSystem() {
			return 0, false, nil
		}
	}
	n, err := b.c.Objects.FinishBuckets(ctx, looks)
	return int64(n), false, err
}

// trimmer is the worker that releases unused buffers.
type trimmer struct {
	plane *chunkio.Plane
	arena *vfsx.Arena
	cache *crypt.Cache
}

func (trimmer) Name() string { return "trim" }

func (t trimmer) Step(context.Context) (int64, bool, error) {
	t.plane.Trim()
	t.arena.Trim()
	t.cache.Trim()
	return 0, false, nil
}

// progressFile stores the progress of a worker in a small file. Losing it costs only time.
type progressFile struct {
	fs       vfsx.FS
	path     string
	bytesMax int64
}

// progressFile returns a file in the data directory.
func (c *Core) progressFile(name string, bytesMax int64) progressFile {
	return progressFile{c.env.FS, filepath.Join(c.cfg.DataDir, name), bytesMax}
}

func (p progressFile) Load() ([]byte, error) {
	f, err := p.fs.Open(p.path)
	if err != nil {
		return nil, nil // none yet
	}
	defer f.Close()
	return io.ReadAll(io.LimitReader(f, p.bytesMax))
}

func (p progressFile) Save(b []byte) error { return vfsx.ReplaceFile(p.fs, p.path, b) }

// Close stops the workers, then the metadata plane and the drives. Requests must have ended.
func (c *Core) Close() error {
	c.Controller.WakeDrives(context.Background(), storage.WakeOperator) // the last writes have short deadlines
	if c.stopWatch != nil {
		c.stopWatch()
	}
	if c.ungatedSites != nil {
		c.ungatedSites.Close()
	}
	if c.Runner != nil {
		c.Runner.Stop()
	}
	if err := c.clock.save(c.Groups.KeptClock()); err != nil {
		c.env.Logger.Warn("store's time not saved: objects may expire later", "err", err)
	}
	c.Repair.Damage.Save(true)
	if c.Events != nil {
		c.Events.Stop()
	}
	if c.Audit != nil {
		if err := c.Audit.Stop(); err != nil {
			c.env.Logger.Warn("audit journal not closed properly, no records lost", "err", err)
		}
	}
	if c.Objects != nil {
		lifecycle.AccessFlusher{Objects: c.Objects}.Flush()
		c.flushDiscards()
		c.flushGarbage()
		c.closeInterrupted()
		c.quotas.Enforcer.Close()
	}
	if c.Usage != nil {
		c.flushUsage()
	}
	if c.node != nil {
		c.node.drain()
	}
	err := c.Controller.Close() // moves leaders away: the others must still be reached
	if c.node != nil {
		c.node.close()
	}
	c.cache.Unref()
	c.arena.Close()
	if c.Crypt != nil {
		c.Crypt.Cache.Close()
	}
	return err
}
