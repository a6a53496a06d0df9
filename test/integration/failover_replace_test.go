//go:build integration

package integration

import (
	"testing"
	"time"

	"cairn/server/config"
	"cairn/test/testkit"
	"cairn/test/testkit/memfs"
	"cairn/test/testkit/tier"
)

// reinstall replaces a store with an empty one, and registers both stores with each other.
func (s *failoverSite) reinstall(other *failoverSite) {
	s.halt()
	s.dir, s.fs = s.TempDir(), memfs.New()
	keys, _, err := config.EnsureCredentials(s.dir)
	testkit.Must(s.T, err)
	s.root = s.as(keys.AccessKey, keys.SecretKey)
	s.start()
	s.register(other, other.root)
	other.register(s, s.root)
}

func TestLostSecondaryIsReplaced(t *testing.T) {
	tier.Integration(t)
	twoSites(t, func(w *world) {
		w.mirrored("docs")
		ann := w.west.addUser("ann", "docs")
		w.west.root.do("PUT docs/k", "data")
		w.west.drain()
		w.east.reinstall(w.west)
		w.west.shows("replication status", "with the data of this one, run 'cairn replication mirror east' here")
		w.west.fails("replication status --wait --timeout 1s")
		w.west.do("replication mirror east --yes")
		w.west.drain()
		testkit.Must(w.T, says(w.east.as(ann.AccessKey, ann.SecretKey).reads("docs/k"), "data"))
		w.west.root.do("PUT later", "")
		w.east.root.gets("GET later?versioning", "Enabled")
	})
}

func TestLostPrimaryIsRebuilt(t *testing.T) {
	tier.Integration(t)
	twoSites(t, func(w *world) {
		w.mirrored("docs")
		ann := w.west.addUser("ann", "docs")
		w.west.root.do("PUT docs/k", "data")
		w.west.drain()
		w.west.reinstall(w.east)
		w.west.fails("replication mirror east --yes", "run 'cairn replication mirror west' there")
		w.east.fails("replication mirror west --yes", "failover --force")
		w.east.do("replication failover --force --yes")
		w.east.do("replication mirror west --yes")
		w.east.drain()
		w.east.do("replication failover --to west --yes")
		testkit.Must(w.T, says(w.west.as(ann.AccessKey, ann.SecretKey).reads("docs/k"), "data"))
		time.Sleep(30 * time.Second)
		w.west.root.do("PUT docs/k", "")
	})
}

func TestEmptyStoreNeedsForceToReplaceUsers(t *testing.T) {
	tier.Integration(t)
	twoSites(t, func(w *world) {
		w.east.root.makeBucket("docs")
		w.east.addUser("ann", "docs")
		w.west.fails("replication mirror east --yes", "run the command there", "--force")
		w.west.do("replication mirror east --force --yes", "loses its own: user ann")
	})
}

func TestLostSecondaryWasAHome(t *testing.T) {
	tier.Integration(t)
	twoSites(t, func(w *world) {
		w.mirrored("docs")
		w.west.do("replication failover docs --to east --yes")
		w.east.reinstall(w.west)
		w.west.fails("replication mirror east --yes", "the home of bucket docs", "failover --force")
		w.west.do("replication failover --force --yes")
		w.west.do("replication mirror east --yes")
		w.west.root.do("PUT docs/k", "data")
		w.east.root.accepts("GET docs/k")
	})
}
