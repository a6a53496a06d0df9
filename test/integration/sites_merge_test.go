//go:build integration

package integration

import (
	"fmt"
	"testing"
	"time"

	"cairn/proto/metapb"
	"cairn/storage/topology"
	"cairn/test/testkit"
	"cairn/test/testkit/harness"
)

// A destination that has lost its bucket gets everything again, also after the source's ranges were split and merged.
func TestDestinationStartsAgainAfterAMerge(t *testing.T) {
	for name, merge := range map[string]bool{"split": false, "split and merged": true} {
		t.Run(name, func(t *testing.T) {
			small(t, func(t *testing.T, w *sitesWorld) {
				w.east.replicate(everything(w.west))
				w.east.put("first", nil)
				w.east.drain()
				if !w.east.split("m") {
					t.Fatal("no split")
				}
				for i := range 20 {
					w.east.put(fmt.Sprint("a", i), testkit.Content(1, 100))
					w.east.put(fmt.Sprint("z", i), testkit.Content(2, 100))
				}
				w.east.drain()
				w.equal()
				c := w.east.core()
				for try := 0; merge && len(c.Meta.AllRanges()) > 1; try++ {
					if err := c.Splits.Merge(t.Context(), topology.FirstRange); try == 30 {
						t.Fatal(err)
					}
					time.Sleep(time.Second)
				}

				s := w.west.core().Objects
				for _, v := range w.west.versions() {
					w.west.delete(string(v.Key), v.VersionID)
				}
				w.west.must(s.DeleteBucket(t.Context(), harness.Account, bucket))
				_, err := harness.MakeBucket(t.Context(), w.west.core(), bucket)
				w.west.must(err)
				w.west.must(s.PutBucketVersioning(t.Context(), harness.Account, bucket, true))
				time.Sleep(10 * time.Minute)
				status := w.east.drain()

				there, missing, completed := map[string]bool{}, 0, 0
				for _, v := range w.west.versions() {
					there[string(v.Key)] = true
				}
				for _, v := range w.east.versions() {
					if o, err := w.east.head(string(v.Key), ""); !there[string(v.Key)] {
						if missing++; err == nil && o.Replication == metapb.ReplicationStatus_COMPLETED {
							completed++
						}
					}
				}
				if missing > 0 {
					t.Errorf("%d of 41 objects are missing at the destination, and %d of these are COMPLETED. Status: %+v", missing, completed, status)
					w.east.must(c.Replication.Resync(t.Context(), bucket, "west/"+bucket, false))
					w.east.drain()
					t.Logf("after a resynchronization, the destination has %d", len(w.west.versions()))
				}
			})
		})
	}
}
