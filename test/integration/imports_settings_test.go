//go:build integration

package integration

import (
	"fmt"
	"net/http"
	"slices"
	"strings"
	"testing"

	"cairn/server/migration/importer"
	"cairn/test/testkit/bubble"
	"cairn/test/testkit/tier"
)

func publicPolicyOf(bucket string) []byte {
	return []byte(`{"Version":"2012-10-17","Statement":[{"Effect":"Allow","Principal":"*","Action":"s3:GetObject","Resource":"arn:aws:s3:::` + bucket + `/*"}]}`)
}

// TestRevokedSettingBlocksFinish: a bucket that was closed in the old store does not stay public unnoticed, even if
// the start is repeated. A change in cairn alone is no problem.
func TestRevokedSettingBlocksFinish(t *testing.T) {
	tier.Integration(t)
	bubble.Test(t, func(t *testing.T) {
		w := newImportWorld(t, 47, 1)
		for _, bucket := range []string{"closed-there", "closed-here"} {
			w.old.makeBucket(bucket, unversioned)
			w.old.do("PUT", bucket, "policy=", publicPolicyOf(bucket))
			w.old.put(bucket+"/k", []byte("data"))
		}
		w.start()
		w.copied()
		w.old.do("DELETE", "closed-there", "policy=", nil)
		w.new.do("DELETE", "closed-here", "policy=", nil)
		w.start()
		report := w.finish(importer.FinishOptions{}, importer.Blocked, "setting closed-there/")
		if !slices.ContainsFunc(report.Notes.Others, func(n importer.Note) bool {
			return n.Kind == "bucket policy" && n.Name == "closed-there" && strings.Contains(n.Why, "removed")
		}) || report.Notes.Imported["bucket policy"] != 0 {
			t.Errorf("notes %+v", report.Notes)
		}
		w.new.do("DELETE", "closed-there", "policy=", nil)
		w.finish(importer.FinishOptions{}, importer.Finished)
	})
}

// TestReportNamesEveryDifference: the report has the notes for which the status has no room.
func TestReportNamesEveryDifference(t *testing.T) {
	tier.Integration(t)
	bubble.Test(t, func(t *testing.T) {
		const buckets = 30
		denied := []string{"encryption", "tagging", "policy", "acl", "cors", "website", "notification", "logging"}
		w := newImportWorld(t, 48, 1)
		for i := range buckets {
			w.old.makeBucket(fmt.Sprint("bucket", i), unversioned)
		}
		w.old.intercept(func(rw http.ResponseWriter, r *http.Request, next http.Handler) {
			if slices.ContainsFunc(denied, r.URL.Query().Has) {
				rw.WriteHeader(http.StatusForbidden)
				return
			}
			next.ServeHTTP(rw, r)
		})
		w.start()
		status := w.status()
		report := w.finish(importer.FinishOptions{}, importer.Finished)
		if n := len(status.Notes.Others) + status.Notes.Omitted; status.Notes.Omitted == 0 || len(report.Notes.Others) != n || report.Notes.Omitted != 0 {
			t.Errorf("the status has %d of %d notes, and the report %d", len(status.Notes.Others), n, len(report.Notes.Others))
		}
	})
}
