package drive

import (
	"sync"
	"syscall"
	"testing"
	"time"

	"cairn/storage/base/errs"
	"cairn/storage/drive/vfsx"
	"cairn/test/testkit"
	"cairn/test/testkit/bubble"
	"cairn/test/testkit/memfs"
)

func withBallast(fs vfsx.FS) Config {
	cfg := small(fs)
	cfg.ReserveBytes, cfg.BallastBytes, cfg.ExtentBytes, cfg.FlushBytes = 1<<20, 512<<10, 64<<20, 64<<20
	return cfg
}

func keepBallastFor(d *Drive, seconds int) {
	for range seconds {
		d.KeepBallast()
		time.Sleep(time.Second)
	}
}

func TestDriveAtAHiddenLimitOpensReadsAndRemoves(t *testing.T) {
	const limit, shardBytes = 2 << 20, 20_000
	for name, setLimit := range map[string]func(*testing.T, *memfs.Mem){
		"quota": func(_ *testing.T, m *memfs.Mem) { m.SetQuota(limit) },
		"pool": func(t *testing.T, m *memfs.Mem) {
			testkit.Must(t, m.MkdirAll("/proc/self", 0o755))
			testkit.Must(t, vfsx.ReplaceFile(m, "/proc/self/mountinfo", []byte("1 0 0:50 / / rw - fuse.mergerfs a:b rw")))
			m.SetQuota(2 * limit)
			m.SetHook(func(op memfs.Op, _ string) error {
				if op == memfs.OpCreate && m.Used() > limit {
					return syscall.ENOSPC
				}
				return nil
			})
		},
	} {
		t.Run(name, func(t *testing.T) {
			bubble.Test(t, func(t *testing.T) {
				m := newMem(t)
				setLimit(t, m)
				d, stored := told(t, withBallast(m)), uint64(0)
				for put(d, shardID(1, stored, 0), shardBytes) == nil {
					stored++
				}
				for range 2 {
					wantKind(t, put(d, shardID(2, 0, 0), 100), errs.DriveFull)
					keepBallastFor(d, 60)
					if free, reserve, _ := d.Space(); free >= reserve || m.Used() > limit-400<<10 {
						t.Fatalf("%d bytes are used, and %d count as free: want a full drive without its ballast", m.Used(), free)
					}
					testkit.Must(t, d.Close())
					d = told(t, withBallast(m))
				}
				for i := range stored {
					holds(t, d, shardID(1, i, 0), shardBytes)
					testkit.Must(t, remove(d, shardID(1, i, 0)))
				}
				keepBallastFor(d, 15)
				testkit.Must(t, put(d, shardID(2, 0, 0), shardBytes))
			})
		})
	}
}

func TestBallastIsPartOfTheReserveAndYieldsToOtherPrograms(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		m := newMem(t)
		d := told(t, withBallast(m))
		size := d.cfg.BallastBytes
		for _, step := range []struct{ left, free, ballast int64 }{{size, 2 * size, size}, {0, size, 0}, {4 * size, 4 * size, size}} {
			m.SetCapacity(m.Used() + step.left)
			keepBallastFor(d, 1)
			if free, ballast := d.Stats().FreeBytes, m.UsedBelow(testDir+"/"+ballastName); free != step.free || ballast != step.ballast {
				t.Errorf("%d bytes count as free with a ballast of %d, want %+v", free, ballast, step)
			}
		}
	})
}

func TestCompactionAtAHiddenLimitLeavesSpaceToOpen(t *testing.T) {
	const limit = 2 << 20
	for _, system := range []string{"plain", "snapshot", "no holes"} {
		t.Run(system, func(t *testing.T) {
			bubble.Test(t, func(t *testing.T) {
				m := newMem(t)
				m.SetQuota(limit)
				cfg := withBallast(m)
				cfg.ReserveBytes, cfg.Btrfs = 64<<20, true
				d, stored := told(t, cfg), uint64(0)
				for put(d, shardID(1, stored, 0), 20_000) == nil {
					stored++
				}
				var mu sync.Mutex
				var last, retained int64
				m.SetHook(func(op memfs.Op, _ string) error {
					mu.Lock()
					defer mu.Unlock()
					if system == "snapshot" {
						used := m.UsedBelow(testDir + "/" + extentsName)
						retained, last = retained+max(0, last-used), used
						m.SetQuota(limit - retained)
					} else if system == "no holes" && op == memfs.OpPunch {
						return vfsx.ErrUnsupported
					}
					return nil
				})
				for i := uint64(0); i < stored; i += 3 {
					testkit.Must(t, remove(d, shardID(1, i, 0)))
				}
				time.Sleep(3 * time.Minute)
				if system == "plain" && d.extents.get(1) != nil {
					t.Error("the extent remains, want a compaction while its space returns")
				}
				m.SetHook(nil)
				mu.Lock()
				defer mu.Unlock()
				m.SetQuota(0) // so that Close cannot wait for space
				if free := limit - retained - m.UsedBelow(testDir+"/"+extentsName); free < cfg.BallastBytes/4 {
					t.Errorf("the extents leave %d bytes, want a quarter of the ballast", free)
				}
			})
		})
	}
}

func TestFreeSpaceAtAHiddenLimitFallsAsMetadataGrows(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		m := newMem(t)
		m.SetQuota(2 << 20)
		cfg := withBallast(m)
		cfg.ReserveBytes = 64 << 20
		d := told(t, cfg)
		for i := uint64(0); put(d, shardID(1, i, 0), 20_000) == nil; i++ {
		}
		keepBallastFor(d, 1)
		testkit.Must(t, m.MkdirAll(testDir+"/state", 0o755))
		steps := []struct{ metadata, from, below int64 }{{0, 32 << 20, 64 << 20}, {160 << 10, 8 << 20, 32 << 20}, {300 << 10, 0, 8 << 20}}
		check := func(when string, step int) {
			keepBallastFor(d, 1)
			if free, _, _ := d.Space(); free < steps[step].from || free >= steps[step].below {
				t.Errorf("%s: %d bytes count as free, want %+v", when, free, steps[step])
			}
		}
		for i, step := range steps {
			testkit.Must(t, vfsx.ReplaceFile(m, testDir+"/state/table", make([]byte, step.metadata)))
			check("running", i)
		}
		for i, step := range steps {
			testkit.Must(t, d.Close())
			m.SetQuota(m.Used() + cfg.BallastBytes - step.metadata)
			d = told(t, cfg)
			check("reopened", i)
		}
	})
}

func TestDeletesFreeAQuotaWithoutHoles(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		m := newMem(t)
		m.SetQuota(4 << 20)
		defer m.SetQuota(0) // so that Close cannot wait for space
		m.SetHook(func(op memfs.Op, _ string) error {
			if op == memfs.OpPunch {
				return vfsx.ErrUnsupported
			}
			return nil
		})
		cfg := withBallast(m)
		cfg.ReserveBytes = 64 << 20
		d, stored := told(t, cfg), uint64(0)
		for put(d, shardID(1, stored, 0), 20_000) == nil {
			stored++
		}
		for i := range stored {
			if i%12 != 0 { // the rest takes more than half of the ballast
				testkit.Must(t, remove(d, shardID(1, i, 0)))
			}
		}
		keepBallastFor(d, 600)
		if err := put(d, shardID(2, 0, 0), 100); err != nil {
			t.Errorf("%d bytes are used after deleting most of %d shards, and an append returns %v, want success", m.Used(), stored, err)
		}
	})
}

func TestDeletedBallastReturns(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		m := newMem(t)
		d := told(t, withBallast(m))
		testkit.Must(t, m.Remove(testDir+"/"+ballastName))
		keepBallastFor(d, 2)
		if got := m.UsedBelow(testDir + "/" + ballastName); got != d.cfg.BallastBytes {
			t.Errorf("the ballast has %d bytes, want %d", got, d.cfg.BallastBytes)
		}
	})
}

func TestMetadataHasCapacityInTheReserveButNotBeyondAHiddenLimit(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		m := newMem(t)
		cfg := withBallast(m)
		cfg.BallastBytes = 64 << 10
		d := told(t, cfg)
		for free, want := range map[int64]int64{1 << 20: 896 << 10, 512 << 10: 384 << 10, 128 << 10: 64 << 10, 96 << 10: 32 << 10} {
			m.SetCapacity(m.Used() + free - cfg.BallastBytes)
			if capacity, err := d.SnapshotCapacity(); err != nil || capacity != want {
				t.Errorf("with %d free bytes, the capacity is %d, %v; want %d", free, capacity, err, want)
			}
		}
		m.SetCapacity(-1)
		m.SetQuota(m.Used() + 100_000)
		for i := uint64(0); put(d, shardID(1, i, 0), 20_000) == nil; {
			i++
		}
		keepBallastFor(d, 60)
		if capacity, err := d.SnapshotCapacity(); err != nil || capacity == 0 || capacity > cfg.BallastBytes {
			t.Errorf("at a quota, the capacity is %d, %v; want a part of the ballast", capacity, err)
		}
	})
}

func TestOnlyAHiddenLimitCountsAsAQuota(t *testing.T) {
	const limit = 4 << 20
	for _, quota := range []bool{false, true} {
		bubble.Test(t, func(t *testing.T) {
			m := newMem(t)
			setLimit := m.SetCapacity
			if quota {
				setLimit = m.SetQuota
			}
			setLimit(limit)
			d := told(t, withBallast(m))
			testkit.Must(t, put(d, shardID(1, 0, 0), 100))
			setLimit(m.Used()) // before the drive looks at its space again
			wantKind(t, put(d, shardID(1, 1, 0), 20_000), errs.DriveFull)
			if !quota {
				setLimit(limit) // like a compaction that frees its originals
			}
			if !d.ballast.full.Load() || d.Stats().AtQuota != quota {
				t.Errorf("with a quota: %t, the drive is full: %t, and at a quota: %t", quota, d.ballast.full.Load(), d.Stats().AtQuota)
			}
		})
	}
}
