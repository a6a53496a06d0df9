package drive

import (
	"context"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"cairn/storage"
	"cairn/storage/drive/vfsx"
	"cairn/test/testkit"
	"cairn/test/testkit/bubble"
	"cairn/test/testkit/memfs"
)

const (
	runShardBytes = 256 << 10
	runLength     = storage.RunBytes / runShardBytes
)

func hardDisk(fs vfsx.FS) Config { return Config{FS: fs, Dir: testDir, Rotating: true} }

// appendInterleaved appends the first stripes of several chunks, in the order in which concurrent uploads arrive.
func appendInterleaved(t *testing.T, store storage.ShardStore, chunks, stripes int) {
	var wg sync.WaitGroup
	for n := range chunks * stripes {
		h := header(shardID(1, uint64(1+n%chunks), n/chunks))
		h.Layout.Length = storage.ChunkBytesMax
		wg.Go(func() {
			if err := store.Append(ctx, h, payload(h.ID, runShardBytes), nil); err != nil {
				t.Errorf("append %v: %v", h.ID, err)
			}
		})
		time.Sleep(100 * time.Microsecond)
	}
	wg.Wait()
}

func firstExtent(t *testing.T, fs vfsx.FS, d *Drive) vfsx.FileID {
	t.Helper()
	id, err := fs.StatID(d.extentPath(1))
	testkit.Must(t, err)
	return id
}

func TestInterleavedRunsBecomeContiguous(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		d := told(t, hardDisk(newMem(t)))
		appendInterleaved(t, d, 3, 10)
		for chunk := range uint64(3) {
			if run := d.locateRun(shardID(1, 1+chunk, 0), 64); len(run) != 10 || len(spansOf(run)) != 1 {
				t.Errorf("chunk %d has %d shards in %d pieces, want 10 in one", chunk, len(run), len(spansOf(run)))
			}
		}
	})
}

func TestSmallAppendsRarelyGrowTheFileAndZerosAreFreed(t *testing.T) {
	fs := newMem(t)
	d := told(t, hardDisk(fs))
	grown := 0
	for chunk := range uint64(120) {
		before := firstExtent(t, fs, d).Bytes
		testkit.Must(t, put(d, shardID(1, chunk, 0), 16<<10))
		if firstExtent(t, fs, d).Bytes != before {
			grown++
		}
	}
	stats := d.Stats()
	if grown > 10 || stats.DeadBytes > sectorBytes {
		t.Errorf("120 appends grew the file %d times and left %d dead bytes, want at most 10 times and one sector", grown, stats.DeadBytes)
	}
	crashed := fs.CrashClone(1)
	testkit.Must(t, d.Close())
	holds(t, open(t, hardDisk(crashed)), shardID(1, 119, 0), 16<<10)
	for after, fs := range map[string]vfsx.FS{"a stop": fs, "a crash": crashed} {
		if got := firstExtent(t, fs, d).Allocated; got > stats.LiveBytes+3*sectorBytes {
			t.Errorf("after %s, the extent occupies %d bytes, want about %d", after, got, stats.LiveBytes)
		}
	}
}

func TestPrefillLeavesTheReserve(t *testing.T) {
	fs := newMem(t)
	cfg := hardDisk(fs)
	cfg.ReserveBytes = 16 << 20
	d := told(t, cfg)
	fs.SetCapacity(fs.Used() + cfg.ReserveBytes + 3<<20 + 48<<10) // with the margin that clients leave
	for chunk := uint64(0); put(d, shardID(1, chunk, 0), 16<<10) == nil; chunk++ {
	}
	if s := d.Stats(); s.FreeBytes < cfg.ReserveBytes-64<<10 || s.LiveBytes < 3<<20-64<<10 {
		t.Errorf("the full drive has %d bytes of shards and %d free ones, want 3 MiB and the reserve", s.LiveBytes, s.FreeBytes)
	}
}

func TestBackgroundRunSharesOneSyncBesideClients(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		fs := newMem(t)
		d := told(t, hardDisk(fs))
		testkit.Must(t, put(d, shardID(2, 1, 0), 100)) // a client
		const syncTime = 30 * time.Millisecond
		defer fs.Inject(memfs.Fault{Ops: memfs.OpSync, Path: "extents", Delay: syncTime})()
		before, began := d.Stats().Batches, time.Now()
		appendInterleaved(t, d.Behind(), 1, 2*runLength)
		if syncs, took := d.Stats().Batches-before, time.Since(began); syncs > 3 || took < 3*syncTime {
			t.Errorf("two runs took %d syncs and %v, want at most 3 syncs with a pause between them", syncs, took)
		}
	})
}

func TestReadAheadIsBoundedAndEndsWithItsRequest(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		fs := newMem(t)
		d := told(t, hardDisk(fs))
		for n := range 4 * loadsMax {
			testkit.Must(t, put(d, shardID(1, uint64(n/2), n%2), 100))
		}
		var reads atomic.Int32
		hang := make(chan struct{})
		fs.SetHook(func(op memfs.Op, path string) error {
			if op == memfs.OpRead && path == d.extentPath(1) {
				reads.Add(1)
				<-hang
			}
			return nil
		})
		request, cancel := context.WithCancel(storage.WithReadAhead(ctx, 1))
		for chunk := range uint64(2 * loadsMax) {
			go d.readAhead(request, shardID(1, chunk, 0), 2)
		}
		synctest.Wait()
		if queued := len(d.loader.queue); queued != loadsMax {
			t.Errorf("%d runs wait, want %d", queued, loadsMax)
		}
		testkit.Must(t, put(d, shardID(2, 1, 0), 100)) // a read that hangs must not stop writes
		cancel()
		close(hang)
		synctest.Wait()
		if reads.Load() != 1 || len(d.loader.queue) != 0 {
			t.Errorf("%d runs were loaded and %d wait, want only the one that had begun", reads.Load(), len(d.loader.queue))
		}
	})
}

func TestVerifyRunStopsAtDamage(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		fs := newMem(t)
		d := told(t, hardDisk(fs))
		appendInterleaved(t, d, 1, runLength+4)
		first := shardID(1, 1, 0)
		var shards []storage.ShardInfo
		for stripe := runLength + 3; stripe >= 0; stripe-- {
			shards = append(shards, storage.ShardInfo{ID: shardID(1, 1, stripe)})
		}
		d.SortByLocation(shards)
		if got := d.VerifyRun(ctx, shards); got != runLength {
			t.Errorf("%d shards are intact, want the run of %d", got, runLength)
		}
		at := d.locateRun(first, 64)[5]
		d.withExtent(at.extent, func(f vfsx.File) { testkit.Must(t, f.PunchHole(int64(at.off)+10_000, 100)) })
		if got := d.VerifyRun(ctx, shards); got != 5 {
			t.Errorf("%d shards are intact, want the 5 before the damage", got)
		}
		at = d.locateRun(first, 64)[2]
		testkit.Must(t, fs.XorByte(d.extentPath(at.extent), int64(at.off)+60, 1))
		if got := d.VerifyRun(ctx, shards); got != 2 {
			t.Errorf("%d shards are intact, want the 2 before the damaged header", got)
		}
	})
}
