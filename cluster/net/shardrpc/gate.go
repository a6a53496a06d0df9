package shardrpc

import (
	"context"
	"sync"

	"cairn/storage/base/errs"
)

// gate limits the calls and bytes in progress. Waiting calls are served in order. A call that exceeds the limit on its
// own is admitted when no other call is in progress.
type gate struct {
	callsMax  int
	bytesMax  int64 // guarded by mu if resize is used
	overshoot bool  // the last call may exceed bytesMax

	mu      sync.Mutex
	calls   int
	bytes   int64
	waiting []*gateWaiter
}

type gateWaiter struct {
	n     int64
	ready chan struct{} // closed when the call is admitted
}

// waitersMax limits the number of calls that wait at a gate. Further calls return Busy.
const waitersMax = 1024

func (g *gate) fitsLocked(n int64) bool {
	if g.overshoot {
		n = 1
	}
	return g.calls == 0 || g.calls < g.callsMax && g.bytes+n <= g.bytesMax
}

func (g *gate) resize(bytesMax int64) {
	g.mu.Lock()
	defer g.mu.Unlock()
	g.bytesMax = bytesMax
	g.admitLocked()
}

// try admits a call if there is capacity now and no other call is waiting.
func (g *gate) try(n int64) bool {
	g.mu.Lock()
	defer g.mu.Unlock()
	if len(g.waiting) > 0 || !g.fitsLocked(n) {
		return false
	}
	g.calls++
	g.bytes += n
	return true
}

// enter waits for capacity until ctx ends, and then returns Timeout. If too many calls are waiting, it returns Busy
// immediately.
func (g *gate) enter(ctx context.Context, n int64) error {
	if g.try(n) {
		return nil
	}
	w := &gateWaiter{n: n, ready: make(chan struct{})}
	g.mu.Lock()
	if len(g.waiting) >= waitersMax {
		g.mu.Unlock()
		return busy()
	}
	g.waiting = append(g.waiting, w)
	g.admitLocked()
	g.mu.Unlock()
	select {
	case <-w.ready:
		return nil
	case <-ctx.Done():
	}
	g.mu.Lock()
	defer g.mu.Unlock()
	for i, q := range g.waiting {
		if q == w {
			g.waiting = append(g.waiting[:i], g.waiting[i+1:]...)
			g.admitLocked() // a smaller call after it may fit
			return ended(ctx)
		}
	}
	g.leaveLocked(n)
	return ended(ctx)
}

func (g *gate) admitLocked() {
	for len(g.waiting) > 0 && g.fitsLocked(g.waiting[0].n) {
		w := g.waiting[0]
		g.waiting[0] = nil
		g.waiting = g.waiting[1:]
		g.calls++
		g.bytes += w.n
		close(w.ready)
	}
}

func (g *gate) leave(n int64) {
	g.mu.Lock()
	g.leaveLocked(n)
	g.mu.Unlock()
}

func (g *gate) leaveLocked(n int64) {
	g.calls--
	g.bytes -= n
	g.admitLocked()
}

// inside returns the number of calls and bytes in progress.
func (g *gate) inside() (calls int, bytes int64) {
	g.mu.Lock()
	defer g.mu.Unlock()
	return g.calls, g.bytes
}

func busy() error {
	return errs.New(errs.Busy, "shardrpc", "", "too many requests are in progress to the drive or its node")
}

// ended returns the error for a call whose ctx has ended.
func ended(ctx context.Context) error {
	return errs.Wrap(errs.Timeout, "shardrpc", "", context.Cause(ctx))
}
