//go:build integration

package integration

import (
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
	"time"

	"cairn/server/migration/importer"
	"cairn/test/testkit/bubble"
	"cairn/test/testkit/tier"
)

func TestVersionsThatResembleCopiesAreImported(t *testing.T) {
	tier.Integration(t)
	bubble.Test(t, func(t *testing.T) {
		w := newImportWorld(t, 1, 1)
		w.old.makeBucket("history", versioned)
		w.old.put("history/deleted", []byte("data"))
		w.start()
		w.settle()
		marker := w.new.delete("history/deleted", "")
		full := []string{"X-Amz-Meta-Note", strings.Repeat("x", 2000)} // no room for the mark
		w.new.putParts("history/full", full, []byte("one"))
		w.new.put("history/restored", []byte("one"))
		w.settle()
		mark := w.old.metadataOf("history/restored")
		w.new.delete("history/deleted", marker)
		w.new.put("history/restored", []byte("two"))
		w.settle()
		w.old.delete("history/deleted", "")
		w.old.put("history/full", []byte("two"), full...)
		w.old.put("history/restored", []byte("one"), mark...)
		for path, text := range map[string]string{"history/deleted": absent, "history/full": "two", "history/restored": "one"} {
			w.new.want(path, "", text)
		}
		w.finish(importer.FinishOptions{}, importer.Finished)
		if view := w.new.view("history"); len(view) != 7 {
			t.Errorf("cairn has %q, want the seven versions of clients, and no copy", view)
		}
		w.sound()
	})
}

func TestCopyWhoseResponseWasLostDoesNotReturn(t *testing.T) {
	tier.Integration(t)
	bubble.Test(t, func(t *testing.T) {
		w := newImportWorld(t, 2, 1)
		w.old.makeBucket("history", versioned)
		w.old.put("history/k", []byte("data"))
		w.start()
		w.settle()
		w.old.intercept(func(rw http.ResponseWriter, r *http.Request, next http.Handler) {
			if r.Method == http.MethodDelete {
				defer rw.WriteHeader(http.StatusBadGateway)
				rw = httptest.NewRecorder()
			}
			next.ServeHTTP(rw, r)
		})
		marker := w.new.delete("history/k", "")
		w.settle()
		w.old.want("history/k", "", absent)
		w.finish(importer.FinishOptions{}, importer.Finished)
		w.new.delete("history/k", marker)
		w.new.want("history/k", "", "data")
	})
}

func TestChangesOfCopiesAreReported(t *testing.T) {
	tier.Integration(t)
	bubble.Test(t, func(t *testing.T) {
		w := newImportWorld(t, 3, 1)
		w.old.makeBucket("plain", unversioned)
		w.old.makeBucket("locked", locked)
		w.start()
		w.settle()
		for _, path := range []string{"plain/deleted", "plain/tagged", "plain/same", "locked/held", "locked/hidden"} {
			w.new.put(path, []byte("data"))
		}
		older := w.new.put("locked/older", []byte("one"))
		w.settle()
		w.new.put("locked/older", []byte("two"))
		w.new.tag("locked/older", older, "never sent")
		w.new.tag("plain/same", "", "here")
		w.new.tag("plain/tagged", "", "here")
		w.settle()
		w.compare()
		w.old.delete("plain/deleted", "")
		w.old.delete("locked/hidden", "")
		w.old.tag("plain/tagged", "", "there")
		w.old.hold("locked/held", "ON")
		w.finish(importer.FinishOptions{RemoveDeleted: true, MergeLate: true}, importer.Blocked,
			"differs plain/deleted", "differs plain/tagged", "differs locked/held", "differs locked/hidden")
		for _, path := range []string{"plain/deleted", "locked/hidden"} {
			w.new.want(path, "", "data")
			w.new.delete(path, "")
		}
		w.new.tag("plain/tagged", "", "there")
		w.new.hold("locked/held", "ON")
		w.finish(importer.FinishOptions{}, importer.Finished)
	})
}

func TestObjectsFromBeforeTheImportAreReplacedOnlyOnRequest(t *testing.T) {
	tier.Integration(t)
	bubble.Test(t, func(t *testing.T) {
		w := newImportWorld(t, 4, 1)
		buckets := []string{"plain", "suspended"}
		for i, p := range []*importSite{w.new, w.old} {
			for _, bucket := range buckets {
				p.makeBucket(bucket, unversioned)
				p.put(bucket+"/k", []byte([]string{"own", "newer"}[i]))
			}
			p.versioning("suspended", "Suspended")
			time.Sleep(time.Minute)
		}
		w.start()
		w.finish(importer.FinishOptions{MergeLate: true}, importer.Blocked, "differs plain/k", "differs suspended/k")
		for _, bucket := range buckets {
			w.new.want(bucket+"/k", "", "own")
		}
		w.finish(importer.FinishOptions{AllowLoss: true}, importer.Finished)
		for _, bucket := range buckets {
			w.new.want(bucket+"/k", "", "newer")
		}
	})
}
