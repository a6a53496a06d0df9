package multiraft

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2"

	"cairn/storage/base/errs"
	"cairn/storage/topology"
	"cairn/test/testkit/bubble"
	"cairn/test/testkit/memfs"
	"cairn/test/testkit/tier"
)

// lose kills process i and returns the data that remains on its disk.
func (o *trio) lose(i int, seed uint64) *memfs.Mem {
	o.t.Helper()
	old := o.cells[i]
	o.n.mu.Lock()
	o.n.hosts[i] = nil
	o.n.mu.Unlock()
	fs := old.fs.CrashClone(seed)
	old.h.closed.Store(true) // it ends without informing the others
	for _, r := range old.h.group(1, false).replicas() {
		r.cut(errs.New(errs.Closed, "test", "", "killed"))
	}
	old.h.closed.Store(false)
	old.close()
	return fs
}

// sole makes the replica of process i the only voter.
func (o *trio) sole(i int, command string) error {
	return o.cells[i].h.Recover(testCtx(o.t, patience), 1, o.g.Replicas[i].ID, nil, []byte(command))
}

// A group of which one voter is left continues with that voter. The other two, which were a majority, never take part
// again, even if they return together.
func TestRecover(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		o := newTrio(t, Config{})
		o.propose("before")
		l := o.leader()
		left := (l + 1) % 3
		if err := o.sole(left, "x"); !errs.Is(err, errs.Conflict) {
			t.Fatalf("with a majority: %v", err)
		}
		time.Sleep(time.Second) // the follower has all data
		lost := map[int]*memfs.Mem{}
		for i := range 3 {
			if i != left {
				lost[i] = o.lose(i, 1)
			}
		}
		time.Sleep(10 * time.Second)
		for range 2 { // the second call changes nothing
			if err := o.sole(left, "after"); err != nil {
				t.Fatal(err)
			}
		}
		c := o.cells[left]
		c.waitLeader(1)
		c.propose(1, "more")
		if got := c.tape(1); !slices.Equal(got, []string{"before", "after", "more"}) {
			t.Fatalf("it has %q", got)
		}
		for i, fs := range lost { // immediately after each other
			o.start(i, fs)
		}
		for range 400 {
			for i := range lost {
				if r := o.replica(i); r != nil && r.readTerm.Load() != 0 {
					t.Fatalf("process %d leads the group of before", i)
				}
			}
			time.Sleep(10 * time.Millisecond)
		}
		for range 2 { // they remain excluded even if no other process is available to tell them
			for i := range lost {
				if s := o.cells[i].stateOn(i, 1); s.State != ReplicaLost {
					t.Errorf("process %d: %+v", i, s)
				}
			}
			o.part([2]int{left, (left + 1) % 3}, [2]int{left, (left + 2) % 3})
			for i := range lost {
				o.start(i, o.lose(i, 2))
			}
			time.Sleep(5 * time.Second)
		}
		o.part()
		// They are replaced by replicas with new IDs.
		for i := range lost {
			h := o.cells[i].h
			if err := h.DestroyReplica(Removal{group: 1, replica: o.g.Replicas[i].ID}); err != nil {
				t.Fatal(err)
			}
			fresh := topology.Replica{ID: topology.MakeReplicaID(1, uint64(10+i)), Drive: driveID(i), Voter: true}
			if err := h.CreateReplica(1, fresh); err != nil {
				t.Fatal(err)
			}
			if err := c.h.AddReplica(testCtx(t, patience), 1, fresh); err != nil {
				t.Fatal(err)
			}
		}
		c.propose(1, "whole")
		o.close()
	})
}

// Whatever happened before the loss, the newest of the remaining replicas has every write that any of them knows to be
// committed. If a process dies during the recovery, a repeated request completes it.
func TestRecoverHistories(t *testing.T) {
	tier.CI(t)
	rnd := rand.New(rand.NewPCG(seed(t), 1))
	for range 8 {
		bubble.Test(t, func(t *testing.T) {
			o := newTrio(t, Config{SnapshotEntries: 20, ProposalsMax: 8, TrailingLogs: 8})
			for n := range 3 + rnd.IntN(6) {
				for i := range rnd.IntN(30) {
					o.propose(fmt.Sprintf("%d-%d", n, i))
				}
				if i := rnd.IntN(3); rnd.IntN(2) == 0 {
					o.restart(i, rnd.Uint64())
				} else {
					o.part([2]int{i, (i + 1) % 3}, [2]int{i, (i + 2) % 3})
				}
			}
			lost := rnd.IntN(3)
			o.part()
			a, b := (lost+1)%3, (lost+2)%3
			// Everything that a replica has applied was committed.
			known := func(i int) (n uint64) {
				_ = o.replica(i).withState("test", func(r pebble.Reader) (err error) { n, err = tapeLen(r, 1); return err })
				return n
			}
			o.part([2]int{a, b}, [2]int{a, lost}, [2]int{b, lost}) // from now on there is no majority
			time.Sleep(5 * time.Second)
			want := max(known(a), known(b))
			ends := map[int]End{a: o.cells[a].h.Ends()[o.g.Replicas[a].ID], b: o.cells[b].h.Ends()[o.g.Replicas[b].ID]}
			if ends[a].Before(ends[b]) {
				a, b = b, a
			}
			o.lose(lost, 1)
			fs := o.lose(b, rnd.Uint64())
			if err := o.sole(a, "sole"); err != nil {
				t.Fatal(err)
			}
			if rnd.IntN(2) == 0 {
				o.restart(a, rnd.Uint64())
				if err := o.sole(a, "sole"); err != nil {
					t.Fatal(err)
				}
			}
			o.cells[a].waitLeader(1)
			got := o.cells[a].tape(1)
			if uint64(len(got)) < want+1 || got[len(got)-1] != "sole" {
				t.Fatalf("%d commands, the last %q; %d were known to be committed", len(got), got[len(got)-1], want)
			}
			o.cells[lost] = o.cells[a] // so that close can close it
			o.part()
			o.start(b, fs)
			time.Sleep(3 * time.Second)
			if s := o.cells[b].stateOn(b, 1); s.State != ReplicaLost {
				t.Errorf("the one that was behind: %+v", s)
			}
			o.cells[a].close()
			o.cells[b].close()
		})
	}
}
