package raftlog

import (
	"errors"
	"io"
	"log/slog"
	"os"
	"sync"
	"sync/atomic"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"

	"cairn/storage/base/errs"
	"cairn/storage/drive/vfsx"
)

// copyRetryPause is the time until a table that could not be copied is tried again.
const copyRetryPause = 10 * time.Second

// partialSuffix marks a file in copiesDir that will replace a table or its copy.
const partialSuffix = ".partial"

// errNoSpaceForCopy means that a copy must wait, because deletes and restarts need the rest of the drive's reserve.
var errNoSpaceForCopy = errors.New("the drive is too full")

// tableKeeper keeps two intact copies of each table of an engine, once it is active. A new table then has both before the
// manifest names it. A copy that cannot be written never fails the engine: the keeper tries it again.
type tableKeeper struct {
	e     *Engine
	fs    vfs.FS                                  // shows both copies as they are
	space func() (free, reserve int64, err error) // nil: no reserve
	log   *slog.Logger

	compactions *Compactions // of the process, which has only this drive if it keeps copies
	wantedBytes atomic.Int64 // see requestCopyRemoval

	active    atomic.Bool // it never becomes false again
	hasCopies atomic.Bool // copiesDir exists. An engine that makes no copies still uses and removes those of an earlier start
	lagging   atomic.Bool // the last attempt has left a table without two intact copies

	repairing chan struct{} // full during a repair or removal, so that a removed table does not return
	suspects  sync.Map      // paths of the tables that may have fewer than two intact copies
	wake      chan struct{}
	stop      func()
	stopping  chan struct{}
	running   chan struct{} // full while run is running
}

func newTableKeeper(e *Engine, o EngineOptions) *tableKeeper {
	k := &tableKeeper{
		e: e, fs: o.FS, space: o.Space, log: o.Logger, compactions: o.Compactions,
		repairing: make(chan struct{}, 1), wake: make(chan struct{}, 1), stopping: make(chan struct{}), running: make(chan struct{}, 1),
	}
	k.stop = sync.OnceFunc(func() { close(k.stopping) })
	_, err := o.FS.Stat(o.FS.PathJoin(o.Dir, copiesDir))
	k.hasCopies.Store(!errors.Is(err, os.ErrNotExist))
	return k
}

// activate has new tables copied. It creates copiesDir, and removes what an interrupted copy has left there.
func (k *tableKeeper) activate() error {
	dir := k.fs.PathJoin(k.e.dir, copiesDir)
	if err := mkdirSynced(k.fs, dir); err != nil {
		return err
	}
	names, err := k.fs.List(dir)
	if err != nil {
		return err
	}
	for _, name := range names {
		if !isTable(name) {
			_ = k.fs.Remove(k.fs.PathJoin(dir, name)) // it only takes space
		}
	}
	k.hasCopies.Store(true)
	k.active.Store(true)
	return nil
}

// start begins the background work of an active keeper, whose engine is open. It must be called at most once.
func (k *tableKeeper) start() {
	k.running <- struct{}{}
	go k.run()
}

// suspect has a table checked and repaired soon. It does not block.
func (k *tableKeeper) suspect(table string) {
	k.suspects.Store(table, true)
	k.wakeUp()
}

func (k *tableKeeper) wakeUp() {
	select {
	case k.wake <- struct{}{}:
	default:
	}
}

// run copies the tables that the store had before it kept copies, and then repairs suspects until the engine ends.
func (k *tableKeeper) run() {
	defer func() { <-k.running }()
	files, _ := k.e.Files() // it only fails with the engine
	for _, path := range files {
		if !isTable(path) {
			continue
		}
		if _, err := k.fs.Stat(copyOf(k.fs, path)); err != nil {
			k.suspects.Store(path, true)
		}
	}
	for {
		var retry <-chan time.Time
		k.yieldSpace()
		err := k.repairSuspects()
		if err != nil {
			retry = time.After(copyRetryPause)
		}
		if !k.lagging.Swap(err != nil) && err != nil && k.e.Err() == nil {
			k.log.Warn("cannot write second copy of metadata, retrying", "dir", k.e.dir, "err", err)
		}
		select {
		case <-k.wake:
		case <-retry:
		case <-k.stopping:
			return
		case <-k.e.failed:
			return
		}
	}
}

// requestCopyRemoval has the copies of some intact tables removed, because only compactions free the space of deleted rows.
// The tables get their copies again afterwards.
func (k *tableKeeper) requestCopyRemoval(bytes int64) {
	k.wantedBytes.Store(bytes)
	k.wakeUp()
}

// yieldSpace removes no more copies than were asked for, because uploads may take their space before they return.
func (k *tableKeeper) yieldSpace() {
	wanted := k.wantedBytes.Swap(0)
	if wanted == 0 {
		return
	}
	files, _ := k.e.Files() // it only fails with the engine
	for _, table := range files {
		if wanted > 0 && isTable(table) {
			wanted -= k.removeCopy(table)
		}
	}
}

// removeCopy returns the bytes that it has freed.
func (k *tableKeeper) removeCopy(table string) int64 {
	k.lock()
	defer k.unlock()
	duplicate := copyOf(k.fs, table)
	info, err := k.fs.Stat(duplicate)
	if err != nil || checkTable(k.fs, table) != nil || k.e.Err() != nil {
		return 0
	}
	k.suspects.Store(table, true)
	if k.fs.Remove(duplicate) != nil {
		return 0
	}
	return info.Size()
}

// repairSuspects returns an error if one of them must be tried again.
func (k *tableKeeper) repairSuspects() (last error) {
	for key := range k.suspects.Range {
		select {
		case <-k.stopping:
			return nil
		default:
		}
		table := key.(string)
		k.suspects.Delete(table)
		err := k.checkSpace(table)
		if err == nil {
			_, err = k.repair(table)
		}
		if err != nil {
			k.suspects.Store(table, true)
			last = err
		}
	}
	return last
}

// close waits until the keeper has left the engine's files alone.
func (k *tableKeeper) close() {
	k.stop()
	select {
	case k.running <- struct{}{}:
		<-k.running
	case <-k.e.failed:
	}
}

func (k *tableKeeper) lock()   { k.repairing <- struct{}{} }
func (k *tableKeeper) unlock() { <-k.repairing }

// copyNew copies a table that was just written and synced.
func (k *tableKeeper) copyNew(table string) {
	if !k.active.Load() {
		return
	}
	err := k.e.fs.outlast(func() error {
		if err := k.checkSpace(table); err != nil {
			return err
		}
		return k.replace(copyOf(k.fs, table), table)
	})
	if err != nil {
		k.suspect(table)
	}
}

// checkSpace returns errNoSpaceForCopy if a copy of table would leave less than three quarters of the drive's reserve.
// Clients need all of it to be free, so missing copies get freed space before uploads do, but after compactions.
func (k *tableKeeper) checkSpace(table string) error {
	info, err := k.fs.Stat(table)
	if err != nil {
		info, err = k.fs.Stat(copyOf(k.fs, table))
	}
	if err != nil {
		return nil // there is nothing to copy
	}
	if _, err := k.fs.Stat(copyOf(k.fs, table)); err != nil && k.compactions.lackSpace() { // repairs continue
		return errNoSpaceForCopy
	}
	if k.space == nil {
		return nil
	}
	free, reserve, err := k.space()
	if err == nil && free-info.Size() < reserve/4*3 {
		return errNoSpaceForCopy
	}
	return err
}

// repair reads both copies of a table from the disk, and replaces a damaged or missing one by the other. damage says
// why the table itself is not intact afterwards. err says why a repair must be tried again.
func (k *tableKeeper) repair(table string) (damage, err error) {
	k.lock()
	defer k.unlock()
	duplicate := copyOf(k.fs, table)
	damage = checkTable(k.fs, table)
	copyDamage := checkTable(k.fs, duplicate)
	bad, good, cause := duplicate, table, copyDamage
	if damage != nil {
		bad, good, cause = table, duplicate, damage
	}
	switch {
	case cause != nil && !vfsx.IsDamage(cause):
		return damage, cause
	case (damage == nil) == (copyDamage == nil):
		return damage, nil
	}
	err = k.checkSpace(table)
	if err == nil {
		err = k.replace(bad, good)
	}
	if err == nil {
		err = checkTable(k.fs, bad)
	}
	if err != nil {
		return damage, err
	}
	if damage != nil || !errors.Is(cause, os.ErrNotExist) {
		k.log.Warn("repaired damaged metadata table from its other copy", "file", bad, "err", cause)
	}
	return nil, nil
}

// replace durably replaces the file at path by a copy of source. A crash leaves the old or the whole new file.
func (k *tableKeeper) replace(path, source string) error {
	if err := k.e.Err(); err != nil {
		return err
	}
	partial := k.fs.PathJoin(k.e.dir, copiesDir, k.fs.PathBase(path)+partialSuffix)
	err := vfsx.ReplaceVia(k.fs, path, partial, func() error {
		if err := copyFile(k.fs, partial, source); err != nil {
			return err
		}
		return k.e.Err() // the directory of a failed engine may belong to a new store
	})
	if err != nil {
		return errs.Wrap(errs.DriveFailed, "raftlog.copyTable", path, err)
	}
	return nil
}

// copyFile creates the file at path with the contents of source, and syncs it.
func copyFile(fs vfs.FS, path, source string) error {
	from, err := fs.Open(source, vfs.SequentialReadsOption)
	if err != nil {
		return err
	}
	defer from.Close()
	info, err := from.Stat()
	if err != nil {
		return err
	}
	to, err := fs.Create(path, vfs.WriteCategoryUnspecified)
	if err != nil {
		return err
	}
	buffer := make([]byte, max(1, min(info.Size(), tableBufferBytes)))
	_, err = io.CopyBuffer(struct{ io.Writer }{to}, io.NewSectionReader(from, 0, info.Size()), buffer)
	if err == nil {
		err = to.Sync()
	}
	return errors.Join(err, to.Close())
}
