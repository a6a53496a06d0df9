package multiraft

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/hashicorp/raft"

	"cairn/storage/base/errs"
	"cairn/storage/topology"
	"cairn/test/testkit/bubble"
	"cairn/test/testkit/memfs"
	"cairn/test/testkit/tier"
)

// duo is a group with one replica on each of two drives, and the process that uses them.
type duo struct {
	*cell
	here [2]bool // open drives
}

// newDuo opens the existing drives, like a start.
func newDuo(t *testing.T, fs *memfs.Mem, drives ...int) *duo {
	t.Helper()
	d := &duo{cell: newCell(t, fs, 0, fastConfig())}
	for _, i := range drives {
		d.add(i)
	}
	return d
}

func (d *duo) add(i int) {
	d.t.Helper()
	if err := d.h.AddDrive(d.drive(i)); err != nil {
		d.t.Fatal(err)
	}
	d.here[i] = true
}

func (d *duo) drop(i int) {
	d.h.DropDrive(driveID(i))
	d.here[i] = false
}

// restart simulates a power failure and then starts with some of the drives.
func (d *duo) restart(seed uint64, drives ...int) *duo {
	d.t.Helper()
	fs := d.fs.CrashClone(seed)
	d.close()
	next := newDuo(d.t.(*testing.T), fs, drives...)
	next.h.ContinueAlone()
	return next
}

// heal does the work of the controller: it promotes a replica that has returned.
func (d *duo) heal() {
	d.t.Helper()
	members, _ := d.h.Members(1)
	ctx, cancel := context.WithTimeout(context.Background(), 20*time.Second)
	defer cancel()
	for _, m := range members {
		if !m.Voter && !m.Drive.IsZero() {
			m.Voter = true
			_ = d.h.AddReplica(ctx, 1, m)
		}
	}
}

// put proposes a command for the given time, and returns whether it was acknowledged, and its number.
func (d *duo) put(cmd string, wait time.Duration) (n uint64, ok bool) {
	ctx, cancel := context.WithTimeout(context.Background(), wait)
	defer cancel()
	for ctx.Err() == nil {
		res, err := d.h.Propose(ctx, 1, []byte(cmd))
		if err == nil {
			return binary.BigEndian.Uint64(res), true
		}
		if errs.Is(err, errs.OutcomeUnknown) {
			return 0, false // otherwise the command might occur twice
		}
		time.Sleep(10 * time.Millisecond)
	}
	return 0, false
}

// current returns the drives that may continue alone.
func (d *duo) current() (drives []int) {
	if g := d.h.group(1, false); g != nil {
		for _, r := range g.replicas() {
			if r.isCurrent() {
				drives = append(drives, d.driveOf(r))
			}
		}
	}
	slices.Sort(drives)
	return drives
}

func (d *duo) waitCurrent(drives ...int) {
	d.t.Helper()
	for end := time.Now().Add(patience); !slices.Equal(d.current(), drives); time.Sleep(10 * time.Millisecond) {
		if time.Now().After(end) {
			d.t.Fatalf("drives %v are current, want %v; %+v", d.current(), drives, d.h.Status())
		}
	}
}

// leave removes a drive, and waits until the other one is the only voter.
func (d *duo) leave(i int) {
	d.t.Helper()
	d.drop(i)
	time.Sleep(time.Second)
}

// rejoin waits until both drives are current.
func (d *duo) rejoin() {
	d.t.Helper()
	d.waitLeader(1)
	time.Sleep(time.Second)
	d.heal()
	d.waitCurrent(0, 1)
}

func (d *duo) wantTape(want ...string) {
	d.t.Helper()
	if got := d.tape(1); !slices.Equal(got, want) {
		d.t.Fatalf("the group has %q, want %q", got, want)
	}
}

func (d *duo) wantWaiting() {
	d.t.Helper()
	if _, ok := d.put("alone", 10*time.Second); ok || !d.h.Waiting(1).Drive {
		d.t.Fatalf("one of two voters must wait for the other: write accepted %t, %+v", ok, d.h.Waiting(1))
	}
}

func startDuo(t *testing.T) *duo {
	t.Helper()
	d := newDuo(t, memfs.New(), 0, 1)
	d.birth(testGroup(1, 0, 1))
	d.h.ContinueAlone()
	d.waitCurrent(0, 1)
	return d
}

// Whichever drive fails and whichever was the leader: writes continue within moments, no data is lost, and the same
// replica catches up when it returns, from the log or from a snapshot.
func TestPairContinues(t *testing.T) {
	for _, lost := range []string{"leader", "follower"} {
		bubble.Test(t, func(t *testing.T) {
			d := startDuo(t)
			defer d.close()
			for round := range 4 {
				d.propose(1, fmt.Sprintf("before %d", round))
				gone := d.driveOf(d.waitLeader(1))
				if lost == "follower" {
					gone = 1 - gone
				}
				began := time.Now()
				d.drop(gone)
				d.propose(1, fmt.Sprintf("alone %d", round))
				if took := time.Since(began); took > time.Second {
					t.Errorf("%v without writes after the drive of the %s was lost", took, lost)
				}
				d.waitCurrent(1 - gone)
				d.fill(1, 1000*round, 400*(round%2))
				d.add(gone)
				d.rejoin()
			}
			if got := d.waitEqual(1, 2); distinct(got) != 808 {
				t.Errorf("the group has %d different commands, want 808", distinct(got))
			}
			for _, r := range testGroup(1, 0, 1).Replicas {
				if d.h.replica(r.ID) == nil {
					t.Errorf("replica %s was replaced, want it to catch up", r.ID)
				}
			}
		})
	}
}

// The forbidden sequence: B fails, A continues alone, and then only B is available.
func TestPairForbiddenOrder(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		d := startDuo(t)
		d.propose(1, "both")
		d.leave(1)
		d.propose(1, "alone")
		d.drop(0)
		d.add(1)
		d.wantWaiting()
		d = d.restart(1, 1)
		d.wantWaiting()
		d.add(0)
		d.propose(1, "again")
		d.wantTape("both", "alone", "again")
		d = d.restart(2, 0)
		d.propose(1, "the only voter starts alone")
		d.close()
	})
}

// After a start, neither of two voters continues alone until both have been available.
func TestPairNeedsBothToStart(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		d := startDuo(t)
		d.propose(1, "both")
		d = d.restart(1, 0)
		d.wantWaiting()
		d.add(1)
		d.propose(1, "both again")
		d.waitCurrent(0, 1)
		d.drop(0)
		d.propose(1, "alone")
		d.close()
	})
}

// A replica stops being current before the group can commit without it.
func TestPairChangesOfVoters(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		d := startDuo(t)
		defer d.close()
		third := topology.Replica{ID: topology.MakeReplicaID(1, 9), Drive: driveID(2), Voter: true}
		if err := errors.Join(d.h.AddDrive(d.drive(2)), d.h.AddReplica(testCtx(t, patience), 1, third)); err != nil {
			t.Fatal(err)
		}
		if got := d.current(); len(got) > 0 {
			t.Errorf("drives %v are current, although any of three may lack something", got)
		}
		if err := d.h.RemoveReplica(testCtx(t, patience), 1, third.ID); err != nil {
			t.Fatal(err)
		}
		d.waitCurrent(0, 1)
		lead := d.waitLeader(1)
		other := testGroup(1, 0, 1).Replicas[1-d.driveOf(lead)].ID
		_ = lead.changeVoters(other, false, func() raft.Future {
			if got := d.current(); !slices.Equal(got, []int{d.driveOf(lead)}) {
				t.Errorf("drives %v are current when a removal begins, want only the one that stays", got)
			}
			return lead.raft.Barrier(0)
		})().Error()
		d.waitCurrent(0, 1)
	})
}

// A recovery that is interrupted at any step leaves a group that waits, or that has applied the command of the
// recovery.
func TestPairRecoveryCutAtEveryStep(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		d := startDuo(t)
		d.propose(1, "both")
		d.leave(1)
		d = d.restart(1, 1)
		var mu sync.Mutex
		var cuts []*memfs.Mem
		d.fs.SetHook(func(op memfs.Op, _ string) error {
			mu.Lock()
			defer mu.Unlock()
			if op&memfs.OpMutate != 0 {
				cuts = append(cuts, d.fs.KillClone())
			}
			return nil
		})
		if err := d.h.Recover(testCtx(t, patience), 1, testGroup(1, 0, 1).Replicas[1].ID, nil, []byte("era")); err != nil {
			t.Fatal(err)
		}
		d.waitLeader(1)
		d.fs.SetHook(nil)
		d.close()
		continued := 0
		for _, fs := range cuts {
			one := newDuo(t, fs, 1)
			one.h.ContinueAlone()
			if _, ok := one.put("after", 5*time.Second); ok {
				continued++
				one.wantTape("both", "era", "after")
			}
			one.close()
		}
		if continued == 0 || continued == len(cuts) {
			t.Errorf("the group continues after %d of %d cuts, want some of them", continued, len(cuts))
		}
	})
}

// Random sequences of drive failures, late drives and returns, with power failures at any moment. No
// acknowledged data is ever lost, whichever drives are available. The group continues with a current drive, or both.
func TestPairHistories(t *testing.T) {
	tier.Integration(t)
	rnd := rand.New(rand.NewPCG(seed(t), 1))
	for n := range 60 {
		bubble.Test(t, func(t *testing.T) { pairHistory(t, rnd, n) })
	}
}

func pairHistory(t *testing.T, rnd *rand.Rand, n int) {
	var told []string
	tell := func(format string, args ...any) { told = append(told, fmt.Sprintf(format, args...)) }
	defer func() {
		if t.Failed() {
			t.Logf("history %d:\n%s", n, strings.Join(told, "\n"))
		}
	}()
	d := startDuo(t)
	defer func() { d.close() }()
	acked := map[string]uint64{}
	for step := range 30 {
		switch act := rnd.IntN(10); {
		case act < 4:
			for i := range 1 + rnd.IntN(5) {
				cmd := fmt.Sprintf("%d.%d", step, i)
				n, ok := d.put(cmd, 500*time.Millisecond)
				if ok {
					acked[cmd] = n
				}
				tell("put %s: %v %d", cmd, ok, n)
			}
		case act < 6:
			i := rnd.IntN(2)
			if tell("toggle %d", i); d.here[i] {
				d.drop(i)
			} else {
				d.add(i)
			}
		case act < 8:
			tell("heal")
			d.heal()
		default:
			var drives []int
			for i := range 2 {
				if rnd.IntN(3) > 0 {
					drives = append(drives, i)
				}
			}
			tell("restart with %v", drives)
			d = d.restart(rnd.Uint64(), drives...)
		}
		time.Sleep(time.Duration(rnd.IntN(3)) * time.Duration(rnd.IntN(1000)) * time.Millisecond)
		may := d.current()
		able := len(may) > 0 || d.here == [2]bool{true, true}
		tell("here %v, current %v", d.here, may)
		if !able {
			continue
		}
		cmd := fmt.Sprintf("probe %d", step)
		at, ok := d.put(cmd, 30*time.Second)
		for try := 0; !ok && try < 3; try++ { // its outcome may be unknown
			cmd = fmt.Sprintf("probe %d again %d", step, try)
			at, ok = d.put(cmd, 30*time.Second)
		}
		if !ok {
			t.Fatalf("drives %v have everything, %v are there, and no write succeeds: %q %+v", may, d.here, d.h.Waiting(1).Why, d.h.Status())
		}
		acked[cmd] = at
		checkTape(t, d.tape(1), acked)
	}
}

// stepsCut is the number of file system operations that are tested.
const stepsCut = 24

// The power fails at every step of the operations of a pair, and only one drive is available afterwards. It either has
// all acknowledged data or does not continue, and both together continue.
func TestPairCutAtEveryStep(t *testing.T) {
	tier.Integration(t)
	for name, act := range map[string]func(d *duo){
		"leader's drive lost":   func(d *duo) { d.drop(d.driveOf(d.waitLeader(1))) },
		"follower's drive lost": func(d *duo) { d.drop(1 - d.driveOf(d.waitLeader(1))) },
		"joins again": func(d *duo) {
			d.add(1)
			d.heal()
		},
		"leaves": func(d *duo) { _ = d.h.RemoveReplica(testCtx(d.t, patience), 1, testGroup(1, 0, 1).Replicas[1].ID) },
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			for at := 1; at <= stepsCut && !t.Failed(); at++ {
				bubble.Test(t, func(t *testing.T) { cutDuring(t, act, name == "joins again", at) })
			}
		})
	}
}

// cutDuring simulates a power failure at one step of act.
func cutDuring(t *testing.T, act func(*duo), alone bool, at int) {
	d := startDuo(t)
	if d.propose(1, "first"); alone {
		d.drop(1)
		d.propose(1, "alone")
		time.Sleep(time.Second)
	}
	var mu sync.Mutex
	var left *memfs.Mem
	var acked map[string]uint64
	w := d.writers(1, "w", 3)
	time.Sleep(5 * time.Millisecond)
	d.fs.SetHook(func(op memfs.Op, _ string) error {
		mu.Lock()
		defer mu.Unlock()
		if op&memfs.OpMutate != 0 {
			if at--; at == 0 {
				acked = w.soFar()
				left = d.fs.CrashClone(1)
			}
		}
		return nil
	})
	act(d)
	time.Sleep(20 * time.Millisecond)
	d.fs.SetHook(nil)
	w.stop()
	d.close()
	if left == nil {
		t.Fatal("there are fewer steps")
	}
	for _, drives := range [][]int{{0}, {1}, {0, 1}} {
		next := newDuo(t, left.CrashClone(2), drives...)
		next.h.ContinueAlone()
		if _, ok := next.put("after", 5*time.Second); ok {
			checkTape(t, next.tape(1), acked)
		} else if len(drives) == 2 {
			t.Errorf("the group does not continue with both drives: %+v", next.h.Status())
		}
		for _, r := range next.h.groupStatus(1).Replicas {
			if r.State == ReplicaLost {
				t.Errorf("a power failure must not exclude a replica: %+v", r)
			}
		}
		next.close()
	}
}
