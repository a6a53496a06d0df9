//go:build integration

package integration

import (
	"testing"
	"time"

	"cairn/test/testkit"
	"cairn/test/testkit/tier"
)

func TestOldDeleteOfTheSecondarySparesThePrimarysOnlyCopy(t *testing.T) {
	twoSites(t, func(w *world) {
		w.mirrored("docs")
		w.west.root.do("PUT docs/k", "the only copy")
		w.west.drain()
		w.cut()
		w.west.do("replication mirror --stop --yes")
		w.east.do("replication failover --force --yes")
		w.east.root.erase("docs", "k")
		w.heal()
		time.Sleep(time.Minute)
		w.west.do("replication mirror east --yes")
		w.west.drain()
		time.Sleep(30 * time.Second)
		w.west.restore(w.west.backUp())
		time.Sleep(time.Minute)
		w.west.wantsCurrent("docs/k", "the only copy")
	})
}

func TestRestoredBackupGetsOnlyTheDeletesThatItGotBefore(t *testing.T) {
	tier.Integration(t)
	twoSites(t, func(w *world) {
		w.west.root.makeBucket("docs")
		w.east.root.makeBucket("docs")
		w.east.root.makeBucket("copy")
		w.west.do("replication add docs east")
		w.west.do("replication add docs east/copy --deletes")
		w.west.root.do("PUT docs/k", "the last copy")
		w.west.root.do("PUT docs/later", "")
		w.west.drain()
		w.west.root.erase("docs", "k")
		w.west.do("replication deletes docs on")
		dir := w.east.backUp()
		w.west.root.erase("docs", "later")
		w.west.drain()
		w.east.restore(dir)
		time.Sleep(time.Minute)
		w.east.wantsCurrent("docs/k", "the last copy")
		w.east.wantsVersions("later", 0)
	})
}

func TestResyncSendsOldDeletesOnlyOnRequest(t *testing.T) {
	twoSites(t, func(w *world) {
		w.mirrored("docs")
		w.west.root.do("PUT docs/k", "the only copy")
		w.west.drain()
		w.west.do("replication mirror --stop --yes")
		time.Sleep(5 * time.Second)
		w.east.root.erase("docs", "k")
		w.west.do("replication mirror east --yes")
		w.west.drain()
		w.east.do("replication resync docs")
		w.east.drain()
		w.west.wantsCurrent("docs/k", "the only copy")

		const advice = "replication resync docs --site west --deletes"
		w.east.advisesNoDelete("replication verify docs", "last copy", advice)
		w.east.do(advice)
		w.east.drain()
		w.west.wantsVersions("k", 0)
	})
}

func TestQueuedUpdateDoesNotBecomeADelete(t *testing.T) {
	tier.Integration(t)
	twoSites(t, func(w *world) {
		w.west.root.makeBucket("docs")
		w.east.root.makeBucket("docs")
		w.switchRule("Enabled")
		w.west.root.do("PUT docs/k", "the last copy")
		w.west.drain()
		w.cut()
		w.west.root.do("PUT docs/k?tagging", oneTag)
		w.switchRule("Disabled")
		w.west.root.erase("docs", "k")
		w.heal()
		w.switchRule("Enabled")
		w.west.drain()
		w.east.wantsCurrent("docs/k", "the last copy")
	})
}

func TestAdviceForADeleteThatAHoldStopsCanBeFollowed(t *testing.T) {
	tier.Integration(t)
	twoSites(t, func(w *world) {
		w.mirrored("docs")
		w.west.root.do("PUT docs?object-lock", lockable)
		w.west.root.do("PUT docs/k", "held")
		w.west.drain()
		w.cut()
		w.west.root.do("PUT docs/k?legal-hold", "<LegalHold><Status>ON</Status></LegalHold>")
		w.east.do("replication failover --force --yes")
		w.east.root.erase("docs", "k")
		w.heal()
		time.Sleep(30 * time.Second)

		const advice = "replication failover docs --to west --allow-differences"
		w.east.shows("replication status", "A lock at site west keeps a version that was deleted here", advice)
		w.west.wantsCurrent("docs/k", "held")
		w.east.do(advice + " --yes")
		w.west.root.do("PUT docs/k?legal-hold", "<LegalHold><Status>OFF</Status></LegalHold>")
		w.east.drain()
		w.west.wantsVersions("k", 0)
		w.west.do("replication failover docs --to east --yes")
	})
}

func TestSiteThatLeadsToAnotherStoreGetsNoOldDeletes(t *testing.T) {
	tier.Integration(t)
	twoSites(t, func(w *world) {
		vault := w.third("vault")
		for _, s := range []*failoverSite{w.west, w.east, vault} {
			s.root.makeBucket("docs")
		}
		w.west.do("replication add docs east --deletes")
		for _, key := range []string{"k", "queued", "later"} {
			w.west.root.do("PUT docs/"+key, "the last copy")
		}
		w.west.drain()
		w.east.register(vault, vault.root)
		w.east.do("replication add docs vault")
		w.east.drain()
		w.west.root.erase("docs", "k")
		w.west.drain()
		w.east.drain()
		w.east.halt()
		testkit.Must(w.T, says(vault.root.reads("docs/k"), "the last copy"))
		w.west.root.erase("docs", "queued")
		w.west.do("site add east --replace --yes " + vault.keyFlags())
		time.Sleep(20 * time.Second)
		w.west.drain()
		w.west.root.erase("docs", "later")
		w.west.drain()
		vault.wantsCurrent("docs/k", "the last copy")
		vault.wantsCurrent("docs/queued", "the last copy")
		vault.wantsVersions("later", 0)

		w.west.do("replication resync docs --deletes")
		w.west.drain()
		vault.wantsVersions("k", 0)
	})
}

func TestQueuedDeleteCanBeStoppedDuringAnOutage(t *testing.T) {
	tier.Integration(t)
	twoSites(t, func(w *world) {
		w.west.root.makeBucket("docs")
		w.east.root.makeBucket("docs")
		w.west.do("replication add docs east --deletes")
		w.west.root.do("PUT docs/k", "last copy")
		w.west.drain()
		w.east.halt()
		w.west.root.erase("docs", "k")
		w.west.do("replication deletes docs off")
		w.east.start()
		w.west.drain()
		w.east.wantsCurrent("docs/k", "last copy")
	})
}
