//go:build integration

package integration

import (
	"context"
	"errors"
	"math/rand/v2"
	"slices"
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
	"cairn/test/testkit/seed"
	"cairn/test/testkit/tier"
)

// TestMergesUnderFaultsLoseNoReplica is TestSeeds with merges, and with trouble between any two of their steps. No
// replica may be lost.
func TestMergesUnderFaultsLoseNoReplica(t *testing.T) {
	tier.Integration(t)
	runSeeds(t, 7, splitAll, merge, merge, merge, merge, powerCut, refill, moveLeader)
}

// merging is a merge whose steps a test takes one by one.
type merging struct {
	w    *splitWorld
	left topology.GroupID
	m    topology.Merge
	op   *metapb.MergeOp
	done bool // the merge is committed
}

// pair returns the merge of a range with the next one, or nil if there is none.
func (w *splitWorld) pair(left topology.GroupID) (x *merging) {
	w.must("find the next range", func(ctx context.Context) error {
		var d *metapb.RangeDescriptor
		err := w.leading(ctx, func(h *multiraft.Host) error {
			return h.Read(ctx, left, func(r pebble.Reader) error {
				v, err := rangestate.NewView(r, left)
				if err == nil {
					d = v.Descriptor()
				}
				return err
			})
		})
		if err != nil || d.End == nil {
			return err
		}
		return w.read(ctx, string(d.End.Key), func(v *rangestate.View) error {
			x = &merging{
				w:    w,
				left: left,
				m: topology.Merge{
					Generation: d.Generation, Right: topology.GroupID(v.Descriptor().Group), RightGeneration: v.Descriptor().Generation,
				},
			}
			return nil
		})
	})
	return x
}

// step runs a command of a merge, for as long as a merge waits for it.
func (x *merging) step(g topology.GroupID, cmd *metapb.RangeCommand) (*metapb.RangeResult, error) {
	ctx, cancel := context.WithTimeout(x.w.t.Context(), 5*time.Second)
	defer cancel()
	res, err := x.w.command(ctx, g, cmd)
	if err == nil && !res.Ok {
		err = errs.New(errs.Kind(res.Kind), "test", "", res.Detail)
	}
	return res, err
}

func (x *merging) freeze() error {
	op := &metapb.FreezeOp{Generation: x.m.RightGeneration, Into: uint64(x.left), IntoGeneration: x.m.Generation}
	x.m.RightGeneration++
	_, err := x.step(x.m.Right, &metapb.RangeCommand{Op: &metapb.RangeCommand_Freeze{Freeze: op}})
	return err
}

func (x *merging) confirm() error {
	ctx, cancel := context.WithTimeout(x.w.t.Context(), 3*time.Second)
	defer cancel()
	return x.w.leading(ctx, func(h *multiraft.Host) error {
		index, err := h.ConfirmMerge(ctx, x.left, x.m)
		if err != nil {
			return err
		}
		return h.Read(ctx, x.left, func(r pebble.Reader) (err error) {
			s := multiraft.Snapshot(r)
			defer s.Close()
			if x.op, err = rangestate.PlanMerge(s, x.left, x.m); err == nil {
				x.op.ConfigIndex = index
			}
			return err
		})
	})
}

func (x *merging) commit() error {
	_, err := x.step(x.left, &metapb.RangeCommand{Op: &metapb.RangeCommand_Merge{Merge: x.op}})
	x.done = err == nil
	return err
}

// settle finishes or undoes the merge, and reports whether it has happened.
func (x *merging) settle() (merged bool) {
	w := x.w
	w.must("settle a merge", func(context.Context) error {
		res, err := x.step(x.left, &metapb.RangeCommand{Op: &metapb.RangeCommand_SettleMerge{SettleMerge: &metapb.SettleMergeOp{Generation: x.m.Generation, Right: uint64(x.m.Right)}}})
		if merged = res.GetMerged(); err == nil && !merged {
			_, err = x.step(x.m.Right, &metapb.RangeCommand{Op: &metapb.RangeCommand_Thaw{Thaw: &metapb.ThawOp{Into: uint64(x.left), IntoGeneration: x.m.Generation}}})
		}
		return err
	})
	if merged {
		w.set(func() {
			w.merged = w.merged.With(x.m.Right)
			w.groups = slices.DeleteFunc(w.groups, w.merged.Has)
		})
		w.dropMerged()
	}
	return merged
}

func (w *splitWorld) dropMerged() {
	t := &topology.Topology{}
	w.set(func() { t.Absorbed = w.merged })
	for i := range hostCount {
		if p := w.process(i); p != nil {
			if err := p.h.DropMerged(t); err != nil {
				w.t.Errorf("seed %d: %v", w.seed, err)
			}
		}
	}
}

// whole waits until every process has a running replica of every range, and no other.
func (w *splitWorld) whole() {
	w.t.Helper()
	w.must("have all replicas run", func(ctx context.Context) error {
		w.dropMerged()
		for _, g := range w.groups { // a replica that lags may yet fail
			if _, err := w.command(ctx, g, &metapb.RangeCommand{Op: &metapb.RangeCommand_Tick{Tick: &metapb.TickOp{}}}); err != nil {
				return err
			}
		}
		time.Sleep(500 * time.Millisecond)
		applied := map[topology.GroupID]uint64{}
		for i := range hostCount {
			for _, st := range w.process(i).h.Status() {
				at := slices.IndexFunc(st.Replicas, func(r multiraft.ReplicaStatus) bool { return !r.Drive.IsZero() })
				if at < 0 || w.isMerged(st.Group) || st.Replicas[at].State != multiraft.ReplicaRunning {
					return errs.Newf(errs.Other, "test", "", "process %d has %+v", i, st)
				}
				applied[st.Group]++
			}
		}
		if slices.ContainsFunc(w.groups, func(g topology.GroupID) bool { return applied[g] != hostCount }) {
			return errs.Newf(errs.Other, "test", "", "the ranges have %v replicas", applied)
		}
		return nil
	})
}

// refill replaces a replica of the left range. The old one may leave frozen rows behind. After the merge, these block
// the new one until the process is told that their range is gone.
func (x *merging) refill(w *splitWorld, rnd *rand.Rand) {
	i := rnd.IntN(hostCount)
	if w.remove(x.left, i); x.done {
		x.settle()
	}
	w.add(x.left, i)
}

// splitAll splits a range and waits for all replicas of the child. In this world, nothing replaces one that is never
// created because its parent is removed first.
func splitAll(w *splitWorld, rnd *rand.Rand) {
	splitAnyRange(w, rnd)
	w.whole()
}

// cutAll cuts the power of all processes at once.
func cutAll(w *splitWorld, _ *rand.Rand) {
	var starts []func()
	for i := range hostCount {
		fs, drive := w.kill(i)
		starts = append(starts, func() { w.start(i, fs, drive) })
	}
	for _, start := range starts {
		start()
	}
}

// merge merges two ranges, after a split if there is only one.
func merge(w *splitWorld, rnd *rand.Rand) {
	g := w.anyGroup(rnd)
	x := w.pair(g)
	if x == nil {
		w.splitAt(g, rnd)
		w.whole()
		if x = w.pair(g); x == nil {
			return
		}
	}
	troubles := []event{powerCut, powerCut, cutAll, restart, cutOff, x.refill}
	for _, step := range []func() error{x.freeze, x.confirm, x.commit} {
		if step() != nil {
			break
		}
		if rnd.IntN(3) == 0 {
			troubles[rnd.IntN(len(troubles))](w, rnd)
		}
	}
	x.settle()
	w.whole()
}

// twoRanges runs fn in a world with two ranges that have keys, and then checks that all replicas have them. slow is a
// process that does not lead the first range.
func twoRanges(t *testing.T, fn func(w *splitWorld, x *merging, slow int)) {
	s := seed.Of(t)
	bubble.Test(t, func(t *testing.T) {
		w := newSplitWorld(t, s)
		defer w.close()
		for i := range keyCount {
			if err := (splitBucket{w}).Put(t.Context(), keyAt(i), linear.Value(i+1).Body(), linear.Condition{}); err != nil {
				t.Fatal(err)
			}
		}
		for rnd := rand.New(rand.NewPCG(s, 1)); len(w.groups) < 2; {
			w.splitAt(topology.FirstRange, rnd)
		}
		w.whole()
		_, _, lead, err := w.members(t.Context(), topology.FirstRange)
		if err != nil {
			t.Fatal(err)
		}
		fn(w, w.pair(topology.FirstRange), (lead+1)%hostCount)
		w.set(func() { clear(w.held) })
		w.whole()
		w.same()
		if all, err := (splitBucket{w}).List(t.Context()); err != nil || len(all) != keyCount {
			t.Errorf("lists %v, %v", all, err)
		}
	})
}

// mergeWithout merges while the left range's replica in one process hears nothing of it.
func (x *merging) mergeWithout(slow int) {
	w := x.w
	w.t.Helper()
	if err := errors.Join(x.freeze(), x.confirm()); err != nil {
		w.t.Fatal(err)
	}
	w.set(func() { w.held[held{x.left, slow}] = true })
	if err := x.commit(); err != nil || !x.settle() {
		w.t.Fatalf("not merged: %v", err)
	}
}

// The frozen rows wait for a replica that is late, although the range is known to be gone and the power is cut.
func TestFrozenRowsAreKept(t *testing.T) {
	tier.Integration(t)
	twoRanges(t, func(w *splitWorld, x *merging, slow int) {
		x.mergeWithout(slow)
		fs, drive := w.kill(slow)
		w.start(slow, fs, drive)
		w.dropMerged()
	})
}

// The freeze survives a power cut right after it is confirmed, when no other replica is left to tell of it again.
func TestFreezeIsDurable(t *testing.T) {
	tier.Integration(t)
	twoRanges(t, func(w *splitWorld, x *merging, slow int) {
		if err := errors.Join(x.freeze(), x.confirm()); err != nil {
			w.t.Fatal(err)
		}
		w.set(func() { w.held[held{x.m.Right, slow}] = true })
		fs, drive := w.kill(slow)
		if err := x.commit(); err != nil || !x.settle() {
			w.t.Fatalf("not merged: %v", err)
		}
		w.start(slow, fs, drive)
		time.Sleep(5 * time.Second) // it runs without news of the right range
	})
}

// A replica that gets a snapshot instead of the merge replaces the frozen rows.
func TestSnapshotAfterAMergeReplacesFrozenRows(t *testing.T) {
	tier.Integration(t)
	twoRanges(t, func(w *splitWorld, x *merging, slow int) {
		x.mergeWithout(slow)
		fs, drive := w.kill(slow) // so that no message with the merge is still on its way
		for i := range 100 {      // more than the log keeps
			if err := (splitBucket{w}).Put(w.t.Context(), keyAt(i%keyCount), linear.Value(100+i).Body(), linear.Condition{}); err != nil {
				w.t.Fatal(err)
			}
		}
		w.start(slow, fs, drive)
	})
}

// A drive that lacks the right range or its freeze does not confirm the merge.
func TestMergeNeedsEveryDrive(t *testing.T) {
	tier.Integration(t)
	twoRanges(t, func(w *splitWorld, x *merging, slow int) {
		w.remove(x.m.Right, slow)
		if err := x.freeze(); err != nil {
			w.t.Fatal(err)
		}
		if x.confirm() == nil {
			w.t.Error("a drive without the right range confirms")
		}
		w.set(func() { w.held[held{x.m.Right, slow}] = true })
		added := make(chan struct{})
		go func() {
			defer close(added)
			w.add(x.m.Right, slow)
		}()
		if x.confirm() == nil {
			w.t.Error("a drive with an empty replica confirms")
		}
		w.set(func() { clear(w.held) })
		<-added
		if x.settle() {
			w.t.Error("merged")
		}
	})
}
