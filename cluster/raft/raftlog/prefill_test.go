package raftlog

import (
	"bytes"
	"math/rand/v2"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/hashicorp/raft"

	"cairn/storage/base/errs"
	"cairn/storage/codec/seal"
	"cairn/storage/drive/vfsx"
	"cairn/test/testkit"
	"cairn/test/testkit/memfs"
	"cairn/test/testkit/seed"
	"cairn/test/testkit/tier"
)

// plainAndEncrypted runs a test on both kinds of drive.
func plainAndEncrypted(t *testing.T, test func(t *testing.T, over func(*memfs.Mem) vfs.FS)) {
	t.Run("plain", func(t *testing.T) { test(t, func(fs *memfs.Mem) vfs.FS { return fs }) })
	t.Run("encrypted", func(t *testing.T) {
		test(t, func(fs *memfs.Mem) vfs.FS {
			e, err := vfsx.NewEncrypted(fs, vfsx.EncryptedConfig{
				Dirs: []vfsx.EncryptedDir{{Path: "log", Files: []string{""}}}, Write: true, Seals: func() ([]seal.Key, error) { return []seal.Key{{1}}, nil },
			})
			if err != nil {
				t.Fatal(err)
			}
			return new(vfsx.Fence).Wrap(e)
		})
	})
}

func newestWALBytes(t *testing.T, fs *memfs.Mem) int64 {
	t.Helper()
	names, err := fs.List("log")
	if err != nil {
		t.Fatal(err)
	}
	id, err := fs.StatID("log/" + slices.Max(slices.DeleteFunc(names, func(n string) bool { return !strings.HasSuffix(n, ".log") })))
	if err != nil {
		t.Fatal(err)
	}
	return id.Bytes
}

func storeData(t *testing.T, v *View, index uint64, data []byte) {
	t.Helper()
	if err := v.StoreLog(&raft.Log{Index: index, Term: 1, Data: data}); err != nil {
		t.Fatal(err)
	}
}

func TestPrefilledWALRarelyGrows(t *testing.T) {
	const commits = 1500 // of 1 KiB, in several WALs
	plainAndEncrypted(t, func(t *testing.T, over func(*memfs.Mem) vfs.FS) {
		for _, c := range []struct {
			rotating, duplicate, filled bool
			free                        int64
		}{
			{rotating: true, filled: true, free: 2 << 30},
			{duplicate: true, filled: true, free: 2 << 30},
			{free: 2 << 30},
			{rotating: true, free: 1<<30 + prefillBytes},
		} {
			fs := memfs.New()
			space := func() (int64, int64, error) { return c.free, 1 << 30, nil }
			s := open(t, over(fs), Options{Rotating: c.rotating, Duplicate: c.duplicate, Space: space})
			v, sizes := view(t, s, "a"), []int64{}
			for i := range uint64(commits) {
				storeData(t, v, i+1, make([]byte, 1<<10))
				sizes = append(sizes, newestWALBytes(t, fs))
			}
			closeStore(t, s)
			if changes := len(slices.Compact(sizes)); (changes < commits/100) != c.filled {
				t.Errorf("%+v: %d of %d commits changed the size of the WAL", c, changes, commits)
			}
		}
	})
}

func TestRecycledWALIsFilledAgainOnlyOnAHardDisk(t *testing.T) {
	for _, ssd := range []bool{false, true} {
		mem, duplicate := memfs.New(), new(atomic.Bool)
		duplicate.Store(true)
		fs := prefillFS{FS: duplicateFS{mem, duplicate}, ssd: ssd, duplicate: duplicate}
		writes := 0
		mem.SetHook(func(op memfs.Op, _ string) error {
			if op == memfs.OpWrite {
				writes++
			}
			return nil
		})
		for _, recycled := range []bool{false, true} {
			f, err := fs.OpenReadWrite("000001.log", vfs.WriteCategoryUnspecified)
			testkit.Must(t, err)
			_, err = f.Write(make([]byte, 1<<10))
			testkit.Must(t, err)
			writes = 0
			testkit.Must(t, f.SyncData())
			testkit.Must(t, f.Close())
			if filled, want := writes > 0, !ssd || !recycled; filled != want {
				t.Errorf("with ssd %v and recycled %v, filled is %v", ssd, recycled, filled)
			}
		}
	}
}

// A lack of space or memory for the filler does not fail the store. An error of the drive does.
func TestPrefillErrorsFailTheStoreOnlyForDriveFaults(t *testing.T) {
	plainAndEncrypted(t, func(t *testing.T, over func(*memfs.Mem) vfs.FS) {
		for _, cause := range []error{syscall.ENOSPC, syscall.ENOMEM, vfsx.ErrUnsupported, syscall.EIO} {
			fs := memfs.New()
			s := open(t, over(fs), Options{Rotating: true})
			v := view(t, s, "a")
			fs.Inject(memfs.Fault{Ops: memfs.OpWrite, Path: ".log", After: 2, Times: 1, Err: cause})
			if cause == syscall.EIO {
				if err := v.StoreLog(entry(1, 1)); !errs.Is(err, errs.DriveFailed) {
					t.Errorf("got %v, want a failed drive", err)
				}
				continue
			}
			for i := range uint64(20) {
				storeData(t, v, i+1, make([]byte, 1<<10))
			}
			after := open(t, over(fs.CrashClone(1)), Options{})
			if last, err := view(t, after, "a").LastIndex(); last != 20 || err != nil {
				t.Errorf("after %v, the log ends at %d: %v", cause, last, err)
			}
			closeStore(t, after)
			closeStore(t, s)
		}
	})
}

// TestPowerCutsWithPrefillLoseNoCommit cuts the power while a store starts, fills, changes and recycles its WALs, and
// closes. The next round recovers from one of these cuts. The store that checks them does not prefill, like earlier
// releases.
func TestPowerCutsWithPrefillLoseNoCommit(t *testing.T) {
	tier.Integration(t)
	type cut struct {
		fs           *memfs.Mem
		acknowledged uint64
	}
	data := func(index uint64) []byte { return bytes.Repeat([]byte{byte(index)}, int(index*7919%40000)) }
	plainAndEncrypted(t, func(t *testing.T, over func(*memfs.Mem) vfs.FS) {
		rng := rand.New(rand.NewPCG(seed.Of(t), 2))
		from := cut{fs: memfs.New()}
		closeStore(t, open(t, over(from.fs), Options{}))
		for _, commits := range []uint64{1, 1, 20, 1} {
			var (
				mu           sync.Mutex
				cuts         []cut
				acknowledged atomic.Uint64
			)
			fs := from.fs
			acknowledged.Store(from.acknowledged)
			fs.SetHook(func(op memfs.Op, _ string) error {
				mu.Lock()
				defer mu.Unlock()
				// A cut before a sync covers the writes since the previous one, because it keeps any subset of them.
				if op&memfs.OpMutate != 0 && (op != memfs.OpWrite || rng.IntN(32) == 0) {
					n := acknowledged.Load()
					cuts = append(cuts, cut{fs.CrashClone(rng.Uint64()), n})
				}
				return nil
			})
			s := open(t, over(fs), Options{Rotating: true, MemTableBytes: 128 << 10})
			v := view(t, s, "a")
			last, err := v.LastIndex()
			if err != nil {
				t.Fatal(err)
			}
			for i := last + 1; i <= last+commits; i++ {
				storeData(t, v, i, data(i))
				acknowledged.Store(i)
			}
			closeStore(t, s)
			// The last cut before the last acknowledgment leaves filler, and often a torn record.
			from = cuts[slices.IndexFunc(cuts, func(c cut) bool { return c.acknowledged == last+commits })-1]
			from.fs = from.fs.KillClone()
			for n, c := range cuts {
				s := open(t, over(c.fs), Options{})
				v := view(t, s, "a")
				for i := uint64(1); i <= c.acknowledged; i++ {
					var l raft.Log
					if err := v.GetLog(i, &l); err != nil || !bytes.Equal(l.Data, data(i)) {
						t.Fatalf("cut %d has lost entry %d of %d: %v", n, i, c.acknowledged, err)
					}
				}
				closeStore(t, s)
			}
		}
	})
}
