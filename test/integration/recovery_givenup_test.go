//go:build integration

package integration

import (
	"slices"
	"syscall"
	"testing"
	"time"

	"cairn/cluster/controller/generation"
	"cairn/server/config"
	"cairn/server/core"
	"cairn/test/testkit"
	"cairn/test/testkit/bubble"
	"cairn/test/testkit/memfs"
	"cairn/test/testkit/tier"
)

// recoverOnImage recovers a store on an old image of the first of three drives. The others remember its later start.
func recoverOnImage(t *testing.T) *few {
	s := newFew(t, 3)
	s.mustOpen()
	t.Cleanup(func() { s.close() })
	s.put("before", 500)
	s.continueOnImage()
	return s
}

func (s *few) continueOnImage() {
	time.Sleep(time.Minute)
	s.close()
	image := s.fs.KillClone()
	s.mustOpen()
	time.Sleep(time.Minute)
	s.close()
	s.revert(image, driveDir(1))
	s.lose(2)
	s.lose(3)
	s.recover(s.recover().Lost...)
	s.mustOpen()
}

func TestGivenUpDrivesRejoinOnceWithoutRejectingTheSurvivor(t *testing.T) {
	tier.Integration(t)
	for name, stopped := range map[string]bool{"running": false, "stopped": true} {
		t.Run(name, func(t *testing.T) {
			bubble.Test(t, func(t *testing.T) {
				s := recoverOnImage(t)
				s.put("after", 500)
				backup := s.fs.KillClone()
				if stopped {
					s.close()
				}
				s.bring(2)
				if s.bring(3); stopped {
					s.mustOpen()
				}
				s.rejoinWaiting()
				s.waitHealthy(3)
				s.wantAll()
				want := s.replicas()
				s.close()
				s.revertDataDir(backup)
				s.mustOpen()
				s.waitHealthy(3)
				if got := s.replicas(); !slices.Equal(got, want) {
					t.Errorf("with an older data directory, the store has the replicas %v, want %v", got, want)
				}
			})
		})
	}
}

func TestGivenUpDrivesCanBeRecoveredIfTheSurvivorIsLost(t *testing.T) {
	tier.Integration(t)
	bubble.Test(t, func(t *testing.T) {
		s := recoverOnImage(t)
		s.close()
		s.lose(1)
		s.bring(2)
		s.bring(3)
		if s.tryOpen() == nil {
			t.Fatal("the store starts with the drives that were given up, want it to wait for a recovery")
		}
		cfg := config.Default()
		cfg.DataDir, cfg.Zones, cfg.DrivesPerZone = "/data", 1, 3
		plan, err := core.RecoverStopped(t.Context(), cfg, core.Env{FS: s.fs}, "", []string{driveDir(2), driveDir(3)}, false)
		if err == nil || len(plan.Groups) != 2 {
			t.Fatalf("the first command returns %+v and %v when it is repeated, want a refusal, and a plan that recovers both groups", plan, err)
		}
		if !plan.Second {
			t.Error("the plan looks like a first recovery, want it to warn that the writes since then are lost")
		}
		s.recover(s.recover().Lost...)
		s.mustOpen()
		s.wantAll()
	})
}

func TestDriveThatHasRejoinedSurvivesDamageToItsRecord(t *testing.T) {
	tier.Integration(t)
	bubble.Test(t, func(t *testing.T) {
		s := recoverOnImage(t)
		s.bring(2)
		s.bring(3)
		s.rejoinWaiting()
		s.waitHealthy(3)
		s.close()
		for i := range 2 { // their mirrors are intact
			testkit.Must(t, s.fs.XorByte(driveDir(2+i)+"/generation.json", 0, 1))
		}
		s.lose(1)
		s.mustOpen()
		s.wantAll()
	})
}

func TestDriveWithADamagedRecordKeepsItsWritesDespiteAnOldDataDirectory(t *testing.T) {
	tier.Integration(t)
	bubble.Test(t, func(t *testing.T) {
		s := recoverOnImage(t)
		backup := s.fs.KillClone()
		s.bring(2)
		s.bring(3)
		s.rejoinWaiting()
		s.waitHealthy(3)
		s.close()
		s.lose(1)
		s.mustOpen()
		s.put("late", 500)
		s.close()
		s.bring(1)
		s.lose(3)
		s.revertDataDir(backup)
		damageRecordAndMirror(s)
		if s.tryOpen() == nil {
			t.Fatal("the store starts without the drive that has the last write, want it to wait")
		}
		cfg := config.Default()
		cfg.DataDir, cfg.Zones, cfg.DrivesPerZone = "/data", 1, 3
		plan, err := core.RecoverStopped(t.Context(), cfg, core.Env{FS: s.fs}, generation.Unknown().String(), nil, true)
		testkit.Must(t, err)
		_, err = core.RecoverStopped(t.Context(), cfg, core.Env{FS: s.fs}, plan.From, plan.Lost, false)
		testkit.Must(t, err)
		s.mustOpen()
		s.wantAll()
	})
}

func damageRecordAndMirror(s *few) {
	for _, name := range []string{"/generation.json", "/generation.json.mirror"} {
		testkit.Must(s.T, s.fs.XorByte(driveDir(2)+name, 0, 1))
	}
}

func TestDriveWithADamagedRecordDoesNotRejectARecoveredSnapshot(t *testing.T) {
	tier.Integration(t)
	bubble.Test(t, func(t *testing.T) {
		s := recoverOnImage(t)
		s.bring(2)
		s.bring(3)
		s.rejoinWaiting()
		s.waitHealthy(3)
		s.continueOnImage()
		s.put("after", 500)
		s.close()
		s.bring(2)
		s.bring(3)
		damageRecordAndMirror(s)
		s.mustOpen()
		s.rejoinWaiting()
		s.waitHealthy(3)
		s.wantAll()
	})
}

func TestRecoveryCountsADriveThatDoesNotOpenAsMissing(t *testing.T) {
	tier.Integration(t)
	for _, file := range []string{"/cairn.lock", "/raftlog"} {
		bubble.Test(t, func(t *testing.T) {
			s := newFew(t, 2)
			s.mustOpen()
			t.Cleanup(func() { s.close() })
			s.put("before", 500)
			s.close()
			cure := s.fs.Inject(memfs.Fault{Path: driveDir(1) + file, Err: syscall.EIO})
			s.recover(driveDir(1))
			cure()
			s.mustOpen()
			s.wantAll()
		})
	}
}

func TestOldDataDirectoryDoesNotGiveUpTheNewerOfTwoDrives(t *testing.T) {
	tier.Integration(t)
	bubble.Test(t, func(t *testing.T) {
		s := newFew(t, 2)
		s.mustOpen()
		t.Cleanup(func() { s.close() })
		s.put("before", 500)
		s.close()
		s.lose(2)
		s.recover(driveDir(2))
		backup := s.fs.KillClone()
		testkit.Must(t, s.fs.Remove("/data/drives.json")) // so the drive records nothing when it rejoins
		s.bring(2)
		s.mustOpen()
		s.waitHealthy(2)
		s.failMetadata(1)
		s.put("alone", 500)
		s.close()
		s.revertDataDir(backup)
		s.mustOpen()
		s.wantAll()
	})
}

// rejoinWaiting runs 'cairn rejoin' for each drive that the plan lists, and returns their number.
func (s *store) rejoinWaiting() (n int) {
	s.Helper()
	time.Sleep(10 * time.Second)
	plan, err := s.Recovery.Plan(s.Context(), "")
	testkit.Must(s.T, err)
	for _, g := range plan.Generations {
		for _, dir := range g.Rejoin {
			testkit.Must(s.T, s.Recovery.Rejoin(s.Context(), "", dir))
			n++
		}
	}
	return n
}

func TestDriveWithWritesThatTheRecoveryLacksWaitsForTheOperator(t *testing.T) {
	tier.Integration(t)
	for _, keepsWrite := range []bool{true, false} {
		bubble.TestWithFailedDrive(t, func(t *testing.T) {
			s := newFew(t, 2)
			s.mustOpen()
			t.Cleanup(func() { s.close() })
			s.put("before", 500)
			s.lose(1)
			s.waitAlone()
			s.put("alone", 500)
			s.close()
			s.lose(2)
			s.bring(1)
			s.recover(s.recover().Lost...)
			s.bring(2)
			s.mustOpen()
			if time.Sleep(time.Minute); keepsWrite {
				s.close()
				cfg := config.Default()
				cfg.DataDir, cfg.Zones, cfg.DrivesPerZone = "/data", 1, 2
				plan, err := core.RecoverStopped(t.Context(), cfg, core.Env{FS: s.fs}, "00000000", nil, true)
				testkit.Must(t, err)
				_, err = core.RecoverStopped(t.Context(), cfg, core.Env{FS: s.fs}, plan.From, plan.Lost, false)
				testkit.Must(t, err)
				s.mustOpen()
			} else {
				delete(s.want, "alone")
			}
			if n := s.rejoinWaiting(); n != 1 {
				t.Errorf("%d drives wait, want the one of the other generation", n)
			}
			s.waitHealthy(2)
			s.wantAll()
		})
	}
}
