//go:build integration

package integration

import (
	"fmt"
	"math/rand/v2"
	"strings"
	"testing"
	"time"

	"cairn/cluster/plan"
	"cairn/server/config"
	"cairn/server/status"
	"cairn/storage/base/errs"
	"cairn/storage/drive"
	"cairn/test/testkit"
	"cairn/test/testkit/bubble"
	"cairn/test/testkit/harness"
	"cairn/test/testkit/memfs"
	"cairn/test/testkit/seed"
	"cairn/test/testkit/tier"
	"cairn/test/testkit/wait"
)

// openInZones opens the store on /mnt/0, /mnt/1 and so on, configured in these zones.
func (s *store) openInZones(zones ...string) {
	s.Helper()
	s.Core = harness.MustOpen(s, harness.Options{FS: s.fs, Dir: "/data", Workers: true, Log: testing.Verbose(),
		Config: func(c *config.Config) {
			c.Zones, c.DrivesPerZone = config.Default().Zones, config.Default().DrivesPerZone
			for i, zone := range zones {
				c.Drives = append(c.Drives, config.DriveSpec{Path: fmt.Sprint("/mnt/", i), Zone: zone})
			}
		}})
	s.b = harness.MustMakeBucket(s, s.Core, "bucket")
}

// awaitZones waits until the drives work in these zones, in the order of their paths, and any zone may fail.
// They share a file system here, so only the planned protection can show that.
func (s *store) awaitZones(want string) {
	s.Helper()
	wait.NoError(s.T, time.Hour, func() error {
		st, zones := s.Status(s.Context()), ""
		for _, d := range s.Controller.DriveStatus() {
			if d.Open {
				zones += string(d.Drive.Zone)
			}
		}
		if old := plan.NeedReencoding(s.Controller.Topology()); zones != want || !st.Protection.Planned.Zone || len(old) > 0 {
			return fmt.Errorf("zones %s, %d outgrown groups: %s %v", zones, len(old), st.Protection.Text, st.Warnings)
		}
		return nil
	})
}

// TestDrivesChangeZones splits six drives of one zone into three zones, with a power cut directly after each change.
// Then the store must start with any configuration, replace a drive in its new zone, and survive the loss of a zone.
func TestDrivesChangeZones(t *testing.T) {
	tier.Integration(t)
	bubble.Test(t, func(t *testing.T) {
		s := &store{T: t, fs: memfs.New(), rnd: rand.New(rand.NewPCG(seed.Of(t), 0)), want: map[string][]byte{}}
		for i := range 6 {
			testkit.Must(t, s.fs.MkdirAll(fmt.Sprint("/mnt/", i), 0o755))
		}
		old := strings.Split("aaaaaa", "")
		s.openInZones(old...)
		defer func() { s.close() }()
		s.fill()
		for change, kind := range map[status.ZoneChange]errs.Kind{
			{Drive: "/mnt/9", Zone: "b"}: errs.NotFound, {Drive: "/mnt/1", Zone: "B b"}: errs.InvalidArgument, {Drive: "/mnt/1"}: errs.InvalidArgument,
			{Zone: "b"}: errs.InvalidArgument, {Node: "node-1", Zone: "b"}: errs.InvalidRequest,
		} {
			if _, err := s.SetZone(t.Context(), change); !errs.Is(err, kind) {
				t.Errorf("%+v: %v, want %v", change, err, kind)
			}
		}
		var last status.ZonePlan
		for i, zone := range []string{"b", "C", "B", "c"} { // capitals name the same zones
			wait.NoError(t, time.Hour, func() (err error) { // the power cut may have left something to repair
				last, err = s.SetZone(t.Context(), status.ZoneChange{Drive: fmt.Sprint("/mnt/", i+2), Zone: zone, Lower: true})
				return err
			})
			cut := s.fs.CrashClone(s.rnd.Uint64())
			s.close()
			s.fs = cut
			s.openInZones(old...)
			s.put(fmt.Sprint("after", i), 300_000)
		}
		if !last.Finally.Planned.Zone || last.RewriteBytes == 0 {
			t.Errorf("the last plan: %+v", last)
		}
		s.awaitZones("aabcbc")
		if got := s.Status(t.Context()).Protection.Planned; got != last.Finally.Planned {
			t.Errorf("%+v, planned was %+v", got, last.Finally)
		}

		for _, zones := range [][]string{strings.Split("aabcbc", ""), make([]string, 6), old} {
			s.close()
			s.openInZones(zones...)
			s.awaitZones("aabcbc")
		}
		s.close()
		testkit.Must(t, s.fs.RemoveTree("/mnt/5"))
		s.openInZones(old...)
		wait.NoError(t, time.Minute, func() error {
			if _, err := s.SetZone(t.Context(), status.ZoneChange{Drive: "/mnt/4", Zone: "a", Plan: true}); !errs.Is(err, errs.Conflict) || !strings.Contains(err.Error(), "/mnt/5 is down") {
				return fmt.Errorf("with a drive that is down: %v", err)
			}
			return nil
		})
		testkit.Must(t, s.fs.MkdirAll("/mnt/5", 0o755))
		s.awaitZones("aabcbc")
		s.wantClean()
		s.close()
		for _, dir := range []string{"/mnt/3", "/mnt/5"} {
			if id, err := drive.ReadIdentity(s.fs, dir); err != nil || id.Zone != "c" {
				t.Errorf("%s: got the identity %+v (%v), want zone c", dir, id, err)
			}
			testkit.Must(t, s.fs.RemoveTree(dir))
		}
		s.openInZones(old...)
		s.wantAll()
	})
}
