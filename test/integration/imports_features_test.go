//go:build integration

package integration

import (
	"bytes"
	"fmt"
	"net/http"
	"slices"
	"strings"
	"testing"
	"time"

	"cairn/proto/metapb"
	"cairn/server/migration/importer"
	"cairn/server/replication/site"
	"cairn/server/status"
	"cairn/test/testkit"
	"cairn/test/testkit/bubble"
	"cairn/test/testkit/tier"
	"cairn/test/testkit/wait"
)

const expireAfterADay = `<LifecycleConfiguration><Rule><ID>r</ID><Status>Enabled</Status><Filter></Filter><Expiration><Days>1</Days></Expiration></Rule></LifecycleConfiguration>`

func (c client) expires(bucket string) bool {
	_, doc, _ := c.try("GET", bucket, "lifecycle=", nil)
	return bytes.Contains(doc, []byte("<Expiration>"))
}

// TestLifecycleRulesOnlyWhereMeant checks that the old store's rules apply neither to objects that cairn had before,
// nor after a client has deleted them in cairn.
func TestLifecycleRulesOnlyWhereMeant(t *testing.T) {
	tier.Integration(t)
	bubble.Test(t, func(t *testing.T) {
		w := newImportWorld(t, 45, 1)
		for _, b := range []string{"imported", "used", "removed"} {
			w.old.makeBucket(b, unversioned)
			w.old.put(b+"/k", []byte("data"))
			w.old.do("PUT", b, "lifecycle=", []byte(expireAfterADay))
		}
		w.new.makeBucket("used", unversioned)
		w.new.put("used/own", []byte("keep"))
		w.start()
		w.copied()
		w.start()
		if notes := fmt.Sprint(w.status().Notes.Others); strings.Contains(notes, " imported ") || !strings.Contains(notes, "lifecycle used skipped") {
			t.Error("after a repeated start:", notes)
		}
		w.new.do("DELETE", "removed", "lifecycle=", nil)
		notes := fmt.Sprint(w.finish(importer.FinishOptions{}, importer.Finished).Notes.Others)
		for b, want := range map[string]bool{"imported": true, "used": false, "removed": false} {
			if w.new.expires(b) != want || strings.Contains(notes, "lifecycle "+b+" skipped") == want {
				t.Errorf("%s: rules %v, notes %s", b, w.new.expires(b), notes)
			}
		}
	})
}

// TestRepeatedStartKeepsOptions repeats the command as the manual and the error messages spell it.
func TestRepeatedStartKeepsOptions(t *testing.T) {
	tier.Integration(t)
	bubble.Test(t, func(t *testing.T) {
		w := newImportWorld(t, 51, 1)
		for _, b := range []string{"plain", "second", "third"} {
			w.old.makeBucket(b, unversioned)
		}
		w.old.put("plain/k", []byte("production"))
		w.start(func(o *importer.Options) {
			o.NoWriteBack, o.NoUsers, o.Buckets, o.Site.BytesPerSecond = true, true, []string{"plain"}, 1<<20
		})
		w.start(func(o *importer.Options) { o.Site.Plaintext = false })
		w.new.put("plain/k", []byte("trial"))
		time.Sleep(time.Minute)
		w.old.want("plain/k", "", "production")
		want := func(buckets int, writeBack bool, limit int64) {
			t.Helper()
			at, err := w.new.core().Sites.Get(t.Context(), importer.SiteName)
			if s := w.status(); err != nil || len(s.Buckets) != buckets || s.WriteBack != writeBack || at.BytesPerSecond != limit {
				t.Errorf("status %+v, limit %d: %v", s, at.BytesPerSecond, err)
			}
		}
		want(1, false, 1<<20)
		w.switched()
		w.start(func(o *importer.Options) { o.Buckets = []string{"second"} })
		want(2, false, 1<<20)
		w.old.put("second/k", []byte("its client has not switched"))
		w.new.want("second/k", "", "its client has not switched")
		w.start(func(o *importer.Options) { o.ResetOptions = true })
		want(3, true, 0)
	})
}

// TestVerifyKnowsUncopiedVersions checks that verify does not call a store complete while it needs the old one.
func TestVerifyKnowsUncopiedVersions(t *testing.T) {
	tier.Integration(t)
	bubble.Test(t, func(t *testing.T) {
		w := newImportWorld(t, 59, 1)
		w.old.makeBucket("plain", unversioned)
		w.old.put("plain/k", []byte("data"))
		w.old.intercept(denyingReads)
		w.start()
		w.until("indexed", indexed)
		verify := func() status.Report {
			report, err := w.new.core().Checker.Verify(t.Context(), false, nil)
			testkit.Must(t, err)
			return report
		}
		if r := verify(); !r.Importing || r.Found != 0 || !strings.Contains(fmt.Sprint(r.Notes), "only that store has the data") {
			t.Errorf("while the old store runs: %+v", r)
		}
		w.old.intercept(noBackend)
		if r := verify(); r.Found != 1 || r.Problems[0].Kind != importer.KindNotImported {
			t.Errorf("while it is off: %+v", r)
		}
		w.old.intercept(nil)
		w.copied()
		if r := verify(); r.Importing || r.Found != 0 {
			t.Errorf("after the copy: %+v", r)
		}
	})
}

// An SDK does not take the checksum of an object's parts for one of its data.
func TestUncopiedCompositeChecksumIsNotTakenForAFullOne(t *testing.T) {
	tier.Integration(t)
	bubble.Test(t, func(t *testing.T) {
		w := newImportWorld(t, 60, 1)
		w.old.makeBucket("plain", unversioned)
		w.old.putParts("plain/k", nil, testkit.Content(1, 5<<20), testkit.Content(2, 10))
		const checksum = "AAAAAA==-2"
		composite := rewriting(func(_ *http.Request, h http.Header, body []byte) []byte {
			h.Set("X-Amz-Checksum-Crc32", checksum)
			return body
		})
		w.old.intercept(func(rw http.ResponseWriter, r *http.Request, next http.Handler) {
			if isRead(r) && r.URL.Query().Has("partNumber") { // of the copy
				<-r.Context().Done()
				return
			}
			composite(rw, r, next)
		})
		w.start()
		h, _ := w.new.do("GET", "plain/k", "", nil, "X-Amz-Checksum-Mode", "ENABLED")
		if h.Get("X-Amz-Checksum-Crc32") != checksum || h.Get("X-Amz-Mp-Parts-Count") != "" {
			t.Errorf("got the headers %v, want the checksum %s and no part count", h, checksum)
		}
	})
}

// TestChangesReachSecondSite checks that tags and locks that are imported after the copy are replicated, more than
// once.
func TestChangesReachSecondSite(t *testing.T) {
	tier.Integration(t)
	bubble.Test(t, func(t *testing.T) {
		w := newImportWorld(t, 61, 1)
		east := newImportSite(t, "east", w.network, 63, 1, 0)
		w.old.makeBucket("locked", locked)
		east.makeBucket("locked", locked)
		w.old.put("locked/k", []byte("data"))
		w.old.put("locked/undeleted", []byte("data"))
		marker := w.old.delete("locked/undeleted", "")
		w.start()
		testkit.Must(t, w.new.core().Sites.Put(t.Context(), site.Site{
			Name: "east", Kind: site.Cairn, Endpoint: "http://east:9000", Plaintext: true, Region: site.DefaultRegion, AccessKey: "west", SecretKey: "secret",
		}, false))
		testkit.Must(t, w.new.core().Objects.PutBucketReplication(t.Context(), root(), "locked", &metapb.ReplicationConfig{Rules: []*metapb.ReplicationRule{
			{Id: "all", Site: "east", Bucket: "locked", DeleteMarkers: new(true), VersionDeletes: new(true), Existing: new(true)},
		}}))
		arrived := func() {
			t.Helper()
			wait.Met(5*time.Minute, func() bool { return slices.Equal(east.view("locked"), w.old.view("locked")) })
			same(t, "the second site", east.view("locked"), w.old.view("locked"))
		}
		arrived()
		w.old.tag("locked/k", "", "first")
		w.new.want("locked/k", "", "data")
		arrived()
		w.old.tag("locked/k", "", "second")
		w.old.do("PUT", "locked/k", "legal-hold=", []byte("<LegalHold><Status>ON</Status></LegalHold>"))
		w.old.delete("locked/undeleted", marker)
		want := w.old.view("locked")
		w.finish(importer.FinishOptions{}, importer.Finished)
		arrived()
		same(t, "the old store", w.old.view("locked"), want)
	})
}

// The name of MinIO's remote tier does not archive its objects.
func TestTierNamedGlacierArchivesNothing(t *testing.T) {
	tier.Integration(t)
	bubble.Test(t, func(t *testing.T) {
		w := newImportWorld(t, 64, 1)
		w.old.makeBucket("plain", unversioned)
		w.old.put("plain/k", []byte("data"))
		w.old.intercept(rewriting(func(_ *http.Request, h http.Header, body []byte) []byte {
			h.Set("Server", "MinIO")
			return bytes.ReplaceAll(body, []byte(">STANDARD<"), []byte(">GLACIER<"))
		}))
		w.start(func(o *importer.Options) { o.NoUsers = true })
		w.finish(importer.FinishOptions{}, importer.Finished)
		w.new.want("plain/k", "", "data")
	})
}

// TestPlanReadsAnObject checks that the plan notices a store that lists objects and does not return them.
func TestPlanReadsAnObject(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		w := newImportWorld(t, 65, 1)
		w.old.makeBucket("plain", unversioned)
		w.old.put("plain/k", []byte("data"))
		w.old.intercept(func(rw http.ResponseWriter, r *http.Request, next http.Handler) {
			if r.URL.Path == "/plain/k" {
				rw.WriteHeader(http.StatusForbidden)
				return
			}
			next.ServeHTTP(rw, r)
		})
		plan, err := w.new.core().Imports.Plan(t.Context(), options(), nil)
		testkit.Must(t, err)
		wantProblems(t, plan.Problems, "unreadable plain/k")
	})
}
