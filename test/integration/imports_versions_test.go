//go:build integration

package integration

import (
	"cmp"
	"fmt"
	"net/http"
	"os"
	"strconv"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"cairn/server/migration/importer"
	"cairn/test/testkit/bubble"
	"cairn/test/testkit/tier"
)

// TestVersionsOfOneKeyNeedFewRequests imports a key with CAIRN_VERSIONS (default 5,000) delete markers, 300 of each
// date. The requests to the old store must grow with the pages, not with the versions.
func TestVersionsOfOneKeyNeedFewRequests(t *testing.T) {
	tier.Integration(t)
	n, _ := strconv.Atoi(os.Getenv("CAIRN_VERSIONS"))
	n = cmp.Or(n, 5000)
	bubble.Test(t, func(t *testing.T) {
		w := newImportWorld(t, 19, 1)
		w.old.makeBucket("history", versioned)
		var requests atomic.Int64
		w.old.intercept(func(rw http.ResponseWriter, r *http.Request, next http.Handler) {
			q := r.URL.Query()
			if requests.Add(1); !q.Has("versions") {
				next.ServeHTTP(rw, r)
				return
			}
			from, _ := strconv.Atoi(strings.TrimPrefix(q.Get("version-id-marker"), "v-"))
			if from == 0 && q.Has("key-marker") {
				from = n
			}
			size, _ := strconv.Atoi(q.Get("max-keys"))
			to := min(from+size, n)
			fmt.Fprintf(rw, "<ListVersionsResult><IsTruncated>%v</IsTruncated><NextKeyMarker>k</NextKeyMarker><NextVersionIdMarker>v-%d</NextVersionIdMarker>", to < n, to)
			for i := from + 1; i <= to; i++ {
				date := time.Unix(900_000_000-int64(i/300), 0).UTC().Format(time.RFC3339)
				fmt.Fprintf(rw, "<DeleteMarker><Key>k</Key><VersionId>v-%d</VersionId><IsLatest>%v</IsLatest><LastModified>%s</LastModified></DeleteMarker>", i, i == 1, date)
			}
			fmt.Fprint(rw, "</ListVersionsResult>")
		})
		w.start()
		if objects := w.new.list("history", false, "", 10); len(objects) > 0 {
			t.Errorf("got the objects %v, want none that is current", objects)
		}
		if v := w.finish(importer.FinishOptions{}, importer.Finished).Total; v.Markers != int64(n) || requests.Load() > int64(100+4*n/1000) {
			t.Errorf("%d requests, report %+v", requests.Load(), v)
		}
		all := w.new.list("history", true, "", 1000)
		for i, e := range all {
			if e.VersionId != fmt.Sprint("v-", i+1) || e.IsLatest != (i == 0) || len(all) != n {
				t.Fatalf("version %d of %d is %v", i+1, len(all), e)
			}
		}
	})
}
