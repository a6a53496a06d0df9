//go:build integration

package integration

import (
	"fmt"
	"io"
	"slices"
	"strings"
	"testing"
	"time"

	"cairn/test/testkit/bubble"
	"cairn/test/testkit/tier"
)

// withOldDataDir replaces all drives but the first, one by one. Then it stops the store, and puts back the data
// directory from before, whose drives.json has voters on drives that no longer exist.
func withOldDataDir(t *testing.T, drives int, test func(*few)) {
	bubble.Test(t, func(t *testing.T) {
		s := newFew(t, drives)
		s.mustOpen()
		t.Cleanup(func() { s.close() })
		s.waitHealthy(drives)
		s.put("doc", 500)
		time.Sleep(10 * time.Second) // until the drives can restore the keys
		image := s.fs.KillClone()
		for i := 2; i <= drives; i++ {
			if drives == 2 {
				s.failMetadata(i)
			}
			s.close()
			s.lose(i)
			if err := s.fs.MkdirAll(driveDir(i), 0o755); err != nil {
				t.Fatal(err)
			}
			s.mustOpen()
			s.waitHealthy(drives)
			time.Sleep(time.Minute) // until the groups have removed the lost replicas
		}
		s.put("new", 500)
		s.close()
		s.revertDataDir(image)
		test(s)
	})
}

func (s *few) registry() string {
	s.Helper()
	f, err := s.fs.Open("/data/drives.json")
	if err != nil {
		s.Fatal(err)
	}
	defer f.Close()
	b, err := io.ReadAll(f)
	if err != nil {
		s.Fatal(err)
	}
	return string(b)
}

// A start does not wait for drives that were replaced after the data directory was backed up.
func TestOldDataDirDoesNotWaitForReplacedDrives(t *testing.T) {
	tier.Integration(t)
	for drives := 2; drives <= 3; drives++ {
		t.Run(fmt.Sprintf("%d drives", drives), func(t *testing.T) {
			withOldDataDir(t, drives, func(s *few) {
				s.mustOpen()
				s.wantAll()
				s.waitHealthy(drives)
				s.close()
				s.mustOpen()
				s.wantAll()
			})
		})
	}
}

// If a drive is missing as well, the start waits. The plan changes nothing, and has the command that ends the wait.
func TestOldDataDirAndAMissingDriveNeedARecovery(t *testing.T) {
	tier.Integration(t)
	withOldDataDir(t, 3, func(s *few) {
		s.lose(1)
		if err := s.tryOpen(); err == nil || !strings.Contains(err.Error(), "cairn recover") {
			s.Fatalf("the start returns %v, want a refusal that names 'cairn recover'", err)
		}
		before := s.registry()
		plan := s.recover()
		if after := s.registry(); after != before {
			s.Fatalf("the plan has changed drives.json from\n%s\nto\n%s", before, after)
		}
		if !plan.Outdated || len(plan.Groups) > 0 || !slices.Contains(plan.Lost, driveDir(1)) {
			s.Fatalf("the plan is %+v, want one that only corrects drives.json", plan)
		}
		s.recover(plan.Lost...)
		s.mustOpen()
		s.wantAll()
	})
}
