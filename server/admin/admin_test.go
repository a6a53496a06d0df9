package admin

import (
	"context"
	"errors"
	"io"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
	"time"

	"cairn/server/status"
	"cairn/test/testkit/sdktest"
	"cairn/test/testkit/tier"
)

type fakeServer interface {
	Ready() error
	handlers() []Handler
}

func newAPI(s fakeServer, cfg Config) http.Handler {
	cfg.Ready = s.Ready
	return New(s.handlers(), cfg)
}

// fake is a server with a status and verifications.
type fake struct {
	ready  error
	verify func(ctx context.Context, progress func(status.Progress)) (status.Report, error)
}

func (f *fake) handlers() []Handler {
	return []Handler{
		GetStatus.Handle(f.Status),
		Verify.Handle(f.Verify),
	}
}

func (f *fake) Ready() error { return f.ready }
func (f *fake) Status(context.Context, time.Duration) (status.Status, error) {
	return status.Status{StoreID: "store", Drives: []status.Drive{{ID: "d", State: "active"}}}, nil
}
func (f *fake) Verify(ctx context.Context, _ status.VerifyOptions, progress func(status.Progress)) (status.Report, error) {
	return f.verify(ctx, progress)
}

func start(t *testing.T, f *fake) (*httptest.Server, *Client) {
	s := httptest.NewServer(newAPI(f, Config{AccessKey: "AK", SecretKey: "SK",
		Metrics: http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) { io.WriteString(w, "a_metric 1\n") })}))
	t.Cleanup(s.Close)
	return s, &Client{Base: s.URL, AccessKey: "AK", SecretKey: "SK"}
}

func get(t *testing.T, url string) (int, string) {
	t.Helper()
	resp, err := http.Get(url)
	if err != nil {
		t.Fatal(err)
	}
	defer resp.Body.Close()
	body, _ := io.ReadAll(resp.Body)
	return resp.StatusCode, string(body)
}

func TestHealthAndMetricsAreOpen(t *testing.T) {
	f := &fake{}
	s, _ := start(t, f)
	for path, want := range map[string]string{"/health/live": "live", "/health/ready": "ready", "/metrics": "a_metric 1"} {
		if code, body := get(t, s.URL+path); code != 200 || strings.TrimSpace(body) != want {
			t.Errorf("%s: %d %q", path, code, body)
		}
	}
	f.ready = errors.New("no leader of group 2")
	if code, body := get(t, s.URL+"/health/ready"); code != 503 || !strings.Contains(body, "no leader of group 2") {
		t.Errorf("not ready: %d %q", code, body)
	}
	if code, _ := get(t, s.URL+"/health/live"); code != 200 {
		t.Errorf("live while not ready: %d", code)
	}
}

func TestTheRestNeedsRoot(t *testing.T) {
	s, _ := start(t, &fake{})
	for _, path := range []string{"/v1/status", "/debug/pprof/", "/debug/pprof/heap"} {
		for _, keys := range [][2]string{{}, {"AK", ""}, {"AK", "no"}, {"", "SK"}, {"ak", "SK"}, {"AK", "SKS"}} {
			req, _ := http.NewRequest("GET", s.URL+path, nil)
			if keys != [2]string{} {
				sdktest.SignAdmin(t, req, keys[0], keys[1])
			}
			resp, err := http.DefaultClient.Do(req)
			if err != nil {
				t.Fatal(err)
			}
			resp.Body.Close()
			if resp.StatusCode != 401 {
				t.Errorf("%s with keys %q: %d", path, keys, resp.StatusCode)
			}
		}
	}
	// A process without credentials rejects everyone.
	open := httptest.NewServer(newAPI(&fake{}, Config{AccessKey: "AK"}))
	defer open.Close()
	req, _ := http.NewRequest("GET", open.URL+"/v1/status", nil)
	sdktest.SignAdmin(t, req, "AK", "")
	if code, _ := sdktest.Send(t, http.DefaultClient, req); code != 401 {
		t.Errorf("without keys set: %d", code)
	}
	if code, _ := get(t, s.URL+"/"); code != 404 {
		t.Errorf("unknown path: %d", code)
	}
}

func TestStatus(t *testing.T) {
	_, c := start(t, &fake{})
	s, err := GetStatus.Call(t.Context(), c, 0)
	if err != nil || s.StoreID != "store" || len(s.Drives) != 1 {
		t.Fatalf("%+v %v", s, err)
	}
	c.SecretKey = "other"
	var refused *RefusedError
	if _, err := GetStatus.Call(t.Context(), c, 0); !errors.As(err, &refused) || refused.Status != 401 {
		t.Fatalf("wrong key: %v", err)
	}
}

func TestVerifyStreams(t *testing.T) {
	tier.CI(t)
	f := &fake{}
	_, c := start(t, f)
	seen := make(chan status.Progress, 10)
	f.verify = func(_ context.Context, progress func(status.Progress)) (status.Report, error) {
		for len(seen) == 0 { // a Job sends progress once per second
			progress(status.Progress{Phase: "drives", Shards: 1})
			time.Sleep(10 * time.Millisecond)
		}
		if p := <-seen; p.Shards != 1 { // the client has it before the verification continues
			t.Errorf("progress %+v", p)
		}
		return status.Report{Found: 1, Problems: []status.Problem{{Kind: "shard corrupt", Key: "k"}}}, nil
	}
	r, err := Verify.Call(t.Context(), c, status.VerifyOptions{}, func(p status.Progress) { seen <- p })
	if err != nil || r.Found != 1 || r.Problems[0].Key != "k" {
		t.Fatalf("%+v %v", r, err)
	}
	f.verify = func(context.Context, func(status.Progress)) (status.Report, error) {
		return status.Report{}, errors.New("no quorum")
	}
	if _, err := Verify.Call(t.Context(), c, status.VerifyOptions{}, nil); err == nil || err.Error() != "no quorum" {
		t.Fatalf("error: %v", err)
	}
}

func TestVerifyOneAtATimeAndEndsWithTheClient(t *testing.T) {
	f := &fake{}
	_, c := start(t, f)
	running, ended := make(chan struct{}), make(chan struct{})
	f.verify = func(ctx context.Context, _ func(status.Progress)) (status.Report, error) {
		close(running)
		<-ctx.Done()
		close(ended)
		return status.Report{}, ctx.Err()
	}
	ctx, cancel := context.WithCancel(t.Context())
	done := make(chan error, 1)
	go func() { _, err := Verify.Call(ctx, c, status.VerifyOptions{}, nil); done <- err }()
	<-running
	var refused *RefusedError
	if _, err := Verify.Call(t.Context(), c, status.VerifyOptions{}, nil); !errors.As(err, &refused) || refused.Status != 409 {
		t.Errorf("second verification: %v", err)
	}
	cancel()
	<-done
	select {
	case <-ended:
	case <-time.After(10 * time.Second):
		t.Fatal("the verification goes on although its client is gone")
	}
}

// member is a node of a cluster.
type member struct {
	*fake
	asked time.Duration
}

func (m *member) handlers() []Handler {
	return []Handler{
		CreateJoinToken.Handle(m.NewToken),
	}
}

func (m *member) NewToken(_ context.Context, valid time.Duration) (TokenResponse, error) {
	m.asked = valid
	if valid == time.Minute {
		return TokenResponse{}, errors.New("no majority")
	}
	return TokenResponse{Token: "a-token"}, nil
}

func TestJoinToken(t *testing.T) {
	m := &member{fake: &fake{}}
	s := httptest.NewServer(newAPI(m, Config{AccessKey: "AK", SecretKey: "SK"}))
	t.Cleanup(s.Close)
	c := &Client{Base: s.URL, AccessKey: "AK", SecretKey: "SK"}
	if token, err := CreateJoinToken.Call(t.Context(), c, 5*time.Minute); token.Token != "a-token" || err != nil || m.asked != 5*time.Minute {
		t.Errorf("%q %v, asked for %v", token, err, m.asked)
	}
	for valid, want := range map[time.Duration]string{time.Minute: "no majority", -time.Second: "want a duration", 10000 * time.Hour: "want a duration"} {
		if _, err := CreateJoinToken.Call(t.Context(), c, valid); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("valid %v: %v", valid, err)
		}
	}
	c.SecretKey = "wrong"
	var refused *RefusedError
	if _, err := CreateJoinToken.Call(t.Context(), c, time.Hour); !errors.As(err, &refused) || refused.Status != http.StatusUnauthorized {
		t.Errorf("wrong keys: %v", err)
	}
	if err := c.Ready(t.Context()); err != nil {
		t.Errorf("ready needs no keys: %v", err)
	}
	m.ready = errors.New("no leader")
	if err := c.Ready(t.Context()); err == nil || !strings.Contains(err.Error(), "no leader") {
		t.Errorf("not ready: %v", err)
	}
}

// TestPortOfS3: a client that connects to the S3 address gets an explanation instead of S3's response.
func TestPortOfS3(t *testing.T) {
	s := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		w.Header().Set("Content-Type", "application/xml")
		w.WriteHeader(http.StatusBadRequest)
		io.WriteString(w, "<Error><Code>InvalidArgument</Code></Error>")
	}))
	t.Cleanup(s.Close)
	if _, err := GetStatus.Call(t.Context(), &Client{Base: s.URL}, 0); err == nil || !strings.Contains(err.Error(), "--admin-listen") || strings.Contains(err.Error(), "<Error>") {
		t.Error(err)
	}
}
