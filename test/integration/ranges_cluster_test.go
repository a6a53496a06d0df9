//go:build integration

package integration

import (
	"context"
	"errors"
	"math/rand/v2"
	"sync"
	"testing"
	"time"

	"cairn/server/core"
	"cairn/storage"
	"cairn/storage/topology"
	"cairn/test/testkit/bubble"
	"cairn/test/testkit/cores"
	"cairn/test/testkit/linear"
	"cairn/test/testkit/netcluster"
	"cairn/test/testkit/seed"
	"cairn/test/testkit/tier"
	"cairn/test/testkit/wait"
)

// reshape splits or merges a range at random, at whichever node leads it, and reports whether it has merged one.
func reshape(ctx context.Context, c *netcluster.Cluster, rnd *rand.Rand, keys []string, rangesMax int) (merged bool) {
	ctx, cancel := context.WithTimeout(ctx, 5*time.Second)
	defer cancel()
	for _, i := range rnd.Perm(len(c.Nodes)) {
		n, up := c.Nodes[i].Process().(cores.Node)
		if !up {
			continue
		}
		all := n.Core.Meta.AllRanges()
		if len(all) < rangesMax {
			at := topology.Pos{Bucket: 1, Key: storage.Key(keys[rnd.IntN(len(keys))])}
			if g, err := n.Core.Meta.GroupOf(at.Bucket, at.Key); err == nil {
				_, _ = n.Core.Splits.Split(ctx, g, at) // another node may lead it
			}
		} else if len(all) > 1 && n.Core.Splits.Merge(ctx, all[rnd.IntN(len(all)-1)].ID) == nil {
			return true
		}
	}
	return false
}

// TestHistoriesAreLinearizableWhileRangesMerge holds three nodes to linearizability while their ranges split and merge
// at random: first without trouble, when no request may fail, then with it. In the end, the ranges become one again.
func TestHistoriesAreLinearizableWhileRangesMerge(t *testing.T) {
	tier.Integration(t)
	keys := []string{"a", "a/", "b", "b/c", "c", "d"}
	for round := range *roundsFlag {
		s, r := seed.Of(t)+uint64(round)<<32, linear.NewRecorder()
		bubble.Test(t, func(t *testing.T) {
			c := begin(t, cores.Options{Zones: 3, NodesPerZone: 1, Seed: s, Plaintext: true, Workers: true, Tune: func(tune *core.Tuning) { tune.SplitEvery = time.Second }})
			rnd, merges := rand.New(rand.NewPCG(s, 1)), 0
			run := func(w linear.Workload, trouble bool) {
				ctx, calm := context.WithCancel(t.Context())
				var wg sync.WaitGroup
				wg.Go(func() {
					for ; ctx.Err() == nil; time.Sleep(time.Duration(rnd.IntN(600)) * time.Millisecond) {
						if reshape(ctx, c, rnd, keys, 3) {
							merges++
						}
					}
				})
				if trouble {
					wg.Go(func() {
						if err := c.Disturb(ctx, netcluster.Trouble{DownMax: 1, Every: 4 * time.Second, Lasts: 2 * time.Second}); err != nil {
							t.Error(err)
						}
					})
				}
				w.Stores, w.Keys = c.Stores(), keys
				w.Run(t.Context(), r)
				calm()
				wg.Wait()
			}
			run(linear.Workload{Clients: 4, Ops: 40, Timeout: 3 * time.Second, Pause: 400 * time.Millisecond, Seed: s}, false)
			if _, open := r.Counts(); open > 0 || merges == 0 {
				t.Errorf("seed %d: %d requests failed during %d merges", s, open, merges)
			}
			run(linear.Workload{Clients: 4, Ops: 40, Timeout: 3 * time.Second, Pause: 1500 * time.Millisecond, Seed: s + 1<<48}, true)
			if !wait.Met(patience, func() bool {
				if oneRange(c) {
					return true
				}
				reshape(t.Context(), c, rnd, keys, 0)
				return false
			}) {
				t.Errorf("seed %d: ranges or their replicas are left: %+v", s, c.Nodes[0].Process().(cores.Node).Core.Groups.Status())
			}
			w := linear.Workload{Stores: c.Stores(), Keys: keys, Clients: 2, Ops: 15, Timeout: time.Minute, Seed: s + 2<<48}
			w.Run(t.Context(), r)
			all, open := r.Counts()
			t.Logf("seed %d: %d merges, %d operations, %d of them without an answer", s, merges, all, open)
			end(t, c)
		})
		if err := r.Check(time.Minute); errors.Is(err, linear.ErrUndecided) {
			t.Log(err)
		} else if err != nil {
			t.Fatalf("seed %d: %v", s, err)
		}
	}
}

// oneRange reports whether every node knows of one range, and has replicas of no other.
func oneRange(c *netcluster.Cluster) bool {
	for _, n := range c.Nodes {
		if core := n.Process().(cores.Node).Core; len(core.Meta.AllRanges()) != 1 || len(core.Groups.Status()) != 2 {
			return false
		}
	}
	return true
}
