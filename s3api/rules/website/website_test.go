package website

import (
	"fmt"
	"strings"
	"testing"

	"cairn/s3api/wire/s3xml"
)

func parse(t *testing.T, inner string) *s3xml.Website {
	t.Helper()
	c, err := s3xml.ParseWebsite([]byte("<WebsiteConfiguration>" + inner + "</WebsiteConfiguration>"))
	if err != nil {
		t.Fatalf("%s: %v", inner, err)
	}
	return c
}

const index = "<IndexDocument><Suffix>index.html</Suffix></IndexDocument>"

// rules returns the rules of a configuration, each "condition -> redirect" with shortened elements.
func rules(list ...string) string {
	short := strings.NewReplacer("<prefix>", "<KeyPrefixEquals>", "</prefix>", "</KeyPrefixEquals>", "<error>", "<HttpErrorCodeReturnedEquals>", "</error>", "</HttpErrorCodeReturnedEquals>",
		"<host>", "<HostName>", "</host>", "</HostName>", "<code>", "<HttpRedirectCode>", "</code>", "</HttpRedirectCode>", "<protocol>", "<Protocol>", "</protocol>", "</Protocol>",
		"<newprefix>", "<ReplaceKeyPrefixWith>", "</newprefix>", "</ReplaceKeyPrefixWith>", "<key>", "<ReplaceKeyWith>", "</key>", "</ReplaceKeyWith>")
	s := index + "<RoutingRules>"
	for _, r := range list {
		condition, redirect, _ := strings.Cut(r, " -> ")
		if s += "<RoutingRule>"; condition != "always" {
			s += "<Condition>" + short.Replace(condition) + "</Condition>"
		}
		s += "<Redirect>" + short.Replace(redirect) + "</Redirect></RoutingRule>"
	}
	return s + "</RoutingRules>"
}

func TestCheck(t *testing.T) {
	long := strings.Repeat("k", 1025)
	const all = "<RedirectAllRequestsTo><HostName>example.com</HostName></RedirectAllRequestsTo>"
	for _, c := range []struct{ inner, want string }{
		{index, ""},
		{all, ""},
		{"", "InvalidArgument"},
		{"<ErrorDocument><Key>k</Key></ErrorDocument>", "InvalidArgument"},
		{all + index, "InvalidArgument"},
		{all + "<ErrorDocument><Key>k</Key></ErrorDocument>", "InvalidArgument"},
		{all + strings.TrimPrefix(rules("always -> <key>k</key>"), index), "InvalidArgument"},
		{"<RedirectAllRequestsTo><Protocol>https</Protocol></RedirectAllRequestsTo>", "MalformedXML"},
		{"<RedirectAllRequestsTo><HostName/></RedirectAllRequestsTo>", "InvalidRequest"},
		{"<RedirectAllRequestsTo><HostName>a b</HostName></RedirectAllRequestsTo>", "InvalidRequest"},
		{"<RedirectAllRequestsTo><HostName>a</HostName><Protocol>ftp</Protocol></RedirectAllRequestsTo>", "InvalidRequest"},
		{"<IndexDocument><Suffix/></IndexDocument>", "InvalidArgument"},
		{"<IndexDocument><Suffix>a/b</Suffix></IndexDocument>", "InvalidArgument"},
		{"<IndexDocument><Suffix>" + long + "</Suffix></IndexDocument>", "InvalidArgument"},
		{index + "<ErrorDocument><Key/></ErrorDocument>", "InvalidArgument"},
		{rules("<prefix></prefix> -> <newprefix></newprefix>", "<error>503</error> -> <host>h</host><code>399</code>"), ""},
		{rules(" -> <key>k</key>"), "InvalidRequest"},
		{rules("<prefix>" + long + "</prefix> -> <key>k</key>"), "InvalidRequest"},
		{rules("<error>399</error> -> <key>k</key>"), "InvalidRequest"},
		{rules("<error>600</error> -> <key>k</key>"), "InvalidRequest"},
		{rules("<error>0404</error> -> <key>k</key>"), "InvalidRequest"},
		{rules("<error>4XX</error> -> <key>k</key>"), "InvalidRequest"},
		{rules("always -> <key>k</key><newprefix>p</newprefix>"), "InvalidRequest"},
		{rules("always -> <key>" + long + "</key>"), "InvalidRequest"},
		{rules("always -> <key>k</key><code>300</code>"), "InvalidRequest"},
		{rules("always -> <key>k</key><code>200</code>"), "InvalidRequest"},
		{rules("always -> <key>k</key><protocol>HTTP</protocol>"), "InvalidRequest"},
	} {
		if err := Check(parse(t, c.inner)); (err == nil) != (c.want == "") || err != nil && !strings.HasPrefix(err.Error(), c.want+":") {
			t.Errorf("%.300s: %v, want %q", c.inner, err, c.want)
		}
	}
}

func TestRoute(t *testing.T) {
	for _, c := range []struct {
		inner, key, query string
		status            int
		want              string
	}{
		{index, "a", "", 0, ""},
		{index, "a", "", 404, ""},
		{"<RedirectAllRequestsTo><HostName>example.com</HostName></RedirectAllRequestsTo>", "a b/", "x=1&y", 0, "301 http://example.com/a%20b/?x=1&y"},
		{"<RedirectAllRequestsTo><HostName>example.com</HostName><Protocol>https</Protocol></RedirectAllRequestsTo>", "", "", 0, "301 https://example.com/"},

		{rules("<prefix>docs/</prefix> -> <newprefix>documents/</newprefix>"), "docs/a?b", "", 0, "301 /documents/a%3Fb"},
		{rules("<prefix>docs/</prefix> -> <newprefix>documents/</newprefix>"), "doc", "", 0, ""},
		{rules("<prefix>docs/</prefix> -> <newprefix>documents/</newprefix>"), "docs/a", "", 404, ""},
		{rules("<prefix>docs/</prefix> -> <newprefix></newprefix>"), "docs//evil.example", "", 0, "301 /%2Fevil.example"},
		{rules("<prefix>old/</prefix> -> <key>gone.html</key><code>302</code>"), "old/a", "q", 0, "302 /gone.html?q"},
		{rules("<prefix>old/</prefix> -> <key>//evil.example</key>"), "old/a", "", 0, "301 /%2F/evil.example"},
		{rules("<prefix>a</prefix> -> <key>1</key>", "<prefix>ab</prefix> -> <key>2</key>"), "ab", "", 0, "301 /1"},
		{rules("<prefix>ab</prefix> -> <key>1</key>", "always -> <key>2</key>"), "a", "", 0, "301 /2"},

		{rules("<error>404</error> -> <host>h.example</host><newprefix>report-404/</newprefix>"), "a/b", "", 0, ""},
		{rules("<error>404</error> -> <host>h.example</host><newprefix>report-404/</newprefix>"), "a/b", "", 403, ""},
		{rules("<error>404</error> -> <host>h.example</host><newprefix>report-404/</newprefix>"), "a/b", "", 404, "301 http://h.example/report-404/a/b"},
		{rules("<error>404</error><prefix>a/</prefix> -> <newprefix>#!/</newprefix>"), "a/b", "q", 404, "301 /#!/b"},
		{rules("<error>404</error><prefix>a/</prefix> -> <newprefix>#!/</newprefix>"), "b", "", 404, ""},
		{rules("<error>404</error> -> <newprefix>resize?key=</newprefix><code>307</code>"), "ü&\r\n", "q", 404, "307 /resize?key=%C3%BC%26%0D%0A"},
		{rules("always -> <key>a b\u00fc\\&#13;</key>"), "", "", 0, "301 /a%20b%C3%BC%5C%0D"},
		{rules("always -> <protocol>https</protocol>"), "a", "", 0, "301 https://site.example:8080/a"},
		{rules("always -> <host>h</host>"), "a", "\xff <", 0, "301 http://h/a?%FF%20%3C"},
	} {
		got := ""
		if to := Route(parse(t, c.inner), &Request{Host: "site.example:8080", Key: c.key, Query: c.query}, c.status); to != nil {
			got = fmt.Sprint(to.Status, " ", to.Location)
		}
		if got != c.want {
			t.Errorf("%s\n%q?%s, %d: %q, want %q", c.inner, c.key, c.query, c.status, got, c.want)
		}
	}
	if to := Route(parse(t, rules("always -> <host>h</host>")), &Request{TLS: true}, 0); to.Location != "https://h/" {
		t.Error(to)
	}
}

func TestFolder(t *testing.T) {
	for key, want := range map[string]string{"a": "/a/?q", "a/b c": "/a/b%20c/?q", "/evil.example": "/%2Fevil.example/?q", "\\evil": "/%5Cevil/?q"} {
		if to := Folder(&Request{Key: key, Query: "q"}); to.Status != 302 || to.Location != want {
			t.Errorf("%s: %v, want %s", key, to, want)
		}
	}
}
