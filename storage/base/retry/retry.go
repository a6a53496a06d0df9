// Package retry waits between attempts. The caller decides which errors deserve another attempt, and adds jitter if
// many callers may fail together.
package retry

import (
	"context"
	"time"
)

// Backoff is a delay that begins at Min and doubles with each consecutive failure, up to Max.
type Backoff struct {
	Min, Max time.Duration
	failures int
}

// Next counts a failure and returns the delay after it.
func (b *Backoff) Next() time.Duration {
	b.failures++
	return Delay(b.Min, b.Max, b.failures)
}

// Wait sleeps for the next delay, and reports whether ctx is still active.
func (b *Backoff) Wait(ctx context.Context) bool { return Sleep(ctx, b.Next()) }

// Reset makes Min the next delay.
func (b *Backoff) Reset() { b.failures = 0 }

// Delay is the delay of a Backoff from lo to hi, for callers that count consecutive failures themselves.
func Delay(lo, hi time.Duration, failures int) time.Duration {
	if n := max(failures-1, 0); lo <= hi>>n {
		return lo << n
	}
	return hi
}

// Do calls try, with a backoff between the calls, until again is false or ctx ends. It returns the last error of try.
// Attempts are numbered from 1.
func Do(ctx context.Context, b Backoff, try func(attempt int) (again bool, err error)) error {
	for attempt := 1; ; attempt++ {
		if again, err := try(attempt); !again || !b.Wait(ctx) {
			return err
		}
	}
}

// Sleep waits for d or until ctx ends, and reports whether ctx is still active.
func Sleep(ctx context.Context, d time.Duration) bool { return SleepOrWake(ctx, d, nil) }

// SleepOrWake is like Sleep, but a signal on wake also ends the wait.
func SleepOrWake(ctx context.Context, d time.Duration, wake <-chan struct{}) bool {
	timer := time.NewTimer(d)
	defer timer.Stop()
	select {
	case <-timer.C:
	case <-wake:
	case <-ctx.Done():
	}
	return ctx.Err() == nil
}
