//go:build integration

package integration

import (
	"bytes"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"

	"cairn/server/config"
	"cairn/server/core"
	"cairn/server/status"
	"cairn/storage/base/errs"
	"cairn/storage/drive/vfsx"
	"cairn/test/testkit/bubble"
	"cairn/test/testkit/harness"
	"cairn/test/testkit/memfs"
	"cairn/test/testkit/seed"
	"cairn/test/testkit/tier"
	"cairn/test/testkit/wait"
)

// smallDisks is a file system on which each drive has its own disk.
type smallDisks struct {
	*memfs.Mem
	bytes uint64 // of each
}

func (f smallDisks) GetDiskUsage(name string) (vfs.DiskUsage, error) {
	dir := strings.TrimSuffix(name, "/extents") // an open drive has another path than in the configuration, see vfsx.Hold
	if zone, drive, ok := strings.Cut(name, "/drive-"); ok {
		number, _, _ := strings.Cut(drive, "/")
		dir = zone + "/drive-" + number
	}
	used := min(f.bytes, uint64(f.UsedBelow(dir)))
	return vfs.DiskUsage{TotalBytes: f.bytes, UsedBytes: used, AvailBytes: f.bytes - used}, nil
}

const (
	diskBytes = 64 << 20
	slowBytes = 1e6 // a second
)

// openSmall opens the store with this many drives in one zone, each with its own small disk.
func (s *store) openSmall(drives int) {
	s.Helper()
	var fs vfsx.FS = smallDisks{s.fs, diskBytes}
	if s.disks != nil {
		fs = s.disks
	}
	s.Core = harness.MustOpen(s, harness.Options{
		FS: fs, Dir: "/data", Zones: 1, DrivesPerZone: drives, Workers: true, Log: testing.Verbose(),
		Config: func(c *config.Config) { c.Reserve = diskBytes / 100 },
		Tune: func(t *core.Tuning) {
			t.Raft.HeartbeatTimeout, t.Raft.CommitTimeout = 200*time.Millisecond, 100*time.Millisecond // some estimates cover only a minute
			t.Controller.Tick = time.Second
		},
	})
	s.b = harness.MustMakeBucket(s, s.Core, "bucket")
}

// fullness returns how full the fullest and the emptiest drive are, in percent.
func (s *store) fullness() (most, least float64) {
	least = 100
	for _, d := range s.Controller.Drives() {
		st := d.Stats()
		used := 100 * (1 - float64(st.FreeBytes)/float64(st.TotalBytes))
		most, least = max(most, used), min(least, used)
	}
	return most, least
}

// estimate is what status has reported about the time until the drives are balanced.
type estimate struct {
	at   time.Time
	left time.Duration // 0: unknown, or nothing is left
	part float64       // completed part of the work
}

// evenedOut follows the status until the drives are balanced. It returns what status reported meanwhile, and when the
// balancing ended.
func (s *store) evenedOut(limit time.Duration) (said []estimate, ended time.Time) {
	s.Helper()
	for end := time.Now().Add(limit); ; time.Sleep(time.Second) {
		moves := s.Status(s.Context()).Moves
		i := slices.IndexFunc(moves, func(m status.Move) bool { return m.Kind == status.MoveEven })
		if i < 0 && len(said) > 0 {
			return said, time.Now()
		}
		if i >= 0 {
			m := &moves[i]
			part := 1.0 // if nothing is left, the copied data is still being verified
			if m.Left > 0 {
				part = float64(m.Done) / float64(m.Done+m.Left)
			}
			said = append(said, estimate{time.Now(), time.Duration(m.Seconds * float64(time.Second)), part})
		}
		if time.Now().After(end) {
			s.Fatalf("drives are not even after %v: %+v", limit, moves)
		}
	}
}

// watched is the maximum age of what status reports about data movement.
const watched = 5 * time.Second

// wantForecast checks that after a quarter of the work, status always predicts the end, with an error of at most a
// fifth of the total time.
func (s *store) wantForecast(said []estimate, ended time.Time) {
	s.Helper()
	total, judged, worst := ended.Sub(said[0].at), 0, time.Duration(0)
	for _, e := range said {
		off := e.at.Add(e.left).Sub(ended)
		if e.left == 0 && e.part < 0.25 {
			continue // it does not know yet
		}
		if judged++; off.Abs() > worst.Abs() {
			worst = off
		}
		if e.left == 0 && e.part < 1 || off.Abs() > total/5+watched {
			s.Errorf("after %v of %v, %.0f%% of the way, it says %v: that is not right within a fifth", e.at.Sub(said[0].at), total, 100*e.part, e.left)
		}
	}
	s.Logf("even after %v, which was told %d times and at worst %v wrong", total, judged, worst)
	if judged < 20 {
		s.Error("that is too seldom")
	}
}

// TestFullStoreGetsADrive checks that a full store rejects small objects as quickly as large ones, and still accepts
// deletes. With an additional empty drive, it soon accepts data again, and in the end all drives are evenly full.
// Status predicts when that will be.
func TestFullStoreGetsADrive(t *testing.T) {
	tier.Integration(t)
	bubble.Test(t, func(t *testing.T) {
		s := &store{T: t, fs: memfs.New(), rnd: rand.New(rand.NewPCG(seed.Of(t), 0)), want: map[string][]byte{}}
		s.openSmall(10)
		defer func() { s.close() }()
		large := s.noise(2 << 20)
		n := 0
		for size := len(large); size > 1000; { // smaller ones fit a little longer
			start := time.Now()
			err := s.b.Put(t.Context(), fmt.Sprint("object/", n), large[:size])
			switch {
			case errs.Is(err, errs.DriveFull):
				if took := time.Since(start); took > time.Second {
					t.Errorf("refused after %v", took)
				}
				size /= 4
				time.Sleep(6 * time.Second)
				continue
			case err != nil || n > 2000:
				t.Fatal(n, err)
			}
			n++
			time.Sleep(1100 * time.Millisecond) // meanwhile, the free space of the drives is checked
		}
		for _, size := range []int{10, 5000, 1 << 20} {
			err := s.b.Put(t.Context(), "refused", large[:size])
			for i := 0; err == nil && i < 100; i++ { // compacted metadata has left a little space, which is filled, too
				_ = s.b.Put(t.Context(), fmt.Sprint("filler/", size, "/", i), large[:100_000])
				time.Sleep(1100 * time.Millisecond)
				err = s.b.Put(t.Context(), "refused", large[:size])
			}
			if !errs.Is(err, errs.DriveFull) {
				t.Errorf("%d bytes: %v", size, err)
			}
		}
		most, least := s.fullness()
		t.Logf("full with %d objects: %.1f to %.1f%%", n, least, most)
		if least < 90 {
			t.Errorf("it is full, but a drive is so by %.1f%% only", least)
		}
		s.close()

		image := s.fs.CrashClone(0)
		s.openSmall(11)
		added := time.Now()
		wait.Until(s.T, 30*time.Minute, "there is room again", func() bool {
			time.Sleep(time.Second) // meanwhile, the free space of the drives is checked
			return s.b.Put(t.Context(), "again", large[:100_000]) == nil
		})
		took := time.Since(added)
		if t.Logf("PUTs work after %v", took); took > 30*time.Second {
			t.Error("that is too long")
		}
		s.close()

		s.fs = image // again, with disks that take time, as large ones do
		s.disks = newFaultyDisks(smallDisks{image, diskBytes})
		s.disks.rate = slowBytes
		s.openSmall(11)
		s.wantForecast(s.evenedOut(time.Hour))
		time.Sleep(15 * time.Minute) // then shards that were missing for lack of space are rebuilt, and moved data is removed from its old location
		wait.Met(time.Hour, func() bool { most, least = s.fullness(); return most-least <= 5 })
		if t.Logf("%.1f to %.1f%% full in the end", least, most); most-least > 5 {
			t.Error("drives are not evenly full")
		}
		waitClean(t, s.Core, time.Hour)
		for i := range n {
			if got, err := s.b.Get(t.Context(), fmt.Sprint("object/", i)); err != nil || !bytes.Equal(got, large[:len(got)]) {
				t.Fatal(i, err)
			}
		}
	})
}
