package server

import (
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	"cairn/s3api/routing"
)

func TestHTTP2BodiesStayWithinTheirBudget(t *testing.T) {
	budget := routing.NewMemoryBudget(40 * http2StreamBytes)
	// send calls during while the request is in progress.
	send := func(protocol int, from string, size int64, during func()) *httptest.ResponseRecorder {
		r, w := httptest.NewRequest(http.MethodPut, "/bucket/key", nil), httptest.NewRecorder()
		r.ProtoMajor, r.RemoteAddr, r.ContentLength = protocol, from, size
		limitHTTP2Bodies(budget, http.HandlerFunc(func(http.ResponseWriter, *http.Request) { during() })).ServeHTTP(w, r)
		return w
	}
	var flood func()
	flood = func() {
		if budget.Used() > 40*http2StreamBytes {
			t.Fatalf("bodies have %d bytes, want at most the budget", budget.Used())
		}
		w := send(2, "192.0.2.1:1", -1, flood)
		if w.Code == http.StatusOK {
			return
		}
		if w.Code != http.StatusServiceUnavailable || !strings.Contains(w.Body.String(), "SlowDown") || budget.Used() < 30*http2StreamBytes {
			t.Errorf("got %d %s with %d bytes in use, want SlowDown near the end of the budget", w.Code, w.Body, budget.Used())
		}
		for what, w := range map[string]*httptest.ResponseRecorder{
			"another address": send(2, "192.0.2.2:1", 1<<30, func() {}),
			"HTTP/1.1":        send(1, "192.0.2.1:1", 1<<30, func() {}),
			"no body":         send(2, "192.0.2.1:1", 0, func() {}),
		} {
			if w.Code != http.StatusOK {
				t.Errorf("%s: got %d during a flood, want success", what, w.Code)
			}
		}
	}
	if flood(); budget.Used() != 0 {
		t.Errorf("%d bytes are in use after all requests, want none", budget.Used())
	}
}
