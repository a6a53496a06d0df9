//go:build integration

package integration

import (
	"testing"
	"time"

	"cairn/server/status"
	"cairn/storage/topology"
	"cairn/test/testkit"
	"cairn/test/testkit/bubble"
	"cairn/test/testkit/cores"
	"cairn/test/testkit/tier"
)

func TestNodeWithoutACopyOfTheSystemGroupDoesItsWork(t *testing.T) {
	tier.Integration(t)
	bubble.Test(t, func(t *testing.T) {
		c := begin(t, cores.Options{Zones: 3, NodesPerZone: 1, Workers: true, Plaintext: true})
		defer end(t, c)
		n := c.Nodes[2]
		dir := driveDirOf(n)
		testkit.Must(t, n.Stop())
		testkit.Must(t, n.FS().Rename(dir, dir+".gone"))
		testkit.Must(t, n.Start(t.Context()))
		time.Sleep(time.Minute)
		if _, hasCopy := coreAt(n).Groups.LeaderOf(topology.SystemGroup); hasCopy {
			t.Fatal("want a node without a copy of the system group")
		}
		since := time.Now()
		time.Sleep(3 * time.Minute)
		for _, w := range coreAt(n).Workers(t.Context()) {
			if w.Node == string(n.Name) && w.LastErrorAt != nil && w.LastErrorAt.After(since) {
				t.Errorf("the worker %s fails with %s, want it to ask the leader", w.Name, w.LastError)
			}
		}
		var buckets []string
		testkit.Must(t, coreAt(n).Reports.EachBucket(t.Context(), func(b *status.BucketUsage) error {
			buckets = append(buckets, b.Bucket)
			return nil
		}))
		if len(buckets) != 1 || buckets[0] != cores.Bucket {
			t.Errorf("the usage has the buckets %q, want %s", buckets, cores.Bucket)
		}
	})
}
