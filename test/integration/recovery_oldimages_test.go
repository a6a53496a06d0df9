//go:build integration

package integration

import (
	"fmt"
	"slices"
	"testing"
	"time"

	"cairn/server/config"
	"cairn/server/core"
	"cairn/storage/base/errs"
	"cairn/test/testkit/bubble"
	"cairn/test/testkit/tier"
)

// The data directory has seen a later start than any of the drives.
func TestRecoverOffersOldImagesIfNothingNewerIsLeft(t *testing.T) {
	tier.Integration(t)
	for _, c := range []struct{ drives, missing int }{{1, 0}, {2, 0}, {3, 0}, {2, 1}, {3, 1}, {3, 2}} {
		t.Run(fmt.Sprintf("%d drives, %d missing", c.drives, c.missing), func(t *testing.T) {
			bubble.Test(t, func(t *testing.T) {
				s := newFew(t, c.drives)
				s.mustOpen()
				t.Cleanup(func() { s.close() })
				s.put("doc", 500)
				if c.missing < 2 {
					s.put("large", 300_000)
				}
				time.Sleep(time.Minute)
				s.close()
				image := s.fs.KillClone()
				s.mustOpen()
				time.Sleep(time.Minute)
				s.close()
				var images []string
				for i := 1; i <= c.drives; i++ {
					if i > c.drives-c.missing {
						s.lose(i)
						continue
					}
					s.revert(image, driveDir(i))
					images = append(images, driveDir(i))
				}
				plan := s.recover()
				if !slices.Equal(plan.Images, images) {
					t.Fatalf("the plan is %+v, want the old images %v", plan, images)
				}
				cfg := config.Default()
				cfg.DataDir, cfg.Zones, cfg.DrivesPerZone = "/data", 1, c.drives
				if _, err := core.RecoverStopped(t.Context(), cfg, core.Env{FS: s.fs}, "", []string{"other"}, false); !errs.Is(err, errs.Conflict) {
					t.Fatalf("a recovery with a wrong name returns %v, want a conflict", err)
				}
				if s.tryOpen() == nil {
					t.Fatal("the store starts with old images before the recovery")
				}
				s.recover(plan.Lost...)
				s.mustOpen()
				s.wantAll()
				if c.missing == 0 {
					s.put("after", 300_000)
					s.waitHealthy(c.drives)
				}
				s.close()
				s.mustOpen()
				s.wantAll()
			})
		})
	}
}

// Two of three drives and the data directory are put back, and serve clients while the third drive is away. If the
// store was restarted after the snapshot, the images store their rejection.
func TestOperatorChoosesBetweenTwoHistories(t *testing.T) {
	tier.Integration(t)
	for _, restarted := range []bool{false, true} {
		for _, keepImages := range []bool{false, true} {
			t.Run(fmt.Sprintf("restarted %t, keep images %t", restarted, keepImages), func(t *testing.T) {
				bubble.Test(t, func(t *testing.T) {
					s := newFew(t, 3)
					s.mustOpen()
					t.Cleanup(func() { s.close() })
					s.put("doc", 300_000)
					time.Sleep(time.Minute)
					image := s.fs.KillClone()
					if restarted {
						s.close()
						s.mustOpen()
					}
					s.put("before the rollback", 500)
					time.Sleep(5 * time.Second)
					s.close()
					s.revertDataDir(image)
					s.revert(image, driveDir(1))
					s.revert(image, driveDir(2))
					s.lose(3)
					s.mustOpen()
					s.put("after the rollback", 500)
					time.Sleep(time.Minute)
					s.close()
					s.bring(3)
					if s.tryOpen() == nil {
						t.Fatal("the store starts with two histories")
					}
					plan := s.recover()
					if want := []string{driveDir(1), driveDir(2)}; !slices.Equal(plan.Rejected, want) || len(plan.Images) > 0 {
						t.Fatalf("the plan is %+v, want %v as rejected", plan, want)
					}
					if keepImages {
						delete(s.want, "before the rollback")
						s.lose(3)
						if plan = s.recover(); restarted && s.tryOpen() == nil {
							t.Fatal("the plan has lifted the rejection")
						}
						if err := s.fs.MkdirAll(driveDir(3), 0o755); err != nil {
							t.Fatal(err)
						}
					} else {
						delete(s.want, "after the rollback")
					}
					if len(plan.Lost) > 0 {
						s.recover(plan.Lost...)
					}
					s.mustOpen()
					s.rejoinWaiting()
					s.waitHealthy(3)
					s.wantAll()
					s.close()
					s.mustOpen()
					s.wantAll()
				})
			})
		}
	}
}
