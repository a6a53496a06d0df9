package console

import (
	"cmp"
	"context"
	"encoding/json"
	"encoding/xml"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"cairn/s3api/auth/sigv4"
	"cairn/server/console/links"
	"cairn/storage/base/errs"
)

// fakeLinks has one link for each token, with the keys of the stage's user.
type fakeLinks map[string]links.Link

func (f fakeLinks) Create(_ context.Context, _ sigv4.Keys, l links.Link, lasts time.Duration) (links.Link, string, error) {
	l.ID, l.Until = "NEW", time.Now().Add(lasts)
	f["NEWTOKEN"] = l
	return l, "NEWTOKEN", nil
}

func (f fakeLinks) List(context.Context, sigv4.Keys, links.Scope) (out []links.Link, err error) {
	for _, l := range f {
		out = append(out, l)
	}
	return out, nil
}

func (f fakeLinks) Revoke(_ context.Context, _ sigv4.Keys, _ links.Scope, id string) error {
	return errs.New(errs.NotFound, "", id, "there is no such link")
}

func (f fakeLinks) Renew(context.Context, sigv4.Keys) error {
	for token, l := range f {
		l.Renewed = time.Now()
		f[token] = l
	}
	return nil
}

func (f fakeLinks) Preview(_ context.Context, by sigv4.Keys) (sigv4.Keys, error) { return by, nil }

func (f fakeLinks) Open(_ context.Context, token string) (links.Link, sigv4.Keys, error) {
	l, ok := f[token]
	if !ok {
		return l, sigv4.Keys{}, errs.New(errs.NotFound, "", "", "")
	}
	return l, sigv4.Keys{AccessKey: "ASIAONE", SecretKey: secret, Token: "to.ken"}, nil
}

// version is a version of an object in a fakeBucket. An empty body is a delete marker.
type version struct{ key, id, body string }

// fakeBucket serves listings and deletions like S3, in pages of two versions.
type fakeBucket struct {
	mu       sync.Mutex
	versions []version // the newest first for each key
	locked   string    // ID of a version that cannot be deleted
	agents   []string
}

func (b *fakeBucket) serve(w http.ResponseWriter, r *http.Request, key string) {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.agents = append(b.agents, r.UserAgent())
	q := r.URL.Query()
	switch {
	case r.Method == http.MethodPost && q.Has("delete"):
		b.remove(w, r)
	case q.Has("versions") || q.Has("list-type"):
		b.list(w, q)
	default:
		i := slices.IndexFunc(b.versions, func(v version) bool { return v.key == key })
		if i < 0 || b.versions[i].body == "" {
			w.WriteHeader(http.StatusNotFound)
			return
		}
		w.Header().Set("Content-Length", fmt.Sprint(len(b.versions[i].body)))
		w.Header().Set("Content-Type", "text/html")
		io.WriteString(w, b.versions[i].body)
	}
}

func (b *fakeBucket) list(w http.ResponseWriter, q url.Values) {
	// As at S3, a page continues after its marker even if that version has been deleted since. Newer IDs of a key are
	// greater.
	key, id, _ := strings.Cut(cmp.Or(q.Get("continuation-token"), q.Get("key-marker")+" "+q.Get("version-id-marker")), " ")
	fmt.Fprint(w, `<?xml version="1.0"?><R xmlns="x">`)
	n, last, folders := 0, "", map[string]bool{}
	for _, v := range b.versions {
		latest := v.key != last
		last = v.key
		at := v.key + " " + v.id
		if v.key < key || v.key == key && v.id >= id || !strings.HasPrefix(v.key, q.Get("prefix")) {
			continue
		}
		if q.Has("list-type") && (!latest || v.body == "") {
			continue
		}
		if i := strings.Index(v.key[len(q.Get("prefix")):], "/"); q.Get("delimiter") != "" && i >= 0 {
			if f := v.key[:len(q.Get("prefix"))+i+1]; !folders[f] {
				folders[f] = true
				fmt.Fprintf(w, "<CommonPrefixes><Prefix>%s</Prefix></CommonPrefixes>", url.QueryEscape(f))
			}
			continue
		}
		kind := map[bool]string{true: "Version", false: "DeleteMarker"}[v.body != ""]
		if q.Has("list-type") {
			kind = "Contents"
		}
		fmt.Fprintf(w, "<%s><Key>%s</Key><VersionId>%s</VersionId><IsLatest>%v</IsLatest><LastModified>%s</LastModified><ETag>&quot;&gt;&quot;</ETag><Size>%d</Size></%[1]s>",
			kind, url.QueryEscape(v.key), v.id, latest, time.Now().UTC().Format(time.RFC3339), len(v.body))
		if n++; n == 2 && q.Get("delimiter") == "" {
			fmt.Fprint(w, "<IsTruncated>true</IsTruncated>")
			if q.Has("list-type") {
				fmt.Fprintf(w, "<NextContinuationToken>%s</NextContinuationToken>", at)
			} else {
				fmt.Fprintf(w, "<NextKeyMarker>%s</NextKeyMarker><NextVersionIdMarker>%s</NextVersionIdMarker>", url.QueryEscape(v.key), v.id)
			}
			break
		}
	}
	fmt.Fprint(w, "</R>")
}

func (b *fakeBucket) remove(w http.ResponseWriter, r *http.Request) {
	var in struct {
		Object []struct{ Key, VersionId string }
	}
	if err := xml.NewDecoder(r.Body).Decode(&in); err != nil {
		w.WriteHeader(http.StatusBadRequest)
		return
	}
	fmt.Fprint(w, "<DeleteResult>")
	for _, o := range in.Object {
		i := slices.IndexFunc(b.versions, func(v version) bool { return v.key == o.Key && (o.VersionId == "" || v.id == o.VersionId) })
		switch {
		case i >= 0 && o.VersionId == "":
			b.versions = slices.Insert(b.versions, i, version{o.Key, "m" + b.versions[i].id, ""})
		case i >= 0 && o.VersionId == b.locked:
			fmt.Fprintf(w, "<Error><Key>%s</Key><VersionId>%s</VersionId><Message>it is locked</Message></Error>", o.Key, o.VersionId)
		case i >= 0:
			b.versions = slices.Delete(b.versions, i, i+1)
		}
	}
	fmt.Fprint(w, "</DeleteResult>")
}

// left returns the remaining versions, as key/id.
func (b *fakeBucket) left() string {
	b.mu.Lock()
	defer b.mu.Unlock()
	var out []string
	for _, v := range b.versions {
		out = append(out, v.key+":"+v.id)
	}
	return strings.Join(out, " ")
}

// Everything is deleted, restored, reduced to the current versions, and deleted permanently,
// across pages of a listing. A locked version does not change.
func TestEmptyAndRestoreWorkAcrossPages(t *testing.T) {
	s := newStage(t)
	first := []version{{"a", "2", "new"}, {"a", "1", "old"}, {"f/b", "1", "b"}, {"f/c", "3", ""}, {"f/c", "2", ""}, {"f/c", "1", "c"}, {"f/only", "1", ""}, {"g", "1", "g"}}
	b := &fakeBucket{versions: slices.Clone(first)}
	s.s3 = b.serve
	do := func(what, prefix, want string) string {
		t.Helper()
		resp, text := s.ask("POST", "api/empty", fmt.Sprintf(`{"bucket":"b","prefix":%q,"what":%q}`, prefix, what))
		s.wants(what, 200, resp, text)
		if got := b.left(); got != want || !strings.HasSuffix(text, "{\"end\":true}\n") {
			t.Errorf("%s of %q leaves\n%s, want\n%s\n%s", what, prefix, got, want, text)
		}
		return text
	}
	do("restore", "f/", "a:2 a:1 f/b:1 f/c:1 f/only:1 g:1")
	do("delete", "", "a:m2 a:2 a:1 f/b:m1 f/b:1 f/c:m1 f/c:1 f/only:1 g:m1 g:1")
	do("restore", "", "a:2 a:1 f/b:1 f/c:1 f/only:1 g:1")
	do("previous", "", "a:2 f/b:1 f/c:1 f/only:1 g:1")
	b.versions, b.locked = slices.Clone(first), "1"
	b.versions[0].id, b.versions[7].id = "9", "8"
	if text := do("all", "", "a:1 f/b:1 f/c:3 f/c:2 f/c:1 f/only:1"); !strings.Contains(text, `"failed":4,"why":"a: it is locked"`) {
		t.Errorf("what is locked is not told: %s", text)
	}
	b.locked = ""
	do("all", "f/", "a:1")
	do("all", "", "")
	resp, text := s.ask("POST", "api/empty", `{"bucket":"b","what":"everything"}`)
	s.wants("no such thing", 400, resp, text)
}

// A file is restored with all its markers and counts once. Files whose names begin with its name
// stay deleted.
func TestRestoreOneFileLeavesSimilarNamesDeleted(t *testing.T) {
	s := newStage(t)
	b := &fakeBucket{versions: []version{{"a", "3", ""}, {"a", "2", ""}, {"a", "1", "a"}, {"ab", "2", ""}, {"ab", "1", "b"}}}
	s.s3 = b.serve
	resp, text := s.ask("POST", "api/empty", `{"bucket":"b","prefix":"a","what":"restore","one_file":true}`)
	if s.wants("restore", 200, resp, text); b.left() != "a:1 ab:2 ab:1" || !strings.Contains(text, `"done":1,`) || !strings.Contains(text, `{"end":true}`) {
		t.Errorf("left %s, want only the file a restored and counted once: %s", b.left(), text)
	}
}

// The last version of each deleted file is copied, but never over a new file. A file that cannot be
// copied does not stop the others.
func TestRestoreByCopyNeverOverwritesANewFile(t *testing.T) {
	s := newStage(t)
	b := &fakeBucket{}
	for _, key := range []string{"archived", "plain", "uploaded"} {
		b.versions = append(b.versions, version{key, "3", ""}, version{key, "2", "last"}, version{key, "1", "first"})
	}
	before := b.left()
	var copied []string
	s.s3 = func(w http.ResponseWriter, r *http.Request, key string) {
		switch {
		case r.URL.Query().Has("versions"):
			b.serve(w, r, key)
		case r.Method == http.MethodHead:
			w.Header().Set("Content-Length", "4")
		case r.Method == http.MethodGet || key == "archived": // the user cannot read ACLs
			w.WriteHeader(http.StatusForbidden)
		case key == "uploaded" && r.Header.Get("If-None-Match") == "*":
			w.WriteHeader(http.StatusPreconditionFailed)
		default:
			copied = append(copied, r.Header.Get("X-Amz-Copy-Source"))
		}
	}
	resp, text := s.ask("POST", "api/empty", `{"bucket":"b","what":"restore","by_copy":true}`)
	s.wants("restore", 200, resp, text)
	if !slices.Equal(copied, []string{"/b/plain?versionId=2"}) || b.left() != before || !strings.Contains(text, `"done":1,"bytes":4,"failed":1,"why":"archived: `) {
		t.Errorf("copied %q, left %s: %s", copied, b.left(), text)
	}
}

// Any part of a name is found, in any case and in all subfolders, and each result once. Those in the folder
// itself come first.
func TestSearchFindsAnyPartOfANameOnce(t *testing.T) {
	s := newStage(t)
	b := &fakeBucket{}
	for _, key := range []string{"Trip/2026/Harbour.JPG", "Trip/2026/harbour-map.pdf", "Trip/notes.txt", "harbours/a/b", "harbours/a/c", "u\u0308ber.txt", "x/harbours/"} {
		b.versions = append(b.versions, version{key, "1", "some"})
	}
	b.versions = append(b.versions, version{"z/Łódź-Straße", "2", ""}, version{"z/Łódź-Straße", "1", "some"})
	s.s3 = b.serve
	for query, want := range map[string]string{
		"text=HARB":                      "harbours/ Trip/2026/Harbour.JPG Trip/2026/harbour-map.pdf x/harbours/",
		"text=harb&type=image":           "Trip/2026/Harbour.JPG",
		"text=2026/h":                    "Trip/2026/Harbour.JPG Trip/2026/harbour-map.pdf",
		"text=2026":                      "Trip/2026/",
		"text=%C3%9CBER":                 "u\u0308ber.txt",
		"type=document&prefix=Trip/":     "Trip/notes.txt Trip/2026/harbour-map.pdf",
		"text=trip&prefix=Trip/":         "",
		"text=uber":                      "u\u0308ber.txt",
		"text=map+harbour":               "Trip/2026/harbour-map.pdf",
		"text=trip+notes":                "Trip/notes.txt",
		"text=notes+map":                 "",
		"text=*.pdf":                     "Trip/2026/harbour-map.pdf",
		"text=*.pd":                      "",
		"text=h%3Frb*.jpg":               "Trip/2026/Harbour.JPG",
		"text=%5C*(%FF[":                 "",
		"text=lodz+strasse":              "",
		"text=lodz+strasse&deleted=1":    "z/Łódź-Straße",
		"text=a&older=1":                 "",
		"text=notes&newer=1":             "Trip/notes.txt",
		"text=map&newer=1&type=document": "Trip/2026/harbour-map.pdf",
	} {
		resp, text := s.ask("GET", "api/search?bucket=b&"+query, "")
		s.wants(query, 200, resp, text)
		var got []string
		for line := range strings.Lines(text) {
			var l searchLine
			if err := json.Unmarshal([]byte(line), &l); err != nil {
				t.Fatal(err)
			}
			for _, f := range l.Found {
				got = append(got, f.Key)
			}
		}
		if strings.Join(got, " ") != want || !strings.HasSuffix(text, "{\"end\":true}\n") {
			t.Errorf("%s: %q, want %s", query, got, want)
		}
	}
	for _, bad := range []string{"text=", "text=+", "text=" + strings.Repeat("a", searchTextMax+1), "text=a&newer=x", "text=a&type=html", ""} {
		resp, text := s.ask("GET", "api/search?bucket=b&"+bad, "")
		s.wants(bad, 400, resp, text)
	}
}

// TestWalksAreLimited: the number of concurrent searches is limited, and a search ends when its client disconnects.
func TestWalksAreLimited(t *testing.T) {
	s := newStage(t)
	begun, hold := make(chan struct{}, 100), make(chan struct{})
	s.s3 = func(w http.ResponseWriter, r *http.Request, _ string) {
		begun <- struct{}{}
		select {
		case <-hold:
		case <-r.Context().Done():
		}
		io.WriteString(w, "<R></R>")
	}
	ctx, leave := context.WithCancel(t.Context())
	var wg sync.WaitGroup
	for range 6 { // the share of one user
		wg.Go(func() {
			r, _ := http.NewRequestWithContext(ctx, "GET", s.url+"api/search?bucket=b&text=a", nil)
			r.Header.Set(askedBy, "1")
			r.Header.Set("Cookie", cookieName+"=ASIAONE.9999999999~proof.to.ken")
			if resp, err := http.DefaultClient.Do(r); err == nil {
				resp.Body.Close()
			}
		})
		<-begun
	}
	resp, text := s.ask("GET", "api/search?bucket=b&text=a", "")
	s.wants("one too many", 429, resp, text)
	leave()
	wg.Wait()
	close(hold)
	for end := time.Now().Add(10 * time.Second); ; time.Sleep(10 * time.Millisecond) {
		if resp, text = s.ask("GET", "api/search?bucket=b&text=a", ""); resp.StatusCode != 429 || time.Now().After(end) {
			break
		}
	}
	s.wants("after they have left", 200, resp, text)
}

func TestUsageCountsCurrentAndPreviousVersions(t *testing.T) {
	s := newStage(t)
	s.s3 = (&fakeBucket{versions: []version{{"a", "2", "new"}, {"a", "1", "older"}, {"f/b", "1", "12345678"}, {"f/c", "2", ""}, {"f/c", "1", "c"}}}).serve
	resp, text := s.ask("GET", "api/usage?bucket=b", "")
	s.wants("usage", 200, resp, text)
	want := `{"total":{"objects":2,"bytes":11,"previous":2,"previous_bytes":6,"markers":1},"folders":[{"name":"f/","objects":1,"bytes":8,"previous":1,"previous_bytes":1,"markers":1},` +
		`{"name":"","objects":1,"bytes":3,"previous":1,"previous_bytes":5,"markers":0}],"others":0,"ages":[{"name":"30","objects":2`
	if !strings.Contains(text, want) {
		t.Errorf("%s\nwant %s", text, want)
	}
}

// A user who may list and delete files, but not see versions, can delete folders and
// see how much space they use.
func TestDeleteAndUsageNeedNoPermissionForVersions(t *testing.T) {
	s := newStage(t)
	b := &fakeBucket{versions: []version{{"f/a", "2", "new"}, {"f/a", "1", "older"}}}
	s.s3 = func(w http.ResponseWriter, r *http.Request, key string) {
		if r.URL.Query().Has("versions") {
			w.WriteHeader(http.StatusForbidden)
			io.WriteString(w, "<Error><Code>AccessDenied</Code><Message>Access Denied</Message></Error>")
			return
		}
		b.serve(w, r, key)
	}
	resp, text := s.ask("GET", "api/usage?bucket=b", "")
	if s.wants("usage", 200, resp, text); !strings.Contains(text, `{"total":{"objects":1,"bytes":3,"previous":0`) || !strings.Contains(text, `{"end":true}`) {
		t.Errorf("got %s, want a complete report of one object with 3 bytes", text)
	}
	resp, text = s.ask("POST", "api/empty", `{"bucket":"b","prefix":"f/","what":"delete"}`)
	if s.wants("delete", 200, resp, text); b.left() != "f/a:m2 f/a:2 f/a:1" || !strings.Contains(text, `"done":1`) {
		t.Errorf("left %s, want one delete that adds a marker to f/a: %s", b.left(), text)
	}
	resp, text = s.ask("POST", "api/empty", `{"bucket":"b","prefix":"f/","what":"all"}`)
	if s.wants("all", 200, resp, text); !strings.Contains(text, `{"error":"Access Denied"}`) {
		t.Errorf("got %s, want Access Denied", text)
	}
}

// A visitor gets what the link names and nothing else, and no script of a file runs at the console's
// origin.
func TestVisitorsGetOnlyWhatTheLinkNames(t *testing.T) {
	s := newStage(t)
	b := &fakeBucket{versions: []version{{"f/<b>x.html", "1", "<script>"}, {"f/pic.png", "1", "png"}, {"f/sub/deep.txt", "1", "deep"}, {"secret", "1", "secret"}}}
	s.s3 = b.serve
	s.links["FILE"] = links.Link{ID: "ONE", Bucket: "b", Key: "f/<b>x.html", Until: time.Now().Add(time.Hour)}
	s.links["FOLDER"] = links.Link{ID: "TWO", Bucket: "b", Key: "f/", Folder: true, Until: time.Now().Add(time.Hour)}
	for path, want := range map[string]struct {
		status int
		says   string
	}{
		"link/FILE":                          {200, "&lt;b&gt;x.html"},
		"link/FILE?as=save":                  {200, "<script>"},
		"link/FILE?as=text/plain":            {200, "<script>"},
		"link/FILE?as=text/html":             {400, "can’t be shown"},
		"link/FILE?f=../secret&as=save":      {200, "<script>"},
		"link/FILE?p=&as=zip":                {400, "can’t be shown"},
		"link/FOLDER":                        {200, `<a href="?p=sub%2F"><bdi>sub/</bdi></a>`},
		"link/FOLDER?p=sub/":                 {200, "deep.txt"},
		"link/FOLDER?f=pic.png":              {200, `<img src="?f=pic.png&amp;as=image%2Fpng"`},
		"link/FOLDER?f=sub/deep.txt&as=save": {200, "deep"},
		"link/FOLDER?f=../secret&as=save":    {404, ""},
		"link/FOLDER?p=sub/&as=zip":          {200, "PK"},
		"link/NONE":                          {404, "expired"},
		"link/":                              {404, ""},
	} {
		resp, text := s.ask("GET", path, "", askedBy, "", "Cookie", "", "Sec-Fetch-Site", "cross-site", "User-Agent", "Browser/1")
		s.wants(path, want.status, resp, text)
		h := resp.Header
		safe := strings.Contains(h.Get("Content-Security-Policy"), "default-src 'none'") && !strings.Contains(h.Get("Content-Security-Policy"), "script-src") || strings.HasPrefix(h.Get("Content-Disposition"), "attachment") || path == "link/"
		if !strings.Contains(text, want.says) || !safe || h.Get("Referrer-Policy") != "no-referrer" || strings.Contains(text, `="/`) && strings.HasPrefix(h.Get("Content-Type"), "text/html") {
			t.Errorf("%s: want %q with safe headers, no referrer and only relative links, got %v\n%s", path, want.says, h, text)
		}
	}
	if slices.ContainsFunc(b.agents, func(a string) bool { return a != "cairn-link/ONE Browser/1" && a != "cairn-link/TWO Browser/1" }) {
		t.Errorf("the audit trail can't tell who read: %q", b.agents)
	}
	for _, e := range []string{".png", ".mp4", ".mp3", ".txt", ".pdf"} {
		if !slices.Contains(shown(), previewType("a"+e)) {
			t.Errorf("%s is shown as %q", e, previewType("a"+e))
		}
	}
	until := time.Now().Add(7 * 24 * time.Hour).Format(time.RFC3339)
	resp, text := s.ask("POST", "api/links", `{"bucket":"b","key":"f/pic.png","until":"`+until+`"}`)
	if s.wants("a new link", 200, resp, text); !strings.Contains(text, `"path":"link/NEWTOKEN"`) {
		t.Errorf("got %s, want the path link/NEWTOKEN", text)
	}
	resp, text = s.ask("POST", "api/links", `{"bucket":"b","key":"gone","until":"`+until+`"}`)
	s.wants("to nothing", 404, resp, text)
	resp, text = s.ask("DELETE", "api/links/x", "")
	s.wants("revoke what is not there", 404, resp, text)
}
