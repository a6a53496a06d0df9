//go:build integration

package integration

import (
	"bytes"
	"crypto/md5"
	"errors"
	"fmt"
	"maps"
	"math/rand/v2"
	"net/http"
	"net/http/httptest"
	"path/filepath"
	"regexp"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2"

	"cairn/cluster/meta/rangestate"
	"cairn/server/migration/importer"
	"cairn/test/testkit"
	"cairn/test/testkit/bubble"
	"cairn/test/testkit/harness"
	"cairn/test/testkit/tier"
	"cairn/test/testkit/wait"
)

// rewriting returns a fault that changes responses.
func rewriting(change func(r *http.Request, h http.Header, body []byte) []byte) proxyFault {
	return func(w http.ResponseWriter, r *http.Request, next http.Handler) {
		rec := httptest.NewRecorder()
		next.ServeHTTP(rec, r)
		header := rec.Result().Header
		body := change(r, header, rec.Body.Bytes())
		if maps.Copy(w.Header(), header); !isRead(r) && r.Method != http.MethodHead {
			w.Header().Del("Content-Length")
		}
		w.WriteHeader(rec.Code)
		_, _ = w.Write(body)
	}
}

// TestDifferencesAreReported introduces every kind of difference, and checks the report and what can be done about it.
func TestDifferencesAreReported(t *testing.T) {
	tier.Integration(t)
	bubble.Test(t, func(t *testing.T) {
		w := newImportWorld(t, 7, 1)
		w.old.makeBucket("b-1", versioned)
		ids := map[string]string{}
		for _, key := range []string{"fine", "deleted", "vanishes", "denied", "wrong", "flipped", "unsteady", "short", "retagged", "opaque"} {
			ids[key] = w.old.put("b-1/"+key, bytes.Repeat([]byte(key), 1000))
		}
		etag := func(key string) string { return fmt.Sprintf("%x", md5.Sum(bytes.Repeat([]byte(key), 1000))) }
		etags := strings.NewReplacer(etag("wrong"), strings.Repeat("0", 32), etag("opaque"), "not-an-md5")
		var flips, reads atomic.Int32
		var vanished atomic.Bool
		lying := rewriting(func(r *http.Request, h http.Header, body []byte) []byte {
			for name, values := range h {
				if values[0] = etags.Replace(values[0]); strings.Contains(strings.ToLower(name), "checksum") {
					delete(h, name)
				}
			}
			switch key := strings.TrimPrefix(r.URL.Path, "/b-1/"); {
			case !isRead(r):
				return []byte(etags.Replace(string(body)))
			case key == "flipped" && flips.Add(1) == 1:
				body[5]++
			case key == "unsteady":
				body[int(reads.Add(1))%len(body)]++
			case key == "short":
				return body[:100]
			}
			return body
		})
		w.old.intercept(func(rw http.ResponseWriter, r *http.Request, next http.Handler) {
			if isRead(r) && (r.URL.Path == "/b-1/denied" || r.URL.Path == "/b-1/vanishes" && !vanished.Load()) {
				rw.WriteHeader(http.StatusForbidden)
				return
			}
			lying(rw, r, next)
		})
		w.start()
		w.switched()
		w.until("as far as it gets", func(s *importer.Status) bool { return s.Left.Versions == 4 && s.Failed == 4 })
		w.old.delete("b-1/deleted", ids["deleted"])
		w.old.delete("b-1/vanishes", ids["vanishes"])
		vanished.Store(true)
		w.old.tag("b-1/retagged", "", "late")
		w.old.put("b-1/late", []byte("late"))
		w.old.makeBucket("b-2", unversioned)
		w.old.put("b-2/k", []byte("late"))

		lasting := []string{"unreadable b-1/vanishes", "unreadable b-1/denied", "unreadable b-1/unsteady", "unreadable b-1/short", "wrong-etag b-1/wrong"}
		w.finish(importer.FinishOptions{}, importer.Blocked, append(lasting, "deleted b-1/deleted", "late b-1/retagged", "late b-1/late", "late b-2/")...)
		w.new.want("b-1/late", "", absent)
		report := w.finish(importer.FinishOptions{MergeLate: true}, importer.Blocked, append(lasting, "deleted b-1/deleted")...)
		if v := report.Total; v.ByHash.Versions != 5 || v.ByLength.Versions != 1 || v.WrongETag.Versions != 1 || v.NotCopied.Versions != 4 {
			t.Errorf("report %+v", v)
		}
		for _, key := range []string{"deleted", "wrong", "flipped", "opaque"} {
			w.new.want("b-1/"+key, ids[key], strings.Repeat(key, 1000))
		}
		if _, _, err := w.new.once("GET", "b-1/vanishes", "", nil); statusOf(err) != http.StatusServiceUnavailable {
			t.Error("a lost version looks like a deleted one:", err)
		}
		w.new.want("b-1/late", "", "late")
		w.new.want("b-2/k", "", "late")
		if _, doc := w.new.do("GET", "b-1/retagged", "tagging=", nil); !bytes.Contains(doc, []byte("late")) {
			t.Errorf("tags: %s", doc)
		}
		w.finish(importer.FinishOptions{RemoveDeleted: true}, importer.Blocked, lasting...)
		w.new.want("b-1/deleted", "", absent)
		w.finish(importer.FinishOptions{AcceptProblems: true}, importer.Finished, lasting...)
		if view := w.new.view("b-1"); len(view) != 6 {
			t.Errorf("in the end: %q", view)
		}
		w.sound()
	})
}

// cairn keeps its copies if the old store is emptied before the import has ended.
func TestEmptiedOldStoreDeletesNoCopy(t *testing.T) {
	tier.Integration(t)
	bubble.Test(t, func(t *testing.T) {
		w := newImportWorld(t, 8, 1)
		for _, b := range []string{"emptied", "removed"} {
			w.old.makeBucket(b, unversioned)
			w.old.put(b+"/k", []byte("data"))
		}
		w.start()
		w.copied()
		w.old.delete("emptied/k", "")
		w.old.delete("removed/k", "")
		w.old.do("DELETE", "removed", "", nil)
		time.Sleep(3 * time.Minute)
		w.finish(importer.FinishOptions{AcceptProblems: true}, importer.Finished, "deleted emptied/k", "differs removed/")
		w.new.want("emptied/k", "", "data")
		w.new.want("removed/k", "", "data")
	})
}

// The import waits for an old store that is unavailable for an hour and says so, and that
// clients keep working with what cairn has.
func TestImportWaitsOutAnOutage(t *testing.T) {
	tier.Integration(t)
	bubble.Test(t, func(t *testing.T) {
		w := newImportWorld(t, 9, 1)
		w.old.makeBucket("plain", unversioned)
		w.old.put("plain/copied", []byte("copied"))
		w.old.put("plain/not", []byte("not"))
		w.old.holding(func(r *http.Request) bool { return isRead(r) && r.URL.Path == "/plain/not" })
		w.start()
		w.until("half copied", func(s *importer.Status) bool { return indexed(s) && s.Left.Versions == 1 })
		w.old.holding(func(*http.Request) bool { return true })
		began := time.Now()
		w.new.want("plain/copied", "", "copied")
		w.new.put("plain/new", []byte("new"))
		if n := len(w.new.list("plain", false, "", 10)); n != 3 || time.Since(began) > 15*time.Second {
			t.Errorf("%d objects after %v", n, time.Since(began))
		}
		if _, _, err := w.new.once("PUT", "plain/lock", "", nil, "If-None-Match", "*"); err == nil {
			t.Error("a conditional write has succeeded without the old store")
		}
		w.old.intercept(func(rw http.ResponseWriter, _ *http.Request, _ http.Handler) { rw.WriteHeader(http.StatusBadGateway) })
		if _, _, err := w.new.once("GET", "plain/not", "", nil); statusOf(err) != http.StatusServiceUnavailable {
			t.Error("a version without data:", err)
		}
		testkit.Must(t, w.new.core().Imports.Finish(t.Context(), importer.FinishOptions{AcceptProblems: true}))
		time.Sleep(time.Hour)
		if s := w.status(); s.Phase != importer.Finishing || !strings.Contains(s.Error, "502") || time.Since(s.ErrorSince) < 59*time.Minute || s.Unsent != 1 {
			t.Errorf("status %+v", s)
		}
		w.old.intercept(nil)
		w.finish(importer.FinishOptions{AcceptProblems: true}, importer.Finished)
		w.new.want("plain/not", "", "not")
	})
}

// TestStoresWithFewFeaturesAreImported imports from stores that lack features: versions, tags, reads by part, and dates
// with milliseconds.
func TestStoresWithFewFeaturesAreImported(t *testing.T) {
	tier.Integration(t)
	bubble.Test(t, func(t *testing.T) {
		w := newImportWorld(t, 10, 1)
		w.old.makeBucket("plain", unversioned)
		for i := range 30 {
			w.old.put(fmt.Sprint("plain/dir", i%5, "/", i), testkit.Content(uint64(i), i))
		}
		w.old.putParts("plain/usual", nil, testkit.Content(1, 5<<20), testkit.Content(2, 100))
		w.old.putParts("plain/odd", nil, testkit.Content(1, 5<<20+1), testkit.Content(2, 100))
		millis := regexp.MustCompile(`\.\d{3}Z`)
		coarse := rewriting(func(r *http.Request, h http.Header, body []byte) []byte {
			if h.Set("Server", "simple"); isRead(r) {
				return body
			}
			return millis.ReplaceAll(body, []byte(".000Z"))
		})
		w.old.intercept(func(rw http.ResponseWriter, r *http.Request, next http.Handler) {
			if q := r.URL.Query(); q.Has("versions") || q.Has("versioning") || q.Has("tagging") || q.Has("versionId") || q.Has("partNumber") && r.Method != http.MethodPut {
				rw.WriteHeader(http.StatusNotImplemented)
				return
			}
			coarse(rw, r, next)
		})
		w.start()
		if got := w.new.list("plain", false, "&delimiter=%2F", 2); len(got) != 7 {
			t.Errorf("listing: %v", got)
		}
		if v := w.finish(importer.FinishOptions{}, importer.Finished).Total; v.ByHash.Versions != 31 || v.ByLength.Versions != 1 {
			t.Errorf("report %+v", v)
		}
		w.new.want("plain/odd", "", string(testkit.Content(1, 5<<20+1))+string(testkit.Content(2, 100)))
		w.sound()
	})
}

// uploads returns the number of uploads in the new store, including those of the import.
func (w *importWorld) uploads() (n int64) {
	c := w.new.core()
	testkit.Must(w.T, c.Meta.ReadGroup(w.Context(), c.Meta.AllRanges()[0].ID, func(v rangestate.Reader) error {
		counters, err := v.Counters()
		for _, counter := range counters {
			n += counter.Row.Uploads
		}
		return err
	}))
	return n
}

// awaitUpload waits until the import has begun an upload.
func (w *importWorld) awaitUpload() {
	w.Helper()
	wait.Until(w, 10*time.Minute, "the import has begun an upload", func() bool { return w.uploads() > 0 })
}

// The copy of a large object continues with the part at which it has failed.
func TestInterruptedCopyResumesAtItsPart(t *testing.T) {
	tier.Integration(t)
	bubble.Test(t, func(t *testing.T) {
		w := newImportWorld(t, 11, 1)
		w.old.makeBucket("plain", unversioned)
		w.old.putParts("plain/large", nil, testkit.Content(1, 5<<20), testkit.Content(2, 5<<20), testkit.Content(3, 10))
		var firsts atomic.Int32
		w.old.holding(func(r *http.Request) bool {
			if isRead(r) && r.URL.Query().Get("partNumber") == "1" {
				firsts.Add(1)
			}
			return isRead(r) && r.URL.Query().Get("partNumber") == "2" && w.new.cluster.Nodes[0].Life() == 1
		})
		w.start()
		time.Sleep(20 * time.Second)
		w.awaitUpload()
		if _, doc := w.new.do("GET", "plain", "uploads=", nil); bytes.Contains(doc, []byte("<Upload>")) {
			t.Errorf("clients see the import's upload: %s", doc)
		}
		w.new.cluster.Nodes[0].Kill()
		testkit.Must(t, w.new.cluster.Nodes[0].Start(t.Context()))
		if v := w.finish(importer.FinishOptions{}, importer.Finished).Total; v.ByHash.Versions != 1 || firsts.Load() != 1 {
			t.Errorf("the first part was read %d times, report %+v", firsts.Load(), v)
		}
	})
}

// The end of an import frees the parts of a copy that was never completed.
func TestPartsOfDeletedVersionsAreFreed(t *testing.T) {
	tier.Integration(t)
	bubble.Test(t, func(t *testing.T) {
		w := newImportWorld(t, 16, 1)
		w.old.makeBucket("plain", unversioned)
		w.old.putParts("plain/large", nil, testkit.Content(1, 5<<20), testkit.Content(3, 10))
		w.old.holding(func(r *http.Request) bool { return isRead(r) && r.URL.Query().Get("partNumber") == "2" })
		w.start()
		time.Sleep(20 * time.Second)
		w.awaitUpload()
		w.new.delete("plain/large", "")
		before := w.uploads()
		if w.finish(importer.FinishOptions{}, importer.Finished); before != 1 || w.uploads() != 0 {
			t.Errorf("%d uploads before the end, and %d after it", before, w.uploads())
		}
	})
}

// A store with versions is not taken for one without after it has rejected a listing.
func TestRejectedListingDoesNotHideVersions(t *testing.T) {
	tier.Integration(t)
	bubble.Test(t, func(t *testing.T) {
		w := newImportWorld(t, 17, 1)
		w.old.makeBucket("history", versioned)
		w.old.put("history/k", []byte("1"))
		w.old.put("history/k", []byte("2"))
		var rejected atomic.Bool
		w.old.intercept(func(rw http.ResponseWriter, r *http.Request, next http.Handler) {
			if isPass(r) && !rejected.Swap(true) {
				rw.WriteHeader(http.StatusMethodNotAllowed)
				return
			}
			next.ServeHTTP(rw, r)
		})
		w.start()
		w.finish(importer.FinishOptions{}, importer.Finished)
		same(t, "versions", w.new.view("history"), w.old.view("history"))
	})
}

// A late copy of a delete marker hides nothing in a second import.
func TestEchoesOfAnEarlierImportHideNothing(t *testing.T) {
	tier.Integration(t)
	bubble.Test(t, func(t *testing.T) {
		w := newImportWorld(t, 18, 1)
		w.old.makeBucket("history", versioned)
		w.old.put("history/k", []byte("old"))
		w.start()
		w.copied()
		w.switched()
		w.old.holding(func(r *http.Request) bool { return r.Method != http.MethodGet })
		w.new.delete("history/k", "")
		w.new.put("history/k", []byte("new"))
		testkit.Must(t, w.new.core().Imports.Cancel(t.Context()))
		w.until("canceled", func(s *importer.Status) bool { return s.Phase == importer.Canceled })
		time.Sleep(time.Minute)
		w.old.delete("history/k", "") // as if the request had been under way
		w.old.intercept(nil)
		w.start()
		w.new.want("history/k", "", "new")
	})
}

// TestVersionsOfOneDateAreImportedAcrossPages imports a key whose versions fill several pages and have the same date.
func TestVersionsOfOneDateAreImportedAcrossPages(t *testing.T) {
	tier.Integration(t)
	bubble.Test(t, func(t *testing.T) {
		w := newImportWorld(t, 12, 1)
		w.old.makeBucket("history", versioned)
		for i := range 2100 {
			w.old.delete("history/k", "")
			if i%300 == 0 {
				w.old.put("history/k", fmt.Append(nil, i))
			}
		}
		var heads atomic.Int32
		dates := regexp.MustCompile(`<LastModified>[^<]*`)
		w.old.intercept(rewriting(func(r *http.Request, _ http.Header, body []byte) []byte {
			if r.Method == http.MethodHead {
				heads.Add(1)
			}
			return dates.ReplaceAll(body, []byte("<LastModified>1999-01-01T00:00:00Z"))
		}))
		w.start()
		w.copied()
		for range 1100 {
			w.old.delete("history/k", "")
		}
		w.finish(importer.FinishOptions{}, importer.Finished)
		ids := func(c client) (out []string) {
			for _, e := range c.list("history", true, "", 999) {
				out = append(out, fmt.Sprint(e.VersionId, e.IsLatest))
			}
			return out
		}
		same(t, "versions", ids(w.new.client), ids(w.old.client))
		if heads.Load() > 30 {
			t.Errorf("%d HEAD requests", heads.Load())
		}
	})
}

// rejectingHalf is a fault of an overloaded store.
func rejectingHalf(w http.ResponseWriter, r *http.Request, next http.Handler) {
	if time.Sleep(time.Duration(rand.IntN(30)) * time.Millisecond); rand.IntN(2) == 0 {
		w.WriteHeader(http.StatusServiceUnavailable)
		return
	}
	next.ServeHTTP(w, r)
}

// TestConflictingWritesHaveADefinedWinner checks which write wins if clients of both stores change a key.
func TestConflictingWritesHaveADefinedWinner(t *testing.T) {
	tier.Integration(t)
	bubble.Test(t, func(t *testing.T) {
		w := newImportWorld(t, 14, 1)
		w.old.makeBucket("plain", unversioned)
		w.old.makeBucket("history", versioned)
		w.start()
		for _, path := range []string{"plain/k", "history/k"} {
			w.new.put(path, []byte("earlier"))
			w.copied()
			time.Sleep(time.Second)
			w.old.put(path, []byte("later"))
			w.new.want(path, "", "later")
		}
		for _, key := range []string{"history/contested", "history/unsent"} {
			w.new.put(key, []byte("first"))
			w.copied()
			w.new.delete(key, "")
		}
		w.new.put("history/contested", []byte("kept"))
		w.copied()
		time.Sleep(time.Minute)
		w.old.delete("history/contested", "") // this marker cannot be told from a copy of cairn's own
		w.new.want("history/contested", "", "kept")

		// The old store is only behind if it has a late copy of a marker, and not yet the write after that.
		w.old.holding(func(r *http.Request) bool { return r.Method == http.MethodPut })
		w.new.put("history/unsent", []byte("second"))
		time.Sleep(2 * time.Second)
		w.old.delete("history/unsent", "")
		w.finish(importer.FinishOptions{}, importer.Blocked, "differs history/contested")
	})
}

// verify names an imported version that can no longer be found by its ID, and damaged rows of
// an import.
func TestLostAliasIsReportedByVerify(t *testing.T) {
	tier.Integration(t)
	bubble.Test(t, func(t *testing.T) {
		w := newImportWorld(t, 15, 1)
		w.old.makeBucket("history", unversioned)
		w.old.put("history/null", []byte("data"))
		w.old.versioning("history", "Enabled")
		w.old.put("history/lost", []byte("data"))
		w.old.put("history/garbled", []byte("data"))
		w.start()
		w.copied()
		w.sound()
		n := w.new.cluster.Nodes[0]
		dir := w.new.core().Controller.Drives()[0].Dir()
		testkit.Must(t, n.Stop())
		readable, err := harness.Readable(n.FS(), filepath.Dir(filepath.Dir(dir)), []string{dir})
		testkit.Must(t, err)
		db, err := pebble.Open(dir+"/state", &pebble.Options{FS: readable})
		testkit.Must(t, err)
		it, err := db.NewIter(nil)
		testkit.Must(t, err)
		for it.First(); it.Valid(); it.Next() {
			switch key := it.Key(); {
			case key[0] == 'a' && bytes.Contains(key, []byte("lost")):
				testkit.Must(t, db.Delete(key, nil))
			case key[0] == 'a', key[0] == 'i':
				testkit.Must(t, db.Set(key, []byte{0xff}, nil))
			}
		}
		testkit.Must(t, errors.Join(it.Close(), db.Flush(), db.Close()))
		testkit.Must(t, n.Start(t.Context()))
		report, err := w.new.core().Checker.Verify(t.Context(), false, nil)
		testkit.Must(t, err)
		for _, want := range []string{`"lost": an imported version is not found by its ID`, `"garbled": a row of kind 'a'`, `"null": a row of kind 'i'`} {
			if !strings.Contains(fmt.Sprint(report.Problems), want) {
				t.Errorf("%v, want %s", report.Problems, want)
			}
		}
	})
}
