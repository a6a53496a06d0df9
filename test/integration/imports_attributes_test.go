//go:build integration

package integration

import (
	"crypto/md5"
	"fmt"
	"net/http"
	"strings"
	"testing"
	"time"

	"cairn/proto/metapb"
	"cairn/server/migration/importer"
	"cairn/server/replication/site"
	"cairn/test/testkit"
	"cairn/test/testkit/bubble"
	"cairn/test/testkit/tier"
	"cairn/test/testkit/wait"
)

// TestUnusualAttributesReachSecondSite imports what cairn's own uploads do not produce, and a legal hold of OFF. The
// Versity gateway has no ETag for a file that did not come through S3.
func TestUnusualAttributesReachSecondSite(t *testing.T) {
	tier.Integration(t)
	bubble.Test(t, func(t *testing.T) {
		const hold = "X-Amz-Object-Lock-Legal-Hold"
		w := newImportWorld(t, 65, 1)
		east := newImportSite(t, "east", w.network, 66, 1, 0)
		w.old.makeBucket("locked", locked)
		east.makeBucket("locked", locked)
		etags := map[string]string{"locked/empty": "", "locked/opaque": "0x8DC_Z"}
		pairs := []string{">STANDARD<", ">REDUCED_REDUNDANCY<"}
		for path, etag := range etags {
			w.old.put(path, []byte(path), hold, "OFF")
			pairs = append(pairs, fmt.Sprintf("%x", md5.Sum([]byte(path))), etag)
		}
		unusual := strings.NewReplacer(pairs...)
		w.old.intercept(rewriting(func(_ *http.Request, h http.Header, body []byte) []byte {
			for _, values := range h {
				values[0] = unusual.Replace(values[0])
			}
			h.Set("X-Amz-Storage-Class", "REDUCED_REDUNDANCY")
			return []byte(unusual.Replace(string(body)))
		}))
		w.start()
		w.finish(importer.FinishOptions{}, importer.Finished)
		testkit.Must(t, w.new.core().Sites.Put(t.Context(), site.Site{
			Name: "east", Kind: site.Cairn, Endpoint: "http://east:9000", Plaintext: true, Region: site.DefaultRegion, AccessKey: "west", SecretKey: "secret",
		}, false))
		testkit.Must(t, w.new.core().Objects.PutBucketReplication(t.Context(), root(), "locked", &metapb.ReplicationConfig{Rules: []*metapb.ReplicationRule{
			{Id: "all", Site: "east", Bucket: "locked", Existing: new(true)},
		}}))
		wait.Until(t, time.Minute, "all replicas", func() bool { return len(east.list("locked", true, "", 10)) == len(etags) })
		for path, etag := range etags {
			for _, at := range []*importSite{w.new, east} {
				// Like an upload with REDUCED_REDUNDANCY, it has the class STANDARD, which no header names.
				if h, data := at.do("GET", path, "", nil); string(data) != path || strings.Trim(h.Get("ETag"), `"`) != etag || h.Get("X-Amz-Storage-Class") != "" || h.Get(hold) != "OFF" {
					t.Errorf("%s: got %q with %v, want the ETag %q, STANDARD and the legal hold OFF", path, data, h, etag)
				}
			}
		}
	})
}
