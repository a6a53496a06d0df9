package delivery

import (
	"fmt"
	"testing"
	"time"

	"cairn/proto/metapb"
	"cairn/test/testkit/bubble"
	"cairn/test/testkit/tier"
)

// newHookWithSmallWindow returns a hook whose window is full after one page.
func newHookWithSmallWindow(t *testing.T, handle func(key string) error) *hook {
	h := newHook(t, handle)
	h.windowBytes = 100 * entryOverhead
	return h
}

func TestGoodEventsArriveBehindAWindowOfRejectedOnes(t *testing.T) {
	tier.CI(t)
	for name, keys := range map[string]int{"many keys": 1100, "one key": 1} {
		t.Run(name, func(t *testing.T) {
			bubble.Test(t, func(t *testing.T) {
				h := newHookWithSmallWindow(t, rejectBad)
				h.configure(&metapb.SysTarget{Name: "a", AgeMaxMs: time.Hour.Milliseconds()})
				for range 1100 / keys {
					h.upload(1, "bad", keys)
				}
				for range 3 { // a probe must not overtake the earlier events of its key
					h.upload(1, "good", 30)
				}
				h.start()
				h.wantSettled(90, 1100, 30*time.Minute)
			})
		})
	}
}

func TestRejectedBulkBesideGoodEventsDoesNotStopTheTarget(t *testing.T) {
	tier.CI(t)
	bubble.Test(t, func(t *testing.T) {
		h := newHookWithSmallWindow(t, func(key string) error { time.Sleep(20 * time.Millisecond); return rejectBad(key) })
		h.start()
		for i := range 600 {
			if i >= 10 && i < 20 {
				h.upload(1, fmt.Sprint("bad", i, "-"), 100)
			}
			h.put(1, fmt.Sprint("good", i), "a")
			time.Sleep(time.Second)
		}
		h.wantSettled(600, 1000, 5*time.Minute)
	})
}

func TestOutageWithAFullWindowMakesNoDeadLetter(t *testing.T) {
	tier.CI(t)
	bubble.Test(t, func(t *testing.T) {
		repaired := time.Now().Add(30 * time.Minute)
		h := newHookWithSmallWindow(t, func(string) error { return failIf(time.Now().Before(repaired)) })
		for range 2 {
			h.upload(1, "k", 600)
		}
		h.start()
		h.wantSettled(1200, 0, 33*time.Minute)
	})
}

func TestGoodEventWaitsOnlySecondsBehindSeveralWindowsOfRejectedOnes(t *testing.T) {
	tier.CI(t)
	bubble.Test(t, func(t *testing.T) {
		h := newHookWithSmallWindow(t, rejectBad)
		h.upload(1, "bad", 1500)
		h.upload(1, "good", 3000)
		h.start()
		time.Sleep(5 * time.Second)
		if len(h.places["a"].messages()) == 0 {
			t.Error("no good event has arrived after 5 s")
		}
		time.Sleep(25 * time.Second)
		if n := len(h.places["a"].messages()); n < 3000 {
			t.Errorf("%d good events have arrived after 30 s, want 3000", n)
		}
	})
}
