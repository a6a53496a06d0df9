package multiraft

import (
	"bytes"
	"fmt"
	"sync/atomic"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2"

	"cairn/storage/base/errs"
	"cairn/storage/topology"
	"cairn/test/testkit"
	"cairn/test/testkit/bubble"
	"cairn/test/testkit/memfs"
)

// growingTape is a tape that reports growth depending on the first letter of a command.
type growingTape struct{ *tape }

func (growingTape) Growth(_ pebble.Reader, command []byte) topology.Growth {
	switch {
	case bytes.HasPrefix(command, []byte("marker")):
		return topology.GrowthMarker
	case bytes.HasPrefix(command, []byte("large")):
		return topology.GrowthLarge
	case bytes.HasPrefix(command, []byte("small")):
		return topology.GrowthSmall
	}
	return topology.GrowthNone
}

// spaces contains the free bytes of some drives with a reserve of 1000.
type spaces [3]atomic.Int64

func (s *spaces) cell(t *testing.T, cfg Config) *cell {
	cfg.NewStateMachine = func(g topology.GroupID) StateMachine { return growingTape{&tape{g: g}} }
	c := newCell(t, memfs.New(), 0, cfg)
	for i := range s {
		s[i].Store(5000)
		s.addDrive(c, i)
	}
	c.drives = len(s)
	return c
}

func (s *spaces) addDrive(c *cell, i int) {
	d := c.drive(i)
	d.Space = func() (free, reserve int64, err error) { return s[i].Load(), 1000, nil }
	d.SnapshotCapacity = func() (int64, error) { return s[i].Load() - 125, nil }
	testkit.Must(c.t, c.h.AddDrive(d))
}

// While a majority needs a voter whose drive is below its reserve, commands that grow the state are rejected, and all
// others are accepted.
func TestReserve(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		s := &spaces{}
		c := s.cell(t, fastConfig())
		c.birth(testGroup(1, 0, 1, 2))
		check := func(when string, large, small, marker bool) {
			t.Helper()
			time.Sleep(2 * time.Second)
			for cmd, want := range map[string]bool{"large": large, "small": small, "marker": marker, "removal": true} {
				_, err := c.h.Propose(testCtx(t, time.Second), 1, []byte(cmd))
				if (err == nil) != want || (err != nil && !errs.Is(err, errs.DriveFull)) {
					t.Errorf("%s, %s: %v", when, cmd, err)
				}
			}
		}
		check("all have space", true, true, true)
		for d := range s {
			other := &s[(d+1)%len(s)]
			s[d].Store(0)
			check(fmt.Sprintf("only drive %d is full", d), true, true, true)
			other.Store(999)
			check("another drive is below its reserve", false, true, true)
			other.Store(499)
			check("another drive is below half of it", false, false, true)
			other.Store(124)
			check("another drive has next to nothing", false, false, false)
			s[d].Store(1000)
			other.Store(1000)
			check("all have space again", true, true, true)
		}
		// A drive whose voter no longer takes part is ignored, but makes the others indispensable.
		s[1].Store(0)
		time.Sleep(2 * time.Second)
		c.h.DropDrive(driveID(1))
		c.waitLeader(1)
		check("without it", true, true, true)
		s[2].Store(999)
		check("one of the remaining two is below its reserve", false, true, true)
		// Drives on other nodes: a report is valid only for as long as it is repeated.
		s[2].Store(5000)
		away := topology.MakeReplicaID(1, 2)
		c.h.NoteSpace(away, SpaceReserve)
		if got := c.h.knownSpace(away); got != SpaceReserve {
			t.Errorf("a voter elsewhere has the space %v, want what it has reported", got)
		}
		time.Sleep(2 * spaceFresh)
		if got := c.h.knownSpace(away); got != SpaceEnough {
			t.Errorf("a silent voter has the space %v, want its report to have expired", got)
		}
		c.close()
	})
}

// In a store that fills up, the drives reach each level one after the other. The first one falls behind, and has no room
// for a snapshot. If it counted as a voter with more space, the second one would get no entries either, and nothing could be removed.
func TestFullerFollowerGetsEntriesWhileTheOtherNeedsASnapshot(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		s := &spaces{}
		c := s.cell(t, fastConfig())
		defer c.close()
		c.birth(testGroup(topology.FirstRange, 0, 1, 2))
		c.waitLeader(topology.FirstRange)
		leader := c.h.group(topology.FirstRange, false).leader.Load()
		var followers []int
		for d := range s {
			if s[d].Store(999); driveID(d) != leader.ds.d.ID {
				followers = append(followers, d)
			}
		}
		propose := func(command string) error {
			_, err := c.h.Propose(testCtx(t, 5*time.Second), topology.FirstRange, []byte(command))
			return err
		}
		s[followers[0]].Store(124)
		time.Sleep(2 * time.Second)
		for range 2 * c.h.cfg.SnapshotEntries {
			if err := propose("small"); err != nil {
				t.Fatalf("with one follower that has next to nothing: %v", err)
			}
		}
		s[followers[0]].Store(499)
		s[followers[1]].Store(124)
		time.Sleep(2 * time.Second)
		if err := propose("removal"); err != nil {
			t.Errorf("a removal returns %v, want success", err)
		}
		if err := propose("marker"); !errs.Is(err, errs.DriveFull) {
			t.Errorf("a marker returns %v, want DriveFull, because the group needs a drive that has next to nothing", err)
		}
	})
}

func TestFullFollowerGetsNoEntriesUntilItHasSpaceOrIsNeeded(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		s := &spaces{}
		c := s.cell(t, fastConfig())
		c.birth(testGroup(topology.FirstRange, 0, 1, 2))
		c.waitLeader(topology.FirstRange)
		leader := c.h.group(topology.FirstRange, false).leader.Load()
		var followers []int
		for d := range s {
			if driveID(d) != leader.ds.d.ID {
				followers = append(followers, d)
			}
		}
		full, _, _ := c.h.drive(driveID(followers[0])).replicaOf(topology.FirstRange)
		wantLag := func(when string, want bool) {
			t.Helper()
			time.Sleep(2 * time.Second)
			if _, err := c.h.Propose(testCtx(t, time.Second), topology.FirstRange, []byte("removal")); err != nil {
				t.Fatalf("%s: %v", when, err)
			}
			time.Sleep(time.Second)
			has, _ := full.view.Last()
			if all, _ := leader.view.Last(); has < all != want {
				t.Errorf("%s, the follower has %d of %d entries; want it to lag: %v", when, has, all, want)
			}
		}
		s[followers[0]].Store(999)
		wantLag("with most of its reserve", false)
		s[followers[0]].Store(125)
		wantLag("with an eighth", false)
		s[followers[0]].Store(124)
		wantLag("with less than that", true)
		s[followers[0]].Store(1000)
		wantLag("with space again", false)
		s[followers[0]].Store(124)
		wantLag("full again", true)
		c.h.DropDrive(driveID(followers[1]))
		wantLag("without the other follower", false)
		c.close()
	})
}

// A snapshot for which a drive has no room is not received, until there is enough space.
func TestReserveAndSnapshots(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		s := &spaces{}
		c := s.cell(t, fastConfig())
		c.birth(testGroup(1, 0, 1))
		c.fill(1, 0, 500)
		for _, free := range []int64{124, 999, 1100} { // without room before the stream arrives, or because of it
			s[2].Store(free)
			r := replicaOn(1, 2, uint64(free))
			err := c.h.AddReplica(testCtx(t, 5*time.Second), 1, r)
			if !errs.Is(err, errs.Unavailable) {
				t.Errorf("%d bytes free: %v", free, err)
			}
			if n := c.h.replica(r.ID).applied.Load(); n != 0 {
				t.Errorf("%d bytes free: installed up to %d", free, n)
			}
			if err := c.h.RemoveReplica(testCtx(t, 5*time.Second), 1, r.ID); err != nil {
				t.Fatal(err)
			}
		}
		s[2].Store(1 << 30)
		if err := c.h.AddReplica(testCtx(t, 30*time.Second), 1, replicaOn(1, 2, 3)); err != nil {
			t.Error(err)
		}
		c.waitEqual(1, 3)
		c.close()
	})
}
