package background

import (
	"testing"
	"time"

	"cairn/proto/metapb"
	"cairn/s3api/objects"
	"cairn/server/config"
	"cairn/server/core"
	"cairn/storage/vfsx"
	"cairn/test/testkit/bubble"
	"cairn/test/testkit/harness"
)

// TestLostClockFileDeletesNothingEarly: the loss of clock.json may only make things expire later. The clock is 23 hours
// ahead, and no client ever confirms it.
func TestLostClockFileDeletesNothingEarly(t *testing.T) {
	for name, lose := range map[string]bool{"kept": false, "lost": true} {
		t.Run(name, func(t *testing.T) {
			bubble.Test(t, func(t *testing.T) {
				must := func(err error) {
					t.Helper()
					if err != nil {
						t.Fatal(err)
					}
				}
				fs := vfsx.NewMem()
				var clock bubble.Clock
				open := func() *core.Core {
					c, err := harness.Open(t.Context(), harness.Options{FS: fs, Dir: "/data", Zones: 1, DrivesPerZone: 1, Workers: true,
						Config: func(c *config.Config) { c.LifecycleDay = time.Hour }, Env: func(e *core.Env) { e.Now = clock.Now }})
					must(err)
					return c
				}
				c := open()
				b, err := harness.MakeBucket(t.Context(), c, "bucket")
				must(err)
				must(b.Put(t.Context(), "precious", []byte("precious")))
				must(c.Objects.PutBucketLifecycle(t.Context(), harness.Account, "bucket", &metapb.LifecycleConfig{Rules: []*metapb.LifecycleRule{expiring("", 20)}}))
				must(c.Objects.CreateBucket(t.Context(), harness.Account, "vault", objects.BucketOptions{Region: "us-east-1", ObjectLock: true}))
				must(harness.Bucket{Core: c, Name: "vault"}.Put(t.Context(), "kept", []byte("kept")))
				kept, err := c.Objects.HeadObject(t.Context(), harness.Account, &objects.GetInput{Bucket: "vault", Key: "kept"})
				must(err)
				_, err = c.Objects.PutRetention(t.Context(), harness.Account, objects.VersionRef{Bucket: "vault", Key: "kept", VersionID: kept.VersionID},
					objects.Retention{Mode: "COMPLIANCE", Until: time.Now().Add(20 * time.Hour)}, false)
				must(err)
				harness.TellTime(c)
				time.Sleep(time.Minute)
				clock.Set(23 * time.Hour)
				time.Sleep(15 * time.Minute) // the server's own commands are stamped with the wrong clock
				t.Logf("before the restart, the groups are %v ahead, and Time is %v ahead",
					time.Until(time.UnixMilli(c.Groups.TimeMS())).Round(time.Minute), time.Until(c.Groups.Time().Std()).Round(time.Minute))
				must(c.Close())
				if lose {
					must(fs.Remove("/data/clock.json"))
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
