package cli

import (
	"net/http"
	"net/http/httptest"
	"testing"
)

func TestIfReachableExcusesOnlyAnOutage(t *testing.T) {
	const line = "cluster check-scale cairn 1 --if-reachable -d "
	dir, _ := running(t, &backend{})
	s := newSession(t)
	s.want(ExitOK, line+dir, "not checked")
	s.want(ExitFailed, line+t.TempDir(), "cannot read the root credentials")
	for code, want := range map[int]int{401: ExitFailed, 403: ExitFailed, 429: ExitFailed, 503: ExitOK} {
		server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			if r.URL.Path != "/health/ready" {
				http.Error(w, "no", code)
			}
		}))
		s.want(want, line+dir+" --admin "+server.URL, "")
		server.Close()
	}
}
