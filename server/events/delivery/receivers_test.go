package delivery

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"math/rand/v2"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"cairn/proto/metapb"
	"cairn/server/events/target"
	"cairn/storage/base/retry"
	"cairn/storage/topology"
	"cairn/test/testkit/bubble"
)

const hookTimeout = 10 * time.Second

// hook is the target "a", which behaves like a webhook: a request succeeds or fails as a whole, and its handler
// continues after the timeout.
type hook struct {
	*world
	size        int
	windowBytes int // 0: the default
	handle      func(key string) error
	handlers    sync.WaitGroup
	failed      atomic.Int64
}

func newHook(t *testing.T, handle func(key string) error) *hook {
	h := &hook{world: newWorld(t, 1, 2), size: 1, handle: handle}
	h.target(&metapb.SysTarget{Name: "a"})
	t.Cleanup(h.handlers.Wait)
	return h
}

func (h *hook) RequestSize() int            { return h.size }
func (h *hook) Check(context.Context) error { return nil }
func (h *hook) Close() error                { return nil }

func (h *hook) Send(ctx context.Context, batch []target.Message) (n int, err error) {
	done := make(chan error, 1)
	h.handlers.Go(func() {
		time.Sleep(time.Millisecond)
		for _, m := range batch {
			if err := h.handle(m.Key); err != nil {
				done <- err
				return
			}
		}
		done <- nil
	})
	select {
	case err = <-done:
	case <-time.After(hookTimeout):
		err = context.DeadlineExceeded
	case <-ctx.Done():
		err = ctx.Err()
	}
	if err != nil {
		h.failed.Add(1)
		return 0, err
	}
	h.places["a"].set(func(p *place) { p.got = append(p.got, batch...) })
	return len(batch), nil
}

func (h *hook) start() *Worker {
	return h.worker(1, func(c *Config) {
		c.WindowBytes = h.windowBytes
		c.Opener = OpenerFunc(func(*metapb.SysTarget) (target.Target, error) { return h, nil })
	})
}

func (h *hook) upload(g topology.GroupID, prefix string, n int) {
	for i := range n {
		h.put(g, fmt.Sprint(prefix, i), "a")
	}
}

func (h *hook) wantArrived(n int, after time.Duration) {
	h.t.Helper()
	time.Sleep(after)
	if got := len(h.places["a"].messages()); got != n {
		h.t.Fatalf("%d events have arrived after %v, want %d", got, after, n)
	}
}

func (h *hook) wantSettled(delivered, dead int, within time.Duration) {
	h.t.Helper()
	h.settle("a", within)
	h.check("a")
	if f := h.fates("a"); f["delivered"] != delivered || f["dead"] != dead || f["dropped"] != 0 {
		h.t.Errorf("got %v, want %d delivered, %d dead and none dropped", f, delivered, dead)
	}
	if buried := h.buried(); buried != dead {
		h.t.Errorf("%d events have ever been dead letters, want %d", buried, dead)
	}
}

// buried returns how many events have ever been dead letters.
func (h *hook) buried() (n int) {
	h.mu.Lock()
	defer h.mu.Unlock()
	for _, r := range h.ranges {
		n += len(r.dead)
	}
	return n
}

func needs(d time.Duration) func(string) error {
	return func(string) error { time.Sleep(d); return nil }
}

func failIf(fail bool) error {
	if fail {
		return errors.New("500 Internal Server Error")
	}
	return nil
}

func rejectBad(key string) error { return failIf(strings.HasPrefix(key, "bad")) }

func TestSlowReceiverGetsKeysConcurrently(t *testing.T) {
	for setting, c := range map[string]struct{ events, perSecond int }{"": {600, 75}, "128": {1500, 300}, "1": {50, 4}} {
		bubble.Test(t, func(t *testing.T) {
			h := newHook(t, needs(200*time.Millisecond))
			h.configure(&metapb.SysTarget{Name: "a", Settings: []*metapb.KV{{Name: "concurrency", Value: setting}}})
			h.upload(1, "k", c.events)
			h.start()
			if setting == "1" {
				h.wantArrived(10, 2100*time.Millisecond)
			}
			h.wantSettled(c.events, 0, time.Duration(c.events/c.perSecond)*time.Second)
		})
	}
}

func TestBusyRangeLeavesCallsForOthers(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		h := newHook(t, needs(200*time.Millisecond))
		h.upload(1, "k", 2000)
		h.start()
		time.Sleep(2 * time.Second)
		h.upload(2, "quiet", 1)
		time.Sleep(2 * time.Second)
		h.look(2, func(r *outboxRows) {
			if r.targets["a"].Queued != 0 {
				t.Error("the event of the quiet range still waits, want it delivered")
			}
		})
	})
}

func TestSerialReceiverIsNotOverloaded(t *testing.T) {
	for each, timeouts := range map[time.Duration]int64{500 * time.Millisecond: 0, 2 * time.Second: 0, 6 * time.Second: 40} {
		bubble.Test(t, func(t *testing.T) {
			turn := make(chan struct{}, 1)
			h := newHook(t, func(string) error { turn <- struct{}{}; time.Sleep(each); <-turn; return nil })
			h.upload(1, "k", 100)
			h.start()
			h.wantSettled(100, 0, 150*each)
			if n := h.failed.Load(); n > timeouts {
				t.Errorf("%d requests of %v timed out, want at most %d", n, each, timeouts)
			}
		})
	}
}

func TestFailingKeysDelayNoOthers(t *testing.T) {
	for name, c := range map[string]struct {
		bad, batch int
		delay      time.Duration
	}{
		"one": {1, 1, 0}, "neighbors": {40, 1, 0}, "in a batch": {2, 100, 0}, "slow error": {1, 1, 1200 * time.Millisecond},
		"one hangs": {1, 1, time.Minute}, "two hang": {2, 1, time.Minute}, "neighbors hang": {5, 1, time.Minute},
	} {
		t.Run(name, func(t *testing.T) {
			bubble.Test(t, func(t *testing.T) {
				h := newHook(t, func(key string) error {
					if rejectBad(key) != nil {
						retry.Sleep(t.Context(), c.delay)
					}
					return rejectBad(key)
				})
				h.size = c.batch
				h.upload(1, "bad", c.bad)
				h.upload(1, "bad", 1)
				h.upload(1, "good", 600)
				worker := h.start()
				h.wantArrived(600, 5*time.Second)
				time.Sleep(hookTimeout)
				if e := worker.Status()[0].Oldest; e == nil || e.Key != "bad0" || e.Error == "" {
					t.Errorf("the status has %+v, want bad0 and its error", e)
				}
				h.upload(1, "later", 1) // a slow call or a batch may reveal its bad event only after the last success
				h.wantSettled(601, c.bad+1, 3*time.Minute)
			})
		})
	}
}

func TestUnreliableReceiverGetsEverything(t *testing.T) {
	limited := func(n int, period time.Duration, err error) func() func(string) error {
		return func() func(string) error {
			var mu sync.Mutex
			used := map[time.Time]int{}
			return func(string) error {
				mu.Lock()
				defer mu.Unlock()
				slot := time.Now().Truncate(period)
				if used[slot]++; used[slot] > n {
					return err
				}
				return nil
			}
		}
	}
	tooMany := errors.New("429 Too Many Requests")
	for name, c := range map[string]struct {
		handler func() func(string) error
		within  time.Duration
	}{
		"every second request": {func() func(string) error {
			var n atomic.Int64
			return func(string) error { return failIf(n.Add(1)%2 == 0) }
		}, time.Minute},
		"at random": {func() func(string) error { return func(string) error { return failIf(rand.N(4) == 0) } }, 2 * time.Minute},
		"busy while it serves one": {func() func(string) error {
			var busy sync.Mutex
			return func(key string) error {
				if !busy.TryLock() {
					return tooMany
				}
				defer busy.Unlock()
				return needs(100 * time.Millisecond)(key)
			}
		}, time.Minute},
		"ten a second":  {limited(1, 100*time.Millisecond, tooMany), 2 * time.Minute},
		"five a second": {limited(5, time.Second, tooMany), time.Minute},
		"one a second":  {limited(1, time.Second, tooMany), 15 * time.Minute},
		"50 a minute":   {limited(50, time.Minute, tooMany), 10 * time.Minute},
		"Retry-After":   {limited(20, time.Second, &target.Later{Err: tooMany, After: time.Second}), 30 * time.Second},
	} {
		t.Run(name, func(t *testing.T) {
			bubble.Test(t, func(t *testing.T) {
				h := newHook(t, c.handler())
				h.upload(1, "k", 150)
				h.upload(1, "k", 50)
				h.start()
				h.wantSettled(200, 0, c.within)
			})
		})
	}
}

func TestNothingIsGivenUpWhileNothingIsAccepted(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		var calls atomic.Int64
		repaired := time.Now().Add(time.Hour)
		h := newHook(t, func(string) error {
			if calls.Add(1) > 100 && time.Now().Before(repaired) {
				return &target.Rejected{Err: errors.New("422 Unprocessable Entity")}
			}
			return nil
		})
		h.upload(1, "k", 300)
		h.start()
		h.wantArrived(100, time.Hour-time.Second)
		h.wantSettled(300, 0, 2*backoffMax)
	})
}

func TestPageShrinksAfterATimeout(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		h := newHook(t, needs(25*time.Millisecond))
		h.size = pageEvents
		h.upload(1, "k", 600)
		h.start()
		h.wantSettled(600, 0, time.Minute)
	})
}

func TestLimitsDropNoEventThatHasOvertakenAFailingOne(t *testing.T) {
	for _, cfg := range []*metapb.SysTarget{{Name: "a", QueueMax: 50}, {Name: "a", AgeMaxMs: 5000}} {
		bubble.Test(t, func(t *testing.T) {
			h := newHook(t, rejectBad)
			h.configure(cfg)
			h.upload(1, "bad", 1)
			h.start()
			for range 10 {
				h.upload(1, "good", 10)
				time.Sleep(time.Second)
			}
			h.wantSettled(100, 1, time.Minute)
		})
	}
}

func TestFailingEventDoesNotHoldWritesAfterAnOutage(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		repaired := time.Now().Add(5 * time.Minute)
		h := newHook(t, func(key string) error { return errors.Join(rejectBad(key), failIf(time.Now().Before(repaired))) })
		h.configure(&metapb.SysTarget{Name: "a", QueueMax: 10, WhenFull: metapb.WhenFull_HOLD_WRITES})
		h.upload(1, "bad", 1)
		h.upload(1, "good", 20)
		h.start()
		h.wantSettled(20, 1, 15*time.Minute)
	})
}

func TestKeysStayInOrderAcrossLeadersAndASplit(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		repaired := time.Now().Add(10 * time.Second)
		h := newHook(t, func(key string) error {
			time.Sleep(rand.N(100 * time.Millisecond))
			return failIf((key == "k3" && time.Now().Before(repaired)) || rand.N(20) == 0)
		})
		g := topology.GroupID(1)
		for round := range 10 {
			if round == 5 {
				g = 3
				h.split(1, g)
			}
			for range 3 {
				h.upload(g, "k", 10)
			}
			worker := h.start()
			time.Sleep(rand.N(3 * time.Second))
			worker.Close()
		}
		h.start()
		h.wantSettled(300, 0, 3*time.Minute)
	})
}

func TestLongQueueIsNotReadIntoMemory(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		h := newHook(t, rejectBad)
		h.windowBytes = 1 << 20
		h.upload(1, "bad", 4*h.windowBytes/entryOverhead)
		ds := h.start().dests
		time.Sleep(5 * time.Second)
		d := ds.peek("a")
		ds.mu.Lock()
		defer ds.mu.Unlock()
		if d.buffered < h.windowBytes || d.buffered > h.windowBytes+pageBytes {
			t.Errorf("%d bytes are in memory, want %d and at most one more page", d.buffered, h.windowBytes)
		}
	})
}

func TestDropIsReportedForADay(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		ds := newDestinations(nil, nil, slog.New(slog.DiscardHandler))
		ds.lost("a", "the queue was full", 1)
		w := &Worker{dests: ds}
		for _, want := range []int{1, 0} {
			time.Sleep(23 * time.Hour)
			if ds.tidy(false); len(w.Status()) != want {
				t.Errorf("the status is %+v, want %d targets with a loss", w.Status(), want)
			}
		}
	})
}
