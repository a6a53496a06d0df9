//go:build integration

package integration

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"cairn/server/config"
)

// lifecycleDay is the length of a day for lifecycle rules after shortenDays.
const lifecycleDay = 10 * time.Second

func (w *world) shortenDays() {
	for _, s := range []*failoverSite{w.west, w.east} {
		s.halt()
		s.cluster = func(cfg *config.Config) { cfg.LifecycleDay = lifecycleDay }
		s.start()
	}
}

func lifecycleRule(actions string) string {
	return "<LifecycleConfiguration><Rule><ID>r</ID><Status>Enabled</Status><Filter/>" + actions + "</Rule></LifecycleConfiguration>"
}

func expireNoncurrent(days int) string {
	return fmt.Sprintf("<NoncurrentVersionExpiration><NoncurrentDays>%d</NoncurrentDays></NoncurrentVersionExpiration>", days)
}

const expireAfter12Days = "<Expiration><Days>12</Days></Expiration>"

func (s *failoverSite) wantsCurrent(path, body string) {
	s.Helper()
	if got := s.root.reads(path); got != body {
		s.Errorf("%s returns %.200q for %s, want %q", s.name, got, path, body)
	}
}

func (s *failoverSite) wantsVersions(key string, n int) {
	s.Helper()
	if ids := s.root.ids("docs", key); len(ids) != n {
		s.Errorf("%s has the versions %v of %s, want %d", s.name, ids, key, n)
	}
}

// The old primary has no clients, as the manual asks, but it has its rules.
func TestOldHomeExpiresNothing(t *testing.T) {
	twoSites(t, func(w *world) {
		w.shortenDays()
		w.mirrored("docs")
		w.west.root.do("PUT docs?lifecycle", lifecycleRule(expireAfter12Days+expireNoncurrent(13)))
		w.west.root.do("PUT docs/rewritten", "old")
		w.west.root.do("PUT docs/undone", "good")
		w.west.root.do("PUT docs/undone", "bad")
		w.west.drain()
		w.east.root.gets("GET docs?lifecycle", "Expiration")
		time.Sleep(10 * lifecycleDay)
		w.cut()
		w.east.do("replication failover --force --yes")
		w.east.root.do("PUT docs/rewritten", "new")
		w.east.root.do("DELETE docs/undone?versionId="+w.east.root.ids("docs", "undone")[0], "")
		w.east.root.do("PUT docs?lifecycle", lifecycleRule(expireNoncurrent(13)))
		time.Sleep(6 * lifecycleDay)
		w.west.wantsCurrent("docs/rewritten", "old")
		w.west.wantsVersions("undone", 2)
		w.west.shows("lifecycle status", "no version expires until site east responds")
		w.heal()
		time.Sleep(4 * lifecycleDay)
		for _, s := range []*failoverSite{w.west, w.east} {
			s.wantsCurrent("docs/rewritten", "new")
			s.wantsCurrent("docs/undone", "good")
		}
	})
}

func TestHomeExpiresOnBothSitesAfterAnOutage(t *testing.T) {
	twoSites(t, func(w *world) {
		w.shortenDays()
		w.mirrored("docs")
		w.west.root.do("PUT docs?lifecycle", lifecycleRule("<Expiration><Days>1</Days></Expiration>"+expireNoncurrent(1)))
		w.west.root.do("PUT docs/k", "first")
		w.west.root.do("PUT docs/k", "second")
		w.cut()
		time.Sleep(3 * lifecycleDay)
		w.heal()
		time.Sleep(9 * lifecycleDay)
		w.west.wantsVersions("k", 0)
		w.east.wantsVersions("k", 0)
	})
}

// Outside a mirror, both sites run their rules during an outage.
func TestExpiredVersionStaysAtTheOtherSite(t *testing.T) {
	twoSites(t, func(w *world) {
		w.shortenDays()
		w.both("docs")
		w.west.root.do("PUT docs?lifecycle", lifecycleRule(expireNoncurrent(3)))
		w.west.root.do("PUT docs/k", "good")
		w.west.root.do("PUT docs/k", "bad")
		w.west.drain()
		w.cut()
		w.east.root.do("DELETE docs/k?versionId="+w.east.root.ids("docs", "k")[0], "")
		time.Sleep(6 * lifecycleDay)
		w.west.wantsVersions("k", 1)
		w.heal()
		w.west.drain()
		w.east.drain()
		w.east.wantsCurrent("docs/k", "good")
		w.east.do("replication resync docs --undelete")
		w.west.wantsCurrent("docs/k", "good")
		w.west.do("replication verify docs", "are equal")
	})
}

func TestDestinationExpiresNoNewerWrite(t *testing.T) {
	twoSites(t, func(w *world) {
		w.shortenDays()
		for _, s := range []*failoverSite{w.west, w.east} {
			s.root.makeBucket("docs")
			s.root.do("PUT docs?lifecycle", lifecycleRule(expireAfter12Days+expireNoncurrent(1)))
		}
		w.west.do("replication add docs east")
		w.west.root.do("PUT docs/k", "old")
		time.Sleep(10 * lifecycleDay)
		w.cut()
		w.west.root.do("PUT docs/k", "new")
		time.Sleep(4 * lifecycleDay)
		w.east.root.rejects("GET docs/k", "", "NoSuchKey")
		w.heal()
		time.Sleep(5 * lifecycleDay)
		w.east.wantsCurrent("docs/k", "new")
	})
}

// The delete marker overtakes its large version, and the destination finds it alone.
func TestDeletedObjectStaysDeletedWhenItsMarkerExpires(t *testing.T) {
	twoSites(t, func(w *world) {
		w.shortenDays()
		w.both("docs")
		for _, s := range []*failoverSite{w.west, w.east} {
			s.root.do("PUT docs?lifecycle", lifecycleRule("<Expiration><ExpiredObjectDeleteMarker>true</ExpiredObjectDeleteMarker></Expiration>"))
		}
		w.west.register(w.east, w.east.root, "--bandwidth 20KiB/s")
		w.west.root.do("PUT docs/k", strings.Repeat("x", 1200<<10))
		w.west.root.do("DELETE docs/k", "")
		w.west.drain()
		w.east.drain()
		for _, s := range []*failoverSite{w.west, w.east} {
			s.root.rejects("HEAD docs/k", "", "404")
			s.wantsVersions("k", 2)
		}
	})
}
