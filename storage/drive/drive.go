package drive

import (
	"context"
	"crypto/rand"
	"encoding/binary"
	"errors"
	"io"
	"log/slog"
	"sync"
	"sync/atomic"
	"time"

	"cairn/storage"
	"cairn/storage/base/errs"
	"cairn/storage/base/syncx"
	"cairn/storage/drive/vfsx"

	"github.com/cockroachdb/pebble/v2"
)

// Config is the configuration of a drive. FS and Dir are required. Zero values of the other fields are replaced by
// defaults.
type Config struct {
	FS       vfsx.FS
	Dir      string
	Identity Identity // if DriveID is set and Dir contains another drive, Open returns Foreign
	Rotating bool     // the drive is a hard disk; this affects only speed and resting, and may change between starts
	Btrfs    bool     // a hole frees no space while any part of the same write is left, whatever the block count says; Open detects it

	Cache     *pebble.Cache     // shared by all Pebble instances of a process; nil: a small separate one
	FileCache *pebble.FileCache // likewise

	Names  Names // encrypts the keys of objects in frames; nil: they are stored in plain text
	Logger *slog.Logger
	OnFail func(error)      // called once, in a separate goroutine, when the drive fails
	Now    func() time.Time // wall clock, for the age of tombstones

	OnWake func(storage.WakeCause) // called when a rest ends, before the disk has spun up; must not block

	BallastBytes int64 // the part of the reserve that is kept as a file, at most half of it; 0: none
	Full         bool  // the drive has just failed for lack of space, so Open must not take any for the ballast

	ReserveBytes     int64         // the drive rejects appends of clients when less space is free: see writer.room; 0: no reserve
	ExtentBytes      int64         // size at which an extent is sealed (1 GiB); at least one batch below 4 GiB
	ExtentFilesMax   int           // maximum number of open extent files (1024); an extent that is read or written in large pieces counts as two. Files in use count, but are not closed
	QueueMax         int           // maximum number of calls queued for the writer (1024); further calls wait until there is space or their ctx ends
	BatchBytesMax    int           // maximum size of one write and sync (16 MiB)
	MemTableBytes    int           // size of a memtable of the index (2 MiB); twice this size is reserved from Cache
	FlushBytes       int64         // the index is flushed after this many appended bytes, which limits the time of a recovery (256 MiB)
	FlushAfter       time.Duration // and at the latest this long after the first append that is not flushed (24 h: a flush costs more in a larger index)
	CleanAfter       time.Duration // removals are collected for this long before their holes are punched (5 s)
	CompactBelow     float64       // an extent is compacted if less than this share of its space is live (0.5); it rises as the drive fills
	TombstoneTTL     time.Duration // how long the drive remembers removed chunks: storage.TombstoneTTL, never less except in tests
	CloseWait        time.Duration // how long Close waits for a failed drive, whose I/O may hang, and how long Open and Close wait for file descriptors (5 s)
	MaintenanceEvery time.Duration // interval of the search for old tombstones, while there are any (6 h)
}

func (c *Config) setDefaults() error {
	if c.FS == nil || c.Dir == "" {
		return errs.New(errs.InvalidArgument, "drive.open", c.Dir, "no file system or directory given")
	}
	def(&c.Logger, slog.New(slog.DiscardHandler))
	if c.Now == nil {
		c.Now = time.Now
	}
	def(&c.ExtentBytes, 1<<30)
	def(&c.ExtentFilesMax, 1024)
	def(&c.QueueMax, 1024)
	def(&c.BatchBytesMax, 16<<20)
	def(&c.MemTableBytes, 2<<20)
	def(&c.FlushBytes, 256<<20)
	def(&c.FlushAfter, 24*time.Hour)
	def(&c.CleanAfter, 5*time.Second)
	def(&c.CompactBelow, 0.5)
	def(&c.TombstoneTTL, storage.TombstoneTTL)
	def(&c.MaintenanceEvery, 6*time.Hour)
	def(&c.CloseWait, 5*time.Second)
	if c.ExtentBytes < 0 || c.ExtentBytes > 2<<30 {
		return errs.New(errs.InvalidArgument, "drive.open", c.Dir, "extents may have up to 2 GiB")
	}
	if c.BatchBytesMax < 0 || c.BatchBytesMax > 256<<20 {
		return errs.New(errs.InvalidArgument, "drive.open", c.Dir, "a batch may have up to 256 MiB")
	}
	return nil
}

// def sets a field to a default value if it has its zero value.
func def[T comparable](field *T, value T) {
	var zero T
	if *field == zero {
		*field = value
	}
}

// Drive is an open drive. All methods are safe for concurrent use.
type Drive struct {
	cfg      Config
	fs       vfsx.FS // refers to this drive, even if another file system is mounted at its path (vfsx.Hold)
	byPath   vfsx.FS
	dir      string
	log      *slog.Logger
	identity Identity
	proofAt  string                      // path of drive.json
	proof    atomic.Pointer[vfsx.FileID] // of drive.json; see checkPresence
	lockID   vfsx.FileID
	moved    atomic.Bool // drive.json has got a new number
	unlock   io.Closer

	repairing syncx.KeyedMutex[struct{}] // held by RepairIdentity

	skippedData atomic.Bool // see SkippedData

	index   *index
	extents *extents
	queue   chan *request
	writer  *writer
	keeper  *keeper
	bad     badShards
	sizes   sizes
	probes  prober
	rest    restGate
	ballast ballast

	requests sync.Pool // *request; one pool per drive, because requests contain channels
	scratch  sync.Pool // *scratch

	gate     *syncx.Gate
	running  atomic.Bool // Open has finished: from now on, errors fail the drive
	failure  atomic.Pointer[errs.Error]
	failed   chan struct{} // closed when the drive fails
	stop     chan struct{} // tells the writer to stop
	closed   chan struct{} // closed when everything has stopped
	failOnce sync.Once
	endOnce  sync.Once
	freeLock sync.Once

	flushing atomic.Pointer[<-chan struct{}] // the last flush of the index: closed when it is done

	noSpaceAt atomic.Int64 // time of the last log message about a lack of space, Unix ns

	patience atomic.Int64 // time until which to wait for file descriptors or memory, Unix ns; 0: no limit

	share       share
	prefetches  atomic.Int32 // calls of prefetch in progress
	waitingRuns atomic.Int32 // loads of startLoad in progress
	misses      missCounts

	loader loader
	head   chan struct{} // see acquireHead

	counters struct {
		calls                                           atomic.Int64 // reads and appends by clients
		appends, appendBytes, batches, syncNanos, moves atomic.Int64
		clears                                          atomic.Int64 // steps of the keeper that punch holes, counted when they begin
		full                                            atomic.Bool
		tombstones                                      atomic.Int64
	}
}

var _ storage.ShardStore = (*Drive)(nil)

// Open opens a formatted drive. It recovers from a crash, if there was one, and starts the writer and the keeper.
// Errors: those of ReadIdentity; Foreign; Busy if another process uses the drive or if there are no file descriptors or
// memory left (vfsx.IsShortage); DriveFailed.
func Open(cfg Config) (*Drive, error) {
	if err := cfg.setDefaults(); err != nil {
		return nil, err
	}
	d := &Drive{
		cfg: cfg, fs: cfg.FS, byPath: vfsx.ByPath(cfg.FS), dir: cfg.Dir,
		log:    cfg.Logger.With("drive", cfg.Dir),
		queue:  make(chan *request, cfg.QueueMax),
		failed: make(chan struct{}),
		stop:   make(chan struct{}),
		closed: make(chan struct{}),
		head:   make(chan struct{}, 1),
	}
	d.rest = restGate{d: d, opened: time.Now(), woken: time.Now(), wakes: map[storage.WakeCause]int64{}}
	if cfg.Rotating {
		d.fs = vfsx.Observe(cfg.FS, &d.rest)
	}
	d.ballast.d = d
	d.gate = syncx.NewGate()
	d.share.init()
	d.sizes.known = make(chan struct{})
	d.requests.New = func() any { return &request{answer: make(chan struct{}, 1)} }
	d.scratch.New = func() any { return new(scratch) }
	d.extents = newExtents(max(1, cfg.ExtentFilesMax/2), func(number uint32) (vfsx.File, error) {
		return d.fs.OpenFile(d.extentPath(number))
	})
	if err := d.open(); err != nil {
		d.releaseLock()
		return nil, err
	}
	return d, nil
}

// open does the work of Open.
func (d *Drive) open() (err error) {
	if d.identity, err = ReadIdentity(d.fs, d.dir); err != nil {
		return err
	}
	if want := d.cfg.Identity.DriveID; !want.IsZero() && want != d.identity.DriveID {
		return errs.Newf(errs.Foreign, "drive.open", d.dir, "is drive %s, expected %s", d.identity.DriveID.Short(), want.Short())
	}
	if d.unlock, err = d.fs.Lock(d.fs.PathJoin(d.dir, lockName)); vfsx.IsShortage(err) {
		return d.short("drive.open", err)
	} else if err != nil && !vfsx.IsLockHeld(err) {
		return failed("drive.open", d.dir, err)
	} else if err != nil {
		return &errs.Error{Kind: errs.Busy, Op: "drive.open", Subject: d.dir, Detail: "the drive is in use by another process", Err: err}
	}
	if err := d.recordPresence(); err != nil {
		return failed("drive.open", d.dir, err)
	}
	if vfsx.MakeDrivePrivate(d.cfg.FS, d.dir) {
		d.log.Warn("drive is open to other users, and its mode cannot be changed; limit access to the file system")
	}
	d.cfg.Btrfs = d.cfg.Btrfs || onBtrfs(d.fs, d.proofAt)
	d.ballast.open()
	d.patience.Store(time.Now().Add(d.cfg.CloseWait).UnixNano())
	// If Pebble cannot continue, it blocks its caller forever. So call it in another goroutine.
	opened := make(chan error, 1)
	go func() { opened <- d.openStore() }()
	select {
	case err = <-opened:
	case <-d.failed:
		return d.Failed()
	}
	if err != nil {
		d.closeStore()
		return failed("drive.open", d.dir, err)
	}
	d.patience.Store(0)
	d.running.Store(true)
	d.keeper.begun.Store(true)
	go d.writer.run()
	go d.keeper.run()
	if err := d.Failed(); err != nil { // failed before running was set, so nothing has stopped the goroutines yet
		_ = d.Close()
		return err
	}
	return nil
}

// openStore opens the index and runs the recovery. If the recovery finds that the index is corrupt, openStore rebuilds
// it from the extents.
func (d *Drive) openStore() error {
	err := d.tryOpenStore()
	if !isIndexCorrupt(err) {
		return err
	}
	d.log.Warn("the index is rotten", "err", err)
	// Write the marker first, because a crash may leave half of the old index.
	if err := d.noteIndexCorrupt(); err != nil {
		return err
	}
	d.keeper.cancel()
	d.closeStore()
	d.index, d.writer, d.keeper = nil, nil, nil
	d.counters.tombstones.Store(0)
	return d.tryOpenStore()
}

func (d *Drive) tryOpenStore() error {
	if err := d.openIndex(); err != nil {
		return err
	}
	d.writer = newWriter(d)
	d.keeper = newKeeper(d)
	return d.recover()
}

// isIndexCorrupt reports whether an error of the index means that its contents are corrupt or unreadable (see indexReader).
func isIndexCorrupt(err error) bool {
	return err != nil && (pebble.IsCorruptionError(err) || errors.Is(err, errRow))
}

// closeStore closes the index and the extents.
func (d *Drive) closeStore() {
	if d.keeper != nil {
		d.keeper.counting.close()
	}
	if d.index != nil {
		if err := d.index.db.Close(); err != nil && d.Failed() == nil {
			d.log.Warn("failed to close the index", "err", err)
		}
	}
	d.extents.closeAll()
}

func (d *Drive) releaseLock() {
	d.freeLock.Do(func() {
		if d.unlock != nil {
			_ = d.unlock.Close()
		}
	})
}

// Identity returns the contents of drive.json when the drive was opened.
func (d *Drive) Identity() Identity { return d.identity }

// ID returns the ID of the drive.
func (d *Drive) ID() storage.DriveID { return d.identity.DriveID }

// Dir returns the directory of the drive.
func (d *Drive) Dir() string { return d.dir }

// Rotating reports whether the drive is a hard disk.
func (d *Drive) Rotating() bool { return d.cfg.Rotating }

// FS returns the file system through which the drive was opened.
func (d *Drive) FS() vfsx.FS { return d.fs }

// Check verifies with a single stat that the directory still contains the drive that was opened. Code that acknowledges
// durable data on this drive must call it after the sync (design rule 3), because fsync succeeds even for files that rm
// -rf has removed. If the check fails, the drive fails, and Check returns DriveFailed.
func (d *Drive) Check() error {
	if err := d.Failed(); err != nil {
		return err
	}
	err := d.outlast(d.checkPresence)
	if err == nil {
		return nil
	}
	d.Fail(&errs.Error{Kind: errs.DriveFailed, Op: "drive.check", Subject: d.dir, Detail: "the drive is gone from its directory", Err: err})
	return d.Failed()
}

// Fail marks the drive as permanently failed. From then on, every call returns DriveFailed, and the drive writes
// nothing more. Fail also calls OnFail. Only the first call has an effect.
func (d *Drive) Fail(err error) {
	d.failOnce.Do(func() {
		d.failure.Store(&errs.Error{Kind: errs.DriveFailed, Op: "drive", Subject: d.dir, Err: err})
		d.log.Debug("drive failed", "err", err) // its owner tells the operator
		close(d.failed)
		if d.cfg.OnFail != nil {
			go d.cfg.OnFail(err)
		}
		if d.running.Load() {
			// Pebble repeats a failed flush of the index forever, so shut it down if possible.
			d.end()
		}
	})
}

// Failed returns the reason why the drive failed (kind DriveFailed), or nil.
func (d *Drive) Failed() error {
	if err := d.failure.Load(); err != nil {
		return err
	}
	return nil
}

// enter admits a call, which must leave the gate when it is done. It returns an error if the drive has failed or is
// closed.
func (d *Drive) enter() error {
	if err := d.failure.Load(); err != nil {
		return err
	}
	if !d.gate.Enter() {
		if err := d.failure.Load(); err != nil {
			return err
		}
		return errs.New(errs.Closed, "drive", d.dir, "the drive is closed")
	}
	return nil
}

// outlast runs fn until it no longer fails for lack of file descriptors or memory, which is a problem of the process,
// not of the drive. fn must be safe to repeat. If the drive has failed, or is being opened or closed, outlast does not
// wait forever.
func (d *Drive) outlast(fn func() error) error {
	return vfsx.Outlast(d.fs, d.log, func() bool {
		until := d.patience.Load()
		return d.failure.Load() != nil || until != 0 && time.Now().UnixNano() > until
	}, fn)
}

// short returns the error for a call that failed for lack of file descriptors or memory.
func (d *Drive) short(op string, err error) error {
	vfsx.LogResourceShortage(d.fs, d.log, err)
	return &errs.Error{Kind: errs.Busy, Op: op, Subject: d.dir, Detail: "no file descriptor or memory is left; try again", Err: err}
}

// noSpaceEvery is the minimum interval between log messages about a full drive.
const noSpaceEvery = time.Minute

// indexError handles background errors of the index. Pebble calls it while holding its lock.
func (d *Drive) indexError(err error) {
	if vfsx.IsNoSpace(err) { // Pebble repeats the flush ten times per second until there is space
		d.ballast.noteError(err)
		if now := time.Now().UnixNano(); now-d.noSpaceAt.Load() > int64(noSpaceEvery) {
			d.noSpaceAt.Store(now)
			d.log.Warn("no space left for the drive index", "err", err.Error()) // the error value itself would print a stack trace
		}
		return
	}
	if vfsx.IsShortage(err) {
		vfsx.LogResourceShortage(d.fs, d.log, err)
		return // Pebble repeats compactions, too
	}
	if pebble.IsCorruptionError(err) {
		d.indexCorrupt(err)
		return
	}
	d.Fail(errs.Wrap(errs.DriveFailed, "drive.index", d.dir, err))
}

// indexCorrupt fails the drive and makes the next Open rebuild the index.
func (d *Drive) indexCorrupt(err error) {
	if !d.running.Load() {
		return // Open detects this itself
	}
	go func() {
		if err := d.noteIndexCorrupt(); err != nil {
			d.log.Error("failed to mark the index for rebuilding", "err", err)
		}
		d.Fail(&errs.Error{Kind: errs.DriveFailed, Op: "drive.index", Subject: d.dir,
			Detail: "the index is rotten; it is rebuilt from the extents when the drive is opened again",
			Err:    errs.Wrap(errs.Corrupt, "", "", err)})
	}()
}

// noteIndexCorrupt writes the marker that makes every Open rebuild the index until one succeeds.
func (d *Drive) noteIndexCorrupt() error {
	return vfsx.ReplaceFile(d.fs, d.fs.PathJoin(d.dir, rebuildName), nil)
}

// readFailed classifies an error of the index during a read. It returns Busy for lack of file descriptors or memory.
// For any other error, it fails the drive.
func (d *Drive) readFailed(op string, err error) error {
	if !d.running.Load() {
		return err
	}
	if vfsx.IsShortage(err) {
		return d.short(op, err)
	}
	if isIndexCorrupt(err) {
		d.indexCorrupt(err)
	} else {
		d.Fail(errs.Wrap(errs.DriveFailed, op, d.dir, err))
	}
	return &errs.Error{Kind: errs.DriveFailed, Op: op, Subject: d.dir, Err: err}
}

// Close closes the drive. It waits for calls in progress and flushes the index. If the drive has failed and hangs,
// Close abandons it after CloseWait. Even then, the directory can be opened again.
func (d *Drive) Close() error {
	d.end()
	select {
	case <-d.closed:
	case <-d.failed:
		t := time.NewTimer(d.cfg.CloseWait)
		defer t.Stop()
		select {
		case <-d.closed:
		case <-t.C:
			d.log.Warn("failed drive not responding, no longer waiting for it")
		}
	}
	d.releaseLock()
	return nil
}

// end starts the shutdown of the drive in a goroutine, once. Callers must not wait inside the Once: the shutdown of a
// failed drive can hang, and waiting for a mutex stops fake time.
func (d *Drive) end() {
	d.endOnce.Do(func() {
		d.patience.Store(time.Now().Add(d.cfg.CloseWait).UnixNano())
		go d.shutDown()
	})
}

// shutDown stops everything in the reverse order of the start.
func (d *Drive) shutDown() {
	<-d.gate.Close()
	d.keeper.end()
	close(d.stop)
	<-d.writer.ended
	if d.Failed() == nil {
		if err := d.writer.sealOpen(); err != nil {
			d.log.Warn("failed to seal the open extent", "err", err)
		}
		// This is not needed for durability, but it makes the next start fast.
		d.flushIndex(context.Background())
	}
	d.probes.close()
	d.closeStore()
	d.releaseLock()
	close(d.closed)
}

// flushIndex flushes the index to the drive. It returns false if ctx ended or the drive failed first.
func (d *Drive) flushIndex(ctx context.Context) bool {
	// On a full disk, a flush can take a long time. A second flush would wait for space while Pebble holds the lock for
	// all commits.
	if last := d.flushing.Load(); last != nil && !d.waitFor(ctx, *last) {
		return false
	}
	for d.index.stalls() {
		select {
		case <-time.After(100 * time.Millisecond):
		case <-ctx.Done():
			return false
		case <-d.failed:
			return false
		}
	}
	done, err := d.index.db.AsyncFlush()
	if err != nil {
		return false
	}
	d.flushing.Store(&done)
	return d.waitFor(ctx, done)
}

// waitFor waits until done is closed. It returns false if ctx ended or the drive failed first.
func (d *Drive) waitFor(ctx context.Context, done <-chan struct{}) bool {
	select {
	case <-done:
		return true
	case <-ctx.Done():
	case <-d.failed:
	}
	return false
}

// Stats are the statistics of a drive.
type Stats struct {
	TotalBytes    int64 // of the file system
	FreeBytes     int64 // of the file system, available to this process
	Full          bool  // free space is below the reserve: the drive rejects appends
	AtQuota       bool  // the file system rejects writes although statfs shows room, which FreeBytes leaves out
	Extents       int
	Shards        int64 // live shards
	LiveBytes     int64 // of live frames, including headers
	DeadBytes     int64 // of extents: neither live nor file header, and still occupying space
	Tombstones    int64
	BadShards     int   // found by failed reads since the start
	LostShards    int64 // live shards in extent files that do not exist
	Appends       int64 // since the start, like all following fields
	AppendedBytes int64
	Batches       int64 // syncs of new frames
	SyncTime      time.Duration
	Queued        int // calls that wait for the writer
}

// Stats returns the statistics of the drive. Its only I/O is one statfs.
func (d *Drive) Stats() Stats {
	s := Stats{
		Full:          d.counters.full.Load(),
		Tombstones:    d.counters.tombstones.Load(),
		BadShards:     d.bad.len(),
		Appends:       d.counters.appends.Load(),
		AppendedBytes: d.counters.appendBytes.Load(),
		Batches:       d.counters.batches.Load(),
		SyncTime:      time.Duration(d.counters.syncNanos.Load()),
		Queued:        len(d.queue),
	}
	s.LiveBytes, s.Shards = d.Held()
	for _, e := range d.extents.all() {
		s.Extents++
		if e.missing.Load() {
			s.LostShards += e.liveFrames.Load()
		} else {
			s.DeadBytes += max(0, e.size.Load()-fileHeaderBytes-e.live.Load()-e.holes.Load())
		}
	}
	if d.Failed() == nil {
		if u, err := d.DiskUsage(); err == nil {
			s.TotalBytes, s.FreeBytes = int64(u.TotalBytes), int64(u.AvailBytes)
			s.AtQuota = d.ballast.atQuota(u)
		}
	}
	return s
}

// Held returns the number of live shards on the drive and the bytes of their frames. It does no I/O.
func (d *Drive) Held() (bytes, shards int64) {
	return d.extents.live.Load(), d.extents.liveFrames.Load()
}

// Space returns the number of free bytes on the drive and how many of them are its reserve. See DiskUsage.
// Error: DriveFailed.
func (d *Drive) Space() (free, reserve int64, err error) {
	u, err := d.DiskUsage()
	if err != nil {
		return 0, 0, errs.Wrap(errs.DriveFailed, "drive.space", d.dir, err)
	}
	return d.ballast.forMetadata(int64(u.AvailBytes)), d.cfg.ReserveBytes, nil
}

// SnapshotCapacity returns how many bytes the metadata may still take to catch up. That leaves an eighth of the
// reserve, or half of what is free if that is less. At a hidden limit, it leaves the quarter of the ballast that the
// drive needs to open. Error: DriveFailed.
func (d *Drive) SnapshotCapacity() (int64, error) {
	u, err := d.DiskUsage()
	if err != nil {
		return 0, errs.Wrap(errs.DriveFailed, "drive.snapshotCapacity", d.dir, err)
	}
	free := int64(u.AvailBytes)
	capacity := free - min(d.cfg.ReserveBytes/8, free/2)
	if d.ballast.held.Load() { // it counts as free, but only a failed write frees it
		capacity = min(capacity, max(0, free-d.cfg.BallastBytes))
	}
	if d.ballast.full.Load() {
		capacity = min(capacity, max(0, d.ballast.left.Load()-d.cfg.BallastBytes/4))
	}
	return capacity, nil
}

// randomSalt generates the salt of an extent.
func randomSalt() uint64 {
	var b [8]byte
	_, _ = rand.Read(b[:]) // never fails
	return binary.LittleEndian.Uint64(b[:])
}
