//go:build integration

package integration

import (
	"fmt"
	"math/rand/v2"
	"strings"
	"testing"
	"time"

	"cairn/cmd/cairn/cli/show"
	"cairn/server/status"
	"cairn/test/testkit/bubble"
	"cairn/test/testkit/memfs"
	"cairn/test/testkit/seed"
	"cairn/test/testkit/tier"
	"cairn/test/testkit/wait"
)

// TestStatusTellsWhatIsAtRisk checks that status keeps the figures of a lost drive and counts its data until that is
// rebuilt. After that, status no longer mentions it.
func TestStatusTellsWhatIsAtRisk(t *testing.T) {
	tier.Integration(t)
	bubble.Test(t, func(t *testing.T) {
		s := &store{T: t, fs: memfs.New(), rnd: rand.New(rand.NewPCG(seed.Of(t), 0)), want: map[string][]byte{}, day: tierDay, zones: 3,
			drives: 2}
		s.open(true)
		defer func() { s.close() }()
		for i := range 30 {
			if err := s.b.Put(t.Context(), fmt.Sprint("large/", i), s.noise(200_000)); err != nil {
				t.Fatal(err)
			}
		}
		see := func() (st status.Status, text string) {
			time.Sleep(11 * time.Second) // status may reuse recent figures
			st = s.Core.Status(t.Context())
			var b strings.Builder
			show.Status(&b, &st, time.Now())
			return st, b.String()
		}
		if st, text := see(); st.Redundancy.AtRisk == nil || *st.Redundancy.AtRisk != (status.Risk{}) || len(st.Moves) > 0 || strings.Contains(text, "! ") {
			t.Fatalf("a store that is well: %+v\n%s", st.Redundancy.AtRisk, text)
		}
		swap := func(from, to string) { // while the store is closed: in a bubble, what Pebble leaves behind for a lost drive would never end
			s.close()
			if err := s.fs.Rename(from, to); err != nil {
				t.Fatal(err)
			}
			s.open(true)
		}
		swap("/data/zone-b/drive-1", "/data/away")
		var st status.Status
		var text string
		wait.Met(time.Minute, func() bool {
			st, text = see()
			return st.Redundancy.AtRisk != nil && st.Redundancy.AtRisk.Objects >= 25
		})
		if r := st.Redundancy.AtRisk; r.Objects < 25 || r.Objects > 35 || r.Bytes < 5<<20 || r.BareObjects != 0 {
			t.Errorf("30 objects lie there: %+v", r)
		}
		for _, d := range st.Drives {
			if d.State == "down" && !d.Unknown {
				t.Errorf("it looks empty: %+v", d)
			}
		}
		for _, want := range []string{"! Drive /data/zone-b/drive-1 has been missing since", "DEGRADED: ", "5 of 6 up"} {
			if !strings.Contains(text, want) {
				t.Errorf("no %q in\n%s", want, text)
			}
		}
		swap("/data/away", "/data/zone-b/drive-1")
		wait.Until(s.T, time.Hour, "it is whole again, and nothing is warned of", func() bool {
			st, text = see()
			return *st.Redundancy.AtRisk == (status.Risk{}) && len(st.Moves) == 0 && !strings.Contains(text, "! ") && !strings.Contains(text, "DEGRADED")
		})
	})
}

// TestMovesArePaused checks that while data movement is paused, a drive that is being removed keeps its data, even
// after restarts. Missing shards must be rebuilt anyway.
func TestMovesArePaused(t *testing.T) {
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
		defer func() { s.close() }()
		s.fill()
		if err := s.Controller.PauseMoves(t.Context(), true); err != nil {
			t.Fatal(err)
		}
		if _, err := s.Leave(t.Context(), status.RemovalTarget{Drive: "/mnt/a1"}, true, false); err != nil {
			t.Fatal(err)
		}
		time.Sleep(10 * time.Minute) // nothing may move
		s.close()
		if err := s.fs.RemoveTree("/mnt/b1"); err != nil {
			t.Fatal(err)
		}
		s.openOn(all...)
		time.Sleep(time.Minute)
		if err := s.fs.MkdirAll("/mnt/b1", 0o755); err != nil {
			t.Fatal(err)
		}
		time.Sleep(20 * time.Minute)
		wait.Met(time.Hour, func() bool { return s.Status(t.Context()).Redundancy.DirtySlots == 0 })
		st := s.Core.Status(t.Context())
		if !st.Paused || len(st.Removals) != 1 || st.Removals[0].Places == 0 || st.Redundancy.DirtySlots != 0 || !strings.Contains(strings.Join(st.Warnings, "\n"), "cairn cluster resume") {
			t.Errorf("%+v %+v %q", st.Removals, st.Redundancy, st.Warnings)
		}
		if err := s.Controller.PauseMoves(t.Context(), false); err != nil {
			t.Fatal(err)
		}
		s.left("/mnt/a1")
		s.wantAll()
	})
}
