package livetrace

import (
	"context"
	"testing"
	"testing/synctest"
	"time"

	"cairn/s3api"
	"cairn/s3api/objects"
	"cairn/server/status"
	"cairn/storage/base/errs"
	"cairn/test/testkit/bubble"
)

func deniedCall() *s3api.Call {
	return &s3api.Call{Service: "s3", Operation: "GetObject", Bucket: "photos", Key: "2026/a", Status: 403, ErrorCode: "AccessDenied",
		Took: time.Second, AccessKey: "KEY", Account: objects.Account{ID: "1", DisplayName: "ann"}}
}

func TestSlowWatcherDelaysNoOneAndLearnsWhatItMissed(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		const total = queueMax + 100
		var hub Hub
		var seen, dropped [2]int64
		resume := make(chan struct{})
		for i := range 2 {
			go hub.Watch(t.Context(), status.TraceFilter{}, func(batch []status.TraceEvent) error {
				if i == 0 {
					<-resume
				}
				for _, e := range batch {
					if dropped[i] += e.Dropped; e.Request != nil {
						seen[i]++
					}
				}
				return nil
			})
		}
		for range total {
			synctest.Wait()
			hub.Trace(deniedCall()) // waiting would be a deadlock
		}
		close(resume)
		synctest.Wait()
		if seen != [2]int64{queueMax, total} || dropped != [2]int64{100, 0} {
			t.Errorf("seen %v, dropped %v, want only the slow watcher to miss 100", seen, dropped)
		}
	})
}

func TestWatchersAreLimitedAndLeaveNoCost(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		var hub Hub
		ctx, cancel := context.WithCancel(t.Context())
		watch := func() error {
			return hub.Watch(ctx, status.TraceFilter{}, func([]status.TraceEvent) error { return nil })
		}
		for range watchersMax {
			go watch()
		}
		synctest.Wait()
		if err := watch(); !errs.Is(err, errs.Busy) {
			t.Errorf("%v, want Busy", err)
		}
		cancel()
		synctest.Wait()
		if err := watch(); hub.Watched() || errs.Is(err, errs.Busy) {
			t.Errorf("watched: %v, %v, want no watcher left", hub.Watched(), err)
		}
	})
}

func TestEachFilterSelects(t *testing.T) {
	other := &s3api.Call{Service: "s3", Operation: "HeadObject", Bucket: "photos2", Key: "2027/a", Status: 304, ErrorCode: "NotModified",
		SourceBucket: "photos3", SourceKey: "2027/b", Keys: []s3api.KeyResult{{Key: "2027/c"}}}
	for _, f := range []status.TraceFilter{{Bucket: "photos"}, {Prefix: "2026/"}, {User: "ann"}, {User: "KEY"}, {Action: "getobject"},
		{Action: "s3:GetObject"}, {Errors: true}, {Denied: true}, {Slower: time.Second}} {
		if !matches(&f, deniedCall()) || matches(&f, other) {
			t.Errorf("%+v: want it to select only the denied call", f)
		}
	}
}

func BenchmarkRequest(b *testing.B) {
	for name, watcher := range map[string]func(context.Context){"unwatched": nil, "watched": func(context.Context) {}, "stalled": func(ctx context.Context) { <-ctx.Done() }} {
		b.Run(name, func(b *testing.B) {
			var hub Hub
			if ctx := b.Context(); watcher != nil {
				go hub.Watch(ctx, status.TraceFilter{}, func([]status.TraceEvent) error { watcher(ctx); return nil })
			}
			c := deniedCall()
			b.ReportAllocs()
			for b.Loop() {
				if hub.Watched() {
					hub.Trace(c)
				}
			}
		})
	}
}
