package drive

import (
	"path"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2"

	"cairn/test/testkit"
	"cairn/test/testkit/bubble"
	"cairn/test/testkit/memfs"
)

// A failed pebble.Open frees the caches without waiting for a compaction, which then ends the process.
func TestFailedOpenStartsNoCompaction(t *testing.T) {
	fs := newMem(t)
	testkit.Must(t, open(t, small(fs)).Close())
	db, err := pebble.Open(path.Join(testDir, indexName), &pebble.Options{FS: fs, DisableWAL: true, DisableAutomaticCompactions: true})
	testkit.Must(t, err)
	for range 8 {
		testkit.Must(t, db.Set([]byte{rowIdentity}, append([]byte{rowVersion}, testID[:]...), pebble.NoSync))
		testkit.Must(t, db.Flush())
	}
	testkit.Must(t, db.Close())
	var tablesOpened, tablesCreated atomic.Int64
	fs.SetHook(func(op memfs.Op, name string) error {
		if strings.HasSuffix(name, ".sst") && op == memfs.OpOpen {
			tablesOpened.Add(1)
		} else if strings.HasSuffix(name, ".sst") && op == memfs.OpCreate {
			tablesCreated.Add(1)
		}
		return nil
	})
	cure := fs.Inject(memfs.Fault{Ops: memfs.OpCreate, Path: ".dbtmp", Err: syscall.EIO}) // one of the last steps of Open
	if _, err := Open(small(fs)); err == nil {
		t.Fatal("want an error, or this test proves nothing")
	}
	time.Sleep(100 * time.Millisecond) // to show that nothing happens
	if n := tablesOpened.Load(); n > 0 {
		t.Fatalf("want no compaction, but %d tables were opened", n)
	}
	cure()
	open(t, small(fs))
	eventually(t, "the compaction begins", func() bool { return tablesCreated.Load() > 0 })
}

func TestIndexOfAFailedDriveOpensNothingAndPausesOnlyForTables(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		d := open(t, small(newMem(t)))
		d.Fail(syscall.EIO)
		fs := &indexFS{FS: d.fs, d: d}
		if _, err := fs.Open(path.Join(testDir, identityName)); err == nil {
			t.Error("want no file to be opened, because it may belong to a new index")
		}
		// Pebble holds a mutex while it creates a WAL, and none while it writes a table.
		for name, want := range map[string]time.Duration{"000100.log": 0, "000101.sst": pauseAfterError} {
			began := time.Now()
			if _, err := fs.Create(path.Join(testDir, indexName, name), ""); err == nil || time.Since(began) != want {
				t.Errorf("creating %s returns %v after %v, want an error after %v", name, err, time.Since(began), want)
			}
		}
	})
}

// It runs in real time, because Pebble stays blocked.
func TestFailedManifestLeavesPebblesMutexFree(t *testing.T) {
	fs := newMem(t)
	d := told(t, small(fs))
	testkit.Must(t, d.enter()) // as a read does; the index stays open meanwhile
	defer d.gate.Leave()
	fs.Inject(memfs.Fault{Ops: memfs.OpSync, Path: "MANIFEST-", Err: syscall.EIO})
	if d.flushIndex(ctx) || d.Failed() == nil {
		t.Fatal("want the drive to fail")
	}
	time.Sleep(100 * time.Millisecond) // to show that the flush does not take the mutex
	var free atomic.Bool
	go func() { free.Store(d.index.db.NewSnapshot() != nil) }() // closing it would wait for the manifest
	eventually(t, "Pebble's mutex is free", free.Load)
}

func TestBubbleEndsAfterADriveHasAbandonedItsIndex(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		fs := newMem(t)
		d := told(t, small(fs))
		fs.Inject(memfs.Fault{Ops: memfs.OpSync, Path: "MANIFEST-", Err: syscall.EIO})
		if d.flushIndex(t.Context()) || d.Failed() == nil {
			t.Fatal("want the drive to fail")
		}
	})
}
