//go:build integration

package integration

import (
	"testing"
	"time"

	"cairn/test/testkit/tier"
)

// plainEast makes the east a site of kind s3, whose bucket docs has no versioning.
func (w *world) plainEast() {
	w.west.root.makeBucket("docs")
	w.east.root.do("PUT docs", "")
	w.west.do("site remove east --yes")
	w.west.register(w.east, w.east.root, "--kind s3 --bucket docs")
}

func TestSenderDestroysNoForeignObjectWithoutConsent(t *testing.T) {
	tier.Integration(t)
	twoSites(t, func(w *world) {
		w.plainEast()
		for _, key := range []string{"over", "gone", "spared"} {
			w.east.root.do("PUT docs/"+key, "theirs")
		}
		w.west.root.do("PUT docs/over", "mine")
		w.west.root.do("DELETE docs/gone", "")
		w.switchRule("Enabled")
		for _, body := range []string{"first", "second"} {
			w.west.root.do("PUT docs/own", body)
			w.east.root.gets("GET docs/own", body)
		}
		w.west.shows("replication status", "1 FAILED", "would permanently lose")
		w.west.fails("replication resync docs", "nothing was changed", `"gone" "over"`)
		w.east.wantsCurrent("docs/over", "theirs")
		w.east.wantsCurrent("docs/gone", "theirs")

		w.west.do("replication resync docs --allow-loss")
		w.west.drain()
		w.east.wantsCurrent("docs/over", "mine")
		w.east.wantsCurrent("docs/gone", "theirs")

		// The consent covers neither later objects, nor older ones after its walk.
		time.Sleep(2 * time.Second)
		w.east.root.do("PUT docs/over", "theirs")
		w.west.root.do("PUT docs/over", "again")
		time.Sleep(5 * time.Minute)
		w.west.root.do("PUT docs/spared", "mine")
		w.west.shows("replication status", "2 FAILED")
		w.east.root.do("PUT docs?versioning", versioningEnabled)
		w.west.drain()
	})
}

func TestAnotherStoreAtTheSameAddressGetsNothing(t *testing.T) {
	tier.Integration(t)
	twoSites(t, func(w *world) {
		w.backedUp("--deletes", "k")
		w.east.startEmpty()
		w.east.root.makeBucket("docs")
		for _, command := range []string{"replication status --wait --timeout 5s", "replication resync docs", "replication verify docs", "site test east"} {
			w.west.fails(command, "leads to another store")
		}
		w.west.root.do("PUT docs/k", "new")
		time.Sleep(time.Minute)
		w.east.wantsVersions("k", 0)
		w.west.register(w.east, w.east.root)
		w.west.drain()
		w.east.wantsVersions("k", 2)
	})
}

func TestQueuedDeleteWaitsWhenAnS3SiteGetsAnotherEndpoint(t *testing.T) {
	tier.Integration(t)
	twoSites(t, func(w *world) {
		w.plainEast()
		north := w.third("north")
		north.root.do("PUT docs", "")
		w.west.register(north, north.root, "--kind s3 --bucket docs")
		w.west.do("replication add docs north")
		w.west.do("replication add docs east --deletes")
		w.west.root.do("PUT docs/k", "last copy")
		w.west.drain()
		w.east.halt()
		w.west.root.erase("docs", "k")
		w.west.do("site add east --kind s3 --replace --yes " + north.keyFlags())
		w.west.shows("confirm --plan", `"docs/k"`)
		north.wantsCurrent("docs/k", "last copy")
		w.west.do("confirm --yes")
		north.root.gets("GET docs/k", "NoSuchKey")
	})
}

func TestStatusCountsVersionsWithKMSUntilTheRuleHasAKey(t *testing.T) {
	tier.Integration(t)
	twoSites(t, func(w *world) {
		for _, s := range []*failoverSite{w.west, w.east} {
			s.root.makeBucket("docs")
			s.createKey(s.name)
		}
		w.west.root.putWithKey("docs/old", "data", "alias/west")
		w.west.do("replication add docs east")
		w.west.fails("replication status --wait", "left out: up to 1.")
		w.west.root.putWithKey("docs/new", "data", "alias/west")
		w.west.do("replication status", "WITHOUT SSE-KMS", "left out: up to 2.")
		w.west.fails("replication status --wait", "cairn replication add docs east/docs --kms-key KEY")
		w.west.condition("replication-failed", true)
		w.west.fails("replication add docs east --kms-key alias/missing", "KMS")
		w.west.do("replication add docs east/docs --kms-key alias/east")
		w.west.do("replication add docs east") // keeps the key
		w.west.do("replication status --wait", "up to date")
		w.west.do("replication verify docs", "are equal: 2 versions")
		w.west.condition("replication-failed", false)
	})
}

func TestResyncEndsTheFailureForDeletedVersionsWithKMS(t *testing.T) {
	tier.Integration(t)
	twoSites(t, func(w *world) {
		w.both("docs")
		w.west.root.putWithKey("docs/k", "data", "alias/aws/s3")
		w.west.root.erase("docs", "k")
		w.west.fails("replication status --wait", "cairn replication resync docs")
		w.west.do("replication resync docs")
		w.west.drain()
	})
}

func TestRuleThatExcludesKMSOnPurposeDoesNotFail(t *testing.T) {
	tier.Integration(t)
	twoSites(t, func(w *world) {
		w.west.root.makeBucket("docs")
		w.east.root.makeBucket("docs")
		w.west.createKey("west")
		w.west.root.do("PUT docs?replication", "<ReplicationConfiguration><Role>r</Role>"+
			"<Rule><Status>Enabled</Status><Priority>1</Priority><Filter/>"+
			"<DeleteMarkerReplication><Status>Disabled</Status></DeleteMarkerReplication>"+
			"<SourceSelectionCriteria><SseKmsEncryptedObjects><Status>Disabled</Status></SseKmsEncryptedObjects></SourceSelectionCriteria>"+
			"<Destination><Bucket>arn:aws:s3:east::docs</Bucket></Destination></Rule></ReplicationConfiguration>")
		w.west.root.putWithKey("docs/new", "data", "alias/west")
		w.west.do("replication status --wait", "WITHOUT SSE-KMS")
		w.west.condition("replication-failed", false)
	})
}

func TestOnlyAnUndeleteRepairsABackup(t *testing.T) {
	tier.Integration(t)
	twoSites(t, func(w *world) {
		w.backedUp("", "k")
		w.east.do("bucket history docs --days 7")
		for range 2 {
			w.east.root.erase("docs", "k")
			w.west.do("replication resync docs")
			w.west.drain()
			w.west.fails("replication verify docs", "deleted", "--undelete")
			w.west.do("replication resync docs --undelete", "sent again: 1")
			w.west.do("replication verify docs", "are equal")
			w.east.wantsCurrent("docs/k", "last copy")
		}
		w.east.do("verify")
	})
}

func TestHomeExpiresWhileItsBackupIsDown(t *testing.T) {
	tier.Integration(t)
	twoSites(t, func(w *world) {
		w.shortenDays()
		w.mirrored("docs")
		vault := w.third("vault")
		vault.root.makeBucket("docs")
		w.west.register(vault, vault.root)
		w.west.do("replication add docs vault")
		w.west.root.do("PUT docs/k", "x")
		time.Sleep(30 * time.Second)
		vault.halt()
		w.west.restart()
		w.west.root.do("PUT docs?lifecycle", lifecycleRule("<Expiration><Days>1</Days></Expiration>"))
		time.Sleep(6 * lifecycleDay)
		w.west.root.rejects("GET docs/k", "", "NoSuchKey")
	})
}
