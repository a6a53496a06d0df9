package admin

import (
	"errors"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	"cairn/cluster/net/rpc"
)

// TestOtherAddresses: if a request reaches the wrong kind of address, the error names that kind.
func TestOtherAddresses(t *testing.T) {
	s3 := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		w.Header().Set("Content-Type", "application/xml")
		w.WriteHeader(http.StatusForbidden)
	}))
	defer s3.Close()
	cluster := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		w.Header().Set("Content-Type", "application/xml")
		w.Header().Set(rpc.AddressHeader, "cluster")
		w.WriteHeader(http.StatusBadRequest)
	}))
	defer cluster.Close()
	secure := httptest.NewTLSServer(http.NotFoundHandler())
	defer secure.Close()
	console := httptest.NewServer(MarkConsole(http.NotFoundHandler()))
	defer console.Close()
	other := httptest.NewServer(http.NotFoundHandler())
	defer other.Close()
	mute, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer mute.Close()
	go func() {
		for {
			c, err := mute.Accept()
			if err != nil {
				return
			}
			_, _ = io.ReadAtLeast(c, make([]byte, 4096), 10)
			c.Close()
		}
	}()
	for at, want := range map[string]string{
		s3.URL:                           "is the S3 address",
		cluster.URL:                      "is the cluster address",
		"http" + secure.URL[5:]:          "expects TLS",
		secure.URL:                       "an unknown certificate",
		"https" + s3.URL[4:]:             "does not use TLS. Use http://",
		console.URL:                      "is the address of the web console",
		other.URL:                        "does not know this request",
		"http://" + mute.Addr().String(): "not the admin API",
	} {
		_, err := GetStatus.Call(t.Context(), &Client{Base: at, SecretKey: "SK"}, 0)
		if err == nil || !strings.Contains(err.Error(), want) || !strings.Contains(err.Error(), at) {
			t.Errorf("%s: %v, want %q", at, err, want)
		}
	}
}

func TestInterruptedCommandMayHaveHadAnEffect(t *testing.T) {
	server := httptest.NewServer(http.HandlerFunc(func(http.ResponseWriter, *http.Request) { panic(http.ErrAbortHandler) }))
	defer server.Close()
	for method, want := range map[string]bool{http.MethodGet: false, http.MethodPost: true, http.MethodPut: true, http.MethodDelete: true} {
		err := Command[None]{pattern: method + " /v1/test"}.Call(t.Context(), &Client{Base: server.URL, AccessKey: "AK", SecretKey: "SK"}, None{})
		if err == nil || strings.Contains(err.Error(), "may be partly or completely done") != want {
			t.Errorf("%s returns %v, want a warning about its effect: %t", method, err, want)
		}
	}
}

// TestFace: an S3 client that connects to the admin address gets an error that it can parse. Before the store is open,
// other clients are told to wait.
func TestFace(t *testing.T) {
	var f StartupHandler
	s := httptest.NewServer(&f)
	defer s.Close()
	c := &Client{Base: s.URL, AccessKey: "AK", SecretKey: "SK"}
	var refused *RefusedError
	if err := c.Ready(t.Context()); !errors.As(err, &refused) || refused.Status != http.StatusServiceUnavailable || !strings.Contains(refused.Text, "starting") {
		t.Error(err)
	}
	if resp, err := http.Get(s.URL + "/health/live"); err != nil || resp.StatusCode != http.StatusOK {
		t.Error(resp, err)
	}
	f.Open(newAPI(&fake{}, Config{AccessKey: "AK", SecretKey: "SK"}))
	if err := c.Ready(t.Context()); err != nil {
		t.Error(err)
	}
	req, _ := http.NewRequest(http.MethodGet, s.URL+"/", nil)
	req.Header.Set("X-Amz-Date", "20260101T000000Z")
	resp, err := http.DefaultClient.Do(req)
	if err != nil {
		t.Fatal(err)
	}
	defer resp.Body.Close()
	if b, _ := io.ReadAll(resp.Body); resp.StatusCode != http.StatusBadRequest || !strings.Contains(string(b), "<Code>InvalidRequest</Code>") || !strings.Contains(string(b), "admin address") {
		t.Errorf("%d %s", resp.StatusCode, b)
	}
}

// statusOf returns the HTTP status of a RefusedError, or 0 for other errors.
func statusOf(err error) int {
	if refused, ok := errors.AsType[*RefusedError](err); ok {
		return refused.Status
	}
	return 0
}
