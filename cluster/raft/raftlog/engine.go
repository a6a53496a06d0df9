package raftlog

import (
	"bytes"
	"errors"
	"fmt"
	"log/slog"
	"math"
	"os"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/cockroachdb/pebble/v2"
	"github.com/cockroachdb/pebble/v2/bloom"
	"github.com/cockroachdb/pebble/v2/sstable"
	"github.com/cockroachdb/pebble/v2/vfs"

	"cairn/storage/base/errs"
	"cairn/storage/drive/vfsx"
)

// formatVersion is the Pebble format of new stores. It is the first one whose WAL distinguishes a torn tail from damage
// to synced data. Raise it one release after every binary in use can read the next one.
const formatVersion = pebble.FormatWALSyncChunks

// Sizes in tables. A read that misses the cache reads a whole block, and the whole filter of a table.
const (
	blockBytes      = 8 << 10 // about ten rows with inline data
	indexBlockBytes = 4 << 10
	tableBytesMax   = 16 << 20 // its filter has 20 to 80 KiB
)

// logTablesMax is how many tables of up to 2 MiB a log collects in level 0. Their compaction rewrites the live entries,
// which are about a quarter of that in a busy log.
const logTablesMax = 48

// EngineOptions configures an Engine.
type EngineOptions struct {
	FS            vfs.FS            // required; passed explicitly, so that Pebble starts no health ticker
	Dir           string            // created if missing
	DisableWAL    bool              // batches then survive a crash as a prefix, up to the last flush
	MemTableBytes uint64            // upper bound of one memtable; 0 is 4 MiB
	BloomBits     int               // bits per key of a table filter; 0 is none
	TableBounds   [][]byte          // in ascending order: a table that is written from now on has keys on only one side of each
	Cache         *pebble.Cache     // block cache, shared between engines; nil: a small one for this engine
	FileCache     *pebble.FileCache // open files, shared between engines that share Cache; nil: one for this engine
	Compactions   *Compactions      // shared by all engines of a process; nil: one for this engine
	Logger        *slog.Logger      // nil discards
	// Duplicate keeps a second copy of each table, so that the engine survives the loss of any one sector of them.
	Duplicate bool
	// Space returns how many bytes are free on the drive and how many of them are its reserve. nil: no reserve.
	Space func() (free, reserve int64, err error)
	// OnFail is called at most once, in its own goroutine, when the engine fails. It is not called if OpenEngine returns
	// an error.
	OnFail func(error)

	idle      bool // no compactions and no table statistics
	checksWAL bool // see walFS
	crashed   bool // the store was not closed, so a write may have been interrupted
}

// Engine is a Pebble on a drive that may fail without taking the process down.
//
// After a failed write, Pebble calls Logger.Fatalf, panics while it holds a mutex, or retries endlessly. If Fatalf
// returns, Pebble continues as if the data was synced. So an Engine never lets Pebble see such an error: the file
// system and the logger that it gives to Pebble block the goroutine forever and mark the Engine as failed. From then
// on, no change reaches the drive (not even the removal of old files), no file is opened, the lock file is released,
// and another Engine may open the directory.
//
// A failed Engine is never closed: its few blocked goroutines and its memory stay until the
// process ends.
type Engine struct {
	db     *pebble.DB
	dir    string
	disk   vfs.FS // shows the files as they are, with both of their copies
	fs     *guardFS
	keeper *tableKeeper
	sched  *dbCompactions
	pacer  *pacer
	onFail func(error)
	opened chan bool // receives whether OpenEngine has succeeded

	compactionFailed atomic.Bool               // the next background error is that of a compaction
	compacted        atomic.Int64              // bytes that compactions have written since one has ended
	canceledAt       atomic.Pointer[time.Time] // of the last compaction that lacked space
	resumePacer      atomic.Pointer[func()]    // set during a write stall

	once   sync.Once
	failed chan struct{} // closed when failed
	err    error         // why; valid once failed is closed
}

// flushWAL checks a store's WAL, and moves its records into tables. It must precede OpenEngine after a crash.
//
// If pebble.Open fails, it frees its caches without waiting for its goroutines, which then end the process. So none may
// start before it has succeeded. Compactions wait for their scheduler, but only an option keeps Pebble from collecting
// the statistics of the tables that it has just flushed.
func flushWAL(o EngineOptions) error {
	o.idle, o.crashed, o.OnFail = true, true, nil
	e, err := OpenEngine(o)
	if err != nil {
		return err
	}
	if err := e.Close(); err != nil {
		e.Fail(err)
	}
	if e.Err() != nil {
		return e.failure("raftlog.open " + o.Dir)
	}
	return nil
}

// OpenEngine opens or creates a Pebble in o.Dir. Errors: Corrupt (the store is damaged and counts as lost), DriveFailed
// (any other error; the drive may work at another time).
func OpenEngine(o EngineOptions) (*Engine, error) {
	if o.Logger == nil {
		o.Logger = slog.New(slog.DiscardHandler)
	}
	if o.MemTableBytes == 0 {
		o.MemTableBytes = 4 << 20
	}
	if o.Compactions == nil {
		o.Compactions = NewCompactions(1)
	}
	e := &Engine{
		dir: o.Dir, disk: o.FS, pacer: &o.Compactions.pacer, onFail: o.OnFail, opened: make(chan bool, 1), failed: make(chan struct{}),
	}
	defer func() { e.opened <- e.db != nil }()
	e.keeper = newTableKeeper(e, o)
	err := o.FS.MkdirAll(o.Dir, vfsx.PrivateDir) // pebble.Open syncs its name before it writes anything
	if err == nil && o.Duplicate {
		err = e.keeper.activate()
	}
	if err != nil {
		return nil, errs.Wrap(errs.DriveFailed, "raftlog.open", o.Dir, err)
	}
	e.fs = newGuardFS(e.intactView(o), e, o.Logger)
	e.sched = o.Compactions.forDB()
	err = e.fs.outlast(func() error { return repairMarkers(o.FS, o.Dir, o.Logger) })
	if err == nil {
		err = e.fs.outlast(func() error { return prepareManifest(o) })
	}
	if err != nil {
		return nil, errs.Wrap(errs.KindOf(Classify(err)), "raftlog.open", o.Dir, err)
	}
	po := e.pebbleOptions(o)

	// Open runs in a goroutine: if Pebble calls Fatalf, this blocks the goroutine and not the caller.
	type result struct {
		db  *pebble.DB
		err error
	}
	opened := make(chan result, 1)
	go func() {
		db, err := pebble.Open(o.Dir, po)
		opened <- result{db, err}
	}()
	select {
	case r := <-opened:
		if r.err != nil {
			e.sched.abandon()
			e.fs.releaseLocks()
			kind := errs.KindOf(Classify(r.err))
			// The directory was just found or created, so a missing file is one of the store's own.
			if errors.Is(r.err, os.ErrNotExist) || isTruncatedTable(r.err) {
				kind = errs.Corrupt
			}
			return nil, errs.Wrap(kind, "raftlog.open", o.Dir, r.err)
		}
		e.db = r.db
	case <-e.failed:
		e.fs.releaseLocks() // Fail may not have done so yet, and the caller may open the directory again at once
		return nil, e.failure("raftlog.open " + o.Dir)
	}
	e.fs.armed.Store(true)
	e.sched.start()
	if o.Duplicate {
		e.keeper.start()
	}
	return e, nil
}

// BeginDuplicating turns EngineOptions.Duplicate on. It must not be called concurrently with itself or with Close.
func (e *Engine) BeginDuplicating() error {
	if e.keeper.active.Load() {
		return nil
	}
	if err := e.Do("raftlog.duplicate", func(*pebble.DB) error { return e.keeper.activate() }); err != nil {
		return err
	}
	e.keeper.start()
	return nil
}

// LacksCopies reports whether a table should have a second copy, and the last attempt to write one has failed.
func (e *Engine) LacksCopies() bool { return e.keeper.lagging.Load() }

// DiskBytes returns about how much space the engine's files take, including their copies. It returns 0 after a failure.
func (e *Engine) DiskBytes() int64 {
	var bytes atomic.Int64 // Do may abandon its function
	_ = e.Do("raftlog.diskBytes", func(db *pebble.DB) error {
		bytes.Store(int64(db.Metrics().DiskSpaceUsage()))
		return nil
	})
	if e.keeper.hasCopies.Load() {
		return 2 * bytes.Load()
	}
	return bytes.Load()
}

// intactView returns the file system that hides the damage of one copy of a table or WAL from Pebble.
func (e *Engine) intactView(o EngineOptions) vfs.FS {
	tables := tableCopiesFS{FS: readAheadFS{o.FS}, dir: o.FS.PathJoin(o.Dir), hasCopies: e.keeper.hasCopies.Load, suspect: e.keeper.suspect}
	return walFS{FS: tables, unused: o.DisableWAL, checks: o.checksWAL, log: o.Logger}
}

func (e *Engine) pebbleOptions(o EngineOptions) *pebble.Options {
	lg := engineLogger{e: e, log: o.Logger}
	po := &pebble.Options{
		FS:                          e.fs,
		Cache:                       o.Cache,
		FileCache:                   o.FileCache,
		DisableWAL:                  o.DisableWAL,
		FormatMajorVersion:          formatVersion,
		MemTableSize:                o.MemTableBytes,
		MaxManifestFileSize:         2 << 20, // a start reads the manifest and its mirror into memory
		L0CompactionThreshold:       8,       // a compaction out of level 0 may rewrite all of the next level, so it should bring much
		L0StopWritesThreshold:       24,
		DisableTableStats:           o.idle,
		DisableAutomaticCompactions: o.idle,
		Logger:                      lg,
		EventListener: &pebble.EventListener{
			BackgroundError: e.backgroundError,
			WriteStallBegin: func(pebble.WriteStallBeginInfo) { e.beginWriteStall() },
			WriteStallEnd:   e.endWriteStall,
			CompactionEnd:   e.compactionEnded,
			DataCorruption:  func(i pebble.DataCorruptionInfo) { e.Fail(fmt.Errorf("corrupt: %s: %w", i.Path, i.Details)) },
		},
		// The stores are small and constantly written to: a second compaction would only take a core from requests.
		CompactionConcurrencyRange: func() (int, int) { return 1, 2 },
	}
	if o.idle { // no compaction would end a stall
		po.L0StopWritesThreshold = math.MaxInt32
	}
	po.Experimental.CompactionScheduler = e.sched
	po.Experimental.FileCacheShards = 1
	// An ingest that waits in a memtable is lost in a crash that keeps later batches.
	po.Experimental.DisableIngestAsFlushable = func() bool { return true }
	if len(o.TableBounds) > 0 {
		po.Experimental.SpanPolicyFunc = func(first []byte) (pebble.SpanPolicy, []byte, error) {
			for _, bound := range o.TableBounds {
				if bytes.Compare(first, bound) < 0 {
					return pebble.SpanPolicy{}, bound, nil
				}
			}
			return pebble.SpanPolicy{}, nil, nil
		}
	}
	// Data above the lowest level is soon rewritten, and a log is soon deleted.
	po.Levels[0].Compression = func() *sstable.CompressionProfile { return sstable.NoCompression }
	if o.DisableWAL {
		po.Levels[len(po.Levels)-1].Compression = func() *sstable.CompressionProfile { return sstable.SnappyCompression }
	} else {
		// A log's tables do not overlap, so only their number starts the compaction that frees truncated entries. Pebble's
		// default of 500 would keep a GiB on each drive.
		po.L0CompactionFileThreshold = logTablesMax
	}
	po.Levels[0].BlockSize, po.Levels[0].IndexBlockSize = blockBytes, indexBlockBytes
	for i := range po.TargetFileSizes {
		po.TargetFileSizes[i] = min(int64(2<<20)<<i, tableBytesMax)
	}
	if o.DisableWAL {
		fitToReserve(po, o.Space)
	}
	if o.BloomBits > 0 {
		po.Levels[0].FilterPolicy = bloom.FilterPolicy(o.BloomBits)
		for i := 1; i < len(po.Levels); i++ {
			po.Levels[i].FilterPolicy = po.Levels[0].FilterPolicy
		}
	}
	return po
}

// retryPause is the time between two attempts of a failed engine to collect table statistics.
const retryPause = 5 * time.Second

// backgroundError marks the engine as failed. It also slows down what Pebble retries without a pause. That is table
// statistics: flushes are blocked in the file system, and compactions get no permission any more. It must not pause
// after a compaction, because Pebble then holds its mutex.
func (e *Engine) backgroundError(err error) {
	locked := e.compactionFailed.Swap(false)
	if vfsx.IsShortage(err) {
		return // temporary; see guardFS
	}
	if e.Err() != nil && !locked {
		time.Sleep(retryPause)
	}
	e.Fail(fmt.Errorf("background: %w", err))
}

// DB returns the Pebble. Only the Engine may close it.
func (e *Engine) DB() *pebble.DB { return e.db }

// Fail permanently marks the engine as failed. Only the first call has an effect. Afterwards, nothing reaches the drive
// through the engine.
func (e *Engine) Fail(err error) {
	e.once.Do(func() {
		e.err = err
		close(e.failed)
		e.fs.releaseLocks()
		e.sched.abandon()
		e.pacer.add(e, 0) // forgets its tables
		e.endWriteStall()
		if e.onFail != nil {
			go func() {
				if <-e.opened {
					e.onFail(err)
				}
			}()
		}
	})
}

// Failed returns a channel that is closed when the engine has failed.
func (e *Engine) Failed() <-chan struct{} { return e.failed }

// Err returns the reason why the engine failed, or nil.
func (e *Engine) Err() error {
	select {
	case <-e.failed:
		return e.err
	default:
		return nil
	}
}

// Do runs fn, which calls the DB, and returns its error. If the engine fails first, Do immediately returns DriveFailed
// or Corrupt, and abandons fn, which may be blocked.
func (e *Engine) Do(op string, fn func(*pebble.DB) error) error {
	if e.Err() != nil {
		return e.failure(op)
	}
	done := make(chan error, 1)
	go func() { done <- fn(e.db) }()
	select {
	case err := <-done:
		return err
	case <-e.failed:
		return e.failure(op)
	}
}

// DoUnpaced is Do for a function that waits for a flush. Its caller may hold locks, so tables are written without
// pauses until it returns.
func (e *Engine) DoUnpaced(op string, fn func(*pebble.DB) error) error {
	resume := e.pacer.suspend()
	defer resume()
	return e.Do(op, fn)
}

// failure returns the error for callers of a failed engine: Corrupt or DriveFailed.
func (e *Engine) failure(op string) error {
	return errs.Wrap(errs.KindOf(Classify(e.err)), op, "", e.err)
}

// Close closes the Pebble. All iterators and calls must have ended. Close does not touch a failed engine.
func (e *Engine) Close() error {
	e.keeper.close()
	if e.Err() != nil {
		return nil
	}
	return e.DoUnpaced("raftlog.close", func(db *pebble.DB) error {
		// Checksums cover all of a table, but not all of a WAL. And flushed data does not have to be replayed.
		err := db.Flush()
		if failed := e.Err(); failed != nil {
			return failed // the work that followed the flush may have stopped for ever with Pebble's mutex
		}
		return errors.Join(err, db.Close())
	})
}

// Classify adds its kind to an engine's failure: Corrupt (the data can be read, but is wrong: the store is lost, the
// drive may be healthy) or DriveFailed.
func Classify(err error) error {
	if err == nil {
		return nil
	}
	kind := errs.DriveFailed
	if pebble.IsCorruptionError(err) || errs.Is(err, errs.Corrupt) {
		kind = errs.Corrupt
	}
	return errs.Wrap(kind, "raftlog", "", err)
}

// isTruncatedTable reports whether Pebble has found a table shorter than recorded, for which it has no error value. A
// longer one may be intact: without its key, an encrypted file includes its header.
func isTruncatedTable(err error) bool {
	var found, recorded int64
	text := err.Error()
	_, err = fmt.Sscanf(text[strings.LastIndex(text, ":")+1:], " %d (disk) != %d (MANIFEST)", &found, &recorded)
	return err == nil && found < recorded
}

// engineLogger turns Pebble's fatal errors into a failed engine. Pebble's other messages are routine.
type engineLogger struct {
	e   *Engine
	log *slog.Logger
}

func (l engineLogger) Infof(string, ...any) {}

func (l engineLogger) Errorf(format string, args ...any) {
	l.log.Warn("pebble", "msg", fmt.Sprintf(format, args...))
}

// Fatalf never returns, because Pebble would continue as if nothing had happened.
func (l engineLogger) Fatalf(format string, args ...any) {
	l.e.Fail(fmt.Errorf(format, args...))
	select {}
}

// mkdirSynced creates dir, so that it survives a crash. It syncs the name of dir even if dir exists, because the
// process that created it may have been killed before the sync.
func mkdirSynced(fs vfs.FS, dir string) error {
	if err := fs.MkdirAll(dir, vfsx.PrivateDir); err != nil {
		return err
	}
	return vfsx.SyncDir(fs, fs.PathDir(dir))
}
