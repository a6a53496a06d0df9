package multiraft

import (
	"errors"
	"fmt"
	"slices"
	"syscall"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"

	"cairn/storage/drive/aside"
	"cairn/storage/topology"
	"cairn/test/testkit/bubble"
	"cairn/test/testkit/memfs"
)

// revert stops the process, puts drive 0 back from an image, and opens drives. Each gets the time to elect itself.
func (d *duo) revert(image *memfs.Mem, drives ...int) *duo {
	d.t.Helper()
	d.close()
	if err := d.fs.RemoveTree(d.dir(0)); err != nil {
		d.t.Fatal(err)
	}
	if _, err := vfs.Clone(image, d.fs, d.dir(0), d.dir(0), vfs.CloneSync); err != nil {
		d.t.Fatal(err)
	}
	next := newDuo(d.t.(*testing.T), d.fs)
	for _, i := range drives {
		next.add(i)
		time.Sleep(5 * time.Second)
	}
	next.h.ContinueAlone()
	return next
}

// keptTape returns the commands in the metadata that was set aside on a drive, or nil if there is none.
func (d *duo) keptTape(i int) []string {
	d.t.Helper()
	entries, err := aside.List(d.fs, d.dir(i))
	if err != nil || len(entries) == 0 {
		return nil
	}
	c := newCell(d.t, d.fs.CrashClone(1), 0, fastConfig())
	defer c.close()
	if err := c.h.AddDrive(Drive{ID: driveID(i), FS: c.fs, Dir: c.fs.PathJoin(entries[0].Path, copyDir)}); err != nil {
		d.t.Fatal(err)
	}
	if err := c.h.Recover(testCtx(d.t, patience), 1, pairID(i), nil, nil); err != nil {
		d.t.Fatal(err)
	}
	return c.tape(1)
}

func pairID(i int) topology.ReplicaID { return testGroup(1, 0, 1).Replicas[i].ID }

// Whenever drive 0 was copied, whatever drive 1 has done since, and whichever opens first: the newest log wins.
func TestNewestLogWinsOverASnapshot(t *testing.T) {
	for _, then := range []string{"voter", "only voter", "non-voter"} {
		for _, other := range []string{"voter", "only voter", "stale"} {
			for _, order := range [][]int{{0, 1}, {1, 0}} {
				t.Run(fmt.Sprint(then, "/", other, order), func(t *testing.T) {
					bubble.Test(t, func(t *testing.T) { snapshotHistory(t, then, other, order) })
				})
			}
		}
	}
}

func snapshotHistory(t *testing.T, then, other string, order []int) {
	d := startDuo(t)
	d.propose(1, "old")
	switch then {
	case "only voter":
		d.leave(1)
	case "non-voter":
		d.leave(0)
		d.add(0)
		time.Sleep(time.Second)
	}
	image := d.fs.KillClone()
	if !d.here[1] {
		d.add(1)
	}
	d.rejoin()
	d.propose(1, "new")
	switch other {
	case "only voter":
		d.leave(0)
	case "stale":
		d.leave(1)
		d.propose(1, "only on the drive that is put back")
	}
	d = d.revert(image, order...)
	defer d.close()
	if _, ok := d.put("probe", 10*time.Second); !ok { // one of two voters is left
		d.wantWaiting()
		if err := d.h.Recover(testCtx(t, patience), 1, pairID(1), nil, []byte("probe")); err != nil {
			t.Fatal(err)
		}
	}
	d.wantTape("old", "new", "probe")
}

// A snapshot of the only voter starts alone if the other drive is behind it, and that one catches up.
func TestSnapshotWinsOverAnOlderLog(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		d := startDuo(t)
		d.leave(1)
		d.propose(1, "alone")
		d = d.revert(d.fs.KillClone(), 1, 0)
		defer d.close()
		d.rejoin()
		if got := d.waitEqual(1, 2); !slices.Equal(got, []string{"alone"}) {
			t.Errorf("the replicas have %q, want the command of the snapshot", got)
		}
	})
}

// If the newer drive appears only when the snapshot serves, it is neither overwritten nor destroyed.
func TestLateNewerReplicaIsSetAside(t *testing.T) {
	for _, writes := range []int{1, 500} { // the latter truncate the log
		bubble.Test(t, func(t *testing.T) {
			d := startDuo(t)
			d.leave(1)
			image := d.fs.KillClone()
			d.add(1)
			d.rejoin()
			d.propose(1, "new")
			d = d.revert(image, 0)
			defer d.close()
			d.fill(1, 0, writes)
			d.add(1)
			time.Sleep(5 * time.Second)
			if d.h.replica(pairID(1)) != nil || !slices.Contains(d.h.Out(1), pairID(1)) {
				t.Fatalf("the replica with other entries must be banned: %+v", d.h.Status())
			}
			if err := d.h.RemoveReplica(testCtx(t, patience), 1, pairID(1)); err != nil {
				t.Fatal(err)
			}
			if got := d.keptTape(1); !slices.Equal(got, []string{"new"}) {
				t.Errorf("the metadata that was set aside has %q, want the write that the group lacks", got)
			}
		})
	}
}

func TestOnlyABannedReplicaOfAMergedRangeIsSetAside(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		d := startDuo(t)
		defer d.close()
		d.propose(1, "both")
		time.Sleep(time.Second)
		d.h.PutOut(1, []topology.ReplicaID{pairID(1)})
		time.Sleep(time.Second)
		for _, ds := range d.h.openDrives() {
			if err := d.h.dropGroup(ds, 1); err != nil {
				t.Fatal(err)
			}
		}
		for drive, want := range []int{0, 1} {
			if entries, err := aside.List(d.fs, d.dir(drive)); err != nil || len(entries) != want {
				t.Errorf("drive %d has set aside %v (%v), want %d entries", drive, entries, err, want)
			}
		}
	})
}

// If each drive was recovered without the other, one of them still continues.
func TestPairRecoveredTwiceKeepsOneHistory(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		d := startDuo(t)
		for i := range 2 {
			d = d.restart(1, i)
			if err := d.h.Recover(testCtx(t, patience), 1, pairID(i), nil, []byte(fmt.Sprint(i))); err != nil {
				t.Fatal(err)
			}
		}
		defer d.close()
		d.add(0)
		d.propose(1, "after")
		d.wantTape("1", "after")
	})
}

// A removed replica is set aside if it is one of the last two, even on a file system without hard links.
func TestLastOtherReplicaIsSetAside(t *testing.T) {
	for _, links := range []bool{true, false} {
		bubble.Test(t, func(t *testing.T) {
			d := startDuo(t)
			defer d.close()
			if !links {
				d.fs.Inject(memfs.Fault{Ops: memfs.OpLink, Err: syscall.EPERM})
			}
			d.propose(1, "both")
			third := topology.Replica{ID: topology.MakeReplicaID(1, 9), Drive: driveID(2), Voter: true}
			ctx := testCtx(t, patience)
			if err := errors.Join(d.h.AddDrive(d.drive(2)), d.h.AddReplica(ctx, 1, third), d.h.RemoveReplica(ctx, 1, third.ID), d.h.RemoveReplica(ctx, 1, pairID(1))); err != nil {
				t.Fatal(err)
			}
			if got := d.keptTape(2); got != nil {
				t.Errorf("one of three replicas was set aside with %q, want it deleted", got)
			}
			if got := d.keptTape(1); !slices.Equal(got, []string{"both"}) {
				t.Errorf("the metadata that was set aside has %q, want all of the replica", got)
			}
		})
	}
}
