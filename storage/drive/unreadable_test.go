package drive

import (
	"fmt"
	"strings"
	"syscall"
	"testing"
	"time"

	"cairn/storage"
	"cairn/storage/base/errs"
	"cairn/storage/drive/extent"
	"cairn/test/testkit"
	"cairn/test/testkit/bubble"
	"cairn/test/testkit/memfs"
	"cairn/test/testkit/tier"
)

const sectorShardBytes = 10_000

// crashedWithShards returns a killed drive whose index knows none of its n shards, and their frames.
func crashedWithShards(t *testing.T, n uint64) (m *memfs.Mem, path string, frames []FrameInfo) {
	m = newMem(t)
	d := told(t, Config{FS: m, Dir: testDir})
	testkit.Must(t, d.keeper.seal(d.extents.get(1))) // it has the epochs
	for i := range n {
		testkit.Must(t, put(d, shardID(1, i, 0), sectorShardBytes))
	}
	return m.KillClone(), d.extentPath(2), liveFrames(t, d)
}

func breakSector(t *testing.T, m *memfs.Mem, path string, off int64) (cure func()) {
	t.Helper()
	cure, err := m.BreakSector(path, off)
	testkit.Must(t, err)
	return cure
}

func TestAnyUnreadableSectorOfTheIndexCostsNoShard(t *testing.T) {
	tier.CI(t)
	const shards = 400
	m := newMem(t)
	d := told(t, small(m))
	testkit.Must(t, d.SetEpochs(ctx, map[storage.PGID]storage.Epoch{9: 7}))
	for i := range shards {
		id := shardID(storage.PGID(1+i%3), uint64(i), 0)
		if testkit.Must(t, put(d, id, 200)); i%10 == 0 {
			testkit.Must(t, remove(d, id))
		}
	}
	testkit.Must(t, d.Close())
	names, err := m.List(testDir + "/index")
	testkit.Must(t, err)
	for _, name := range names {
		path := testDir + "/index/" + name
		info, err := m.Stat(path)
		testkit.Must(t, err)
		for off := int64(0); off < info.Size(); off += sectorBytes {
			t.Run(fmt.Sprint(name, " at ", off), func(t *testing.T) {
				t.Parallel() // it mostly waits between attempts to read
				broken := m.KillClone()
				breakSector(t, broken, path, off)
				readThrough(t, open(t, small(broken)), small(broken), shards)
			})
		}
	}
}

func TestIndexIsKeptAfterAShortReadFailureOrOnADeadDisk(t *testing.T) {
	for name, fault := range map[string]memfs.Fault{
		"single error": {Ops: memfs.OpRead, Path: ".sst", Err: syscall.EIO, Times: 1},
		"two errors":   {Ops: memfs.OpRead, Path: ".sst", Err: syscall.EIO, Times: 2},
		"dead disk":    {Ops: memfs.OpRead | memfs.OpMutate, Path: "/index", Err: syscall.EIO},
	} {
		m := newMem(t)
		testkit.Must(t, told(t, small(m)).Close())
		f, err := m.Create(testDir+"/index/witness", "")
		testkit.Must(t, err)
		testkit.Must(t, f.Close())
		cure := m.Inject(fault)
		if d, err := Open(small(m)); err == nil {
			testkit.Must(t, d.Close())
		}
		cure()
		open(t, small(m))
		if _, err := m.Stat(testDir + "/index/witness"); err != nil {
			t.Errorf("%s: the index was deleted, want it kept: %v", name, err)
		}
	}
}

func TestSkippedRangeIsReadAgainWhileTheDriveRuns(t *testing.T) {
	for _, restart := range []bool{false, true} {
		bubble.Test(t, func(t *testing.T) {
			m, path, frames := crashedWithShards(t, 6)
			cure := breakSector(t, m, path, frames[3].Off)
			d, hidden := told(t, Config{FS: m, Dir: testDir}), frames[3].Header.ID
			if !d.SkippedData() {
				t.Fatal("no data counts as skipped, want the store to be told")
			}
			testkit.Must(t, d.AcceptSkippedData())
			for _, f := range frames {
				if f.Header.ID != hidden {
					testkit.Must(t, remove(d, f.Header.ID))
				}
			}
			time.Sleep(3 * d.cfg.TombstoneTTL) // until nothing else keeps the file
			wantKind(t, d.ReadAt(ctx, hidden, 0, nil), errs.NotFound)
			if n := d.extents.get(2).uncleared.Load(); n != 0 {
				t.Errorf("%d removed frames wait for their holes, want none", n)
			}
			testkit.Must(t, d.Scan(ctx, func(f FrameInfo) error { return f.Err }))
			time.Sleep(time.Second)
			if cure(); restart {
				testkit.Must(t, d.Close())
				d = told(t, Config{FS: m, Dir: testDir})
				time.Sleep(time.Second)
			} else {
				time.Sleep(rereadPauseMax)
			}
			holds(t, d, hidden, sectorShardBytes)
			if bad, err := d.Bad(); err != nil || len(bad) > 0 || d.SkippedData() || d.Stats().Shards != 1 {
				t.Errorf("got the ranges %+v, %v and %+v, want one shard and nothing to report", bad, err, d.Stats())
			}
		})
	}
}

func TestFrameThatIsReadLateUndoesNoLaterChange(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		m := newMem(t)
		d := told(t, Config{FS: m, Dir: testDir})
		removed, repaired, returned := shardID(1, 1, 0), shardID(1, 2, 0), shardID(1, 3, 0)
		testkit.Must(t, put(d, shardID(1, 0, 0), 2*sectorBytes))
		testkit.Must(t, put(d, removed, 100))
		testkit.Must(t, put(d, repaired, 100))
		testkit.Must(t, d.Release(ctx, 1, 1, []storage.ChunkID{returned.Chunk}))
		at := liveFrames(t, d)[1].Off
		m = m.KillClone()
		cure := breakSector(t, m, d.extentPath(1), at)
		d = told(t, Config{FS: m, Dir: testDir})
		testkit.Must(t, remove(d, removed))
		testkit.Must(t, put(d, repaired, 100))
		testkit.Must(t, put(d, returned, 100))
		cure()
		time.Sleep(time.Hour)
		wantKind(t, d.ReadAt(ctx, removed, 0, nil), errs.Gone)
		holds(t, d, repaired, 100)
		holds(t, d, returned, 100)
		testkit.Must(t, d.CrossCheck(ctx, func(m Mismatch) error { return fmt.Errorf("%+v", m) }))
	})
}

func TestUnreportedRangeOutlivesItsExtent(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		m, path, frames := crashedWithShards(t, 2)
		testkit.Must(t, m.XorByte(path, frames[0].Off+9, 1))
		d := told(t, Config{FS: m, Dir: testDir})
		testkit.Must(t, remove(d, frames[1].Header.ID))
		if time.Sleep(time.Hour); d.extents.get(2) != nil {
			t.Fatal("the extent is left, want it deleted")
		}
		testkit.Must(t, d.Close())
		if !told(t, Config{FS: m, Dir: testDir}).SkippedData() {
			t.Error("no data counts as skipped, want that until the store is told")
		}
	})
}

func TestLostFirstSectorHidesNoShard(t *testing.T) {
	for _, loss := range []string{"zeroed", "unreadable", "unreadable, and the next one for a while"} {
		t.Run(loss, func(t *testing.T) {
			bubble.Test(t, func(t *testing.T) {
				m, path, frames := crashedWithShards(t, 1) // with more, the search for the salt takes seconds
				if loss == "zeroed" {
					testkit.Must(t, m.ZeroSector(path, 0))
				} else {
					breakSector(t, m, path, 0)
				}
				cure := func() {}
				if strings.Contains(loss, "next") {
					cure = breakSector(t, m, path, extent.FileHeaderBytes)
				}
				d := told(t, Config{FS: m, Dir: testDir})
				time.Sleep(time.Second)
				cure()
				time.Sleep(time.Hour)
				holds(t, d, frames[0].Header.ID, sectorShardBytes)
				if _, err := m.Stat(path); err == nil {
					t.Error("the damaged file is left, want it rewritten")
				}
			})
		})
	}
}
