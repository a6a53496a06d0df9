package topology

import (
	"math"
	"testing"
	"time"
)

// TestAgo checks that a time in the future is ignored, so that nothing waits because of it.
func TestAgo(t *testing.T) {
	now := time.Date(2030, 1, 2, 3, 4, 5, 0, time.UTC)
	for _, c := range []struct{ at, want time.Duration }{
		{-time.Hour, time.Hour}, {0, 0}, {time.Minute, -time.Minute}, {time.Hour, -time.Hour}, {time.Hour + 1, math.MaxInt64}, {365 * 24 * time.Hour, math.MaxInt64},
	} {
		if got := Ago(now.Add(c.at), now); got != c.want {
			t.Errorf("%v from now: %v, want %v", c.at, got, c.want)
		}
	}
	if Ago(time.Time{}, now) < 100*365*24*time.Hour {
		t.Error("never is not long ago")
	}
}
