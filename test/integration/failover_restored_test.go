//go:build integration

package integration

import (
	"encoding/json"
	"strings"
	"testing"
	"time"

	"cairn/server/config"
	"cairn/server/status"
	"cairn/test/testkit"
	"cairn/test/testkit/tier"
	"cairn/test/testkit/wait"
)

// goingBack runs a test for both ways in which a store goes back in time. save returns the function that does it.
func goingBack(t *testing.T, test func(w *world, save func(*failoverSite) func())) {
	tier.Integration(t)
	t.Parallel()
	t.Run("snapshot", func(t *testing.T) {
		twoSites(t, func(w *world) { test(w, (*failoverSite).snapshot) })
	})
	t.Run("backup", func(t *testing.T) {
		twoSites(t, func(w *world) {
			test(w, func(s *failoverSite) func() {
				saved := s.backUp()
				return func() { s.restore(saved) }
			})
		})
	})
}

// confirmBackup confirms the permissions after the restore of a backup. Those of a snapshot must need no confirmation.
func (s *failoverSite) confirmBackup() {
	s.Helper()
	if strings.HasSuffix(s.Name(), "/backup") {
		s.do("confirm --yes", "revoked after the backup")
	}
}

func (c siteClient) lock(holder string) error {
	_, err := c.try("PUT docs/lock", holder, "If-None-Match", "*")
	return err
}

// accepts waits until a request succeeds.
func (c siteClient) accepts(request string) {
	c.Helper()
	wait.NoError(c, time.Minute, func() error {
		_, err := c.try(request, "")
		return err
	})
}

func TestRestoredPrimaryYieldsToItsSecondary(t *testing.T) {
	goingBack(t, func(w *world, save func(*failoverSite) func()) {
		w.mirrored("docs")
		ann := w.west.addUser("ann", "docs")
		w.west.root.do("PUT docs/k", "data")
		w.west.root.do("PUT docs?policy", publicPolicy)
		w.west.drain()
		goBack := save(w.west)

		w.west.do("user remove ann --yes")
		bob := w.west.addUser("bob", "docs")
		w.west.root.do("DELETE docs?policy", "")
		w.west.root.do("PUT docs/private", "secret")
		testkit.Must(w.T, w.west.root.lock("first holder"))
		w.west.root.makeBucket("later")
		w.west.root.do("PUT later/k", "in a later bucket")
		w.east.root.gets("GET later/k", "in a later bucket")
		w.west.drain()

		goBack()
		testkit.Must(w.T, says(w.west.root.lock("second holder"), "InvalidBucketState"))
		w.west.fails("user add carl --read-write --bucket docs")
		for end := time.Now().Add(40 * time.Second); time.Now().Before(end); time.Sleep(200 * time.Millisecond) {
			if w.west.anonymous("docs/private") == "secret" {
				w.Fatal("the private object has returned before the removal of the public policy")
			}
		}
		w.east.do("replication status --wait --timeout 2m", "This store is the primary")
		w.west.confirmBackup()
		for _, s := range []*failoverSite{w.east, w.west} {
			s.as(ann.AccessKey, ann.SecretKey).rejects("GET docs/k", "", "InvalidAccessKeyId")
			testkit.Must(w.T, says(s.as(bob.AccessKey, bob.SecretKey).reads("docs/lock"), "first holder"))
			testkit.Must(w.T, says(s.anonymous("docs/private"), "403"))
			testkit.Must(w.T, says(s.root.reads("later/k"), "in a later bucket"))
		}
		w.east.root.do("PUT later/new", "")
		w.east.do("replication failover --to west --yes")
		testkit.Must(w.T, says(w.west.root.lock("second holder"), "PreconditionFailed"))
		time.Sleep(30 * time.Second)
		w.west.root.do("PUT later/new", "")
	})
}

// The secondary has missed changes that the backup has. It must not undo them.
func TestRestoredPrimaryStaysIfItIsNewer(t *testing.T) {
	goingBack(t, func(w *world, save func(*failoverSite) func()) {
		w.mirrored("docs")
		w.west.drain()
		w.east.halt()
		ann := w.west.addUser("ann", "docs")
		save(w.west)()
		w.east.start()
		w.east.as(ann.AccessKey, ann.SecretKey).accepts("GET docs")
		w.west.root.accepts("PUT docs/k")
		time.Sleep(30 * time.Second)
		w.west.do("replication status", "This store is the primary")
	})
}

// The store was the secondary when it was saved, and has become the primary since.
func TestRestoredStoreDoesNotResumeALaterRole(t *testing.T) {
	goingBack(t, func(w *world, save func(*failoverSite) func()) {
		w.mirrored("docs")
		goBack := save(w.east)
		w.west.do("replication failover --to east --yes")
		bob := w.east.addUser("bob", "docs")
		testkit.Must(w.T, w.east.root.lock("first holder"))
		w.east.drain()
		goBack()
		testkit.Must(w.T, says(w.east.root.lock("second holder"), "InvalidBucketState"))
		w.west.shows("replication status", "This store is the primary")
		w.west.drain()
		w.east.confirmBackup()
		w.east.as(bob.AccessKey, bob.SecretKey).accepts("GET docs/lock")
	})
}

func TestRestoredHomeYields(t *testing.T) {
	goingBack(t, func(w *world, save func(*failoverSite) func()) {
		w.both("docs")
		w.west.do("replication home docs --here --yes")
		time.Sleep(2 * time.Second)
		goBack := save(w.west)
		testkit.Must(w.T, w.west.root.lock("first holder"))
		w.west.drain()
		goBack()
		testkit.Must(w.T, says(w.west.root.lock("second holder"), "InvalidBucketState"))
		w.east.root.accepts("PUT docs/k")
		w.east.do("replication failover docs --to west --yes")
		testkit.Must(w.T, says(w.west.root.lock("second holder"), "PreconditionFailed"))
	})
}

// No time passes between the restore and the planned failover.
func TestFailoverWaitsForARestoredSecondary(t *testing.T) {
	goingBack(t, func(w *world, save func(*failoverSite) func()) {
		w.mirrored("docs")
		w.west.root.do("PUT docs/deleted", "old")
		w.west.root.do("PUT docs/changed", "old")
		w.west.drain()
		goBack := save(w.east)
		testkit.Must(w.T, w.west.root.lock("first holder"))
		w.west.root.do("PUT docs/changed", "new")
		w.west.root.do("DELETE docs/deleted?versionId="+w.west.root.ids("docs", "deleted")[0], "")
		w.west.drain()
		time.Sleep(15 * time.Second)
		goBack()
		w.west.do("replication failover --to east --yes")
		testkit.Must(w.T, says(w.east.root.lock("second holder"), "PreconditionFailed"))
		testkit.Must(w.T, says(w.east.root.reads("docs/changed"), "new"))
		w.east.root.rejects("GET docs/deleted", "", "NoSuchKey")
		time.Sleep(30 * time.Second)
		w.east.root.do("PUT docs/k", "")
	})
}

// The destination does not even know the source as a site.
func TestRestoredDestinationIsCaughtUp(t *testing.T) {
	goingBack(t, func(w *world, save func(*failoverSite) func()) {
		w.east.do("site remove west --yes")
		for _, name := range []string{"docs", "logs"} {
			w.west.root.makeBucket(name)
			w.east.root.makeBucket(name)
			w.west.do("replication add " + name + " east")
		}
		goBack := save(w.east)
		w.west.root.do("PUT docs/k", "first")
		w.west.drain()
		w.west.restart()
		goBack()
		w.west.drain()
		testkit.Must(w.T, says(w.east.root.reads("docs/k"), "first"))

		// Without any command, and although the destination has acknowledged more than it had lost.
		w.west.root.do("PUT logs/k", "second")
		w.west.drain()
		time.Sleep(15 * time.Second)
		goBack()
		for range 10 {
			w.west.root.do("PUT docs/later", "")
			time.Sleep(200 * time.Millisecond)
		}
		w.east.root.gets("GET logs/k", "second")
		w.east.root.gets("GET docs/k", "first")
	})
}

func TestStatusNoticesARecreatedDestination(t *testing.T) {
	tier.Integration(t)
	twoSites(t, func(w *world) {
		w.west.root.makeBucket("docs")
		w.east.root.makeBucket("docs")
		w.west.do("replication add docs east")
		w.west.root.do("PUT docs/k", "data")
		w.west.drain()
		w.east.root.do("DELETE docs/k?versionId="+w.east.root.ids("docs", "k")[0], "")
		w.east.root.do("DELETE docs", "")
		w.west.fails("replication status --wait --timeout 1s", "does not exist")
		w.east.root.makeBucket("docs")
		w.west.drain()
		testkit.Must(w.T, says(w.east.root.reads("docs/k"), "data"))
	})
}

func TestRestartsChangeNothing(t *testing.T) {
	tier.Integration(t)
	twoSites(t, func(w *world) {
		w.mirrored("docs")
		for _, s := range []*failoverSite{w.west, w.east, w.west, w.east} {
			w.west.root.do("PUT docs/k", "")
			time.Sleep(120 * time.Millisecond)
			s.powerCut()
			s.start()
		}
		w.west.drain()

		w.cut()
		w.west.restart()
		began := time.Now()
		w.west.root.do("PUT docs/k", "alone")
		if waited := time.Since(began); waited > 6*time.Second {
			w.Errorf("the first write has waited %s for the secondary", waited)
		}
		ann := w.west.addUser("ann", "docs")
		w.heal()
		w.west.drain()
		testkit.Must(w.T, says(w.east.as(ann.AccessKey, ann.SecretKey).reads("docs/k"), "alone"))
		time.Sleep(30 * time.Second)
		w.west.do("replication status", "This store is the primary")
	})
}

func TestReturningPrimaryAcceptsNoWrite(t *testing.T) {
	tier.Integration(t)
	twoSites(t, func(w *world) {
		w.mirrored("docs")
		w.west.halt()
		w.east.do("replication failover --force --yes")
		w.west.start()
		w.west.root.rejects("PUT docs/k", "", readOnlyMessage, "east")
	})
}

func TestRestoredPrimaryWaitsForItsSecondary(t *testing.T) {
	tier.Integration(t)
	twoSites(t, func(w *world) {
		w.mirrored("docs")
		w.west.root.do("PUT docs/k", "data")
		w.west.drain() // otherwise east can know of a later exchange, about which the operator must decide again
		saved := w.west.backUp()
		w.east.halt()
		w.west.restore(saved)
		time.Sleep(time.Minute)
		const advice = "cairn replication failover --force"
		testkit.Must(w.T, says(w.west.root.reads("docs/k"), "data"))
		w.west.root.rejects("PUT docs/k", "", "was restored", advice)
		w.west.root.rejects("DELETE docs/k", "", advice)
		w.west.root.rejects("PUT docs?policy", publicPolicy, advice)
		w.west.fails("user add ann --read-write --bucket docs", advice)
		w.west.do("replication status", "was restored")
		w.west.condition("replication-restored", true)
		w.west.restart()
		w.west.root.rejects("PUT docs/k", "", advice)
		w.west.do("replication failover --force --yes", "was restored")
		w.west.root.do("PUT docs/k", "forced")
		w.east.start()
		w.west.drain()
		testkit.Must(w.T, says(w.east.root.reads("docs/k"), "forced"))
	})
}

// A snapshot passes for a restart while the secondary is unreachable. The loss shows at the first contact.
func TestPrimaryLearnsOfItsLossLate(t *testing.T) {
	tier.Integration(t)
	t.Parallel()
	alone := func(w *world) {
		w.mirrored("docs")
		revert := w.west.snapshot()
		w.west.addUser("bob", "docs")
		w.west.root.do("PUT docs/lost", "before")
		w.west.drain()
		w.cut()
		revert()
		w.west.root.do("PUT docs/alone", "after")
	}
	converge := func(w *world, user string) {
		for _, s := range []*failoverSite{w.west, w.east} {
			s.root.accepts("GET docs/lost")
			s.root.accepts("GET docs/alone")
			s.shows("user list", user)
		}
	}
	t.Run("only objects were written", func(t *testing.T) {
		twoSites(t, func(w *world) {
			alone(w)
			w.heal()
			converge(w, "bob")
		})
	})
	for winner, user := range map[string]string{"west": "carl", "east": "bob"} {
		t.Run("users differ and "+winner+" wins", func(t *testing.T) {
			twoSites(t, func(w *world) {
				alone(w)
				w.west.addUser("carl", "docs")
				w.heal()
				time.Sleep(time.Minute)
				w.west.do("replication status", "whose users and settings are to stay")
				w.west.condition("replication-store", true)
				w.west.root.do("PUT docs/k", "")
				w.west.do("user list", "carl")
				w.east.do("user list", "bob")
				map[string]*failoverSite{"west": w.west, "east": w.east}[winner].do("replication failover --force --yes")
				if winner == "east" { // objects that were still queued behind the replaced users wait for the operator
					time.Sleep(30 * time.Second)
					w.west.do("confirm --yes")
				}
				converge(w, user)
			})
		})
	}
}

// The home has moved here after the snapshot, and the sites have no root credentials of each other. The delay decides
// which call comes first.
func TestRevertedSiteDoesNotResumeALaterHome(t *testing.T) {
	tier.Integration(t)
	t.Parallel()
	for _, delay := range []time.Duration{0, 3 * time.Second, 6 * time.Second, 9 * time.Second} {
		t.Run(delay.String(), func(t *testing.T) { revertBehindLaterHome(t, delay) })
	}
}

func revertBehindLaterHome(t *testing.T, delay time.Duration) {
	twoSites(t, func(w *world) {
		for _, s := range []*failoverSite{w.west, w.east} {
			s.root.makeBucket("docs")
			s.root.do("PUT docs?policy", `{"Version":"2012-10-17","Statement":[{"Effect":"Allow","Principal":{"AWS":"`+config.AccountID("other")+`"},
				"Action":["s3:ReplicateObject","s3:ReplicateTags","s3:ReplicateDelete","s3:ListBucketVersions"],"Resource":["arn:aws:s3:::docs","arn:aws:s3:::docs/*"]}]}`)
		}
		w.west.register(w.east, w.east.other())
		w.east.register(w.west, w.west.other())
		w.west.do("replication add docs east")
		w.east.do("replication add docs west")
		w.west.do("replication home docs --here --yes")
		revert := w.east.snapshot()
		w.west.do("replication failover docs --to east --yes")
		testkit.Must(w.T, w.east.root.lock(string(make([]byte, 900<<10))))
		w.east.drain()
		w.west.register(w.east, w.east.other(), "--bandwidth 20KiB/s") // the lock returns slowly
		w.east.halt()
		time.Sleep(delay)
		revert()
		for end := time.Now().Add(25 * time.Second); time.Now().Before(end); time.Sleep(250 * time.Millisecond) {
			if w.east.root.lock("second holder") == nil {
				w.Fatal("If-None-Match has succeeded twice")
			}
		}
		w.west.root.do("PUT docs/k", "")
		w.west.drain()
	})
}

// The plan of a forced failover must not count on writes that the restore has removed.
func TestRestoredSecondaryKnowsWhatItLacks(t *testing.T) {
	goingBack(t, func(w *world, save func(*failoverSite) func()) {
		w.mirrored("docs")
		goBack := save(w.east)
		time.Sleep(time.Second)
		written := time.Now()
		w.west.root.do("PUT docs/k", string(make([]byte, 600<<10)))
		w.west.drain()
		w.west.register(w.east, w.east.root, "--bandwidth 20KiB/s")
		for n := range 3 { // the link returns at different moments of the sites' periods
			w.cut()
			goBack()
			time.Sleep(time.Duration(20+3*n) * time.Second)
			w.heal()
			time.Sleep(15 * time.Second)
			var homes status.Homes
			testkit.Must(w.T, json.Unmarshal([]byte(w.east.do("replication home --json")), &homes))
			if _, err := w.east.root.try("HEAD docs/k", ""); err != nil && homes.Homes[0].CompleteUntil.After(written) {
				w.Fatalf("the secondary lacks a write of %s, and claims to have all until %s", written, homes.Homes[0].CompleteUntil)
			}
			w.west.drain()
		}
	})
}

func TestRestoredPrimaryEnablesNoKMSKey(t *testing.T) {
	goingBack(t, func(w *world, save func(*failoverSite) func()) {
		w.mirrored("docs")
		w.west.createKey("payroll")
		w.west.root.putWithKey("docs/k", "salaries", "alias/payroll")
		w.west.drain()
		time.Sleep(5 * time.Second)
		goBack := save(w.west)
		w.west.do("keys disable alias/payroll")
		w.east.root.gets("GET docs/k", "KMS.DisabledException")
		w.cut()
		goBack()
		time.Sleep(10 * time.Second)
		w.heal()
		for range 60 {
			time.Sleep(time.Second)
			w.east.root.rejects("GET docs/k", "", "KMS.DisabledException")
		}
		w.west.root.rejects("GET docs/k", "", "KMS.DisabledException")
	})
}

// The version that the restored primary takes for noncurrent has become current again.
func TestRestoredPrimaryExpiresNothing(t *testing.T) {
	goingBack(t, func(w *world, save func(*failoverSite) func()) {
		w.shortenDays()
		w.mirrored("docs")
		w.west.root.do("PUT docs?lifecycle", lifecycleRule(expireNoncurrent(3)))
		w.west.root.do("PUT docs/k", "good")
		w.west.root.do("PUT docs/k", "bad")
		w.west.drain()
		goBack := save(w.west)
		w.west.root.do("DELETE docs/k?versionId="+w.west.root.ids("docs", "k")[0], "")
		w.west.drain()
		w.west.halt()
		time.Sleep(5 * lifecycleDay)
		goBack()
		time.Sleep(4 * lifecycleDay)
		w.east.wantsCurrent("docs/k", "good")
		w.west.wantsCurrent("docs/k", "good")
	})
}

func TestForcingARestoredHomeNamesTheOthersThatOpen(t *testing.T) {
	tier.Integration(t)
	twoSites(t, func(w *world) {
		for _, b := range []string{"docs", "logs"} {
			w.both(b)
			w.west.do("replication home " + b + " --here --yes")
		}
		time.Sleep(15 * time.Second)
		dir := w.west.backUp()
		w.cut()
		w.west.restore(dir)
		w.west.do("replication failover logs --force --plan", "may have moved since the backup: docs.")
	})
}
