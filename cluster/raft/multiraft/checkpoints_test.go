package multiraft

import (
	"fmt"
	"testing"
	"time"

	"cairn/storage/base/errs"
	"cairn/test/testkit/bubble"
	"cairn/test/testkit/memfs"
	"cairn/test/testkit/tier"
)

// checkpoint lets the drives count a checkpoint, and the witnesses store it.
func (c *cell) checkpoint() {
	time.Sleep(time.Second) // until the followers have stored everything
	c.h.Checkpoint(c.t.(*testing.T).Context())
	c.h.Checkpoint(c.t.(*testing.T).Context())
}

// checkpoint lets each process witness a checkpoint of the others.
func (o *trio) checkpoint() {
	for _, c := range o.cells {
		c.checkpoint()
	}
	for _, c := range o.cells {
		for _, w := range o.cells {
			if w != c {
				w.h.Witness(c.h.Checkpoints(), c.h.CompareCheckpoints(w.h.Witness(c.h.Checkpoints(), nil, false)), true)
			}
		}
	}
	for _, c := range o.cells {
		c.checkpoint()
	}
}

func TestImageOfARunningDriveIsRejected(t *testing.T) {
	for old := range 3 { // it is opened before, between and after the others
		t.Run(fmt.Sprint("drive ", old), func(t *testing.T) {
			bubble.Test(t, func(t *testing.T) {
				c := newCell(t, memfs.New(), 3, fastConfig())
				c.birth(testGroup(1, 0, 1, 2))
				c.checkpoint()
				image := c.fs.KillClone()
				c.propose(1, "lost on the image")
				c.checkpoint()
				c.close()
				c.putBack(old, image)
				for start := range 2 {
					c.start()
					if told := c.told(old); len(told) != start+1 || !errs.Is(told[start], errs.Foreign) {
						t.Fatalf("start %d: the owner got %v, want one rejection per start", start, told)
					}
					if told := c.told((old + 1) % 3); len(told) != 0 {
						t.Fatalf("start %d: another drive was rejected: %v", start, told)
					}
					c.propose(1, "without it")
					c.checkpoint()
					c.close()
				}
			})
		})
	}
}

func TestPowerCutsAndIdleTimeAreNoRollback(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		c := newCell(t, memfs.New(), 3, fastConfig())
		c.birth(testGroup(1, 0, 1, 2))
		for round := range uint64(5) {
			c.propose(1, "something")
			c.checkpoint()
			before := c.h.drive(driveID(0)).checkpoints.latest()
			c.checkpoint()
			if after := c.h.drive(driveID(0)).checkpoints.latest(); before == 0 || after != before {
				t.Fatalf("checkpoints %d and %d, want one after a write and none without", before, after)
			}
			survived := c.fs.CrashClone(round)
			c.close()
			c.fs = survived
			c.start()
		}
		for i := range 3 {
			if told := c.told(i); len(told) != 0 {
				t.Errorf("drive %d was rejected: %v", i, told)
			}
		}
		c.close()
	})
}

// The image and a follower that missed a command would be a majority without that command.
func TestRolledBackVoterElectsNoLeader(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		o := newTrio(t, Config{})
		l := o.leader()
		old, behind := (l+1)%3, (l+2)%3
		o.checkpoint()
		image := o.cells[old].fs.KillClone()
		o.part([2]int{l, behind}, [2]int{old, behind})
		o.cells[l].propose(1, "set k acknowledged")
		o.checkpoint()
		o.part([2]int{l, old}, [2]int{l, behind})
		o.cells[old].fs = image
		o.restart(old, 1)
		time.Sleep(time.Minute)
		if told := o.cells[old].told(old); len(told) != 1 {
			t.Errorf("the owner of the image got %v, want one rejection", told)
		}
		o.part()
		o.propose("set other v")
		if v, err := o.read(o.leader()); v != "acknowledged" || err != nil {
			t.Errorf("read %q, %v; want the acknowledged value", v, err)
		}
		o.close()
	})
}

// The only witness of a rollback is down, so the image and a follower that missed a command continue without it.
func TestReplicaOfAnotherHistoryIsBanned(t *testing.T) {
	tier.CI(t)
	for _, name := range []string{"other term", "same term", "after a power cut"} {
		t.Run(name, func(t *testing.T) {
			bubble.Test(t, func(t *testing.T) {
				o := newTrio(t, Config{})
				l := o.leader()
				witness, old, behind := l, (l+1)%3, (l+2)%3
				time.Sleep(time.Second)
				o.part([2]int{behind, witness}, [2]int{behind, old})
				image := o.cells[old].fs.KillClone()
				if name == "same term" { // both branches begin with an election
					witness, old, image = old, witness, o.cells[l].fs.KillClone()
					if err := o.transfer(l, witness); err != nil {
						t.Fatal(err)
					}
				}
				o.cells[witness].waitLeader(1)
				o.cells[witness].propose(1, "set k lost")
				o.part([2]int{witness, old}, [2]int{witness, behind}, [2]int{old, behind})
				if name == "after a power cut" { // its state forgets the command
					o.cells[witness].checkpoint()
					o.restart(witness, 1)
				}
				o.cells[old].fs = image
				o.restart(old, 1)
				o.part([2]int{witness, old}, [2]int{witness, behind}) // only now, so that the command reaches no other replica
				time.Sleep(time.Minute)
				o.propose("set k fork")
				o.propose("set other fork")
				o.part()
				time.Sleep(time.Minute)
				if s := o.cells[witness].stateOn(witness, 1); s.State != ReplicaLost || len(o.cells[witness].h.Out(1)) != 1 {
					t.Errorf("the replica with the other history is %+v, want it banned", s)
				}
				o.close()
			})
		})
	}
}

func TestResumedProcessDoesNotRepeatCheckpoints(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		o := newTrio(t, Config{})
		o.checkpoint()
		c, w := o.cells[0], o.cells[1]
		memory := &c.h.drive(driveID(0)).checkpoints
		taken := memory.latest()
		o.propose("set k v")
		o.checkpoint()
		memory.numbers = []uint64{taken}
		for range 10 { // it overtakes the witnessed number before it reaches a witness
			o.propose("set k w")
			c.checkpoint()
		}
		c.h.CompareCheckpoints(w.h.Witness(c.h.Checkpoints(), nil, true))
		if told := c.told(0); len(told) != 1 {
			t.Errorf("the owner got %v, want one rejection", told)
		}
		o.close()
	})
}

func TestRecoveryAcceptsARollback(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		o := newTrio(t, Config{})
		o.checkpoint()
		image := o.cells[0].fs.KillClone()
		o.propose("set k v")
		o.checkpoint()
		o.part([2]int{0, 1}, [2]int{0, 2})
		o.cells[0].fs = image
		o.restart(0, 1)
		if err := o.cells[0].h.Recover(t.Context(), 1, o.g.Replicas[0].ID, nil); err != nil {
			t.Fatal(err)
		}
		for range 2 { // the decision survives a restart
			c := o.cells[0]
			c.h.CompareCheckpoints(o.cells[1].h.Witness(c.h.Checkpoints(), nil, false))
			if told := c.told(0); len(told) != 0 {
				t.Fatalf("a lost witness has rejected the recovered drive: %v", told)
			}
			o.restart(0, 2)
		}
		o.close()
	})
}
