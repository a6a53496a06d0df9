//go:build integration

package integration

import (
	"fmt"
	"net/http"
	"strings"
	"testing"

	"cairn/server/migration/importer"
	"cairn/test/testkit"
	"cairn/test/testkit/bubble"
	"cairn/test/testkit/tier"
)

func TestBucketsThatAreLeftOutAreNamed(t *testing.T) {
	tier.Integration(t)
	bubble.Test(t, func(t *testing.T) {
		w := newImportWorld(t, 116, 1)
		w.old.makeBucket("wanted", unversioned)
		w.old.makeBucket("forgotten", unversioned)
		plan := func(buckets ...string) string {
			o := options()
			o.Buckets = buckets
			p, err := w.new.core().Imports.Plan(t.Context(), o, nil)
			testkit.Must(t, err)
			return p.LeftOut
		}
		w.old.intercept(func(rw http.ResponseWriter, r *http.Request, next http.Handler) {
			asMinIO(rw, r, http.HandlerFunc(func(rw http.ResponseWriter, r *http.Request) { withoutID(rw, r, next) }))
		})
		if got := plan(); !strings.Contains(got, "cannot list") {
			t.Errorf("with limited credentials, the plan says %q, want a warning", got)
		}
		w.old.intercept(func(rw http.ResponseWriter, r *http.Request, next http.Handler) {
			if r.URL.Path == "/minio/admin/v3/info" {
				fmt.Fprint(rw, `{"deploymentID":"production"}`)
				return
			}
			asMinIO(rw, r, next)
		})
		if got := plan(); got != "" {
			t.Errorf("the plan for all buckets says %q, want nothing", got)
		}
		planned := plan("wanted")
		w.start(func(o *importer.Options) { o.Buckets = []string{"wanted"} })
		if r := w.finish(importer.FinishOptions{}, importer.Finished); r.LeftOut != planned || !strings.HasSuffix(planned, ": forgotten.") {
			t.Errorf("the plan says %q and the report %q, want both to name forgotten", planned, r.LeftOut)
		}
	})
}
