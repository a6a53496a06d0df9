//go:build integration

package integration

import (
	"bytes"
	"fmt"
	"net/http"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"cairn/server/migration/importer"
	"cairn/server/replication/site"
	"cairn/test/testkit"
	"cairn/test/testkit/bubble"
	"cairn/test/testkit/tier"
)

// TestEverythingArrives checks that clients see the same in both stores at every stage: before anything is listed,
// before anything is copied, and after the old store is gone.
func TestEverythingArrives(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		w := newImportWorld(t, 1, 3)
		w.old.fill("/leading//slashes/../x", strings.Repeat("long", 256), "nul\x01\n")
		views := map[string][]string{}
		for _, b := range samples() {
			views[b] = w.old.view(b)
		}
		plan, err := w.new.core().Imports.Plan(t.Context(), options(), nil)
		if testkit.Must(t, err); plan.Total.Versions != 40 || len(plan.Buckets) != 4 || len(plan.Problems.First) > 0 {
			t.Fatalf("plan %+v", plan)
		}
		if _, _, err := w.new.try("HEAD", "plain", "", nil); statusOf(err) != http.StatusNotFound {
			t.Fatal("the plan has created a bucket:", err)
		}

		release := w.old.holding(isPass)
		w.start()
		w.split("plain", "dir/sub")
		w.new.want("history/k", "null", "null")
		for _, query := range []string{"&delimiter=%2F", "&delimiter=%2F&prefix=dir%2F", "&prefix=d", ""} {
			for _, b := range []string{"plain", "history"} {
				same(t, "objects "+b+query, lines(w.new.list(b, false, query, 2)), lines(w.old.list(b, false, query, 2)))
			}
		}
		for _, b := range samples() {
			same(t, "before the first pass", w.new.view(b), views[b])
		}
		w.sound()
		release()

		report := w.finish(importer.FinishOptions{}, importer.Finished)
		if v := report.Total; v.ByHash.Versions != 40 || v.ByHash.Bytes != plan.Total.Bytes || v.Markers != 4 || v.Changed != 0 {
			t.Errorf("report %+v", v)
		}
		w.old.intercept(func(http.ResponseWriter, *http.Request, http.Handler) { t.Error("the old store is still used") })
		for _, b := range samples() {
			same(t, "the old store", w.old.view(b), views[b])
			same(t, "in the end", w.new.view(b), views[b])
		}
		if _, part := w.new.do("GET", "plain/parts", "partNumber=2", nil); !bytes.Equal(part, testkit.Content(4, 1000)) {
			t.Error("the object has other parts")
		}
		w.sound()
	})
}

// TestUncopiedVersionsAreUsable checks what clients can do with versions whose data is only in the old store.
func TestUncopiedVersionsAreUsable(t *testing.T) {
	tier.Integration(t)
	bubble.Test(t, func(t *testing.T) {
		w := newImportWorld(t, 2, 1)
		w.old.fill()
		var reading atomic.Bool // only reads of clients pass
		var requests atomic.Int32
		w.old.intercept(func(rw http.ResponseWriter, r *http.Request, next http.Handler) {
			if isRead(r) && !reading.CompareAndSwap(true, false) || strings.HasSuffix(r.URL.Path, "/parts") && r.Method == "HEAD" {
				<-r.Context().Done()
				return
			}
			requests.Add(1)
			next.ServeHTTP(rw, r)
		})
		w.start()
		w.until("indexed", indexed)
		read := func(path, query string, headers ...string) (http.Header, []byte) {
			time.Sleep(time.Second)
			reading.Store(true)
			before := requests.Load()
			h, data := w.new.do("GET", path, query, nil, headers...)
			if n := requests.Load() - before; n != 1 {
				t.Errorf("%s costs %d requests", path, n)
			}
			return h, data
		}
		if h, data := read("plain/parts", "", "Range", "bytes=5242890-5242909"); !bytes.Equal(data, slices.Concat(testkit.Content(3, 5<<20+17)[5242890:], testkit.Content(4, 13))) || h.Get("X-Amz-Meta-Color") != "red" {
			t.Errorf("range: %v", h)
		}
		if h, data := read("plain/parts", "partNumber=2"); !bytes.Equal(data, testkit.Content(4, 1000)) || h.Get("X-Amz-Mp-Parts-Count") != "2" {
			t.Errorf("part: %v", h)
		}
		for _, key := range []string{"retained", "held"} {
			id := w.new.list("locked", true, "&prefix="+key, 1)[0].VersionId
			if _, _, err := w.new.try("DELETE", "locked/"+key, ofVersion(id), nil); statusOf(err) != http.StatusForbidden {
				t.Errorf("%s: the lock does not protect it: %v", key, err)
			}
		}
		w.new.delete("locked/free", w.new.list("locked", true, "&prefix=free", 1)[0].VersionId)
		if _, _, err := w.new.try("PUT", "plain/a", "", []byte("x"), "If-None-Match", "*"); statusOf(err) != http.StatusPreconditionFailed {
			t.Error("a conditional write has replaced an object:", err)
		}
		if _, _, err := w.new.try("DELETE", "plain", "", nil); statusOf(err) != http.StatusConflict {
			t.Error("the bucket was deleted:", err)
		}
		w.new.tag("plain/rich", "", "changed here")
		reading.Store(true)
		w.new.do("PUT", "plain/copy", "", nil, "X-Amz-Copy-Source", "plain/rich")
		w.new.want("plain/copy", "", string(testkit.Content(1, 200_000)))
		w.sound()

		w.old.intercept(nil)
		w.finish(importer.FinishOptions{}, importer.Finished)
		w.new.want("locked/free", "", absent)
		w.old.want("locked/free", "", "f")
		if h, doc := w.new.do("GET", "plain/rich", "tagging=", nil); !bytes.Contains(doc, []byte("changed here")) {
			t.Errorf("the copy has undone a change of the tags: %v %s", h, doc)
		}
	})
}

// TestReadVersionsComeFirst checks that a version that a client has read is copied before those that wait.
func TestReadVersionsComeFirst(t *testing.T) {
	tier.Integration(t)
	bubble.Test(t, func(t *testing.T) {
		w := newImportWorld(t, 3, 1)
		w.old.makeBucket("plain", unversioned)
		for i := range 100 {
			w.old.put(fmt.Sprintf("plain/%03d", i), []byte("data"))
		}
		w.old.holding(func(r *http.Request) bool { return isRead(r) && r.URL.Path != "/plain/099" })
		w.start()
		w.until("indexed", indexed)
		w.new.want("plain/099", "", "data")
		time.Sleep(5 * time.Second) // it must be copied now, not when its turn comes
		if left := w.status().Left.Versions; left != 99 {
			t.Errorf("%d versions are left", left)
		}
	})
}

// New writes reach the old store, that they do not return as versions, and that nothing is
// deleted there.
func TestWriteBackSendsNewWritesToTheOldStore(t *testing.T) {
	tier.Integration(t)
	bubble.Test(t, func(t *testing.T) {
		w := newImportWorld(t, 4, 1)
		w.old.makeBucket("plain", unversioned)
		w.old.makeBucket("history", versioned)
		w.old.put("plain/replaced", []byte("old"))
		w.old.put("plain/deleted", []byte("old"))
		first := w.old.put("history/k", []byte("1"))
		w.old.put("history/hidden", []byte("1"))
		w.start()
		w.new.put("plain/replaced", []byte("new"))
		w.new.putParts("plain/added", nil, testkit.Content(1, 5<<20), []byte("end"))
		w.new.delete("plain/deleted", "")
		w.new.put("history/k", []byte("2"))
		w.new.delete("history/k", first)
		marker := w.new.delete("history/hidden", "")
		w.copied()
		w.old.want("plain/replaced", "", "new")
		w.old.want("plain/added", "", string(testkit.Content(1, 5<<20))+"end")
		w.old.want("plain/deleted", "", "old")
		w.old.want("history/k", "", "2")
		w.old.want("history/k", first, "1")
		w.old.want("history/hidden", "", absent)

		w.new.delete("history/hidden", marker) // the old store's copy of the marker must not hide it again
		views := [][]string{w.new.view("plain"), w.new.view("history")}
		time.Sleep(3 * time.Minute)
		w.finish(importer.FinishOptions{}, importer.Finished)
		same(t, "plain", w.new.view("plain"), views[0])
		same(t, "history", w.new.view("history"), views[1])
		if n := len(views[0]) + len(views[1]); n != 4 {
			t.Errorf("%d versions: %q", n, views)
		}
		w.new.want("history/hidden", "", "1")
		w.new.put("plain/later", []byte("x"))
		time.Sleep(time.Minute)
		w.old.want("plain/later", "", absent)
		w.new.makeBucket("other", unversioned)
		if _, _, err := w.new.try("GET", "other/k", "versionId=7b4888b0-8087", nil); statusOf(err) != http.StatusBadRequest {
			t.Error("a bucket without an import accepts foreign IDs:", err)
		}
	})
}

// A canceled import leaves no version without data, and can be started again.
func TestCancelLeavesNoVersionWithoutData(t *testing.T) {
	tier.Integration(t)
	bubble.Test(t, func(t *testing.T) {
		w := newImportWorld(t, 5, 1)
		w.old.fill()
		want := w.old.view("history")
		w.old.intercept(func(rw http.ResponseWriter, r *http.Request, next http.Handler) {
			if isRead(r) && !strings.HasPrefix(r.URL.Path, "/plain/dir") {
				rw.WriteHeader(http.StatusForbidden)
				return
			}
			next.ServeHTTP(rw, r)
		})
		w.start()
		w.until("indexed", indexed)
		w.new.put("plain/new", []byte("new"))
		time.Sleep(10 * time.Second)
		w.until("copied as far as allowed", func(s *importer.Status) bool { return s.Listed.Versions-s.Left.Versions >= 3 && s.Unsent == 0 })
		testkit.Must(t, w.new.core().Imports.Cancel(t.Context()))
		w.until("canceled", func(s *importer.Status) bool { return s.Phase == importer.Canceled })
		if keys := lines(w.new.list("plain", false, "", 100)); len(keys) != 4 {
			t.Errorf("left: %q", keys)
		}
		w.new.view("plain")
		w.sound()
		w.old.intercept(nil)
		w.start()
		w.finish(importer.FinishOptions{}, importer.Finished)
		same(t, "after the second import", w.new.view("history"), want)
		w.new.want("plain/new", "", "new")
		w.sound()
	})
}

// An import with a mistake says what to correct, and changes nothing.
func TestBadOptionsAreExplainedAndChangeNothing(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		w := newImportWorld(t, 6, 1)
		w.old.makeBucket("plain", unversioned)
		for want, change := range map[string]func(*importer.Options){
			"denies access":               func(o *importer.Options) { o.SecretKey = "wrong" },
			"same store":                  func(o *importer.Options) { o.Site.Endpoint = "http://new:9000" },
			"connection to the old store": func(o *importer.Options) { o.Site.Endpoint = "http://old:1" },
			"--no-tls":                    func(o *importer.Options) { o.Site.Plaintext = false },
			`has no bucket "none"`:        func(o *importer.Options) { o.Buckets = []string{"plain", "none"} },
			"not the name of a bucket":    func(o *importer.Options) { o.Buckets = []string{"plain/dir"} },
		} {
			o := options()
			change(&o)
			if err := w.new.core().Imports.Start(t.Context(), o); err == nil || !strings.Contains(err.Error(), want) {
				t.Errorf("%v, want %q", err, want)
			}
		}
		if sites, err := w.new.core().Sites.List(t.Context()); len(sites) > 0 || err != nil {
			t.Errorf("got the sites %v (%v), want none", sites, err)
		}
		if err := w.new.core().Imports.Finish(t.Context(), importer.FinishOptions{}); err == nil || !strings.Contains(err.Error(), "no import") {
			t.Error(err)
		}
	})
}

// Starting again continues an import whose credentials or site are gone, and never
// replaces another site.
func TestRepeatedStartContinuesTheImport(t *testing.T) {
	tier.Integration(t)
	bubble.Test(t, func(t *testing.T) {
		w := newImportWorld(t, 13, 1)
		w.old.makeBucket("plain", unversioned)
		w.old.put("plain/k", []byte("data"))
		c := w.new.core()
		testkit.Must(t, c.Sites.Put(t.Context(), site.Site{Name: importer.SiteName, Kind: site.S3, Endpoint: "https://other", Region: "r", AccessKey: "a", SecretKey: "s"}, false))
		if err := c.Imports.Start(t.Context(), options()); err == nil || !strings.Contains(err.Error(), "cairn site remove") {
			t.Fatal(err)
		}
		testkit.Must(t, c.Sites.Remove(t.Context(), importer.SiteName))
		w.old.holding(isRead)
		w.start()
		w.until("indexed", indexed)
		w.old.intercept(func(rw http.ResponseWriter, _ *http.Request, _ http.Handler) { rw.WriteHeader(http.StatusForbidden) })
		w.until("denied", func(s *importer.Status) bool { return strings.Contains(s.Error, "root credentials") })
		testkit.Must(t, c.Sites.Remove(t.Context(), importer.SiteName))
		w.until("without a site", func(s *importer.Status) bool { return strings.Contains(s.Error, "no longer registered") })
		w.start(func(o *importer.Options) { o.Site.AccessKey = "another" })
		w.finish(importer.FinishOptions{}, importer.Finished)
		w.new.want("plain/k", "", "data")
	})
}
