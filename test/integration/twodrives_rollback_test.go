//go:build integration

package integration

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"

	"cairn/cluster/raft/multiraft"
	"cairn/server/core"
	"cairn/storage/drive/aside"
	"cairn/storage/drive/vfsx"
	"cairn/storage/topology"
	"cairn/test/testkit/bubble"
	"cairn/test/testkit/harness"
	"cairn/test/testkit/memfs"
	"cairn/test/testkit/tier"
	"cairn/test/testkit/wait"
)

// withPair runs a test in simulated time on a healthy store with two drives.
func withPair(t *testing.T, test func(*few)) {
	bubble.Test(t, func(t *testing.T) {
		s := newFew(t, 2)
		s.mustOpen()
		t.Cleanup(func() { s.close() })
		s.waitHealthy(2)
		s.put("doc", 500)
		time.Sleep(10 * time.Second) // until the drives can restore the keys
		test(s)
	})
}

// restart stops and starts the store, and waits until both drives have everything.
func (s *few) restart() {
	s.Helper()
	s.close()
	s.mustOpen()
	s.waitHealthy(2)
}

// revert replaces a file or directory of the stopped store with its content in an image.
func (s *few) revert(image *memfs.Mem, path string) {
	s.Helper()
	_ = s.fs.RemoveTree(path) // it may not exist
	if _, err := vfs.Clone(image, s.fs, path, path, vfs.CloneSync); err != nil {
		s.Fatal(err)
	}
}

// revertDataDir puts the data directory back, but no drive.
func (s *few) revertDataDir(image *memfs.Mem) {
	s.Helper()
	s.loseDataDir()
	names, err := image.List("/data")
	if err != nil {
		s.Fatal(err)
	}
	for _, name := range slices.DeleteFunc(names, func(name string) bool { return name == "zone-a" }) {
		s.revert(image, "/data/"+name)
	}
}

func (s *few) wantAside(drive, want int) {
	s.Helper()
	if entries, err := aside.List(s.fs, driveDir(drive)); err != nil || len(entries) != want {
		s.Errorf("drive %d has set aside %v (%v), want %d entries", drive, entries, err, want)
	}
}

// replicas returns the IDs of all replicas.
func (s *few) replicas() (ids []topology.ReplicaID) {
	for _, g := range s.Groups.Status() {
		for _, r := range g.Replicas {
			ids = append(ids, r.ID)
		}
	}
	return ids
}

// An older data directory cannot make the outdated drive win, whether it is from a backup, or the server has run with
// another one in between, and however late the newer drive is.
func TestTwoDrivesOldDataDirectoryCannotMakeTheOutdatedOneWin(t *testing.T) {
	tier.Integration(t)
	for _, second := range []bool{false, true} {
		for _, late := range []time.Duration{0, 30 * time.Second} {
			t.Run(fmt.Sprintf("second %t, %v late", second, late), func(t *testing.T) {
				withPair(t, func(s *few) {
					image := s.fs.KillClone()
					if second {
						s.close()
						s.loseDataDir()
						s.restart()
					}
					s.failMetadata(2)
					s.restart()
					s.failMetadata(1)
					s.put("doc", 600)
					s.put("large", 300_000)
					s.close()
					s.revertDataDir(image)
					if late > 0 {
						s.lose(2)
						time.AfterFunc(late, func() { s.bring(2) })
					}
					s.mustOpen()
					s.wantAll()
					s.waitHealthy(2)
					s.wantClean()
				})
			})
		}
	}
}

// A snapshot of the system disk, with the data directory and one drive, is put back while the other drive is newer.
func TestTwoDrivesSystemDiskIsPutBack(t *testing.T) {
	tier.Integration(t)
	for _, alone := range []bool{false, true} {
		for _, late := range []time.Duration{0, time.Second} {
			t.Run(fmt.Sprintf("only voter %t, %v late", alone, late), func(t *testing.T) {
				live(t, func(s *few) {
					s.put("doc", 500)
					image := s.fs.KillClone()
					s.lose(2)
					if s.waitAlone(); alone {
						time.Sleep(300 * time.Millisecond) // until the data directory records that
						image = s.fs.KillClone()
					}
					s.bring(2)
					s.waitHealthy(2)
					s.put("doc", 600)
					s.put("large", 300_000)
					s.close()
					s.revertDataDir(image)
					s.revert(image, driveDir(1))
					if s.tune = nil; late > 0 {
						s.lose(2)
						time.AfterFunc(late, func() { s.bring(2) })
					}
					if alone { // its replicas are excluded, which leaves one of two voters
						s.wantNoStart(1)
						s.recover(driveDir(1))
					}
					s.mustOpen()
					s.wantAll()
				})
			})
		}
	}
}

// If drives.json knows of a second voter, the only one may be from a snapshot. 'cairn recover' then begins an era.
func TestTwoDrivesOnlyVoterIsDoubted(t *testing.T) {
	tier.Integration(t)
	withPair(t, func(s *few) {
		image, era := s.fs.KillClone(), topology.EraOf(s.Controller.Topology().Version)
		s.failMetadata(2)
		s.close()
		s.lose(2)
		s.revertDataDir(image)
		s.wantNoStart(2)
		s.recover(driveDir(2))
		s.mustOpen()
		s.wantAll()
		if now := topology.EraOf(s.Controller.Topology().Version); now <= era {
			t.Errorf("the era is %d after the recovery, want one after %d", now, era)
		}
	})
}

// Release 0.3.0 removed the replicas of a missing drive, and recorded the other one in copies.json. Those
// replicas are set aside, and the conversion removes the file.
func TestTwoDrivesLeftByAnEarlierReleaseSetOldReplicasAside(t *testing.T) {
	tier.Integration(t)
	bubble.Test(t, func(t *testing.T) {
		s := newFew(t, 2)
		old := &harness.OldStore{Format: topology.Format3}
		s.tune = old.Tune
		s.mustOpen()
		t.Cleanup(func() { s.close() })
		s.waitHealthy(2)
		s.put("both", 500)
		s.failMetadata(2)
		for _, g := range s.Groups.Status() {
			for _, r := range g.Replicas {
				if !r.Voter {
					if err := s.Groups.RemoveReplica(t.Context(), g.Group, r.ID); err != nil {
						t.Fatal(err)
					}
				}
			}
		}
		s.put("alone", 500)
		s.close()
		old.Upgrade()
		if err := vfsx.ReplaceFile(s.fs, "/data/copies.json", []byte(`{"format": 1}`)); err != nil {
			t.Fatal(err)
		}
		s.restart()
		s.wantAll()
		s.wantAside(2, 1)
		if _, err := s.fs.Stat("/data/copies.json"); err == nil {
			t.Error("copies.json is still there, want it removed")
		}
	})
}

// damageTable changes one bit in the largest table of a store of a drive.
func (s *few) damageTable(drive int, store string) {
	s.Helper()
	s.damageLargestTable(driveDir(drive) + "/" + store + "/")
}

func (s *store) damageLargestTable(dir string) {
	s.Helper()
	names, err := s.fs.List(dir)
	table, size := "", int64(0)
	for _, name := range names {
		if info, err := s.fs.Stat(dir + name); err == nil && strings.HasSuffix(name, ".sst") && info.Size() > size {
			table, size = dir+name, info.Size()
		}
	}
	if err := errors.Join(err, s.fs.XorByte(table, size*3/10, 1)); err != nil {
		s.Fatal(err)
	}
}

// fillTables writes small objects, and restarts the store so that tables have them, and no cache.
func (s *few) fillTables() {
	s.Helper()
	for i := range 200 {
		s.put(fmt.Sprintf("key-%04d", i), 1000)
	}
	s.restart()
}

// follower returns the drive that does not lead the range with the objects.
func (s *few) follower() int {
	for _, g := range s.Groups.Status() {
		for _, r := range g.Replicas {
			if g.Group == topology.FirstRange && r.ID == g.Leader && s.Controller.DriveDir(s.Controller.Topology().Drives[r.Drive]) == driveDir(1) {
				return 2
			}
		}
	}
	return 1
}

// One bit is wrong on one drive, and the intact drive is away for a moment. Its replicas catch up, and later heal the
// damaged ones.
func TestTwoDrivesHealAfterDamageAndAbsence(t *testing.T) {
	tier.Integration(t)
	live(t, func(s *few) {
		s.fillTables()
		damaged, before := s.follower(), s.replicas()
		s.damageTable(damaged, "state")
		s.lose(3 - damaged)
		s.waitAlone()
		s.bring(3 - damaged)
		s.waitHealthy(2)
		if now := s.replicas(); !slices.Equal(now, before) {
			t.Errorf("the replicas are %v, want %v to catch up", now, before)
		}
		found, err := s.scrubMetadata()
		if err != nil || len(found) != 1 {
			t.Fatalf("the scrub finds %v (%v), want one damaged store", found, err)
		}
		found[0].Discard()
		s.waitHealed(damaged)
		s.restart()
		s.wantAll()
	})
}

func (s *few) waitHealed(drive int) {
	s.Helper()
	wait.Until(s.T, time.Minute, "the damaged store is set aside", func() bool {
		entries, _ := aside.List(s.fs, driveDir(drive))
		return len(entries) > 0
	})
	s.waitHealthy(2)
}

// The scrub heals damage that no request reads.
func TestMetadataScrubHealsAFollower(t *testing.T) {
	tier.Integration(t)
	for _, store := range []string{"state", "raftlog"} {
		t.Run(store, func(t *testing.T) {
			live(t, func(s *few) {
				tune := s.tune
				s.tune = func(t *core.Tuning) { tune(t); t.ScrubMetadataAfter = 2 * time.Second }
				s.fillTables()
				damaged := s.follower()
				s.damageTable(damaged, store)
				s.waitHealed(damaged)
				s.lose(3 - damaged)
				s.put("alone", 500)
				s.wantAll()
			})
		})
	}
}

// The scrub gives up no store while no other drive has an intact one.
func TestMetadataScrubKeepsTheLastCopies(t *testing.T) {
	tier.Integration(t)
	withPair(t, func(s *few) {
		s.fillTables()
		s.wantAll() // from now on, the cache has the blocks
		s.damageTable(1, "raftlog")
		s.damageTable(2, "raftlog")
		time.Sleep(30 * time.Minute)
		if found, err := s.scrubMetadata(); err != nil || len(found) != 2 || s.voters() != 2 {
			t.Errorf("the scrub finds %v (%v) and leaves %d voters, want two damaged stores that continue", found, err, s.voters())
		}
	})
}

// TestTwoDrivesNewerOneIsLate checks that a store keeps what clients have seen, however the rollback shows.
func TestTwoDrivesNewerOneIsLate(t *testing.T) {
	tier.Integration(t)
	for _, name := range []string{"same start", "restarted"} {
		t.Run(name, func(t *testing.T) {
			live(t, func(s *few) {
				s.put("doc", 500)
				s.lose(2)
				s.waitAlone()
				time.Sleep(500 * time.Millisecond)
				image := s.fs.KillClone()
				s.bring(2)
				s.waitHealthy(2)
				if name == "restarted" {
					s.restart()
				}
				s.put("large", 300_000)
				delete(s.want, "large") // only the drive that is late knows it
				time.Sleep(time.Second)
				s.close()
				s.revertDataDir(image)
				s.revert(image, driveDir(1))
				s.lose(2)
				s.mustOpen()
				s.put("seen", 500)
				s.bring(2)
				time.Sleep(20 * time.Second)
				if d := s.Controller.DriveStatus()[0]; !d.Open {
					s.Fatalf("the drive that serves has stopped: %s", d.Trouble)
				}
				if s.Controller.Topology().KeepMS == 0 {
					s.Error("the data of the newer drive is not kept")
				}
				s.wantAll()
			})
		})
	}
}

// TestTwoDrivesBothWereRecovered checks that the drive with the latest writes wins, whichever is opened first.
func TestTwoDrivesBothWereRecovered(t *testing.T) {
	for slow := 1; slow <= 2; slow++ {
		t.Run(fmt.Sprint("drive ", slow, " is slow"), func(t *testing.T) {
			withPair(t, func(s *few) {
				s.close()
				s.lose(2)
				s.recover(driveDir(2))
				s.mustOpen()
				time.Sleep(10 * time.Second)
				s.close()
				s.lose(1)
				s.bring(2)
				s.recover(driveDir(1))
				s.mustOpen()
				s.put("doc", 600)
				s.put("large", 300_000)
				s.close()
				s.bring(1)
				for _, waiting := range []int{1, 0} { // the operator's choice holds at the next start
					s.slowOpen(slow)
					s.mustOpen()
					s.wantAll()
					if n := s.rejoinWaiting(); n != waiting {
						s.Fatalf("want %d drives that wait for the operator, got %d", waiting, n)
					}
					s.waitHealthy(2)
					s.close()
				}
			})
		})
	}
}

// slowOpen makes a drive open its metadata 100 ms after the other one.
func (s *few) slowOpen(i int) {
	var once sync.Once
	s.fs.SetHook(func(_ memfs.Op, path string) error {
		first := false
		if strings.HasPrefix(path, driveDir(i)+"/raftlog/") {
			once.Do(func() { first = true })
		}
		if first {
			time.Sleep(100 * time.Millisecond)
		}
		return nil
	})
}

// scrubMetadata returns the damaged stores of all drives.
func (s *few) scrubMetadata() ([]multiraft.Damage, error) {
	for id := range s.Groups.Scrubbed() {
		if err := s.Groups.Scrub(s.Context(), id, func() {}); err != nil {
			return nil, err
		}
	}
	return s.Groups.Damaged(), nil
}
