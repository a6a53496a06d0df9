//go:build integration

package integration

import (
	"fmt"
	"net/http"
	"strings"
	"testing"
	"time"

	"cairn/server/migration/importer"
	"cairn/test/testkit"
	"cairn/test/testkit/bubble"
	"cairn/test/testkit/provider"
	"cairn/test/testkit/tier"
)

// TestLossDuringTheLastPassIsReported removes versions from the old store before they are copied. Only those that
// clients have deleted before the switch, or have changed in cairn, go without a problem.
func TestLossDuringTheLastPassIsReported(t *testing.T) {
	tier.Integration(t)
	bubble.Test(t, func(t *testing.T) {
		w := newImportWorld(t, 70, 1)
		w.old.makeBucket("plain", unversioned)
		w.old.makeBucket("history", versioned)
		for _, key := range []string{"early", "lost", "read", "deleted", "replaced"} {
			w.old.put("plain/"+key, []byte("old"))
		}
		id := w.old.put("history/lost", []byte("old"))
		w.old.holding(isRead)
		w.start(func(o *importer.Options) { o.NoWriteBack = true })
		w.until("listed", indexed)
		w.old.delete("plain/early", "")
		release := w.old.holding(func(r *http.Request) bool { return isRead(r) || r.URL.Query().Has("versioning") })
		testkit.Must(t, w.new.core().Imports.Switched(t.Context()))
		w.new.delete("plain/deleted", "")
		w.new.put("plain/replaced", []byte("new"))
		for _, key := range []string{"lost", "read", "deleted", "replaced"} {
			w.old.delete("plain/"+key, "")
		}
		w.old.delete("history/lost", id)
		w.new.list("plain", true, "", 100)
		_, _, _ = w.new.once("HEAD", "plain/read", "", nil) // only its effect on the row matters
		release()
		lost := []string{"unreadable plain/lost", "unreadable plain/read", "unreadable history/lost"}
		w.finish(importer.FinishOptions{}, importer.Blocked, lost...)
		w.finish(importer.FinishOptions{AcceptProblems: true}, importer.Finished, lost...)
	})
}

// TestDeniedLocksBlockTheImport uses credentials from which the old store hides a property, as MinIO and AWS do.
func TestDeniedLocksBlockTheImport(t *testing.T) {
	tier.Integration(t)
	for _, property := range []string{"retention", "legal-hold", "tagging"} {
		t.Run(property, func(t *testing.T) {
			bubble.Test(t, func(t *testing.T) {
				w := newImportWorld(t, 71, 1)
				w.old.makeBucket("locked", locked)
				w.old.put("locked/k", []byte("data"))
				deny := func(rw http.ResponseWriter, r *http.Request, next http.Handler) {
					if r.URL.Query().Has(property) {
						http.Error(rw, "<Error><Code>AccessDenied</Code></Error>", http.StatusForbidden)
						return
					}
					asMinIO(rw, r, next)
				}
				w.old.intercept(deny)
				if property == "retention" || property == "legal-hold" {
					if err := w.new.core().Imports.Start(t.Context(), options()); err == nil || !strings.Contains(err.Error(), "legal holds") {
						t.Fatalf("start: %v", err)
					}
					w.old.intercept(asMinIO)
				}
				w.start()
				w.old.intercept(deny)
				w.finish(importer.FinishOptions{}, importer.Blocked, "unreadable locked/k")
			})
		})
	}
}

// TestRepeatedStartRefusesAnotherStore puts another MinIO with the same buckets and credentials at the address.
func TestRepeatedStartRefusesAnotherStore(t *testing.T) {
	tier.Integration(t)
	bubble.Test(t, func(t *testing.T) {
		w := newImportWorld(t, 72, 1)
		w.old.makeBucket("plain", unversioned)
		deploy := func(id string) {
			w.old.intercept(func(rw http.ResponseWriter, r *http.Request, next http.Handler) {
				if r.URL.Path == "/minio/admin/v3/info" {
					fmt.Fprintf(rw, `{"deploymentID":%q}`, id)
					return
				}
				asMinIO(rw, r, next)
			})
		}
		deploy("production")
		w.start()
		deploy("staging")
		if err := w.new.core().Imports.Start(t.Context(), options()); err == nil || !strings.Contains(err.Error(), "another store") {
			t.Fatalf("start: %v", err)
		}
		deploy("production")
		w.start()
	})
}

// TestCancelCountsUnsentWrites cancels while the old store accepts no writes.
func TestCancelCountsUnsentWrites(t *testing.T) {
	tier.Integration(t)
	bubble.Test(t, func(t *testing.T) {
		w := newImportWorld(t, 73, 1)
		w.old.makeBucket("plain", unversioned)
		w.start()
		w.switched()
		w.old.holding(func(r *http.Request) bool { return r.Method == http.MethodPut })
		w.new.put("plain/unsent", []byte("new"))
		time.Sleep(time.Second)
		testkit.Must(t, w.new.core().Imports.Cancel(t.Context()))
		if s := w.until("canceled", func(s *importer.Status) bool { return s.Phase == importer.Canceled }); s.Unsent != 1 {
			t.Errorf("%d unsent writes, want 1", s.Unsent)
		}
	})
}

func TestStatusCountsAVersionThatWasLostBeforeItsCopyAsLeft(t *testing.T) {
	tier.Integration(t)
	bubble.Test(t, func(t *testing.T) {
		w := newImportWorld(t, 74, 1)
		w.old.makeBucket("plain", unversioned)
		w.old.put("plain/kept", []byte("data"))
		w.old.put("plain/lost", []byte("data"))
		w.hostAt(provider.AWS()).SetArchived("plain", "lost", true)
		w.rehearse()
		w.switched()
		w.old.delete("plain/lost", "")
		w.finish(importer.FinishOptions{AcceptProblems: true}, importer.Finished, "unreadable plain/lost")
		w.wantCopied(1, 2)
	})
}
