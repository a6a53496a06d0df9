//go:build integration

// Package walks measures background walks on a whole store with simulated hard disks. Time is simulated too, so the
// figures do not depend on the machine, and leave out the processor.
package walks

import (
	"context"
	"fmt"
	"math/rand/v2"
	"runtime"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"cairn/server/config"
	"cairn/server/core"
	"cairn/storage"
	"cairn/storage/base/retry"
	"cairn/storage/drive"
	"cairn/storage/repair"
	"cairn/storage/repair/walker"
	"cairn/test/testkit"
	"cairn/test/testkit/bubble"
	"cairn/test/testkit/harness"
	"cairn/test/testkit/memfs"
	"cairn/test/testkit/tier"
)

// The rack has 432 disks with 16 TB each, and a billion objects as 10+2.
const rackDisks, rackDiskBytes, rackObjects, rackK = 432, 16e12, 1e9, 10

type store struct {
	*core.Core
	t       *testing.T
	disks   *disks
	bucket  harness.Bucket
	objects int
}

func withStore(t *testing.T, drives int, test func(*store), tune ...func(*core.Tuning)) {
	harness.Unencrypted(t)
	bubble.Test(t, func(t *testing.T) {
		s := &store{t: t, disks: &disks{FS: memfs.New(), byDir: map[string]*disk{}}}
		s.Core = harness.MustOpen(t, harness.Options{
			FS: s.disks, Dir: "/data", Zones: 1, DrivesPerZone: drives,
			Config: func(c *config.Config) { c.BufferBytes = 256 << 20 },
			Tune: func(t *core.Tuning) {
				t.Drive = func(d *drive.Config) { d.Rotating = true }
				for _, change := range tune {
					change(t)
				}
			},
		})
		defer s.Close()
		s.bucket = harness.MustMakeBucket(t, s.Core, "bucket")
		test(s)
	})
}

// fill adds objects until there are n.
func (s *store) fill(n, size int) {
	body := make([]byte, size)
	_, _ = rand.NewChaCha8([32]byte{}).Read(body)
	var wg sync.WaitGroup
	const writers = 16
	for w := range writers {
		wg.Go(func() {
			for i := s.objects + w; i < n; i += writers {
				if err := s.bucket.Put(s.t.Context(), fmt.Sprint(i), body); err != nil {
					s.t.Error(err)
				}
				// A write takes no simulated time, but scrub finds neighbors on the disk by the millisecond of their birth.
				time.Sleep(time.Millisecond)
			}
		})
	}
	wg.Wait()
	s.objects = n
	time.Sleep(time.Minute) // the drives see no more clients, and have flushed their indexes
}

// pass runs one pass of a walk.
type pass func(context.Context) error

// behind is a period that no pass can keep, so that the walk takes its largest share.
const behind = time.Millisecond

// rackPace reports the contents of a disk of the rack for each drive.
type rackPace struct{ repair.Cluster }

func (rackPace) Held(storage.DriveID) (bytes, shards int64) { return rackDiskBytes, 0 }

// scrub has the pace of a disk of the rack.
func (s *store) scrub(period time.Duration) pass {
	w := repair.NewScrub(repair.ScrubConfig{
		Cluster: rackPace{s.Relinker.Cluster}, Rest: s.Controller, Plane: s.Chunks, Refers: s.Checker.Refers,
		Complete: s.Checker.CompleteRows(), Damage: s.Repair.Damage, PassEvery: period,
	})
	return func(ctx context.Context) error { w.Begin(); return w.Run(ctx) }
}

func (s *store) census(period time.Duration) pass {
	w := repair.NewCensus(repair.CensusConfig{
		Damage: s.Repair.Damage, Meta: s.Relinker.Rows, Cluster: s.Relinker.Cluster, Rest: s.Controller,
		Reviewer: s.Repair.Reencoder, Every: period,
	})
	return func(ctx context.Context) error {
		s.Repair.Damage.Verified(time.Time{}, 0) // as if a drive had been replaced
		_, _, err := w.Step(ctx)
		return err
	}
}

// warmUp uses up the work that a walk may do without a rest.
func (s *store) warmUp(p pass) pass {
	for before := s.disks.busyTime(); s.disks.busyTime()-before < 5*time.Second; {
		testkit.Must(s.t, p(s.t.Context()))
	}
	return p
}

// measure returns the seconds that a pass takes, and the share of them for which the disks are busy.
func (s *store) measure(p pass) (seconds, share float64) {
	began, busy := time.Now(), s.disks.busyTime()
	testkit.Must(s.t, p(s.t.Context()))
	seconds = time.Since(began).Seconds()
	return seconds, (s.disks.busyTime() - busy).Seconds() / seconds / float64(len(s.Controller.Drives()))
}

func (s *store) heldBytes() (sum float64) {
	for _, d := range s.Controller.Drives() {
		bytes, _ := d.Held()
		sum += float64(bytes)
	}
	return sum
}

func TestWalksScaleWithDisks(t *testing.T) {
	tier.Release(t)
	scrub, census := map[int]float64{}, map[int]float64{}
	for _, n := range []int{6, 24} {
		withStore(t, n, func(s *store) {
			s.fill(25*n, 1<<20)
			seconds, share := s.measure(s.warmUp(s.scrub(behind)))
			scrub[n] = s.heldBytes() / seconds
			t.Logf("scrub, %d disks: %.0f MB/s in %.0f%% of their time", n, scrub[n]/1e6, 100*share)
			s.fill(250*n, 2000) // with few objects, the disk that happens to have the most sets the rate
			seconds, censusShare := s.measure(s.warmUp(s.census(behind)))
			census[n] = float64(s.objects) / seconds
			t.Logf("census, %d disks: %.0f objects/s in %.0f%% of their time", n, census[n], 100*censusShare)
			if max(share, censusShare) > walker.ShareMax+0.01 {
				t.Error("want at most a quarter of the disks' time")
			}
		})
	}
	// The simulation lacks some seeks for each object: scrub reads the header of an old one, and census looks up k+1
	// shards in indexes that are too large for the cache.
	seeks := rackObjects / rackDisks * seekTime.Seconds() / walker.ShareMax
	rack := map[string]float64{"scrub": rackDiskBytes/(scrub[24]/24) + seeks, "census": rackObjects/rackDisks/(census[24]/24) + (rackK+1)*seeks}
	for name, rate := range map[string]map[int]float64{"scrub": scrub, "census": census} {
		t.Logf("%s: %.1f times the rate; the rack needs %.1f days", name, rate[24]/rate[6], rack[name]/86400)
		if rate[24] < 3*rate[6] || rack[name] > repair.ScrubPassEvery.Seconds() {
			t.Errorf("%s: want 3 times the rate, and the rack within the period", name)
		}
	}
}

// clientRate returns the GETs per second of eight clients that never pause, while walks repeat their passes.
func (s *store) clientRate(walks ...pass) float64 {
	const duration = 30 * time.Second
	ctx, cancel := context.WithTimeout(s.t.Context(), duration)
	defer cancel()
	var wg sync.WaitGroup
	var gets atomic.Int64
	for _, p := range walks {
		wg.Go(func() {
			for p(ctx) == nil {
			}
		})
	}
	for client := range uint64(8) {
		wg.Go(func() {
			for rnd := rand.New(rand.NewPCG(client, 0)); ctx.Err() == nil; gets.Add(1) {
				if _, err := s.bucket.Get(s.t.Context(), fmt.Sprint(rnd.IntN(s.objects))); err != nil {
					s.t.Error(err)
					return
				}
			}
		})
	}
	wg.Wait()
	return float64(gets.Load()) / duration.Seconds()
}

func TestClientsKeepTheirRateDuringWalks(t *testing.T) {
	tier.Release(t)
	withStore(t, 6, func(s *store) {
		s.fill(400, 512<<10)
		alone := s.clientRate()
		for name, period := range map[string]time.Duration{"on schedule": repair.ScrubPassEvery, "behind": behind} {
			rate := s.clientRate(s.warmUp(s.census(period)), s.warmUp(s.scrub(period)))
			t.Logf("scrub and census %s: %.0f of %.0f GET/s, %.0f%%", name, rate, alone, 100*rate/alone)
			if period != behind && rate < 0.85*alone {
				t.Error("want 85% of the rate")
			}
		}
	})
}

func liveHeap() float64 {
	var m runtime.MemStats
	runtime.GC()
	runtime.GC() // empties the pools
	runtime.ReadMemStats(&m)
	return float64(m.HeapAlloc)
}

// memory returns the most bytes that a pass of this length holds, at eight moments.
func (s *store) memory(p pass, seconds float64) (peak float64) {
	ctx, cancel := context.WithCancel(s.t.Context())
	var wg sync.WaitGroup
	wg.Go(func() {
		for retry.Sleep(ctx, time.Duration(seconds/9*float64(time.Second))) {
			peak = max(peak, liveHeap())
		}
	})
	testkit.Must(s.t, p(ctx))
	cancel()
	wg.Wait()
	return peak - liveHeap()
}

func TestWalksAreLinearInObjects(t *testing.T) {
	tier.Release(t)
	withStore(t, 6, func(s *store) {
		seconds, bytes := map[string][]float64{}, map[string][]float64{}
		for _, n := range []int{10_000, 100_000} {
			s.fill(n, 2000)
			for name, p := range map[string]pass{"scrub": s.scrub(behind), "census": s.census(behind)} {
				took, _ := s.measure(s.warmUp(p))
				seconds[name], bytes[name] = append(seconds[name], took), append(bytes[name], s.memory(p, took))
			}
		}
		for name, took := range seconds {
			held := bytes[name]
			t.Logf("%s: %.1f times the time (%.1f s), %.2f times the memory (%.0f bytes)", name, took[1]/took[0], took, held[1]/held[0], held)
			if took[1] > 12*took[0] || held[1] > 1.5*held[0] {
				t.Errorf("%s: want at most 12 times the time and 1.5 times the memory", name)
			}
		}
	})
}
