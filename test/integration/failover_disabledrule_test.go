//go:build integration

package integration

import (
	"fmt"
	"testing"
	"time"

	"cairn/server/config"
	"cairn/test/testkit/tier"
)

// switchRule gives the bucket docs one rule that sends everything to the east, or disables it.
func (w *world) switchRule(status string) {
	w.west.root.do("PUT docs?replication", fmt.Sprintf("<ReplicationConfiguration><Role>arn:aws:iam::1:role/r</Role><Rule><ID>r</ID><Priority>1</Priority><Status>%s</Status><Filter/>"+
		"<DeleteMarkerReplication><Status>Enabled</Status></DeleteMarkerReplication><ExistingObjectReplication><Status>Enabled</Status></ExistingObjectReplication>"+
		"<DeleteReplication><Status>Enabled</Status></DeleteReplication><Destination><Bucket>arn:aws:s3:east::docs</Bucket></Destination></Rule></ReplicationConfiguration>", status))
}

func TestQueuedVersionsOfADisabledRuleDoNotExpire(t *testing.T) {
	tier.Integration(t)
	twoSites(t, func(w *world) {
		const lifecycleDay = 10 * time.Second
		w.west.halt()
		w.west.cluster = func(cfg *config.Config) { cfg.LifecycleDay = lifecycleDay }
		w.west.start()
		w.west.root.makeBucket("docs")
		w.east.root.makeBucket("docs")
		w.west.root.do("PUT docs?lifecycle", "<LifecycleConfiguration><Rule><ID>r</ID><Status>Enabled</Status><Filter/>"+
			"<NoncurrentVersionExpiration><NoncurrentDays>1</NoncurrentDays></NoncurrentVersionExpiration></Rule></LifecycleConfiguration>")
		w.switchRule("Enabled")
		w.west.drain()
		w.cut()
		w.west.root.do("PUT docs/k", "first")
		w.west.root.do("PUT docs/k", "second")
		w.switchRule("Disabled")
		w.west.root.do("PUT docs/unqueued", "first")
		w.west.root.do("PUT docs/unqueued", "second")
		time.Sleep(4 * lifecycleDay)
		if queued, unqueued := w.west.root.ids("docs", "k"), w.west.root.ids("docs", "unqueued"); len(queued) != 2 || len(unqueued) != 1 {
			w.Errorf("%d of 2 queued versions are left, and %d of the others", len(queued), len(unqueued))
		}
	})
}

// The destination may be a backup, and the rule may have been disabled to keep these deletes from it.
func TestDeletesOfADisabledRuleAreReportedAndNotSent(t *testing.T) {
	tier.Integration(t)
	twoSites(t, func(w *world) {
		w.west.root.makeBucket("docs")
		w.east.root.makeBucket("docs")
		w.switchRule("Enabled")
		w.west.root.do("PUT docs/k", "data")
		w.west.drain()
		w.switchRule("Disabled")
		w.west.root.erase("docs", "k")
		w.switchRule("Enabled")
		w.west.drain()
		w.west.advisesNoDelete("replication verify docs", "not-deleted")
		w.west.do("replication resync docs --deletes")
		w.west.drain()
		w.west.do("replication verify docs", "are equal")
	})
}
