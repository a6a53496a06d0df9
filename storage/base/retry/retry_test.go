package retry_test

import (
	"context"
	"io"
	"testing"
	"time"

	"cairn/storage/base/retry"
	"cairn/test/testkit/bubble"
)

func TestBackoffDoublesUpToMaxWithoutOverflow(t *testing.T) {
	b := retry.Backoff{Min: 3 * time.Second, Max: time.Hour}
	for i, want := 1, b.Min; i < 200; i, want = i+1, min(2*want, b.Max) {
		if got := b.Next(); got != want {
			t.Fatalf("delay %d is %v, want %v", i, got, want)
		}
	}
	b.Reset()
	if got := b.Next(); got != b.Min {
		t.Errorf("the delay after Reset is %v, want %v", got, b.Min)
	}
}

func TestDoReturnsTheLastErrorWithoutWaitingLonger(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		for attempts, want := range map[int]time.Duration{1: 0, 4: 7 * time.Second, 100: time.Minute} {
			ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
			began := time.Now()
			err := retry.Do(ctx, retry.Backoff{Min: time.Second, Max: time.Hour}, func(n int) (bool, error) { return n < attempts, io.EOF })
			cancel()
			if took := time.Since(began); err != io.EOF || took != want {
				t.Errorf("%d attempts: got %v after %v, want EOF after %v", attempts, err, took, want)
			}
		}
	})
}
