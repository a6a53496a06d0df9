//go:build integration

package integration

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"maps"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"cairn/cluster/meta/balancer"
	"cairn/server/core"
	"cairn/storage/topology"
	"cairn/test/testkit/bubble"
	"cairn/test/testkit/cores"
	"cairn/test/testkit/linear"
	"cairn/test/testkit/netcluster"
	"cairn/test/testkit/seed"
	"cairn/test/testkit/tier"
)

var prefixesFlag = flag.Int("load.prefixes", 2, "number of prefixes to which the load moves in TestRangesFollowAMovingLoad")

// loadPeriod replaces the five seconds in which load is measured.
const loadPeriod = time.Second

// beginBalanced starts a cluster that reacts to little load, and quickly.
func beginBalanced(t *testing.T, nodesPerZone int, threshold float64) *netcluster.Cluster {
	return begin(t, cores.Options{Zones: 3, NodesPerZone: nodesPerZone, Seed: seed.Of(t), Workers: true, Plaintext: true, Tune: func(tune *core.Tuning) {
		tune.SplitEvery, tune.LeadersRest = loadPeriod, 3*loadPeriod
		tune.Load = balancer.Config{Threshold: threshold, Every: loadPeriod, Cooldown: 3 * loadPeriod, CopyAfter: 3 * loadPeriod, MergeAfter: 5 * loadPeriod}
	}})
}

func coreAt(n *netcluster.Node) *core.Core { return n.Process().(cores.Node).Core }

// nodeWork is what a node has done for all ranges: commands that it proposed as a leader, commands that its replicas
// applied, and reads that it served.
type nodeWork [3]float64

func workOf(t *testing.T, c *netcluster.Cluster) (all []nodeWork) {
	for _, n := range c.Nodes {
		load := coreAt(n).Status(t.Context()).Load
		w := nodeWork{float64(load.Writes), 0, float64(load.Reads)}
		for _, g := range coreAt(n).Groups.Status() {
			for _, r := range g.Replicas {
				if g.Group != topology.SystemGroup && r.Member && !r.Drive.IsZero() {
					w[1] += float64(r.Applied)
				}
			}
		}
		all = append(all, w)
	}
	return all
}

// changesOf returns how often the nodes have changed a range because of its load.
func changesOf(c *netcluster.Cluster) (n int64) {
	for _, node := range c.Nodes {
		n += coreAt(node).Runner.Handle("load").Status().Done
	}
	return n
}

// TestWorkIsEven: under uniform load, the steps end, and then no node does more than 1.3 times the average work of any
// kind. With -v, the test prints the work of each node.
func TestWorkIsEven(t *testing.T) {
	tier.Integration(t)
	for _, perZone := range []int{1, 2} {
		t.Run(fmt.Sprint(3*perZone, "nodes"), func(t *testing.T) {
			bubble.Test(t, func(t *testing.T) {
				c := beginBalanced(t, perZone, 5)
				defer end(t, c)
				stores := c.Stores()
				// Each key is written and read once in a period. That is uniform with far fewer requests than random keys need.
				const keys = 48
				run := func(periods int) {
					var wg sync.WaitGroup
					for i := range periods * keys {
						wg.Go(func() {
							key := fmt.Sprintf("k%02d", i*7%keys)
							if err := stores[i%len(stores)].Put(t.Context(), key, []byte(key), linear.Condition{}); err != nil {
								t.Error(err)
							}
							if _, err := stores[(i+1)%len(stores)].Get(t.Context(), key); err != nil {
								t.Error(err)
							}
						})
						time.Sleep(loadPeriod / keys)
					}
					wg.Wait()
				}
				for last, rounds := int64(-1), 0; last != changesOf(c); rounds++ {
					if last = changesOf(c); rounds == 20 {
						t.Fatalf("still changing after %d steps: %+v", last, coreAt(c.Nodes[0]).Status(t.Context()).Load)
					}
					run(8)
				}
				before := workOf(t, c)
				run(5)
				done := workOf(t, c)
				load := coreAt(c.Nodes[0]).Status(t.Context()).Load
				t.Logf("%d ranges after %d steps", len(load.Ranges), changesOf(c))
				for kind, name := range []string{"proposed", "applied", "read"} {
					var counts []float64
					var sum float64
					for i := range done {
						counts = append(counts, done[i][kind]-before[i][kind])
						sum += counts[i]
					}
					peak := slices.Max(counts) * float64(len(counts)) / sum
					t.Logf("%-8s %4.0f: the busiest node has %.2f times the average", name, counts, peak)
					if sum < 5*keys || peak > 1.3 {
						t.Errorf("%s: uneven or not counted; status: %+v", name, load)
					}
				}
				for _, n := range load.Nodes {
					if n.Leads == 0 || n.Writes == 0 || n.Reads == 0 || n.Applied < n.Writes {
						t.Errorf("status shows %+v", n)
					}
				}
			})
		})
	}
}

// strictStore fails the test if a request fails. It does not repeat them, as an SDK would do twice.
type strictStore struct {
	linear.Store
	t        *testing.T
	requests *atomic.Int64
	prefix   string // of the keys that List returns
}

func (s strictStore) check(err error) error {
	s.requests.Add(1)
	if err != nil && !errors.Is(err, linear.ErrNotFound) && !errors.Is(err, linear.ErrRefused) {
		s.t.Errorf("a request failed: %v", err)
	}
	return err
}

func (s strictStore) Put(ctx context.Context, key string, body []byte, cond linear.Condition) error {
	return s.check(s.Store.Put(ctx, key, body, cond))
}

func (s strictStore) Delete(ctx context.Context, key string) error {
	return s.check(s.Store.Delete(ctx, key))
}

func (s strictStore) Get(ctx context.Context, key string) ([]byte, error) {
	body, err := s.Store.Get(ctx, key)
	return body, s.check(err)
}

// List is sent only now and then, because a listing of the whole bucket is load on every range.
func (s strictStore) List(ctx context.Context) (map[string]string, error) {
	if s.requests.Load()%16 != 0 {
		return nil, errors.New("not sent")
	}
	etags, err := s.Store.List(ctx)
	maps.DeleteFunc(etags, func(key, _ string) bool { return !strings.HasPrefix(key, s.prefix) })
	return etags, s.check(err)
}

// A load moves from prefix to prefix. Each prefix is split and led by several nodes, and its ranges
// merge while the next one is busy. The history is linearizable, and no request fails, even without retries.
func TestRangesFollowAMovingLoad(t *testing.T) {
	tier.Integration(t)
	r := linear.NewRecorder()
	bubble.Test(t, func(t *testing.T) {
		c := beginBalanced(t, 2, 17)
		defer end(t, c)
		w := linear.Workload{Clients: 8, Ops: 16, Pause: loadPeriod / 5, Seed: seed.Of(t)}
		var requests atomic.Int64
		asked := coreAt(c.Nodes[0])
		// inside returns the ranges that begin inside a prefix.
		inside := func(prefix string) (ids []uint64) {
			for _, g := range asked.Meta.AllRanges() {
				if key := string(g.Bounds.Start.Key); key > prefix && key < prefix+"~" {
					ids = append(ids, uint64(g.ID))
				}
			}
			return ids
		}
		until := func(what string, ok func() bool) {
			t.Helper()
			began := time.Now()
			for !ok() {
				if time.Since(began) > 300*loadPeriod {
					t.Fatalf("never: %s: %+v", what, asked.Status(t.Context()).Load)
				}
				w.Seed += 1 << 32
				w.Run(t.Context(), r)
			}
			t.Logf("%s after %v: %d ranges, %d steps", what, time.Since(began).Round(time.Second), len(asked.Meta.AllRanges()), changesOf(c))
		}
		previous := ""
		for i := range *prefixesFlag {
			prefix := fmt.Sprintf("p%d/", i*3%5)
			w.Keys, w.Stores = nil, nil
			for _, s := range c.Stores() {
				w.Stores = append(w.Stores, strictStore{s, t, &requests, prefix})
			}
			for k := range 12 {
				w.Keys = append(w.Keys, fmt.Sprintf("%s%02d", prefix, k))
			}
			until(prefix+" is split and led by three nodes", func() bool {
				leaders := map[string]bool{}
				for _, g := range asked.Status(t.Context()).Load.Ranges {
					if g.Writes >= 3 {
						leaders[g.Leader] = true
					}
				}
				return len(inside(prefix)) >= 2 && len(leaders) >= 3
			})
			if i > 0 {
				until(previous+" is merged", func() bool { return len(inside(previous)) < 2 })
			}
			previous = prefix
		}
		w.Clients, w.Ops, w.Pause = 1, 4, 4*loadPeriod // too little load to keep ranges apart
		until("everything is merged", func() bool { return len(asked.Meta.AllRanges()) == 1 })
	})
	all, unanswered := r.Counts()
	t.Logf("%d operations, %d of them without an answer", all, unanswered)
	if err := r.Check(time.Minute); err != nil {
		t.Fatal(err)
	}
}

// TestHistoriesAreLinearizableWhileRangesFollowLoad is TestHistories with ranges that react to every request, so that
// failures interrupt splits, moves and merges.
func TestHistoriesAreLinearizableWhileRangesFollowLoad(t *testing.T) {
	tier.Integration(t)
	histories(t, []string{"a", "a/", "b", "b/c", "c", "d", "d/", "e"}, func(tune *core.Tuning) {
		tune.SplitEvery, tune.LeadersRest = loadPeriod, loadPeriod
		tune.Load = balancer.Config{Threshold: 1, Every: loadPeriod, Cooldown: loadPeriod, CopyAfter: loadPeriod, MergeAfter: loadPeriod}
	})
}
