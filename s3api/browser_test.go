package s3api

import (
	"net/http"
	"strings"
	"testing"
)

func TestBrowserGetsHintOfConsole(t *testing.T) {
	h := newHarness(t, func(c *Config) { c.ConsoleHint = func(string) string { return "Open the web console." } })
	for accept, want := range map[string]bool{"text/html,*/*": true, "*/*": false} {
		req, err := http.NewRequest(http.MethodGet, h.srv.URL+"/", nil)
		if err != nil {
			t.Fatal(err)
		}
		req.Header.Set("Accept", accept)
		if got := h.want(h.send(req), 403, "AccessDenied").element("Message"); strings.Contains(got, "web console") != want {
			t.Errorf("Accept: %s: want a hint: %v, got %q", accept, want, got)
		}
	}
}
