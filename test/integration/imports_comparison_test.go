//go:build integration

package integration

import (
	"bytes"
	"fmt"
	"net/http"
	"regexp"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"cairn/server/migration/importer"
	"cairn/test/testkit"
	"cairn/test/testkit/bubble"
	"cairn/test/testkit/tier"
)

// leavingOut returns the fault of a store that leaves the entries with a text out of some listings.
func leavingOut(text string, listings func(*http.Request) bool) proxyFault {
	entries := regexp.MustCompile(`<(Version|Contents)>.*?</(Version|Contents)>`)
	return rewriting(func(r *http.Request, _ http.Header, body []byte) []byte {
		if !r.URL.Query().Has("max-keys") || !listings(r) {
			return body
		}
		return entries.ReplaceAllFunc(body, func(entry []byte) []byte {
			if bytes.Contains(entry, []byte(text)) {
				return nil
			}
			return entry
		})
	})
}

// TestSecondListingsFindWhatPassesMiss checks that the comparison does not share the blind spots of the passes, and
// that only finish imports what it finds.
func TestSecondListingsFindWhatPassesMiss(t *testing.T) {
	tier.Integration(t)
	for name, listings := range map[string]func(*http.Request) bool{
		"of passes":     isPass,
		"of versions":   func(r *http.Request) bool { return r.URL.Query().Has("versions") },
		"but by folder": func(r *http.Request) bool { return !r.URL.Query().Has("delimiter") },
	} {
		t.Run(name, func(t *testing.T) {
			bubble.Test(t, func(t *testing.T) {
				w := newImportWorld(t, 53, 1)
				w.old.makeBucket("plain", unversioned)
				w.old.makeBucket("history", versioned)
				for _, path := range []string{"plain/a", "plain/dir/sub/missed", "plain/z", "history/missed", "history/z"} {
					w.old.put(path, []byte(path))
				}
				time.Sleep(time.Minute)
				w.old.intercept(leavingOut("missed", listings))
				w.start()
				w.switched()
				w.copied()
				for range 2 {
					w.compare("missing plain/dir/sub/missed", "missing history/missed")
				}
				w.new.want("history/missed", "", absent)
				var problems []string
				if name == "of versions" { // older versions could still be missing
					problems = []string{"unlisted plain/dir/sub/missed", "unlisted history/missed"}
				}
				if v := w.finish(importer.FinishOptions{AcceptProblems: true}, importer.Finished, problems...).Total; v.ByHash.Versions != 5 || v.NotCopied.Versions != 0 {
					t.Errorf("report %+v", v)
				}
				for _, b := range []string{"plain", "history"} {
					same(t, b, w.new.view(b), w.old.view(b))
				}
			})
		})
	}
}

// A read imports such an object, and that the report warns of others.
func TestObjectThatNoListingShowsIsImportedOnRead(t *testing.T) {
	tier.Integration(t)
	bubble.Test(t, func(t *testing.T) {
		w := newImportWorld(t, 54, 1)
		w.old.makeBucket("plain", unversioned)
		w.old.put("plain/reports/hidden", []byte("data"))
		w.old.intercept(leavingOut("hidden", func(*http.Request) bool { return true }))
		w.start()
		w.new.want("plain/reports/hidden", "", "data")
		w.switched()
		w.copied()
		report := w.finish(importer.FinishOptions{}, importer.Blocked, "unlisted plain/reports/hidden")
		if report.Total.ByHash.Versions != 1 || !strings.Contains(fmt.Sprint(report.Limits), "leaves out of all its listings") {
			t.Errorf("report %+v", report)
		}
	})
}

// A count above the listings is a problem only if it is from after the switch.
func TestCountsOfMinIOMatterOnlyAfterTheSwitch(t *testing.T) {
	tier.Integration(t)
	bubble.Test(t, func(t *testing.T) {
		w := newImportWorld(t, 55, 1)
		w.old.makeBucket("plain", unversioned)
		w.old.put("plain/k", []byte("data"))
		var usage atomic.Value
		count := func(objects int) {
			usage.Store(fmt.Sprintf(`{"lastUpdate":%q,"bucketsUsageInfo":{"plain":{"objectsCount":%d}}}`, time.Now().Format(time.RFC3339), objects))
		}
		w.old.intercept(func(rw http.ResponseWriter, r *http.Request, next http.Handler) {
			if r.URL.Path == "/minio/admin/v3/datausageinfo" {
				fmt.Fprint(rw, usage.Load())
				return
			}
			asMinIO(rw, r, next)
		})
		count(3)
		w.start(func(o *importer.Options) { o.NoUsers = true })
		w.switched()
		w.copied()
		if limits := fmt.Sprint(w.compare().Limits); !strings.Contains(limits, "plain: 2 more than listed") {
			t.Errorf("got the limits %s, want them to name 2 unlisted objects in plain", limits)
		}
		time.Sleep(time.Minute)
		count(3)
		w.finish(importer.FinishOptions{}, importer.Blocked, "unlisted plain/")
		count(1)
		if limits := fmt.Sprint(w.finish(importer.FinishOptions{}, importer.Finished).Limits); strings.Contains(limits, "do not confirm") {
			t.Errorf("got the limits %s, want no unconfirmed counts", limits)
		}
	})
}

// TestComparisonDoesNotSwitch compares while clients still use the old store.
func TestComparisonDoesNotSwitch(t *testing.T) {
	tier.Integration(t)
	bubble.Test(t, func(t *testing.T) {
		w := newImportWorld(t, 56, 1)
		w.old.makeBucket("plain", unversioned)
		w.old.put("plain/uncopied", []byte("data"))
		w.old.holding(isRead)
		w.start()
		w.until("indexed", indexed)
		w.old.put("plain/new", []byte("data"))
		w.compare("missing plain/uncopied", "missing plain/new")
		if s := w.status(); s.Switched || s.Phase != importer.Running || s.Left.Versions != 1 || s.Problems != 0 {
			t.Errorf("status %+v", s)
		}
	})
}

// noBackend is the response of some reverse proxies while the store behind them restarts.
func noBackend(w http.ResponseWriter, r *http.Request, _ http.Handler) { http.NotFound(w, r) }

// A proxy's 404 is not taken for a missing object.
func TestOutageBehindProxyIsNoMissingObject(t *testing.T) {
	tier.Integration(t)
	bubble.Test(t, func(t *testing.T) {
		w := newImportWorld(t, 49, 1)
		w.old.makeBucket("plain", unversioned)
		w.old.put("plain/k", []byte("data"))
		w.old.holding(isPass)
		w.start()
		w.old.intercept(noBackend)
		if _, _, err := w.new.once("GET", "plain/k", "", nil); statusOf(err) != http.StatusServiceUnavailable {
			t.Errorf("GET during the outage: %v", err)
		}
		if _, _, err := w.new.once("PUT", "plain/k", "", []byte("other"), "If-None-Match", "*"); statusOf(err) != http.StatusServiceUnavailable {
			t.Errorf("PUT with If-None-Match during the outage: %v", err)
		}
		w.old.intercept(nil)
		time.Sleep(10 * time.Minute)
		w.old.want("plain/k", "", "data")
	})
}

// TestListingContinuesAfterProxyOutage checks that the last pass is repeated after a proxy's 404.
func TestListingContinuesAfterProxyOutage(t *testing.T) {
	tier.Integration(t)
	bubble.Test(t, func(t *testing.T) {
		w := newImportWorld(t, 50, 1)
		w.old.makeBucket("plain", unversioned)
		w.old.put("plain/k", []byte("data"))
		w.old.intercept(func(rw http.ResponseWriter, r *http.Request, next http.Handler) {
			if isPass(r) {
				noBackend(rw, r, next)
			} else {
				next.ServeHTTP(rw, r)
			}
		})
		w.start()
		testkit.Must(t, w.new.core().Imports.Switched(t.Context()))
		time.Sleep(10 * time.Second)
		w.old.intercept(nil)
		time.Sleep(30 * time.Minute)
		if s := w.status(); !indexed(s) {
			t.Errorf("half an hour after the outage: doing %q, error %q, buckets %+v", s.Doing, s.Error, s.Buckets)
		}
	})
}

// TestMarkersListedApartKeepTheirOrder checks the order of one key's versions if a store lists delete markers after all
// versions.
func TestMarkersListedApartKeepTheirOrder(t *testing.T) {
	tier.Integration(t)
	bubble.Test(t, func(t *testing.T) {
		w := newImportWorld(t, 52, 1)
		w.old.makeBucket("history", versioned)
		w.old.put("history/k", []byte("deleted"))
		time.Sleep(time.Minute)
		w.old.delete("history/k", "")
		time.Sleep(time.Minute)
		last := w.old.put("history/k", []byte("last"))
		markers := regexp.MustCompile(`<DeleteMarker>.*?</DeleteMarker>`)
		w.old.intercept(rewriting(func(_ *http.Request, _ http.Header, body []byte) []byte {
			end := []byte("</ListVersionsResult>")
			return bytes.Replace(markers.ReplaceAll(body, nil), end, append(bytes.Join(markers.FindAll(body, -1), nil), end...), 1)
		}))
		w.start()
		w.finish(importer.FinishOptions{}, importer.Finished)
		w.new.delete("history/k", last)
		w.new.want("history/k", "", absent)
	})
}

// asMinIO is the fault of a store that says that it is MinIO.
func asMinIO(w http.ResponseWriter, r *http.Request, next http.Handler) {
	rewriting(func(_ *http.Request, h http.Header, body []byte) []byte {
		h.Set("Server", "MinIO")
		return body
	})(w, r, next)
}

// TestListingThatEndsEarlyLosesNoObject imports from a store that, like MinIO without its cache, reports the end of a
// listing after a marker unless that asks for a new listing.
func TestListingThatEndsEarlyLosesNoObject(t *testing.T) {
	tier.Integration(t)
	bubble.Test(t, func(t *testing.T) {
		w := newImportWorld(t, 62, 1)
		w.old.makeBucket("plain", unversioned)
		for i := range 40 {
			w.old.put(fmt.Sprintf("plain/%02d", i), nil)
		}
		w.old.intercept(func(rw http.ResponseWriter, r *http.Request, next http.Handler) {
			q := r.URL.Query()
			switch key, fresh := strings.CutSuffix(q.Get("key-marker"), "[minio_cache:v2,return:]"); {
			case isPass(r):
				<-r.Context().Done()
			case fresh:
				q.Set("key-marker", key)
				_, doc, _ := w.old.once("GET", "plain", q.Encode(), nil)
				_, _ = rw.Write(doc)
			case key != "":
				fmt.Fprint(rw, "<ListVersionsResult/>")
			default:
				asMinIO(rw, r, next)
			}
		})
		w.start(func(o *importer.Options) { o.NoUsers = true })
		same(t, "objects", lines(w.new.list("plain", false, "", 5)), lines(w.old.list("plain", false, "", 5)))
	})
}
