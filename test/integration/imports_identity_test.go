//go:build integration

package integration

import (
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
	"time"

	"cairn/server/migration/importer"
	"cairn/test/testkit"
	"cairn/test/testkit/bubble"
	"cairn/test/testkit/tier"
)

// inPlace responds with this store instead of the intercepted one.
func (p *importSite) inPlace(w http.ResponseWriter, r *http.Request, _ http.Handler) {
	p.serve(w, r, 0)
}

// withoutID hides the ID of a store, which returns no data either.
func withoutID(w http.ResponseWriter, r *http.Request, next http.Handler) {
	switch {
	case r.URL.Query().Has("replica"):
		w.WriteHeader(http.StatusNotImplemented)
	case isRead(r):
		w.WriteHeader(http.StatusForbidden)
	default:
		next.ServeHTTP(w, r)
	}
}

// waitsBecause checks that the import has not ended, and says why.
func (w *importWorld) waitsBecause(why string) {
	w.Helper()
	if s := w.until("waiting", func(s *importer.Status) bool { return s.Phase.Ended() || strings.Contains(s.Error, why) }); s.Phase.Ended() {
		w.Fatalf("the import is %s, want it to wait with %q", s.Phase, why)
	}
}

func TestCairnNeverComparesItselfWithItself(t *testing.T) {
	tier.Integration(t)
	bubble.Test(t, func(t *testing.T) {
		w := newImportWorld(t, 110, 1)
		w.old.makeBucket("history", versioned)
		w.old.put("history/first", []byte("data"))
		w.old.intercept(withoutID) // otherwise, cairn would be just a store with another ID
		w.start()
		w.old.intercept(nil)
		w.copied()
		w.old.intercept(w.new.inPlace)
		w.old.put("history/early", []byte("data"))
		w.new.want("history/first", "", "data")
		testkit.Must(t, w.new.core().Imports.Switched(t.Context()))
		w.waitsBecause("this same cairn store")
		w.old.intercept(nil)
		w.switched()
		w.copied()
		w.new.want("history/early", "", "data")

		w.old.intercept(w.new.inPlace)
		w.old.put("history/late", []byte("data"))
		if r, err := w.new.core().Imports.Compare(t.Context(), nil); err == nil {
			t.Errorf("the comparison returns %+v, want an error", r)
		}
		testkit.Must(t, w.new.core().Imports.Finish(t.Context(), importer.FinishOptions{}))
		w.waitsBecause("this same cairn store")
		w.old.intercept(nil)
		w.finish(importer.FinishOptions{}, importer.Blocked, "late history/late")
	})
}

func TestStoreWithAnotherIDIsAnOutage(t *testing.T) {
	tier.Integration(t)
	bubble.Test(t, func(t *testing.T) {
		w := newImportWorld(t, 112, 1)
		empty := newImportSite(t, "empty", w.network, 99, 1, 0)
		empty.makeBucket("plain", unversioned)
		w.old.makeBucket("plain", unversioned)
		w.old.put("plain/k", []byte("data"))
		w.old.holding(isRead)
		w.start()
		w.until("listed", indexed)
		w.old.intercept(empty.inPlace)
		if _, _, err := w.new.once("GET", "plain/k", "", nil); statusOf(err) != http.StatusServiceUnavailable {
			t.Errorf("a read returns %v, want 503", err)
		}
		w.waitsBecause("another store")
		s := w.new.core().Imports
		_, compared := s.Compare(t.Context(), nil)
		for command, err := range map[string]error{"compare": compared, "switched": s.Switched(t.Context()), "finish": s.Finish(t.Context(), importer.FinishOptions{})} {
			if err == nil || !strings.Contains(err.Error(), "another store") {
				t.Errorf("%s returns %v, want a refusal of the other store", command, err)
			}
		}
		w.old.intercept(nil)
		w.finish(importer.FinishOptions{}, importer.Finished)
		w.new.want("plain/k", "", "data")
	})
}

func TestEmptiedStoreWithoutIDDeletesNothing(t *testing.T) {
	tier.Integration(t)
	bubble.Test(t, func(t *testing.T) {
		w := newImportWorld(t, 114, 1)
		w.old.makeBucket("plain", unversioned)
		for _, key := range []string{"copied", "deleted", "lost"} {
			w.old.put("plain/"+key, []byte("data"))
		}
		w.old.intercept(func(rw http.ResponseWriter, r *http.Request, next http.Handler) {
			if r.URL.Path == "/plain/copied" {
				next.ServeHTTP(rw, r)
			} else {
				withoutID(rw, r, next)
			}
		})
		w.start()
		w.until("partly copied", func(s *importer.Status) bool { return indexed(s) && s.Left.Versions == 2 })
		w.old.delete("plain/deleted", "")
		w.new.want("plain/deleted", "", absent)
		time.Sleep(5 * time.Second)
		empty := newImportSite(t, "empty", w.network, 99, 1, 0)
		empty.makeBucket("plain", unversioned)
		empty.intercept(withoutID)
		w.old.intercept(empty.inPlace)
		w.finish(importer.FinishOptions{RemoveDeleted: true}, importer.Blocked, "unreadable plain/lost", "deleted plain/copied")
	})
}

func TestNextImportReadsItsOwnStore(t *testing.T) {
	tier.Integration(t)
	bubble.Test(t, func(t *testing.T) {
		w := newImportWorld(t, 97, 1)
		other := newImportSite(t, "other", w.network, 99, 1, 0)
		other.makeBucket("second", versioned)
		other.put("second/k", []byte("data"))
		w.old.makeBucket("first", versioned)
		w.old.put("first/k", []byte("data"))
		w.start()
		w.finish(importer.FinishOptions{}, importer.Finished)
		w.start(func(o *importer.Options) { o.Site.Endpoint = "http://other:9000" })
		if b := w.status().Buckets; len(b) != 1 || b[0].Name != "second" {
			t.Errorf("the import has the buckets %+v, want only second", b)
		}
		w.finish(importer.FinishOptions{}, importer.Finished)
	})
}

func TestFinishIsRefusedAfterCairnTakesMinIOsAddress(t *testing.T) {
	tier.Integration(t)
	bubble.Test(t, func(t *testing.T) {
		w := newImportWorld(t, 124, 1)
		w.old.intercept(asMinIO)
		w.start()
		w.old.intercept(w.new.inPlace)
		if err := w.new.core().Imports.Finish(t.Context(), importer.FinishOptions{}); err == nil || !strings.Contains(err.Error(), "another store") {
			t.Errorf("finish returns %v, want a refusal of the other store", err)
		}
	})
}

func TestImportFromALostStoreCanBeCancelled(t *testing.T) {
	tier.Integration(t)
	bubble.Test(t, func(t *testing.T) {
		w := newImportWorld(t, 113, 1)
		w.old.makeBucket("plain", unversioned)
		w.start()
		w.until("listed", indexed)
		w.old.intercept(newImportSite(t, "empty", w.network, 99, 1, 0).inPlace)
		w.waitsBecause("another store")
		if err := w.new.core().Imports.Cancel(t.Context()); err != nil {
			t.Fatalf("cancel returns %v, want success", err)
		}
		w.until("ended", func(s *importer.Status) bool { return s.Phase.Ended() })
	})
}

// The store of inPlace closes before the import that sends requests to it.
func TestClosedStoreInPlaceRespondsWithAnOutage(t *testing.T) {
	tier.Integration(t)
	bubble.Test(t, func(t *testing.T) {
		var w *importWorld
		t.Cleanup(func() {
			response := httptest.NewRecorder()
			w.old.inPlace(response, httptest.NewRequest(http.MethodGet, "/", nil), nil)
			if response.Code != http.StatusServiceUnavailable {
				t.Errorf("the closed store responds with %d, want 503", response.Code)
			}
		})
		w = newImportWorld(t, 115, 1)
	})
}
