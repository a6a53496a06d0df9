package raftlog

import (
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2"
	"github.com/cockroachdb/pebble/v2/vfs"

	"cairn/test/testkit/memfs"
	"cairn/test/testkit/tier"
)

// TestPowerCutsAtStart simulates a power failure at every operation of an engine's start, which changes to a new
// manifest and a new log. At the next start, all data that was synced before must exist.
func TestPowerCutsAtStart(t *testing.T) {
	tier.CI(t)
	open := func(fs *memfs.Mem) (*Engine, error) { return OpenEngine(EngineOptions{FS: fs, Dir: "log"}) }
	fs := memfs.New()
	for start := range byte(3) {
		var mu sync.Mutex // Pebble removes old files in a separate goroutine, also after the start
		var cuts []*memfs.Mem
		if start > 0 {
			seed := uint64(start) << 32
			fs.SetHook(func(memfs.Op, string) error {
				mu.Lock()
				defer mu.Unlock()
				for range 8 {
					seed++
					cuts = append(cuts, fs.CrashClone(seed))
				}
				return nil
			})
		}
		e, err := open(fs)
		if err != nil {
			t.Fatal(err)
		}
		fs.SetHook(nil)
		mu.Lock()
		taken := cuts
		mu.Unlock()
		if err := e.DB().Set([]byte{start}, []byte("value"), pebble.Sync); err != nil {
			t.Fatal(err)
		}
		if err := e.Close(); err != nil {
			t.Fatal(err)
		}
		for i, cut := range taken {
			e, err := open(cut)
			if err != nil {
				t.Fatalf("start %d, cut %d: %v", start, i, err)
			}
			for key := range start {
				if _, c, err := e.DB().Get([]byte{key}); err != nil {
					t.Errorf("start %d, cut %d: key %d: %v", start, i, key, err)
				} else {
					_ = c.Close()
				}
			}
			if err := e.Close(); err != nil {
				t.Error(err)
			}
		}
		t.Logf("start %d: %d cuts", start, len(taken))
	}
}

// noPreallocation is a file system whose new files reject fallocate, as old ZFS and NFS do.
type noPreallocation struct {
	*memfs.Mem
	calls *atomic.Int64
}

func (fs noPreallocation) Create(name string, c vfs.DiskWriteCategory) (vfs.File, error) {
	f, err := fs.Mem.Create(name, c)
	return noPreallocationFile{f, fs.calls}, err
}

type noPreallocationFile struct {
	vfs.File
	calls *atomic.Int64
}

// Fd is not zero, because Pebble preallocates only real files.
func (noPreallocationFile) Fd() uintptr { return 1 << 20 }

func (f noPreallocationFile) Preallocate(int64, int64) error {
	f.calls.Add(1)
	return syscall.EOPNOTSUPP
}

func TestEngineWorksWithoutPreallocation(t *testing.T) {
	fs := noPreallocation{memfs.New(), new(atomic.Int64)}
	e, err := OpenEngine(EngineOptions{FS: fs, Dir: "log"})
	if err != nil {
		t.Fatal(err)
	}
	for range 2 { // Pebble preallocates before the second write
		if err := e.Do("test", func(db *pebble.DB) error { return db.Set([]byte("key"), []byte("value"), pebble.Sync) }); err != nil {
			t.Fatalf("want the write to succeed, got %v", err)
		}
	}
	if fs.calls.Load() == 0 {
		t.Error("want Pebble to try preallocation, or this test proves nothing")
	}
	if err := e.Close(); err != nil {
		t.Error(err)
	}
}

// The caller may replace a store that does not open. A second report would make it give up the replacement.
func TestFailedOpenIsReportedOnlyByItsError(t *testing.T) {
	t.Parallel()
	fs := memfs.New()
	fs.SetHook(func(op memfs.Op, path string) error {
		if op == memfs.OpSync && strings.Contains(path, "MANIFEST") {
			return syscall.EIO // fatal for Pebble
		}
		return nil
	})
	reported := make(chan error, 1)
	if _, err := OpenEngine(EngineOptions{FS: fs, Dir: "log", OnFail: func(err error) { reported <- err }}); err == nil {
		t.Fatal("the store opened, want an error")
	}
	select {
	case err := <-reported:
		t.Errorf("OnFail got %v, want no call", err)
	case <-time.After(100 * time.Millisecond):
	}
}
