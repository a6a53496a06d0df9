//go:build integration

package integration

import (
	"context"
	"fmt"
	"math/rand/v2"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"cairn/cluster/meta/rangestate"
	"cairn/proto/metapb"
	"cairn/server/core"
	"cairn/server/status"
	"cairn/storage"
	"cairn/storage/base/errs"
	"cairn/storage/topology"
	"cairn/test/testkit/bubble"
	"cairn/test/testkit/harness"
	"cairn/test/testkit/memfs"
	"cairn/test/testkit/seed"
	"cairn/test/testkit/tier"
	"cairn/test/testkit/wait"
)

// objectCount is the number of objects that a store's counters give.
func objectCount(ctx context.Context, c *core.Core) (n int64, err error) {
	_, err = c.Reports.Usage(ctx, "bucket", func(b *status.BucketUsage) error {
		for _, class := range b.Classes {
			n += class.Objects
		}
		return nil
	})
	return n, err
}

// mergeAll merges until there is one range, and waits until the others have no replicas.
func mergeAll(t *testing.T, c *core.Core) {
	t.Helper()
	wait.NoError(t, time.Minute, func() error {
		if ranges, groups := len(c.Meta.AllRanges()), len(c.Groups.Status()); ranges > 1 || groups > 2 {
			return fmt.Errorf("%d ranges and %d groups are left: %v", ranges, groups, c.Splits.Merge(t.Context(), topology.FirstRange))
		}
		return nil
	})
}

// No request fails and no listing is wrong while ranges split and merge all the time.
func TestRequestsSucceedWhileRangesSplitAndMerge(t *testing.T) { bubble.Test(t, rangesComeAndGo) }

func rangesComeAndGo(t *testing.T) {
	seed, ctx := seed.Of(t), t.Context()
	c := openSmall(t, memfs.New(), 1<<30)
	defer c.Close()
	b, err := harness.MakeBucket(ctx, c, "bucket")
	if err != nil {
		t.Fatal(err)
	}
	m := &splitModel{present: map[string]bool{}}
	var writing, others sync.WaitGroup
	var stop atomic.Bool
	for w := range 3 {
		writing.Go(func() { writeKeys(t, ctx, c, b, m, w, rand.New(rand.NewPCG(seed, uint64(w)))) })
	}
	others.Go(func() {
		for ; !stop.Load(); time.Sleep(10 * time.Millisecond) {
			checkListing(t, ctx, b, m)
			if _, err := objectCount(ctx, c); err != nil {
				t.Errorf("usage: %v", err)
			}
		}
	})
	others.Go(func() {
		for n, rnd := 0, rand.New(rand.NewPCG(seed, splitWriters)); !stop.Load(); n++ {
			buckets(t, ctx, c, n, rnd)
		}
	})
	merges := 0
	others.Go(func() {
		for rnd := rand.New(rand.NewPCG(seed, splitWriters+1)); !stop.Load() || merges == 0; time.Sleep(20 * time.Millisecond) {
			all := c.Meta.AllRanges()
			g := all[rnd.IntN(len(all))].ID
			if len(all) < 4 {
				_, _ = c.Splits.Split(ctx, g, topology.Pos{}) // it may have too few keys
				continue
			}
			switch err := c.Splits.Merge(ctx, g); errs.KindOf(err) {
			case errs.Conflict, errs.Busy, errs.InvalidArgument, errs.NotLeader:
			default:
				if merges++; err != nil {
					t.Errorf("merge: %v", err)
				}
			}
		}
	})
	writing.Wait()
	stop.Store(true)
	others.Wait()
	t.Logf("%d merges", merges)
	mergeAll(t, c)
	checkListing(t, ctx, b, m)
	checkFolded(t, ctx, c, m)
	checkTopology(t, c)
	if n, err := objectCount(ctx, c); err != nil || n != int64(len(m.snapshot())) {
		t.Errorf("the counters say %d objects, there are %d: %v", n, len(m.snapshot()), err)
	}
}

// openTwo returns a store with two ranges and a key in each.
func openTwo(t *testing.T, fs *memfs.Mem) (c *core.Core, b harness.Bucket, right topology.GroupID) {
	t.Helper()
	c = openSmall(t, fs, 1<<30)
	b, err := harness.MakeBucket(t.Context(), c, "bucket")
	for _, k := range []string{"a", "z"} {
		if err == nil {
			err = put(t.Context(), c, "bucket", k, k)
		}
	}
	if err == nil {
		right, err = c.Splits.Split(t.Context(), topology.FirstRange, topology.Pos{Bucket: 1, Key: "m"})
	}
	if err != nil {
		t.Fatal(err)
	}
	time.Sleep(time.Second) // the followers apply the split
	wait.Until(t, time.Minute, "the new range is published", func() bool { return len(c.Meta.AllRanges()) == 2 })
	return c, b, right
}

// A merge whose conductor is gone is finished if the left range has decided it, and undone if not. A request waits for
// that.
func TestInterruptedMergeIsFinishedOrUndone(t *testing.T) {
	tier.Integration(t)
	for name, decided := range map[string]bool{"frozen": false, "decided": true} {
		t.Run(name, func(t *testing.T) {
			bubble.Test(t, func(t *testing.T) {
				ctx := t.Context()
				c, b, right := openTwo(t, memfs.New())
				defer c.Close()
				freeze := &metapb.FreezeOp{Generation: 1, Into: uint64(topology.FirstRange), IntoGeneration: 1}
				if _, err := c.Meta.DoGroup(ctx, right, &metapb.RangeCommand{Op: &metapb.RangeCommand_Freeze{Freeze: freeze}}); err != nil {
					t.Fatal(err)
				}
				op := &metapb.MergeOp{Generation: 1, Right: uint64(right), RightGeneration: 2}
				err := c.Meta.ReadGroup(ctx, topology.FirstRange, func(v rangestate.Reader) (err error) {
					op.Bucket, err = v.Bucket(1)
					return err
				})
				if err == nil {
					op.ConfigIndex, err = c.Groups.ConfirmMerge(ctx, topology.FirstRange, topology.Merge{Generation: 1, Right: right, RightGeneration: 2})
				}
				commit := func() error {
					_, err := c.Meta.DoGroup(ctx, topology.FirstRange, &metapb.RangeCommand{Op: &metapb.RangeCommand_Merge{Merge: op}})
					return err
				}
				if err == nil && decided {
					err = commit()
				}
				if err != nil {
					t.Fatal(err)
				}
				if got, err := b.Get(ctx, "z"); err != nil || string(got) != "z" {
					t.Errorf("reads %q, %v", got, err)
				}
				if err := commit(); decided != (err == nil) {
					t.Errorf("a late command of the merge: %v", err)
				}
				if merged := c.Controller.Topology().Merged(right); merged != decided {
					t.Errorf("merged: %v", merged)
				}
				mergeAll(t, c)
				if err := c.Meta.ReadGroup(ctx, right, func(rangestate.Reader) error { return nil }); !errs.Is(err, errs.Gone) {
					t.Errorf("reading the range that is gone: %v", err)
				}
			})
		})
	}
}

// A pass over all ranges sees every counter once, wherever a merge comes in between.
func TestPassOverAMergeSeesEveryCounterOnce(t *testing.T) {
	tier.Integration(t)
	bubble.Test(t, func(t *testing.T) {
		ctx := t.Context()
		c, _, _ := openTwo(t, memfs.New())
		defer c.Close()
		at := topology.Pos{Bucket: 1, Key: "m"}
		for round, splitAgain := range []bool{true, false} {
			if err := put(ctx, c, "bucket", "y"+keyAt(round), "y"); err != nil {
				t.Fatal(err)
			}
			sum, merged := int64(0), false
			err := c.Meta.ReadAll(ctx, storage.BucketID(0), func() { sum = 0 }, func(g topology.GroupID) error {
				err := c.Meta.ReadGroup(ctx, g, func(v rangestate.Reader) error {
					counters, err := v.Counters()
					for _, k := range counters {
						sum += k.Row.Objects
					}
					return err
				})
				if err == nil && !merged {
					merged = true
					if mergeAll(t, c); splitAgain {
						_, err = c.Splits.Split(ctx, g, at)
					}
				}
				return err
			})
			if want := int64(3 + round); err != nil || sum != want {
				t.Errorf("counted %d objects of %d: %v", sum, want, err)
			}
		}
	})
}
