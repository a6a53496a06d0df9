package multiraft

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"cairn/cluster"
	"cairn/storage/errs"
	"cairn/storage/vfsx"
	"cairn/test/bubble"
	"cairn/test/tier"
)

// fileWitness stores the record in a separate directory.
type fileWitness struct {
	fs     *vfsx.Mem
	broken atomic.Bool
}

const witnessFile = "/witness/copies.json"

func (w *fileWitness) Read() ([]byte, error) {
	f, err := w.fs.Open(witnessFile)
	if err != nil {
		return nil, nil
	}
	defer f.Close()
	return io.ReadAll(f)
}

func (w *fileWitness) Write(b []byte) error {
	if w.broken.Load() {
		return errors.New("no space left")
	}
	return vfsx.ReplaceFile(w.fs, witnessFile, b)
}

// duo is a group with one replica on each of two drives, and the process that uses them.
type duo struct {
	*cell
	w    *fileWitness
	here [2]bool // open drives
	last int     // number of the last replica ID
}

// newDuo opens the existing drives, like a start.
func newDuo(t *testing.T, fs *vfsx.Mem, last int, drives ...int) *duo {
	t.Helper()
	if err := errors.Join(fs.MkdirAll("/witness", 0o755), syncDir(fs, "/")); err != nil {
		t.Fatal(err)
	}
	d := &duo{w: &fileWitness{fs: fs}, last: last}
	cfg := fastConfig()
	cfg.Witness = d.w
	d.cell = newCell(t, fs, 0, cfg)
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
	next := newDuo(d.t.(*testing.T), fs, d.last, drives...)
	next.h.ContinueAlone()
	return next
}

// heal does the work of the controller: it destroys replicas that were removed from the group, and creates a new one
// where there is none.
func (d *duo) heal() {
	d.t.Helper()
	members, err := d.h.Members(1)
	if err != nil {
		return
	}
	ctx, cancel := context.WithTimeout(context.Background(), 20*time.Second)
	defer cancel()
	has := map[int]bool{}
	for _, m := range members {
		if !m.Voter {
			_ = d.h.RemoveReplica(ctx, 1, m.ID)
		} else if !m.Drive.IsZero() {
			has[int(m.Drive[0])-1] = true
		}
	}
	for _, g := range d.h.Status() {
		for _, r := range g.Replicas {
			if !r.Member && !r.Drive.IsZero() && g.Local {
				_ = d.h.RemoveReplica(ctx, 1, r.ID)
			}
		}
	}
	for i, here := range d.here {
		if here && !has[i] {
			d.last++
			_ = d.h.AddReplica(ctx, 1, cluster.Replica{ID: cluster.MakeReplicaID(1, uint64(d.last)), Drive: driveID(i), Voter: true})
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

// whole returns the drives that have all data according to the record.
func (d *duo) whole() (drives []int) {
	b, err := d.w.Read()
	var rows wholeRows
	if err != nil || b == nil || parseRow(b, &rows) != nil {
		return nil
	}
	for _, g := range rows.Groups {
		for _, w := range g.Whole {
			for i := range 2 {
				if w.Drive == driveID(i).String() {
					drives = append(drives, i)
				}
			}
		}
	}
	slices.Sort(drives)
	return drives
}

func (d *duo) waitWhole(drives ...int) {
	d.t.Helper()
	for end := time.Now().Add(patience); !slices.Equal(d.whole(), drives); time.Sleep(10 * time.Millisecond) {
		if time.Now().After(end) {
			d.t.Fatalf("the record names %v, want %v; %+v", d.whole(), drives, d.h.Status())
		}
	}
}

func startDuo(t *testing.T) *duo {
	t.Helper()
	d := newDuo(t, vfsx.NewMem(), 2, 0, 1)
	d.birth(testGroup(1, 0, 1))
	d.h.ContinueAlone()
	d.waitWhole(0, 1)
	return d
}

// Whichever drive fails and whichever was the leader: writes continue within moments, no data is lost, and the drive
// joins again when it returns.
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
				d.waitWhole(1 - gone)
				d.add(gone)
				for len(d.whole()) < 2 {
					d.heal()
					time.Sleep(time.Second)
				}
			}
			if got := d.waitEqual(1, 2); len(got) != 8 {
				t.Errorf("%q", got)
			}
		})
	}
}

// The forbidden sequence: B fails, A continues alone, and then only B is available.
func TestPairForbiddenOrder(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		d := startDuo(t)
		d.propose(1, "both")
		d.drop(1)
		d.propose(1, "alone")
		d = d.restart(1, 1)
		if _, ok := d.put("lost", 10*time.Second); ok || !strings.Contains(d.h.Waiting(1).Why, "outdated") {
			t.Fatalf("the drive that was left behind continues alone; %q", d.h.Waiting(1).Why)
		}
		d.add(0)
		d.propose(1, "again")
		if got := d.tape(1); !slices.Equal(got, []string{"both", "alone", "again"}) {
			t.Errorf("%q", got)
		}
		// A may continue, even if it is alone from the start.
		d = d.restart(2, 0)
		d.propose(1, "alone from the start")
		// Without the record, neither drive may continue.
		if err := d.fs.Remove(witnessFile); err != nil {
			t.Fatal(err)
		}
		d.close()
	})
}

// Without a record, neither drive continues alone until both have been available again.
func TestPairWithoutRecord(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		d := startDuo(t)
		d.propose(1, "both")
		if err := errors.Join(d.fs.Remove(witnessFile), syncDir(d.fs, "/witness")); err != nil {
			t.Fatal(err)
		}
		d = d.restart(1, 0)
		if _, ok := d.put("alone", 10*time.Second); ok || !strings.Contains(d.h.Waiting(1).Why, "no record") {
			t.Fatalf("it continues without a record; %q", d.h.Waiting(1).Why)
		}
		d.add(1)
		d.propose(1, "both again")
		d.waitWhole(0, 1)
		d.drop(0)
		d.propose(1, "alone")
		d.close()
	})
}

// While the record cannot be written, neither drive continues alone. When it can be written again, the pair continues
// automatically.
func TestPairRecordFails(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		d := startDuo(t)
		defer d.close()
		d.w.broken.Store(true)
		d.drop(1)
		if _, ok := d.put("alone", 10*time.Second); ok || !strings.Contains(d.h.Waiting(1).Why, "no space left") {
			t.Fatalf("it continues though that could not be recorded; %q", d.h.Waiting(1).Why)
		}
		d.w.broken.Store(false)
		d.propose(1, "later")
		d.waitWhole(0)
	})
}

// No voter is removed and no third one is added before the record is reduced, because from then on the group commits
// without one of the recorded voters.
func TestPairRecordComesFirst(t *testing.T) {
	third := cluster.Replica{ID: cluster.MakeReplicaID(1, 9), Drive: driveID(2), Voter: true}
	second := testGroup(1, 1).Replicas[0].ID
	for name, change := range map[string]func(d *duo, wait time.Duration) error{
		"a third voter joins": func(d *duo, wait time.Duration) error { return d.h.AddReplica(testCtx(d.t, wait), 1, third) },
		"a voter leaves":      func(d *duo, wait time.Duration) error { return d.h.RemoveReplica(testCtx(d.t, wait), 1, second) },
	} {
		bubble.Test(t, func(t *testing.T) {
			d := startDuo(t)
			defer d.close()
			if err := d.h.AddDrive(d.drive(2)); err != nil {
				t.Fatal(err)
			}
			d.w.broken.Store(true)
			if err := change(d, 10*time.Second); err == nil {
				t.Errorf("%s, and the record still names two", name)
			}
			d.w.broken.Store(false)
			if err := change(d, patience); err != nil {
				t.Fatal(err)
			}
			if name == "a voter leaves" {
				d.waitWhole(0)
				return
			}
			d.waitWhole() // any of the three may lack some data
			if err := d.h.RemoveReplica(testCtx(t, patience), 1, third.ID); err != nil {
				t.Fatal(err)
			}
			d.waitWhole(0, 1)
		})
	}
}

// While a change of the voters is uncommitted, or a voter has a temporary replacement, no drive is added to the record.
func TestPairRecordWaits(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		d := startDuo(t)
		defer d.close()
		lead := d.waitLeader(1)
		for name, set := range map[string]func(on bool){
			"change": func(on bool) {
				d.h.pairs.changing[1] = map[bool]int{true: 1}[on]
			},
			"stand-in": func(on bool) {
				if d.h.pairs.standIns.Clear(); on {
					d.h.pairs.standIns.Store(testGroup(1, 1-d.driveOf(lead)).Replicas[0].ID, lead)
				}
			},
		} {
			d.h.pairs.lock.Lock()
			set(true)
			if err := d.h.pairs.record.write(d.h, map[cluster.GroupID][]wholeReplica{1: {lead.asWhole()}}); err != nil {
				t.Fatal(err)
			}
			d.h.pairs.lock.Unlock()
			d.h.examinePairs()
			if got := d.whole(); len(got) != 1 {
				t.Errorf("%s: the record names %v", name, got)
			}
			set(false)
			d.h.examinePairs()
			d.waitWhole(0, 1)
		}
	})
}

// Random sequences of drive failures, late drives, returns and replacements, with power failures at any moment. No
// acknowledged data is ever lost, whichever drives are available, and a drive that has all data continues.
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
		may := d.whole()
		able := slices.ContainsFunc(may, func(i int) bool { return d.here[i] })
		tell("here %v, whole %v", d.here, may)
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

// stepsCut is the number of file system operations that are tested, starting with the first one on the record.
const stepsCut = 24

// The power fails at every step of the operations of a pair, and only one drive is available afterwards. It either has
// all acknowledged data or does not continue, and at least one of the two continues.
func TestPairCutAtEveryStep(t *testing.T) {
	tier.Integration(t)
	for name, act := range map[string]func(d *duo){
		"leader's drive lost":   func(d *duo) { d.drop(d.driveOf(d.waitLeader(1))) },
		"follower's drive lost": func(d *duo) { d.drop(1 - d.driveOf(d.waitLeader(1))) },
		"joins again": func(d *duo) {
			d.add(1)
			for range 4 {
				d.heal()
			}
		},
		"leaves": func(d *duo) { _ = d.h.RemoveReplica(testCtx(d.t, patience), 1, testGroup(1, 1).Replicas[0].ID) },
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
		d.waitWhole(0)
	}
	var mu sync.Mutex
	var left *vfsx.Mem
	var acked map[string]uint64
	w := d.writers(1, "w", 3)
	time.Sleep(5 * time.Millisecond)
	begun := false
	d.fs.SetHook(func(op vfsx.Op, path string) error {
		mu.Lock()
		defer mu.Unlock()
		if begun = begun || strings.HasPrefix(path, "/witness"); begun && op&vfsx.OpMutate != 0 {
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
	continues := 0
	for i := range 2 {
		one := newDuo(t, left.CrashClone(2), d.last, i)
		one.h.ContinueAlone()
		if _, ok := one.put("after", 3*time.Second); ok {
			continues++
			checkTape(t, one.tape(1), acked)
		}
		one.close()
	}
	if continues == 0 {
		t.Error("neither drive continues")
	}
}
