//go:build integration

package integration

import (
	"fmt"
	"testing"
	"time"

	"cairn/test/testkit"
	"cairn/test/testkit/tier"
)

const nothingWaits = "Nothing waits"

// backedUp replicates the bucket docs with some keys to the east, in one direction.
func (w *world) backedUp(flags string, keys ...string) {
	w.west.root.makeBucket("docs")
	w.east.root.makeBucket("docs")
	w.west.do("replication add docs east " + flags)
	for _, key := range keys {
		w.west.root.do("PUT docs/"+key, "last copy")
	}
	w.west.drain()
}

func TestRestoredRuleSendsNoDeleteWithoutConfirmation(t *testing.T) {
	goingBack(t, func(w *world, save func(*failoverSite) func()) {
		w.backedUp("--deletes", "k")
		goBack := save(w.west)
		w.west.do("replication deletes docs off")
		w.west.root.do("PUT docs/later", "") // so that the east can show a snapshot its loss
		w.west.drain()
		for _, decision := range []struct {
			command string
			left    int
		}{{"replication deletes docs off", 1}, {"confirm --yes", 0}} {
			goBack()
			w.west.root.erase("docs", "k")
			path := fmt.Sprint("docs/new", decision.left)
			w.west.root.do("PUT "+path, "harmless")
			w.east.root.gets("GET "+path, "harmless")
			w.west.restart()
			w.west.fails("replication status --wait --timeout 30s", "HELD", "cairn confirm")
			w.west.condition("replication-held", true)
			w.west.do("confirm --plan", "docs to east/docs", `"docs/k"`)
			w.west.fails("confirm", "nothing was changed")
			w.east.wantsCurrent("docs/k", "last copy")

			w.west.do(decision.command)
			w.west.drain()
			w.west.condition("replication-held", false)
			w.east.wantsVersions("k", decision.left)
		}
	})
}

func TestRestoredRuleDeletesNothingAtAnS3Site(t *testing.T) {
	tier.Integration(t)
	twoSites(t, func(w *world) {
		w.plainEast()
		w.west.do("replication add docs east --deletes")
		w.west.root.do("PUT docs/k", "last copy")
		w.west.drain()
		w.west.restore(w.west.backUp())
		w.west.root.do("DELETE docs/k", "")
		w.west.shows("confirm --plan", `"docs/k"`)
		w.east.wantsCurrent("docs/k", "last copy")
		w.west.do("confirm --yes")
		w.east.root.gets("GET docs/k", "NoSuchKey")
	})
}

func TestRestoredSecondaryServesNoRevokedAccess(t *testing.T) {
	tier.Integration(t)
	twoSites(t, func(w *world) {
		w.mirrored("docs")
		ann, bob := w.west.addUser("ann", "docs"), w.west.addUser("bob", "docs")
		w.west.root.do("PUT docs/k", "secret")
		w.west.root.do("PUT docs?policy", publicPolicy)
		w.west.drain()
		saved := w.east.backUp()
		w.west.do("user remove ann --yes")
		w.west.root.do("DELETE docs?policy", "")
		w.west.drain()
		confirmAlone := func() { w.east.do("confirm --yes", "works again") }
		confirmAfterContact := func() {
			w.heal()
			time.Sleep(time.Minute)
			w.east.do("confirm --yes", "User bob")
		}
		for _, release := range []func(){confirmAlone, confirmAfterContact} {
			w.cut()
			w.east.restore(saved)
			for range 2 {
				w.east.as(ann.AccessKey, ann.SecretKey).rejects("GET docs/k", "", "was restored")
				testkit.Must(w.T, says(w.east.anonymous("docs/k"), "409"))
				time.Sleep(20 * time.Second)
			}
			w.east.wantsCurrent("docs/k", "secret")
			release()
			w.east.as(bob.AccessKey, bob.SecretKey).accepts("GET docs/k")
		}
		w.east.as(ann.AccessKey, ann.SecretKey).rejects("GET docs/k", "", "InvalidAccessKeyId")
		w.east.do("confirm", nothingWaits)
	})
}

func TestReturningPrimaryHoldsObjectsWhoseRevocationsAreLost(t *testing.T) {
	tier.Integration(t)
	twoSites(t, func(w *world) {
		w.mirrored("docs")
		ann := w.west.addUser("ann", "docs")
		w.west.root.do("PUT docs?policy", publicPolicy)
		w.west.drain()
		w.cut()
		w.west.fails("user remove ann --yes", "a failover would undo it")
		w.west.root.do("DELETE docs?policy", "")
		w.west.root.do("PUT docs/private", "secret")
		w.east.do("replication failover --force --yes")
		w.heal()
		for range 120 {
			time.Sleep(500 * time.Millisecond)
			for _, s := range []*failoverSite{w.west, w.east} {
				if s.anonymous("docs/private") == "secret" || s.as(ann.AccessKey, ann.SecretKey).reads("docs/private") == "secret" {
					w.Fatalf("%s serves an object to a client that was never allowed to read it", s.name)
				}
			}
		}
		w.east.fails("replication status --wait --timeout 5s", "has not sent")
		w.west.condition("replication-held", true)
		w.east.root.do("DELETE docs?policy", "")
		w.west.do("confirm --yes", "user ann", ann.AccessKey, "settings of bucket docs")
		w.east.drain()
		w.east.wantsCurrent("docs/private", "secret")
	})
}

func TestReturningPrimaryHoldsItsDeletesAndWeakerLocks(t *testing.T) {
	tier.Integration(t)
	twoSites(t, func(w *world) {
		w.mirrored("docs")
		w.west.root.do("PUT docs?object-lock", lockable)
		w.west.root.do("PUT docs/k", "last copy")
		w.west.root.do("PUT docs/held", "", "x-amz-object-lock-legal-hold", "ON")
		w.west.drain()
		w.cut()
		w.west.root.erase("docs", "k")
		w.west.root.do("PUT docs/held?legal-hold", "<LegalHold><Status>OFF</Status></LegalHold>")
		w.west.root.do("PUT docs/unsent", "harmless")
		w.east.do("replication failover --force --yes")
		w.heal()
		w.east.root.accepts("GET docs/unsent")
		time.Sleep(time.Minute)
		w.west.do("confirm --plan", `"docs/k"`, "weaker lock", "--undelete")
		w.east.root.gets("GET docs/held?legal-hold", ">ON<")

		w.east.do("replication resync docs --undelete", "sent again: 1")
		w.west.do("confirm --yes")
		w.east.root.gets("GET docs/held?legal-hold", ">OFF<")
		w.east.do("replication failover --to west --yes")
		w.west.wantsCurrent("docs/k", "last copy")
		w.west.root.erase("docs", "k")
		w.west.drain()
		w.east.wantsVersions("k", 0)
	})
}

func TestReturningHomeHoldsItsDeletes(t *testing.T) {
	tier.Integration(t)
	twoSites(t, func(w *world) {
		w.both("docs")
		w.west.do("replication home docs --here --yes")
		w.west.root.do("PUT docs/k", "last copy")
		w.west.drain()
		w.east.halt()
		w.west.root.erase("docs", "k")
		w.west.halt()
		w.east.start()
		w.east.do("replication failover docs --force --yes")
		w.west.start()
		time.Sleep(time.Minute)
		w.east.wantsCurrent("docs/k", "last copy")
		w.west.do("confirm --yes", `"docs/k"`)
		w.east.root.gets("GET docs/k", "NoSuchKey")
	})
}
