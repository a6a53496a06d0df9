package drive

import (
	"sync/atomic"
	"testing"
	"time"

	"cairn/storage"
	"cairn/test/testkit"
	"cairn/test/testkit/bubble"
	"cairn/test/testkit/memfs"
	"cairn/test/testkit/tier"
)

func TestPartlyPunchedHoleIsNoDamage(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		const shardBytes = 40_000
		m := newMem(t)
		d := told(t, Config{FS: m, Dir: testDir})
		for i := range uint64(3) {
			testkit.Must(t, put(d, shardID(1, i, 0), shardBytes))
		}
		time.Sleep(time.Second) // the keeper's first round is over
		testkit.Must(t, remove(d, shardID(1, 1, 0)))
		crashes := make(chan *memfs.Mem, 10)
		m.SetHook(func(op memfs.Op, path string) error {
			for op == memfs.OpSync && path == d.extentPath(1) && len(crashes) < cap(crashes) {
				crashes <- m.CrashClone(uint64(len(crashes)))
			}
			return nil
		})
		time.Sleep(time.Minute)
		for range cap(crashes) {
			d := told(t, Config{FS: <-crashes, Dir: testDir})
			if bad, err := d.Bad(); err != nil || len(bad) > 0 {
				t.Errorf("got the damage %+v and error %v, want neither", bad, err)
			}
			holds(t, d, shardID(1, 0, 0), shardBytes)
			holds(t, d, shardID(1, 2, 0), shardBytes)
		}
	})
}

func TestDamagedOrForeignHoleLogPunchesNothing(t *testing.T) {
	for _, foreign := range []bool{false, true} {
		id, disks := shardID(1, 1, 0), []*memfs.Mem{newMem(t), newMem(t)}
		var drives []*Drive
		for _, m := range disks {
			d := told(t, Config{FS: m, Dir: testDir})
			testkit.Must(t, put(d, id, 1000))
			drives = append(drives, d)
		}
		f, crashed := liveFrames(t, drives[0])[0], disks[0].KillClone()
		author := &Drive{fs: crashed, dir: testDir, extents: drives[0].extents}
		if foreign {
			author.extents = drives[1].extents
		}
		testkit.Must(t, author.writeHoleLog([]clearRow{{place: place{f.Extent, uint32(f.Off)}, bytes: uint32(f.Bytes)}}))
		if !foreign {
			testkit.Must(t, crashed.XorByte(testDir+"/"+holeLogName, holeEntryBytes, 1))
		}
		holds(t, told(t, Config{FS: crashed, Dir: testDir}), id, 1000)
	}
}

// overwriteCost returns the bytes of the index and the syncs for each overwrite, if there is one every nine seconds.
func overwriteCost(t *testing.T, objects, overwrites int) (indexBytes, syncs float64) {
	bubble.Test(t, func(t *testing.T) {
		m := newMem(t)
		cfg := Config{FS: m, Dir: testDir}
		id := func(i int) storage.ShardID { return shardID(storage.PGID(1+i%3), uint64(i), 0) }
		write := func(d *Drive, i int) { testkit.Must(t, d.Append(ctx, header(id(i)), []byte{1}, nil)) }
		d := told(t, cfg)
		for i := range objects {
			write(d, i)
		}
		testkit.Must(t, d.Close())
		d = told(t, cfg)
		write(d, objects+overwrites) // each extent costs one flush, whatever is written to it
		time.Sleep(time.Minute)
		written := func() (n uint64) {
			for _, level := range d.index.db.Metrics().Levels {
				n += level.TableBytesFlushed + level.TableBytesCompacted
			}
			return n
		}
		var count atomic.Int64
		m.SetHook(func(op memfs.Op, _ string) error {
			if op == memfs.OpSync {
				count.Add(1)
			}
			return nil
		})
		before := written()
		for i := range overwrites {
			write(d, objects+i)
			testkit.Must(t, remove(d, id(i*7919%objects)))
			time.Sleep(9 * time.Second)
		}
		indexBytes, syncs = float64(written()-before)/float64(overwrites), float64(count.Load())/float64(overwrites)
	})
	return indexBytes, syncs
}

func TestOccasionalOverwritesDoNotFlushTheIndex(t *testing.T) {
	if bytes, _ := overwriteCost(t, 100, 50); bytes > 0 {
		t.Errorf("each overwrite wrote %.0f bytes of the index, want none", bytes)
	}
}

// Two days include the flushes and compactions of the index. A sync writes at least one sector.
func TestOverwriteCostsTheSameWithTenTimesTheObjects(t *testing.T) {
	tier.Release(t)
	one, syncsOfOne := overwriteCost(t, 30_000, 19_200)
	ten, syncs := overwriteCost(t, 300_000, 19_200)
	t.Logf("%.0f and %.0f bytes of the index, and %.1f syncs, for each overwrite", one, ten, syncs)
	one, ten = one+min(syncs, syncsOfOne)*sectorBytes, ten+syncs*sectorBytes // only the small drive compacts an extent
	if ten > 1.2*one {
		t.Errorf("an overwrite writes %.0f bytes, and %.0f with ten times the objects, want at most 1.2 times as many", one, ten)
	}
}
