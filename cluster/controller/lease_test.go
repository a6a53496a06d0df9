package controller

import (
	"testing"
	"time"
	"unsafe"
)

// TestLeasesEndWhileAMachineSleeps checks a lease on a machine that was suspended: its wall clock went on, and its
// monotonic clock stood still.
func TestLeasesEndWhileAMachineSleeps(t *testing.T) {
	// behind returns a time whose monotonic reading is earlier by d. The package time offers no way to make one.
	behind := func(at time.Time, d time.Duration) time.Time {
		fields := (*struct {
			wall uint64
			ext  int64 // the monotonic reading in ns
			loc  *time.Location
		})(unsafe.Pointer(&at))
		fields.ext -= int64(d)
		return at
	}
	now := time.Now()
	end := now.Add(3 * time.Second)
	woken := behind(now.Add(time.Hour), time.Hour)
	if woken.Sub(now) != 0 || woken.Round(0).Sub(now.Round(0)) != time.Hour {
		t.Fatal("times are made of other parts in this version of Go")
	}
	if isBefore(woken, end) {
		t.Error("an hour later by the wall clock, a lease of 3 s still counts")
	}
	if setBack := behind(now.Add(-time.Hour), -2*time.Hour); isBefore(setBack, end) {
		t.Error("the lease counts again after the wall clock was set back")
	}
	if !isBefore(now.Add(2*time.Second), end) || isBefore(end, end) {
		t.Error("an ordinary lease")
	}
}
