//go:build integration

package integration

import (
	"fmt"
	"testing"
	"time"

	"cairn/server/config"
	"cairn/server/core"
	"cairn/storage/base/errs"
	"cairn/storage/topology"
	"cairn/test/testkit"
	"cairn/test/testkit/bubble"
	"cairn/test/testkit/harness"
	"cairn/test/testkit/tier"
)

// startWithBallast starts a store whose reserve is much larger than its ballast, as on real drives.
func (s *store) startWithBallast(disk *impairedDisk, dirs ...string) {
	var drives []config.DriveSpec
	for _, dir := range dirs {
		testkit.Must(s, disk.MkdirAll(dir, 0o755))
		drives = append(drives, config.DriveSpec{Path: dir})
	}
	opened, err := harness.Open(s.Context(), harness.Options{
		FS: disk, Dir: "/data", Zones: 1, DrivesPerZone: 1, Workers: true,
		Config: func(c *config.Config) { c.Drives, c.Reserve = drives, 1<<30 },
		Tune:   func(t *core.Tuning) { t.Controller.PGsMax = 4 },
		Env: func(e *core.Env) {
			e.DisksOf = func(dir string) topology.Disks { return topology.DisksOf(dir) }
			e.BallastBytesMax = 64 << 20
		},
	})
	testkit.Must(s, err)
	s.Core, s.b.Core = opened, opened
}

func TestDeleteMarkersCannotUseUpADriveAtItsQuota(t *testing.T) {
	tier.Integration(t)
	bubble.TestWithFailedDrive(t, func(t *testing.T) {
		s := newStore(t)
		disk := &impairedDisk{Mem: s.fs, t: t}
		disk.mount()
		s.startWithBallast(disk, impairedDir)
		defer s.close()
		marked := harness.MustMakeBucket(s, s.Core, "bucket")
		s.versioning(true)
		s.b = harness.MustMakeBucket(s, s.Core, "unversioned")
		s.put("kept", 200_000)
		s.put("deleted", 200_000)
		defer disk.exceedQuota()()
		if s.b.Put(s.Context(), "probe", testkit.Content(1, 200_000)) == nil {
			t.Fatal("an upload has succeeded, want a full drive")
		}
		time.Sleep(time.Minute)
		var err error
		markers := 0
		for ; markers < 20_000 && err == nil; markers++ {
			if markers%100 == 0 {
				time.Sleep(time.Second)
			}
			err = marked.Delete(s.Context(), fmt.Sprintf("%x", testkit.Content(uint64(markers), 500)))
		}
		if t.Logf("%d markers: %v", markers, err); markers < 1000 || !errs.Is(err, errs.DriveFull) {
			t.Errorf("marker %d returns %v, want thousands to succeed, and then a refusal by a full drive", markers, err)
		}
		time.Sleep(6 * time.Minute)
		s.wantAll()
		s.close()
		s.startWithBallast(disk, impairedDir)
		s.del("deleted")
		s.wantAll()
	})
}

func TestUploadsContinueIfAnotherDriveCanTakeTheMetadataOfOneAtItsQuota(t *testing.T) {
	tier.Integration(t)
	for _, dirs := range [][]string{{impairedDir, "/b", "/c", "/d"}, {impairedDir, "/b", "/c", "/d", "/e", "/f"}} {
		t.Run(fmt.Sprint("1 of ", len(dirs)), func(t *testing.T) {
			bubble.TestWithFailedDrive(t, func(t *testing.T) {
				s := newStore(t)
				disk := &impairedDisk{Mem: s.fs, t: t}
				disk.mount()
				s.startWithBallast(disk, dirs...)
				defer s.close()
				s.b = harness.MustMakeBucket(s, s.Core, "bucket")
				s.put("kept", 200_000)
				time.Sleep(time.Minute)
				defer disk.exceedQuota()()
				_ = s.b.Put(s.Context(), "probe", testkit.Content(1, 200_000)) // it finds the limit, and may fail
				time.Sleep(2 * time.Minute)
				s.del("probe")
				for i := range 10 {
					s.put(fmt.Sprint(i), 200_000)
				}
				s.wantAll()
			})
		})
	}
}
