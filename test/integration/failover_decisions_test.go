//go:build integration

package integration

import (
	"os"
	"testing"
	"time"

	"cairn/test/testkit"
	"cairn/test/testkit/memfs"
)

// startEmpty replaces a store with a new one that has the same root credentials.
func (s *failoverSite) startEmpty() {
	s.halt()
	keys, err := os.ReadFile(s.dir + "/credentials.json")
	testkit.Must(s.T, err)
	s.dir, s.fs = s.TempDir(), memfs.New()
	testkit.Must(s.T, os.WriteFile(s.dir+"/credentials.json", keys, 0o600))
	s.start()
}

func TestExpiryAfterAnUndoHidesNoLaterWrite(t *testing.T) {
	twoSites(t, func(w *world) {
		w.shortenDays()
		w.west.root.makeBucket("docs")
		w.east.root.makeBucket("docs")
		w.west.do("replication add docs east")
		w.west.root.do("PUT docs/k", "good")
		time.Sleep(time.Second)
		w.west.root.do("PUT docs/k", "mistake")
		w.west.drain()
		time.Sleep(time.Second)
		w.east.root.do("PUT docs/k", "later")
		time.Sleep(time.Second)
		w.west.root.do("DELETE docs/k?versionId="+w.west.root.ids("docs", "k")[0], "")
		w.west.root.do("PUT docs?lifecycle", lifecycleRule("<Expiration><Days>1</Days></Expiration>"))
		time.Sleep(6 * lifecycleDay)
		w.west.drain()
		w.east.wantsVersions("k", 3)
		w.east.wantsCurrent("docs/k", "later")
	})
}

// An endpoint of a backup leads to a new, empty store. The manual says that replication continues.
func TestHomeExpiresAfterItsBackupWasReplaced(t *testing.T) {
	twoSites(t, func(w *world) {
		w.shortenDays()
		w.mirrored("docs")
		vault := w.third("vault")
		vault.root.makeBucket("docs")
		w.west.register(vault, vault.root)
		w.west.do("replication add docs vault")
		w.west.root.do("PUT docs/k", "x")
		w.west.drain()
		vault.startEmpty()
		vault.root.makeBucket("docs")
		w.west.register(vault, vault.root)
		time.Sleep(time.Minute)
		vault.root.gets("GET docs/k", "x")
		w.west.root.do("PUT docs?lifecycle", lifecycleRule("<Expiration><Days>1</Days></Expiration>"))
		time.Sleep(9 * lifecycleDay)
		if w.west.root.reads("docs/k") == "x" {
			w.Errorf("nothing expires: %s", w.west.do("lifecycle status"))
		}
	})
}

// The real secondary may have taken over at another endpoint.
func TestHomeWaitsForASecondaryWhoseEndpointLeadsToAnotherStore(t *testing.T) {
	twoSites(t, func(w *world) {
		w.shortenDays()
		w.mirrored("docs")
		w.west.root.do("PUT docs/k", "x")
		w.west.drain()
		w.east.startEmpty()
		w.west.root.do("PUT docs?lifecycle", lifecycleRule("<Expiration><Days>1</Days></Expiration>"))
		time.Sleep(6 * lifecycleDay)
		w.west.wantsCurrent("docs/k", "x")
	})
}

// The primary disables a key during an outage, and the secondary's operator changes something else of it afterwards.
func TestDisabledKeyReachesTheSecondaryDespiteALaterEditThere(t *testing.T) {
	twoSites(t, func(w *world) {
		w.mirrored("docs")
		w.west.do("keys create --alias payroll")
		w.west.root.do("PUT docs/k", "salaries", "x-amz-server-side-encryption", "aws:kms", "x-amz-server-side-encryption-aws-kms-key-id", "alias/payroll")
		w.west.drain()
		w.cut()
		w.west.fails("keys disable alias/payroll", "a failover would undo it")
		time.Sleep(time.Second)
		w.east.do("keys enable alias/payroll") // it is enabled already
		w.heal()
		time.Sleep(3 * time.Minute)
		w.east.root.rejects("GET docs/k", "", "KMS.DisabledException")
	})
}

// The new primary has only the state that it took from the old one.
func TestKeyStaysDisabledOnTheOldPrimary(t *testing.T) {
	twoSites(t, func(w *world) {
		w.mirrored("docs")
		w.west.createKey("payroll")
		w.west.do("keys enable alias/payroll")
		w.west.root.putWithKey("docs/k", "salaries", "alias/payroll")
		w.west.drain()
		w.cut()
		w.west.fails("keys disable alias/payroll", "a failover would undo it")
		w.east.do("replication failover --force --yes")
		w.heal()
		time.Sleep(2 * time.Minute)
		w.west.root.rejects("GET docs/k", "", "KMS.DisabledException")
	})
}
