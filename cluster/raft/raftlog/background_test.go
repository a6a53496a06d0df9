package raftlog

import (
	"io"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2"

	"cairn/test/testkit/memfs"
	"cairn/test/testkit/wait"
)

// These tests run in real time, because the goroutines of a failed engine stay blocked.

func mustOpenEngine(t *testing.T, o EngineOptions) *Engine {
	t.Helper()
	e, err := OpenEngine(o)
	if err != nil {
		t.Fatal(err)
	}
	return e
}

// flushDeletion writes a table with a range deletion, which makes Pebble read it for its statistics.
func flushDeletion(e *Engine, from, to string) error {
	return e.Do("test", func(db *pebble.DB) error {
		if err := db.DeleteRange([]byte(from), []byte(to), pebble.NoSync); err != nil {
			return err
		}
		return db.Flush()
	})
}

// needingCompaction returns a file system with a state store that is due for a compaction.
func needingCompaction(t *testing.T) *memfs.Mem {
	fs, busy := memfs.New(), NewCompactions(1)
	busy.mu.running = 1
	e := mustOpenEngine(t, EngineOptions{FS: fs, Dir: "store", DisableWAL: true, Compactions: busy})
	for range 10 {
		if err := e.DB().Set([]byte("key"), nil, pebble.NoSync); err != nil {
			t.Fatal(err)
		}
		if err := e.DB().Flush(); err != nil {
			t.Fatal(err)
		}
	}
	if err := e.Close(); err != nil {
		t.Fatal(err)
	}
	return fs
}

// A failed pebble.Open frees the caches without waiting for its goroutines, which then end the process.
func TestFailedOpenLeavesNoBackgroundWork(t *testing.T) {
	cache, files := pebble.NewCache(8<<20), pebble.NewFileCache(1, 100)
	defer cache.Unref()
	defer files.Unref()
	crashed := memfs.New()
	e := mustOpenEngine(t, EngineOptions{FS: crashed, Dir: "store"})
	defer e.Close()
	if err := e.DB().DeleteRange([]byte("a"), []byte("b"), pebble.Sync); err != nil {
		t.Fatal(err)
	}
	for name, c := range map[string]struct {
		fs   *memfs.Mem
		open func(*memfs.Mem) (io.Closer, error)
	}{
		"statistics": {crashed, func(fs *memfs.Mem) (io.Closer, error) {
			return Open(Options{FS: fs, Dir: "store", Cache: cache, FileCache: files})
		}},
		"compaction": {needingCompaction(t), func(fs *memfs.Mem) (io.Closer, error) {
			return OpenEngine(EngineOptions{FS: fs, Dir: "store", DisableWAL: true, Cache: cache, FileCache: files})
		}},
	} {
		t.Run(name, func(t *testing.T) {
			fs := c.fs.KillClone()
			var tablesOpened atomic.Int64
			var cured atomic.Bool
			fs.SetHook(func(op memfs.Op, path string) error {
				if op == memfs.OpOpen && isTable(path) {
					tablesOpened.Add(1)
				}
				if op == memfs.OpRename && strings.Contains(path, "OPTIONS-") && !cured.Load() {
					return syscall.EIO // one of the last steps of Open
				}
				return nil
			})
			if _, err := c.open(fs); err == nil {
				t.Fatal("want an error, or this test proves nothing")
			}
			time.Sleep(100 * time.Millisecond) // to show that nothing happens
			if n := tablesOpened.Load(); n > 0 {
				t.Fatalf("want no background work, but it has opened %d tables", n)
			}
			cured.Store(true)
			store, err := c.open(fs)
			if err != nil {
				t.Fatal(err)
			}
			defer store.Close()
			wait.Until(t, time.Minute, "the background work begins", func() bool { return tablesOpened.Load() > 0 })
		})
	}
}

func TestOnlyALogThatWasNotClosedNeedsAReplay(t *testing.T) {
	fs := memfs.New()
	want := func(when string, fs *memfs.Mem, replay bool) {
		t.Helper()
		if got, err := needsFlushWAL(fs, "store"); got != replay || err != nil {
			t.Errorf("%s, needsFlushWAL returns %t, %v, want %t", when, got, err, replay)
		}
	}
	want("for a new store", fs, false)
	for range 2 {
		e := mustOpenEngine(t, EngineOptions{FS: fs, Dir: "store"})
		for range 3 { // later WALs reuse the files of earlier ones
			if err := e.DB().Flush(); err != nil {
				t.Fatal(err)
			}
			if err := e.DB().Set([]byte("key"), nil, pebble.Sync); err != nil {
				t.Fatal(err)
			}
			want("after a kill", fs.KillClone(), true)
		}
		if err := e.Close(); err != nil {
			t.Fatal(err)
		}
		want("after Close", fs, false)
	}
}

// A failed engine is never closed, so Pebble continues with its statistics. If it reads the table of a new store under
// the name of its own, it panics about the bounds of a range deletion.
func TestFailedEngineDoesNotReadTheTablesOfItsSuccessor(t *testing.T) {
	fs := memfs.New()
	options := EngineOptions{FS: fs, Dir: "store", DisableWAL: true}
	old := mustOpenEngine(t, options)
	reached, replaced := make(chan struct{}), make(chan struct{})
	var once sync.Once
	var table string
	fs.SetHook(func(op memfs.Op, path string) error {
		if op == memfs.OpOpen && isTable(path) {
			once.Do(func() { table = path; fs.SetHook(nil); close(reached); <-replaced })
		}
		return nil
	})
	if err := flushDeletion(old, "a", "b"); err != nil {
		t.Fatal(err)
	}
	<-reached
	old.Fail(syscall.EIO)
	if err := fs.Rename("store", "aside"); err != nil {
		t.Fatal(err)
	}
	successor := mustOpenEngine(t, options)
	defer successor.Close()
	if err := flushDeletion(successor, "x", "y"); err != nil {
		t.Fatal(err)
	}
	if _, err := fs.Stat(table); err != nil {
		t.Fatalf("want both stores to use the same name, or this test proves nothing: %v", err)
	}
	close(replaced)
	time.Sleep(100 * time.Millisecond) // to show that nothing happens
	if _, err := old.fs.Open(table); err == nil {
		t.Error("want the failed engine to open no file")
	}
}

// Pebble reports a failed compaction while it holds its mutex. A pause there would block every other call.
func TestFailedCompactionDoesNotPauseUnderTheMutex(t *testing.T) {
	fs, busy := needingCompaction(t), NewCompactions(1)
	busy.mu.running = 1
	e := mustOpenEngine(t, EngineOptions{FS: fs, Dir: "store", DisableWAL: true, Compactions: busy})
	wait.Until(t, time.Minute, "the statistics are loaded", func() bool { return e.DB().Metrics().Table.InitialStatsCollectionComplete })
	fs.Inject(memfs.Fault{Ops: memfs.OpRead, Path: ".sst", Err: syscall.EIO})
	busy.mu.Lock()
	busy.mu.running = 0
	busy.grantLocked()
	busy.mu.Unlock()
	<-e.Failed()
	began := time.Now()
	wait.Until(t, time.Minute, "the compaction ends", func() bool { return e.DB().Metrics().Compact.NumInProgress == 0 })
	if waited := time.Since(began); waited >= retryPause {
		t.Errorf("want no pause, but Pebble held its mutex for %v", waited)
	}
}
