package settings_test

import (
	"context"
	"fmt"
	"net/http/httptest"
	"strings"
	"testing"
	"time"

	"cairn/cluster/meta/sysstate"
	"cairn/proto/metapb"
	"cairn/s3api"
	"cairn/s3api/auth/credentials"
	"cairn/s3api/auth/directory"
	"cairn/s3api/objects"
	"cairn/server/config"
	"cairn/server/core"
	"cairn/server/migration/settings"
	"cairn/server/replication/site"
	"cairn/test/testkit"
	"cairn/test/testkit/harness"
	"cairn/test/testkit/memfs"
)

const (
	oldRoot, oldSecret = "oldroot", "secret-of-oldroot"
	ownRoot, ownSecret = "ownroot", "secret-of-ownroot"
)

// bench is a store of cairn with its S3 API on loopback.
type bench struct {
	*testing.T
	*settings.Importer
	cfg      settings.Config
	core     *core.Core
	endpoint string
}

func newBench(t *testing.T, tunings ...func(*core.Tuning)) *bench {
	b := &bench{T: t}
	var err error
	b.core, err = harness.Open(t.Context(), harness.Options{FS: memfs.New(), Dir: "/data", Zones: 1, DrivesPerZone: 1,
		Config: func(c *config.Config) { c.RootAccessKey, c.RootSecretKey = ownRoot, ownSecret },
		Tune: func(t *core.Tuning) {
			t.Raft.CommitTimeout = 5 * time.Millisecond
			for _, tune := range tunings {
				tune(t)
			}
		}})
	b.must(err)
	t.Cleanup(func() { b.must(b.core.Close()) })
	root := config.AccountID(config.RootName)
	local := func(backend s3api.Backend) settings.S3 {
		l, err := s3api.NewLocal(s3api.Config{Principal: b.core.Identities.Principal}, backend, objects.Account{ID: root})
		b.must(err)
		return l.Do
	}
	b.cfg = settings.Config{Identities: b.core.Identities, Account: root, Do: local(b.core.Objects), Check: local(nil), Quotas: b.core.Limits(),
		Root: func() (string, string) { return ownRoot, ownSecret },
		Target: func(ctx context.Context, name string) (t *metapb.SysTarget, err error) {
			err = b.core.Meta.System(ctx, func(r sysstate.Reader) error { t, err = r.Target(name); return err })
			return t, err
		}}
	b.Importer = settings.New(b.cfg)
	ldap, _ := directory.New(directory.Config{Identities: b.core.Identities, Account: root}) // root exists
	b.cfg.Directory = ldap
	finder := credentials.New(credentials.Config{Accounts: []credentials.Account{{ID: root, AccessKey: ownRoot, SecretKey: ownSecret}}, Identities: b.core.Identities})
	h, err := s3api.New(s3api.Config{Accounts: finder.Account, Credentials: finder}, b.core.Objects)
	b.must(err)
	server := httptest.NewServer(h)
	t.Cleanup(server.Close)
	b.endpoint = server.URL
	return b
}

func (b *bench) must(err error) { b.Helper(); testkit.Must(b, err) }

// link returns a link with a key whose secret is derived from it.
func (b *bench) link(endpoint, key string) *site.Link {
	l, err := site.NewLink(site.Site{Name: "old", Kind: site.S3, Endpoint: endpoint, Plaintext: true, Region: "us-east-1", AccessKey: key, SecretKey: "secret-of-" + key}, nil, time.Now)
	b.must(err)
	b.Cleanup(l.Close)
	return l
}

// send makes a request such as "PUT bucket/key?query". It returns the body, or the status of an error.
func send(l *site.Link, request, body string, header ...string) (text string, status int) {
	method, path, _ := strings.Cut(request, " ")
	path, query, _ := strings.Cut(path, "?")
	r := &site.Request{Method: method, Query: query, Body: []byte(body), Header: map[string][]string{}}
	r.Bucket, r.Key, _ = strings.Cut(path, "/")
	for i := 0; i < len(header); i += 2 {
		r.Header.Set(header[i], header[i+1])
	}
	_, got, err := l.Do(context.Background(), r, 1<<20)
	if e, is := err.(*site.Error); is {
		return e.Error(), e.Status
	} else if err != nil {
		return err.Error(), 0
	}
	return string(got), 200
}

// gets checks the status of a request to cairn, and parts of its response. A part that begins with ! must be absent.
func (b *bench) gets(key, request string, status int, parts ...string) {
	b.Helper()
	text, got := send(b.link(b.endpoint, key), request, "")
	if got != status {
		b.Errorf("%s: %s: %d, want %d: %s", key, request, got, status, text)
	}
	for _, part := range parts {
		if part, not := strings.CutPrefix(part, "!"); strings.Contains(text, part) == not {
			b.Errorf("%s: %s must be present: %t, in %s", request, part, !not, text)
		}
	}
}

// lists checks all items. Each line is "KIND NAME: OUTCOME", optionally followed by ": " and a part of the reason.
func (b *bench) lists(lines ...string) func([]settings.Item, error) {
	return func(items []settings.Item, err error) {
		b.Helper()
		b.must(err)
		left := map[string]string{}
		for _, it := range items {
			left[fmt.Sprintf("%s %s: %s", it.Kind, it.Name, it.Outcome)] = it.Why
			if strings.Contains(it.Why, "secret-of") {
				b.Error("a secret in", it)
			}
		}
		for _, line := range lines {
			parts := append(strings.SplitN(line, ": ", 3), "")
			name := parts[0] + ": " + parts[1]
			if why, there := left[name]; !there || !strings.Contains(why, parts[2]) {
				b.Errorf("missing: %s (%q)", line, why)
			}
			delete(left, name)
		}
		for name, why := range left {
			b.Errorf("unexpected: %s: %s", name, why)
		}
	}
}

// quoted returns JSON in which ' stands for a quotation mark and @ for the beginning of an S3 ARN.
func quoted(text string) string {
	return strings.NewReplacer("'", `"`, "@", "arn:aws:s3:::").Replace(text)
}

func document(statements string) string {
	return quoted(`{'Version':'2012-10-17','Statement':[` + statements + `]}`)
}
