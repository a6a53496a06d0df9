package drive

import (
	"math"
	"math/rand/v2"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"cairn/storage/base/errs"
	"cairn/test/testkit"
	"cairn/test/testkit/bubble"
	"cairn/test/testkit/memfs"
	"cairn/test/testkit/tier"
)

// fillToReserve returns a full drive with a single extent, and the number of its chunks.
func fillToReserve(t *testing.T, m *memfs.Mem, capacity int64, shardBytes int) (d *Drive, chunks uint64) {
	m.SetCapacity(capacity)
	d = told(t, Config{FS: m, Dir: testDir, ReserveBytes: capacity / 5})
	for put(d, shardID(1, chunks, 0), shardBytes) == nil {
		chunks++
	}
	return d, chunks
}

// The holes of shards that are smaller than a block free nothing, and a copy of the others exceeds the reserve.
func TestFullDriveCompactsInParts(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		const capacity, shardBytes = 5 << 20, 3500
		m := newMem(t)
		d, chunks := fillToReserve(t, m, capacity, shardBytes)
		before := m.Used()
		var peak atomic.Int64
		m.SetHook(func(op memfs.Op, _ string) error {
			if op == memfs.OpPunch {
				peak.Store(max(peak.Load(), m.Used()))
			}
			return nil
		})
		for i := uint64(0); i < chunks; i += 4 {
			testkit.Must(t, remove(d, shardID(1, i, 0)))
		}
		time.Sleep(5 * time.Minute)
		if freed := before - m.Used(); freed < before/6 {
			t.Errorf("deleting a quarter of %d bytes has freed %d, want at least a sixth", before, freed)
		}
		if free := capacity - peak.Load(); free < d.cfg.ReserveBytes/2 {
			t.Errorf("only %d bytes were free during the compaction, want half of the reserve", free)
		}
		crashed := m.CrashClone(1)
		testkit.Must(t, crashed.RemoveAll(testDir+"/index"))
		d = told(t, Config{FS: crashed, Dir: testDir})
		for i := range chunks {
			if id := shardID(1, i, 0); i%4 > 0 {
				holds(t, d, id, shardBytes)
			} else {
				_, err := read(d, id, 0, 1)
				wantKind(t, err, errs.Gone)
			}
		}
	})
}

func TestOnlyBtrfsCompactsAnExtentWithLargeHoles(t *testing.T) {
	for _, btrfs := range []bool{false, true} {
		bubble.Test(t, func(t *testing.T) {
			d := told(t, Config{FS: newMem(t), Dir: testDir, Btrfs: btrfs})
			for i := range uint64(18) {
				testkit.Must(t, put(d, shardID(1, i, 0), 1<<20))
				if i > 0 {
					testkit.Must(t, remove(d, shardID(1, i, 0)))
				}
			}
			time.Sleep(time.Minute)
			if compacted := d.extents.get(1) == nil; compacted != btrfs {
				t.Errorf("the open extent was compacted: %t, want %t", compacted, btrfs)
			}
			holds(t, d, shardID(1, 0, 0), 1<<20)
		})
	}
}

func TestBackgroundWorkGetsAQuarterOfTheReserve(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		const shardBytes = 20_000
		d, _ := fillToReserve(t, newMem(t), 4<<20, shardBytes)
		for id := shardID(2, 0, 0); d.Behind().Append(ctx, header(id), payload(id, shardBytes), nil) == nil; id.Stripe++ {
			wantKind(t, put(d, shardID(3, 0, 0), shardBytes), errs.DriveFull)
		}
		if free, want := d.Stats().FreeBytes, d.cfg.ReserveBytes*3/4; free < want-sectorBytes || free > want+2*shardBytes {
			t.Errorf("%d bytes are free, want %d", free, want)
		}
	})
}

func TestDeleteFreesSpaceDuringALongCompaction(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		const chunks, shardBytes = 100, 50_000
		m := newMem(t)
		d := told(t, Config{FS: m, Dir: testDir, Btrfs: true, ExtentBytes: 256 << 10, FlushBytes: 64 << 10})
		for i := range uint64(chunks) {
			testkit.Must(t, put(d, shardID(1, i, 0), shardBytes))
		}
		m.SetHook(func(op memfs.Op, path string) error {
			if op == memfs.OpRemove && strings.Contains(path, extentsName) {
				time.Sleep(10 * time.Second) // the time for each extent
			}
			return nil
		})
		time.Sleep(time.Second)
		for i := uint64(0); i < chunks; i += 2 {
			testkit.Must(t, remove(d, shardID(1, i, 0)))
		}
		time.Sleep(20 * time.Second)
		before := d.counters.clears.Load()
		testkit.Must(t, remove(d, shardID(1, chunks-1, 0)))
		time.Sleep(time.Minute)
		if d.counters.clears.Load() == before {
			t.Error("no hole was punched, want one within a minute of the delete")
		}
		time.Sleep(10 * time.Minute)
		for number := range uint32(19) {
			if d.extents.get(number) != nil {
				t.Errorf("extent %d is left, want the compaction to continue", number)
			}
		}
	})
}

// Each compaction flushes the index, whose cost grows with the store.
func TestNearlyFullLargeDriveKeepsItsOpenExtentForLittleWaste(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		m := newMem(t)
		m.SetCapacity(1 << 30)
		d := told(t, Config{FS: m, Dir: testDir, ReserveBytes: 1000 << 20})
		for i := range uint64(100) {
			testkit.Must(t, put(d, shardID(1, i+1, 0), 3500))
			testkit.Must(t, remove(d, shardID(1, i, 0)))
			time.Sleep(9 * time.Second)
		}
		if flushes := d.index.db.Metrics().Flush.Count; d.extents.get(1) == nil {
			t.Errorf("100 small overwrites have compacted the open extent, with %d flushes, want no compaction", flushes)
		}
	})
}

func TestCompactionWaitsWhileASnapshotRetainsTheOriginals(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		const capacity, shardBytes = 25 << 20, 256 << 10
		m := newMem(t)
		m.SetCapacity(capacity)
		d := told(t, Config{FS: m, Dir: testDir, Btrfs: true, ReserveBytes: capacity / 20})
		for i := range uint64(70) {
			testkit.Must(t, put(d, shardID(1, i, 0), shardBytes))
		}
		testkit.Must(t, d.keeper.seal(d.extents.get(1)))
		time.Sleep(time.Minute)
		before := capacity - m.Used()
		var used, retained atomic.Int64
		m.SetHook(func(op memfs.Op, path string) error {
			if path == d.extentPath(1) && op == memfs.OpPunch {
				used.CompareAndSwap(0, m.Used())
			} else if path == d.extentPath(1) && op == memfs.OpSync && used.Load() > 0 {
				m.SetCapacity(capacity - retained.Add(used.Swap(0)-m.Used()))
			}
			return nil
		})
		for i := uint64(0); i < 70; i += 3 {
			testkit.Must(t, remove(d, shardID(1, i, 0)))
		}
		time.Sleep(time.Hour)
		if free := capacity - retained.Load() - m.Used(); free < before/3 {
			t.Errorf("%d of %d bytes are still free, want at least a third", free, before)
		}
		testkit.Must(t, put(d, shardID(1, 99, 0), shardBytes))
		m.SetHook(nil)
		m.SetCapacity(capacity)
		if time.Sleep(5 * time.Minute); d.extents.get(1) != nil {
			t.Error("the extent is left, want the compaction to continue without the snapshot")
		}
	})
}

// The holes of small shards free only whole blocks, so each overwrite leaves waste.
func TestSmallOverwritesAreCompactedBeforeTheDriveIsFull(t *testing.T) {
	tier.CI(t)
	bubble.Test(t, func(t *testing.T) {
		const capacity, shardBytes, perSecond = 36 << 20, 10_000, 25
		m := newMem(t)
		m.SetCapacity(capacity)
		d := told(t, Config{FS: m, Dir: testDir, ReserveBytes: capacity / 20, MemTableBytes: 256 << 10})
		var live []uint64
		for next := uint64(0); m.Used() < capacity*80/100; next++ {
			testkit.Must(t, put(d, shardID(1, next, 0), shardBytes))
			live = append(live, next)
		}
		rnd := rand.New(rand.NewPCG(1, 1))
		for n := range uint64(len(live)) {
			i, next := rnd.IntN(len(live)), uint64(len(live))+n
			if err := put(d, shardID(1, next, 0), shardBytes); err != nil {
				t.Fatalf("overwrite %d of %d objects has failed at %d%%: %v", n, len(live), 100*m.Used()/capacity, err)
			}
			testkit.Must(t, remove(d, shardID(1, live[i], 0)))
			live[i] = next
			time.Sleep(time.Second / perSecond)
		}
	})
}

func TestCompactionThresholdRisesWithTheFillLevel(t *testing.T) {
	for room, want := range map[int64]float64{20: 0.75, 10: 0.89, 2: compactBelowMax, 0: compactBelowMax} {
		if got := (capacity{total: 100, room: room}).compactBelow(); math.Abs(got-want) > 0.01 {
			t.Errorf("with %d%% of room, the threshold is %.2f, want %.2f", room, got, want)
		}
	}
}
