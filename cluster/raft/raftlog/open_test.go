package raftlog

import (
	"encoding/binary"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2"
	"github.com/cockroachdb/pebble/v2/vfs"

	"cairn/storage/base/errs"
	"cairn/storage/drive/vfsx"
	"cairn/test/testkit"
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

// The process that has created the directory may have been killed before it synced its name. So each start must do that.
func TestEachStartSyncsTheNameOfItsDirectoryOnce(t *testing.T) {
	fs := memfs.New()
	var syncs atomic.Int64
	fs.SetHook(func(op memfs.Op, path string) error {
		if op == memfs.OpSyncDir && fs.PathBase(path) == "drive" {
			syncs.Add(1)
		}
		return nil
	})
	for range 2 {
		e, err := OpenEngine(EngineOptions{FS: fs, Dir: "drive/log"})
		testkit.Must(t, err)
		if n := syncs.Swap(0); n != 1 {
			t.Errorf("the start has synced the parent directory %d times, want once", n)
		}
		testkit.Must(t, e.Close())
	}
}

// walsOf returns the paths of the WALs of the store that open has created, oldest first.
func walsOf(t *testing.T, fs vfs.FS) (paths []string) {
	names, err := fs.List("log")
	testkit.Must(t, err)
	for _, name := range slices.Sorted(slices.Values(names)) {
		if _, ok := walNumber(name); ok {
			paths = append(paths, fs.PathJoin("log", name))
		}
	}
	return paths
}

func TestStartAfterCloseReadsNoOldWAL(t *testing.T) {
	fs := memfs.New()
	s := open(t, fs, Options{Duplicate: true})
	store(t, view(t, s, "a"), 1, 10, 1)
	closeStore(t, s)
	wals := walsOf(t, fs)
	if len(wals) < 2 {
		t.Fatalf("Close has left %v, so this test proves nothing", wals)
	}
	fs.SetHook(func(op memfs.Op, path string) error {
		if op == memfs.OpRead && slices.Contains(wals[:len(wals)-1], path) {
			t.Errorf("the start reads %s, whose records are in tables", path)
		}
		return nil
	})
	s = open(t, fs, Options{Duplicate: true})
	defer closeStore(t, s)
	if last, err := view(t, s, "a").LastIndex(); last != 10 || err != nil {
		t.Errorf("the log ends at %d, %v, want 10", last, err)
	}
}

// A crash between two flushes can leave a newest WAL that looks like that of Close.
func TestDamageOfAnUnflushedWALIsFoundBehindAnEmptyOne(t *testing.T) {
	fs := memfs.New()
	s := open(t, fs, Options{})
	defer closeStore(t, s)
	v := view(t, s, "a")
	store(t, v, 1, 10, 1)
	store(t, v, 11, 20, 1)
	crashed := fs.KillClone()
	testkit.Must(t, crashed.XorByte(walsOf(t, crashed)[0], 30, 0x40))
	end := binary.LittleEndian.AppendUint32([]byte{6: walFull}, 100)
	testkit.Must(t, vfsx.ReplaceFile(crashed, "log/000099.log", end))
	if _, err := Open(Options{FS: crashed, Dir: "log"}); !errs.Is(err, errs.Corrupt) {
		t.Errorf("got %v, want Corrupt", err)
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
