package delivery

import (
	"io"
	"net"
	"syscall"
	"testing"
	"time"

	"cairn/proto/metapb"
	"cairn/test/testkit/bubble"
)

func TestReceiverThatStopsDuringASlowRequestCausesNoDeadLetter(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		stop := time.Now().Add(3 * time.Second)
		h := newHook(t, func(key string) error {
			switch stopped := time.Since(stop); {
			case stopped < 0 && key == "large0":
				time.Sleep(-stopped)
				return io.EOF
			case stopped >= 0 && stopped < 5*time.Minute:
				return &net.OpError{Op: "dial", Err: syscall.ECONNREFUSED}
			}
			return nil
		})
		for range 5 {
			h.upload(1, "large", 1)
		}
		h.upload(1, "small", 5)
		h.start()
		h.wantSettled(10, 0, 7*time.Minute)
	})
}

func TestSuccessBeforeTheFirstFailureMakesNoDeadLetter(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		stop := time.Now().Add(time.Second)
		h := newHook(t, func(key string) error {
			if key == "large0" {
				time.Sleep(time.Until(stop))
			}
			return failIf(time.Since(stop) >= 0 && time.Since(stop) < 5*time.Minute)
		})
		h.upload(1, "large", 1)
		h.start()
		time.Sleep(500 * time.Millisecond)
		h.upload(1, "small", 1)
		h.wantSettled(2, 0, 7*time.Minute)
	})
}

func TestEmptyQueueHasNoNextAttempt(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		h := newHook(t, rejectBad)
		h.configure(&metapb.SysTarget{Name: "a", AgeMaxMs: 5000})
		h.upload(1, "bad", 1)
		worker := h.start()
		h.settle("a", time.Minute)
		time.Sleep(time.Second)
		if s := worker.Status()[0]; !s.Retry.IsZero() {
			t.Errorf("the status is %+v, want no next attempt", s)
		}
	})
}

func TestEventThatManyHavePassedEndsAlthoughTheLastOfThemNeededARetry(t *testing.T) {
	for passed, wantDead := range map[int]bool{deadPassed: true, 2: false} {
		var f flow
		f.configure(&hook{size: 1}, 0)
		now := time.Now()
		send := func(h history, acked int) history {
			c := &call{entries: make([]*entry, max(acked, 1)), history: h, acked: acked, err: failIf(acked == 0)}
			f.begin(c, now)
			f.end(c, now)
			now = now.Add(10 * time.Second)
			return c.history
		}
		bad := send(history{}, 0)
		send(history{}, passed-1)
		send(send(history{}, 0), 1)
		for range 2 * deadStrikes {
			bad = send(bad, 0)
		}
		if bad.dead != wantDead {
			t.Errorf("after %d other events, the failing one is a dead letter: %v, want %v", passed, bad.dead, wantDead)
		}
	}
}
