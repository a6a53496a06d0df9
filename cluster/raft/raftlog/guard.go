package raftlog

import (
	"errors"
	"io"
	"log/slog"
	"os"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"

	"cairn/storage/drive/vfsx"
)

// guardFS is the file system that an Engine's Pebble uses. While Pebble is opening, guardFS returns errors to it. Once
// armed, it never reports a failed change: it marks the engine as failed and blocks the caller forever. It also blocks
// every later change before it reaches the drive. A failed read marks the engine as failed, too, but returns.
//
// Running out of file descriptors or memory is a problem of the process, not of the drive. guardFS retries reads and
// changes until they no longer fail for this reason, because neither Pebble nor raft could handle the error. It never
// retries a sync, because there is no way to know what a failed sync has lost.
type guardFS struct {
	vfs.FS
	e     *Engine
	log   *slog.Logger
	until time.Time // until then, operations are retried while the store is being opened
	armed atomic.Bool

	appending   appendFiles
	damagedWALs sync.Map // by path, until Pebble wants to recycle them

	mu struct {
		sync.Mutex
		locks []io.Closer
		gone  bool
	}
}

// openPatience is how long a store that is being opened waits for file descriptors or memory. Then the caller must open
// it again.
const openPatience = 5 * time.Second

func newGuardFS(fs vfs.FS, e *Engine, log *slog.Logger) *guardFS {
	return &guardFS{FS: fs, e: e, log: log, until: time.Now().Add(openPatience), appending: appendFiles{synced: map[string]prefixSum{}}}
}

// outlast runs fn, which must be repeatable, until it no longer fails for lack of file descriptors or memory.
func (g *guardFS) outlast(fn func() error) error {
	return vfsx.Outlast(g.FS, g.log, func() bool {
		return g.e.Err() != nil || !g.armed.Load() && time.Now().After(g.until)
	}, fn)
}

// change runs a change that may be repeated.
func (g *guardFS) change(fn func() error) error {
	g.enter()
	return g.leave(g.outlast(fn))
}

// enter blocks the caller forever if the engine has failed: nothing may change the drive any more.
func (g *guardFS) enter() {
	if g.e.Err() != nil {
		select {}
	}
}

// leave returns the result of a change. Once guardFS is armed, a failed change marks the engine as failed instead, and
// leave blocks forever.
func (g *guardFS) leave(err error) error {
	if err == nil {
		if g.e.Err() != nil {
			// It failed in the meantime, perhaps because of this very change: Pebble must not rely on it.
			select {}
		}
		return nil
	}
	if !g.armed.Load() {
		return err
	}
	g.e.Fail(err)
	select {}
}

// read returns the result of a read. An error of the drive marks the engine as failed.
func (g *guardFS) read(err error) error {
	if err != nil && g.armed.Load() && !errors.Is(err, io.EOF) && !errors.Is(err, os.ErrNotExist) {
		g.e.Fail(err)
	}
	return err
}

// releaseLocks releases the lock file, so that the directory can be opened again.
func (g *guardFS) releaseLocks() {
	g.mu.Lock()
	defer g.mu.Unlock()
	g.mu.gone = true
	for _, l := range g.mu.locks {
		_ = l.Close()
	}
	g.mu.locks = nil
}

// guardLock is a lock that is released once, by Pebble or by releaseLocks.
type guardLock struct {
	once sync.Once
	c    io.Closer
	err  error
}

func (l *guardLock) Close() error {
	l.once.Do(func() { l.err = l.c.Close() })
	return l.err
}

func (g *guardFS) Lock(name string) (io.Closer, error) {
	g.enter()
	c, err := g.FS.Lock(name)
	if err != nil {
		return nil, err
	}
	l := &guardLock{c: c}
	g.mu.Lock()
	defer g.mu.Unlock()
	g.mu.locks = append(g.mu.locks, l)
	return l, nil
}

// open opens a file with fn. run is change or look.
func (g *guardFS) open(run func(func() error) error, fn func() (vfs.File, error)) (vfs.File, error) {
	var f vfs.File
	err := run(func() (err error) {
		f, err = fn()
		return err
	})
	if err != nil {
		return nil, err
	}
	return &guardFile{File: f, g: g}, nil
}

func (g *guardFS) look(fn func() error) error { return g.read(g.outlast(fn)) }

// Create makes the file that a marker will name durable before it creates the marker. Pebble syncs a new manifest, but
// not its name. A power failure that keeps the marker's name and loses the manifest's would leave a store that cannot
// be opened.
func (g *guardFS) Create(name string, c vfs.DiskWriteCategory) (vfs.File, error) {
	if err := g.syncForMarker(name); err != nil {
		return nil, err
	}
	f, err := g.create(name, c)
	mirrorPath, isManifest := mirrorOf(g, name)
	switch {
	case err != nil:
		return nil, err
	case isTable(name):
		w := newTableWriter(f, g.e)
		if g.isOwn(name) {
			w.finished = func() { g.e.keeper.copyNew(name) }
		}
		if c == compactionWrites {
			return compactionOutput{w, g.e}, nil
		}
		return w, nil
	case !g.isOwn(name):
	case strings.HasSuffix(name, ".log"):
		return g.appending.track(name, f), nil
	case isManifest:
		mirror, err := g.create(mirrorPath, c)
		if err != nil {
			return nil, errors.Join(err, f.Close())
		}
		return &mirroredManifest{File: g.appending.track(name, f), mirror: g.appending.track(mirrorPath, mirror)}, nil
	}
	return f, nil
}

// isOwn reports whether a file belongs to the store, and not to a checkpoint.
func (g *guardFS) isOwn(name string) bool { return name == g.PathJoin(g.e.dir, g.PathBase(name)) }

func (g *guardFS) create(name string, c vfs.DiskWriteCategory) (vfs.File, error) {
	return g.open(g.change, func() (vfs.File, error) { return g.FS.Create(name, c) })
}

// errAbandoned is the result of opening a file after the engine has failed.
var errAbandoned = errors.New("the store has failed")

// Open fails once the engine has failed, because the name may then belong to a new store in the same directory. Pebble
// would take that store's table for its own, and panic. The check comes last, because the call may take long.
func (g *guardFS) Open(name string, opts ...vfs.OpenOption) (vfs.File, error) {
	if !g.armed.Load() && strings.HasPrefix(g.PathBase(name), "OPTIONS-") {
		// Pebble only compares options that cairn never changes, so damage of this file must not cost a replica.
		return vfs.NewMemFile(nil), nil
	}
	f, err := g.open(g.look, func() (vfs.File, error) { return g.FS.Open(name, opts...) })
	if err == nil && g.e.Err() != nil {
		_ = f.Close() // nothing was written
		return nil, errAbandoned
	}
	return f, err
}

func (g *guardFS) OpenReadWrite(name string, c vfs.DiskWriteCategory, opts ...vfs.OpenOption) (vfs.File, error) {
	return g.open(g.change, func() (vfs.File, error) { return g.FS.OpenReadWrite(name, c, opts...) })
}

func (g *guardFS) OpenDir(name string) (vfs.File, error) {
	f, err := g.open(g.look, func() (vfs.File, error) { return g.FS.OpenDir(name) })
	if err != nil {
		return nil, err
	}
	return guardDir{f, g}, nil
}

// guardDir is an open directory of a guardFS.
type guardDir struct {
	vfs.File
	g *guardFS
}

// Sync never returns an error, even while Pebble is opening: Pebble panics if it cannot sync after moving a marker.
func (d guardDir) Sync() error {
	if err := d.File.Sync(); err != nil {
		d.g.e.Fail(err)
		select {}
	}
	return nil
}

// ReuseForWrite consists of two changes, so that the second one can be repeated alone.
func (g *guardFS) ReuseForWrite(old, name string, c vfs.DiskWriteCategory) (vfs.File, error) {
	if _, damaged := g.damagedWALs.LoadAndDelete(old); damaged {
		return g.Create(name, c) // the old file keeps its bad blocks until the next start
	}
	if err := g.Rename(old, name); err != nil {
		return nil, err
	}
	f, err := g.OpenReadWrite(name, c)
	if err != nil {
		return nil, err
	}
	return g.appending.track(name, f), nil
}

func (g *guardFS) List(dir string) (names []string, err error) {
	err = g.outlast(func() error {
		names, err = g.FS.List(dir)
		return err
	})
	return names, err
}

// Remove and RemoveAll return their errors, because a file that could not be removed does no harm.
//
// Pebble replaces a marker (which names the current manifest) by creating the new file, removing the old one and then
// syncing the directory. A file system may persist the removal and lose the new file. A power failure in between would
// then leave no marker, and the store would open as an empty one. So Remove first makes the new file durable.
func (g *guardFS) Remove(name string) error {
	if err := g.syncForMarker(name); err != nil {
		return err
	}
	if isNeededMirror(g.FS, name) {
		return nil
	}
	err := g.remove(name)
	if mirrorPath, isManifest := mirrorOf(g, name); isManifest {
		_ = g.Remove(mirrorPath) // otherwise the next start does it
	}
	return err
}

func (g *guardFS) remove(name string) error {
	if g.e.keeper.active.Load() && isTable(name) {
		defer g.e.keeper.wakeUp() // a copy may wait for this space
		g.e.keeper.lock()
		defer g.e.keeper.unlock()
	}
	g.enter()
	return g.outlast(func() error { return g.FS.Remove(name) })
}

// syncForMarker syncs the directory before its marker changes.
func (g *guardFS) syncForMarker(name string) error {
	if !isMarker(g.PathBase(name)) {
		return nil
	}
	return g.change(func() error { return vfsx.SyncDir(g.FS, g.PathDir(name)) })
}

func isMarker(base string) bool { return strings.HasPrefix(base, "marker.") }

func (g *guardFS) RemoveAll(name string) error {
	g.enter()
	return g.outlast(func() error { return g.FS.RemoveAll(name) })
}

// Link does not fail the engine, because some file systems have no hard links. Pebble then copies the file, unless it
// recognizes the error.
func (g *guardFS) Link(old, name string) error {
	g.enter()
	if err := g.FS.Link(old, name); err != nil {
		return errors.New(err.Error())
	}
	return g.leave(nil)
}

func (g *guardFS) Rename(old, name string) error {
	return g.change(func() error { return g.FS.Rename(old, name) })
}

func (g *guardFS) MkdirAll(dir string, perm os.FileMode) error {
	return g.change(func() error { return g.FS.MkdirAll(dir, perm) })
}

func (g *guardFS) Unwrap() vfs.FS { return g.FS }

// guardFile is an open file of a guardFS.
type guardFile struct {
	vfs.File
	g *guardFS
}

func (f *guardFile) Read(p []byte) (n int, err error) {
	err = f.g.look(func() error { n, err = f.File.Read(p); return err })
	return n, err
}

func (f *guardFile) ReadAt(p []byte, off int64) (n int, err error) {
	err = f.g.look(func() error { n, err = f.File.ReadAt(p, off); return err })
	return n, err
}

// Write continues after the bytes that were written before memory ran out.
func (f *guardFile) Write(p []byte) (n int, err error) {
	err = f.g.change(func() error {
		m, err := f.File.Write(p[n:])
		n += m
		return err
	})
	return n, err
}

func (f *guardFile) WriteAt(p []byte, off int64) (n int, err error) {
	err = f.g.change(func() error { n, err = f.File.WriteAt(p, off); return err })
	return n, err
}

// Preallocate returns its error, which Pebble ignores. Some file systems cannot preallocate, and a drive that is full
// or broken also fails the write that follows.
func (f *guardFile) Preallocate(off, n int64) error {
	f.g.enter()
	return f.File.Preallocate(off, n)
}

func (f *guardFile) Sync() error {
	f.g.enter()
	return f.g.leave(f.File.Sync())
}

func (f *guardFile) SyncTo(n int64) (bool, error) {
	f.g.enter()
	full, err := f.File.SyncTo(n)
	return full, f.g.leave(err)
}

func (f *guardFile) SyncData() error {
	f.g.enter()
	return f.g.leave(f.File.SyncData())
}
