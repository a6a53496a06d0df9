package offsite

import (
	"context"
	"sync"
	"time"

	"cairn/storage/base/retry"
)

// pacedFor is how long a round gives way to clients. It then runs at full speed, so no load delays it by more.
const pacedFor = 15 * time.Minute

// pacer pauses the uploads of one round in proportion to their work, while clients are busy.
type pacer struct {
	busy  func() bool
	until time.Time

	mu       sync.Mutex
	resumeAt time.Time // the pauses of concurrent uploads add up
}

func newPacer(busy func() bool) *pacer { return &pacer{busy: busy, until: time.Now().Add(pacedFor)} }

// pace is a repository.Pace.
func (p *pacer) pace(ctx context.Context, worked time.Duration) {
	const pauseFactor, pauseMax = 10, time.Second
	if time.Until(p.until) <= 0 || !p.busy() {
		return
	}
	p.mu.Lock()
	pause := max(0, time.Until(p.resumeAt)) + min(pauseFactor*worked, pauseMax)
	p.resumeAt = time.Now().Add(pause)
	p.mu.Unlock()
	retry.Sleep(ctx, pause)
}
