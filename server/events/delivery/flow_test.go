package delivery

import (
	"fmt"
	"testing"
	"time"

	"cairn/proto/metapb"
	"cairn/server/events/target"
	"cairn/storage/base/retry"
	"cairn/test/testkit/bubble"
	"cairn/test/testkit/tier"
)

func TestGoodKeysKeepArrivingAmongManyFailingOnes(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		h := newHook(t, rejectBad)
		for i := range 20 {
			h.upload(1, fmt.Sprint("good", i, "-"), 1)
			h.upload(1, fmt.Sprint("bad", i, "-"), 15)
		}
		h.start()
		h.wantArrived(20, time.Minute)
	})
}

func TestRetriesOfHangingKeysLeaveCallsForOthers(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		h := newHook(t, func(key string) error {
			if rejectBad(key) != nil {
				retry.Sleep(t.Context(), 20*time.Second)
			}
			time.Sleep(200 * time.Millisecond)
			return rejectBad(key)
		})
		h.start()
		for i := range 90 {
			h.upload(1, fmt.Sprint("good", i, "-"), 19)
			h.upload(1, fmt.Sprint("bad", i, "-"), 1)
			time.Sleep(time.Second)
		}
		h.wantArrived(90*19, 5*time.Second)
	})
}

func TestShareOfRejectedKeysDelaysNoOthers(t *testing.T) {
	tier.CI(t)
	for _, c := range []struct{ perSecond, goodOneIn int }{{20, 2}, {20, 5}, {10, 10}} {
		t.Run(fmt.Sprint(c), func(t *testing.T) {
			bubble.Test(t, func(t *testing.T) {
				h := newHook(t, func(key string) error { time.Sleep(200 * time.Millisecond); return rejectBad(key) })
				h.start()
				var goodUntil []int // by second
				good := 0
				for second := range 90 {
					for i := range c.perSecond {
						prefix := "bad"
						if (i+1)%c.goodOneIn == 0 {
							prefix, good = "good", good+1
						}
						h.put(1, fmt.Sprint(prefix, second, "-", i), "a")
						time.Sleep(time.Second / time.Duration(c.perSecond))
					}
					goodUntil = append(goodUntil, good)
					if got, want := len(h.places["a"].messages()), goodUntil[max(0, second-5)]; second >= 5 && got < want {
						t.Fatalf("%d good events have arrived after %d s, want the %d that are older than 5 s", got, second+1, want)
					}
				}
			})
		})
	}
}

func TestGoodKeysArriveAfterARunOfHangingOnes(t *testing.T) {
	for after, within := range map[time.Duration]time.Duration{time.Second: 5 * time.Second, time.Minute: 5 * time.Second} {
		bubble.Test(t, func(t *testing.T) {
			h := newHook(t, func(key string) error {
				if rejectBad(key) != nil {
					retry.Sleep(t.Context(), time.Minute)
				}
				return rejectBad(key)
			})
			h.upload(1, "bad", 100)
			h.start()
			time.Sleep(after)
			h.upload(1, "good", 10)
			h.wantArrived(10, within)
		})
	}
}

func TestRetryAfterOfOneKeyDelaysNoOthers(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		h := newHook(t, func(key string) error {
			if err := rejectBad(key); err != nil {
				return &target.Later{Err: err, After: 2 * time.Minute}
			}
			return nil
		})
		h.upload(1, "bad", 1)
		h.start()
		time.Sleep(2 * time.Second)
		h.upload(1, "good", 10)
		h.wantArrived(10, 2*time.Second)
		if time.Sleep(time.Minute); h.failed.Load() != 1 {
			t.Errorf("the bad key was sent %d times, want once until the requested time", h.failed.Load())
		}
	})
}

func TestFailingEventDoesNotHoldWritesOfAWorkingTarget(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		h := newHook(t, rejectBad)
		h.configure(&metapb.SysTarget{Name: "a", QueueMax: 50, WhenFull: metapb.WhenFull_HOLD_WRITES})
		h.upload(1, "bad", 1)
		h.start()
		for range 5 {
			time.Sleep(time.Second)
			h.upload(1, "good", 10)
		}
		h.wantSettled(50, 1, 3*time.Second)
	})
}

func TestGoodKeysArriveWhileAllCallsHang(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		h := newHook(t, func(key string) error {
			if rejectBad(key) != nil {
				retry.Sleep(t.Context(), time.Minute)
			}
			time.Sleep(100 * time.Millisecond)
			return rejectBad(key)
		})
		h.upload(1, "first", 300) // so that the hanging events find all calls allowed
		h.upload(1, "bad", 300)
		h.start()
		h.wantArrived(300, 4*time.Second)
		for i := range 20 {
			h.upload(1, fmt.Sprint("good", i, "-"), 5)
			h.wantArrived(300+5*(i+1), 5*time.Second)
		}
	})
}

func withRetryAfter(err error) error {
	if err == nil {
		return nil
	}
	return &target.Later{Err: err, After: 2 * time.Minute}
}

func TestRetryAfterOfManyKeysDelaysNoOthers(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		h := newHook(t, func(key string) error { return withRetryAfter(rejectBad(key)) })
		h.start()
		for i := range 30 {
			h.upload(1, fmt.Sprint("bad", i, "-"), 20)
			time.Sleep(3 * time.Second)
			h.upload(1, fmt.Sprint("good", i, "-"), 10)
			h.wantArrived(10*(i+1), 5*time.Second)
		}
	})
}

func TestRetryAfterForAllEventsPausesTheTarget(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		repaired := time.Now().Add(time.Minute)
		h := newHook(t, func(string) error { return withRetryAfter(failIf(time.Now().Before(repaired))) })
		h.upload(1, "k", 300)
		h.start()
		h.wantArrived(0, 110*time.Second)
		if n := h.failed.Load(); n > 2*downAfter {
			t.Errorf("the receiver got %d requests, want at most %d", n, 2*downAfter)
		}
		h.wantSettled(300, 0, time.Minute)
	})
}

func TestGoodKeysAreFoundAlthoughTheNewestEventAlwaysGetsRetryAfter(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		h := newHook(t, func(key string) error { return withRetryAfter(rejectBad(key)) })
		h.upload(1, "bad", 10)
		h.start()
		for i := range 150 {
			time.Sleep(200 * time.Millisecond)
			h.upload(1, fmt.Sprint("good", i, "-"), 2)
			h.upload(1, fmt.Sprint("bad", i, "-"), 1)
		}
		h.wantArrived(300, 5*time.Second)
	})
}
