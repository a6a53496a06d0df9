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
	down := httptest.NewServer(http.HandlerFunc(func(http.ResponseWriter, *http.Request) { panic(http.ErrAbortHandler) }))
	defer down.Close()
	s.want(ExitOK, line+dir+" --admin "+down.URL, "not checked")
	s.want(ExitOK, line+t.TempDir()+" --admin "+down.URL, "not checked")
	for code, want := range map[int]int{401: ExitFailed, 403: ExitFailed, 429: ExitFailed, 503: ExitOK} {
		server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			if r.URL.Path != "/health/ready" {
				http.Error(w, "no", code)
			}
		}))
		s.want(want, line+dir+" --admin "+server.URL, "")
		s.want(ExitFailed, line+t.TempDir()+" --admin "+server.URL, "cannot read the root credentials")
		server.Close()
	}
}
