package cli

import (
	"encoding/pem"
	"io"
	"log"
	"net/http"
	"net/http/httptest"
	"net/http/httputil"
	"testing"

	"cairn/server/admin"
	"cairn/server/status"
	"cairn/test/testkit"
	"cairn/test/testkit/tier"
)

// tlsProxy returns the URL of a proxy for the store's S3, and the flag that trusts it.
func (s *liveStore) tlsProxy(t *testing.T) (url, caFlag string) {
	proxy := httptest.NewUnstartedServer(httputil.NewSingleHostReverseProxy(s.root.Endpoint))
	proxy.Config.ErrorLog = log.New(io.Discard, "", 0)
	proxy.StartTLS()
	t.Cleanup(proxy.Close)
	return proxy.URL, " --ca " + secretFile(t, string(pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: proxy.Certificate().Raw})))
}

func TestKeysLinksAndCommandsUseThePublicURL(t *testing.T) {
	tier.CI(t)
	store, s := startLiveStore(t), newSession(t)
	local := " -d " + store.dir
	public, ca := store.tlsProxy(t)
	s.want(ExitOK, "bucket create photos"+local, "")
	s.want(ExitOK, "public-url "+public+"/"+local, public)
	s.want(ExitOK, "context add plain --admin "+store.admin+store.keyFlags(t)+ca, "saved")
	s.want(ExitOK, "context add named --admin "+store.admin+" --endpoint "+store.endpoint+store.keyFlags(t), "saved")
	s.want(ExitOK, "user create app --bucket photos --read-write"+local, "AWS_ENDPOINT_URL="+public)
	s.want(ExitOK, "user create other --bucket photos --read-write --context named", "AWS_ENDPOINT_URL="+store.endpoint)
	for _, line := range []string{"credentials" + local, "credentials --context plain", "user rotate app --context plain"} {
		s.want(ExitOK, line, "AWS_ENDPOINT_URL="+public)
	}
	s.want(ExitOK, "bucket public photos"+local, public+"/photos/")
	s.want(ExitOK, "try"+local+ca, public+" works")
	s.want(ExitOK, "try --region eu-north-1 --listen "+store.root.Endpoint.Host+local, store.endpoint+" works")
	for _, line := range []string{"export" + local + ca, "bucket show photos --context plain"} {
		s.want(ExitOK, line, "photos")
		s.wantDialed(store.admin, public)
	}

	s.want(ExitOK, "bucket list"+local, "authority with --ca") // and continues at the node
	s.want(ExitOK, "public-url http://"+stranger(t)+local, "")
	s.want(ExitOK, "bucket list"+local, "does not identify itself")
	s.want(ExitOK, "public-url --remove"+local, "no public URL")
	s.want(ExitOK, "user rotate other"+local, "AWS_ENDPOINT_URL="+store.endpoint)
}

func TestUnknownAuthorityGetsTheAdviceThatHelps(t *testing.T) {
	tier.CI(t)
	store, s := startLiveStore(t), newSession(t)
	endpoint, ca := store.tlsProxy(t)
	reporting := &fixedStatus{}
	reporting.status.Version, reporting.status.S3 = "v1", endpoint
	dir, address := runningAs(t, reporting)
	s.want(ExitFailed, "export -d "+dir+" --admin "+address, "authority with --ca")
	local := " -d " + store.dir
	for _, command := range []string{"export" + local, "try --region eu-north-1" + local, "context add prod" + store.keyFlags(t)} {
		s.want(ExitFailed, command+" --endpoint "+endpoint, "authority with --ca")
		s.want(ExitOK, command+" --endpoint "+endpoint+ca, "")
	}
}

func TestCommandsForACopyOfAStoreDoNotReachTheOriginal(t *testing.T) {
	tier.CI(t)
	copied, s := startLiveStore(t), newSession(t)
	id, err := admin.Identify(t.Context(), &http.Transport{}, copied.endpoint)
	testkit.Must(t, err)
	id.Process = "original"
	original := httptest.NewServer(id.Handler(http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) {
		t.Errorf("the original got %s %s", r.Method, r.URL)
	})))
	defer original.Close()
	s.want(ExitOK, "public-url "+original.URL+" -d "+copied.dir, "")
	s.want(ExitOK, "context add copy --admin "+copied.admin+copied.keyFlags(t), "saved")
	s.want(ExitOK, "bucket create photos -d "+copied.dir, "another copy of this store")
	s.want(ExitOK, "bucket public photos --context copy", "another copy of this store")
	for _, line := range []string{"credentials", "user create app --bucket photos --read-write", "user rotate app"} {
		s.want(ExitOK, line+" -d "+copied.dir, "AWS_ENDPOINT_URL="+copied.endpoint)
	}
}

func TestPublicURLMayLeadToAnyRunningNode(t *testing.T) {
	st := status.Status{Process: "a", Nodes: []status.Node{{Process: "a"}, {Process: "b"}, {Silent: true}}}
	for process, want := range map[string]bool{"a": true, "b": true, "copy": false, "": false} {
		if got := isNodeOf(admin.Identity{Process: process}, &st); got != want {
			t.Errorf("process %q: got %t, want %t", process, got, want)
		}
	}
}
