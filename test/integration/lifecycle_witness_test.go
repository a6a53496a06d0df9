//go:build integration

package integration

import (
	"fmt"
	"testing"
	"time"

	"cairn/proto/metapb"
	"cairn/s3api"
	"cairn/s3api/objects"
	"cairn/server/config"
	"cairn/server/core"
	"cairn/server/status"
	"cairn/storage/topology"
	"cairn/test/testkit"
	"cairn/test/testkit/bubble"
	"cairn/test/testkit/harness"
	"cairn/test/testkit/memfs"
	"cairn/test/testkit/tier"
)

// TestServerIsNoWitnessOfItsClock starts a store whose clock is ahead for some minutes. Clients with correct clocks are
// rejected. An audit trail records that, and the server itself writes the records to a bucket. These writes must not
// count as clients that confirm the clock. No rule and no end of a retention may act on such a clock, however little it
// is ahead.
func TestServerIsNoWitnessOfItsClock(t *testing.T) {
	tier.Integration(t)
	for _, ahead := range []time.Duration{0, 23 * time.Hour, 25 * time.Hour, 3 * 365 * 24 * time.Hour} {
		for _, trail := range []bool{false, true} {
			t.Run(fmt.Sprintf("%v ahead, audit trail %v", ahead, trail), func(t *testing.T) {
				bubble.Test(t, func(t *testing.T) { checkClockWitness(t, topology.FormatNewest, trail, ahead) })
			})
		}
	}
	for _, ahead := range []time.Duration{30 * time.Minute, 23 * time.Hour} {
		t.Run(fmt.Sprintf("%v ahead, the upgrade is not final", ahead), func(t *testing.T) {
			bubble.Test(t, func(t *testing.T) { checkClockWitness(t, topology.FormatOldest, false, ahead) })
		})
	}
}

func checkClockWitness(t *testing.T, format topology.Format, trail bool, wrong time.Duration) {
	const day = 20 * time.Minute
	fs := memfs.New()
	var clock bubble.Clock
	open := func() (*core.Core, harness.Bucket) {
		c := harness.MustOpen(t, harness.Options{FS: fs, Dir: "/data", Zones: 1, DrivesPerZone: 2, Workers: true, Log: testing.Verbose(),
			Config: func(c *config.Config) { c.LifecycleDay = day },
			Tune: func(t *core.Tuning) {
				t.Controller.Format, t.Controller.KeepFormat = format, format != topology.FormatNewest
			},
			Env: func(e *core.Env) { e.Now = clock.Now }})
		b := harness.MustMakeBucket(t, c, "bucket")
		return c, b
	}
	c, b := open()
	time.Sleep(time.Until(time.Now().Truncate(day).Add(day + time.Minute))) // soon after midnight
	testkit.Must(t, b.Put(t.Context(), "precious", []byte("precious")))
	testkit.Must(t, c.Objects.PutBucketLifecycle(t.Context(), harness.Account, "bucket", &metapb.LifecycleConfig{Rules: []*metapb.LifecycleRule{expiring("", 1)}}))
	testkit.Must(t, c.Objects.CreateBucket(t.Context(), harness.Account, "vault", objects.BucketOptions{Region: "us-east-1", ObjectLock: true}))
	testkit.Must(t, harness.Bucket{Core: c, Name: "vault"}.Put(t.Context(), "kept", []byte("kept")))
	kept, err := c.Objects.HeadObject(t.Context(), harness.Account, &objects.GetInput{Bucket: "vault", Key: "kept"})
	testkit.Must(t, err)
	until := objects.Retention{Mode: "COMPLIANCE", Until: time.Now().Add(day)}
	_, err = c.Objects.PutRetention(t.Context(), harness.Account, objects.VersionRef{Bucket: "vault", Key: "kept", VersionID: kept.VersionID}, until, false)
	testkit.Must(t, err)
	if trail {
		testkit.Must(t, c.Objects.CreateBucket(t.Context(), objects.Account{ID: config.AccountID("root"), DisplayName: "root"}, "trail", objects.BucketOptions{Region: "us-east-1"}))
		testkit.Must(t, c.Audit.SetTrail(t.Context(), status.Trail{Bucket: "trail"}))
	}
	time.Sleep(time.Minute)
	testkit.Must(t, c.Close())

	clock.Set(wrong)
	c, b = open()
	for range 5 {
		testkit.Must(t, c.Audit.Record(&s3api.Call{ID: "1", Received: clock.Now(), Service: "s3", Operation: "ListBuckets", Action: "s3:ListAllMyBuckets", ReadOnly: true, SourceIP: "192.0.2.1", Status: 403,
			ErrorCode: "RequestTimeTooSkewed", ObjectSize: -1}))
		time.Sleep(time.Minute)
	}
	_, err = c.Objects.DeleteObject(t.Context(), harness.Account, "vault", objects.DeleteItem{Key: "kept", VersionID: kept.VersionID})
	if err == nil {
		t.Error("what COMPLIANCE keeps for 20 minutes was deleted after 7")
	}
	clock.Set(0)
	time.Sleep(time.Minute)
	if got, err := b.Get(t.Context(), "precious"); err != nil {
		t.Errorf("%q, %v: an object of 8 minutes was deleted by a rule of 20; the store's time is %v", got, err, time.UnixMilli(c.Groups.TimeMS()).UTC())
	}

	harness.TellTime(c)
	time.Sleep(2 * day)
	if _, err := b.Get(t.Context(), "precious"); err == nil {
		t.Error("after two days it exists still")
	}
	if _, err := c.Objects.DeleteObject(t.Context(), harness.Account, "vault", objects.DeleteItem{Key: "kept", VersionID: kept.VersionID}); err != nil {
		t.Errorf("after two days it is locked still: %v", err)
	}
	testkit.Must(t, c.Close())
}
