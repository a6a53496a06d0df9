//go:build integration

package integration

import (
	"testing"
	"time"

	"cairn/s3api/kms"
	"cairn/server/core"
	"cairn/test/testkit/bubble"
	"cairn/test/testkit/harness"
	"cairn/test/testkit/memfs"
	"cairn/test/testkit/tier"
)

// TestClockDeletesNoKey: a server that starts with a clock that is years ahead, until NTP corrects it, deletes no key
// whose deletion is scheduled for in 30 days.
func TestClockDeletesNoKey(t *testing.T) {
	tier.Integration(t)
	bubble.Test(t, func(t *testing.T) {
		fs := memfs.New()
		var clock bubble.Clock
		start := func() *core.Core {
			return harness.MustOpen(t, harness.Options{FS: fs, Dir: "/data", Zones: 1, DrivesPerZone: 2, Workers: true,
				Env: func(e *core.Env) { e.Now = clock.Now }})
		}
		c := start()
		makePlainBucket(t, c, "bucket")
		k, err := c.Keys.Create(t.Context(), kms.Spec{Account: "tester"})
		if err != nil {
			t.Fatal(err)
		}
		if _, err := c.Keys.ScheduleDeletion(t.Context(), k.ID, 30); err != nil {
			t.Fatal(err)
		}
		time.Sleep(time.Minute)
		closed(t, c)
		clock.Set(3 * 365 * 24 * time.Hour)
		c = start()
		time.Sleep(20 * time.Second)
		if c.Groups.ClockFault().Cause == "" {
			t.Error("the store believes the clock")
		}
		clock.Set(0)
		time.Sleep(time.Minute)
		if err := c.Keys.CancelDeletion(t.Context(), k.ID); err != nil {
			t.Errorf("2 minutes after the deletion was scheduled: %v", err)
		}
		closed(t, c)
	})
}
