package server_test

import (
	"net/http"
	"strings"
	"testing"
	"time"

	"cairn/server/config"
	"cairn/test/testkit/wait"
)

// addedHeaders is a transport that adds headers to each request, as a proxy does.
type addedHeaders map[string]string

func (h addedHeaders) RoundTrip(r *http.Request) (*http.Response, error) {
	r = r.Clone(r.Context())
	for name, value := range h {
		r.Header.Set(name, value)
	}
	return http.DefaultTransport.RoundTrip(r)
}

func TestListenersBelieveOnlyTrustedProxies(t *testing.T) {
	proxy := addedHeaders{"X-Forwarded-For": "192.0.2.7", "X-Forwarded-Proto": "https"}
	for trusted, want := range map[string]int{"127.0.0.1": http.StatusOK, "10.0.0.0/8": http.StatusForbidden} {
		l := newLab(t, func(c *config.Config) { c.TrustedProxies = []string{trusted} })
		for _, condition := range []string{`"IpAddress":{"aws:SourceIp":"192.0.2.7"}`, `"Bool":{"aws:SecureTransport":"true"}`} {
			l.user("zoe", `{"Effect":"Allow","Action":"*","Resource":"*","Condition":{`+condition+`}}`)
			l.wants(want, "zoe", "GET", "/team?versioning=", proxy)

			key, secret := l.keys["zoe"][0], l.keys["zoe"][1]
			b, _ := l.signIn(key, secret)
			b.Transport = proxy
			if got, text := b.do("GET", "/api/admin/v1/status", "", ""); got != want {
				t.Errorf("console, trusting %s, %s: %d %.200s, want %d", trusted, condition, got, text, want)
			}

			req, err := http.NewRequestWithContext(t.Context(), "GET", l.admin.Base+"/v1/status", nil)
			if err != nil {
				t.Fatal(err)
			}
			req.SetBasicAuth(key, secret)
			resp, err := proxy.RoundTrip(req)
			if err != nil {
				t.Fatal(err)
			}
			resp.Body.Close()
			if resp.StatusCode != want {
				t.Errorf("admin API, trusting %s, %s: %d, want %d", trusted, condition, resp.StatusCode, want)
			}
		}
		wait.Until(t, time.Minute, "an audit record", func() bool { return len(l.records("GetBucketVersioning")) > 0 })
		if record := l.records("GetBucketVersioning")[0]; strings.Contains(record, "192.0.2.7") != (want == http.StatusOK) || strings.Contains(record, "tlsDetails") {
			t.Errorf("trusting %s: %s, want the forwarded address only of a trusted proxy, and no TLS details", trusted, record)
		}
	}
}
