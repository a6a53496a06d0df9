//go:build integration

package integration

import (
	"fmt"
	"math/rand/v2"
	"strings"
	"sync"
	"testing"
	"time"

	"cairn/server/config"
	"cairn/server/status"
	"cairn/test/testkit/bubble"
	"cairn/test/testkit/harness"
	"cairn/test/testkit/memfs"
	"cairn/test/testkit/seed"
	"cairn/test/testkit/tier"
	"cairn/test/testkit/wait"
)

// openOn opens the store on drives named one by one, as ZONE+NUMBER.
func (s *store) openOn(drives ...string) {
	s.Helper()
	s.Core = harness.MustOpen(s, harness.Options{FS: s.fs, Dir: "/data", Workers: true, Log: testing.Verbose(),
		Config: func(c *config.Config) {
			c.Zones, c.DrivesPerZone = config.Default().Zones, config.Default().DrivesPerZone
			for _, name := range drives {
				c.Drives = append(c.Drives, config.DriveSpec{Path: "/mnt/" + name, Zone: name[:1]})
			}
		}})
	s.b = harness.MustMakeBucket(s, s.Core, "bucket")
}

// left waits until a drive was removed and its directory was released.
func (s *store) left(path string) {
	s.Helper()
	wait.NoError(s.T, time.Hour, func() error {
		st := s.Core.Status(s.Context())
		if len(st.Removals) == 0 && strings.Contains(strings.Join(st.Warnings, "\n"), "was retired") {
			return nil
		}
		return fmt.Errorf("%s does not leave: %+v %+v %v", path, st.Removals, st.Redundancy, st.Warnings)
	})
}

// TestDriveIsTakenAway removes a drive by command while power may fail at any moment. Then all data must be healthy
// without it, and survive the loss of any other drive.
func TestDriveIsTakenAway(t *testing.T) {
	tier.Integration(t)
	bubble.Test(t, func(t *testing.T) {
		all := []string{"a1", "a2", "a3", "b1", "b2", "c1", "c2"}
		s := &store{T: t, fs: memfs.New(), rnd: rand.New(rand.NewPCG(seed.Of(t), 0)), want: map[string][]byte{}}
		for _, name := range all {
			if err := s.fs.MkdirAll("/mnt/"+name, 0o755); err != nil {
				t.Fatal(err)
			}
		}
		s.openOn(all...)
		s.fill()
		a1 := status.RemovalTarget{Drive: "/mnt/a1"}
		plan, err := s.PlanLeave(t.Context(), a1)
		if err != nil || plan.Bytes == 0 || len(plan.Refused) > 0 {
			t.Fatalf("%+v %v", plan, err)
		}
		if _, err := s.Leave(t.Context(), a1, true, false); err != nil {
			t.Fatal(err)
		}
		var mu sync.Mutex
		var cuts []*memfs.Mem
		rest := 0
		s.fs.SetHook(func(op memfs.Op, name string) error {
			mu.Lock()
			defer mu.Unlock()
			if rest--; op&memfs.OpMutate != 0 && rest <= 0 && len(cuts) < 4 && strings.HasPrefix(name, "/mnt/a") {
				rest = 1 + s.rnd.IntN(400)
				cuts = append(cuts, s.fs.CrashClone(s.rnd.Uint64()))
			}
			return nil
		})
		meanwhile := s.noise(200_000)
		if err := s.b.Put(t.Context(), "meanwhile", meanwhile); err != nil {
			t.Fatal(err)
		}
		s.left("/mnt/a1")
		s.fs.SetHook(nil)
		if len(cuts) < 4 {
			t.Fatalf("only %d cuts", len(cuts))
		}
		for i, fs := range append(cuts, s.fs) {
			s.close()
			s.fs = fs
			if i < len(cuts) {
				s.openOn(all...)
				s.left("/mnt/a1")
				s.close()
			} else {
				s.want["meanwhile"] = meanwhile
			}
			if err := s.fs.RemoveTree("/mnt/a1"); err != nil {
				t.Fatal(err)
			}
			s.openOn(all[1:]...)
			s.wantAll()
			s.wantClean()
		}
		s.close()
	})
}
