//go:build integration

package integration

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"cairn/s3api/objects"
	"cairn/server/config"
	"cairn/server/core"
	"cairn/server/recovery/backup"
	"cairn/storage"
	"cairn/storage/base/errs"
	"cairn/storage/drive/vfsx"
	"cairn/storage/topology"
	"cairn/test/testkit/bubble"
	"cairn/test/testkit/harness"
	"cairn/test/testkit/tier"
	"cairn/test/testkit/wait"
)

func (s *store) rename(from, to string) {
	s.Helper()
	if err := s.fs.Rename(from, to); err != nil {
		s.Fatal(err)
	}
}

// replaceMetadata restores a backup on the drives that exist.
func (s *store) replaceMetadata(from backup.Folder) {
	s.Helper()
	cfg := config.Default()
	cfg.DataDir, cfg.Zones, cfg.DrivesPerZone, cfg.Reserve = "/data", s.zones, s.drives, 1
	b, err := backup.Open(s.Context(), from)
	if err == nil {
		_, err = core.RestoreMetadata(s.Context(), cfg, core.Env{FS: s.fs}, b, backup.RestoreOptions{Replace: true}, nil)
	}
	if err != nil {
		s.Fatal(err)
	}
}

// shardsElsewhere counts the chunks of the store's objects of which the open drives have enough shards, on any drive.
func (s *store) shardsElsewhere() (whole, all int) {
	for key := range s.want {
		for _, ref := range s.row(key).GetData().GetChunks() {
			have := map[uint8]bool{}
			for _, d := range s.Controller.Drives() {
				_ = d.List(s.Context(), storage.PGID(ref.Pg), storage.ChunkID(ref.Id), func(i storage.ShardInfo) bool {
					if i.ID.Chunk == storage.ChunkID(ref.Id) && i.ID.Stripe == 0 {
						have[i.ID.Index] = true
					}
					return i.ID.Chunk == storage.ChunkID(ref.Id)
				})
			}
			if all++; len(have) >= int(ref.K) {
				whole++
			}
		}
	}
	return whole, all
}

// TestBackupBeforeDisksWereExchangedIsRestored restores a backup from before most disks were retired and taken out.
// Their shards have moved to the new disks within the same placement groups.
func TestBackupBeforeDisksWereExchangedIsRestored(t *testing.T) {
	tier.Integration(t)
	bubble.Test(t, func(t *testing.T) {
		s := biggerStore(t, true)
		s.fill()
		from, old := s.backUp(), s.Controller.Topology().SortedDrives()[:5]
		s.reopen(3, 4, true)
		time.Sleep(2 * time.Minute)
		var dirs []string
		for _, d := range old {
			dirs = append(dirs, s.Controller.DriveDir(d))
			if err := s.Controller.RetireDrive(s.Context(), d.ID, true); err != nil {
				t.Fatal(err)
			}
		}
		wait.Until(t, 3*time.Hour, "the drives are removed", func() bool {
			now := s.Controller.Topology()
			return !slices.ContainsFunc(old, func(d topology.Drive) bool { return now.Drives[d.ID].State != topology.DriveRemoved })
		})
		time.Sleep(5 * time.Minute)
		s.wantAll()
		s.close()
		for _, dir := range dirs {
			if err := s.fs.RemoveAll(dir); err != nil {
				t.Fatal(err)
			}
		}
		s.replaceMetadata(from)
		s.open(true)
		report := func(when string) int {
			ok, example := s.readable()
			whole, all := s.shardsElsewhere()
			t.Logf("%s: %d of %d objects can be read, %d of %d chunks are on the drives, search since %d: %s", when, ok, len(s.want), whole, all, s.Controller.Topology().Relink, example)
			return ok
		}
		time.Sleep(5 * time.Minute)
		if ok := report("after the search"); ok < len(s.want) {
			t.Errorf("%d objects cannot be read while the old disks are down", len(s.want)-ok)
		}
		for _, dir := range dirs { // the operator gives up the old disks, and puts empty ones there
			if err := vfsx.MakeDir(s.fs, dir); err != nil {
				t.Fatal(err)
			}
			time.Sleep(5 * time.Second)
			told, err := s.Controller.ReplaceDrive(s.Context(), "", dir, true)
			t.Log(told, err)
		}
		time.Sleep(10 * time.Minute)
		if ok := report("after 'drive replace --force'"); ok < len(s.want) {
			t.Errorf("%d of %d objects that nobody touched cannot be read", len(s.want)-ok, len(s.want))
		}
	})
}

// TestBackupWithADriveThatComesLateIsRestored restores a backup from before the store grew. The drives that were added
// since are mounted some minutes after the start.
func TestBackupWithADriveThatComesLateIsRestored(t *testing.T) {
	tier.Integration(t)
	bubble.Test(t, func(t *testing.T) {
		s := smallStore(t, true)
		s.fill()
		from := s.backUp()
		s.reopen(3, 2, true)
		time.Sleep(10 * time.Minute)
		s.lifted()
		time.Sleep(2 * time.Minute)
		s.close()
		s.loseAndRestore(from)
		s.zones, s.drives = 1, 1 // the configuration from the time of the backup
		s.rename("/data/zone-b", "/zone-b")
		s.rename("/data/zone-c", "/zone-c")
		s.open(true)
		time.Sleep(5 * time.Minute)
		ok, _ := s.readable()
		t.Logf("without the new drives: %d of %d can be read, search since %d", ok, len(s.want), s.Controller.Topology().Relink)
		if _, err := s.Relinker.ReleaseUnnamed(t.Context()); !errs.Is(err, errs.InvalidState) {
			t.Errorf("the release without the new drives returns %v", err)
		}
		s.close()
		s.rename("/zone-b", "/data/zone-b")
		s.rename("/zone-c", "/data/zone-c")
		s.zones, s.drives = 3, 2
		s.open(true)
		time.Sleep(5 * time.Minute)
		s.wantRestored()
	})
}

// TestBackupWithAHalfRemovedChunkIsRestored encrypts all objects after the backup, while one drive is down. So that
// drive keeps its copies of the old chunks, and the others have tombstones.
func TestBackupWithAHalfRemovedChunkIsRestored(t *testing.T) {
	tier.Integration(t)
	harness.Unencrypted(t)
	bubble.Test(t, func(t *testing.T) {
		s := biggerStore(t, true)
		s.reopen(3, 2, true)
		for i := range 20 {
			s.put(fmt.Sprint("small/", i), 5000+i)
		}
		from := s.backUp()
		const dir = "/data/zone-c/drive-2"
		s.rename(dir, "/away")
		time.Sleep(time.Minute)
		s.encryptRows()
		s.close()
		s.rename("/away", dir)
		s.loseAndRestore(from)
		s.open(true)
		s.wantRestored()
		time.Sleep(5 * time.Minute)
		rep := s.verify(true)
		t.Logf("verify --repair: %d problems: %.600s", rep.Found, strings.Join(strings.Fields(fmt.Sprint(rep.Problems)), " "))
		rep = s.verify(false)
		t.Logf("verify: %d problems: %.600s", rep.Found, strings.Join(strings.Fields(fmt.Sprint(rep.Problems)), " "))
		t.Logf("status: %+v", s.Core.Status(s.Context()).Redundancy)
		s.rename(dir, "/away")
		time.Sleep(time.Minute)
		if ok, example := s.readable(); ok < len(s.want) {
			t.Errorf("without one drive of six, %d of %d objects cannot be read: %s", len(s.want)-ok, len(s.want), example)
		}
	})
}

// TestReleaseRefusesWhileAnUploadLacksData restores an upload whose parts were deleted after the backup.
func TestReleaseRefusesWhileAnUploadLacksData(t *testing.T) {
	tier.Integration(t)
	bubble.Test(t, func(t *testing.T) {
		s := smallStore(t, true)
		up, parts, _ := s.upload("open", 70_000)
		from := s.backUp()
		if _, err := s.Objects.CompleteUpload(t.Context(), harness.Account, &objects.CompleteInput{Bucket: "bucket", Key: "open", UploadID: up.ID, Parts: parts}); err != nil {
			t.Fatal(err)
		}
		s.del("open")
		time.Sleep(2 * time.Minute) // the chunks are removed
		s.waitCollected()
		s.restoreOf(from)
		if _, err := s.Relinker.ReleaseUnnamed(t.Context()); !errs.Is(err, errs.InvalidState) {
			t.Errorf("the release returns %v", err)
		}
		if found, err := s.Relinker.Relink(t.Context()); err != nil || found.Lacking != 1 || !strings.Contains(found.Problems[0].Detail, up.ID) {
			t.Errorf("the search returns %+v, %v", found, err)
		}
		if released, err := s.Relinker.ForceReleaseUnnamed(t.Context()); err != nil || !released {
			t.Errorf("the forced release returns %v, %v", released, err)
		}
	})
}
