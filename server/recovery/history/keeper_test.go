package history_test

import (
	"testing"
	"time"

	"cairn/proto/metapb"
	"cairn/server/config"
	"cairn/server/status"
	"cairn/test/testkit/harness"
)

func TestShortLifecycleDayDoesNotShortenHistory(t *testing.T) {
	withBucket(t, bucketKind{history: true}, func(t *testing.T, f *restoreFixture) {
		f.put("old", "a")
		q := f.moment()
		f.must(f.Delete(f.ctx, "a"))
		f.must(f.Core.Close())
		var err error
		f.Core, err = harness.Open(f.ctx, harness.Options{
			FS: f.fs, Dir: "/data", Zones: 1, DrivesPerZone: 1, Workers: true, Config: func(c *config.Config) { c.LifecycleDay = time.Second },
		})
		f.must(err)
		for range 3 {
			harness.TellTime(f.Core)
			time.Sleep(time.Minute)
		}
		earliest := q.At.Add(30 * 24 * time.Hour)
		if plan := f.plan(q); plan.Recreated != 1 || len(plan.Warnings) > 0 || plan.Expires.Before(earliest) {
			t.Errorf("want the version to stay for 30 real days: %+v", plan)
		}
		if h, err := f.Core.History.Set(f.ctx, status.HistoryChange{Bucket: f.Name}); err != nil || h.NextAt.Before(earliest) {
			t.Errorf("want a shorter period to wait for 30 real days: %+v, %v", h, err)
		}
		f.put("new", "b")
		f.must(f.Delete(f.ctx, "b"))
		b, err := f.Core.Meta.BucketNamed(f.ctx, f.Name)
		f.must(err)
		page, err := f.Core.Meta.History(f.ctx, &metapb.HistoryQuery{Bucket: b.Id, Limit: 10})
		if err != nil || len(page.Rows) != 2 {
			t.Fatalf("want two hidden versions, got %v, %v", page, err)
		}
		for _, v := range page.Rows {
			if end := time.UnixMilli(v.Row.History.KeepUntilMs); end.Before(earliest) {
				t.Errorf("want each version to keep its 30 real days when the period ends, got %v", end)
			}
		}
	})
}
