package server_test

import (
	"bytes"
	"context"
	"crypto/tls"
	"crypto/x509"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"golang.org/x/net/http2"

	"cairn/server/admin"
	"cairn/server/config"
	"cairn/server/status"
	"cairn/test/testkit"
	"cairn/test/testkit/ldaptest"
	"cairn/test/testkit/sdktest"
	"cairn/test/testkit/tier"
	"cairn/test/testkit/wait"
)

// secureStore is a server with TLS.
type secureStore struct {
	*running
	roots *x509.CertPool
}

func runWithTLS(t *testing.T, change ...func(*config.Config)) secureStore {
	cert, key := ldaptest.Certificate()
	file := filepath.Join(t.TempDir(), "pair.pem")
	testkit.Must(t, os.WriteFile(file, append(cert, key...), 0o600))
	s := secureStore{run(t, append(change, func(c *config.Config) { c.TLSCert, c.TLSKey = file, file })...), x509.NewCertPool()}
	s.roots.AppendCertsFromPEM(cert)
	s.s3 = strings.Replace(s.s3, "http:", "https:", 1)
	return s
}

// transport returns a client that offers HTTP/2, and HTTP/1.1 if http1 is true.
func (s secureStore) transport(http1 bool) *http.Transport {
	transport := &http.Transport{TLSClientConfig: &tls.Config{RootCAs: s.roots}, Protocols: new(http.Protocols)}
	transport.Protocols.SetHTTP2(true)
	transport.Protocols.SetHTTP1(http1)
	s.Cleanup(transport.CloseIdleConnections)
	return transport
}

// countedBody counts the bytes that the client has taken from it.
type countedBody struct {
	*bytes.Reader
	sent *atomic.Int64
}

func (b countedBody) Read(p []byte) (int, error) {
	n, err := b.Reader.Read(p)
	b.sent.Add(int64(n))
	return n, err
}

// upload returns the status and the protocol of a PUT, or its error.
func (s secureStore) upload(ctx context.Context, transport *http.Transport, path string, size int, sent *atomic.Int64) string {
	r, err := http.NewRequestWithContext(ctx, http.MethodPut, s.s3+path, http.NoBody)
	if size > 0 {
		r, err = http.NewRequestWithContext(ctx, http.MethodPut, s.s3+path, countedBody{bytes.NewReader(make([]byte, size)), sent})
	}
	if err != nil {
		return err.Error()
	}
	r.ContentLength = int64(size)
	sdktest.Signer{Key: "ROOTKEY", Secret: "root-secret-key"}.Sign(s, r, sdktest.UnsignedPayload)
	response, err := transport.RoundTrip(r)
	if err != nil {
		return err.Error()
	}
	defer response.Body.Close()
	return response.Status + " " + response.Proto
}

// stallUploads begins n uploads that a rate limit holds back, and waits until each has filled its window.
func (s secureStore) stallUploads(transport *http.Transport, n int) {
	for _, bucket := range []string{"/slow", "/free"} {
		if got := s.upload(s.Context(), transport, bucket, 0, nil); got != "200 OK HTTP/2.0" {
			s.Fatalf("a client that offers only HTTP/2 got %s, want a bucket", got)
		}
	}
	s.must(admin.SetLimits.Call(s.Context(), s.admin, admin.LimitsChange{Subject: status.LimitSubject{Bucket: "slow"},
		Values: map[string]string{"write-bytes": "64KiB"}}))
	ctx, stop := context.WithCancel(s.Context())
	var uploads sync.WaitGroup
	s.Cleanup(func() { stop(); uploads.Wait() })
	for range n {
		var sent atomic.Int64
		uploads.Go(func() { s.upload(ctx, transport, "/slow/key", 32<<20, &sent) })
		wait.Until(s, 20*time.Second, "a waiting upload has sent 8 MiB", func() bool { return sent.Load() >= 8<<20 })
	}
}

func TestS3PrefersHTTP1(t *testing.T) {
	s := runWithTLS(t)
	if got := s.upload(t.Context(), s.transport(true), "/data", 0, nil); got != "200 OK HTTP/1.1" {
		t.Errorf("a client that offers both protocols got %s, want HTTP/1.1", got)
	}
}

func TestIdleHTTP2ConnectionDoesNotDelayAStop(t *testing.T) {
	s := runWithTLS(t)
	c := s.dialHTTP2()
	stopped := make(chan struct{})
	go func() {
		defer close(stopped)
		s.server.Stop()
	}()
	defer func() { <-stopped }()
	for {
		frame, err := c.frames.ReadFrame()
		if err != nil {
			t.Fatalf("the connection has ended with %v, want GOAWAY", err)
		}
		if _, ok := frame.(*http2.GoAwayFrame); ok {
			return
		}
	}
}

func TestWaitingUploadsDoNotHoldBackTheirHTTP2Connection(t *testing.T) {
	tier.CI(t)
	s := runWithTLS(t)
	transport := s.transport(false)
	s.stallUploads(transport, 3)
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute) // the rate limit would need much longer
	defer cancel()
	if got := s.upload(ctx, transport, "/free/key", 12<<20, new(atomic.Int64)); got != "200 OK HTTP/2.0" {
		t.Errorf("an upload beside waiting ones got %s, want success", got)
	}
}
