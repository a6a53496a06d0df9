//go:build integration

package integration

import (
	"fmt"
	"slices"
	"syscall"
	"testing"
	"time"

	"cairn/server/config"
	"cairn/server/core"
	"cairn/storage/topology"
	"cairn/test/testkit"
	"cairn/test/testkit/bubble"
	"cairn/test/testkit/harness"
	"cairn/test/testkit/memfs"
	"cairn/test/testkit/tier"
	"cairn/test/testkit/wait"
)

const smallReserve = 4 << 20

// startWithShortLogs starts a store in which a replica needs a snapshot after it has missed a hundred commands.
func (s *store) startWithShortLogs(disk *impairedDisk, dirs ...string) {
	var drives []config.DriveSpec
	for _, dir := range dirs {
		testkit.Must(s, disk.MkdirAll(dir, 0o755))
		drives = append(drives, config.DriveSpec{Path: dir})
	}
	s.Core = harness.MustOpen(s, harness.Options{
		FS: disk, Dir: "/data", Zones: 1, DrivesPerZone: 1, Workers: true, Log: testing.Verbose(),
		Config: func(c *config.Config) { c.Drives, c.Reserve = drives, smallReserve },
		Tune: func(t *core.Tuning) {
			t.Controller.PGsMax = 4
			t.Raft.SnapshotEntries, t.Raft.TrailingLogs, t.Raft.ProposalsMax = 32, 32, 32
		},
		Env: func(e *core.Env) { e.DisksOf = func(dir string) topology.Disks { return topology.DisksOf(dir) } },
	})
	s.b = harness.MustMakeBucket(s, s.Core, "bucket")
}

// currentVoters returns the drives of the range's voters that the status counts as protection.
func (s *store) currentVoters() (dirs []string) {
	st := s.Status(s.Context())
	for _, g := range st.Groups {
		for _, r := range g.Replicas {
			for id, d := range s.Controller.Topology().Drives {
				if g.Role == "range" && r.Voter && (r.State == "leader" || r.State == "follower") && id.String() == r.Drive {
					dirs = append(dirs, d.Path)
				}
			}
		}
	}
	return dirs
}

func (s *store) awaitVoters(n int, onImpaired bool) {
	s.Helper()
	if !wait.Poll(20*time.Minute, time.Second, func() bool {
		dirs := s.currentVoters()
		return len(dirs) == n && slices.Contains(dirs, impairedDir) == onImpaired
	}) {
		s.Fatalf("the current voters are on %v, want %d, and one on %s: %v. Drives: %+v",
			s.currentVoters(), n, impairedDir, onImpaired, s.Controller.DriveStatus())
	}
}

func TestVoterOnAFullDriveReturnsAndReplacesAnother(t *testing.T) {
	tier.Integration(t)
	bubble.TestWithFailedDrive(t, func(t *testing.T) {
		s := newStore(t)
		disk := &impairedDisk{Mem: s.fs, t: t}
		disk.mount()
		s.startWithShortLogs(disk, impairedDir, "/b", "/c")
		defer s.close()
		key := func(i int) string { return fmt.Sprintf("%x", testkit.Content(uint64(i), 500)) }
		for i := range 300 {
			s.put(key(i), 100)
		}
		cure := disk.remountReadOnly()
		s.awaitVoters(2, false)
		for i := range 200 {
			s.del(key(i))
		}
		// The drive stays below its reserve. A snapshot of 0.5 MB needs three times its size, beside what the start writes.
		disk.capacity.Store(disk.UsedBelow(impairedDir) + smallReserve*3/4)
		cure()
		s.awaitVoters(3, true)
		defer disk.Inject(memfs.Fault{Ops: memfs.OpMutate | memfs.OpLock, Path: "/b/", Err: syscall.EROFS})()
		s.awaitVoters(2, true)
		s.del(key(200))
		s.wantAll()
	})
}

func TestVoterWithoutRoomIsNoProtectionAndMovesIfItCan(t *testing.T) {
	tier.Integration(t)
	t.Run("its last blocks can still be written", func(t *testing.T) { voterWithoutRoom(t, 0) })
	t.Run("every write fails", func(t *testing.T) { voterWithoutRoom(t, memfs.OpWrite|memfs.OpCreate) })
}

func voterWithoutRoom(t *testing.T, failing memfs.Op) {
	bubble.TestWithFailedDrive(t, func(t *testing.T) {
		s := newStore(t)
		disk := &impairedDisk{Mem: s.fs, t: t}
		disk.mount()
		s.startWithShortLogs(disk, "/b", "/c", impairedDir)
		defer s.close()
		s.awaitVoters(3, true)
		disk.capacity.Store(1) // another program takes every byte that becomes free
		if failing != 0 {
			defer disk.Inject(memfs.Fault{Ops: failing, Path: impairedDir, Err: syscall.ENOSPC})()
		}
		time.Sleep(time.Minute)
		for i := range 200 {
			s.put(fmt.Sprint(i), 100)
		}
		s.awaitVoters(2, false)
		s.close()
		s.startWithShortLogs(disk, "/b", "/c", impairedDir, "/d")
		s.awaitVoters(3, false)
		s.wantAll()
	})
}
