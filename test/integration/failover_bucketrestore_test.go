//go:build integration

package integration

import (
	"testing"
	"time"

	"cairn/test/testkit/tier"
)

// restoreToNow returns the command that restores the bucket docs to a time between the last change and the next one.
func restoreToNow() string {
	time.Sleep(time.Second)
	defer time.Sleep(time.Second)
	return "bucket restore docs --yes --at " + time.Now().UTC().Format(time.RFC3339Nano)
}

func (w *world) mirroredWithHistory() {
	w.mirrored("docs")
	w.west.do("bucket history docs --days 30")
	w.east.shows("bucket history docs", "reaches back")
	w.west.root.do("PUT docs/a", "good")
	w.west.drain()
}

func TestRestoreToATimeThatTheSiteMissedRemovesNothing(t *testing.T) {
	tier.Integration(t)
	twoSites(t, func(w *world) {
		w.mirroredWithHistory()
		w.west.root.do("DELETE docs/a", "")
		w.west.drain()
		seen := restoreToNow()
		w.west.halt()
		w.east.do("replication failover --force --yes")
		w.east.root.do("PUT docs/new", "good")
		w.east.root.erase("docs", "a") // the delete marker
		missed := restoreToNow()
		w.west.start()
		w.east.drain()
		w.east.do(missed, "Restore: done\n")
		w.east.do("replication failover --to west --yes")

		w.west.fails(missed, "site east may have accepted writes", "Even after it has caught up", "2 not restored")
		for _, s := range []*failoverSite{w.west, w.east} {
			s.wantsCurrent("docs/a", "good")
			s.wantsCurrent("docs/new", "good")
		}
		w.west.do(missed+" --local-view --key new", "1 removed")
		w.west.do(seen+" --strict", "1 removed")
		w.east.root.rejects("GET docs/a", "", "NoSuchKey")
	})
}

func TestRestoreIsIncompleteWhileAFormerPrimaryHasUnsentWrites(t *testing.T) {
	tier.Integration(t)
	twoSites(t, func(w *world) {
		w.mirroredWithHistory()
		w.west.root.do("PUT docs/other", "good")
		w.west.drain()
		restore := restoreToNow() + " --local-view"
		w.cut()
		w.west.root.do("PUT docs/a", "bad")
		w.east.do("replication failover --force --yes")
		w.east.fails(restore, "Site west has unsent writes", "Unless it only receives", "done, but incomplete")
		w.heal()
		w.west.drain()
		time.Sleep(time.Minute)
		w.east.condition("bucket-restore", true)
		w.east.do(restore + " --key other")
		w.east.do(restore + " --prefix o")
		time.Sleep(2 * time.Minute)
		w.east.condition("bucket-restore", true)
		w.east.do(restore, "1 reverted")
		w.west.wantsCurrent("docs/a", "good")
		time.Sleep(time.Minute)
		w.east.condition("bucket-restore", false)
	})
}

func TestRestoreNamesKeysThatDifferAtAnotherSite(t *testing.T) {
	tier.Integration(t)
	twoSites(t, func(w *world) {
		s, c := w.west, w.west.root
		c.makeBucket("docs")
		w.east.root.makeBucket("docs")
		s.do("replication add docs east")
		c.do("PUT docs/erased", "good")
		c.do("PUT docs/other", "good")
		restore := restoreToNow()
		c.do("PUT docs/erased", "bad")
		c.do("PUT docs/other", "bad")
		s.drain()
		c.erase("docs", "erased") // without history, only east remembers this version
		s.do(restore+" --prefix o", "1 reverted")
		s.fails(restore+" --key other --strict", "no history")
		s.fails(restore, "Site east does not show the result", "(1 key)\n  erased")
		time.Sleep(time.Second)
		w.east.root.do("PUT docs/other", "good", "X-Amz-Storage-Class", "GLACIER") // with the same ETag
		s.fails(restore+" --key other", "Site east does not show the result")
	})
}

func TestRestoreToATimeThatABackupLacksIsIncomplete(t *testing.T) {
	tier.Integration(t)
	twoSites(t, func(w *world) {
		s := w.west
		s.root.makeBucket("docs")
		s.do("bucket history docs --days 30")
		backup := s.backUp()
		s.root.do("PUT docs/a", "lost")
		restore := restoreToNow()
		s.restore(backup)
		s.root.do("PUT docs/a", "written again")
		s.fails(restore, "may have forgotten writes", "Not removed")
		s.wantsCurrent("docs/a", "written again")
		time.Sleep(time.Minute)
		s.do("salvage release --force --yes")
		s.fails(restore, "may have forgotten writes")
		s.do(restoreToNow() + " --strict")
	})
}

func TestRestoreAtAOneWayDestinationIsIncomplete(t *testing.T) {
	tier.Integration(t)
	twoSites(t, func(w *world) {
		w.backedUp("", "k")
		w.east.do("bucket history docs --days 30")
		restore := restoreToNow()
		w.cut()
		w.west.root.do("PUT docs/k", "bad")
		w.east.fails(restore, "cannot be asked for its unsent writes")
		w.east.do(restore + " --local-view")
	})
}
