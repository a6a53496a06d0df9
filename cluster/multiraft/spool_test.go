package multiraft

import (
	"bytes"
	"fmt"
	"io"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2"
	"github.com/hashicorp/raft"

	"cairn/cluster"
	"cairn/storage/errs"
	"cairn/test/testkit"
	"cairn/test/testkit/bubble"
	"cairn/test/testkit/memfs"
)

// rowsOf returns all rows of a replica's state machine.
func rowsOf(t *testing.T, r *replica) (rows []string) {
	t.Helper()
	testkit.Must(t, r.withState("test", func(db pebble.Reader) error {
		it, err := db.NewIter(&pebble.IterOptions{LowerBound: []byte{rowSpace + 1}})
		if err != nil {
			return err
		}
		for ok := it.First(); ok; ok = it.Next() {
			rows = append(rows, fmt.Sprintf("%q=%s", it.Key(), it.Value()))
		}
		return it.Close()
	}))
	return rows
}

func TestVoterCatchesUpOnADriveWithoutRoomForASecondCopy(t *testing.T) {
	const reserve, registers = 1 << 20, 1000 // the rows take four times the reserve
	bubble.Test(t, func(t *testing.T) {
		c := newCell(t, memfs.New(), 3, fastConfig())
		defer c.close()
		c.h.SetTopology(&cluster.Topology{Format: cluster.Format6})
		c.birth(testGroup(cluster.FirstRange, 0, 1, 2))
		for i := range registers {
			c.propose(cluster.FirstRange, fmt.Sprintf("set %04d %s", i, strings.Repeat("x", 2<<10)))
		}
		c.waitEqual(cluster.FirstRange, 3)
		leader := c.waitLeader(cluster.FirstRange)
		full, other := (c.driveOf(leader)+1)%3, (c.driveOf(leader)+2)%3
		c.h.DropDrive(driveID(full))

		rng := rand.New(rand.NewPCG(seed(t), 0))
		for i := range registers / 4 { // more than a page of rows, up to the end of the last span
			c.propose(cluster.FirstRange, fmt.Sprintf("unset %04d", registers-1-i))
		}
		for range 2 * c.h.cfg.SnapshotEntries {
			format := []string{"unset %04d", "set %04d other", "set %04d ", "set %04d+ new"}[rng.IntN(4)]
			c.propose(cluster.FirstRange, fmt.Sprintf(format, rng.IntN(registers/2)))
		}
		c.propose(cluster.FirstRange, "unset 0000")
		time.Sleep(5 * time.Second)
		c.h.DropDrive(driveID(other))

		d, capacity := c.drive(full), c.fs.UsedBelow(c.dir(full))+reserve*3/4
		free := func() int64 { return capacity - c.fs.UsedBelow(d.Dir) }
		d.Space = func() (int64, int64, error) { return free(), reserve, nil }
		d.Room = func() (int64, error) { return free() - reserve/8, nil }
		testkit.Must(t, c.h.AddDrive(d))
		c.propose(cluster.FirstRange, "unset 0001")
		c.waitEqual(cluster.FirstRange, 2)
		r, _, _ := c.h.drive(d.ID).replicaOf(cluster.FirstRange)
		if got, want := rowsOf(t, r), rowsOf(t, leader); !slices.Equal(got, want) {
			t.Errorf("the replica's %d rows differ from the leader's %d", len(got), len(want))
		}
		if sent := leader.follower(r.id).sentBytes.Load(); sent < reserve {
			t.Errorf("snapshots of %d bytes were sent: this proves nothing", sent)
		}
		if n := r.ds.spooled.Load(); n != 0 || free() < reserve/8 {
			t.Errorf("%d bytes count as spooled, and %d are free", n, free())
		}
	})
}

// readerFunc calls a function when the readers before it have ended.
type readerFunc func()

func (f readerFunc) Read([]byte) (int, error) {
	f()
	return 0, io.EOF
}

// The register has its old value in the snapshot, so the changes lack it. But the replica has changed it since.
func TestChangesAreNotInstalledOverRowsThatHaveChanged(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		begin := func() (*cell, *replica) {
			c := newCell(t, memfs.New(), 1, fastConfig())
			c.h.SetTopology(&cluster.Topology{Format: cluster.Format6})
			c.birth(testGroup(1, 0))
			c.propose(1, "set k old")
			return c, c.waitLeader(1)
		}
		ahead, from := begin()
		defer ahead.close()
		for _, cmd := range []string{"set k new", "set k old", "last"} {
			ahead.propose(1, cmd)
		}
		meta, stream, err := from.Open(stateSnapshotID)
		testkit.Must(t, err)
		data := readAll(t, stream)
		testkit.Must(t, stream.Close())

		c, r := begin()
		defer c.close()
		var before []string
		apply := readerFunc(func() {
			c.propose(1, "set k new")
			before = rowsOf(t, r)
		})
		last := len(data) - 1
		receive := func(data io.Reader) (*raft.InstallSnapshotResponse, error) {
			return r.receive(t.Context(), installRequest(from, meta), data)
		}
		_, err = receive(io.MultiReader(bytes.NewReader(data[:last]), apply, bytes.NewReader(data[last:])))
		if err == nil || !strings.Contains(err.Error(), "entries were applied") || !slices.Equal(rowsOf(t, r), before) {
			t.Fatalf("the install returns %v, want a refusal that changes nothing", err)
		}
		if a, err := receive(bytes.NewReader(data)); err != nil || !a.Success || !slices.Equal(rowsOf(t, r), rowsOf(t, from)) {
			t.Errorf("the next attempt returns %+v, %v, want the rows of the snapshot", a, err)
		}
	})
}

func TestSpoolsShareTheRoomOfTheirDrive(t *testing.T) {
	ds := &driveStore{d: Drive{Room: func() (int64, error) { return 1000, nil }}} // at a quota, it does not see the spools
	first, second := &spooler{ds: ds, w: io.Discard, room: 1000}, &spooler{ds: ds, w: io.Discard, room: 1000}
	testkit.Must(t, first.write(make([]byte, 400)))
	if err := second.write(make([]byte, 400)); !errs.Is(err, errs.DriveFull) {
		t.Errorf("the second spool returns %v, want DriveFull", err)
	}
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
			c.birth(testGroup(cluster.FirstRange, 0, 1, 2))
			leader := c.waitLeader(cluster.FirstRange)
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
			c.fill(cluster.FirstRange, 0, 500)
			time.Sleep(2 * time.Second)
			if first, _ := leader.view.FirstIndex(); first < 100 != test.keeps {
				t.Errorf("%+v: the leader's log begins at %d", test, first)
			}
		})
	}
}
