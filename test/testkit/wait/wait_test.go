package wait

import (
	"fmt"
	"testing"
	"time"

	"cairn/test/testkit/bubble"
)

func TestConditionIsNoticedSoonAndNeverAfterTheLimit(t *testing.T) {
	const limit = time.Hour
	for _, c := range []struct {
		begins, latest time.Duration
		met            bool
	}{
		{0, 0, true},
		{8 * time.Second, 9 * time.Second, true},
		{30 * time.Minute, 30*time.Minute + pauseMax, true},
		{limit, limit, true},
		{limit + 1, limit, false},
	} {
		bubble.Test(t, func(t *testing.T) {
			began := time.Now()
			met := Met(limit, func() bool { return time.Since(began) >= c.begins })
			if waited := time.Since(began); met != c.met || waited > c.latest {
				t.Errorf("a condition that begins after %v returns %t after %v, want %t within %v", c.begins, met, waited, c.met, c.latest)
			}
		})
	}
}

// recorder keeps the message of a failure instead of ending the test.
type recorder struct {
	testing.TB
	failure string
}

func (r *recorder) Fatalf(format string, args ...any) { r.failure = fmt.Sprintf(format, args...) }

func TestFailureNamesTheConditionOrTheLastError(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		r, began := &recorder{TB: t}, time.Now()
		NoError(r, time.Minute, func() error { return fmt.Errorf("no leader for %v", time.Since(began)) })
		if want := "after 1m0s: no leader for 1m0s"; r.failure != want {
			t.Errorf("the failure is %q, want %q", r.failure, want)
		}
		Until(r, time.Second, "a leader", func() bool { return false })
		if want := "want within 1s: a leader"; r.failure != want {
			t.Errorf("the failure is %q, want %q", r.failure, want)
		}
	})
}

func TestPollKeepsItsPauseAndEndsAfterTheLimit(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		checks := 0
		if met := Poll(time.Minute, time.Second, func() bool { checks++; return false }); met || checks != 62 {
			t.Errorf("got %t after %d checks, want false after one check for each second from 0 to 61", met, checks)
		}
		if !Poll(0, time.Second, func() bool { return true }) {
			t.Error("got false, want true for a condition that is already met")
		}
	})
}
