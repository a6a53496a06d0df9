package ratelimit

import (
	"context"
	"fmt"
	"math"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"cairn/proto/nodepb"
	"cairn/s3api/rules/limit"
	"cairn/storage/base/errs"
	"cairn/storage/topology"
	"cairn/test/testkit/bubble"
)

var testKey = limit.Key{Scope: limit.ScopeBucket, Subject: "team", Kind: limit.ReadRequests}

// world is a cluster of limiters. The first node coordinates testKey.
type world struct {
	*testing.T
	nodes []*Limiter
	cut   func(from, to int) bool // calls get no response
	calls atomic.Int64
}

func (*world) RateLimitRejected(limit.Key)               {}
func (*world) RateLimitDelayed(limit.Key, time.Duration) {}

func inWorld(t *testing.T, nodes int, test func(*world)) {
	bubble.Test(t, func(t *testing.T) {
		w := &world{T: t, cut: func(int, int) bool { return false }}
		topo := &topology.Topology{Nodes: map[topology.NodeID]topology.Node{"dead": {State: topology.NodeDown}}}
		var ids []topology.NodeID
		for i := range nodes {
			ids = append(ids, topology.NodeID(fmt.Sprint("n", i)))
			topo.Nodes[ids[i]] = topology.Node{State: topology.NodeActive}
		}
		first := slices.Index(ids, choose(ids, nameOf(testKey)))
		ids[0], ids[first] = ids[first], ids[0]
		ledgers := make([]Ledger, nodes)
		for from, id := range ids {
			reserve := func(ctx context.Context, id topology.NodeID, req *nodepb.ReserveRequest) (*nodepb.ReserveResponse, error) {
				w.calls.Add(1)
				to := slices.Index(ids, id)
				if w.cut(from, to) {
					<-ctx.Done()
					return nil, ctx.Err()
				}
				time.Sleep(time.Millisecond)
				return ledgers[to].Reserve(ctx, req)
			}
			view := Cluster{Self: id, Topology: func() *topology.Topology { return topo }, Ledger: &ledgers[from], Reserve: reserve}
			w.nodes = append(w.nodes, New(view, w))
		}
		test(w)
	})
}

const testSeconds = 30

// offer sends requests at a steady pace, each to the node that route selects. It returns how many were admitted.
func (w *world) offer(rate int64, perSecond float64, route func(request, second int) int) float64 {
	var admitted atomic.Int64
	var all sync.WaitGroup
	for i := range int(perSecond * testSeconds) {
		all.Go(func() {
			began := time.Now()
			if w.nodes[route(i, int(float64(i)/perSecond))].Meter(testKey, rate).Allow(w.Context()) == nil {
				admitted.Add(1)
			}
			if took := time.Since(began); took > 3*time.Second {
				w.Errorf("a decision took %v, want at most 3s", took)
			}
		})
		time.Sleep(time.Duration(float64(time.Second) / perSecond))
	}
	all.Wait()
	return float64(admitted.Load())
}

func (w *world) wantRate(what string, total, low, high float64) {
	w.Helper()
	if got := total / testSeconds; got < low || got > high {
		w.Errorf("%s: %.2f per second, want %.2f to %.2f", what, got, low, high)
	}
}

func TestRequestLimitHoldsUnderAnyDistribution(t *testing.T) {
	for name, route := range map[string]func(int, int) int{
		"even":     func(i, _ int) int { return i % 3 },
		"one node": func(int, int) int { return 1 },
		"uneven":   func(i, _ int) int { return min(i%20, 2) },
		"moving":   func(_, second int) int { return second % 3 },
	} {
		for _, rate := range []float64{1, 2, 7, 100} {
			what := fmt.Sprint(name, ", limit ", rate)
			inWorld(t, 3, func(w *world) {
				w.wantRate(what, w.offer(int64(rate), 4*rate, route), 0.9*rate, 1.1*rate)
				w.wantRate(what+", calls", float64(w.calls.Load()), 0, 20)
			})
			inWorld(t, 3, func(w *world) {
				if got, want := w.offer(int64(rate), 0.9*rate, route), math.Floor(0.9*rate*testSeconds); got != want {
					t.Errorf("%s: %v requests admitted below the limit, want all %v", what, got, want)
				}
			})
		}
	}
}

func TestLimitSurvivesPartitions(t *testing.T) {
	isolated := func(from, to int) bool { return from == 0 || to == 0 }
	oneLink := func(from, to int) bool { return from+to == 1 }
	for _, c := range []struct {
		name      string
		cut       func(from, to int) bool
		load      []int
		low, high float64
	}{
		{"the coordinator is down", isolated, []int{1, 2}, 90, 115},
		{"a node is cut off", func(from, to int) bool { return from == 1 }, []int{1}, 90, 110},
		{"only one link is down", oneLink, []int{0, 1, 2}, 90, 210},
	} {
		inWorld(t, 3, func(w *world) {
			route := func(i, _ int) int { return c.load[i%len(c.load)] }
			w.cut = c.cut
			w.wantRate(c.name, w.offer(100, 300, route), c.low, c.high)
			w.cut = func(int, int) bool { return false }
			time.Sleep(avoidFor)
			w.wantRate(c.name+", healed", w.offer(100, 300, route), 90, 110)
		})
	}
}

func TestTransfersShareALimitAndKeepMoving(t *testing.T) {
	for _, rate := range []float64{1000, 100e6} {
		inWorld(t, 3, func(w *world) {
			ctx, cancel := context.WithTimeout(w.Context(), testSeconds*time.Second)
			defer cancel()
			var total, rejected atomic.Int64
			var all sync.WaitGroup
			for i := range 200 {
				all.Go(func() {
					m := w.nodes[min(i, 2)].Meter(testKey, int64(rate))
					for begun := false; ; begun = true {
						n := m.Piece()
						delay, err := m.Wait(ctx, n, begun)
						if delay > 5*time.Second || begun && errs.Is(err, errs.Busy) {
							t.Errorf("a transfer waited for %v and got %v, want steady progress", delay, err)
						}
						if errs.Is(err, errs.Busy) {
							rejected.Add(1)
						}
						if err != nil {
							return
						}
						total.Add(n)
					}
				})
				time.Sleep(10 * time.Millisecond)
			}
			all.Wait()
			w.wantRate("bytes", float64(total.Load()), 0.9*rate, 1.1*rate)
			if got := rejected.Load(); got < 60 || got > 198-waitersMax {
				t.Errorf("%d transfers rejected, want those beyond %d on one node", got, waitersMax)
			}
		})
	}
}

func TestLowerLimitAppliesImmediately(t *testing.T) {
	inWorld(t, 1, func(w *world) {
		only := func(int, int) int { return 0 }
		w.wantRate("largest limit", w.offer(math.MaxInt64, 50, only), 50, 50)
		w.wantRate("lowered", w.offer(10, 50, only), 9, 11)
	})
}

func TestUnusedLimitsAreForgotten(t *testing.T) {
	inWorld(t, 1, func(w *world) {
		l := w.nodes[0]
		l.Meter(limit.Key{Subject: "old"}, 1).Allow(w.Context())
		time.Sleep(2 * idleMax)
		l.Meter(testKey, 1).Allow(w.Context())
		if meters, buckets := len(l.meters), len(l.coordinators.Ledger.fullAt); meters != 1 || buckets != 1 {
			t.Errorf("%d meters and %d token buckets, want one of each", meters, buckets)
		}
	})
}
