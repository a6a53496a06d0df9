//go:build integration

package integration

import (
	"context"
	"strings"
	"testing"
	"time"

	"cairn/server/config"
	"cairn/server/core"
	"cairn/test/testkit"
	"cairn/test/testkit/harness"
	"cairn/test/testkit/memfs"
)

// writeAndCrashWhileDisksRest returns a snapshot that lacks the last write.
func (s *sleepyStore) writeAndCrashWhileDisksRest() (snapshot *memfs.Mem) {
	s.Helper()
	s.put("before the snapshot", 100) // the first object creates a key, whose copies wake the disks
	s.sleepUntil(0.2)
	s.awaitStandby()
	snapshot = s.fs.KillClone()
	s.put("after the snapshot", 100)
	time.Sleep(3 * time.Second)
	s.wantNoCalls()
	crashed := s.fs.CrashClone(0)
	s.close()
	s.Core, s.fs = nil, crashed
	return snapshot
}

func (s *sleepyStore) wantStartToWaitForRecovery() {
	s.Helper()
	ctx, cancel := context.WithTimeout(s.Context(), startPatience)
	defer cancel()
	c, err := harness.Open(ctx, s.options())
	if err == nil {
		s.Core = c
		s.Fatal("the store starts from its old images, want it to wait for a recovery")
	}
	if !strings.Contains(err.Error(), "cairn recover") {
		s.Fatalf("the start returns %v, want it to name the recovery", err)
	}
}

func TestDataDirectoryRevealsARollbackOfTheSSDsWhileTheDisksRest(t *testing.T) {
	onSleepyStore(t, archiveLetters, 3*restDay, 0, func(s *sleepyStore) {
		snapshot := s.writeAndCrashWhileDisksRest()
		for _, letter := range ssdLetters {
			(&few{store: s.store}).revert(snapshot, letterDir(letter))
		}
		for range 2 { // a start must not erase the evidence
			s.wantStartToWaitForRecovery()
		}

		cfg, env := config.Default(), core.Env{FS: s.options().FS}
		cfg.DataDir = "/data"
		s.options().Config(&cfg)
		plan, err := core.RecoverStopped(s.Context(), cfg, env, "", nil, true)
		testkit.Must(s.T, err)
		if len(plan.Images) != len(ssdLetters) {
			s.Fatalf("the plan has the old images %q, want all SSDs", plan.Images)
		}
		_, err = core.RecoverStopped(s.Context(), cfg, env, "", plan.Lost, false)
		testkit.Must(s.T, err)
		delete(s.want, "after the snapshot")
		s.start()
		s.put("after the recovery", 100)
		s.close()
		s.start()
		s.wantAll()
	})
}

func TestSpareSSDsAreNoWitnessesOfTheirOwnRollback(t *testing.T) {
	onSleepyStore(t, archiveLetters+spareSSDLetters, 3*restDay, 0, func(s *sleepyStore) {
		snapshot := s.writeAndCrashWhileDisksRest()
		for _, letter := range ssdLetters + spareSSDLetters {
			(&few{store: s.store}).revert(snapshot, letterDir(letter))
		}
		s.wantStartToWaitForRecovery()
	})
}

func TestCrashWhileTheDisksRestIsNoRollback(t *testing.T) {
	onSleepyStore(t, archiveLetters, 3*restDay, 0, func(s *sleepyStore) {
		s.writeAndCrashWhileDisksRest()
		s.start()
		s.wantAll()
	})
}

func TestIdleStoreLeavesItsDataDirectoryAloneWhileTheDisksRest(t *testing.T) {
	onSleepyStore(t, archiveLetters, 3*restDay, 0, func(s *sleepyStore) {
		s.sleepUntil(0.2)
		s.awaitStandby()
		s.fs.SetHook(func(op memfs.Op, path string) error {
			if op&memfs.OpMutate != 0 && strings.HasPrefix(path, "/data/drives.json") {
				s.Errorf("the idle store changes %s", path)
			}
			return nil
		})
		time.Sleep(30 * time.Second)
	})
}
