package routing

import (
	"errors"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"os"
	"runtime"
	"slices"
	"strings"
	"testing"
	"time"

	"google.golang.org/protobuf/reflect/protoreflect"

	"cairn/proto/metapb"
	"cairn/proto/sitepb"
	"cairn/test/testkit/bubble"
)

func TestPartiesLeaveMemoryForOthers(t *testing.T) {
	for _, step := range []int64{SmallBytes, 1 << 20, 16 << 20, 32 << 20} {
		b := NewMemoryBudget(64 << 20)
		var leases []Lease
		take := func(p Caller, n int64) bool {
			leases = append(leases, Lease{})
			return leases[len(leases)-1].Take(b, p, n)
		}
		for take(Caller{"a", "greedy"}, step) {
		}
		if b.Used() < 32<<20 || !take(Caller{"a", "colleague"}, SmallBytes) {
			t.Errorf("steps of %d: a user has %d bytes, want at least half, and room for a colleague", step, b.Used())
		}
		for take(Caller{Account: "a"}, step) {
		}
		if !take(Caller{Account: "b"}, min(step, 1<<20)) {
			t.Errorf("steps of %d: an account has %d bytes, want room for another one", step, b.Used())
		}
		for i := range leases {
			leases[i].Release()
		}
		if b.Used() != 0 || len(b.byCaller) != 0 {
			t.Errorf("got %d bytes of %v, want nothing after all are released", b.Used(), b.byCaller)
		}
	}
}

func TestMeasureCoversWhatSiteCallsAllocate(t *testing.T) {
	limits := Body{Format: Protobuf, ItemsMax: 1000, Messages: []protoreflect.MessageDescriptor{(&sitepb.PutRequest{}).ProtoReflect().Descriptor()}}
	for _, fields := range []int{100, 1000} { // the second is the largest batch that a site sends
		row := &metapb.ObjectRow{Attributes: &metapb.Attributes{Tags: slices.Repeat([]*metapb.KV{{Name: "ab"}}, fields)}}
		doc, err := (&sitepb.PutRequest{Versions: slices.Repeat([]*sitepb.Version{{Row: row}}, 256)}).MarshalVT()
		if err != nil {
			t.Fatal(err)
		}
		var before, after runtime.MemStats
		estimate, err := limits.Measure(doc)
		runtime.ReadMemStats(&before)
		err = errors.Join(err, new(sitepb.PutRequest).UnmarshalVT(doc))
		runtime.ReadMemStats(&after)
		if used := int64(after.TotalAlloc - before.TotalAlloc); err != nil || used > estimate*3/2 || used < estimate/2 {
			t.Errorf("%d fields: got an estimate of %d bytes and %v, want about %d", fields, estimate, err, used)
		}
	}
}

func TestTextInStringsIsNoItem(t *testing.T) {
	if n := jsonItems([]byte(`{"a\",[{":["\\",","]}`)); n != 3 {
		t.Errorf("got %d items, want 3", n)
	}
}

func newMux(routes ...Route) *Mux {
	return NewMux(MuxConfig{Routes: routes,
		Authorize: func(_ http.ResponseWriter, r *http.Request, _ *Route) (*http.Request, Caller) {
			return r, Caller{Account: "a"}
		},
		Refuse: func(w http.ResponseWriter, _ *http.Request, status int, message string) {
			http.Error(w, message, status)
		}})
}

func TestRouteNeedsRowWithAction(t *testing.T) {
	for _, pattern := range []string{"GET /no-row", "GET /no-action"} {
		func() {
			defer func() {
				if recover() == nil {
					t.Errorf("%s was registered, want a panic", pattern)
				}
			}()
			newMux(Route{Pattern: "GET /no-action"}).HandleFunc(pattern, http.NotFound)
		}()
	}
}

func TestBodyWithoutLengthHasTheSameLimit(t *testing.T) {
	m := newMux(Route{Pattern: "/", Access: Public, Body: SmallJSON(), Pool: Requests()})
	m.HandleFunc("/", func(w http.ResponseWriter, r *http.Request) { io.Copy(w, r.Body) })
	for n, want := range map[int]int{64 << 10: http.StatusOK, 64<<10 + 1: http.StatusBadRequest} {
		w := httptest.NewRecorder()
		m.ServeHTTP(w, httptest.NewRequest("POST", "/", io.MultiReader(strings.NewReader(strings.Repeat("a", n)))))
		if w.Code != want || want == http.StatusOK && w.Body.Len() != n || m.memory.Used() != 0 {
			t.Errorf("%d bytes: got %d with %d bytes, and %d are held; want %d, and none held", n, w.Code, w.Body.Len(), m.memory.Used(), want)
		}
	}
}

// connWriter is a response that goes directly to a connection.
type connWriter struct{ net.Conn }

func (connWriter) Header() http.Header { return http.Header{} }
func (connWriter) WriteHeader(int)     {}

func TestOnlyClientsThatStopReadingAreDisconnected(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		server, client := net.Pipe()
		defer server.Close()
		go func() {
			for range 4 {
				time.Sleep(IdleTimeout / 2)
				io.CopyN(io.Discard, client, writePieceBytes)
			}
		}()
		Deadlines(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
			if n, err := w.Write(make([]byte, 5*writePieceBytes)); n != 4*writePieceBytes || !errors.Is(err, os.ErrDeadlineExceeded) {
				t.Errorf("got %d bytes and %v, want four pieces and a timeout", n, err)
			}
		})).ServeHTTP(connWriter{server}, httptest.NewRequest("GET", "/", nil))
	})
}

func TestBodyBeyondTheServersMemoryIsRejectedUnread(t *testing.T) {
	const budget = 16 << 10
	cfg := newMux(Route{Pattern: "/", Access: Public, Body: SmallJSON(), Pool: Requests()}).cfg
	cfg.BytesMax = budget
	m := NewMux(cfg)
	m.HandleFunc("/", func(http.ResponseWriter, *http.Request) {})
	for n, want := range map[int]int{budget: http.StatusOK, budget + 1: http.StatusBadRequest} {
		w := httptest.NewRecorder()
		m.ServeHTTP(w, httptest.NewRequest("POST", "/", strings.NewReader(strings.Repeat("a", n))))
		if w.Code != want || (want != http.StatusOK && !strings.Contains(w.Body.String(), "memory")) {
			t.Errorf("%d bytes: got %d %s, want %d", n, w.Code, w.Body, want)
		}
	}
}

func TestListingsOfAMuxWaitForAPage(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		m := NewMux(MuxConfig{
			Routes: []Route{{Pattern: "GET /list", Access: SignedIn, Pool: Requests()}, {Pattern: "GET /status", Access: SignedIn,
				Pool: Requests(), NoPage: true}},
			BytesMax: 1 << 20,
			Authorize: func(_ http.ResponseWriter, r *http.Request, _ *Route) (*http.Request, Caller) {
				return r, Caller{Account: "a"}
			},
			Refuse: func(w http.ResponseWriter, _ *http.Request, status int, _ string) { w.WriteHeader(status) },
		})
		m.HandleFunc("GET /list", func(http.ResponseWriter, *http.Request) { time.Sleep(pageWait + 3*time.Second) })
		m.HandleFunc("GET /status", func(http.ResponseWriter, *http.Request) {})
		get := func(path string) int {
			w := httptest.NewRecorder()
			m.ServeHTTP(w, httptest.NewRequest("GET", path, nil))
			return w.Code
		}
		for range pagesMin {
			go get("/list")
		}
		time.Sleep(time.Second)
		if got := []int{get("/status"), get("/list"), get("/list")}; !slices.Equal(got, []int{200, 503, 200}) {
			t.Errorf("got %v, want the status, a listing that has waited in vain, and one that got its turn", got)
		}
	})
}
