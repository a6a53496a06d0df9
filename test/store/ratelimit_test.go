package store

import (
	"context"
	"fmt"
	"net/http/httptest"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"cairn/proto/sitepb"
	"cairn/s3api"
	"cairn/s3api/objects"
	"cairn/s3api/rules/limit"
	"cairn/server/core"
	"cairn/server/monitoring/metrics"
	"cairn/storage/drive/vfsx"
	"cairn/test/testkit"
	"cairn/test/testkit/bubble"
	"cairn/test/testkit/cores"
	"cairn/test/testkit/harness"
	"cairn/test/testkit/sdktest"
	"cairn/test/testkit/tier"
)

// throttled is the S3 API of one node, with the callers of userWith. Their users have the limits in user.
type throttled struct {
	door
	core    *core.Core
	metrics *metrics.Metrics
	user    limit.User
}

func newThrottled(t *testing.T, c *core.Core) *throttled {
	s := &throttled{t: t, core: c, metrics: metrics.New(nil)}
	var err error
	s.h, err = s3api.New(s3api.Config{
		RateLimiter: c.NewRateLimiter(s.metrics), Replicas: c.Objects, MinIO: &s3api.MinIO{Ready: c.Ready},
		IdleTimeout: 2 * time.Second, Dense: func() bool { return true }, // slow clients are cut off
		Accounts: func(key string) (string, objects.Account, bool) {
			secret, acct, ok := userWith(key)
			if acct.Identity != nil {
				acct.Identity.RateLimits = &s.user
			}
			return secret, acct, ok
		},
	}, c.Objects)
	testkit.Must(t, err)
	return s
}

func withThrottled(t *testing.T, test func(*testing.T, *throttled)) {
	bubble.Test(t, func(t *testing.T) {
		c, _ := openWith(t, harness.Options{})
		s := newThrottled(t, c)
		for _, path := range []string{"/team", "/free", "/team/a", "/free/a"} {
			s.want(200, "ann", "PUT", path, "")
		}
		test(t, s)
	})
}

// limitTeam sets the limits of the bucket team.
func (s *throttled) limitTeam(r limit.Rates) {
	testkit.Must(s.t, s.core.Objects.ChangeLimits(s.t.Context(), "team", func(set *limit.Set) { set.Rates = r }))
}

// takes sends a request for this many seconds of a limit. The first second is the burst.
func (s *throttled) takes(seconds float64, who, method, target, body string, headers ...string) string {
	s.t.Helper()
	time.Sleep(2 * time.Second)
	began := time.Now()
	text := s.want(200, who, method, target, body, headers...)
	if got := time.Since(began).Seconds(); got < seconds-1.3 || got > seconds {
		s.t.Errorf("%s %s %v took %.1fs, want nearly %vs", method, target, headers, got, seconds)
	}
	return text
}

func (s *throttled) wantMetric(line string) {
	s.t.Helper()
	w := httptest.NewRecorder()
	s.metrics.Handler().ServeHTTP(w, httptest.NewRequest("GET", "/", nil))
	if !strings.Contains(w.Body.String(), line) {
		s.t.Errorf("the metrics lack %s", line)
	}
}

func TestRateLimitCountsOnlyAuthorizedRequests(t *testing.T) {
	withThrottled(t, func(t *testing.T, s *throttled) {
		const deletion = `<Delete><Object><Key>x</Key></Object><Object><Key>y</Key></Object></Delete>`
		s.limitTeam(limit.Rates{ReadRequests: 1, WriteRequests: 1})
		for _, stranger := range []string{"nobody", "bob", "ListBucket"} {
			s.want(403, stranger, "GET", "/team/a", "")
			s.send(stranger, "POST", "/team?delete", deletion)
		}
		s.want(200, "ann", "GET", "/team/a", "")
		s.want(200, "DeleteObject", "POST", "/team?delete", deletion)
		s.want(503, "DeleteObject", "POST", "/team?delete", deletion)
		s.want(503, "ann", "PUT", "/free/b", "", "X-Amz-Copy-Source:team/a")
		w := s.send("ann", "GET", "/team", "")
		if w.Code != 503 || w.Header().Get("Retry-After") != "1" || !strings.Contains(w.Body.String(), "limit of 1 read requests") {
			t.Errorf("got %d %v %s, want SlowDown with Retry-After and the limit", w.Code, w.Header(), w.Body)
		}
		s.wantMetric(`cairn_rate_limit_rejections_total{limit="read_requests",scope="bucket"} 2`)
		s.limitTeam(limit.Rates{})
		s.want(200, "ann", "GET", "/team/a", "")
	})
}

func TestRateLimitRejectionUsesUpNoOtherLimit(t *testing.T) {
	withThrottled(t, func(t *testing.T, s *throttled) {
		s.user.Rates.ReadRequests = 1
		s.limitTeam(limit.Rates{ReadRequests: 1})
		s.want(200, "ann", "GET", "/team/a", "")
		s.want(503, "GetObject", "GET", "/team/a", "")
		s.want(200, "GetObject", "GET", "/free/a", "")
		s.want(503, "GetObject", "GET", "/free/a", "")
	})
}

func TestRateLimitDelaysBytesAndCutsNothingOff(t *testing.T) {
	tier.CI(t)
	withThrottled(t, func(t *testing.T, s *throttled) {
		for _, rate := range []int64{500, 400_000} { // the first is below what slow clients must reach
			data := strings.Repeat("012345", int(rate))
			s.limitTeam(limit.Rates{ReadBytes: rate, WriteBytes: 2 * rate})
			s.takes(3, "ann", "PUT", "/team/a", data)
			s.takes(6, "ann", "PUT", "/free/a", "", "X-Amz-Copy-Source:team/a")
			s.takes(3, "ann", "PUT", "/team/b", "", "X-Amz-Copy-Source:free/a")
			_, id, _ := strings.Cut(s.want(200, "ann", "POST", "/team/c?uploads", ""), "<UploadId>")
			id, _, _ = strings.Cut(id, "<")
			s.takes(6, "ann", "PUT", "/team/c?partNumber=1&uploadId="+id, data+data)
			s.takes(3, "ann", "PUT", "/team/c?partNumber=2&uploadId="+id, "", "X-Amz-Copy-Source:free/a")
			s.takes(3, "ann", "PUT", "/team/t", archive(t, file("d", data)), snowball)
			if got := s.takes(6, "ann", "GET", "/team/b", ""); got != data {
				t.Errorf("got %d other bytes, want the %d that were written", len(got), len(data))
			}
		}
		s.wantMetric(`cairn_rate_limit_delay_seconds_total{limit="write_bytes",scope="bucket"}`)
	})
}

func TestRateLimitDelaysEntriesAndReplicas(t *testing.T) {
	withThrottled(t, func(t *testing.T, s *throttled) {
		s.want(200, "ann", "PUT", "/team?versioning", `<VersioningConfiguration><Status>Enabled</Status></VersioningConfiguration>`)
		s.limitTeam(limit.Rates{WriteRequests: 1, WriteBytes: 1})
		s.takes(4, "ann", "PUT", "/team/t", archive(t, file("x", ""), file("y", ""), file("z", "")), snowball)
		now := func(v *sitepb.Version) { v.Row.ModifiedMs = time.Now().UnixMilli() }
		call := framed(&sitepb.PutRequest{Versions: []*sitepb.Version{version("k", now), version("l", now)}}, "abcabc")
		s.takes(6, "ReplicateObject", "POST", "/team?replica=put", call)
		s.want(200, "ann", "GET", "/team/l", "")
	})
}

func TestRateLimitedDownloadsLeaveRoomForOthers(t *testing.T) {
	withThrottled(t, func(t *testing.T, s *throttled) {
		data := strings.Repeat("x", 8<<20)
		s.want(200, "ann", "PUT", "/team/a", data)
		s.limitTeam(limit.Rates{ReadBytes: 100_000})
		ctx, cancel := context.WithCancel(t.Context())
		var all sync.WaitGroup
		var rejected atomic.Int64
		defer all.Wait()
		defer cancel()
		for range 150 {
			all.Go(func() {
				defer func() { _ = recover() }() // http.ErrAbortHandler at the end
				w, r := httptest.NewRecorder(), httptest.NewRequestWithContext(ctx, "GET", "http://s3.test/team/a", nil)
				sdktest.Signer{Key: "ann", Secret: "secret"}.Sign(t, r, sdktest.UnsignedPayload)
				if s.h.ServeHTTP(w, r); w.Code == 503 {
					rejected.Add(1)
				}
			})
			time.Sleep(10 * time.Millisecond)
		}
		s.takes(1, "ann", "PUT", "/free/a", data)
		s.takes(1, "ann", "GET", "/free/a", "")
		s.takes(1, "ann", "HEAD", "/team/a", "")
		if got := rejected.Load(); got < 1 || got > 150-128 {
			t.Errorf("%d downloads rejected, want only those beyond 128", got)
		}
	})
}

func TestRateLimitHoldsAcrossThreeNodes(t *testing.T) {
	tier.Integration(t)
	bubble.Test(t, func(t *testing.T) {
		c := cores.New(cores.Options{Zones: 3, NodesPerZone: 1, Plaintext: true, Workers: true})
		defer c.Close()
		testkit.Must(t, cores.Start(t.Context(), c))
		time.Sleep(time.Minute) // until the metadata has voters on all nodes
		var nodes []*throttled
		for _, n := range c.Nodes {
			nodes = append(nodes, newThrottled(t, n.Process().(cores.Node).Core))
		}
		nodes[0].want(200, "ann", "PUT", "/team", "")
		nodes[0].want(200, "ann", "PUT", "/team/a", "")
		const rate, seconds = 10, 20
		nodes[0].limitTeam(limit.Rates{ReadRequests: rate})
		flood := func(what string) {
			var served atomic.Int64
			var all sync.WaitGroup
			for i := range 4 * rate * seconds {
				all.Go(func() {
					if nodes[i%3].send("ann", "GET", "/team/a", "").Code == 200 {
						served.Add(1)
					}
				})
				time.Sleep(time.Second / (4 * rate))
			}
			all.Wait()
			if got := float64(served.Load()) / seconds; got < 0.9*rate || got > 1.1*rate {
				t.Errorf("%s: %.1f requests per second, want %d within 10%%", what, got, rate)
			}
		}
		flood("all nodes")
		for _, n := range c.Nodes { // one of them is the coordinator
			c.CutNode(n, true)
			time.Sleep(15 * time.Second)
			flood(fmt.Sprint(n.Name, " is cut off"))
			c.Heal()
			time.Sleep(15 * time.Second)
		}
	})
}

// BenchmarkGetUnderRateLimit compares a GET of 4 KiB without limits and with limits that it does not reach.
func BenchmarkGetUnderRateLimit(b *testing.B) {
	c := harness.MustOpen(b, harness.Options{FS: vfsx.OS(), Dir: b.TempDir(), Zones: 3, DrivesPerZone: 1})
	defer c.Close()
	bucket := harness.MustMakeBucket(b, c, "team")
	testkit.Must(b, bucket.Put(b.Context(), "a", make([]byte, 4096)))
	h, err := s3api.New(s3api.Config{
		RateLimiter: c.NewRateLimiter(metrics.New(nil)),
		Accounts:    func(string) (string, objects.Account, bool) { return "secret", harness.Account, true },
	}, c.Objects)
	testkit.Must(b, err)
	for _, rates := range []limit.Rates{{}, {ReadRequests: 1e6, ReadBytes: 1e10}} {
		b.Run(fmt.Sprint("limit=", rates.ReadRequests), func(b *testing.B) {
			testkit.Must(b, c.Objects.ChangeLimits(b.Context(), "team", func(set *limit.Set) { set.Rates = rates }))
			r := httptest.NewRequest("GET", "http://s3.test/team/a", nil)
			sdktest.Signer{Key: "KEY", Secret: "secret"}.Sign(b, r, sdktest.UnsignedPayload)
			b.ReportAllocs()
			for b.Loop() {
				w := httptest.NewRecorder()
				if h.ServeHTTP(w, r); w.Code != 200 {
					b.Fatalf("got %d, want 200", w.Code)
				}
			}
		})
	}
}
