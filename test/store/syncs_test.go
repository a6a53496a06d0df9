package store

import (
	"sync/atomic"
	"testing"
	"testing/synctest"

	"cairn/server/core"
	"cairn/storage/drive"
	"cairn/test/testkit"
	"cairn/test/testkit/bubble"
	"cairn/test/testkit/harness"
	"cairn/test/testkit/memfs"
	"cairn/test/testkit/tier"
)

// A PUT syncs the log of each voter and each drive with a shard once. A GET syncs nothing.
func TestRequestsSyncEachDriveAtMostOnceForDataAndOnceForMetadata(t *testing.T) {
	tier.CI(t)
	const voters = 5
	bubble.Test(t, func(t *testing.T) {
		fs := memfs.New()
		c := harness.MustOpen(t, harness.Options{FS: fs, Dir: "/store", Zones: 3, DrivesPerZone: 2, Tune: func(t *core.Tuning) {
			t.Drive = func(*drive.Config) {} // extents of the real size
		}})
		defer c.Close()
		bucket := harness.MustMakeBucket(t, c, "bucket")
		testkit.Must(t, bucket.Put(t.Context(), "first", make([]byte, 1<<20)))
		var syncs atomic.Int64
		synctest.Wait()
		fs.SetHook(func(op memfs.Op, _ string) error {
			if op&(memfs.OpSync|memfs.OpSyncDir) != 0 {
				syncs.Add(1)
			}
			return nil
		})
		for key, want := range map[string]struct{ bytes, drives int }{"inline": {100, 0}, "copies": {4096, 3}, "shards": {8 << 20, 6}} {
			testkit.Must(t, bucket.Put(t.Context(), key, make([]byte, want.bytes)))
			_, err := bucket.Get(t.Context(), key)
			testkit.Must(t, err)
			synctest.Wait()
			if got := int(syncs.Swap(0)); got != voters+want.drives {
				t.Errorf("a PUT and a GET of %d bytes took %d syncs, want %d", want.bytes, got, voters+want.drives)
			}
		}
	})
}
