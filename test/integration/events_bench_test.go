//go:build integration

package integration

import (
	"bytes"
	"encoding/json"
	"fmt"
	"net/http"
	"net/http/httptest"
	"sync"
	"testing"
	"time"

	"cairn/proto/metapb"
	"cairn/server/config"
	"cairn/server/core"
	"cairn/test/testkit"
	"cairn/test/testkit/harness"
	"cairn/test/testkit/wait"
)

// BenchmarkWebhook measures the events of 4 KiB uploads, with a real disk and a webhook on the loopback interface. The
// uploads bypass HTTP, so they are faster than those of any client.
//
//	go test -tags integration -run '^$' -bench Webhook -benchtime 1x ./test/integration
func BenchmarkWebhook(b *testing.B) {
	for _, c := range []webhookCase{
		{name: "200ms", uploads: 800, delay: 200 * time.Millisecond},
		{name: "200ms,concurrency=128", uploads: 2500, delay: 200 * time.Millisecond, concurrency: "128"},
		{name: "immediate", uploads: 20000},
		{name: "one-key-fails", uploads: 5000, oneFails: true},
	} {
		b.Run(c.name, func(b *testing.B) {
			for b.Loop() {
				c.run(b)
			}
		})
	}
}

type webhookCase struct {
	name, concurrency string
	uploads           int
	delay             time.Duration
	oneFails          bool
}

// timedReceiver is a webhook that measures when events arrive, and fails for the key "corrupt".
type timedReceiver struct {
	delay time.Duration

	mu      sync.Mutex
	arrived map[string]bool
	last    time.Time
	lagMax  time.Duration
}

func (r *timedReceiver) ServeHTTP(w http.ResponseWriter, req *http.Request) {
	var body struct {
		Records [1]struct {
			EventTime time.Time
			S3        struct{ Object struct{ Key string } }
		}
	}
	record := &body.Records[0]
	if json.NewDecoder(req.Body).Decode(&body) != nil || record.S3.Object.Key == "corrupt" {
		w.WriteHeader(http.StatusInternalServerError)
		return
	}
	time.Sleep(r.delay)
	r.mu.Lock()
	defer r.mu.Unlock()
	r.arrived[record.S3.Object.Key], r.last, r.lagMax = true, time.Now(), max(r.lagMax, time.Since(record.EventTime))
}

func (c webhookCase) run(b *testing.B) {
	ctx, r := b.Context(), &timedReceiver{delay: c.delay, arrived: map[string]bool{}}
	server := httptest.NewServer(r)
	defer server.Close()
	cfg := config.Default()
	cfg.DataDir = b.TempDir()
	store, err := core.Open(ctx, cfg, core.Env{})
	testkit.Must(b, err)
	defer func() { testkit.Must(b, store.Close()) }()
	settings := []*metapb.KV{{Name: "url", Value: server.URL}, {Name: "concurrency", Value: c.concurrency}}
	testkit.Must(b, store.Events.AddTarget(ctx, &metapb.SysTarget{Name: "hook", Kind: "webhook", Settings: settings}, nil, false))
	bucket := harness.MustMakeBucket(b, store, "photos")
	rules := &metapb.NotificationConfig{Rules: []*metapb.NotificationRule{{
		Id: "all", Kind: metapb.NotificationRule_KIND_QUEUE, Arn: "arn:aws:sqs:::hook", Events: []string{"s3:ObjectCreated:*"},
	}}}
	testkit.Must(b, store.Objects.PutBucketNotification(ctx, harness.Account, "photos", rules))
	time.Sleep(time.Second) // until delivery has found the new range

	content, began := bytes.Repeat([]byte{1}, 4<<10), time.Now()
	if c.oneFails {
		testkit.Must(b, bucket.Put(ctx, "corrupt", content))
	}
	const clients = 16
	var wg sync.WaitGroup
	for client := range clients {
		wg.Go(func() {
			for i := client; i < c.uploads && !b.Failed(); i += clients {
				if err := bucket.Put(ctx, fmt.Sprint("k", i), content); err != nil {
					b.Error(err)
				}
			}
		})
	}
	wg.Wait()
	b.ReportMetric(float64(c.uploads)/time.Since(began).Seconds(), "PUTs/s")
	wait.Until(b, time.Minute, "all events arrive", func() bool {
		r.mu.Lock()
		defer r.mu.Unlock()
		b.ReportMetric(float64(len(r.arrived))/r.last.Sub(began).Seconds(), "events/s")
		b.ReportMetric(r.lagMax.Seconds(), "max-lag-s")
		return len(r.arrived) == c.uploads
	})
}
