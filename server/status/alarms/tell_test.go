package alarms

import (
	"context"
	"errors"
	"slices"
	"testing"
	"time"

	"cairn/server/status"
	"cairn/storage/base/worker"
	"cairn/test/testkit/bubble"
)

// TestSlowTarget: a target that needs minutes for a message gets it once, and other targets are notified without delay.
func TestSlowTarget(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		w := newWorld(t)
		a := w.node()
		a.cfg.Notify = func(ctx context.Context, target string, body []byte) error {
			if target == "slow" {
				select {
				case <-time.After(3 * time.Minute):
				case <-ctx.Done():
					return ctx.Err()
				}
			}
			return w.tell(ctx, target, body)
		}
		if err := a.Configure(t.Context(), status.Alarms{Targets: []string{"fast", "slow"}, CapacityDays: 14}); err != nil {
			t.Fatal(err)
		}
		look := func(d time.Duration) {
			t.Helper()
			for began := time.Now(); time.Since(began) < d; time.Sleep(lookEvery) {
				at := time.Now()
				if err := a.look(t.Context()); err != nil {
					t.Fatal(err)
				}
				w.now = w.now.Add(time.Since(at) + lookEvery)
			}
		}
		w.status.Nodes = []status.Node{{Name: "b1", State: "down", Version: "1"}}
		look(100 * time.Second)
		w.status.Nodes = append(w.status.Nodes, status.Node{Name: "b2", State: "down", Version: "1"})
		look(100 * time.Second)
		if want := []string{"fast ALARM node-away:b1", "fast ALARM node-away:b2"}; !slices.Equal(w.told, want) {
			t.Errorf("%q, want %q", w.told, want)
		}
		look(10 * time.Minute)
		if want := []string{"fast ALARM node-away:b1", "fast ALARM node-away:b2", "slow ALARM node-away:b1", "slow ALARM node-away:b2"}; !slices.Equal(w.told, want) {
			t.Errorf("%q, want %q", w.told, want)
		}
		a.tellers.Wait()
	})
}

func TestServiceIsFailingUntilTheTargetIsNotified(t *testing.T) {
	w, runner := newWorld(t), worker.New(worker.Config{})
	defer runner.Stop()
	a, ctx := w.node(), runner.Service(t.Context(), "alarms")
	if err := a.Configure(ctx, status.Alarms{Targets: []string{"fast"}, CapacityDays: 14}); err != nil {
		t.Fatal(err)
	}
	w.status.Nodes = []status.Node{{Name: "b1", State: "down", Version: "1"}}
	a.cfg.Notify = func(context.Context, string, []byte) error { return errors.New("refused") }
	for _, want := range []worker.State{worker.Failing, worker.Active} {
		for round := range 60 {
			worker.Report(ctx, a.look(ctx))
			w.now = w.now.Add(lookEvery)
			if got := runner.Activities()[0]; round > 40 && (got.State != want || got.LastError != "cannot notify fast: refused") {
				t.Fatalf("round %d: got %+v, want %s with the target's error", round, got, want)
			}
		}
		a.cfg.Notify = w.tell
	}
}
