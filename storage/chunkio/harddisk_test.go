package chunkio

import (
	"bytes"
	"context"
	"io"
	"math/rand/v2"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"cairn/proto/metapb"
	"cairn/storage"
	"cairn/storage/base/errs"
	disk "cairn/storage/drive"
	"cairn/storage/topology"
	"cairn/test/testkit/bubble"
	"cairn/test/testkit/memfs"
	"cairn/test/testkit/tier"
)

const testBurstBytes = 128 << 20

// withHardDisks labels all drives as hard disks.
func withHardDisks(c *testCluster, cfg *Config) {
	cfg.BufferBytesMax, cfg.HardDiskBytesMax = 96<<20, testBurstBytes
	c.change(func(t *topology.Topology) {
		for id, d := range t.Drives {
			d.Label = topology.HDDLabel
			t.Drives[id] = d
		}
	})
}

// warmHardDisks returns a cluster whose memory for bursts has grown to its limit.
func warmHardDisks(t *testing.T, counts ...int) *testCluster {
	c := newCluster(t, counts, standard, withClock, withHardDisks)
	c.plane.buffers.resize(burstLane, testBurstBytes, testBurstBytes)
	return c
}

func mebibytes(n int) []byte { return randomBytes(rand.New(rand.NewPCG(1, uint64(n))), n<<20) }

// queuedDrive serves one request at a time.
type queuedDrive struct {
	*fakeDrive
	turn chan struct{}
	each time.Duration
}

func (d queuedDrive) wait() {
	d.turn <- struct{}{}
	time.Sleep(d.each)
	<-d.turn
}

func (d queuedDrive) Behind() storage.ShardStore { return d }

func (d queuedDrive) Append(ctx context.Context, h storage.ShardHeader, payload []byte, done func()) error {
	if d.wait(); ctx.Err() != nil {
		done()
		return errs.New(errs.Timeout, "append", "", "")
	}
	return d.fakeDrive.Append(ctx, h, payload, done)
}

func (d queuedDrive) ReadAt(ctx context.Context, id storage.ShardID, off int, p []byte) error {
	d.wait()
	return d.fakeDrive.ReadAt(ctx, id, off, p)
}

// queue makes each request to these drives take the given time.
func (c *testCluster) queue(each time.Duration, ids ...storage.DriveID) {
	queued, others := map[storage.DriveID]storage.ShardStore{}, c.plane.cfg.Store
	for _, id := range ids {
		queued[id] = queuedDrive{c.drives[id], make(chan struct{}, 1), each}
	}
	c.plane.cfg.Store = func(id storage.DriveID) storage.ShardStore {
		if d, ok := queued[id]; ok {
			return d
		}
		return others(id)
	}
}

func TestHardDisksSyncOncePerRun(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		c, fs, data := warmHardDisks(t, 6), memfs.New(), mebibytes(32)
		d := c.withDrives(fs, "/d")[c.order[0].ID]
		defer fs.Inject(memfs.Fault{Ops: memfs.OpSync, Path: "extents", Delay: 20 * time.Millisecond})()
		before := d.Stats().Batches
		refs := c.mustWrite(data)
		if syncs := d.Stats().Batches - before; syncs > 2 {
			t.Errorf("writing two runs took %d syncs, want at most 2", syncs)
		}
		pg := c.group(refs[0])
		d = c.plane.cfg.Store(pg.Drives[0]).(*disk.Drive)
		if err := d.Release(t.Context(), pg.ID, pg.Epoch, []storage.ChunkID{storage.ChunkID(refs[0].Id)}); err != nil {
			t.Fatal(err)
		}
		before = d.Stats().Batches
		if err := c.plane.Rebuild(t.Context(), testOwner, refs[0], []int{0}); err != nil {
			t.Fatal(err)
		}
		if syncs := d.Stats().Batches - before; syncs > 4 {
			t.Errorf("rebuilding two runs took %d syncs, want at most 4", syncs)
		}
		c.gone.Store(pg.Drives[1], true)
		c.gone.Store(pg.Drives[2], true)
		c.mustRead(refs, data, 0, int64(len(data)))
		c.idle()
	})
}

func TestBurstMemoryFollowsTheSpeedOfTheDisks(t *testing.T) {
	for name, test := range map[string]struct {
		each        time.Duration
		least, most int64
	}{
		"quick": {time.Millisecond, 48 << 20, testBurstBytes},
		"slow":  {150 * time.Millisecond, 0, 12 << 20},
	} {
		t.Run(name, func(t *testing.T) {
			bubble.Test(t, func(t *testing.T) {
				c, data := newCluster(t, []int{6}, standard, withClock, withHardDisks), mebibytes(8)
				for _, d := range c.order {
					c.queue(test.each, d.ID)
				}
				var wg sync.WaitGroup
				for range 8 {
					wg.Go(func() {
						if refs, err := c.write(t.Context(), data, storage.Standard); err != nil || len(refs) != 1 || refs[0].Missing != 0 {
							t.Errorf("the write returned %v and %v, want one complete chunk", refs, err)
						}
					})
				}
				wg.Wait()
				if got := c.plane.buffers.burstLimit(); got < test.least || got > test.most {
					t.Errorf("bursts may use %d bytes, want %d to %d", got, test.least, test.most)
				}
			})
		})
	}
}

func TestFastDrivesUseNoBurstMemory(t *testing.T) {
	c := newCluster(t, []int{6}, standard, withConfig(func(cfg *Config) { cfg.HardDiskBytesMax = testBurstBytes }))
	c.mustWrite(mebibytes(8))
	if got := c.plane.buffers.burstLimit(); got != 0 {
		t.Errorf("bursts may use %d bytes, want none", got)
	}
}

func TestBusyHardDiskIsAwaitedAndHangingOneIsNot(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		c, data := warmHardDisks(t, 6), mebibytes(16)
		first := c.mustWrite(data[:1<<20])
		busy := c.holder(first[0], 0)
		c.queue(100*time.Millisecond, busy.id)
		if missing := c.mustWrite(data)[0].Missing; missing != 0 {
			t.Errorf("shards %b are missing, want the write to wait for the queue", missing)
		}
		var wg sync.WaitGroup
		for range 12 {
			wg.Go(func() { c.mustRead(first, data, 0, 1<<20) })
		}
		wg.Wait()
		if extra := c.holder(first[0], 4).reads.Load() + c.holder(first[0], 5).reads.Load(); extra != 0 {
			t.Errorf("a queue caused %d reads of parity, want none", extra)
		}

		hang := make(chan struct{})
		busy.set(func(d *fakeDrive) { d.hang = hang })
		began := time.Now()
		c.mustRead(first, data, 0, 1<<20)
		c.checkPromise(c.mustWrite(data))
		if took := time.Since(began); took > 1100*time.Millisecond {
			t.Errorf("a read and a write took %v of fake time beside a hanging disk, want about a second", took)
		}
		close(hang)
		c.idle()
	})
}

// A node that restarts rejects appends until it has received the epochs again.
func TestBurstSurvivesDrivesThatFailWithinIt(t *testing.T) {
	data := mebibytes(20)
	for _, stripe := range []uint16{0, 5, 11, 12, 19} {
		bubble.Test(t, func(t *testing.T) {
			c := warmHardDisks(t, 2, 2, 2)
			var doomed atomic.Pointer[storage.ChunkID]
			for _, d := range c.drives {
				d.appendTo = func(h storage.ShardHeader) error {
					if doomed.CompareAndSwap(nil, &h.ID.Chunk); h.ID.Chunk == *doomed.Load() && h.ID.Stripe >= stripe && h.ID.Index < 2 {
						return errs.New(errs.StaleEpoch, "append", "", "")
					}
					return nil
				}
			}
			refs := c.mustWrite(data)
			for _, ref := range refs {
				if missing, err := c.plane.CheckChunk(t.Context(), testOwner, ref); missing&^ref.Missing != 0 || err != nil {
					t.Errorf("after a failure at stripe %d, shards %b are missing (%v), want at most %b", stripe, missing, err, ref.Missing)
				}
			}
			c.checkPromise(refs)
			c.mustRead(refs, data, 0, int64(len(data)))
			c.idle()
		})
	}
}

func TestStalledBurstsDoNotStopOtherWrites(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		c, data := warmHardDisks(t, 6), mebibytes(15)
		stalled, end := io.Pipe()
		var wg sync.WaitGroup
		for range 8 {
			wg.Go(func() {
				_, _ = c.plane.Write(t.Context(), WriteRequest{Owner: testOwner, Class: storage.Standard, Size: 64 << 20,
					Body: io.MultiReader(bytes.NewReader(data), stalled), BirthMS: func() int64 { return 1000 }})
			})
			time.Sleep(time.Millisecond)
		}
		c.mustRead(c.mustWrite(data), data, 0, int64(len(data)))
		end.Close()
		wg.Wait()
		c.idle()
	})
}

func TestPowerCutAtEveryStepOfBurstsLosesNothingAcknowledged(t *testing.T) {
	tier.Integration(t)
	c, fs, data := newCluster(t, []int{3}, standard, withHardDisks), memfs.New(), mebibytes(5)
	c.withDrives(fs, "/d")
	var mu sync.Mutex
	var acknowledged [][]*metapb.ChunkRef
	cuts := uint64(0)
	cut := func() {
		mu.Lock()
		defer mu.Unlock()
		cuts++
		after := newCluster(t, []int{3}, standard, withHardDisks)
		drives := after.withDrives(fs.CrashClone(cuts), "/d")
		for _, refs := range acknowledged {
			if missing, err := after.plane.CheckChunk(t.Context(), testOwner, refs[0]); missing != 0 || err != nil {
				t.Errorf("after power cut %d, shards %b are missing (%v), want none", cuts, missing, err)
			}
		}
		for _, d := range drives {
			d.Close()
		}
	}
	fs.SetHook(func(op memfs.Op, path string) error {
		if op&memfs.OpMutate != 0 && strings.Contains(path, "extents") {
			cut()
		}
		return nil
	})
	defer fs.SetHook(nil)
	for _, size := range []int{70_000, 70_000, 5 << 20, 5000, 2<<20 + 1} {
		refs := c.mustWrite(data[:size])
		mu.Lock()
		acknowledged = append(acknowledged, refs)
		mu.Unlock()
		cut()
	}
}

func TestConcurrentRebuildsSucceedOnASlowDisk(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		c := newCluster(t, []int{6}, standard, withClock, withHardDisks, withConfig(func(cfg *Config) { cfg.HardDiskBytesMax = 384 << 20 }))
		ref := c.mustWrite(mebibytes(16))[0]
		c.queue(50*time.Millisecond, c.holder(ref, 0).id) // 5 MB/s
		var wg sync.WaitGroup
		for range 8 {
			wg.Go(func() {
				if err := c.plane.Rebuild(t.Context(), testOwner, ref, []int{0}); err != nil {
					t.Errorf("the rebuild failed with %v, want it to slow down", err)
				}
			})
		}
		wg.Wait()
		c.idle()
	})
}

func TestHangingTargetHoldsLittleAndStopsNoOtherRebuild(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		c, hang := warmHardDisks(t, 6), make(chan struct{})
		ref := c.mustWrite(mebibytes(16))[0]
		c.holder(ref, 0).set(func(d *fakeDrive) { d.hang, d.deaf = hang, true })
		for range 5 {
			if c.plane.Rebuild(t.Context(), testOwner, ref, []int{0}) == nil {
				t.Error("the rebuild succeeded, want an error from the hanging disk")
			}
		}
		if held, most := c.plane.BytesInUse(), c.plane.lagMax+storage.RunBytes; held > most {
			t.Errorf("the disk holds %d bytes, want at most %d", held, most)
		}
		if err := c.plane.Rebuild(t.Context(), testOwner, ref, []int{1}); err != nil {
			t.Errorf("rebuilding another disk failed with %v, want success", err)
		}
		close(hang)
		c.idle()
	})
}

func TestCachedReadsDoNotHideHangingWrites(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		c, data := warmHardDisks(t, 6), mebibytes(1)
		hot := c.mustWrite(data)
		c.holder(hot[0], 0).set(func(d *fakeDrive) { d.onAppend = time.Minute })
		go func() {
			for range 50 {
				c.mustRead(hot, data, 0, 100)
				time.Sleep(100 * time.Millisecond)
			}
		}()
		began := time.Now()
		for range 3 {
			c.mustWrite(data)
		}
		if took := time.Since(began); took > time.Second {
			t.Errorf("three writes took %v of fake time, want only the first one to wait briefly", took)
		}
		time.Sleep(time.Hour)
	})
}

func TestHangingCheckDelaysOtherRebuildsOnlyBriefly(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		c, hang := warmHardDisks(t, 6), make(chan struct{})
		ref := c.mustWrite(mebibytes(32))[0]
		c.holder(ref, 5).set(func(d *fakeDrive) { d.hang, d.deaf = hang, true })
		go c.plane.RebuildMissing(t.Context(), testOwner, ref, []int{5})
		time.Sleep(time.Second)
		began := time.Now()
		if err := c.plane.Rebuild(t.Context(), testOwner, ref, []int{1}); err != nil || time.Since(began) > 15*time.Second {
			t.Errorf("the rebuild returned %v after %v of fake time, want success within 15 s", err, time.Since(began))
		}
		if held := c.plane.BytesInUse(); held > 2<<20 {
			t.Errorf("the hanging disk holds %d bytes, want only a few shards", held)
		}
		close(hang)
		c.idle()
	})
}

func TestLostStripeDoesNotDiscardEarlierRuns(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		c := warmHardDisks(t, 6)
		ref := c.mustWrite(mebibytes(20))[0]
		c.plane.buffers.resize(rebuildLane, 20<<20, 20<<20)
		for i := range 6 {
			c.holder(ref, i).set(func(d *fakeDrive) { d.onRead, d.bad[shardOf(ref, 16, i)] = time.Millisecond, i < 3 })
		}
		target := c.holder(ref, 0)
		clear(target.shards)
		if err := c.plane.Rebuild(t.Context(), testOwner, ref, []int{0}); !errs.Is(err, errs.Corrupt) || len(target.shards) != 16 {
			t.Errorf("the rebuild stored %d shards and returned %v, want 16 and Corrupt", len(target.shards), err)
		}
		c.idle()
	})
}

func TestUploadsSurviveDisksThatSuddenlySlowDown(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		c, data := warmHardDisks(t, 6), mebibytes(16)
		for _, d := range c.order {
			c.queue(200*time.Millisecond, d.ID)
		}
		var wg sync.WaitGroup
		for range 5 {
			wg.Go(func() {
				if _, err := c.write(t.Context(), data, storage.Standard); err != nil {
					t.Errorf("the upload failed with %v, want it to slow down", err)
				}
			})
		}
		wg.Wait()
		time.Sleep(time.Minute)
	})
}

func TestBurstsAdaptToTheSlowestDisk(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		c, data := warmHardDisks(t, 6), mebibytes(64)
		c.queue(60*time.Millisecond, c.order[0].ID)
		c.mustWrite(data) // its first bursts were sent before anything was known
		time.Sleep(time.Minute)
		if missing := c.mustWrite(data)[0].Missing; missing != 0 {
			t.Errorf("shards %b are missing, want bursts that the slowest disk can store in time", missing)
		}
		time.Sleep(time.Minute)
	})
}
