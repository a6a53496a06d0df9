package drive

import (
	"testing"
	"time"

	"cairn/storage/base/errs"
	"cairn/storage/drive/vfsx"
	"cairn/test/testkit"
	"cairn/test/testkit/bubble"

	"github.com/cockroachdb/pebble/v2"
)

func TestTruncatedExtentFailsProbesAndListSumsUntilItsRepair(t *testing.T) {
	for _, sealed := range []bool{false, true} {
		bubble.Test(t, func(t *testing.T) {
			const shardBytes = 5000
			m, kept, cut := newMem(t), shardID(1, 1, 0), shardID(1, 2, 0)
			d := told(t, Config{FS: m, Dir: testDir})
			testkit.Must(t, put(d, kept, shardBytes))
			testkit.Must(t, put(d, cut, shardBytes))
			if sealed {
				testkit.Must(t, d.keeper.seal(d.extents.get(1)))
			}
			testkit.Must(t, d.keeper.flushNow())
			rest := make([]byte, liveFrames(t, d)[1].Off+shardBytes/2)
			m = m.KillClone()
			f, err := m.OpenFile(d.extentPath(1))
			testkit.Must(t, err)
			_, err = f.ReadAt(rest, 0)
			testkit.Must(t, err)
			testkit.Must(t, f.Close())
			testkit.Must(t, vfsx.ReplaceFile(m, d.extentPath(1), rest))

			d = told(t, Config{FS: m, Dir: testDir})
			time.Sleep(time.Minute)
			_, err = d.ListSums(ctx, 1, 1)
			wantKind(t, err, errs.Corrupt)
			testkit.Must(t, d.ReadAt(ctx, kept, 0, nil))
			wantKind(t, d.ReadAt(ctx, cut, 0, nil), errs.Corrupt)

			testkit.Must(t, put(d, cut, shardBytes))
			time.Sleep(time.Minute)
			_, err = d.ListSums(ctx, 1, 1)
			testkit.Must(t, err)
			holds(t, d, kept, shardBytes)
			holds(t, d, cut, shardBytes)
		})
	}
}

func TestScanReportsAShardThatTheIndexLacks(t *testing.T) {
	d, id := told(t, Config{FS: newMem(t), Dir: testDir}), shardID(1, 1, 0)
	testkit.Must(t, put(d, id, 100))
	testkit.Must(t, d.index.db.Delete(appendShardKey(nil, &id), pebble.NoSync))
	wantKind(t, d.Scan(ctx, func(f FrameInfo) error { return f.Err }), errs.Corrupt)
}

func TestYoungExtentThatVanishesInACrashIsReported(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		m := newMem(t)
		d := told(t, Config{FS: m, Dir: testDir})
		time.Sleep(time.Hour) // the extent has only epochs so far
		testkit.Must(t, put(d, shardID(1, 1, 0), 5000))
		time.Sleep(time.Minute)
		crashed := m.CrashClone(1)
		testkit.Must(t, crashed.Remove(d.extentPath(1)))
		if bad, err := told(t, Config{FS: crashed, Dir: testDir}).Bad(); err != nil || len(bad) != 1 {
			t.Errorf("got the damage %+v and error %v, want the missing extent", bad, err)
		}
	})
}
