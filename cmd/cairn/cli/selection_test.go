package cli

import (
	"context"
	"encoding/pem"
	"net/http"
	"net/http/httptest"
	"net/http/httputil"
	"net/url"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"cairn/server/admin"
	"cairn/server/config"
	"cairn/server/status"
	"cairn/test/testkit"
	"cairn/test/testkit/tier"
)

func TestContextsNeverMixStores(t *testing.T) {
	tier.CI(t)
	local, remote, s := startLiveStore(t), startLiveStore(t), newSession(t)
	s.deps.Installed = secretFile(t, "data-dir: "+local.dir)
	add := "context add prod --admin " + remote.admin
	s.want(ExitFailed, add+local.keyFlags(t), "rejected the credentials of context prod")
	s.want(ExitFailed, add+remote.keyFlags(t)+" --endpoint "+local.endpoint, "does not identify itself")
	s.want(ExitUsage, "context add prod --admin store.invalid:9001"+remote.keyFlags(t), "--no-tls")
	s.want(ExitUsage, "context add ../prod --admin "+remote.admin+remote.keyFlags(t), "not a valid name")
	s.want(ExitOK, "context list --json", "[]")
	s.want(ExitOK, add+remote.keyFlags(t), "saved")
	s.want(ExitFailed, add+remote.keyFlags(t), "--replace")
	if out := s.want(ExitOK, "context list --json", remote.admin); strings.Contains(out, remote.root.Keys.SecretKey) {
		t.Errorf("the list shows the secret key: %s", out)
	}
	s.want(ExitOK, "status", local.endpoint)

	t.Setenv("CAIRN_ROOT_ACCESS_KEY", local.root.Keys.AccessKey)
	t.Setenv("CAIRN_ROOT_SECRET_KEY", local.root.Keys.SecretKey)
	for _, line := range []string{
		"status", "health", "try", "verify", "credentials", "bucket create photos",
		"auth explain --as anonymous s3:GetObject photos/a --condition aws:SourceIp=10.0.0.1",
	} {
		s.want(ExitOK, line+" --context prod", "")
		s.wantDialed(remote.admin, remote.endpoint)
	}
	s.want(ExitUsage, "user remove ann --context prod", "Context prod: This permanently")
	for _, line := range []string{"status --admin " + local.admin, "status -d " + local.dir, "bucket list --endpoint " + local.endpoint, "try --endpoint " + local.endpoint, "verify --offline"} {
		s.want(ExitUsage, line+" --context prod", "context")
		s.wantDialed()
	}
	s.want(ExitUsage, "status --context=", "needs the name")
	s.want(ExitUsage, "status --context nope", "does not exist")

	t.Setenv(contextVariable, "")
	s.want(ExitUsage, "status", "is empty")
	t.Setenv(contextVariable, "prod")
	s.want(ExitOK, "status", remote.endpoint)
	s.want(ExitOK, "status -d "+local.dir, local.endpoint)
	s.want(ExitOK, "status --admin "+local.admin, local.endpoint)
	s.want(ExitUsage, "recover", "only on the local server")
	t.Setenv("CAIRN_ADMIN_LISTEN", local.admin)
	s.want(ExitUsage, "status", "both select a store")
	s.want(ExitOK, "status --context prod", remote.endpoint)

	remote.Stop()
	s.want(ExitFailed, "verify --context prod", "cannot reach") // and does not open the local drives
	testkit.Must(t, os.Chmod(filepath.Join(s.deps.Contexts, "prod.json"), 0o644))
	s.want(ExitFailed, "status --context prod", "changed its mode to 600")
	s.want(ExitOK, "context remove prod", "removed")
	s.want(ExitFailed, "context remove prod", "does not exist")
}

func TestContextWorksBehindATLSProxy(t *testing.T) {
	store, s := startLiveStore(t), newSession(t)
	proxy := func(host string) *httptest.Server {
		p := httptest.NewTLSServer(httputil.NewSingleHostReverseProxy(&url.URL{Scheme: "http", Host: host}))
		t.Cleanup(p.Close)
		return p
	}
	adminProxy, s3Proxy := proxy(store.admin), proxy(store.root.Endpoint.Host)
	add := "context add prod --replace" + store.keyFlags(t)
	s.want(ExitFailed, add+" --endpoint "+s3Proxy.URL, "certificate")
	add += " --ca " + secretFile(t, string(pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: s3Proxy.Certificate().Raw})))
	s.want(ExitOK, add+" --admin "+adminProxy.URL, "saved")
	s.want(ExitFailed, "bucket list --context prod", "with --endpoint") // instead of giving up TLS
	s.want(ExitOK, add+" --endpoint "+s3Proxy.URL, "saved")
	s.want(ExitOK, "bucket list --context prod", "no buckets")
	s.want(ExitUsage, "status --context prod", "needs an admin address")
}

func TestCommandsFindOnlyTheServerOfTheirDataDirectory(t *testing.T) {
	t.Chdir(t.TempDir())
	store, s := startLiveStore(t, func(c *config.Config) { c.DataDir = "./data" }), newSession(t)
	for line, part := range map[string]string{"status": store.endpoint, "credentials": store.endpoint + " AWS_DEFAULT_REGION=eu-north-1", "try": "works", "health": "", "verify": "", "recover": "", "bucket list": ""} {
		s.want(ExitOK, line+" -d data", part)
		s.wantDialed(store.admin, store.endpoint)
	}
	s.want(ExitOK, "status", store.endpoint)
	s.want(ExitOK, "try --admin "+store.admin, "works")
	s.want(ExitFailed, "health -d nowhere", "cannot read the address")
	testkit.Must(t, os.Mkdir("copy", 0o700))
	for _, name := range []string{config.AddressesFile, config.CredentialsFile} {
		testkit.Must(t, os.Link("data/"+name, "copy/"+name))
	}
	s.want(ExitFailed, "status -d copy", config.Default().AdminListen)
	t.Setenv("CAIRN_ROOT_ACCESS_KEY", "ofanotherstore")
	t.Setenv("CAIRN_ROOT_SECRET_KEY", "ofanotherstore")
	s.want(ExitFailed, "status", config.Default().AdminListen)
	s.want(ExitUsage, "bucket list --endpoint "+stranger(t), "add --admin")
	s.wantDialed()
}

// stranger is another store, which must get no credentials.
func stranger(t *testing.T) string {
	s := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.Header.Get("Authorization") != "" {
			t.Errorf("another store got credentials with %s %s", r.Method, r.URL)
		}
		admin.Identity{Directory: "other", Store: admin.StoreHash("other")}.Handler(http.NotFoundHandler()).ServeHTTP(w, r)
	}))
	t.Cleanup(s.Close)
	return s.Listener.Addr().String()
}

func TestServerThatTookTheSavedAddressGetsNoCredentials(t *testing.T) {
	dir, other, s := t.TempDir(), stranger(t), newSession(t)
	_, _, err := config.EnsureCredentials(dir)
	testkit.Must(t, err)
	testkit.Must(t, config.Addresses{ID: "own", DataDir: dir, Admin: other, S3: other}.Save())
	for _, line := range []string{"status", "health", "try", "bucket list", "verify --repair"} {
		s.want(ExitFailed, line+" -d "+dir, "another one does")
	}
	s.deps.VerifyOffline = func(context.Context, config.Config, func(status.Progress)) (status.Report, error) {
		return status.Report{}, nil
	}
	s.want(ExitOK, "verify -d "+dir, "opening the drive directories")
}

type fixedStatus struct {
	backend
	status status.Status
}

func (s *fixedStatus) handlers() []admin.Handler {
	return []admin.Handler{respond(admin.GetStatus, s.status)}
}

func TestS3AddressBehindATunnelIsNotTakenForALocalOne(t *testing.T) {
	dir, tunnel := runningAs(t, &fixedStatus{status: status.Status{Version: "v1", StoreID: "far", S3: "http://" + stranger(t)}})
	newSession(t).want(ExitFailed, "bucket delete photos --yes -d "+dir+" --admin "+tunnel, "--endpoint")
}
