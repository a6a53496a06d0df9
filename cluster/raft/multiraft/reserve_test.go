package multiraft

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"cairn/storage/base/errs"
	"cairn/storage/topology"
	"cairn/test/testkit"
	"cairn/test/testkit/bubble"
	"cairn/test/testkit/memfs"
)

func TestVoterCatchesUpWithinTheReserveOfItsDrive(t *testing.T) {
	const reserve = 4 << 20
	bubble.Test(t, func(t *testing.T) {
		c := newCell(t, memfs.New(), 3, fastConfig())
		defer c.close()
		c.birth(testGroup(topology.FirstRange, 0, 1, 2))
		leader := c.waitLeader(topology.FirstRange)
		full, other := (c.driveOf(leader)+1)%3, (c.driveOf(leader)+2)%3
		c.h.DropDrive(driveID(full))
		for i := range 4 * c.h.cfg.SnapshotEntries {
			c.propose(topology.FirstRange, fmt.Sprintf("set %04d value", i))
		}
		time.Sleep(5 * time.Second)
		c.h.DropDrive(driveID(other))

		d, capacity := c.drive(full), c.fs.UsedBelow(c.dir(full))+reserve*3/4
		free := func() int64 { return capacity - c.fs.UsedBelow(d.Dir) }
		d.Space = func() (int64, int64, error) { return free(), reserve, nil }
		d.SnapshotCapacity = func() (int64, error) { return free() - reserve/8, nil }
		testkit.Must(t, c.h.AddDrive(d))
		c.propose(topology.FirstRange, "needs the full drive")
		c.waitEqual(topology.FirstRange, 2)
		r, _, _ := c.h.drive(d.ID).replicaOf(topology.FirstRange)
		if leader.follower(r.id).sentBytes.Load() == 0 {
			t.Error("want the voter to need a snapshot, but none was sent")
		}
	})
}

func TestOneSnapshotAtATimeUsesAThirdOfTheReserve(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		ds := &driveStore{d: Drive{ // at a quota, these do not see the spools
			Space:            func() (int64, int64, error) { return 999, 1000, nil },
			SnapshotCapacity: func() (int64, error) { return 900, nil },
		}}
		first, second := &replica{ds: ds}, &replica{ds: ds}
		wantFits := func(when string, space snapshotSpace, spooled int64, want bool) {
			t.Helper()
			if err := space.check(spooled); errs.Is(err, errs.DriveFull) == want {
				t.Errorf("%s, a spool of %d bytes returns %v, want it to fit: %t", when, spooled, err, want)
			}
		}
		space := first.claimSnapshotSpace()
		wantFits("alone", space, 299, true)
		wantFits("beside another one", second.claimSnapshotSpace(), 0, false)
		wantFits("alone", space, 300, false)
		space.release()
		wantFits("after one that was too large", first.claimSnapshotSpace(), 0, false)
		space = second.claimSnapshotSpace()
		wantFits("for another replica", space, 299, true)
		space.release()
		time.Sleep(reservePause)
		wantFits("after the pause", first.claimSnapshotSpace(), 299, true)
	})
}

// Otherwise, a follower would need one snapshot after the other while clients delete objects.
func TestLeaderBelowItsReserveKeepsTheLogForAFollower(t *testing.T) {
	for _, test := range []struct {
		leader, follower int64
		keeps            bool
	}{{999, 999, true}, {499, 999, false}, {999, 124, false}, {1000, 124, true}} {
		bubble.Test(t, func(t *testing.T) {
			s := &spaces{}
			c := s.cell(t, fastConfig())
			defer c.close()
			c.birth(testGroup(topology.FirstRange, 0, 1, 2))
			leader := c.waitLeader(topology.FirstRange)
			slow := (c.driveOf(leader) + 1) % 3
			s[c.driveOf(leader)].Store(test.leader)
			s[slow].Store(test.follower)
			time.Sleep(2 * time.Second)
			resume := make(chan struct{})
			defer close(resume)
			c.fs.SetHook(func(op memfs.Op, path string) error {
				if op == memfs.OpSync && strings.Contains(path, c.dir(slow)+"/raftlog/") {
					<-resume
				}
				return nil
			})
			c.fill(topology.FirstRange, 0, 500)
			time.Sleep(2 * time.Second)
			if first, _ := leader.view.FirstIndex(); first < 100 != test.keeps {
				t.Errorf("%+v: the leader's log begins at %d", test, first)
			}
		})
	}
}
