package webhook_test

import (
	"context"
	"crypto/hmac"
	"crypto/sha256"
	"encoding/hex"
	"encoding/json"
	"encoding/pem"
	"errors"
	"io"
	"net/http"
	"net/http/httptest"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"cairn/server/events/target"
	"cairn/server/events/target/webhook"
	"cairn/server/netutil/dialtls"
	"cairn/test/testkit/ports"
	"cairn/test/testkit/targettest"
)

// receiver stores the requests that it gets.
type receiver struct {
	mu     sync.Mutex
	ids    []string
	bodies []string
	heads  []http.Header
	status int // 0: 200
	gone   bool
}

func (r *receiver) ServeHTTP(w http.ResponseWriter, req *http.Request) {
	body, err := io.ReadAll(req.Body)
	if err != nil {
		return // aborted: an incomplete request does not count
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.gone {
		panic(http.ErrAbortHandler) // no response
	}
	if req.Method != http.MethodPost {
		w.WriteHeader(http.StatusMethodNotAllowed)
		return
	}
	if strings.Contains(string(body), "poison") {
		w.WriteHeader(http.StatusUnprocessableEntity)
		io.WriteString(w, "what is this?")
		return
	}
	if r.status != 0 {
		w.Header().Set("Location", "/elsewhere")
		w.Header().Set("Retry-After", "17")
		w.WriteHeader(r.status)
		return
	}
	r.ids = append(r.ids, req.Header.Get("X-Cairn-Event-Id"))
	r.bodies = append(r.bodies, string(body))
	r.heads = append(r.heads, req.Header)
}

func start(t *testing.T) (*receiver, *httptest.Server) {
	r := &receiver{}
	srv := httptest.NewServer(r)
	t.Cleanup(srv.Close)
	return r, srv
}

func TestConformance(t *testing.T) {
	targettest.Run(t, targettest.Harness{
		Stacks: []string{"net/http.(*persistConn)"},
		Start: func(t *testing.T) *targettest.Broker {
			proxy := targettest.NewProxy(t)
			r, srv := start(t)
			proxy.To(srv.Listener.Addr().String())
			return &targettest.Broker{
				Proxy: proxy,
				Open: func(t *testing.T, timeout time.Duration) target.Target {
					return open(t, webhook.Config{URL: "http://" + proxy.Addr() + "/hook", Timeout: timeout})
				},
				Taken: func(*testing.T) []string {
					r.mu.Lock()
					defer r.mu.Unlock()
					return slices.Clone(r.ids)
				},
				Unwell: func(*testing.T) {
					r.mu.Lock()
					defer r.mu.Unlock()
					r.gone = true
				},
				Refused: []byte(`"poison"`),
			}
		},
	})
}

func open(t *testing.T, c webhook.Config) target.Target {
	t.Helper()
	tgt, err := webhook.Open(c)
	if err != nil {
		t.Fatal(err)
	}
	return tgt
}

func closing(t *testing.T, c webhook.Config) target.Target {
	t.Helper()
	tgt := open(t, c)
	t.Cleanup(func() { tgt.Close() })
	return tgt
}

func TestRequest(t *testing.T) {
	r, srv := start(t)
	tgt := closing(t, webhook.Config{URL: srv.URL + "/a?b=c", Secret: "s3cret", Authorization: "Bearer tok"})
	before := time.Now().Unix()
	m := target.Message{ID: "id-1", Event: "ObjectCreated:Put", Key: "k", Body: []byte(`{"Records":[]}`)}
	if n, err := tgt.Send(t.Context(), []target.Message{m}); n != 1 || err != nil {
		t.Fatal(n, err)
	}
	head := r.heads[0]
	for name, want := range map[string]string{
		"Authorization": "Bearer tok", "Content-Type": "application/json", "X-Cairn-Event": "ObjectCreated:Put", "X-Cairn-Event-Id": "id-1",
	} {
		if got := head.Get(name); got != want {
			t.Errorf("%s: %q, want %q", name, got, want)
		}
	}
	var stamp int64
	if err := json.Unmarshal([]byte(head.Get("X-Cairn-Timestamp")), &stamp); err != nil || stamp < before || stamp > time.Now().Unix() {
		t.Error(head.Get("X-Cairn-Timestamp"), err)
	}
	mac := hmac.New(sha256.New, []byte("s3cret"))
	io.WriteString(mac, head.Get("X-Cairn-Timestamp")+"."+r.bodies[0])
	if got, want := head.Get("X-Cairn-Signature"), "sha256="+hex.EncodeToString(mac.Sum(nil)); got != want {
		t.Errorf("signature %s, want %s", got, want)
	}
	if r.bodies[0] != string(m.Body) {
		t.Error(r.bodies[0])
	}
}

func TestUnsigned(t *testing.T) {
	r, srv := start(t)
	if n, err := closing(t, webhook.Config{URL: srv.URL}).Send(t.Context(), []target.Message{{ID: "1", Body: []byte("{}")}}); n != 1 || err != nil {
		t.Fatal(n, err)
	}
	if _, ok := r.heads[0]["X-Cairn-Signature"]; ok {
		t.Error("signed without a secret")
	}
}

func TestStatuses(t *testing.T) {
	r, srv := start(t)
	tgt := closing(t, webhook.Config{URL: srv.URL + "/?token=hidden"})
	const (
		taken = iota
		refused
		doubtful // it is unknown whether the error concerns the message
		later
	)
	for status, want := range map[int]int{
		201: taken, 204: taken,
		413: refused, 422: refused,
		400: doubtful, 406: doubtful, 409: doubtful, 415: doubtful,
		301: later, 307: later, 308: later,
		401: later, 403: later, 404: later, 405: later, 407: later, 408: later, 410: later, 423: later, 425: later, 429: later,
		500: later, 501: later, 502: later, 503: later, 504: later,
	} {
		r.mu.Lock()
		r.status = status
		before := len(r.ids)
		r.mu.Unlock()
		n, err := tgt.Send(t.Context(), []target.Message{{ID: "1", Body: []byte("{}")}, {ID: "2", Body: []byte("{}")}})
		if want == taken {
			if n != 2 || err != nil {
				t.Errorf("%d: %d, %v", status, n, err)
			}
			continue
		}
		got := later
		switch {
		case errors.As(err, new(*target.Rejected)):
			got = refused
		case errors.As(err, new(*target.AmbiguousError)):
			got = doubtful
		}
		if n != 0 || err == nil || got != want {
			t.Errorf("%d: %d, %v", status, n, err)
			continue
		}
		if strings.Contains(err.Error(), "hidden") {
			t.Errorf("%d: the error shows what may be a secret: %v", status, err)
		}
		if got == later && target.Wait(err, time.Hour) != 17*time.Second {
			t.Errorf("%d: %v does not say when to come again", status, err)
		}
		if len(r.ids) != before {
			t.Errorf("%d: followed or sent on", status)
		}
	}
	tgt = closing(t, webhook.Config{URL: "http://" + ports.Reserve(t) + "/?token=hidden"})
	if _, err := tgt.Send(t.Context(), []target.Message{{ID: "1"}}); err == nil || strings.Contains(err.Error(), "hidden") {
		t.Error(err)
	}
}

// TestMoved: the receiver has moved, while the old one still responds on existing connections.
func TestMoved(t *testing.T) {
	old, oldServer := start(t)
	_, next := start(t)
	proxy := targettest.NewProxy(t)
	proxy.To(oldServer.Listener.Addr().String())
	tgt := closing(t, webhook.Config{URL: "http://" + proxy.Addr()})
	batch := []target.Message{{ID: "1", Body: []byte("{}")}}
	if n, err := tgt.Send(t.Context(), batch); n != 1 || err != nil {
		t.Fatal(n, err)
	}
	old.mu.Lock()
	old.status = http.StatusNotFound
	old.mu.Unlock()
	proxy.To(next.Listener.Addr().String()) // new connections only
	if n, err := tgt.Send(t.Context(), batch); n != 0 || err == nil {
		t.Fatal(n, err)
	}
	if n, err := tgt.Send(t.Context(), batch); n != 1 || err != nil {
		t.Errorf("the old one is asked for ever: %d, %v", n, err)
	}
}

// TestRetryAfter uses seconds, dates, and invalid values.
func TestRetryAfter(t *testing.T) {
	var after, date string
	srv := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, req *http.Request) {
		w.Header().Set("Retry-After", after)
		w.Header().Set("Date", date)
		w.WriteHeader(http.StatusServiceUnavailable)
	}))
	defer srv.Close()
	tgt := closing(t, webhook.Config{URL: srv.URL})
	const now = "Sun, 06 Nov 1994 08:49:37 GMT" // by the receiver's clock, which is the only one that counts
	for text, want := range map[string]time.Duration{
		"120": 2 * time.Minute, " 3 ": 3 * time.Second, "Sun, 06 Nov 1994 08:50:07 GMT": 30 * time.Second, "Sunday, 06-Nov-94 08:49:39 GMT": 2 * time.Second,
		"86400": time.Hour, "Mon, 07 Nov 1994 08:49:37 GMT": time.Hour,
		"0": 0, "-5": 0, "soon": 0, "": 0, "Sun, 06 Nov 1994 08:49:00 GMT": 0,
	} {
		after, date = text, now
		_, err := tgt.Send(t.Context(), []target.Message{{ID: "1"}})
		if got := target.Wait(err, time.Hour); err == nil || got != want {
			t.Errorf("%q: %v, %v", text, got, err)
		}
	}
}

// TestCloudEvents: the content type shows the receiver that it gets CloudEvents, either one or an array of them. Such
// an array contains nothing else.
func TestCloudEvents(t *testing.T) {
	r, srv := start(t)
	event := func(text, kind string) target.Message {
		return target.Message{ID: text, Body: []byte(text), Type: kind}
	}
	batch := []target.Message{event("1", target.CloudEvent), event("2", target.CloudEvent), event("3", "")}
	for _, size := range []int{1, 10} {
		if n, err := closing(t, webhook.Config{URL: srv.URL, Batch: size}).Send(t.Context(), batch); n != 3 || err != nil {
			t.Fatal(n, err)
		}
	}
	var got []string
	for i, h := range r.heads {
		got = append(got, r.bodies[i]+" "+h.Get("Content-Type"))
	}
	if want := []string{
		"1 application/cloudevents+json; charset=utf-8", "2 application/cloudevents+json; charset=utf-8", "3 application/json",
		"[1,2] application/cloudevents-batch+json; charset=utf-8", "[3] application/json",
	}; !slices.Equal(got, want) {
		t.Errorf("%q, want %q", got, want)
	}
}

func TestBatches(t *testing.T) {
	r, srv := start(t)
	tgt := closing(t, webhook.Config{URL: srv.URL, Batch: 3})
	var batch []target.Message
	for _, body := range []string{`1`, `2`, `3`, `4`, `"poison"`, `6`} {
		batch = append(batch, target.Message{ID: body, Body: []byte(body)})
	}
	n, err := tgt.Send(t.Context(), batch)
	var rejected *target.Rejected
	if n != 4 || !errors.As(err, &rejected) {
		t.Fatal(n, err)
	}
	if n, err := tgt.Send(t.Context(), batch[5:]); n != 1 || err != nil {
		t.Fatal(n, err)
	}
	if want := []string{"[1,2,3]", "[4]", "[6]"}; !slices.Equal(r.bodies, want) {
		t.Errorf("%q, want %q", r.bodies, want)
	}
	big := strings.Repeat("x", 3<<20)
	r.bodies = nil
	batch = []target.Message{{Body: []byte(big)}, {Body: []byte(big)}, {Body: []byte("1")}}
	if n, err := tgt.Send(t.Context(), batch); n != 3 || err != nil {
		t.Fatal(n, err)
	}
	if len(r.bodies) != 2 || len(r.bodies[0]) != len(big)+2 {
		t.Errorf("%d requests", len(r.bodies))
	}
}

// TestEndlessAnswer: a receiver acknowledges a request and then sends an endless response. This uses limited memory and
// costs only the connection.
func TestEndlessAnswer(t *testing.T) {
	ended := make(chan struct{})
	srv := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, req *http.Request) {
		defer close(ended)
		for block := make([]byte, 1<<10); ; {
			if _, err := w.Write(block); err != nil {
				return
			}
		}
	}))
	defer srv.Close()
	if n, err := closing(t, webhook.Config{URL: srv.URL}).Send(t.Context(), []target.Message{{}}); n != 1 || err != nil {
		t.Fatal(n, err)
	}
	<-ended
}

func TestTLS(t *testing.T) {
	r := &receiver{}
	srv := httptest.NewTLSServer(r)
	defer srv.Close()
	srv.Config.ErrorLog = nil
	ca := string(pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: srv.Certificate().Raw}))
	for _, c := range []struct {
		tls dialtls.Config
		ok  bool
	}{
		{dialtls.Config{}, false},
		{dialtls.Config{CAPEM: ca}, true},
		{dialtls.Config{CAPEM: ca, ServerName: "example.com"}, true},
		{dialtls.Config{CAPEM: ca, ServerName: "example.net"}, false},
		{dialtls.Config{Insecure: true}, true},
	} {
		tgt := closing(t, webhook.Config{URL: srv.URL, TLS: c.tls})
		n, err := tgt.Send(t.Context(), []target.Message{{}})
		if (n == 1) != c.ok || (err == nil) != c.ok {
			t.Errorf("%+v: %d, %v", c.tls, n, err)
		}
	}
}

// TestCheck: a receiver that supports only POST counts as reachable, whatever it responds to other methods.
func TestCheck(t *testing.T) {
	for _, status := range []int{200, 204, 301, 400, 401, 403, 404, 405, 500, 501, 502} {
		srv := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, req *http.Request) {
			if req.Method == http.MethodPost {
				t.Error("the check delivered something")
			}
			w.WriteHeader(status)
		}))
		tgt := closing(t, webhook.Config{URL: srv.URL})
		if err := tgt.Check(context.Background()); err != nil {
			t.Errorf("%d: %v", status, err)
		}
		srv.Close()
	}
	if err := closing(t, webhook.Config{URL: "http://" + ports.Reserve(t)}).Check(t.Context()); err == nil {
		t.Error("nobody is there, and the check passes")
	}
}

func TestValidate(t *testing.T) {
	for _, c := range []webhook.Config{
		{},
		{URL: "receiver/path"},
		{URL: "ftp://host/"},
		{URL: "http://"},
		{URL: "http://user:pass@host/"},
		{URL: "http://host/#part"},
		{URL: "http://host/", TLS: dialtls.Config{Insecure: true}},
		{URL: "http://host/", Authorization: "a\r\nX: y"},
		{URL: "http://host/", Batch: -1},
		{URL: "http://host/", Batch: 1001},
		{URL: "http://host/", Timeout: -1},
		{URL: "https://host/", TLS: dialtls.Config{CertFile: "only"}},
	} {
		if err := c.Validate(); err == nil {
			t.Errorf("%+v is taken", c)
		}
		if _, err := webhook.Open(c); err == nil {
			t.Errorf("%+v is opened", c)
		}
	}
	if err := (&webhook.Config{URL: "https://host:8443/x?y=z"}).Validate(); err != nil {
		t.Error(err)
	}
}
