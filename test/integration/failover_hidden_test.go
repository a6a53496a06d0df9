//go:build integration

package integration

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"cairn/server/recovery/history"
	"cairn/test/testkit"
	"cairn/test/testkit/memfs"
	"cairn/test/testkit/tier"
)

// useTokenOf gives the commands of s the purge token of a node, whose files are in memory.
func (s *failoverSite) useTokenOf(node *failoverSite) {
	s.Helper()
	token, err := history.ReadToken(node.fs, node.dir)
	testkit.Must(s, err)
	testkit.Must(s, os.WriteFile(filepath.Join(s.dir, history.TokenFile), []byte(token), 0o600))
}

func TestPrimaryCannotEndTheHistoryOfTheSecondary(t *testing.T) {
	tier.Integration(t)
	twoSites(t, func(w *world) {
		w.mirrored("photos")
		w.west.do("bucket history photos --days 30", "30 days")
		w.east.shows("bucket history photos", "30 days", "reaches back")
		w.east.fails("bucket history photos --days 1", "primary")
		w.west.root.do("PUT photos/a", "12345")
		w.west.drain()
		w.west.root.erase("photos", "a")
		w.west.drain()
		w.west.root.rejects("DELETE photos", "", "BucketNotEmpty", "history still keeps")

		w.west.useTokenOf(w.west)
		w.west.do("bucket history photos --days 0 --now --yes", "History is off")
		w.west.do("bucket purge photos --all --yes", "Purged 1 version")
		w.east.shows("bucket history photos", "30 days", "History ends on", "1 version (5 B)")
		w.east.useTokenOf(w.west)
		w.east.fails("bucket purge photos --all --yes", history.TokenFile)
		w.east.fails("bucket history photos --days 0 --now --yes", history.TokenFile)

		w.west.root.do("DELETE photos", "")
		w.east.shows("bucket history photos --days 31", "31 days", "1 version (5 B)") // it has become a local bucket

		w.west.root.makeBucket("photos")
		w.west.root.do("PUT photos/b", "new")
		w.west.fails("replication failover --to east --yes", "another bucket of this name", "cairn replication mirror")
		w.west.do("replication mirror east --yes")
		w.west.do("replication failover --to east --yes")
		w.east.wantsCurrent("photos/b", "new")
		w.east.do("bucket history photos", "31 days", "1 version (5 B)")
	})
}

func TestSecondaryPurgesItsOwnHistory(t *testing.T) {
	tier.Integration(t)
	twoSites(t, func(w *world) {
		w.mirrored("photos")
		w.west.do("bucket history photos --days 30")
		w.east.shows("bucket history photos", "reaches back")
		w.west.root.do("PUT photos/a", "12345")
		w.west.drain()
		w.west.root.erase("photos", "a")
		w.east.shows("bucket purge photos --key a --plan", "would delete 1 version")
		w.east.useTokenOf(w.east)
		w.east.do("bucket purge photos --key a --yes", "Purged 1 version")
		w.west.do("bucket history photos", "1 version")
	})
}

func TestHistoryTakesSpaceUntilAnAuditedPurge(t *testing.T) {
	tier.Integration(t)
	twoSitesOf(t, 2, func(w *world) {
		s, c := w.west, w.west.root
		c.do("PUT team", "")
		s.fails("bucket history team --days 3651", "1 to 3650")
		s.fails("bucket history team --days=-1", "1 to 3650")
		s.do("bucket history team", "History is off")
		s.do("bucket history team --days 7")
		s.do("limits set --bucket team --size 10 --objects 3")
		c.do("PUT team/a", "123456")
		c.do("PUT team/a", "1234")
		c.rejects("PUT team/a", "1", quotaExceeded)
		c.do("DELETE team/a", "")
		s.do("limits list --bucket team", "10 B of 10 B", "2 of 3", "History takes 10 B")
		s.do("usage", "+ history")
		s.condition("quota", true)
		if out, _ := s.run("status"); says(out, "10 B of history", "History takes 10 B") != nil { // its exit code reports the quota
			t.Error(out)
		}

		s.fails("bucket purge team --all --yes", "files of the node")
		s.useTokenOf(s)
		s.fails("bucket purge team --yes", "either --all")
		s.fails("bucket purge team --prefix= --yes", "is empty, so nothing was changed")
		s.fails("bucket purge team --all", "--yes", "2 versions (10 B)")
		s.fails("bucket purge team --prefix b --yes", "no versions or history")
		s.fails("bucket purge team --key b --key a --yes", "only one value")
		s.do("bucket purge s3://team --prefix a --plan", "not only the folder a/", "(1 key)", "uncertain for the selected keys")
		s.do("bucket purge team --before yesterday --yes", "Nothing was changed")
		s.do("bucket purge team --all --yes", "Purged 2 versions (10 B)")
		s.shows("audit find --json", "PurgeHistory", "team")
		s.shows("audit find --bucket team", "PurgeHistory")
		c.do("PUT team/a", "123456")
	})
}

func TestHistoryAndAnImportExcludeEachOther(t *testing.T) {
	tier.Integration(t)
	twoSites(t, func(w *world) {
		s, start := w.west, "import start --no-users --no-write-back "+w.east.keyFlags()
		w.east.root.do("PUT photos", "")
		s.root.do("PUT photos", "")
		s.do("bucket history photos --days 7")
		plan, _ := s.run("import plan --no-users " + w.east.keyFlags()) // its exit code reports the problem
		testkit.Must(t, says(plan, "keeps history"))
		s.useTokenOf(s)
		s.do("bucket history photos --days 0 --now --yes")
		s.do(start)
		s.fails("bucket history photos --days 7", "being imported")
	})
}

func TestRestoreReturnsDeletedVersionsAtBothSites(t *testing.T) {
	tier.Integration(t)
	twoSites(t, func(w *world) {
		w.mirrored("docs")
		w.west.do("bucket history docs --days 30")
		w.east.shows("bucket history docs", "reaches back")
		c, keys, first := w.west.root, []string{"deleted", "replaced", "wiped"}, strings.Repeat("first", 1000)
		for _, key := range keys {
			c.do("PUT docs/"+key, first)
			c.do("PUT docs/"+key, "second")
		}
		w.west.drain()
		restore := "bucket restore docs --yes --at " + time.Now().UTC().Format(time.RFC3339Nano)
		for round := range 2 { // versions that have returned can be deleted and return again
			time.Sleep(time.Second)
			c.do("PUT docs/wiped", "bad")
			for _, key := range keys {
				for range c.ids("docs", key) {
					c.erase("docs", key)
				}
			}
			c.do("PUT docs/replaced", "bad")
			if round == 0 {
				w.west.drain()
			}
			w.west.do(restore, "new version IDs")
			w.west.do(restore) // it must add no versions
			w.west.drain()
			for _, s := range []*failoverSite{w.west, w.east} {
				for key, versions := range map[string]int{"deleted": 2, "replaced": 4, "wiped": 3} {
					s.wantsVersions(key, versions)
					s.wantsCurrent("docs/"+key, "second")
					s.wantsCurrent("docs/"+key+"?versionId="+c.ids("docs", key)[versions-1], first)
				}
			}
		}
		w.west.useTokenOf(w.west)
		w.west.do("bucket purge docs --all --yes")
		w.west.do("verify")
	})
}

func TestQuotaLimitsEmptyVersionsInHistory(t *testing.T) {
	tier.Integration(t)
	twoSites(t, func(w *world) {
		s, c := w.west, w.west.root
		c.do("PUT team", "")
		s.do("bucket history team --days 7")
		s.do("limits set --bucket team --objects 2")
		c.do("PUT team/a", "")
		c.do("PUT team/a", "")
		c.rejects("PUT team/a", "", quotaExceeded, "history")
		c.do("DELETE team/a", "")
		c.rejects("PUT team/b", "", quotaExceeded)
		s.do("limits list --bucket team", "History accounts for 2 of the objects")
	})
}

func TestHistoryDoesNotEndEarlyWithoutAnAuditRecord(t *testing.T) {
	tier.Integration(t)
	twoSites(t, func(w *world) {
		s, c := w.west, w.west.root
		c.do("PUT team", "")
		s.do("bucket history team --days 7")
		c.do("PUT team/a", "1")
		c.do("DELETE team/a", "")
		s.useTokenOf(s)
		repair := s.fs.Inject(memfs.Fault{Path: filepath.Join(s.dir, "audit"), Err: os.ErrPermission})
		s.fails("bucket purge team --all --yes", "audit journal")
		s.fails("bucket history team --days 0 --now --yes", "audit journal")
		s.do("bucket history team", "7 days", "1 version")
		repair()
		s.do("bucket purge team --all --yes", "Purged 1 version")
	})
}

func TestFailedRestoreIsReportedUntilOneSucceeds(t *testing.T) {
	tier.Integration(t)
	twoSites(t, func(w *world) {
		s, c := w.west, w.west.root
		c.makeBucket("docs")
		c.do("PUT docs/a", "good")
		time.Sleep(time.Second)
		restore := "bucket restore docs --yes --at " + time.Now().UTC().Format(time.RFC3339Nano)
		time.Sleep(time.Second)
		c.do("PUT docs/a", "bad")
		s.do("limits set --bucket docs --size 10")
		s.fails(restore, "quota")
		time.Sleep(time.Minute)
		s.shows("status", "could not restore 1 of 1", "cairn bucket restore docs --status")
		s.shows("bucket restore docs --status", "quota")
		s.do("limits delete --bucket docs")
		s.do(restore)
		time.Sleep(time.Minute)
		s.condition("bucket-restore", false)

		c.do("PUT docs/a", "bad")
		s.do("limits set --bucket docs --size 10")
		s.fails(restore, "quota")
		time.Sleep(time.Minute)
		s.condition("bucket-restore", true)
		for range c.ids("docs", "a") {
			c.erase("docs", "a")
		}
		c.do("DELETE docs", "")
		c.makeBucket("docs") // another bucket, despite its name
		time.Sleep(time.Minute)
		s.condition("bucket-restore", false)
	})
}

func TestRestoreCoversVersionsThatOnlyTheOtherSiteStillHas(t *testing.T) {
	tier.Integration(t)
	twoSites(t, func(w *world) {
		s, c := w.west, w.west.root
		c.makeBucket("docs")
		w.east.root.makeBucket("docs")
		s.do("bucket history docs --days 30")
		s.do("replication add docs east")
		eraseHere := func(keys ...string) { // the deletes of versions are not replicated
			s.drain()
			for _, key := range keys {
				c.erase("docs", key)
			}
			time.Sleep(time.Second)
		}
		for _, key := range []string{"earlier", "marked", "replaced"} {
			c.do("PUT docs/"+key, "good")
		}
		eraseHere("earlier")
		restore := "bucket restore docs --yes --at " + time.Now().UTC().Format(time.RFC3339Nano)
		time.Sleep(time.Second)
		c.do("DELETE docs/marked", "")
		c.do("PUT docs/new", "bad")
		c.do("PUT docs/replaced", "bad")
		eraseHere("marked", "new", "replaced")
		s.drain()
		w.east.wantsCurrent("docs/replaced", "bad")
		w.east.root.rejects("GET docs/marked", "", "NoSuchKey")

		s.do(restore)
		s.do(restore) // it must add no versions
		s.drain()
		for key, versions := range map[string]int{"earlier": 0, "marked": 2, "replaced": 2} {
			s.wantsVersions(key, versions)
			w.east.wantsCurrent("docs/"+key, "good")
		}
		s.wantsVersions("new", 1)
		w.east.root.rejects("GET docs/new", "", "NoSuchKey")
	})
}

// The marker that a rule has removed at west still hides a version that only east has.
func TestRestoreOfADeletedKeyExposesNothingAtAnotherSite(t *testing.T) {
	tier.Integration(t)
	twoSites(t, func(w *world) {
		w.shortenDays()
		s, c := w.west, w.west.root
		c.makeBucket("docs")
		w.east.root.makeBucket("docs")
		s.do("replication add docs east --deletes")
		s.do("bucket history docs --days 365")
		c.do("PUT docs/a", "first")
		c.do("DELETE docs/a", "")
		s.drain()
		time.Sleep(time.Second)
		restore := "bucket restore docs --yes --at " + time.Now().UTC().Format(time.RFC3339Nano)
		time.Sleep(time.Second)
		w.east.root.do("PUT docs/a", "secret")
		time.Sleep(time.Second)
		c.do("DELETE docs/a", "")
		s.drain()
		c.do("PUT docs?lifecycle", lifecycleRule("<Expiration><ExpiredObjectDeleteMarker>true</ExpiredObjectDeleteMarker></Expiration>"+expireNoncurrent(1)))
		time.Sleep(12 * lifecycleDay)
		c.do("DELETE docs?lifecycle", "")
		s.drain()
		s.wantsVersions("a", 0)

		s.do(restore)
		s.drain()
		w.east.root.rejects("GET docs/a", "", "NoSuchKey")
	})
}
