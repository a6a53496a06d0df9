package failover

import (
	"strings"
	"testing"
	"time"

	"cairn/cluster/netsim"
	"cairn/test/testkit"
	"cairn/test/testkit/tier"
)

func TestRestoredStoreWithoutSitesHoldsItsPermissions(t *testing.T) {
	tier.Integration(t)
	storeAt(t, 1, 12, 0, func(s *store, _ *netsim.Network) {
		s.root.makeBucket("docs")
		s.root.do("PUT docs/k", "secret")
		s.root.do("DELETE docs?publicAccessBlock", "")
		s.root.do("PUT docs?policy", `{"Version":"2012-10-17","Statement":[{"Effect":"Allow","Principal":"*","Action":"s3:GetObject","Resource":"arn:aws:s3:::docs/*"}]}`)
		key, stored := s.addUser("ann", "docs"), s.addRootKey()
		ann, saved := s.as(key.AccessKey, key.SecretKey), s.backUp()
		for range 2 { // a confirmation does not cover the next restore
			s.restore(saved)
			ann.rejects("GET docs/k", "", "cairn replication confirm")
			s.restart()
			time.Sleep(time.Minute)
			stored.rejects("GET docs/k", "", "cairn replication confirm")
			testkit.Must(s.T, says(s.anonymous("docs/k"), "409"))
			s.root.do("PUT docs/new", "x")
			s.condition("replication-held", true)
			s.do("replication confirm --plan", "User ann", key.AccessKey, stored.link.Site.AccessKey, "Bucket docs has a public policy")
			s.do("user delete ann --yes")
			s.do("replication confirm --yes", "confirmed")
			stored.do("GET docs/k", "")
			testkit.Must(s.T, says(s.anonymous("docs/k"), "secret"))
			ann.rejects("GET docs/k", "", "InvalidAccessKeyId")
			s.condition("replication-held", false)
		}
	})
}

func TestRestoredStoreThatGrantsNothingNeedsNoConfirmation(t *testing.T) {
	tier.Integration(t)
	storeAt(t, 1, 12, 0, func(s *store, _ *netsim.Network) {
		s.root.makeBucket("docs")
		s.restore(s.backUp())
		s.shows("replication confirm --plan", "Nothing waits")
		key := s.addUser("ann", "docs")
		s.as(key.AccessKey, key.SecretKey).do("GET docs", "")
	})
}

func TestRestoredDestinationTakesReplicasOfAStoredKeyAfterTheConfirmation(t *testing.T) {
	tier.Integration(t)
	twoSites(t, func(w *world) {
		w.west.register(w.east, w.east.addRootKey())
		w.backedUp("", "k")
		w.east.restore(w.east.backUp())
		w.west.root.do("PUT docs/new", "later")
		time.Sleep(time.Minute)
		w.east.root.rejects("GET docs/new", "", "NoSuchKey")
		w.east.do("replication confirm --yes")
		w.west.drain()
		w.east.wantsCurrent("docs/new", "later")
	})
}

func TestStatusDoesNotCallAHeldDeleteFailed(t *testing.T) {
	tier.Integration(t)
	twoSites(t, func(w *world) {
		w.backedUp("--deletes", "k")
		w.west.restore(w.west.backUp())
		w.west.root.erase("docs", "k")
		time.Sleep(time.Minute)
		for _, command := range []string{"replication status", "status"} {
			if out, _ := w.west.run(command); strings.Contains(out, "remove the cause") || !strings.Contains(out, "Changes wait for") {
				w.Errorf("'cairn %s' must ask only for a confirmation:\n%s", command, out)
			}
		}
	})
}

func TestRestoredStoreMirrorsNoUnconfirmedPermissions(t *testing.T) {
	tier.Integration(t)
	twoSites(t, func(w *world) {
		w.east.addRootKey()
		w.east.restore(w.east.backUp())
		w.east.fails("replication mirror west --yes", "first run 'cairn replication confirm'")
	})
}
