package syncx

import (
	"context"
	"sync"
	"testing"
	"time"

	"cairn/test/testkit/bubble"
)

func TestOnlyHoldersOfTheSameKeyTakeTurns(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		var m KeyedMutex[string]
		var wg sync.WaitGroup
		began := time.Now()
		for _, key := range []string{"a", "a", "b"} {
			wg.Go(func() {
				defer m.Lock(key)()
				time.Sleep(time.Second)
			})
		}
		if wg.Wait(); time.Since(began) != 2*time.Second {
			t.Errorf("it took %v, want 2s", time.Since(began))
		}
	})
}

func TestCanceledWaiterLeavesNoLock(t *testing.T) {
	var m KeyedMutex[int]
	unlock := m.Lock(1)
	ctx, cancel := context.WithCancel(t.Context())
	cancel()
	_, err := m.LockContext(ctx, 1)
	if unlock(); err != context.Canceled || len(m.locks) != 0 {
		t.Errorf("got %v and %d locks, want a cancellation and none", err, len(m.locks))
	}
}

func TestClosedGateRejectsCallsAndWaitsForOthers(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		g, began := NewGate(), time.Now()
		g.Enter()
		time.AfterFunc(time.Second, g.Leave)
		drained := g.Close()
		if g.Enter() {
			t.Error("a closed gate admitted a call, want it rejected")
		}
		if <-drained; time.Since(began) != time.Second {
			t.Errorf("the gate was drained after %v, want 1s", time.Since(began))
		}
	})
}
