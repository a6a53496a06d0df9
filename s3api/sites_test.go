package s3api

import (
	"io"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	"cairn/s3api/objects"
	"cairn/storage/base/errs"
)

// siteHarness serves websites of a fake store, in which a bucket without an owner is public.
type siteHarness struct {
	*harness
	site *httptest.Server
}

func newSites(t *testing.T) *siteHarness {
	h := newHarness(t)
	s := &siteHarness{h, httptest.NewServer(h.handler.Websites("web.test"))}
	t.Cleanup(s.site.Close)
	return s
}

// make creates a bucket with objects. With owner "", it is public.
func (s *siteHarness) make(owner, name, config string, keys ...string) {
	s.t.Helper()
	acct := objects.Account{ID: owner}
	if err := s.fake.CreateBucket(s.t.Context(), acct, name, objects.BucketOptions{}); err != nil {
		s.t.Fatal(err)
	}
	for _, key := range keys {
		in := putInput(name, key, "<p>"+key)
		in.Attributes.ContentType = "text/html"
		if to, moved := strings.CutPrefix(key, "moved-to"); moved {
			in.Attributes.Headers = append(in.Attributes.Headers, headerKV(redirectHeader, to))
		}
		if _, err := s.fake.PutObject(s.t.Context(), acct, in); err != nil {
			s.t.Fatal(err)
		}
	}
	if config != "" {
		kept, err := parseWebsite([]byte("<WebsiteConfiguration>" + config + "</WebsiteConfiguration>"))
		if err != nil {
			s.t.Fatal(err)
		}
		if err := s.fake.PutBucketSetting(s.t.Context(), acct, name, objects.WebsiteSetting, kept); err != nil {
			s.t.Fatal(err)
		}
	}
}

// ask sends a request as a browser does, and follows no redirect.
func (s *siteHarness) ask(method, host, target string, headers ...string) answer {
	s.t.Helper()
	req, err := http.NewRequest(method, s.site.URL+target, nil)
	if err != nil {
		s.t.Fatal(err)
	}
	req.Host = host
	for i := 0; i < len(headers); i += 2 {
		req.Header.Set(headers[i], headers[i+1])
	}
	resp, err := http.DefaultTransport.RoundTrip(req)
	if err != nil {
		s.t.Fatal(err)
	}
	defer resp.Body.Close()
	b, err := io.ReadAll(resp.Body)
	if err != nil {
		s.t.Fatal(err)
	}
	return answer{resp, string(b)}
}

const siteDoc = `<IndexDocument><Suffix>index.html</Suffix></IndexDocument><ErrorDocument><Key>lost.html</Key></ErrorDocument>
  <RoutingRules><RoutingRule><Condition><KeyPrefixEquals>old/</KeyPrefixEquals></Condition><Redirect><ReplaceKeyPrefixWith>new/</ReplaceKeyPrefixWith></Redirect></RoutingRule>
  <RoutingRule><Condition><KeyPrefixEquals>app/</KeyPrefixEquals><HttpErrorCodeReturnedEquals>404</HttpErrorCodeReturnedEquals></Condition><Redirect><ReplaceKeyWith>app.html</ReplaceKeyWith>
  <HttpRedirectCode>302</HttpRedirectCode></Redirect></RoutingRule></RoutingRules>`

func TestSites(t *testing.T) {
	s := newSites(t)
	s.make("", "site", siteDoc, "index.html", "docs/index.html", "page", "lost.html", "app/there", "moved-to/page", "moved-tohttps://example.com/")
	s.make("", "plain.example", strings.Split(siteDoc, "<ErrorDocument>")[0], "index.html", "with space")
	s.make("", "nosite", "", "index.html")
	s.make("alice-id", "secret", siteDoc, "index.html", "lost.html")
	const site = "site.web.test:8080"
	for _, c := range []struct {
		host, target string
		status       int
		want         string // the body, a part of it after "~", or the target of a redirect after ">"
	}{
		{site, "/", 200, "<p>index.html"},
		{"SITE.web.test.", "/index.html?versionId=x&partNumber=7&response-content-type=evil", 200, "<p>index.html"},
		{site, "/page", 200, "<p>page"},
		{site, "/docs/", 200, "<p>docs/index.html"},
		{site, "/docs?q=1", 302, ">/docs/?q=1"},
		{site, "/none", 404, "<p>lost.html"},
		{site, "/none/", 404, "<p>lost.html"},
		{site, "/old/a", 301, ">/new/a"},
		{site, "/app/there", 200, "<p>app/there"},
		{site, "/app/none", 302, ">/app.html"},
		{site, "/moved-to/page", 301, ">/page"},
		{site, "/moved-tohttps://example.com/", 404, "<p>lost.html"}, // a folder
		{"plain.example", "/", 200, "<p>index.html"},
		{"plain.example:80", "/with%20space", 200, "<p>with space"},
		{"plain.example", "/%3Cscript%3E", 404, "~<li>Key: &lt;script&gt;</li>"},
		{"nosite.web.test", "/index.html", 404, "~<li>Code: NoSuchWebsiteConfiguration</li>"},
		{"none.web.test", "/", 404, "~<li>Code: NoSuchBucket</li>"},
		{"127.0.0.1:8080", "/", 404, "~<li>Code: NoSuchBucket</li>"},
		{"secret.web.test", "/", 403, "~<li>Code: AccessDenied</li>"},
		{site, "/" + strings.Repeat("k", 1025), 400, "~<li>Code: KeyTooLongError</li>"},
	} {
		for _, method := range []string{"GET", "HEAD"} {
			a := s.ask(method, c.host, c.target)
			ok := a.body == c.want
			if part, partly := strings.CutPrefix(c.want, "~"); partly {
				ok = strings.Contains(a.body, part) && a.Header.Get("Content-Type") == "text/html; charset=utf-8"
			} else if to, redirect := strings.CutPrefix(c.want, ">"); redirect {
				ok = a.Header.Get("Location") == to && a.body == ""
			}
			if method == "HEAD" && a.body == "" && !strings.HasPrefix(c.want, ">") {
				ok = a.ContentLength > 0
			}
			if a.StatusCode != c.status || !ok {
				t.Errorf("%s %s%.100s: %d %v %s, want %d %s", method, c.host, c.target, a.StatusCode, a.Header, a.body, c.status, c.want)
			}
		}
	}
	s.settled(t)
	if got := s.metrics.last(); !strings.HasPrefix(got, "WebsiteHead 400 ") {
		t.Error(got)
	}
}

// TestSiteRanges checks that parts, conditions and headers are those of the object, and that the document for an error
// is returned entirely.
func TestSiteRanges(t *testing.T) {
	s := newSites(t)
	s.make("", "site", siteDoc, "index.html", "lost.html")
	const site = "site.web.test"
	a := s.ask("GET", site, "/", "Range", "bytes=3-7")
	if a.StatusCode != 206 || a.body != "index" || a.Header.Get("Content-Range") != "bytes 3-7/13" || a.Header.Get("Content-Type") != "text/html" || a.Header.Get("Last-Modified") == "" {
		t.Errorf("%d %s %v", a.StatusCode, a.body, a.Header)
	}
	etag := a.Header.Get("ETag")
	if a := s.ask("GET", site, "/", "If-None-Match", etag); a.StatusCode != 304 || a.body != "" {
		t.Errorf("%d %s", a.StatusCode, a.body)
	}
	if a := s.ask("GET", site, "/", "If-Match", `"x"`); a.StatusCode != 412 || !strings.Contains(a.body, "PreconditionFailed") {
		t.Errorf("%d %s", a.StatusCode, a.body)
	}
	if a := s.ask("GET", site, "/", "Range", "bytes=100-"); a.StatusCode != 416 || a.Header.Get("Content-Range") != "bytes */13" {
		t.Errorf("%d %s", a.StatusCode, a.body)
	}
	if a := s.ask("GET", site, "/none", "Range", "bytes=0-1", "If-None-Match", "*"); a.StatusCode != 404 || a.body != "<p>lost.html" {
		t.Errorf("%d %s", a.StatusCode, a.body)
	}
	for _, method := range []string{"PUT", "POST", "DELETE", "OPTIONS"} {
		if a := s.ask(method, site, "/"); a.StatusCode != 405 || a.Header.Get("Allow") != "GET, HEAD" {
			t.Errorf("%s: %d %v", method, a.StatusCode, a.Header)
		}
	}
	s.settled(t)
}

// TestSiteTroubles checks that an unavailable store is not reported as a missing page.
func TestSiteTroubles(t *testing.T) {
	s := newSites(t)
	s.make("", "site", siteDoc, "index.html", "lost.html")
	s.fake.err = errs.New(errs.Unavailable, "fake", "", "")
	if a := s.ask("GET", "site.web.test", "/"); a.StatusCode != 503 || a.Header.Get("Retry-After") == "" || !strings.Contains(a.body, "<h1>503 Service Unavailable</h1>") {
		t.Errorf("%d %v %s", a.StatusCode, a.Header, a.body)
	}
	s.fake.err = nil
	s.breaks(errs.New(errs.Corrupt, "fake", "", ""), 0)
	if a := s.ask("GET", "site.web.test", "/"); a.StatusCode != 500 || !strings.Contains(a.body, "InternalError") {
		t.Errorf("%d %s", a.StatusCode, a.body)
	}
	s.settled(t)
}

// FuzzSites checks that no request of a browser leads to a redirect to another host, and that its text does not become
// part of a page.
func FuzzSites(f *testing.F) {
	f.Add("/docs?q", "Range: bytes=0-")
	f.Add("//evil.example", "If-None-Match: *")
	f.Add("/old//evil.example/", "")
	f.Add("/old/\\evil.example", "Origin: x")
	f.Add("/app/%0d%0aSet-Cookie:%20x?a\xff <", "")
	f.Add("/%3Cscript%3E", "")
	f.Fuzz(func(t *testing.T, target, headers string) {
		s := &siteHarness{harness: newHandler(t)}
		s.make("", "site", strings.Replace(siteDoc, "<ErrorDocument><Key>lost.html</Key></ErrorDocument>", "", 1), "docs/index.html", "/evil.example/index.html")
		r, ok := signedRequest(t, s.harness, "GET", target, headers, nil)
		if !ok {
			return
		}
		r.Host = "site.web.test"
		w := httptest.NewRecorder()
		s.handler.Websites("web.test").ServeHTTP(w, r)
		to, redirect := w.Result().Header["Location"] // as it was sent, because its memory is reused
		if w.Code >= 500 || redirect && (!strings.HasPrefix(to[0], "/") || strings.HasPrefix(to[0], "//") || strings.ContainsAny(to[0], "\\ \r\n<")) {
			t.Fatalf("%q %q: %d to %q", target, headers, w.Code, to)
		}
		if w.Code >= 400 && strings.Contains(w.Body.String(), "<script") {
			t.Fatalf("%q: %s", target, w.Body)
		}
	})
}

func TestWebsitesAnswerPreflightsOnlyByRules(t *testing.T) {
	s := newSites(t)
	s.bucket("bucket")
	asMinIO("*")(&s.handler.cfg)
	ask := func() answer {
		return s.ask("OPTIONS", "bucket.web.test", "/a?b", "Origin", "https://app.example.com", "Access-Control-Request-Method", "GET")
	}
	s.want(ask(), 403, "")
	s.want(s.do("PUT", "/bucket?cors", []byte(corsDoc)), 200, "")
	s.want(ask(), 200, "")
}

func TestPlusInPublicLinksFindsSpacesAndPluses(t *testing.T) {
	s := newSites(t)
	s.make("", "bucket", "<IndexDocument><Suffix>i</Suffix></IndexDocument>", "a b", "a+b", "g++", "c +", "d e/i")
	for path, key := range map[string]string{"/a+b": "a+b", "/a%20b": "a b", "/d+e/i": "d e/i", "/a%2Bb": "a+b", "/g++": "g++", "/c+%2B": "c +"} {
		for _, a := range []answer{s.unsigned("GET", "/bucket"+path), s.ask("GET", "bucket.web.test", path)} {
			if a.body != "<p>"+key {
				t.Errorf("%s: got %q, want the object %q", a.Request.URL, a.body, key)
			}
		}
		s.want(s.unsigned("HEAD", "/bucket"+path), 200, "")
	}
	s.want(s.ask("GET", "bucket.web.test", "/d+e/"), 200, "")

	s.make(alice().ID, "private", "", "a b")
	s.want(s.unsigned("GET", "/private/a+b"), 403, "AccessDenied")
	s.want(s.do("GET", "/private/a+b", nil), 404, "NoSuchKey")
	minio := &siteHarness{harness: newHarness(t, asMinIO())}
	minio.make("", "bucket", "", "a b")
	minio.want(minio.unsigned("GET", "/bucket/a+b"), 404, "NoSuchKey")
}
