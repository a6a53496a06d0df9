package forwarded

import (
	"net/http"
	"net/http/httptest"
	"net/netip"
	"strings"
	"testing"
)

func TestOnlyTrustedProxiesNameTheClient(t *testing.T) {
	proxies := []netip.Prefix{netip.MustParsePrefix("10.0.0.0/24"), netip.MustParsePrefix("fe80::/64")}
	for _, c := range []struct {
		name, scheme, peer string
		clients, schemes   string // header lines, separated by |
		want               string
	}{
		{"no proxy", "http", "192.0.2.1:5", "192.0.2.9", "https", "http 192.0.2.1:5"},
		{"loopback is not special", "https", "127.0.0.1:5", "192.0.2.9", "http", "https 127.0.0.1:5"},
		{"no headers", "https", "10.0.0.1:5", "", "", "https 10.0.0.1:5"},
		{"proxy", "http", "10.0.0.1:5", "192.0.2.9", "HTTPS", "https 192.0.2.9:0"},
		{"TLS only behind the proxy", "https", "10.0.0.1:5", "192.0.2.9:77", "http", "http 192.0.2.9:0"},
		{"two proxies", "http", "10.0.0.1:5", "192.0.2.9, 10.0.0.2", "https", "https 192.0.2.9:0"},
		{"entries of the client", "http", "10.0.0.1:5", "192.0.2.8, 10.0.0.3, 192.0.2.9", "https, http", "http 192.0.2.9:0"},
		{"lines of the client", "http", "10.0.0.1:5", "192.0.2.8|192.0.2.9", "https|http", "http 192.0.2.9:0"},
		{"invalid entry", "http", "10.0.0.1:5", "192.0.2.8, unknown", "ftp", "http 10.0.0.1:5"},
		{"IPv6", "http", "[fe80::1%eth0]:5", "2001:db8::1", "", "http [2001:db8::1]:0"},
		{"IPv4 in IPv6", "http", "[::ffff:10.0.0.1]:5", "::ffff:192.0.2.9", "", "http 192.0.2.9:0"},
	} {
		r := httptest.NewRequest(http.MethodGet, c.scheme+"://s3.test/", nil)
		r.RemoteAddr = c.peer
		r.Header = http.Header{"X-Forwarded-For": strings.Split(c.clients, "|"), "X-Forwarded-Proto": strings.Split(c.schemes, "|")}
		got := ""
		Handler(proxies, http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) {
			if got = "http " + r.RemoteAddr; r.TLS != nil {
				got = "https " + r.RemoteAddr
			}
		})).ServeHTTP(httptest.NewRecorder(), r)
		if got != c.want {
			t.Errorf("%s: got %q, want %q", c.name, got, c.want)
		}
	}
}
