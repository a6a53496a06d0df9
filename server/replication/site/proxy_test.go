package site

import (
	"bytes"
	"compress/gzip"
	"context"
	"encoding/pem"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"net/http/httputil"
	"net/url"
	"strings"
	"sync/atomic"
	"testing"
	"time"
)

func testLink(t *testing.T, endpoint, ca string) *Link {
	l, err := NewLink(Site{Name: "east", Kind: S3, Endpoint: endpoint, Plaintext: true, CA: ca, Region: DefaultRegion, AccessKey: "KEY", SecretKey: "secret"}, nil, time.Now)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(l.Close)
	return l
}

// A site is reached through HTTPS_PROXY, unless NO_PROXY names it.
func TestProxyFromEnvironmentIsUsedUnlessExcluded(t *testing.T) {
	store := httptest.NewTLSServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) { fmt.Fprint(w, r.Host) }))
	defer store.Close()
	proxy := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.Method != http.MethodConnect || r.Host != "example.com:443" || r.Header.Get("Proxy-Authorization") != "Basic dXNlcjpodW50ZXIy" {
			w.WriteHeader(http.StatusProxyAuthRequired)
			return
		}
		to, err := net.Dial("tcp", store.Listener.Addr().String())
		if err != nil {
			t.Error(err)
			return
		}
		defer to.Close()
		from, _, _ := http.NewResponseController(w).Hijack()
		defer from.Close()
		fmt.Fprint(from, "HTTP/1.1 200 OK\r\n\r\n")
		go io.Copy(from, to)
		_, _ = io.Copy(to, from)
	}))
	defer proxy.Close()
	at := proxy.Listener.Addr().String()
	for _, c := range []struct{ user, except, want string }{
		{"user:hunter2", "", "example.com"}, {"other:hunter2", "", "through the proxy"}, {"user:hunter2", "example.com", "no route to example.com:443"},
	} {
		t.Setenv("HTTPS_PROXY", "http://"+c.user+"@"+at)
		t.Setenv("NO_PROXY", c.except)
		l := testLink(t, "https://example.com", string(pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: store.Certificate().Raw})))
		l.transport.DialContext = func(ctx context.Context, network, addr string) (net.Conn, error) {
			if addr != at { // the test connects to nothing else
				return nil, fmt.Errorf("no route to %s", addr)
			}
			return (&net.Dialer{}).DialContext(ctx, network, addr)
		}
		_, body, err := l.Do(t.Context(), &Request{Method: http.MethodGet}, 100)
		got := string(body)
		if err != nil {
			got = Explain(err)
		}
		if !strings.Contains(got, c.want) || (err == nil) != (c.want == "example.com") || strings.Contains(got, "hunter2") {
			t.Errorf("%+v: got %s, want %q without the proxy's password", c, got, c.want)
		}
	}
}

// TestCompressedObjectArrivesAsStored: neither a reverse proxy such as Caddy nor Google Cloud Storage decompresses it.
func TestCompressedObjectArrivesAsStored(t *testing.T) {
	var stored bytes.Buffer
	z := gzip.NewWriter(&stored)
	fmt.Fprint(z, strings.Repeat("a", 1000))
	z.Close()
	var transcodes atomic.Bool
	store := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if strings.Contains(r.Header.Get("Authorization"), "accept-encoding") {
			t.Error("Accept-Encoding is signed")
		}
		if transcodes.Load() && r.Header.Get("Accept-Encoding") != "gzip" {
			w.Header().Set("X-Goog-Stored-Content-Encoding", "gzip")
			fmt.Fprint(w, strings.Repeat("a", 1000))
			return
		}
		w.Header().Set("Content-Encoding", "gzip")
		_, _ = w.Write(stored.Bytes())
	}))
	defer store.Close()
	target, _ := url.Parse(store.URL)
	proxy := httptest.NewServer(httputil.NewSingleHostReverseProxy(target)) // it has the same transport as Caddy
	defer proxy.Close()
	for _, google := range []bool{false, true} {
		transcodes.Store(google)
		resp, err := testLink(t, proxy.URL, "").Open(t.Context(), &Request{Method: http.MethodGet, Bucket: "photos", Key: "k"})
		if err != nil {
			t.Fatal(err)
		}
		got, err := io.ReadAll(resp.Body)
		if resp.Body.Close(); err != nil || !bytes.Equal(got, stored.Bytes()) || resp.Header.Get("Content-Encoding") != "gzip" {
			t.Errorf("transcoding %t: %d bytes, want %d: %v", google, len(got), stored.Len(), err)
		}
	}
}
