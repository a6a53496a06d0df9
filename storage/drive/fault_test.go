package drive

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"math/rand/v2"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"cairn/storage"
	"cairn/storage/base/errs"
	"cairn/storage/drive/extent"
	"cairn/storage/drive/vfsx"
	"cairn/test/testkit"
	"cairn/test/testkit/bubble"
	"cairn/test/testkit/memfs"
	"cairn/test/testkit/seed"
	"cairn/test/testkit/tier"
)

// liveFrames returns all live frames in the extents of d.
func liveFrames(t *testing.T, d *Drive) (fs []FrameInfo) {
	t.Helper()
	testkit.Must(t, d.Scan(ctx, func(f FrameInfo) error {
		if f.Err != nil {
			t.Fatalf("%+v", f)
		}
		fs = append(fs, f)
		return nil
	}))
	return fs
}

// TestAnyFlippedByte flips bytes in all parts of a frame. A read must return Corrupt or the correct data, Scan must
// report the damage, and another append of the shard must repair it.
func TestAnyFlippedByte(t *testing.T) {
	tier.CI(t)
	seed := seed.Of(t)
	rng := rand.New(rand.NewPCG(seed, 0))
	m := newMem(t)
	d := told(t, small(m))
	id, n := shardID(1, 1, 0), 140_000
	testkit.Must(t, put(d, id, n))
	testkit.Must(t, put(d, shardID(1, 2, 0), 10))
	for range 60 {
		var f FrameInfo
		for _, f = range liveFrames(t, d) {
			if f.Header.ID == id {
				break
			}
		}
		headerBytes := f.Bytes - int64(extent.Padded(f.Payload))
		at := rng.Int64N(headerBytes + int64(f.Payload))
		if rng.IntN(2) == 0 {
			at = rng.Int64N(headerBytes)
		}
		testkit.Must(t, m.XorByte(d.extentPath(f.Extent), f.Off+at, byte(1+rng.IntN(255))))
		inPayload := int(at - headerBytes)
		for block := 0; block*storage.BlockBytes < n; block++ {
			off := block * storage.BlockBytes
			p, err := read(d, id, off+1, min(n-off, storage.BlockBytes)-1)
			switch hit := inPayload >= 0 && inPayload/storage.BlockBytes == block; {
			case hit:
				wantKind(t, err, errs.Corrupt)
				if !strings.Contains(err.Error(), extent.Name(f.Extent)) {
					t.Fatalf("%v does not name the extent", err)
				}
			case err != nil || string(p) != string(payload(id, n)[off+1:off+1+len(p)]):
				t.Fatalf("block %d: %v", block, err)
			}
		}
		seen := false
		testkit.Must(t, d.Scan(ctx, func(g FrameInfo) error {
			seen = seen || g.Err != nil && g.Extent == f.Extent && g.Off <= f.Off+at && f.Off+at < g.Off+g.Bytes
			return nil
		}))
		if !seen {
			t.Fatalf("Scan did not report byte %d of a frame", at)
		}
		testkit.Must(t, put(d, id, n))
		holds(t, d, id, n)
		testkit.Must(t, put(d, id, n)) // now the shard exists again
		if d.Stats().BadShards != 0 {
			t.Fatal("a healed shard is remembered as bad")
		}
	}
	// A rebuilt index must use the repaired frame, not one of the earlier ones.
	testkit.Must(t, d.Close())
	testkit.Must(t, m.RemoveAll(testDir+"/index"))
	d = told(t, small(m))
	holds(t, d, id, n)
	holds(t, d, shardID(1, 2, 0), 10)
}

// TestRottenReadHeals checks that a block that the disk cannot read is Corrupt, does not fail the drive, and is
// replaced.
func TestRottenReadHeals(t *testing.T) {
	m := newMem(t)
	d := told(t, small(m))
	id := shardID(1, 1, 0)
	testkit.Must(t, put(d, id, 5000))
	stop := m.Inject(memfs.Fault{Ops: memfs.OpRead, Path: "/extents/", Err: syscall.EIO})
	_, err := read(d, id, 0, 5000)
	wantKind(t, err, errs.Corrupt)
	stop()
	testkit.Must(t, d.Failed())
	before := d.Stats().Batches
	testkit.Must(t, put(d, id, 5000)) // replaced, although it is readable again
	if d.Stats().Batches == before {
		t.Fatal("not written again")
	}
	holds(t, d, id, 5000)
}

// TestNotReadableNow checks that an error that does not concern the shard does not count as damage: nothing is repaired
// or replaced, and no scan reports it.
func TestNotReadableNow(t *testing.T) {
	for _, c := range []struct {
		fault memfs.Fault
		want  errs.Kind
	}{
		{memfs.Fault{Ops: memfs.OpOpen, Err: syscall.EMFILE}, errs.Busy},
		{memfs.Fault{Ops: memfs.OpOpen, Err: syscall.ENFILE}, errs.Busy},
		{memfs.Fault{Ops: memfs.OpOpen, Err: syscall.EACCES}, errs.Unavailable},
		{memfs.Fault{Ops: memfs.OpRead, Err: syscall.ENOMEM}, errs.Busy},
		{memfs.Fault{Ops: memfs.OpRead, Err: syscall.ESTALE}, errs.Unavailable},
		{memfs.Fault{Ops: memfs.OpOpen, Err: syscall.EIO}, errs.Corrupt},
		{memfs.Fault{Ops: memfs.OpRead, Err: syscall.EUCLEAN}, errs.Corrupt},
	} {
		t.Run(fmt.Sprint(c.fault.Ops, c.fault.Err), func(t *testing.T) {
			m := newMem(t)
			d := told(t, small(m))
			id, n := shardID(1, 1, 0), 5000
			testkit.Must(t, put(d, id, n))
			testkit.Must(t, d.Close())
			d = told(t, small(m)) // its file is not open
			before := d.Stats()
			c.fault.Path = "/extents/00000001.extent"
			mend := m.Inject(c.fault)
			_, err := read(d, id, 0, n)
			wantKind(t, err, c.want)
			_, err = d.Header(ctx, id)
			wantKind(t, err, c.want)
			if c.want == errs.Corrupt {
				if d.Stats().BadShards != 1 {
					t.Fatal("a lost shard is not remembered")
				}
				return
			}
			wantKind(t, put(d, id, n), c.want)
			wantKind(t, d.Append(ctx, header(id), payload(id, n)[1:], nil), c.want)
			if c.fault.Ops == memfs.OpOpen {
				wantKind(t, d.Scan(ctx, func(f FrameInfo) error {
					if f.Err != nil {
						t.Errorf("%+v", f)
					}
					return nil
				}), c.want)
			}
			mend()
			if s := d.Stats(); s.BadShards != 0 || s.Batches != before.Batches {
				t.Fatalf("taken for damaged: %+v", s)
			}
			holds(t, d, id, n)
			testkit.Must(t, put(d, id, n))
			wantKind(t, d.Append(ctx, header(id), payload(id, n)[1:], nil), errs.Conflict)
		})
	}
}

// TestFailedIO checks that a failed write or sync fails the drive, and that the data is not acknowledged.
func TestFailedIO(t *testing.T) {
	tier.CI(t)
	for name, fault := range map[string]memfs.Fault{
		"write":              {Ops: memfs.OpWrite, Path: "/extents/"},
		"sync":               {Ops: memfs.OpSync, Path: "/extents/"},
		"create":             {Ops: memfs.OpCreate, Path: "/extents/"},
		"sync dir":           {Ops: memfs.OpSyncDir, Path: "/extents"},
		"stat":               {Ops: memfs.OpStat, Path: "drive.json"},
		"links":              {Ops: memfs.OpStat, Path: "/extents/"},
		"no space in a sync": {Ops: memfs.OpSync, Path: "/extents/", Err: syscall.ENOSPC},
	} {
		t.Run(name, func(t *testing.T) {
			m := newMem(t)
			cfg := small(m)
			var fails atomic.Int32
			failed := make(chan error, 10)
			cfg.OnFail = func(err error) { fails.Add(1); failed <- err }
			d := told(t, cfg)
			acked := 0
			if fault.Err == nil {
				fault.Err = syscall.EIO
			}
			fault.After = 5
			if name == "create" || name == "sync dir" {
				fault.After = 1
			}
			m.Inject(fault)
			for ; acked < 100; acked++ {
				if err := put(d, shardID(1, uint64(acked), 0), 9000); err != nil {
					wantKind(t, err, errs.DriveFailed)
					break
				}
			}
			if acked == 100 {
				t.Fatal("the fault was never met")
			}
			<-failed
			wantKind(t, put(d, shardID(1, 1000, 0), 10), errs.DriveFailed)
			_, err := read(d, shardID(1, 0, 0), 0, 1)
			wantKind(t, err, errs.DriveFailed)
			wantKind(t, remove(d, shardID(1, 0, 0)), errs.DriveFailed)
			wantKind(t, d.SetEpochs(ctx, nil), errs.DriveFailed)
			wantKind(t, d.Check(), errs.DriveFailed)
			wantKind(t, d.List(ctx, 1, storage.ChunkID{}, func(storage.ShardInfo) bool { return true }), errs.DriveFailed)
			testkit.Must(t, d.Close())
			if fails.Load() != 1 {
				t.Fatalf("OnFail was called %d times", fails.Load())
			}
			for seed := range uint64(10) {
				d := told(t, small(m.CrashClone(seed)))
				for i := range acked {
					holds(t, d, shardID(1, uint64(i), 0), 9000)
				}
				testkit.Must(t, d.Close())
			}
		})
	}
}

// TestRemovedWhileOpen checks that nothing is acknowledged after rm -rf, although writes and syncs succeed.
func TestRemovedWhileOpen(t *testing.T) {
	for _, what := range []string{"", "/drive.json", "/extents", "/extents/00000001.extent"} {
		t.Run("rm -rf drive"+what, func(t *testing.T) {
			m := newMem(t)
			d := told(t, small(m))
			testkit.Must(t, put(d, shardID(1, 1, 0), 100))
			testkit.Must(t, d.Check())
			testkit.Must(t, m.Remove(testDir+"/"+mirrorName))
			testkit.Must(t, m.RemoveTree(testDir+what))
			var wg sync.WaitGroup
			for i := range 8 {
				wg.Go(func() {
					if err := put(d, shardID(1, uint64(10+i), 0), 100); !errs.Is(err, errs.DriveFailed) {
						t.Errorf("append: %v", err)
					}
				})
			}
			wg.Wait()
			wantKind(t, d.Failed(), errs.DriveFailed)
			testkit.Must(t, d.Close())
		})
	}
	t.Run("replaced", func(t *testing.T) {
		m := newMem(t)
		d := told(t, small(m))
		testkit.Must(t, m.RemoveTree(testDir))
		testkit.Must(t, Format(m, testDir, Identity{DriveID: storage.DriveID{77}}))
		wantKind(t, d.Check(), errs.DriveFailed)
		testkit.Must(t, d.Close())
		d = told(t, small(m)) // the same directory, another drive
		testkit.Must(t, put(d, shardID(1, 1, 0), 100))
	})
	t.Run("os", func(t *testing.T) {
		fs, dir := vfsx.OS(), t.TempDir()+"/d"
		testkit.Must(t, Format(fs, dir, Identity{DriveID: testID}))
		d := told(t, Config{FS: fs, Dir: dir})
		testkit.Must(t, put(d, shardID(1, 1, 0), 100))
		testkit.Must(t, fs.RemoveAll(dir))
		wantKind(t, put(d, shardID(1, 2, 0), 100), errs.DriveFailed)
		testkit.Must(t, d.Close())
		testkit.Must(t, Format(fs, dir, Identity{DriveID: storage.DriveID{77}}))
		d = told(t, Config{FS: fs, Dir: dir})
		testkit.Must(t, put(d, shardID(1, 1, 0), 100))
	})
}

// TestReserve checks that appends are rejected when the free space is below the reserve, and that removals, epochs and
// a restart still work and free space.
func TestReserve(t *testing.T) {
	m := newMem(t)
	const capacity = 6 << 20
	m.SetCapacity(capacity)
	cfg := small(m)
	cfg.ReserveBytes = 3 << 20
	cfg.ExtentBytes = 256 << 10
	d := told(t, cfg)
	n := 0
	for ; n < 1000; n++ {
		if err := put(d, shardID(1, uint64(n), 0), 50_000); err != nil {
			wantKind(t, err, errs.DriveFull)
			break
		}
	}
	if free := capacity - m.Used(); free < 2<<20 {
		t.Fatalf("%d bytes free: the reserve was used", free)
	}
	if !d.Stats().Full {
		t.Fatal("stats don't say that the drive is full")
	}
	for i := range n {
		holds(t, d, shardID(1, uint64(i), 0), 50_000)
	}
	testkit.Must(t, d.SetEpochs(ctx, map[storage.PGID]storage.Epoch{9: 9}))
	testkit.Must(t, d.Close())
	d = told(t, cfg)
	// A flush of the index may have held some space at the rejection. Only that space may be used now.
	for extra := uint64(6000); capacity-m.Used() >= cfg.ReserveBytes+50_000; extra++ {
		if put(d, shardID(1, extra, 0), 50_000) != nil {
			break
		}
	}
	wantKind(t, put(d, shardID(1, 5000, 0), 50_000), errs.DriveFull)
	for i := range n / 2 {
		testkit.Must(t, remove(d, shardID(1, uint64(i), 0)))
	}
	eventually(t, "room after removals", func() bool { return put(d, shardID(1, 5000, 0), 50_000) == nil })
	holds(t, d, shardID(1, 5000, 0), 50_000)
	holds(t, d, shardID(1, uint64(n-1), 0), 50_000)
}

// TestNoSpace checks that a write that finds the disk full rejects the appends, does not fail the drive, and leaves no
// data.
func TestNoSpace(t *testing.T) {
	m := newMem(t)
	cfg := small(m)
	cfg.ExtentBytes = 1 << 20
	d := told(t, cfg)
	testkit.Must(t, put(d, shardID(1, 0, 0), 30_000))
	var written int
	for round := range 5 {
		stop := m.Inject(memfs.Fault{Ops: memfs.OpWrite, Path: "/extents/", Err: syscall.ENOSPC, After: round % 2})
		for i := range 3 {
			id := shardID(2, uint64(100*round+i), 0)
			if err := put(d, id, 30_000); err == nil {
				written++
			} else {
				wantKind(t, err, errs.DriveFull)
				_, err := read(d, id, 0, 1)
				wantKind(t, err, errs.NotFound)
			}
		}
		stop()
		testkit.Must(t, put(d, shardID(1, uint64(round+1), 0), 30_000)) // there is space again
	}
	testkit.Must(t, d.Close())
	testkit.Must(t, m.RemoveAll(testDir+"/index"))
	d = told(t, cfg)
	for i := range 6 {
		holds(t, d, shardID(1, uint64(i), 0), 30_000)
	}
	if s := d.Stats(); s.Shards != int64(6+written) {
		t.Fatalf("%d shards after rebuilding, %d were acknowledged", s.Shards, 6+written)
	}
	if bad, err := d.Bad(); err != nil || len(bad) > 0 {
		t.Fatal(bad, err)
	}
}

// TestNoSpaceRemove checks that a removal is retried alone if it is in the same batch as appends that find no space.
func TestNoSpaceRemove(t *testing.T) {
	m := newMem(t)
	d := told(t, small(m))
	testkit.Must(t, put(d, shardID(1, 1, 0), 100))
	m.SetCapacity(m.Used() + 16<<10)
	var appendErr, removeErr error
	var wg sync.WaitGroup
	// Delay the writer, so that both are in one batch.
	held, block := make(chan struct{}), make(chan struct{})
	go d.keeper.job(func() error { close(held); <-block; return nil })
	<-held
	wg.Go(func() { appendErr = put(d, shardID(1, 2, 0), 60_000) })
	wg.Go(func() { removeErr = remove(d, shardID(1, 1, 0)) })
	eventually(t, "both wait", func() bool { return len(d.queue) >= 2 })
	close(block)
	wg.Wait()
	wantKind(t, appendErr, errs.DriveFull)
	testkit.Must(t, removeErr)
	_, err := read(d, shardID(1, 1, 0), 0, 1)
	wantKind(t, err, errs.Gone)
	testkit.Must(t, d.Failed())
}

// TestLeaveEarly checks that a caller returns when its ctx ends, and that done is called once, when the writer no
// longer uses the buffer.
func TestLeaveEarly(t *testing.T) { bubble.Test(t, leaveEarly) }

func leaveEarly(t *testing.T) {
	m := newMem(t)
	d := told(t, small(m))
	held, hold := make(chan struct{}), make(chan struct{})
	go d.keeper.job(func() error { close(held); <-hold; return nil })
	<-held
	short, cancel := context.WithCancel(ctx)
	var done atomic.Int32
	left := make(chan error)
	id := shardID(1, 1, 0)
	go func() { left <- d.Append(short, header(id), payload(id, 5000), func() { done.Add(1) }) }()
	synctest.Wait() // the append is in the queue
	cancel()
	if err := <-left; !errors.Is(err, context.Canceled) || done.Load() != 0 {
		t.Fatalf("left with %v, done called %d times", err, done.Load())
	}
	close(hold)
	eventually(t, "done", func() bool { return done.Load() == 1 })
	eventually(t, "durable all the same", func() bool { _, err := read(d, id, 0, 5000); return err == nil })
	holds(t, d, id, 5000)
}

// TestHungDrive checks that all callers, including Close, return when a drive hangs and is failed from outside.
func TestHungDrive(t *testing.T) {
	m := newMem(t)
	d := told(t, small(m))
	hang := make(chan struct{})
	var hangs atomic.Bool
	m.SetHook(func(op memfs.Op, path string) error {
		if op == memfs.OpSync && strings.Contains(path, "/extents/") && hangs.CompareAndSwap(false, true) {
			<-hang
		}
		return nil
	})
	defer close(hang)
	var wg sync.WaitGroup
	for i := range 5 {
		wg.Go(func() {
			err := d.Append(ctx, header(shardID(1, uint64(i), 0)), []byte("x"), nil)
			if !errs.Is(err, errs.DriveFailed) {
				t.Error(err)
			}
		})
	}
	eventually(t, "the writer hangs", hangs.Load)
	d.Fail(errors.New("it hangs"))
	wg.Wait()
	d.releaseLock() // like Close after its wait
	d2, err := Open(small(m))
	testkit.Must(t, err)
	go d2.Close()
}

// TestIndexRotten checks that a corrupt index fails the drive and is rebuilt by the next Open.
func TestIndexRotten(t *testing.T) {
	m := newMem(t)
	d := told(t, small(m))
	for i := range 50 {
		testkit.Must(t, put(d, shardID(1, uint64(i), 0), 2000))
	}
	testkit.Must(t, remove(d, shardID(1, 7, 0)))
	testkit.Must(t, d.Close())
	names, err := m.List(testDir + "/index")
	testkit.Must(t, err)
	for _, name := range names {
		if strings.HasSuffix(name, ".sst") {
			for off := int64(0); off < 400; off += 7 {
				testkit.Must(t, m.XorByte(testDir+"/index/"+name, off, 0x5a))
			}
		}
	}
	for try := 0; ; try++ {
		d, err = Open(small(m))
		if err != nil {
			t.Fatal(err)
		}
		_, err := read(d, shardID(1, 3, 0), 0, 2000)
		if err == nil {
			break
		}
		wantKind(t, err, errs.DriveFailed)
		if try > 3 {
			t.Fatal("it stays rotten")
		}
		eventually(t, "failed", func() bool { return d.Failed() != nil })
		testkit.Must(t, d.Close())
	}
	defer d.Close()
	for i := range 50 {
		if i != 7 {
			holds(t, d, shardID(1, uint64(i), 0), 2000)
		}
	}
	_, err = read(d, shardID(1, 7, 0), 0, 1)
	wantKind(t, err, errs.Gone)
}

// TestIndexRottenAnywhere corrupts the index block by block, including blocks that only Open reads. The drive must
// still open, with all its data.
func TestIndexRottenAnywhere(t *testing.T) {
	tier.CI(t)
	m := newMem(t)
	cfg := small(m)
	cfg.ExtentBytes = 8 << 10
	cfg.CleanAfter = time.Hour // the queue has rows
	d := told(t, cfg)
	testkit.Must(t, d.SetEpochs(ctx, map[storage.PGID]storage.Epoch{9: 7}))
	const shards = 150
	for i := range shards {
		testkit.Must(t, put(d, shardID(storage.PGID(1+i%3), uint64(i), 0), 200))
	}
	for i := 0; i < shards; i += 10 {
		testkit.Must(t, remove(d, shardID(storage.PGID(1+i%3), uint64(i), 0)))
	}
	testkit.Must(t, d.Close())
	names, err := m.List(testDir + "/index")
	testkit.Must(t, err)
	opened := 0
	var found lineCount
	cfg.Logger = slog.New(slog.NewTextHandler(&found, nil))
	for _, name := range names {
		path := testDir + "/index/" + name
		fi, err := m.Stat(path)
		testkit.Must(t, err)
		for off := int64(0); strings.HasSuffix(name, ".sst") && off < fi.Size(); off += 256 {
			rotten := m.CrashClone(0)
			for i := off; i < min(off+16, fi.Size()); i++ {
				testkit.Must(t, rotten.XorByte(path, i, 0x5a))
			}
			cfg.FS = rotten
			d, err := Open(cfg)
			if err != nil {
				t.Fatalf("%s rotten at %d: %v", name, off, err)
			}
			opened++
			d = readThrough(t, d, cfg, shards)
			testkit.Must(t, d.Close())
		}
	}
	if n := int(found.n.Load()); opened < 20 || n < 3 || n >= opened {
		t.Fatalf("opened %d times, of which %d found the index rotten", opened, n)
	}
}

// lineCount counts the log messages that report a corrupt index during Open.
type lineCount struct{ n atomic.Int64 }

func (c *lineCount) Write(p []byte) (int, error) {
	if bytes.Contains(p, []byte(`msg="the index is rotten"`)) {
		c.n.Add(1)
	}
	return len(p), nil
}

// readThrough checks the data that TestIndexRottenAnywhere wrote. A read of a corrupt block fails the drive, and the
// next Open rebuilds its index. readThrough returns the drive that is open at the end.
func readThrough(t *testing.T, d *Drive, cfg Config, shards int) *Drive {
	t.Helper()
	for i := 0; i < shards; i++ {
		id := shardID(storage.PGID(1+i%3), uint64(i), 0)
		p, err := read(d, id, 0, 200)
		switch {
		case errs.Is(err, errs.DriveFailed):
			eventually(t, "failed", func() bool { return d.Failed() != nil })
			testkit.Must(t, d.Close())
			d = open(t, cfg)
			i--
		case i%10 == 0:
			wantKind(t, err, errs.Gone)
		case err != nil || string(p) != string(payload(id, 200)):
			t.Fatalf("%v: %v", id, err)
		}
	}
	// The epochs must be remembered, too.
	testkit.Must(t, d.SetEpochs(ctx, map[storage.PGID]storage.Epoch{9: 6}))
	h := header(shardID(9, 1, 0))
	h.Epoch = 6
	wantKind(t, d.Append(ctx, h, []byte("x"), nil), errs.StaleEpoch)
	return d
}

// TestIndexFaults checks that errors of the index's files fail the drive, and that no data is lost after a restart.
func TestIndexFaults(t *testing.T) {
	for _, op := range []memfs.Op{memfs.OpWrite, memfs.OpSync, memfs.OpCreate, memfs.OpSyncDir} {
		t.Run(fmt.Sprint(op), func(t *testing.T) {
			m := newMem(t)
			cfg := small(m)
			cfg.FlushBytes = 20_000
			d := told(t, cfg)
			m.Inject(memfs.Fault{Ops: op, Path: "/index", Err: syscall.EIO, After: 1})
			acked := 0
			for ; acked < 5000; acked++ {
				if err := put(d, shardID(1, uint64(acked), 0), 3000); err != nil {
					wantKind(t, err, errs.DriveFailed)
					break
				}
			}
			if acked == 5000 {
				t.Fatal("the drive goes on with an index that can't be written")
			}
			crashed := m.CrashClone(0)
			go d.Close() // may hang, because Pebble is blocked
			d = told(t, small(crashed))
			for i := range acked {
				holds(t, d, shardID(1, uint64(i), 0), 3000)
			}
		})
	}
}

// TestKilledThenPowerCut checks data that a killed process had written but not synced. The next process finds it and
// confirms it, for example for a retried append. So it must survive a power failure after that.
func TestKilledThenPowerCut(t *testing.T) {
	for _, c := range []struct {
		name    string
		killed  int // number of the sync before which the process is killed: that of the append or that of the removal
		rebuilt bool
	}{{"append", 0, false}, {"append, index rebuilt", 0, true}, {"removal, index rebuilt", 1, true}} {
		t.Run(c.name, func(t *testing.T) {
			m := newMem(t)
			cfg := small(m)
			cfg.CleanAfter = time.Hour // punching holes would sync the extent
			d := told(t, cfg)
			testkit.Must(t, put(d, shardID(1, 1, 0), 3000))
			testkit.Must(t, put(d, shardID(1, 2, 0), 3000))
			var killed []*memfs.Mem
			m.SetHook(func(op memfs.Op, path string) error {
				if op == memfs.OpSync && strings.Contains(path, "/extents/") {
					killed = append(killed, m.KillClone())
				}
				return nil
			})
			testkit.Must(t, put(d, shardID(1, 3, 0), 3000))
			testkit.Must(t, remove(d, shardID(1, 1, 0)))
			testkit.Must(t, d.Close())
			m = killed[c.killed]
			if c.rebuilt {
				testkit.Must(t, m.RemoveAll(testDir+"/index"))
			}
			cfg.FS = m
			d = told(t, cfg)
			testkit.Must(t, put(d, shardID(1, 3, 0), 3000))
			testkit.Must(t, remove(d, shardID(1, 1, 0)))
			d.flushIndex(ctx)
			for seed := range uint64(20) {
				cut := m.CrashClone(seed)
				if c.rebuilt {
					testkit.Must(t, cut.RemoveAll(testDir+"/index"))
				}
				d := told(t, small(cut))
				holds(t, d, shardID(1, 3, 0), 3000)
				_, err := read(d, shardID(1, 1, 0), 0, 1)
				wantKind(t, err, errs.Gone)
				testkit.Must(t, d.Close())
			}
		})
	}
}

// TestFailedSyncIsNotBelieved checks the state after a failed sync. The system's cache may contain data as clean that
// never reached the medium. The next process must use the contents of the medium.
func TestFailedSyncIsNotBelieved(t *testing.T) {
	m := newMem(t)
	d := told(t, small(m))
	testkit.Must(t, put(d, shardID(1, 1, 0), 3000))
	m.Inject(memfs.Fault{Ops: memfs.OpSync, Path: "/extents/", Err: syscall.EIO, Times: 1})
	wantKind(t, put(d, shardID(1, 2, 0), 30_000), errs.DriveFailed)
	testkit.Must(t, d.Close())
	d = told(t, small(m.KillClone()))
	holds(t, d, shardID(1, 1, 0), 3000)
	if _, err := read(d, shardID(1, 2, 0), 0, 30_000); !errs.Is(err, errs.NotFound) {
		t.Fatalf("a shard that the medium never got: %v", err)
	}
}

// TestShortage checks that a lack of file descriptors or memory is treated as a problem of the process, not of the
// drive. Callers get Busy or wait, one message is logged, and the drive continues automatically when the shortage is
// over.
func TestShortage(t *testing.T) {
	const shards, n, hits = 60, 9000, 6
	for name, c := range map[string]struct {
		ops  memfs.Op
		path string
		err  error
		busy bool // the caller gets Busy; otherwise it waits
	}{
		"new extent":        {memfs.OpCreate, "/extents/", syscall.EMFILE, true},
		"name of a new one": {memfs.OpOpen, "/extents", syscall.ENFILE, true},
		"write":             {memfs.OpWrite, "/extents/", syscall.ENOMEM, true},
		"look at the drive": {memfs.OpStat, "/drive.json", syscall.ENOMEM, false},
		"index":             {memfs.OpCreate | memfs.OpOpen | memfs.OpWrite | memfs.OpRename, "/index", syscall.EMFILE, false},
	} {
		t.Run(name, func(t *testing.T) {
			m := newMem(t)
			cfg := small(m)
			var lines bytes.Buffer
			cfg.Logger = slog.New(slog.NewTextHandler(&lines, &slog.HandlerOptions{Level: slog.LevelError}))
			d := told(t, cfg)
			var met atomic.Int32
			m.SetHook(func(op memfs.Op, path string) error {
				if op&c.ops != 0 && strings.Contains(path, c.path) && met.Add(1) <= hits {
					return c.err
				}
				return nil
			})
			busy := 0
			for i := range shards {
				id := shardID(1, uint64(i), 0)
				err := put(d, id, n)
				for ; err != nil && busy < 100; err = put(d, id, n) {
					wantKind(t, err, errs.Busy)
					busy++
				}
				testkit.Must(t, err)
			}
			eventually(t, "met and over", func() bool { return met.Load() > hits })
			if c.busy != (busy > 0) {
				t.Fatalf("%d calls were told", busy)
			}
			testkit.Must(t, d.Failed())
			testkit.Must(t, d.Close())
			if got := strings.Count(lines.String(), "\n"); got != 1 || !strings.Contains(lines.String(), " do=") {
				t.Fatalf("logged:\n%s", lines.String())
			}
			// The rejected operation must not leave any data.
			m.SetHook(nil)
			testkit.Must(t, m.RemoveAll(testDir+"/index"))
			d = told(t, small(m))
			for i := range shards {
				holds(t, d, shardID(1, uint64(i), 0), n)
			}
			if s := d.Stats(); s.Shards != shards {
				t.Fatalf("%d shards", s.Shards)
			}
		})
	}
	t.Run("a sync is not tried again", func(t *testing.T) {
		m := newMem(t)
		d := told(t, small(m))
		m.Inject(memfs.Fault{Ops: memfs.OpSync, Path: "/extents/", Err: syscall.ENOMEM, Times: 1})
		wantKind(t, put(d, shardID(1, 1, 0), 100), errs.DriveFailed)
	})
	t.Run("a read of the index", func(t *testing.T) {
		d := told(t, small(newMem(t)))
		wantKind(t, d.readFailed("test", fmt.Errorf("table: %w", syscall.EMFILE)), errs.Busy)
		testkit.Must(t, d.Failed())
	})
}
