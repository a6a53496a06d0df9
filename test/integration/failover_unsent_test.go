//go:build integration

package integration

import (
	"strings"
	"testing"

	"cairn/test/testkit/tier"
)

func TestPausedDestinationIsNeitherCompleteNorEqual(t *testing.T) {
	twoSites(t, func(w *world) {
		for _, bucket := range []string{"docs", "other"} {
			w.west.root.makeBucket(bucket)
			w.east.root.makeBucket(bucket)
		}
		w.west.do("replication add other east")
		w.switchRule("Enabled")
		w.west.drain()
		w.switchRule("Disabled")
		w.west.root.do("PUT docs/k", "data")
		const why = "bucket docs does not replicate to east/docs"
		w.west.fails("replication status --wait", why)
		w.west.fails("replication verify", why, "other and east/other are equal")
		w.west.fails("replication verify docs --json", why, `"equal": false`)
		if out := w.west.do("replication status docs --json"); strings.Contains(out, "complete_until") {
			w.Errorf("a paused destination claims to be complete: %s", out)
		}
		w.west.do("replication status other --wait")
		w.west.do("replication verify other")
		w.switchRule("Enabled")
		w.west.drain()
		w.west.do("replication verify", "docs and east/docs are equal: 1 version")
	})
}

func TestStatusSaysWhatTheRulesLeaveOut(t *testing.T) {
	twoSites(t, func(w *world) {
		w.west.root.makeBucket("docs")
		w.east.root.makeBucket("docs")
		w.west.root.do("PUT docs/in/old", "data")
		const to = "<Destination><Bucket>arn:aws:s3:east::docs</Bucket></Destination>"
		w.west.root.do("PUT docs?replication", "<ReplicationConfiguration><Role>arn:aws:iam::1:role/r</Role>"+
			"<Rule><Prefix>in/</Prefix><Status>Enabled</Status>"+to+"</Rule><Rule><Prefix>out/</Prefix><Status>Disabled</Status>"+to+"</Rule></ReplicationConfiguration>")
		w.west.fails("replication status --wait", "no ExistingObjectReplication", "cairn replication resync docs", "Disabled rules: 1")
		w.west.fails("replication verify", "missing", `"in/old"`)
		w.west.do("replication status", "1 older missing")
		w.west.condition("replication-differs", false)
		w.west.do("replication resync docs")
		w.west.drain()
		w.west.do("replication verify", "are equal")
		w.west.shows("status", "up to date (new objects)")
	})
}

// The old primary returns with a bucket that it has never sent, and the new one has created one of the same name.
func TestAdviceKeepsTheOnlyCopyInABucketOfTheSameName(t *testing.T) {
	tier.Integration(t)
	twoSites(t, func(w *world) {
		w.mirrored("docs")
		w.cut()
		w.west.root.makeBucket("both")
		w.west.root.do("PUT both/west", "only in the west")
		w.west.powerCut()
		w.east.do("replication failover --force --yes")
		w.east.root.makeBucket("both")
		w.east.root.do("PUT both/east", "only in the east")
		w.heal()
		w.west.start()
		const advice = "may have the only copy of its objects: merge both by repeating 'cairn replication mirror'"
		w.east.shows("replication status", advice)
		for _, line := range []string{"replication status --wait", "replication verify", "replication failover --to west --yes --timeout 3s"} {
			w.east.advisesNoDelete(line, advice)
		}
		w.east.do("replication mirror west --yes", "Both stores have these buckets: both")
		w.east.root.gets("GET both/west", "only in the west")
		w.west.root.gets("GET both/east", "only in the east")
	})
}
