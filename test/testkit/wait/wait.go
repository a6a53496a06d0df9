// Package wait lets tests wait for a condition instead of a fixed time. Even in simulated time, the order of goroutines
// varies, so a state that is usually reached within a minute is sometimes reached later.
//
// All functions work in real and in simulated time. Except for Poll, they check less often the longer they wait,
// because a check of a whole store is expensive. The condition must therefore last: they can miss a state that passes.
package wait

import (
	"testing"
	"time"
)

// The pause between two checks is a share of the time that has passed, within these limits.
const (
	pauseMin   = 2 * time.Millisecond
	pauseMax   = 15 * time.Second
	pauseShare = 8 // a condition is noticed up to an eighth later than it began
)

// Met reports whether a condition is met within the limit. The last check begins at the limit or later.
func Met(limit time.Duration, condition func() bool) bool {
	return MetSlowly(limit, pauseMin, condition)
}

// MetSlowly is Met with a longer first pause. Use it if a check costs more than the time that it could save, as the status
// of a cluster does in simulated time.
func MetSlowly(limit, firstPause time.Duration, condition func() bool) bool {
	began := time.Now()
	for {
		waited := time.Since(began)
		if condition() {
			return true
		}
		if waited >= limit {
			return false
		}
		time.Sleep(min(max(waited/pauseShare, firstPause), pauseMax, limit-waited))
	}
}

// Poll is Met with a fixed pause between checks. Use it to measure how long something takes, or if a check starts a
// process.
func Poll(limit, pause time.Duration, condition func() bool) bool {
	for end := time.Now().Add(limit); !condition(); time.Sleep(pause) {
		if time.Now().After(end) {
			return false
		}
	}
	return true
}

// Until ends the test unless a condition is met within the limit. The message of that failure includes want.
func Until(t testing.TB, limit time.Duration, want string, condition func() bool) {
	t.Helper()
	if !Met(limit, condition) {
		t.Fatalf("want within %v: %s", limit, want)
	}
}

// NoError ends the test with the last error of check, unless check returns nil within the limit.
func NoError(t testing.TB, limit time.Duration, check func() error) {
	t.Helper()
	var err error
	if !Met(limit, func() bool { err = check(); return err == nil }) {
		t.Fatalf("after %v: %v", limit, err)
	}
}
