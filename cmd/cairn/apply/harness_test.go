package apply

import (
	"log/slog"
	"net/http"
	"net/url"
	"strings"
	"testing"
	"time"

	"cairn/s3api/auth/policy"
	"cairn/s3api/auth/sigv4"
	"cairn/s3api/client"
	"cairn/server"
	"cairn/server/admin"
	"cairn/server/config"
	"cairn/test/testkit"
	"cairn/test/testkit/memfs"
	"cairn/test/testkit/servertest"
	"cairn/test/testkit/wait"
)

// testSecret is in the variable SECRET.
const testSecret = "a-secret-that-no-output-has"

type testStore struct {
	Store
	t testing.TB
}

func startStore(t testing.TB) testStore {
	t.Setenv("SECRET", testSecret)
	cfg := config.Default()
	cfg.DataDir, cfg.Listen, cfg.AdminListen, cfg.ConsoleListen, cfg.Reserve = "/data", "127.0.0.1:0", "127.0.0.1:0", config.ConsoleOff, 1
	cfg.RootAccessKey, cfg.RootSecretKey = "ROOTKEY", "root-secret-key"
	cfg.Accounts = []config.Account{{Name: "other", ID: config.AccountID("other"), AccessKey: "OTHERKEY", SecretKey: testSecret}}
	s3, api := servertest.Start(t, cfg, server.Env{FS: memfs.New(), Logger: slog.New(slog.DiscardHandler)}).WaitForAddrs()
	transport := &http.Transport{MaxIdleConnsPerHost: readers}
	t.Cleanup(transport.CloseIdleConnections)
	s := testStore{Store{
		client.New(&url.URL{Scheme: "http", Host: s3.String()}, cfg.Region, sigv4.Keys{}, transport.RoundTrip, time.Now),
		&admin.Client{Base: "http://" + api.String(), HTTP: &http.Client{Transport: transport}}, false, func(string) {},
	}, t}
	wait.NoError(t, time.Minute, func() error { return s.Admin.Ready(t.Context()) })
	return s.as(cfg.RootAccessKey, cfg.RootSecretKey)
}

func (s testStore) as(key, secret string) testStore {
	s3, api := *s.S3, *s.Admin
	s3.Keys, api.AccessKey, api.SecretKey = sigv4.Keys{AccessKey: key, SecretKey: secret}, key, secret
	return testStore{Store{&s3, &api, false, s.Progress}, s.t}
}

// tryPlan treats the texts with a name as other files than those without one.
func (s testStore) tryPlan(text string) (*Plan, error) {
	if strings.HasPrefix(text, "name: ") {
		return s.tryPlanOf("named.yaml", text, false)
	}
	return s.tryPlanOf("store.yaml", text, false)
}

func (s testStore) tryPlanOf(fileName, text string, prune bool) (*Plan, error) {
	text = strings.NewReplacer("ACCOUNT", policy.AccountNumber(ownerID()), "OTHER_ID", config.AccountID("other")).Replace(text)
	f, err := Parse("testdata/"+fileName, []byte(text))
	if err != nil {
		return nil, err
	}
	return NewPlan(s.t.Context(), s.Store, f, prune)
}

func (s testStore) plan(text string) *Plan {
	s.t.Helper()
	p, err := s.tryPlan(text)
	testkit.Must(s.t, err)
	if strings.Contains(compactJSON(p.Changes), testSecret) {
		s.t.Error("the plan contains a secret")
	}
	return p
}

// apply applies a file, and checks that a second run would change nothing.
func (s testStore) apply(text string) {
	s.t.Helper()
	testkit.Must(s.t, s.plan(text).Run(s.t.Context()))
	s.wantUnchanged(text)
}

func (s testStore) wantUnchanged(text string) {
	s.t.Helper()
	if p := s.plan(text); len(p.steps)+len(p.Changes) > 0 {
		s.t.Errorf("the plan has %d steps, want none: %s", len(p.steps), compactJSON(p.Changes))
	}
}

func (s testStore) wantRejected(text, want string) {
	s.t.Helper()
	if _, err := s.tryPlan(text); err == nil || !strings.Contains(err.Error(), want) {
		s.t.Errorf("%s returns %v, want %q", text, err, want)
	}
}

func (s testStore) wantNote(text, note string, want bool) {
	s.t.Helper()
	if got := compactJSON(s.plan(text).Changes); strings.Contains(got, note) != want {
		s.t.Errorf("the plan is %s; want the note %q: %t", got, note, want)
	}
}

func (s testStore) export() *Exported {
	s.t.Helper()
	e, err := Export(s.t.Context(), s.Store)
	testkit.Must(s.t, err)
	return e
}

// allowed sends a request that must either succeed or be denied.
func (s testStore) allowed(method, bucket, key string) bool {
	s.t.Helper()
	_, _, err := s.send(s.t.Context(), &client.Request{Method: method, Bucket: bucket, Key: key})
	if !client.HasStatus(err, http.StatusForbidden) {
		testkit.Must(s.t, err)
	}
	return err == nil
}
