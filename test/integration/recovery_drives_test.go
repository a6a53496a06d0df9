//go:build integration

package integration

import (
	"errors"
	"io"
	"math/rand/v2"
	"slices"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"

	"cairn/cluster/plan"
	"cairn/server/config"
	"cairn/server/core"
	"cairn/server/recovery/verify"
	"cairn/server/status"
	"cairn/storage"
	"cairn/storage/topology"
	"cairn/test/testkit"
	"cairn/test/testkit/bubble"
	"cairn/test/testkit/checker"
	"cairn/test/testkit/harness"
	"cairn/test/testkit/memfs"
	"cairn/test/testkit/seed"
	"cairn/test/testkit/tier"
	"cairn/test/testkit/wait"
)

// copyDir replaces a directory with its content in an image.
func (s *store) copyDir(image *memfs.Mem, dir string) {
	s.Helper()
	names, err := image.List(dir)
	if err == nil {
		err = errors.Join(s.fs.RemoveAll(dir), s.fs.MkdirAll(dir, 0o755))
	}
	for _, name := range names {
		if err != nil {
			break
		}
		var from, to vfs.File
		if from, err = image.Open(dir + "/" + name); err != nil {
			break
		}
		if to, err = s.fs.Create(dir+"/"+name, vfs.WriteCategoryUnspecified); err == nil {
			_, err = io.Copy(to, from)
			err = errors.Join(err, to.Close(), from.Close())
		}
	}
	if err != nil {
		s.Fatal(err)
	}
}

// survivors returns the directories of the drives of one zone and one other drive, which together have no majority in
// any group, and those of all other drives.
func (s *store) survivors() (left, gone []string) {
	s.Helper()
	t := s.Controller.Topology()
	voters := map[storage.DriveID]int{}
	for _, g := range t.Groups {
		for _, r := range g.Replicas {
			if r.Voter {
				voters[r.Drive]++
			}
		}
	}
	var zone topology.Zone
	for _, d := range t.SortedDrives() {
		if voters[d.ID] == 0 {
			zone = d.Zone
		}
	}
	other := false
	for _, d := range t.SortedDrives() {
		if d.Zone == zone || !other {
			other = other || d.Zone != zone
			left = append(left, "/data/"+d.Path)
		} else {
			gone = append(gone, "/data/"+d.Path)
		}
	}
	if len(left) != 3 || len(gone) != 3 {
		s.Fatalf("%d voters: %q stay, %q go", len(voters), left, gone)
	}
	return left, gone
}

// TestRecoverForgets recovers a store from copies of the metadata that have missed the last commands. What these
// commands wrote belongs to no object, and is removed when an operator requests it. What they removed is found to be
// lost. Everything else is unchanged.
func TestRecoverForgets(t *testing.T) {
	tier.Integration(t)
	bubble.Test(t, func(t *testing.T) {
		s := &store{T: t, fs: memfs.New(), rnd: rand.New(rand.NewPCG(seed.Of(t), 0)), want: map[string][]byte{}}
		s.open(true)
		t.Cleanup(func() { s.close() })
		s.fill()
		s.put("removed", 200_000)
		left, gone := s.survivors()
		s.close()
		image := s.fs.CrashClone(1)
		s.open(true)
		before := s.shards()
		s.del("removed")
		wait.Until(s.T, time.Minute, "its shards are gone", func() bool { return s.shards() < before })
		s.put("late", 200_000)
		delete(s.want, "late")
		s.close()
		for _, dir := range left { // their metadata is outdated
			s.copyDir(image, dir+"/raftlog")
			s.copyDir(image, dir+"/state")
		}
		for _, dir := range gone {
			if err := errors.Join(s.fs.RemoveTree(dir), s.fs.MkdirAll(dir, 0o755)); err != nil {
				t.Fatal(err)
			}
		}

		cfg := config.Default()
		cfg.DataDir, cfg.Zones, cfg.DrivesPerZone = "/data", 3, 2
		for _, lost := range [][]string{nil, gone, gone} { // the plan, the recovery, and the recovery again
			plan, err := core.RecoverStopped(t.Context(), cfg, core.Env{FS: s.fs}, "", lost, lost == nil)
			if err != nil {
				t.Fatal(err)
			}
			if lost == nil && (len(plan.Groups) != 2 || !slices.Equal(plan.Lost, gone)) {
				t.Fatalf("%+v; %q are gone", plan, gone)
			}
		}
		s.open(true)
		s.wantAll()
		if _, err := s.b.Get(t.Context(), "late"); !errors.Is(err, checker.ErrNotFound) {
			t.Errorf("what was forgotten: %v", err)
		}
		s.put("new", 300_000)
		wait.Until(s.T, time.Hour, "the new drives are filled", func() bool { r, _ := s.look(); return r.DirtySlots == 0 })

		rep := s.verify(false)
		wait.Until(s.T, time.Hour, "new copies of the metadata, too", func() bool {
			rep = s.verify(false)
			return !slices.ContainsFunc(rep.Problems, func(p status.Problem) bool { return p.Key == "" })
		})
		lost := false
		for _, p := range rep.Problems {
			switch {
			case p.Kind == verify.KindLost && p.Key == "removed":
				lost = true
			case p.Key != "removed":
				t.Errorf("%+v", p)
			}
		}
		if !lost || count(rep, "young shards") == 0 {
			t.Errorf("%+v %+v", rep.Counts, rep.Problems)
		}
		wait.Until(s.T, time.Hour, "the drives were searched", func() bool { return s.Controller.Topology().Relink == 0 })
		s.close()
		time.Sleep(35 * 24 * time.Hour) // until the next scrub is due; the store is closed, because this would take long otherwise
		s.open(false)
		s.Groups.ClientAgrees(time.Now())
		s.step(s.Repair.Census)
		if r, _ := s.look(); r.LostObjects != 1 || r.Lost[0].Key != "removed" {
			t.Errorf("status: %+v", r)
		}
		if rep := s.verify(false); slices.ContainsFunc(rep.Problems, func(p status.Problem) bool { return p.Kind == verify.KindUnreferenced }) {
			t.Errorf("what the forgotten write left is not kept: %+v", rep.Problems)
		}
		if released, err := s.Relinker.ReleaseUnnamed(t.Context()); err == nil || released {
			t.Fatal("released although an object lacks data")
		}
		s.del("removed")
		if released, err := s.Relinker.ReleaseUnnamed(t.Context()); err != nil || !released {
			t.Fatal(released, err)
		}
		if rep := s.verify(false); !slices.ContainsFunc(rep.Problems, func(p status.Problem) bool { return p.Kind == verify.KindUnreferenced && p.Key == "late" }) {
			t.Errorf("nobody finds what the forgotten write left: %+v", rep.Problems)
		}
		time.Sleep(5 * time.Minute) // an overdue scrub waits after a start
		s.step(s.Repair.Scrub)
		s.wantClean()
		s.wantAll()
	})
}

// TestRecoverFindsEncryptedObjects recovers a store from copies of the metadata that have missed the encryption of all
// objects in place.
func TestRecoverFindsEncryptedObjects(t *testing.T) {
	tier.Integration(t)
	harness.Unencrypted(t)
	bubble.Test(t, func(t *testing.T) {
		s := &store{T: t, fs: memfs.New(), rnd: rand.New(rand.NewPCG(seed.Of(t), 0)), want: map[string][]byte{}}
		s.open(true)
		t.Cleanup(func() { s.close() })
		s.fill()
		left, gone := s.survivors()
		s.close()
		image := s.fs.CrashClone(1)
		s.open(true)
		s.encryptAll()
		s.close()
		for _, dir := range left {
			s.copyDir(image, dir+"/raftlog")
			s.copyDir(image, dir+"/state")
		}
		for _, dir := range gone {
			if err := errors.Join(s.fs.RemoveTree(dir), s.fs.MkdirAll(dir, 0o755)); err != nil {
				t.Fatal(err)
			}
		}
		cfg := config.Default()
		cfg.DataDir, cfg.Zones, cfg.DrivesPerZone = "/data", 3, 2
		if _, err := core.RecoverStopped(t.Context(), cfg, core.Env{FS: s.fs}, "", gone, false); err != nil {
			t.Fatal(err)
		}
		s.open(true)
		s.wantRestored()
		wait.Until(s.T, time.Hour, "the new drives are filled", func() bool { r, _ := s.look(); return r.DirtySlots == 0 })
		s.wantAll()
	})
}

func TestRecoveredRuleWaitsForTheConfirmation(t *testing.T) {
	tier.Integration(t)
	bubble.Test(t, func(t *testing.T) {
		s := newStore(t)
		s.day = 4 * time.Minute
		s.accounts = []config.Account{{Name: "tester", ID: harness.Account.ID, AccessKey: "TESTER", SecretKey: "tester-secret"}}
		s.open(true)
		t.Cleanup(func() { s.close() })
		s.put("logs/a", 200_000)
		s.rules(expiring("logs/", 1))
		left, gone := s.survivors()
		s.close()
		image := s.fs.CrashClone(1)
		s.open(true)
		s.rules()
		s.close()
		time.Sleep(3 * s.day)
		for _, dir := range left {
			s.copyDir(image, dir+"/raftlog")
			s.copyDir(image, dir+"/state")
		}
		for _, dir := range gone {
			testkit.Must(t, s.fs.RemoveTree(dir))
			testkit.Must(t, s.fs.MkdirAll(dir, 0o755))
		}
		cfg := config.Default()
		cfg.DataDir, cfg.Zones, cfg.DrivesPerZone = "/data", 3, 2
		_, err := core.RecoverStopped(t.Context(), cfg, core.Env{FS: s.fs}, "", gone, false)
		testkit.Must(t, err)
		s.open(true)
		if time.Sleep(s.day); !s.is("logs/a") {
			t.Fatal("a rule that was removed has deleted the object, want it to wait")
		}
		if s.Failover.MayServe(t.Context()) == nil {
			t.Error("the recovered permissions apply, want them to wait")
		}
		plan, err := s.Failover.PlanHold(t.Context())
		testkit.Must(t, err)
		testkit.Must(t, s.Failover.ConfirmHold(t.Context(), plan.Token))
		if time.Sleep(s.day); s.is("logs/a") {
			t.Error("the object still exists, want the confirmed rule to delete it")
		}
	})
}

func TestRulesWaitAfterTheRecoveryOfOnlyARange(t *testing.T) {
	tier.Integration(t)
	t.Parallel()
	bubble.Test(t, func(t *testing.T) {
		s := newFew(t, 6)
		s.config = func(cfg *config.Config) { cfg.MetaVoters = 3 }
		s.mustOpen()
		defer s.close()
		s.rules(expiring("logs/", 1))
		s.waitHealthy(3)
		gone := s.separateRange()
		s.close()
		for _, dir := range gone {
			testkit.Must(t, errors.Join(s.fs.RemoveTree(dir), s.fs.MkdirAll(dir, 0o755)))
		}
		plan := s.recover()
		if len(plan.Groups) == 0 || plan.Groups[0].ID == uint64(topology.SystemGroup) {
			t.Fatalf("the plan is %+v, want one for ranges only", plan)
		}
		s.recover(plan.Lost...)
		s.mustOpen()
		if s.Failover.MayExpire(t.Context()) == nil {
			t.Error("the lifecycle rule runs, although the range may have lost legal holds")
		}
	})
}

// separateRange moves a voter, and returns two drives that are a majority of the first range, but not of the system group.
func (s *few) separateRange() []string {
	t := s.Controller.Topology()
	voters := t.Groups[topology.FirstRange].Replicas
	swap := plan.Swap{From: voters[0].Drive}
	for _, d := range t.SortedDrives() {
		isHere := func(r topology.Replica) bool { return r.Drive == d.ID }
		if !slices.ContainsFunc(slices.Concat(voters, t.Groups[topology.SystemGroup].Replicas), isHere) {
			swap.To = d.ID
		}
	}
	s.Controller.MoveVoter(topology.FirstRange, swap)
	time.Sleep(30 * time.Second)
	return []string{s.Controller.DriveDir(t.Drives[swap.To]), s.Controller.DriveDir(t.Drives[voters[1].Drive])}
}
