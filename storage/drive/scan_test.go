package drive

import (
	"slices"
	"syscall"
	"testing"
	"time"

	"cairn/storage/base/errs"
	"cairn/test/testkit"
	"cairn/test/testkit/bubble"
	"cairn/test/testkit/memfs"
)

func TestScanContinuesAfterEveryFrame(t *testing.T) {
	d := told(t, small(newMem(t)))
	for i := range uint64(12) {
		testkit.Must(t, put(d, shardID(1, i, 0), 100_001))
	}
	scan := func(from uint64) (positions []uint64) {
		testkit.Must(t, d.ScanFrom(ctx, from, func(f FrameInfo) error {
			positions = append(positions, f.Next())
			return f.Err
		}))
		return positions
	}
	all := scan(0)
	for i := range 12 {
		if got := scan(all[i]); !slices.Equal(got, all[i+1:]) {
			t.Errorf("after frame %d: got the positions %x, want %x", i, got, all[i+1:])
		}
	}
}

func TestShardThatRecoveryCouldNotReadIsReportedAndKept(t *testing.T) {
	for _, repaired := range []bool{false, true} {
		bubble.Test(t, func(t *testing.T) {
			const shardBytes = 100_000
			m, skipped := newMem(t), shardID(1, 3, 0)
			d := told(t, Config{FS: m, Dir: testDir})
			for i := range uint64(4) {
				testkit.Must(t, put(d, shardID(1, i, 0), shardBytes))
			}
			at := liveFrames(t, d)[3].Off + shardBytes/2
			m = m.KillClone()
			cure, err := m.BreakSector(d.extentPath(1), at)
			testkit.Must(t, err)
			d = told(t, Config{FS: m, Dir: testDir})
			testkit.Must(t, m.XorByte(d.extentPath(1), fileHeaderBytes+9, 1)) // so that the scan causes a compaction
			reported := false
			testkit.Must(t, d.Scan(ctx, func(f FrameInfo) error {
				reported = reported || (f.Header.ID == skipped && f.Err != nil)
				return nil
			}))
			if !reported {
				t.Error("the scan accepts the skipped shard, want an error")
			}
			time.Sleep(time.Hour)
			if repaired {
				testkit.Must(t, put(d, skipped, shardBytes))
				if time.Sleep(2 * time.Hour); d.extents.get(1) != nil {
					t.Error("the damaged extent is left after the repair, want it rewritten")
				}
			}
			testkit.Must(t, d.Close())
			cure()
			testkit.Must(t, m.RemoveAll(testDir+"/index"))
			holds(t, told(t, Config{FS: m, Dir: testDir}), skipped, shardBytes)
		})
	}
}

func TestUnreadableLastBatchIsNotTakenForATornWrite(t *testing.T) {
	for reads := 1; reads < 4; reads++ { // that succeed: of the file's header, the frame's header and the payload
		bubble.Test(t, func(t *testing.T) {
			const shardBytes = 100_000
			m, id := newMem(t), shardID(1, 1, 0)
			testkit.Must(t, put(told(t, Config{FS: m, Dir: testDir}), id, shardBytes))
			m = m.KillClone()
			m.Inject(memfs.Fault{Ops: memfs.OpRead, Path: "/extents/", Err: syscall.EIO, After: reads, Times: 1})
			d := told(t, Config{FS: m, Dir: testDir})
			time.Sleep(time.Hour)
			_ = d.Scan(ctx, func(FrameInfo) error { return nil }) // it meets the fault if the start has not
			time.Sleep(time.Hour)
			testkit.Must(t, d.Close())
			testkit.Must(t, m.RemoveAll(testDir+"/index"))
			holds(t, told(t, Config{FS: m, Dir: testDir}), id, shardBytes)
		})
	}
}

func TestLastShardSurvivesReadErrorsOfAnyKindAndDuration(t *testing.T) {
	const headerReads = 4 // attempts before a scanner gives up a header
	for name, c := range map[string]struct {
		err          error
		times, zeros int
	}{
		"the error is not one of the medium": {syscall.ETIMEDOUT, headerReads, 0},
		"the shard ends with zeros":          {syscall.EIO, headerReads, 1024},
		"the compaction cannot read either":  {syscall.EIO, 40, 0},
	} {
		t.Run(name, func(t *testing.T) {
			bubble.Test(t, func(t *testing.T) {
				m, id := newMem(t), shardID(1, 1, 0)
				want := append(payload(id, 5000), make([]byte, c.zeros)...)
				d := told(t, Config{FS: m, Dir: testDir})
				testkit.Must(t, d.keeper.seal(d.extents.get(1)))
				testkit.Must(t, d.Append(ctx, header(id), want, nil))
				m = m.KillClone()
				m.Inject(memfs.Fault{Ops: memfs.OpRead, Path: d.extentPath(2), Err: c.err, After: 1, Times: c.times})
				d = told(t, Config{FS: m, Dir: testDir})
				time.Sleep(2 * time.Hour)
				testkit.Must(t, d.Close())
				testkit.Must(t, m.RemoveAll(testDir+"/index"))
				got, err := read(told(t, Config{FS: m, Dir: testDir}), id, 0, len(want))
				if err != nil || !slices.Equal(got, want) {
					t.Errorf("got the error %v with a rebuilt index, want the acknowledged shard", err)
				}
			})
		})
	}
}

func TestFailedStartDoesNotForgetWhatItCouldNotRead(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		const shards, shardBytes = 1500, 5000 // enough for the recovery to flush the index
		m := newMem(t)
		d := told(t, Config{FS: m, Dir: testDir})
		for i := range uint64(shards) {
			testkit.Must(t, put(d, shardID(1, i, 0), shardBytes))
		}
		m = m.KillClone()
		m.Inject(memfs.Fault{Ops: memfs.OpRead, Path: "/extents/", Err: syscall.EIO, After: 3, Times: 5})
		m.Inject(memfs.Fault{Ops: memfs.OpRead, Path: "/extents/", Err: syscall.ESTALE, After: 100, Times: 1000})
		_, err := Open(Config{FS: m, Dir: testDir, MemTableBytes: 64 << 10})
		wantKind(t, err, errs.DriveFailed)

		m = m.KillClone() // without the faults
		d = told(t, Config{FS: m, Dir: testDir})
		if !d.SkippedData() {
			t.Fatal("no data counts as skipped, want the range of the first start")
		}
		time.Sleep(time.Second)
		for i := range uint64(shards) {
			holds(t, d, shardID(1, i, 0), shardBytes)
		}
	})
}

func TestScanReportsAndEvacuatesAFileWithoutItsHeader(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		const shardBytes = 10_000
		m, id := newMem(t), shardID(1, 1, 0)
		d := told(t, Config{FS: m, Dir: testDir})
		testkit.Must(t, put(d, id, shardBytes))
		for off := range int64(fileHeaderBytes) { // all copies of it
			testkit.Must(t, m.XorByte(d.extentPath(1), off, 1))
		}
		scan := func() error { return d.Scan(ctx, func(f FrameInfo) error { return f.Err }) }
		if scan() == nil {
			t.Error("the scan finds nothing, want the damaged header")
		}
		if err := scan(); err != nil {
			t.Errorf("the next scan returns %v, want the header to be repaired already", err)
		}
		crashed := m.CrashClone(0)
		testkit.Must(t, crashed.RemoveAll(testDir+"/index"))
		holds(t, told(t, Config{FS: crashed, Dir: testDir}), id, shardBytes)
		time.Sleep(2 * retryAfter)
		testkit.Must(t, scan())
		testkit.Must(t, d.Close())
		testkit.Must(t, m.RemoveAll(testDir+"/index"))
		holds(t, told(t, Config{FS: m, Dir: testDir}), id, shardBytes)
	})
}
