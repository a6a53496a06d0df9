//go:build integration

package integration

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"math/rand/v2"
	"os"
	"slices"
	"strconv"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2"

	"cairn/cluster/meta/rangestate"
	"cairn/cluster/raft/multiraft"
	"cairn/proto/metapb"
	"cairn/storage/base/errs"
	"cairn/storage/topology"
	"cairn/test/testkit/bubble"
	"cairn/test/testkit/linear"
	"cairn/test/testkit/memfs"
	"cairn/test/testkit/seed"
	"cairn/test/testkit/tier"
	"cairn/test/testkit/wait"
)

// seedCount is how many seeds TestSeeds runs, from CAIRN_SEED on.
func seedCount(t *testing.T) uint64 {
	s := os.Getenv("CAIRN_SEEDS")
	if s == "" {
		return 3
	}
	n, err := strconv.ParseUint(s, 10, 32)
	if err != nil {
		t.Fatalf("CAIRN_SEEDS: %v", err)
	}
	return n
}

// Ranges split, processes lose their power, start again, are cut off or come back with an old image of their drive,
// replicas are filled from snapshots and leaders move, while clients write and read. What they saw can be explained,
// and in the end every replica says the same. 200 seeds take two minutes:
//
//	CAIRN_TIER=integration CAIRN_SEEDS=200 go test -tags integration ./test/integration -run TestSeeds -count=1 -timeout 30m
//
// CAIRN_SEED=4228518382 loses acknowledged writes if drives that were set back may vote. CAIRN_SEED=4228518417 loses
// rows if a snapshot is held only against replicas that have started; which start first is chance, so about one run in
// four shows it, and TestParentOpensLast, with two splits instead of five, did in three of six.
func TestSeeds(t *testing.T) {
	tier.Integration(t)
	runSeeds(t, 6, splitAnyRange, splitAnyRange, powerCut, powerCut, restart, cutOff, refill, moveLeader, lateSplit, lateSplit, setBack)
}

// event is something that happens to a world.
type event func(*splitWorld, *rand.Rand)

// runSeeds runs worlds to each of which so many of the events happen.
func runSeeds(t *testing.T, count int, events ...event) {
	first := seed.Of(t)
	for n := range seedCount(t) {
		s := first + n
		t.Run(fmt.Sprint(s), func(t *testing.T) {
			r := linear.NewRecorder()
			t.Cleanup(func() { // also if the world has failed
				switch err := r.Check(20 * time.Second); {
				case errors.Is(err, linear.ErrUndecided):
					t.Log(err)
				case err != nil:
					t.Errorf("repeat with CAIRN_SEED=%d: %v", s, err)
				}
			})
			bubble.Test(t, func(t *testing.T) { runSeed(t, s, r, count, events) })
		})
	}
}

// A child's replica that is filled while its parent's on the same drive has yet to open must not lose its rows when
// that comes to the split.
func TestParentOpensLast(t *testing.T) {
	tier.Integration(t)
	s := seed.Of(t)
	bubble.Test(t, func(t *testing.T) {
		w := newSplitWorld(t, s)
		defer w.close()
		for i := range keyCount {
			if err := (splitBucket{w}).Put(t.Context(), keyAt(i), linear.Value(i+1).Body(), linear.Condition{}); err != nil {
				t.Fatal(err)
			}
		}
		w.slow = true
		for rnd := rand.New(rand.NewPCG(s, 1)); len(w.groups) < 6; {
			lateSplit(w, rnd)
		}
		w.same()
	})
}

const keyCount = 8

func keyAt(i int) string { return string(rune('a' + i)) }

// runSeed is the life of one world.
func runSeed(t *testing.T, s uint64, r *linear.Recorder, count int, events []event) {
	w := newSplitWorld(t, s)
	defer w.close()
	rnd := rand.New(rand.NewPCG(s, 0xe7e27))
	work := linear.Workload{Stores: []linear.Store{splitBucket{w}}, Clients: 4, Ops: 10000, Timeout: 2 * time.Second,
		Pause: 300 * time.Millisecond, Seed: s}
	for i := range keyCount {
		work.Keys = append(work.Keys, keyAt(i))
	}
	ctx, stop := context.WithCancel(t.Context())
	done := make(chan struct{})
	go func() {
		defer close(done)
		work.Run(ctx, r)
	}()
	for range count {
		events[rnd.IntN(len(events))](w, rnd)
		time.Sleep(time.Duration(rnd.IntN(500)) * time.Millisecond)
	}
	stop()
	<-done
	work.Clients, work.Ops = 1, 4*keyCount // what is there now is of the history
	work.Run(t.Context(), r)
	w.same()
	all, open := r.Counts()
	t.Logf("%d ranges, merged: %v; %d operations, %d of them open", len(w.groups), w.merged, all, open)
}

// splitPatience bounds, in fake time, what has to happen.
const splitPatience = 3 * time.Minute

// must repeats what may fail for a while. Unlike package wait, it keeps a fast pace, to hit short gaps between faults.
func (w *splitWorld) must(what string, fn func(ctx context.Context) error) {
	w.t.Helper()
	ctx, cancel := context.WithTimeout(w.t.Context(), splitPatience)
	defer cancel()
	for {
		one, cancel := context.WithTimeout(ctx, 10*time.Second)
		err := fn(one)
		cancel()
		if err == nil {
			return
		}
		if ctx.Err() != nil {
			w.t.Errorf("seed %d: %s: %v", w.seed, what, err)
			return
		}
		time.Sleep(20 * time.Millisecond)
	}
}

// ---- what happens ----

func (w *splitWorld) anyGroup(rnd *rand.Rand) topology.GroupID {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.groups[rnd.IntN(len(w.groups))]
}

// members are a range's replicas by process, as its leader has them, and the process of the leader.
func (w *splitWorld) members(ctx context.Context, g topology.GroupID) (index uint64, ids map[int]topology.ReplicaID, lead int, err error) {
	err = w.leading(ctx, func(h *multiraft.Host) error {
		at, members, err := h.Configuration(g)
		if err != nil {
			return err
		}
		w.mu.Lock()
		defer w.mu.Unlock()
		index, ids = at, map[int]topology.ReplicaID{}
		for _, m := range members {
			ids[w.where[m.ID]] = m.ID
		}
		for i, p := range w.hosts {
			if p != nil && p.h == h {
				lead = i
			}
		}
		return nil
	})
	return index, ids, lead, err
}

// splitAt splits a range; 0 if there is nothing to split.
func (w *splitWorld) splitAt(g topology.GroupID, rnd *rand.Rand) (child topology.GroupID) {
	at := keyAt(rnd.IntN(keyCount))
	w.mu.Lock()
	child = topology.FirstRange + topology.GroupID(w.ids) + 1 // ids only rise
	w.mu.Unlock()
	ctx, cancel := context.WithTimeout(w.t.Context(), 5*time.Second)
	defer cancel()
	index, ids, _, err := w.members(ctx, g)
	if err != nil {
		return 0
	}
	op := &metapb.SplitOp{Child: uint64(child), At: &metapb.PosPB{Bucket: 1, Key: []byte(at)}, ConfigIndex: index}
	err = w.leading(ctx, func(h *multiraft.Host) error {
		return h.Read(ctx, g, func(r pebble.Reader) error {
			v, err := rangestate.NewView(r, g)
			if err == nil {
				op.Generation = v.Descriptor().Generation
			}
			return err
		})
	})
	if err != nil {
		return 0
	}
	for i := range hostCount {
		if ids[i] != "" {
			op.Replicas = append(op.Replicas, &metapb.ChildReplica{Parent: string(ids[i]), Child: string(w.newReplica(child, i)), Voter: true})
		}
	}
	res, err := w.command(ctx, g, &metapb.RangeCommand{Op: &metapb.RangeCommand_Split{Split: op}})
	if err == nil && !res.Ok {
		return 0
	}
	// Its outcome may be open: then it is split if the child can be found.
	err = w.leading(ctx, func(h *multiraft.Host) error {
		_, _, err := h.Configuration(child)
		return err
	})
	if err != nil {
		return 0
	}
	w.set(func() { w.groups = append(w.groups, child) })
	return child
}

func splitAnyRange(w *splitWorld, rnd *rand.Rand) { w.splitAt(w.anyGroup(rnd), rnd) }

func powerCut(w *splitWorld, rnd *rand.Rand) {
	i := rnd.IntN(hostCount)
	fs, drive := w.kill(i)
	time.Sleep(time.Duration(rnd.IntN(1500)) * time.Millisecond)
	w.start(i, fs, drive)
}

func restart(w *splitWorld, rnd *rand.Rand) {
	i := rnd.IntN(hostCount)
	fs, drive := w.stop(i)
	w.start(i, fs, drive)
}

func cutOff(w *splitWorld, rnd *rand.Rand) {
	i := rnd.IntN(hostCount)
	w.set(func() { w.cut[i] = true })
	time.Sleep(time.Duration(rnd.IntN(3000)) * time.Millisecond)
	w.set(func() { delete(w.cut, i) })
}

func moveLeader(w *splitWorld, rnd *rand.Rand) {
	ctx, cancel := context.WithTimeout(w.t.Context(), time.Second)
	defer cancel()
	g := w.anyGroup(rnd)
	if _, ids, _, err := w.members(ctx, g); err == nil {
		_ = w.leading(ctx, func(h *multiraft.Host) error { return h.TransferLeader(ctx, g, ids[rnd.IntN(hostCount)]) })
	}
}

// refill replaces a replica. If that has not applied a split yet, it never creates the child's replica. A world has no
// controller, so refill replaces that one too. CAIRN_SEED=4126058863 needs this in every second run.
func refill(w *splitWorld, rnd *rand.Rand) {
	g, i := w.anyGroup(rnd), rnd.IntN(hostCount)
	w.replace(g, i)
	var groups []topology.GroupID
	w.set(func() { groups = slices.Clone(w.groups) })
	for _, child := range groups {
		if child > g && !slices.ContainsFunc(w.process(i).h.Status(), func(s multiraft.GroupStatus) bool { return s.Group == child }) {
			w.replace(child, i)
		}
	}
}

// replace puts another replica of a range in the place of that of process i, which is filled by a snapshot.
func (w *splitWorld) replace(g topology.GroupID, i int) {
	w.remove(g, i)
	w.add(g, i)
}

func (w *splitWorld) remove(g topology.GroupID, i int) {
	w.t.Helper()
	var id topology.ReplicaID // an attempt that fails may have taken it out of the group
	w.must(fmt.Sprintf("remove the replica of %d from process %d", g, i), func(ctx context.Context) error {
		_, ids, _, err := w.members(ctx, g)
		if id = cmp.Or(id, ids[i]); err != nil || id == "" {
			return err
		}
		err = w.leading(ctx, func(h *multiraft.Host) error { return h.RemoveReplica(ctx, g, id) })
		p := w.process(i)
		if err != nil || p == nil {
			return err
		}
		out, err := w.proveRemoval(ctx, g, id)
		if err != nil {
			return err
		}
		return p.h.DestroyReplica(out)
	})
}

func (w *splitWorld) proveRemoval(ctx context.Context, g topology.GroupID, id topology.ReplicaID) (multiraft.Removal, error) {
	return multiraft.ProveRemoval(ctx, g, id, func(ctx context.Context) (led multiraft.GroupStatus, err error) {
		err = w.leading(ctx, func(h *multiraft.Host) error {
			for _, led = range h.Status() {
				if led.Group == g && led.Local {
					return nil
				}
			}
			return errs.New(errs.NotLeader, "status", "", "")
		})
		return led, err
	}, func(ctx context.Context) error {
		_, err := w.command(ctx, g, &metapb.RangeCommand{Op: &metapb.RangeCommand_Tick{Tick: &metapb.TickOp{}}})
		return err
	})
}

func (w *splitWorld) add(g topology.GroupID, i int) {
	w.t.Helper()
	id := w.newReplica(g, i)
	w.must(fmt.Sprintf("add a replica of %d on process %d", g, i), func(ctx context.Context) error {
		p := w.process(i)
		if p == nil {
			return errLost
		}
		r := topology.Replica{ID: id, Drive: p.drive, Voter: true}
		if err := p.h.CreateReplica(g, r); err != nil {
			return err
		}
		return w.leading(ctx, func(h *multiraft.Host) error { return h.AddReplica(ctx, g, r) })
	})
}

// lateSplit has a replica come late to a split, while the child already has another replica on the same drive that is
// to be filled; and the power is cut there. Whoever starts first must not take the place of the other's rows.
func lateSplit(w *splitWorld, rnd *rand.Rand) {
	ctx, cancel := context.WithTimeout(w.t.Context(), 5*time.Second)
	defer cancel()
	parent := w.anyGroup(rnd)
	_, _, lead, err := w.members(ctx, parent)
	if err != nil {
		return
	}
	i := (lead + 1 + rnd.IntN(hostCount-1)) % hostCount
	w.set(func() { w.held[held{parent, i}] = true })
	child := w.splitAt(parent, rnd)
	if child != 0 {
		w.remove(child, i)
		added := make(chan struct{})
		go func() {
			defer close(added)
			w.add(child, i)
		}()
		cuts := 1 + rnd.IntN(3)
		if w.slow {
			cuts = 12
		}
		for range cuts {
			time.Sleep(time.Duration(100+rnd.IntN(500)) * time.Millisecond)
			fs, drive := w.kill(i)
			w.start(i, fs, drive)
		}
		time.Sleep(time.Duration(rnd.IntN(3000)) * time.Millisecond)
		w.set(func() { clear(w.held) })
		<-added
	}
	w.set(func() { clear(w.held) })
}

// setBack brings a process back with an image of its drive from before its last start, started some times alone, while
// the one that has all that was written since is away. It must not be of any majority; then it gets an empty drive.
func setBack(w *splitWorld, rnd *rand.Rand) {
	back := rnd.IntN(hostCount)
	behind, whole := (back+1)%hostCount, (back+2)%hostCount
	fs, drive := w.kill(back)
	image := fs.CrashClone(rnd.Uint64())
	w.start(back, fs, drive)
	time.Sleep(2 * time.Second) // the others hear of the start
	w.set(func() { w.cut[behind] = true })
	time.Sleep(4 * time.Second)
	w.kill(back)
	fs, wholeDrive := w.kill(whole)
	w.set(func() { w.cut[back] = true })
	for range rnd.IntN(4) {
		w.start(back, image, drive)
		image, _ = w.stop(back)
	}
	w.set(func() { clear(w.cut) })
	p := w.start(back, image, drive)
	time.Sleep(4 * time.Second)
	w.start(whole, fs, wholeDrive)
	time.Sleep(time.Second)
	if !wait.Met(10*time.Second, func() bool {
		w.mu.Lock()
		defer w.mu.Unlock()
		return p.setBack != nil
	}) {
		w.t.Errorf("seed %d: the drive of process %d was set back and takes part", w.seed, back)
		return
	}
	w.kill(back)
	w.start(back, memfs.New(), w.newDrive())
	w.mu.Lock()
	groups := append([]topology.GroupID(nil), w.groups...)
	w.mu.Unlock()
	for _, g := range groups {
		w.replace(g, back)
	}
}

// same has each process lead all ranges in turn, and compares what they say.
func (w *splitWorld) same() {
	var first map[string]string
	for i := range hostCount {
		for _, g := range w.groups {
			w.must(fmt.Sprintf("have process %d lead %d", i, g), func(ctx context.Context) error {
				_, ids, lead, err := w.members(ctx, g)
				if err != nil || lead == i {
					return err
				}
				err = w.leading(ctx, func(h *multiraft.Host) error { return h.TransferLeader(ctx, g, ids[i]) })
				if err == nil {
					err = errs.New(errs.Unavailable, "test", "", "it is to lead soon")
				}
				return err
			})
		}
		var now map[string]string
		w.must("list", func(ctx context.Context) (err error) {
			now, err = splitBucket{w}.List(ctx)
			return err
		})
		if first == nil {
			first = now
		}
		if !maps.Equal(first, now) {
			w.t.Errorf("seed %d: process 0 lists %v, process %d %v", w.seed, first, i, now)
		}
	}
}
