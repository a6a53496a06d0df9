package console

import (
	"archive/zip"
	"context"
	"encoding/json"
	"fmt"
	"io"
	"maps"
	"mime/multipart"
	"net/http"
	"net/http/httptest"
	"net/url"
	"regexp"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"cairn/s3api/auth/sigv4"
	"cairn/server/admin"
	"cairn/storage/base/errs"
)

// stage is a console with a simulated store.
type stage struct {
	*testing.T
	url   string
	s3    func(w http.ResponseWriter, r *http.Request, key string)
	ended bool
	links fakeLinks

	mu    sync.Mutex // the objects of a folder are requested while the next page is listed
	asked []string   // of S3 and the admin API
}

func (s *stage) note(what string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.asked = append(s.asked, what)
}

// heard returns the requests since the last call.
func (s *stage) heard() []string {
	s.mu.Lock()
	defer s.mu.Unlock()
	out := s.asked
	s.asked = nil
	return out
}

const secret = "the secret"

func (s *stage) SignIn(_ context.Context, _ string, in SignIn) (Ticket, error) {
	switch {
	case in.Secret == "old" && in.NewPassword == "":
		return Ticket{}, &RenewError{"choose a new one"}
	case in.Name != "ann" || in.Secret != "good" && in.NewPassword == "":
		return Ticket{}, errs.New(errs.AccessDenied, "", "", "wrong")
	}
	return Ticket{"ASIAONE", "to.ken", time.Now().Add(time.Hour).Unix()}, nil
}

func (s *stage) Find(_ context.Context, t Ticket) (Person, error) {
	if s.ended || t.AccessKey != "ASIAONE" || t.Token != "to.ken" {
		return Person{}, errs.New(errs.AccessDenied, "", "", "the session has ended")
	}
	return Person{Name: "ann", Keys: sigv4.Keys{AccessKey: t.AccessKey, SecretKey: secret, Token: t.Token}, Until: time.Unix(t.Until, 0)}, nil
}

func (s *stage) SignOut(_ context.Context, t Ticket) error {
	s.ended = s.ended || t.Token == "to.ken"
	return nil
}

func (s *stage) Proof(context.Context, Ticket) (string, error) { return "proof", nil }

func newStage(t *testing.T) *stage {
	s := &stage{T: t, links: fakeLinks{}}
	verifier := sigv4.NewVerifier()
	h := New(Config{People: s, Links: s.links, Region: "us-east-1", About: func(string) About { return About{Version: "v"} },
		S3: http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			path, query, _ := strings.Cut(r.RequestURI, "?")
			sr := sigv4.Request{Method: r.Method, Path: path, Query: query, Header: r.Header, Host: r.Host, ContentLength: r.ContentLength}
			a, ok, refusal := sigv4.Parse(&sr)
			if refusal == nil {
				_, refusal = verifier.Check(&sr, &a, secret)
			}
			if !ok || refusal != nil || r.Header.Get("X-Amz-Security-Token") != "to.ken" {
				t.Errorf("%s %s is not signed: %v", r.Method, r.RequestURI, refusal)
			}
			key, err := url.PathUnescape(strings.TrimPrefix(path, "/b/"))
			if err != nil {
				t.Error(err)
			}
			s.note(r.Method + " " + key + "?" + query)
			s.s3(w, r, key)
		}),
		Admin: http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			s.note(
				fmt.Sprint(r.Method, " ", r.URL.Path, " ", admin.ClaimedAccessKey(r), " ", r.Header.Get("X-Amz-Security-Token"),
					r.Header.Get("Cookie")),
			)
			w.Header().Set("WWW-Authenticate", "Basic")
			w.WriteHeader(http.StatusForbidden)
		})})
	server := httptest.NewServer(h)
	t.Cleanup(server.Close)
	s.url = server.URL + "/"
	return s
}

// ask sends a request like the pages do, or, with other headers, like another client.
func (s *stage) ask(method, path, body string, header ...string) (*http.Response, string) {
	s.Helper()
	r, err := http.NewRequest(method, s.url+path, strings.NewReader(body))
	if err != nil {
		s.Fatal(err)
	}
	r.Header.Set(askedBy, "1")
	r.Header.Set("Cookie", cookieName+"=ASIAONE.9999999999~proof.to.ken")
	for i := 0; i < len(header); i += 2 {
		r.Header.Set(header[i], header[i+1])
		if header[i+1] == "" {
			r.Header.Del(header[i])
		}
	}
	resp, err := http.DefaultClient.Do(r)
	if err != nil {
		return nil, err.Error()
	}
	defer resp.Body.Close()
	text, err := io.ReadAll(resp.Body)
	if err != nil {
		return resp, err.Error()
	}
	return resp, string(text)
}

func (s *stage) wants(what string, status int, resp *http.Response, text string) {
	s.Helper()
	if resp == nil || resp.StatusCode != status {
		s.Errorf("%s: %v %.200s, want %d", what, resp, text, status)
	}
}

func TestSigningIn(t *testing.T) {
	s := newStage(t)
	for body, want := range map[string]int{
		`{"name":" ann ","secret":"good"}`: 200, `{"name":"ann","secret":"bad"}`: 401, `{"name":"ann"}`: 400, `no`: 400, `{"name":"ann","secret":"old"}`: 409, `{"name":"ann","secret":"old","new_password":"n"}`: 200,
		`{"name":"` + strings.Repeat("a", signInBytesMax) + `"}`: 400,
	} {
		resp, text := s.ask("POST", "api/session", body)
		s.wants(body[:min(60, len(body))], want, resp, text)
		if c := resp.Cookies(); want == 200 && (len(c) != 1 || !c[0].HttpOnly || c[0].SameSite != http.SameSiteStrictMode || c[0].Path != "" || strings.Contains(c[0].Value, secret)) || want != 200 && len(c) != 0 {
			t.Errorf("%.60s: cookies %v", body, c)
		}
	}
	resp, text := s.ask("GET", "api/session", "")
	var me Me
	if err := json.Unmarshal([]byte(text), &me); err != nil || me.Name != "ann" || me.Version != "v" {
		t.Errorf("%s: %v", text, err)
	}
	s.wants("me", 200, resp, text)
	resp, _ = s.ask("POST", "api/session", `{"name":"ann","secret":"good"}`, "X-Forwarded-Proto", "https")
	if c := resp.Cookies(); len(c) != 1 || !c[0].Secure {
		t.Errorf("by TLS: %v", c)
	}
	resp, text = s.ask("GET", "api/session", "", "Cookie", "")
	if s.wants("nobody", 200, resp, text); strings.TrimSpace(text) != `{"logins":[]}` {
		t.Errorf("nobody is told %s", text)
	}
	s.ended = true
	resp, text = s.ask("GET", "api/s3?bucket=b", "")
	s.wants("the session has ended", 401, resp, text)
}

// TestOthersKeptOut: pages of other origins can neither send requests nor frame anything, no matter which user has
// signed in.
func TestOthersKeptOut(t *testing.T) {
	s := newStage(t)
	s.s3 = func(w http.ResponseWriter, _ *http.Request, _ string) { io.WriteString(w, "<html>") }
	for what, c := range map[string]struct {
		method, path string
		header       []string
		want         int
	}{
		"its own page":                    {"DELETE", "api/s3?bucket=b", []string{"Sec-Fetch-Site", "same-origin"}, 200},
		"a form elsewhere":                {"POST", "api/s3?bucket=b", []string{askedBy, "", "Origin", "http://evil.test"}, 403},
		"a script elsewhere":              {"POST", "api/s3?bucket=b", []string{"Sec-Fetch-Site", "cross-site"}, 403},
		"of the same site":                {"POST", "api/s3?bucket=b", []string{"Sec-Fetch-Site", "same-site"}, 403},
		"an old browser":                  {"POST", "api/session", []string{"Origin", "http://evil.test"}, 403},
		"a link to an answer":             {"GET", "api/s3?bucket=b&key=x.html", []string{askedBy, ""}, 403},
		"a picture elsewhere":             {"GET", "api/file?bucket=b&key=x", []string{askedBy, "", "Sec-Fetch-Site", "cross-site"}, 403},
		"a download":                      {"GET", "api/file?bucket=b&key=x", []string{askedBy, "", "Sec-Fetch-Site", "same-origin"}, 200},
		"a download from the address bar": {"GET", "api/file?bucket=b&key=x", []string{askedBy, "", "Sec-Fetch-Site", "none"}, 200},
		"a form of its own":               {"POST", "api/zip", []string{askedBy, "", "Sec-Fetch-Site", "same-origin"}, 400},
		"its form in an old browser":      {"POST", "api/zip", []string{askedBy, "", "Origin", s.url[:len(s.url)-1]}, 400},
		"a form of the same site":         {"POST", "api/zip", []string{askedBy, "", "Sec-Fetch-Site", "same-site"}, 403},
		"a form in an old browser":        {"POST", "api/zip", []string{askedBy, "", "Origin", "http://evil.test"}, 403},
		"a form of nobody knows whom":     {"POST", "api/zip", []string{askedBy, "", "Origin", "null"}, 403},
		"a form without a word":           {"POST", "api/zip", []string{askedBy, ""}, 403},
		"its form for something else":     {"POST", "api/iam", []string{askedBy, "", "Sec-Fetch-Site", "same-origin"}, 403},
		"nobody":                          {"GET", "api/file?bucket=b&key=x", []string{"Cookie", ""}, 401},
	} {
		resp, text := s.ask(c.method, c.path, "", c.header...)
		s.wants(what, c.want, resp, text)
		if csp := resp.Header.Get("Content-Security-Policy"); !strings.Contains(csp, "sandbox") && c.want != 400 || !strings.Contains(csp, "default-src 'none'") || resp.Header.Get("X-Content-Type-Options") != "nosniff" {
			t.Errorf("%s: %v", what, resp.Header)
		}
	}
}

// TestPages: the pages load nothing from other servers, run no inline script, cannot be framed, and are small.
func TestPages(t *testing.T) {
	s := newStage(t)
	resp, text := s.ask("GET", "", "", askedBy, "", "Cookie", "")
	s.wants("the first page", 200, resp, text)
	csp := resp.Header.Get("Content-Security-Policy")
	for _, want := range []string{"default-src 'none'", "script-src 'self'", "frame-ancestors 'none'", "base-uri 'none'"} {
		if !strings.Contains(csp, want) || strings.Contains(csp, "unsafe") {
			t.Errorf("policy %q lacks %q", csp, want)
		}
	}
	if resp.Header.Get("X-Frame-Options") != "DENY" {
		t.Error("it can be framed")
	}
	again, _ := s.ask("GET", "", "", "If-None-Match", resp.Header.Get("Etag"))
	s.wants("again", 304, again, "")
	all, err := newPages(nil)
	if err != nil {
		t.Fatal(err)
	}
	small, whole := 0, 0
	for name, p := range all.files {
		small, whole = small+len(p.small), whole+len(p.text)
		for _, bad := range []string{"http://", "https://", "innerHTML", "eval(", " style=\""} {
			for line := range strings.SplitSeq(string(p.text), "\n") {
				if strings.Contains(line, bad) && !strings.Contains(line, "www.w3.org") && !strings.Contains(line, "example.com") {
					t.Errorf("%s has %s: %s", name, bad, line)
				}
			}
		}
	}
	t.Logf("%d bytes, %d compressed", whole, small)
	if small > 100<<10 || whole > 300<<10 {
		t.Errorf("%d bytes, %d compressed", whole, small)
	}
	resp, text = s.ask("GET", "app/../console.go", "")
	s.wants("what is no page", 404, resp, text)
}

// TestFirstViewAsksAtOnce: the first page names every module that the first view needs, so that no module waits for
// another one to name it. Browsers may cache these modules.
func TestFirstViewAsksAtOnce(t *testing.T) {
	s := newStage(t)
	_, first := s.ask("GET", "", "", "Accept-Encoding", "identity")
	imports := regexp.MustCompile(`(?m)^import\b.*\bfrom ?'\./(\S+)';?$`)
	needed := []string{"main.js", "buckets.js"}
	for i := 0; i < len(needed); i++ {
		at := regexp.MustCompile(`"(app/\w+/` + regexp.QuoteMeta(needed[i]) + `)"`).FindStringSubmatch(first)
		if at == nil {
			t.Fatalf("the first page does not name %s:\n%s", needed[i], first)
		}
		resp, text := s.ask("GET", at[1], "", "Accept-Encoding", "identity")
		s.wants(at[1], 200, resp, text)
		if !strings.Contains(resp.Header.Get("Cache-Control"), "immutable") {
			t.Errorf("%s: %v", at[1], resp.Header)
		}
		for _, m := range imports.FindAllStringSubmatch(text, -1) {
			if !slices.Contains(needed, m[1]) {
				needed = append(needed, m[1])
			}
		}
	}
	if n := strings.Count(first, "modulepreload") + 1; n != len(needed) {
		t.Errorf("the first page has %d modules loaded, and the first view needs %q", n, needed)
	}
	// A path with the mark of another release returns the current file, which must not be cached under that mark.
	for _, path := range []string{"app/0123456789abcdef/main.js", "app/main.js"} {
		resp, text := s.ask("GET", path, "")
		if s.wants(path, 200, resp, text); resp.Header.Get("Cache-Control") != "no-cache" {
			t.Errorf("%s: %v", path, resp.Header)
		}
	}
}

// TestFirstPageIsRightAtOnce: before any script runs, a user who has signed in sees no sign-in form, and all users see
// their chosen colors.
func TestFirstPageIsRightAtOnce(t *testing.T) {
	s := newStage(t)
	tags := map[string]string{}
	for cookie, want := range map[string][2]string{"": {`en" class="">`, `id="door">`}, "cairn-theme=dark": {`en" class="dark">`, `id="door">`},
		"cairn-theme=light; cairn-known=1": {`en" class="light">`, `id="door" hidden>`}, "cairn-theme=no; cairn-known=1": {`en" class="">`, `id="door" hidden>`}} {
		resp, text := s.ask("GET", "", "", "Cookie", cookie, "Accept-Encoding", "identity")
		s.wants(cookie, 200, resp, text)
		if !strings.Contains(text, want[0]) || !strings.Contains(text, want[1]) || resp.Header.Get("Vary") != "Accept-Encoding, Cookie" {
			t.Errorf("with %q no %q in %s; %v", cookie, want, text, resp.Header)
		}
		tag := resp.Header.Get("Etag")
		if other, ok := tags[tag]; ok {
			t.Errorf("%q and %q have the same tag", cookie, other)
		}
		tags[tag] = cookie
	}
}

// TestLoginsOnFirstPage: the sign-in page contains the logins at identity providers without another request, whatever
// their names are.
func TestLoginsOnFirstPage(t *testing.T) {
	all, err := newPages([]string{`"><script>`, "Example"})
	if err != nil {
		t.Fatal(err)
	}
	for _, want := range []string{`data-login="&#34;&gt;&lt;script&gt;" disabled>Sign in with &#34;&gt;&lt;script&gt;</button>`, `>Sign in with Example</button>`} {
		if text := string(all.first[look{}].text); !strings.Contains(text, want) {
			t.Errorf("no %s in\n%s", want, text)
		}
	}
}

// TestKeysAreText: whatever a key contains, the request to S3 is for exactly that key.
func TestKeysAreText(t *testing.T) {
	s := newStage(t)
	s.s3 = func(http.ResponseWriter, *http.Request, string) {}
	for _, key := range []string{"a", "///", "a/../b", "./.", "%2e%2e/%", "a?b#c&d=e+f g", "<script>alert(1)</script>", "\u202egnp.exe", strings.Repeat("ü", 512), "\x01\n"} {
		s.heard()
		resp, text := s.ask("PUT", "api/s3?bucket=b&key="+url.QueryEscape(key)+"&ask="+url.QueryEscape("partNumber=1"), "x")
		s.wants(key, 200, resp, text)
		if got, want := s.heard(), []string{"PUT " + key + "?partNumber=1"}; !slices.Equal(got, want) {
			t.Errorf("asked %q, want %q", got, want)
		}
	}
}

// TestCacheControl: S3 gets the Cache-Control that the page sets for an object, and never the browser's own.
func TestCacheControl(t *testing.T) {
	s := newStage(t)
	var got []string
	s.s3 = func(_ http.ResponseWriter, r *http.Request, _ string) { got = r.Header["Cache-Control"] }
	resp, text := s.ask("PUT", "api/s3?bucket=b&key=k", "x", "Cache-Control", "no-cache", "Pragma", "no-cache")
	if s.wants("an upload", 200, resp, text); got != nil {
		t.Errorf("stored with %q", got)
	}
	resp, text = s.ask("PUT", "api/s3?bucket=b&key=k", "x", "Cache-Control", "no-cache", cacheHeader, "max-age=60")
	if s.wants("with its own", 200, resp, text); !slices.Equal(got, []string{"max-age=60"}) {
		t.Errorf("stored with %q", got)
	}
}

// TestFiles: an object runs nothing in the console's origin, whatever its headers are.
func TestFiles(t *testing.T) {
	s := newStage(t)
	s.s3 = func(w http.ResponseWriter, r *http.Request, key string) {
		w.Header().Set("Content-Type", "text/html")
		w.Header().Set("Content-Disposition", "inline")
		w.Header().Set("Set-Cookie", "a=b")
		w.Header().Set("Content-Security-Policy", "default-src *")
		if r.Header.Get("Range") != "" {
			w.WriteHeader(206)
		}
		io.WriteString(w, "<script>")
	}
	for show, want := range map[string]string{"": "application/octet-stream", "image/png": "image/png", "image/svg+xml": "image/svg+xml", "text/plain": "text/plain; charset=utf-8"} {
		resp, text := s.ask("GET", "api/file?bucket=b&key=a/x%22.html&show="+url.QueryEscape(show), "", askedBy, "")
		s.wants(show, 200, resp, text)
		disposition := resp.Header.Get("Content-Disposition")
		if resp.Header.Get("Content-Type") != want || !strings.Contains(resp.Header.Get("Content-Security-Policy"), "default-src 'none'") || !strings.Contains(resp.Header.Get("Content-Security-Policy"), "sandbox") ||
			resp.Header.Get("Set-Cookie") != "" || show == "" && disposition != "attachment; filename*=UTF-8''x%22.html" {
			t.Errorf("%q: %v", show, resp.Header)
		}
	}
	resp, text := s.ask("GET", "api/file?bucket=b&key=x&show=text/html", "", askedBy, "")
	s.wants("as a page", 400, resp, text)
	resp, text = s.ask("GET", "api/file?bucket=b&key=x&show=video/mp4", "", "Range", "bytes=0-1")
	s.wants("a range", 206, resp, text)
}

// TestZip: an archive of a folder contains all its files, with names that lead nowhere else. Otherwise, the download
// fails.
func TestZip(t *testing.T) {
	s := newStage(t)
	objects := map[string]string{"f/a": "1", "f/../../etc/x": "2", "f//b": "3", "f/sub/": "", `f/c\d`: "4", "f/gone": "", "f/locked": ""}
	cut := false
	s.s3 = func(w http.ResponseWriter, r *http.Request, key string) {
		switch {
		case strings.Contains(r.RequestURI, "list-type=2") && !strings.Contains(r.RequestURI, "continuation-token"):
			fmt.Fprintf(w, `<ListBucketResult><IsTruncated>true</IsTruncated><NextContinuationToken>t+/</NextContinuationToken><Contents><Key>f/a</Key></Contents></ListBucketResult>`)
		case strings.Contains(r.RequestURI, "list-type=2"):
			if r.URL.Query().Get("continuation-token") != "t+/" {
				t.Errorf("asked %s", r.RequestURI)
			}
			io.WriteString(w, "<ListBucketResult>")
			for key := range objects {
				if key != "f/a" {
					fmt.Fprintf(w, "<Contents><Key>%s</Key></Contents>", url.QueryEscape(key))
				}
			}
			io.WriteString(w, "</ListBucketResult>")
		case key == "f/gone":
			w.WriteHeader(404)
		case key == "f/locked":
			w.WriteHeader(403)
			io.WriteString(w, "<Error><Code>InvalidObjectState</Code></Error>")
		default:
			body := objects[key]
			w.Header().Set("Content-Length", fmt.Sprint(len(body)))
			if cut && key == "f/a" {
				body = ""
			}
			io.WriteString(w, body)
		}
	}
	resp, text := s.ask("GET", "api/zip?bucket=b&prefix=f/", "", askedBy, "")
	s.wants("a folder", 200, resp, text)
	got := unpacked(t, text)
	want := map[string]string{"f/a": "1", "f/__/__/etc/x": "2", "f/_/b": "3", "f/sub/": "", "f/c_d": "4", "f/locked.NOT-READ.txt": "InvalidObjectState: \n"}
	if fmt.Sprint(got) != fmt.Sprint(want) {
		t.Errorf("%q\nwant %q", got, want)
	}
	cut = true
	if _, text := s.ask("GET", "api/zip?bucket=b&prefix=f/", "", askedBy, ""); !strings.Contains(text, "EOF") {
		t.Errorf("an object that ends early: %.100q", text)
	}
}

// unpacked returns the files of an archive.
func unpacked(t *testing.T, text string) map[string]string {
	t.Helper()
	z, err := zip.NewReader(strings.NewReader(text), int64(len(text)))
	if err != nil {
		t.Fatalf("%v: %.200q", err, text)
	}
	got := map[string]string{}
	for _, f := range z.File {
		r, err := f.Open()
		if err != nil {
			t.Fatal(err)
		}
		b, err := io.ReadAll(r)
		if err != nil {
			t.Fatal(err)
		}
		if _, ok := got[f.Name]; ok {
			t.Errorf("%q is there twice", f.Name)
		}
		got[f.Name] = string(b)
	}
	return got
}

// chosenForm returns the body of a form that requests the selected files, and its type.
func chosenForm(t *testing.T, what any) (body, kind string) {
	t.Helper()
	text, err := json.Marshal(what)
	if err != nil {
		t.Fatal(err)
	}
	var b strings.Builder
	form := multipart.NewWriter(&b)
	if err := form.WriteField("chosen", string(text)); err != nil {
		t.Fatal(err)
	}
	form.Close()
	return b.String(), form.FormDataContentType()
}

// TestZipOfChosen: an archive contains the selected files and nothing else. It names those that cannot be read.
func TestZipOfChosen(t *testing.T) {
	s := newStage(t)
	objects := map[string]string{"in/f/a": "1", "in/f/a/b": "2", "in/f/x\ny": "3", `in/f/c\d.txt`: "4", "in/f/c_d.txt": "5", "in/f/" + strings.Repeat("ü", 400) + ".jpg": "6", "in/f/not": "7", "in/f/sub/": "8",
		"in/f/dir/1": "9", "in/f/dir/deep/2": "10", "in/f/dir/gone": "", "in/f/dir/": "", "in/f/dirt": "not this"}
	code := 404
	s.s3 = func(w http.ResponseWriter, r *http.Request, key string) {
		prefix := r.URL.Query().Get("prefix")
		body, ok := objects[key]
		switch {
		case strings.Contains(r.RequestURI, "list-type=2") && prefix == "in/f/secret/":
			w.WriteHeader(403)
			io.WriteString(w, "<Error><Code>AccessDenied</Code></Error>")
		case strings.Contains(r.RequestURI, "list-type=2"):
			io.WriteString(w, "<ListBucketResult>")
			for key := range objects {
				if strings.HasPrefix(key, prefix) {
					fmt.Fprintf(w, "<Contents><Key>%s</Key></Contents>", url.QueryEscape(key))
				}
			}
			io.WriteString(w, "</ListBucketResult>")
		case !ok || key == "in/f/dir/gone":
			w.WriteHeader(code)
			io.WriteString(w, "<Error><Code>NoSuchKey</Code><Message>gone</Message></Error>")
		default:
			w.Header().Set("Content-Length", fmt.Sprint(len(body)))
			io.WriteString(w, body)
		}
	}
	all := Chosen{Bucket: "b", Folder: "in/f/", Folders: []string{"in/f/dir/", "in/f/a/", "in/f/secret/", "in/f/empty/"},
		Keys: []string{"in/f/a", "in/f/x\ny", `in/f/c\d.txt`, "in/f/c_d.txt", "in/f/" + strings.Repeat("ü", 400) + ".jpg", "in/f/sub/", "in/f/vanished"}}
	body, kind := chosenForm(t, all)
	resp, text := s.ask("POST", "api/zip", body, askedBy, "", "Sec-Fetch-Site", "same-origin", "Content-Type", kind)
	s.wants("what was chosen", 200, resp, text)
	want := map[string]string{"f/a": "1", "f/a (2)/b": "2", "f/x\ny": "3", "f/c_d.txt": "4", "f/c_d (2).txt": "5", "f/" + strings.Repeat("ü", 113) + ".jpg": "6", "f/sub/_": "8", "f/dir/1": "9", "f/dir/deep/2": "10", "f/dir/": "",
		"f/vanished.NOT-READ.txt": "NoSuchKey: gone\n", "f/secret.NOT-READ.txt": "AccessDenied: \n", "f/empty.NOT-READ.txt": "this folder is now empty\n"}
	if got := unpacked(t, text); !maps.Equal(got, want) {
		t.Errorf("%q\nwant %q", got, want)
	}
	if got := resp.Header.Get("Content-Disposition"); got != "attachment; filename*=UTF-8''f.zip" {
		t.Errorf("it is saved as %s", got)
	}
	code = 503
	if _, text := s.ask("POST", "api/zip", body, "Content-Type", kind); !strings.Contains(text, "EOF") {
		t.Errorf("a store that is away: %.100q", text)
	}
	many := make([]string, chosenMax+1)
	for i := range many {
		many[i] = "\x01" + strings.Repeat("\x02", 1023)
	}
	for what, c := range map[string]struct {
		chosen any
		says   string
	}{
		"too many":     {Chosen{Bucket: "b", Keys: many}, "up to 1000 entries"},
		"nothing":      {Chosen{Bucket: "b"}, "select files"},
		"no bucket":    {Chosen{Keys: []string{"a"}}, "select files"},
		"another one":  {Chosen{Bucket: "b", Folder: "in/", Folders: []string{"out/"}}, "is not in the folder"},
		"all there is": {Chosen{Bucket: "b", Folders: []string{""}}, "is not in the folder"},
		"no choice":    {"a", "select files"},
	} {
		body, kind := chosenForm(t, c.chosen)
		resp, text := s.ask("POST", "api/zip", body, "Content-Type", kind)
		s.wants(what, 400, resp, text)
		if !strings.Contains(text, c.says) || resp.Header.Get("Content-Type") != "text/plain; charset=utf-8" || !strings.Contains(resp.Header.Get("Content-Security-Policy"), "frame-ancestors 'self'") {
			t.Errorf("%s: %s, %v", what, text, resp.Header)
		}
	}
}

// TestNone: a missing setting of a bucket is a successful response if the page supports that.
func TestNone(t *testing.T) {
	s := newStage(t)
	s.s3 = func(w http.ResponseWriter, _ *http.Request, _ string) {
		w.Header().Set("Content-Length", "9")
		w.WriteHeader(404)
		io.WriteString(w, "<Error/>.")
	}
	resp, text := s.ask("GET", "api/s3?bucket=b&ask=website", "")
	s.wants("without", 404, resp, text)
	resp, text = s.ask("GET", "api/s3?bucket=b&ask=website", "", noneHeader, "1")
	s.wants("with", 204, resp, text)
	if resp.Header.Get(noneHeader) != "404" {
		t.Errorf("%v", resp.Header)
	}
}

func TestShare(t *testing.T) {
	s := newStage(t)
	resp, text := s.ask("POST", "api/share", `{"endpoint":"https://s3.example.com","bucket":"b","key":"a/ü","seconds":600}`)
	s.wants("a link", 200, resp, text)
	var out Shared
	if err := json.Unmarshal([]byte(text), &out); err != nil {
		t.Fatal(err)
	}
	u, err := url.Parse(out.URL)
	if err != nil {
		t.Fatal(err)
	}
	r := sigv4.Request{Method: "GET", Path: u.EscapedPath(), Query: u.RawQuery, Host: u.Host, Header: http.Header{}}
	a, _, refusal := sigv4.Parse(&r)
	if refusal == nil {
		_, refusal = sigv4.NewVerifier().Check(&r, &a, secret)
	}
	if refusal != nil || u.Host != "s3.example.com" || strings.Contains(out.URL, secret) {
		t.Errorf("%s: %v", out.URL, refusal)
	}
	for _, bad := range []string{`{"endpoint":"javascript:alert(1)","bucket":"b","key":"a","seconds":600}`, `{"endpoint":"http://h","bucket":"b","key":"a","seconds":0}`, `{"endpoint":"http://h","bucket":"b","key":"","seconds":9}`, `{}`, `x`} {
		resp, text := s.ask("POST", "api/share", bad)
		s.wants(bad, 400, resp, text)
	}
}

// TestAdmin: the console sends requests to the admin API as the user who has signed in, and never with the browser's
// own headers. A request for a password does not reach the browser.
func TestAdmin(t *testing.T) {
	s := newStage(t)
	resp, text := s.ask("GET", "api/admin/v1/status?age=3s", "", "Authorization", "Basic abc")
	s.wants("refused", 403, resp, text)
	if got, want := s.heard(), []string{
		"GET /v1/status ASIAONE to.ken",
	}; !slices.Equal(got, want) ||
		resp.Header.Get("Www-Authenticate") != "" {
		t.Errorf("asked %q, header %v", got, resp.Header)
	}
	resp, text = s.ask("GET", "api/admin/debug/pprof/", "")
	s.wants("elsewhere", 404, resp, text)
}
