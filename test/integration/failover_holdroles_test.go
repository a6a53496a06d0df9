//go:build integration

package integration

import (
	"testing"
	"time"

	"cairn/test/testkit/tier"
)

func TestPlannedFailoverWaitsForTheConfirmationOfEitherStore(t *testing.T) {
	tier.Integration(t)
	twoSites(t, func(w *world) {
		w.mirrored("docs")
		key := w.west.addUser("ann", "docs")
		for _, s := range []*failoverSite{w.west, w.east} {
			w.west.drain()
			s.restore(s.backUp())
			time.Sleep(time.Minute)
			w.west.fails("replication failover --to east --yes", "first run 'cairn confirm'")
			s.do("replication failover --force --plan", "its users also wait")
			s.do("confirm --yes")
		}
		w.west.do("replication failover --to east --yes")
		w.east.as(key.AccessKey, key.SecretKey).accepts("PUT docs/k")
	})
}

func TestRestoredPrimaryFillsNoNewSecondaryBeforeTheConfirmation(t *testing.T) {
	tier.Integration(t)
	twoSites(t, func(w *world) {
		w.mirrored("docs")
		w.west.addUser("ann", "docs")
		w.west.drain()
		w.east.halt()
		w.west.restore(w.west.backUp())
		w.west.do("replication failover --force --yes")
		w.east.reinstall(w.west)
		w.west.fails("replication mirror east --yes", "first run 'cairn confirm'")
		w.west.do("confirm --yes")
		w.west.do("replication mirror east --yes")
	})
}
