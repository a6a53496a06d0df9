//go:build integration

package integration

import (
	"testing"
	"time"

	"cairn/s3api/objects"
	"cairn/server/core"
	"cairn/storage"
	"cairn/test/testkit"
	"cairn/test/testkit/bubble"
	"cairn/test/testkit/harness"
	"cairn/test/testkit/memfs"
	"cairn/test/testkit/tier"
	"cairn/test/testkit/wait"
)

func TestMetadataSpreadsOverAllDrivesAsItGrows(t *testing.T) {
	tier.Integration(t)
	t.Run("five voters", func(t *testing.T) { metadataSpreads(t, 3, 4, 5) })
	t.Run("pairs", func(t *testing.T) { metadataSpreads(t, 2, 2, 2) })
}

func metadataSpreads(t *testing.T, zones, drivesPerZone, voters int) {
	bubble.Test(t, func(t *testing.T) {
		ctx := t.Context()
		c := harness.MustOpen(t, harness.Options{FS: memfs.New(), Dir: "/data", Zones: zones, DrivesPerZone: drivesPerZone,
			Workers: true, Log: testing.Verbose(), Tune: func(tune *core.Tuning) {
				tune.Splits.RowsMax, tune.SplitEvery = 100, 200*time.Millisecond
				tune.Load.Every, tune.Load.Cooldown = time.Second, 5*time.Second
			}})
		defer c.Close()
		testkit.Must(t, c.Objects.CreateBucket(ctx, harness.Account, "bucket", objects.BucketOptions{Region: "us-east-1"}))
		const count = 300
		for i := range count { // while ranges split and move
			testkit.Must(t, put(ctx, c, "bucket", key(0, i), "x"))
			time.Sleep(200 * time.Millisecond)
		}
		used := map[storage.DriveID]bool{}
		if !wait.Poll(3*time.Minute, time.Second, func() bool {
			clear(used)
			for _, g := range c.Controller.Topology().Groups {
				if len(g.Replicas) != voters {
					return false
				}
				for _, r := range g.Replicas {
					used[r.Drive] = true
				}
			}
			return len(used) == zones*drivesPerZone
		}) {
			t.Errorf("the metadata is on %d drives, want all %d", len(used), zones*drivesPerZone)
		}
		if n, err := objectCount(ctx, c); n != count || err != nil {
			t.Errorf("the store has %d objects, %v, want %d", n, err, count)
		}
	})
}
