package forwarded

import (
	"net/http"
	"net/http/httptest"
	"net/netip"
	"strings"
	"testing"

	"cairn/s3api/auth/policy"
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
		Handler(proxies, func(netip.Addr) {}, http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) {
			if got = "http " + r.RemoteAddr; r.TLS != nil {
				got = "https " + r.RemoteAddr
			}
		})).ServeHTTP(httptest.NewRecorder(), r)
		if got != c.want {
			t.Errorf("%s: got %q, want %q", c.name, got, c.want)
		}
	}
}

func TestUnprovenHeadersBecomeClaims(t *testing.T) {
	const trusted, other = "10.0.0.1:5", "10.9.0.1:5"
	proxies := []netip.Prefix{netip.MustParsePrefix("10.0.0.0/24")}
	for _, c := range []struct{ peer, headers, claims, reported string }{
		{other, "", "", ""},
		{other, "X-Forwarded-For: 192.0.2.9|X-Forwarded-Proto: https", "192.0.2.9 unknown", "10.9.0.1"},
		{other, "X-Forwarded-For: 10.0.0.7, 192.0.2.9:80|X-Forwarded-For: 10.9.0.1", "192.0.2.9 10.0.0.7 unknown", "10.9.0.1"},
		{other, "X-Forwarded-For: 10.0.0.7|X-Real-IP: ::ffff:192.0.2.9", "10.0.0.7 192.0.2.9 unknown", "10.9.0.1"},
		{other, `Forwarded: for=192.0.2.9;proto=HTTP, by=a; For="[2001:db8::1]"`, "2001:db8::1 http 192.0.2.9 unknown", "10.9.0.1"},
		{other, "Forwarded: for=10.0.0.7;for=192.0.2.9", "unknown 10.0.0.7", "10.9.0.1"},
		{other, "X-Forwarded-For: 10.0.0.0/8", "unknown", "10.9.0.1"},
		{other, "X-Forwarded-For: ", "unknown", "10.9.0.1"},
		{other, "X-Forwarded-For: http", "unknown", "10.9.0.1"},
		{other, "X-Forwarded-Host: s3.test", "unknown", "10.9.0.1"},
		{other, "X-Forwarded-Proto: http, https", "http unknown", "10.9.0.1"},
		{other, "X-Forwarded-For: 192.0.2.9" + strings.Repeat(", 10.0.0.7", hopsMax), "10.0.0.7 unknown", "10.9.0.1"},
		{trusted, "X-Forwarded-For: 192.0.2.9, 10.0.0.2|X-Real-IP: 10.0.0.2|X-Forwarded-Proto: https", "", ""},
		{trusted, "X-Forwarded-For: 192.0.2.9, 10.9.0.1", "192.0.2.9", "10.9.0.1"},
		{trusted, "X-Forwarded-For: 192.0.2.9, unknown", "unknown 192.0.2.9", ""},
		{trusted, "X-Real-IP: 192.0.2.9", "192.0.2.9 unknown", ""},
	} {
		r := httptest.NewRequest(http.MethodGet, "/", nil)
		r.RemoteAddr = c.peer
		for line := range strings.SplitSeq(c.headers, "|") {
			if name, value, ok := strings.Cut(line, ": "); ok {
				r.Header.Add(name, value)
			}
		}
		var claims, reported string
		Handler(proxies, func(from netip.Addr) { reported = from.String() }, http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) {
			claims = strings.Join(policy.Claims(r.Context()), " ")
		})).ServeHTTP(httptest.NewRecorder(), r)
		if claims != c.claims || reported != c.reported {
			t.Errorf("%s from %s: claims %q, reported %q; want %q and %q", c.headers, c.peer, claims, reported, c.claims, c.reported)
		}
	}
}
