//go:build integration

package integration

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"path"
	"slices"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"cairn/cluster/raft/multiraft"
	"cairn/server/config"
	"cairn/server/core"
	"cairn/server/status"
	"cairn/storage"
	"cairn/storage/drive/vfsx"
	"cairn/storage/topology"
	"cairn/test/testkit/bubble"
	"cairn/test/testkit/checker"
	"cairn/test/testkit/harness"
	"cairn/test/testkit/memfs"
	"cairn/test/testkit/seed"
	"cairn/test/testkit/tier"
	"cairn/test/testkit/wait"
)

// few is a single-node store with few drives, each of which can be removed.
type few struct {
	*store
	config func(*config.Config)
	tune   func(*core.Tuning)
	env    func(*core.Env)
}

func driveDir(i int) string { return fmt.Sprintf("/data/zone-a/drive-%d", i) }
func awayDir(i int) string  { return fmt.Sprintf("/away/drive-%d", i) }

// lose removes a drive as if its disk were unplugged.
func (s *few) lose(i int) {
	s.Helper()
	if err := errors.Join(s.fs.MkdirAll("/away", 0o755), s.fs.Rename(driveDir(i), awayDir(i))); err != nil {
		s.Fatal(err)
	}
}

// bring returns the drive unchanged.
func (s *few) bring(i int) {
	s.Helper()
	if err := s.fs.Rename(awayDir(i), driveDir(i)); err != nil {
		s.Fatal(err)
	}
}

func (s *few) close() {
	if s.Core != nil {
		s.store.close()
		s.Core = nil
	}
}

// startPatience is how long a start can wait for missing drives.
const startPatience = 45 * time.Second

func (s *few) tryOpen() error {
	ctx, cancel := context.WithTimeout(s.Context(), startPatience)
	defer cancel()
	c, err := harness.Open(ctx, harness.Options{FS: s.fs, Dir: "/data", Zones: 1, DrivesPerZone: s.drives, Workers: true, Log: testing.Verbose(), Config: s.config, Tune: s.tune, Env: s.env})
	if err != nil {
		return err
	}
	s.Core = c
	s.b, err = harness.MakeBucket(s.Context(), c, "bucket")
	return err
}

func (s *few) mustOpen() {
	s.Helper()
	if err := s.tryOpen(); err != nil {
		s.Fatal(err)
	}
}

// recover runs 'cairn recover' on the stopped store: without names, it only returns the plan.
func (s *few) recover(lost ...string) status.RecoverPlan {
	s.Helper()
	cfg := config.Default()
	cfg.DataDir, cfg.Zones, cfg.DrivesPerZone = "/data", max(1, s.zones), s.drives
	plan, err := core.RecoverStopped(s.Context(), cfg, core.Env{FS: s.fs}, "", lost, len(lost) == 0)
	if err != nil {
		s.Fatal(err)
	}
	return plan
}

// wantNoStart checks that the store does not start, and that both the error and 'cairn recover' say how to continue.
func (s *few) wantNoStart(missing int) {
	s.Helper()
	if err := s.tryOpen(); err == nil || !strings.Contains(err.Error(), "cairn recover") {
		s.Fatalf("the start returns %v, want a refusal that names 'cairn recover'", err)
	}
	if plan := s.recover(); !slices.Equal(plan.Lost, []string{driveDir(missing)}) {
		s.Fatalf("the plan is %+v, want one that gives up drive %d", plan, missing)
	}
}

// waitAlone waits until all groups have one voter.
func (s *few) waitAlone() {
	s.Helper()
	wait.Until(s.T, time.Minute, "one voter in each group", func() bool {
		for _, g := range s.Controller.Topology().Groups {
			if len(slices.DeleteFunc(slices.Clone(g.Replicas), func(r topology.Replica) bool { return !r.Voter })) != 1 {
				return false
			}
		}
		return true
	})
}

// failMetadata makes the groups continue without a drive, which leaves no goroutines behind. Stop the store soon.
func (s *few) failMetadata(i int) {
	s.Helper()
	for _, d := range s.Controller.Drives() {
		if d.Dir() == driveDir(i) {
			<-s.Groups.DropDrive(d.Identity().DriveID)
		}
	}
	s.waitAlone()
}

// voters returns the smallest number of running voters in a metadata group.
func (s *store) voters() (least int) {
	least = 99
	for _, g := range s.Groups.Status() {
		n := 0
		for _, r := range g.Replicas {
			if r.Voter && r.State == multiraft.ReplicaRunning {
				n++
			}
		}
		least = min(least, n)
	}
	return least
}

// healthy reports whether the store has as many voters as it should, and each drive has everything that belongs there.
func (s *few) healthy(voters int) bool {
	for _, pg := range s.Controller.Topology().PGs {
		if slices.ContainsFunc(pg.DirtySince, func(e storage.Epoch) bool { return e != 0 }) {
			return false
		}
	}
	return s.voters() == voters && len(s.Controller.Drives()) == s.drives
}

func (s *few) waitHealthy(voters int) {
	s.Helper()
	wait.Until(s.T, 5*time.Minute, fmt.Sprintf("healthy with %d voters", voters), func() bool { return s.healthy(voters) })
	time.Sleep(300 * time.Millisecond) // until both drives are known to be current
}

func newFew(t *testing.T, drives int) *few {
	s := &few{store: newStore(t)}
	s.drives = drives
	return s
}

// live runs a test in real time. A failed drive leaves goroutines behind that never end, and a bubble would wait for
// them.
func live(t *testing.T, test func(*few)) {
	t.Parallel()
	s := newFew(t, 2)
	s.tune = func(t *core.Tuning) {
		t.Controller.Tick, t.Controller.HangAfter, t.Controller.PairWait = 100*time.Millisecond, 2*time.Second, time.Second
	}
	s.mustOpen()
	t.Cleanup(func() { s.close() })
	s.waitHealthy(2)
	test(s)
}

// TestTwoDrivesLoseOne checks that either drive can be lost at any time. Writes continue, and all data is available,
// even after a start without the drive.
func TestTwoDrivesLoseOne(t *testing.T) {
	tier.Integration(t)
	for lost := 1; lost <= 2; lost++ {
		t.Run(fmt.Sprint(lost), func(t *testing.T) {
			live(t, func(s *few) {
				s.fill()
				s.lose(lost)
				s.put("alone", 50_000)
				s.fill()
				s.wantAll()
				s.waitAlone()
				s.close()
				s.mustOpen()
				s.put("alone from the start", 50_000)
				s.wantAll()
				s.bring(lost)
				s.waitHealthy(2)
				s.put("both", 50_000)
				s.lose(3 - lost)
				s.put("the other one", 50_000)
				s.wantAll()
			})
		})
	}
}

// TestTwoDrivesOneHangs checks that a drive that does not respond counts as failed after a while, and that writes
// continue.
func TestTwoDrivesOneHangs(t *testing.T) {
	tier.Integration(t)
	for hung := 1; hung <= 2; hung++ {
		t.Run(fmt.Sprint(hung), func(t *testing.T) {
			live(t, func(s *few) {
				s.put("before", 50_000)
				release := make(chan struct{})
				t.Cleanup(func() { close(release) })
				s.fs.SetHook(func(_ memfs.Op, path string) error {
					if strings.HasPrefix(path, driveDir(hung)) {
						<-release
					}
					return nil
				})
				began := time.Now()
				for i := range 5 {
					key, p := fmt.Sprint("hung ", i), s.noise(3000)
					wait.NoError(t, time.Minute, func() error { return s.b.Put(t.Context(), key, p) })
					s.want[key] = p
				}
				t.Logf("%v until five writes succeeded", time.Since(began))
				s.wantAll()
			})
		})
	}
}

// TestTwoDrivesOneIsFull has other programs that fill one of the drives to the last byte. Writes must continue, and the
// drive must return when it has space again.
func TestTwoDrivesOneIsFull(t *testing.T) {
	tier.Integration(t)
	for full := 1; full <= 2; full++ {
		t.Run(fmt.Sprint(full), func(t *testing.T) {
			live(t, func(s *few) {
				s.put("before", 50_000)
				s.fs.Inject(memfs.Fault{Path: driveDir(full), Ops: memfs.OpWrite | memfs.OpCreate | memfs.OpMkdir, Err: syscall.ENOSPC})
				for i := range 10 {
					s.put(fmt.Sprint("full ", i), 500+i*10_000)
				}
				s.wantAll()
			})
		})
	}
}

// TestTwoDrivesForbiddenOrder checks the order that must never work: drive 2 is lost, drive 1 accepts writes alone, and
// a later start finds only drive 2.
func TestTwoDrivesForbiddenOrder(t *testing.T) {
	tier.Integration(t)
	bubble.Test(t, func(t *testing.T) {
		s := newFew(t, 2)
		s.mustOpen()
		t.Cleanup(func() { s.close() })
		s.waitHealthy(2)
		s.put("both", 50_000)
		s.failMetadata(2)
		s.put("alone", 500)
		s.close()
		s.lose(1)
		s.wantNoStart(1)
		s.bring(1)
		s.mustOpen()
		s.wantAll()
		s.waitHealthy(2)
		s.wantAll()

		// The data directory is lost. Both drives together are enough for a start, but one is not, because it may be
		// outdated.
		s.close()
		s.loseDataDir()
		s.lose(1)
		if err := s.tryOpen(); err == nil || !strings.Contains(err.Error(), driveDir(1)) || !strings.Contains(err.Error(), "cairn recover") {
			t.Fatalf("a start with one drive and without the data directory: %v", err)
		} else {
			t.Log(err)
		}
		s.bring(1)
		s.mustOpen()
		s.wantAll()
		s.waitHealthy(2)
	})
}

// loseDataDir removes all files of the data directory, but no drive.
func (s *few) loseDataDir() {
	s.Helper()
	names, err := s.fs.List("/data")
	for _, name := range names {
		if name != "zone-a" {
			err = errors.Join(err, s.fs.RemoveTree("/data/"+name))
		}
	}
	if err != nil {
		s.Fatal(err)
	}
}

// TestTwoDrivesMountedLate checks that a start waits for a disk that is mounted late.
func TestTwoDrivesMountedLate(t *testing.T) {
	tier.Integration(t)
	for _, late := range []time.Duration{3 * time.Second, 30 * time.Second} {
		bubble.Test(t, func(t *testing.T) {
			s := newFew(t, 2)
			s.mustOpen()
			t.Cleanup(func() { s.close() })
			s.waitHealthy(2)
			s.put("before", 50_000)
			s.close()
			s.lose(1)
			mounted := time.AfterFunc(late, func() { s.bring(1) })
			defer mounted.Stop()
			began := time.Now()
			s.mustOpen()
			if took := time.Since(began); took > late+3*time.Second || s.voters() != 2 {
				t.Errorf("with a drive that is %v late, the start took %v and has %d voters, want both at once", late, took, s.voters())
			}
			s.put("after", 50_000)
			s.waitHealthy(2)
			s.wantAll()
		})
	}
}

// TestConvertedStoreGrowsFromOneDriveToThreeAndShrinks has a second copy of the metadata from two drives on.
func TestConvertedStoreGrowsFromOneDriveToThreeAndShrinks(t *testing.T) {
	tier.Integration(t)
	bubble.Test(t, func(t *testing.T) {
		s := newFew(t, 1)
		s.tune = func(t *core.Tuning) { t.Controller.Format = topology.Format2 }
		s.mustOpen()
		t.Cleanup(func() { s.close() })
		s.fill()
		s.close()
		s.drives = 2
		s.mustOpen()
		time.Sleep(10 * time.Minute) // until the data of the single drive is rewritten
		s.waitHealthy(2)
		s.close()
		s.drives = 3
		s.mustOpen()
		s.waitHealthy(3)
		s.wantAll()
		for _, d := range s.Controller.Topology().SortedDrives() {
			if d.Path == "zone-a/drive-2" {
				if err := s.Controller.RetireDrive(t.Context(), d.ID, true); err != nil {
					t.Fatal(err)
				}
			}
		}
		wait.Until(s.T, time.Hour, "two drives are left", func() bool { return len(s.Controller.Drives()) == 2 && s.voters() == 2 })
		s.wantAll()
		s.close()
		s.lose(1) // drive 3 has everything
		s.recover(driveDir(1))
		s.mustOpen()
		s.put("alone", 3000)
		s.wantAll()
	})
}

// outages is a store with two drives over many starts, each of which ends with a power cut.
type outages struct {
	*few
	chk      *checker.Checker
	upToDate [2]bool // drives that certainly have all metadata
	healthy  bool    // and all data
	blank    bool    // a drive was replaced since the store last ran
	told     []string
}

func (h *outages) tell(format string, args ...any) {
	h.told = append(h.told, fmt.Sprintf(format, args...))
}

// move moves a directory permanently.
func (h *outages) move(from, to string) {
	h.Helper()
	if _, err := h.fs.Stat(from); err != nil {
		return
	}
	if err := errors.Join(h.fs.Rename(from, to), vfsx.SyncDir(h.fs, path.Dir(from)), vfsx.SyncDir(h.fs, path.Dir(to))); err != nil {
		h.Fatal(err)
	}
}

// prepare decides which drives the next start finds, and which come later.
func (h *outages) prepare() (here [2]bool, anyLate bool, late func()) {
	late = func() {}
	for i := range 2 {
		other := 1 - i
		switch n := h.rnd.IntN(8); {
		case n < 4:
			h.move(awayDir(i+1), driveDir(i+1))
			here[i] = true
		case n < 6:
			h.move(driveDir(i+1), awayDir(i+1))
		case n == 6 && h.healthy && h.upToDate[other]:
			h.tell("drive %d is replaced", i+1)
			for _, dir := range []string{driveDir(i + 1), awayDir(i + 1)} {
				if _, err := h.fs.Stat(dir); err == nil {
					if err := h.fs.RemoveTree(dir); err != nil {
						h.Fatal(err)
					}
				}
			}
			// Without the sync of /away, the next power cut could bring back a part of the removed drive.
			if err := errors.Join(h.fs.MkdirAll(driveDir(i+1), 0o755), vfsx.SyncDir(h.fs, "/data/zone-a"), vfsx.SyncDir(h.fs, "/away")); err != nil {
				h.Fatal(err)
			}
			h.upToDate[i], h.healthy, h.blank = false, false, true
		default:
			h.move(driveDir(i+1), awayDir(i+1))
			after, before, fs := time.Duration(h.rnd.IntN(30_000))*time.Millisecond, late, h.fs
			h.tell("drive %d comes %v late", i+1, after)
			anyLate = true
			late = func() {
				before()
				time.AfterFunc(after, func() {
					if _, err := fs.Stat(awayDir(i + 1)); err == nil {
						_ = errors.Join(fs.Rename(awayDir(i+1), driveDir(i+1)), vfsx.SyncDir(fs, "/away"), vfsx.SyncDir(fs, "/data/zone-a"))
					}
				})
			}
		}
	}
	return here, anyLate, late
}

// run starts the store, works on it until the power fails, and continues with what is left.
func (h *outages) run() {
	h.Helper()
	here, anyLate, late := h.prepare()
	h.tell("start with %v; up to date %v, healthy %v", here, h.upToDate, h.healthy)
	late()
	if err := h.tryOpen(); err != nil {
		if here == [2]bool{true, true} && !h.blank {
			h.Fatalf("both drives are there, and the store does not start: %v", err)
		}
		h.tell("%v", err)
		time.Sleep(30 * time.Second) // until the late ones are there
		if !(here[0] && h.upToDate[0] || here[1] && h.upToDate[1]) {
			return
		}
		h.recover(h.recover().Lost...) // the operator knows that the remaining drive is up to date
		h.mustOpen()
	}
	h.blank = false
	var mu sync.Mutex
	var left *memfs.Mem
	var known *checker.Checker
	stop, ops := make(chan struct{}), h.rnd.IntN(4000)
	seed := h.rnd.Uint64()
	h.fs.SetHook(func(op memfs.Op, _ string) error {
		mu.Lock()
		defer mu.Unlock()
		if ops--; op&memfs.OpMutate != 0 && ops <= 0 && left == nil {
			known = h.chk.Clone()
			left = h.fs.CrashClone(seed)
			close(stop)
		}
		return nil
	})
	if here != [2]bool{true, true} {
		h.healthy = false
		for i := range here { // with a late drive, the store may have started from that one
			h.upToDate[i] = here[i] && (h.upToDate[i] || !anyLate)
		}
	}
	well := 0
	for running := true; running; {
		select {
		case <-stop:
			running = false
		default:
			if err := h.chk.Step(h.Context(), h.b, h.rnd, []string{"a", "b", "c", "d", "e"}); err != nil {
				h.Fatal(err)
			}
			time.Sleep(time.Duration(h.rnd.IntN(300)) * time.Millisecond)
			if well++; !h.few.healthy(2) {
				well = 0
			}
		}
	}
	h.fs.SetHook(nil)
	if well > 10 {
		h.healthy, h.upToDate = true, [2]bool{true, true}
	}
	h.close()
	known.Widen(h.chk)
	h.fs, h.chk = left, known
}

// TestTwoDrivesHistories runs histories of power failures, and of drives that are missing, late or replaced at the next
// start. Acknowledged data is available whenever the store is running, deleted data never returns, and one drive that
// is up to date is enough to recover.
func TestTwoDrivesHistories(t *testing.T) {
	tier.Integration(t)
	rnd := rand.New(rand.NewPCG(seed.Of(t), 7))
	for range 6 {
		bubble.Test(t, func(t *testing.T) {
			h := &outages{few: newFew(t, 2), chk: checker.New(rnd.Uint64() >> 32)}
			h.rnd = rnd
			defer func() {
				if t.Failed() {
					t.Log(strings.Join(h.told, "\n"))
				}
			}()
			h.mustOpen()
			defer func() { h.close() }()
			h.waitHealthy(2)
			h.close()
			if err := errors.Join(h.fs.MkdirAll("/away", 0o755), vfsx.SyncDir(h.fs, "/")); err != nil {
				t.Fatal(err)
			}
			h.healthy, h.upToDate = true, [2]bool{true, true}
			for range 12 {
				h.run()
			}
			for i := range 2 {
				h.move(awayDir(i+1), driveDir(i+1))
			}
			if h.blank {
				h.recover(h.recover().Lost...)
			}
			h.mustOpen()
			h.rejoinWaiting() // a power cut can leave an unacknowledged change only on a drive that is then given up
			h.waitHealthy(2)
			if err := h.chk.Verify(t.Context(), h.b); err != nil {
				t.Fatal(err)
			}
		})
	}
}

// TestTwoZonesLoseOne checks a store with two zones, each of which has one voter. Either zone can be lost, however many
// drives it has.
func TestTwoZonesLoseOne(t *testing.T) {
	for _, lost := range []string{"/data/zone-a", "/data/zone-b"} {
		bubble.Test(t, func(t *testing.T) {
			s := newFew(t, 2)
			s.zones = 2
			s.open(true)
			t.Cleanup(func() { s.close() })
			s.fill()
			time.Sleep(10 * time.Second)
			wait.Until(t, time.Minute, "a voter in each zone", func() bool { return s.voters() == 2 })
			s.close()
			if err := s.fs.Rename(lost, "/away"); err != nil {
				t.Fatal(err)
			}
			s.recover(s.recover().Lost...)
			s.open(true)
			s.wantAll()
			s.put("alone", 500)
			s.wantAll()
		})
	}
}

// TestTwoDrivesRecover has an operator who gives up the drive with the latest changes. The store continues with the
// other drive, and sets aside the metadata of the one that was given up.
func TestTwoDrivesRecover(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		s := newFew(t, 2)
		s.mustOpen()
		t.Cleanup(func() { s.close() })
		s.waitHealthy(2)
		s.put("both", 500)
		s.failMetadata(2)
		s.put("given up", 500)
		delete(s.want, "given up")
		s.close()
		s.lose(1)
		s.recover(driveDir(1))
		s.mustOpen()
		s.wantAll()
		s.put("after", 500)
		s.close()
		s.lose(2)
		s.bring(1)
		s.wantNoStart(2)
		s.bring(2)
		s.mustOpen()
		if n := s.rejoinWaiting(); n != 1 {
			t.Errorf("%d drives wait for the operator, want the one with the latest changes", n)
		}
		s.waitHealthy(2)
		s.wantAll()
		s.wantAside(1, 1)
	})
}

// TestTwoDrivesPowerCutWhileOneJoins cuts the power at each step by which a drive gets its votes, and then loses that
// drive. The other one has everything, so the store must start, or 'cairn recover' must know what to give up.
func TestTwoDrivesPowerCutWhileOneJoins(t *testing.T) {
	tier.Integration(t)
	for _, how := range []string{"new", "given up"} {
		t.Run(how, func(t *testing.T) {
			bubble.Test(t, func(t *testing.T) {
				s := newFew(t, 2)
				s.mustOpen()
				t.Cleanup(func() { s.close() })
				s.waitHealthy(2)
				s.put("before", 500)
				s.close()
				s.lose(2)
				s.recover(driveDir(2))
				if how == "given up" {
					s.bring(2)
				} else if err := errors.Join(s.fs.RemoveTree(awayDir(2)), s.fs.MkdirAll(driveDir(2), 0o755)); err != nil {
					t.Fatal(err)
				}
				if err := errors.Join(vfsx.SyncDir(s.fs, "/away"), vfsx.SyncDir(s.fs, "/data/zone-a")); err != nil {
					t.Fatal(err)
				}
				var mu sync.Mutex
				var cuts []*memfs.Mem
				fs := s.fs
				fs.SetHook(func(op memfs.Op, name string) error {
					if op == memfs.OpSync && strings.HasPrefix(name, driveDir(1)+"/raftlog") {
						mu.Lock()
						defer mu.Unlock()
						cuts = append(cuts, fs.CrashClone(uint64(len(cuts))))
					}
					return nil
				})
				s.mustOpen()
				s.waitHealthy(2)
				s.close()
				fs.SetHook(nil)
				for i, cut := range cuts {
					s.fs = cut
					s.lose(2)
					if err := s.tryOpen(); err != nil {
						plan := s.recover()
						if !slices.Equal(plan.Lost, []string{driveDir(2)}) {
							t.Errorf("cut %d of %d: the plan is %+v, after %v", i, len(cuts), plan, err)
							continue
						}
						s.recover(plan.Lost...)
						s.mustOpen()
					}
					s.wantAll()
					s.close()
				}
			})
		})
	}
}

func TestRecoveryOfADriveThatIsKnownToBeBehindHoldsPermissions(t *testing.T) {
	tier.Integration(t)
	t.Parallel()
	bubble.Test(t, func(t *testing.T) {
		s := newFew(t, 2)
		s.mustOpen()
		defer s.close()
		s.waitHealthy(2)
		s.rules(expiring("logs/", 1)) // a store without rules or users needs no confirmation
		s.failMetadata(2)
		s.close()
		s.lose(1)
		if plan := s.recover(s.recover().Lost...); plan.ConfirmsAccess {
			t.Error("the recovery confirms the permissions of a drive that drives.json shows to be behind")
		}
		s.mustOpen()
		if s.Failover.MayServe(t.Context()) == nil {
			t.Error("the outdated permissions apply, want them to wait")
		}
	})
}
