package retry

import (
	"context"
	"sync"
	"time"
)

// WithProgress returns a context whose deadline moves with the progress of an operation. After the time first, it calls
// left, and ends with the cause context.DeadlineExceeded unless that grants more time. The caller must call cancel.
func WithProgress(parent context.Context, first time.Duration, left func() time.Duration) (ctx context.Context, cancel func()) {
	ctx, end := context.WithCancelCause(parent)
	var mu sync.Mutex // guards timer
	var timer *time.Timer
	mu.Lock()
	defer mu.Unlock()
	timer = time.AfterFunc(first, func() {
		more := left()
		mu.Lock()
		defer mu.Unlock()
		if more <= 0 {
			end(context.DeadlineExceeded)
		} else if ctx.Err() == nil {
			timer.Reset(more)
		}
	})
	return ctx, func() {
		end(nil)
		mu.Lock()
		defer mu.Unlock()
		timer.Stop()
	}
}
