//go:build integration

package integration

import (
	"fmt"
	"slices"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"cairn/server/core"
	"cairn/server/recovery/verify"
	"cairn/server/status"
	"cairn/storage/base/errs"
	"cairn/storage/drive/aside"
	"cairn/test/testkit"
	"cairn/test/testkit/memfs"
	"cairn/test/testkit/tier"
	"cairn/test/testkit/wait"
)

// Status reports damage that only the scrub can see, and 'cairn aside delete' refuses, even before the first scrub.
func TestCachedMetadataHidesNoDamage(t *testing.T) {
	tier.Integration(t)
	for name, scrubAfter := range map[string]time.Duration{"scrubbed": time.Minute, "not scrubbed": time.Hour} {
		t.Run(name, func(t *testing.T) {
			withPair(t, func(s *few) {
				s.tune = func(t *core.Tuning) { t.ScrubMetadataAfter = scrubAfter }
				s.fillTables()
				old := driveDir(1) + "/" + aside.Name(aside.Outdated, time.Now())
				if err := s.fs.MkdirAll(old+"/state", 0o700); err != nil {
					s.Fatal(err)
				}
				s.wantAll()
				s.wantClean() // from now on, the cache has the blocks
				s.damageTable(1, "state")
				s.damageTable(2, "state")
				reported := func() bool {
					st := s.Status(s.Context())
					return !st.Redundancy.Whole && len(st.Redundancy.Faults) == 2 &&
						slices.ContainsFunc(st.Conditions, func(c status.Condition) bool { return c.ID() == "metadata-damaged" })
				}
				if name == "scrubbed" {
					wait.Until(s.T, 5*time.Minute, "status reports both damaged stores", reported)
				}
				if err := s.Aside.FreeDir(s.Context(), "", old); !errs.Is(err, errs.Conflict) {
					s.Errorf("freeing returns %v while both replicas are damaged, want Conflict", err)
				}
				wait.Until(s.T, time.Minute, "status reports both damaged stores", reported)
			})
		})
	}
}

// The damage is undone before the restart, so that only the record can cause the report, and the scrub must end it.
func TestKnownMetadataDamageIsCheckedAgainAtStart(t *testing.T) {
	tier.Integration(t)
	withPair(t, func(s *few) {
		s.tune = func(t *core.Tuning) { t.ScrubMetadataAfter = time.Minute }
		s.fillTables()
		s.wantAll()
		s.wantClean()
		damage := func() {
			s.damageTable(1, "state")
			s.damageTable(2, "state")
		}
		damage()
		wait.Until(s.T, 5*time.Minute, "the scrub finds the damage", func() bool { return len(s.Checker.DamagedMetadata()) == 2 })
		time.Sleep(time.Minute)
		damage() // flips the bits back
		s.tune = func(t *core.Tuning) { t.Workers = false }
		s.restart()
		if got := s.Checker.DamagedMetadata(); len(got) != 2 {
			s.Errorf("after a restart: %+v, want the damage of both drives", got)
		}
		s.tune = func(t *core.Tuning) { t.ScrubMetadataAfter = time.Hour }
		s.restart()
		wait.Until(s.T, time.Minute, "an early scrub finds the drives intact", func() bool { return len(s.Checker.DamagedMetadata()) == 0 })
	})
}

func TestVerifyFindsDamageBehindTheCache(t *testing.T) {
	tier.Integration(t)
	withPair(t, func(s *few) {
		s.fillTables()
		s.wantClean() // from now on, the cache has the blocks
		damage := func() {
			s.damageTable(1, "state")
			s.damageTable(2, "state")
		}
		damage()
		for _, repair := range []bool{false, true} {
			if r := s.verify(repair); r.Found != 2 || r.Repaired > 0 || r.Problems[0].Kind != verify.KindFile {
				s.Errorf("verify finds %v, want a damaged file on each drive", r.Problems)
			}
		}
		if faults := s.Status(s.Context()).Redundancy.Faults; len(faults) != 2 {
			s.Errorf("status has the faults %v, want each of the two once", faults)
		}
		damage() // flips the bits back
		s.wantClean()
	})
}

func TestSlowScrubKeepsNewerFindings(t *testing.T) {
	tier.Integration(t)
	withPair(t, func(s *few) {
		s.fillTables()
		var scrubs sync.WaitGroup
		for id := range s.Groups.Scrubbed() {
			scrubs.Go(func() { _ = s.Groups.Scrub(s.Context(), id, func() { time.Sleep(2 * time.Second) }) })
		}
		time.Sleep(time.Second) // they have read the manifest
		names, err := s.fs.List(driveDir(1) + "/state")
		testkit.Must(s.T, err)
		manifest := slices.Max(slices.DeleteFunc(names, func(name string) bool { return !strings.HasPrefix(name, "MANIFEST") }))
		testkit.Must(s.T, s.fs.XorByte(driveDir(1)+"/state/"+manifest, 30, 1)) // in the header, if it is encrypted
		r := s.verify(false)
		scrubs.Wait()
		if known := s.Checker.DamagedMetadata(); r.Found != 1 || len(known) != 1 {
			s.Errorf("verify finds %v, and status has %v, want the manifest in both", r.Problems, known)
		}
	})
}

func TestVerifyReportsDriveIdentityUntilItCanRepairIt(t *testing.T) {
	tier.Integration(t)
	withPair(t, func(s *few) {
		path := driveDir(1) + "/drive.json"
		testkit.Must(s.T, s.fs.XorByte(path, 22, 1))
		cure := s.fs.Inject(memfs.Fault{Ops: memfs.OpCreate, Path: path, Err: syscall.ENOSPC})
		if r := s.verify(false); r.Found != 1 || !strings.Contains(fmt.Sprint(r.Problems), path) {
			s.Fatalf("verify finds %v, want the file", r.Problems)
		}
		if time.Sleep(6 * time.Minute); s.Status(s.Context()).Redundancy.Whole {
			s.Error("status is healthy, want the damage until it is repaired")
		}
		cure()
		s.wantClean()
		s.close()
		testkit.Must(s.T, s.fs.Remove(path+".mirror"))
		s.mustOpen()
		s.waitHealthy(2)
		s.wantClean()
	})
}

func TestVerifyDoesNotStopAStoreWithDamagedTables(t *testing.T) {
	tier.Integration(t)
	withPair(t, func(s *few) {
		s.fillTables() // the cache is empty
		damage := func() {
			s.damageTable(1, "state")
			s.damageTable(2, "state")
		}
		damage()
		if r := s.verify(true); r.Found != 2 || count(r, "rows") > 0 {
			s.Errorf("verify finds %v and counts %v, want two files and no rows", r.Problems, r.Counts)
		}
		damage() // flips the bits back
		s.wantAll()
	})
}

func TestDamageThatVerifyFindsSurvivesAnImmediateRestart(t *testing.T) {
	tier.Integration(t)
	withPair(t, func(s *few) {
		s.tune = func(t *core.Tuning) { t.Workers = false }
		s.fillTables()
		damage := func() { s.damageTable(1, "state") }
		damage()
		s.verify(false)
		damage() // flips the bits back, so that only the record can cause the report
		s.restart()
		if got := s.Checker.DamagedMetadata(); len(got) != 1 {
			s.Errorf("after a restart: %+v, want the damage that verify has found", got)
		}
	})
}

// Without workers, as in a verification without a server, nothing writes the file again.
func TestVerifyWithoutAServerDoesNotPassOverAMissingKeyFile(t *testing.T) {
	tier.Integration(t)
	withPair(t, func(s *few) {
		s.tune = func(t *core.Tuning) { t.Workers = false }
		s.restart()
		if r := s.verify(false); !r.Passed() {
			s.Fatalf("got %v, and not checked: %v, want a clean result", r.Problems, r.NotChecked)
		}
		testkit.Must(s.T, s.fs.Remove(driveDir(1)+"/keys.share"))
		if r := s.verify(false); len(r.NotChecked) != 1 || r.NotChecked[0].What != "the key files of drive "+driveDir(1) {
			s.Errorf("not checked: %v, want the key files of the first drive", r.NotChecked)
		}
	})
}
