//go:build integration

package integration

import (
	"testing"
	"time"

	"cairn/proto/metapb"
	"cairn/s3api/objects"
	"cairn/server/config"
	"cairn/server/core"
	"cairn/test/testkit"
	"cairn/test/testkit/bubble"
	"cairn/test/testkit/harness"
	"cairn/test/testkit/memfs"
)

// TestLostClockFileDeletesNothingEarly: the loss of clock.json may only make things expire later. The clock is 23 hours
// ahead, and no client ever confirms it.
func TestLostClockFileDeletesNothingEarly(t *testing.T) {
	for name, lose := range map[string]bool{"kept": false, "lost": true} {
		t.Run(name, func(t *testing.T) {
			bubble.Test(t, func(t *testing.T) {
				fs := memfs.New()
				var clock bubble.Clock
				open := func() *core.Core {
					return harness.MustOpen(t, harness.Options{FS: fs, Dir: "/data", Zones: 1, DrivesPerZone: 1, Workers: true,
						Config: func(c *config.Config) { c.LifecycleDay = time.Hour }, Env: func(e *core.Env) { e.Now = clock.Now }})
				}
				c := open()
				b := harness.MustMakeBucket(t, c, "bucket")
				testkit.Must(t, b.Put(t.Context(), "precious", []byte("precious")))
				testkit.Must(t, c.Objects.PutBucketLifecycle(t.Context(), harness.Account, "bucket", &metapb.LifecycleConfig{Rules: []*metapb.LifecycleRule{expiring("", 20)}}))
				testkit.Must(t, c.Objects.CreateBucket(t.Context(), harness.Account, "vault", objects.BucketOptions{Region: "us-east-1", ObjectLock: true}))
				testkit.Must(t, harness.Bucket{Core: c, Name: "vault"}.Put(t.Context(), "kept", []byte("kept")))
				kept, err := c.Objects.HeadObject(t.Context(), harness.Account, &objects.GetInput{Bucket: "vault", Key: "kept"})
				testkit.Must(t, err)
				_, err = c.Objects.PutRetention(t.Context(), harness.Account, objects.VersionRef{Bucket: "vault", Key: "kept", VersionID: kept.VersionID},
					objects.Retention{Mode: "COMPLIANCE", Until: time.Now().Add(20 * time.Hour)}, false)
				testkit.Must(t, err)
				harness.TellTime(c)
				time.Sleep(time.Minute)
				clock.Set(23 * time.Hour)
				time.Sleep(15 * time.Minute) // the server's own commands are stamped with the wrong clock
				t.Logf("before the restart, the groups are %v ahead, and Time is %v ahead",
					time.Until(time.UnixMilli(c.Groups.TimeMS())).Round(time.Minute), time.Until(c.Groups.Time().Std()).Round(time.Minute))
				testkit.Must(t, c.Close())
				if lose {
					testkit.Must(t, fs.Remove("/data/clock.json"))
				}
				c = open()
				defer c.Close()
				time.Sleep(10 * time.Minute)
				if ahead := time.Until(c.Groups.Time().Std()); ahead > time.Second {
					t.Errorf("the proven time is %v ahead", ahead.Round(time.Minute))
				}
				if _, err := (harness.Bucket{Core: c, Name: "bucket"}).Get(t.Context(), "precious"); err != nil {
					t.Errorf("an object that expires in 20 hours: %v", err)
				}
				if _, err := c.Objects.DeleteObject(t.Context(), harness.Account, "vault", objects.DeleteItem{Key: "kept", VersionID: kept.VersionID}); err == nil {
					t.Error("a version with 19 hours of COMPLIANCE retention left was deleted")
				}
			})
		})
	}
}
