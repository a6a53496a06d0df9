// Package pulse aligns periodic work of a process to common moments. For an idle process, waking up
// is far more expensive than the work itself: thirty timers per second that fire separately take
// 0.4 % of a core of a virtual machine, and 0.03 % together.
package pulse

import (
	"sync"
	"time"
)

// After returns a duration close to d that ends when other timers fire, too: at the nearest full second of the wall
// clock or, if d is less than a second, at the nearest full fifth of a second. The result therefore differs from d by
// up to half of that unit. If d is less than a fifth of a second, After returns d.
func After(d time.Duration) time.Duration {
	grain := time.Second
	if d < grain {
		grain /= 5
	}
	if d < grain {
		return d
	}
	now := time.Duration(time.Now().UnixNano())
	return (now + d + grain/2).Truncate(grain) - now
}

// Within returns a duration of at most d, for events that must not be late. It ends at the last full fifth of a second
// of the wall clock within d. If there is none, Within returns d.
func Within(d time.Duration) time.Duration {
	const grain = time.Second / 5
	now := time.Duration(time.Now().UnixNano())
	if at := (now + d).Truncate(grain); at > now {
		return at - now
	}
	return d
}

// Ticker is like a time.Ticker, but ticks together with other Tickers, about every d. Stop it after use.
type Ticker struct {
	C <-chan time.Time

	every time.Duration
	ticks chan time.Time
	mu    sync.Mutex
	timer *time.Timer // nil once stopped
}

// NewTicker returns a started Ticker. d must be positive.
func NewTicker(d time.Duration) *Ticker {
	t := &Ticker{every: d, ticks: make(chan time.Time, 1)}
	t.C = t.ticks
	t.mu.Lock()
	defer t.mu.Unlock()
	t.timer = time.AfterFunc(After(d), t.tick)
	return t
}

func (t *Ticker) tick() {
	select {
	case t.ticks <- time.Now():
	default: // the receiver is slow
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.timer != nil {
		t.timer.Reset(After(t.every))
	}
}

// Stop stops the ticker. One tick may still be in C.
func (t *Ticker) Stop() {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.timer != nil {
		t.timer.Stop()
		t.timer = nil
	}
}
