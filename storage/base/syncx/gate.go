package syncx

import (
	"math"
	"sync"
	"sync/atomic"
)

// Gate counts the calls in progress, so that their owner can reject new ones and wait for the others before it closes.
// Passing it takes a few nanoseconds.
type Gate struct {
	n       atomic.Int64 // calls in progress, plus gateClosed after Close
	once    sync.Once
	drained chan struct{}
}

const gateClosed = math.MinInt64 / 2

// NewGate returns an open gate.
func NewGate() *Gate { return &Gate{drained: make(chan struct{})} }

// Enter reports whether the gate is open. If so, the caller must call Leave.
func (g *Gate) Enter() bool {
	if g.n.Add(1) > 0 {
		return true
	}
	g.Leave()
	return false
}

// Leave ends a call that Enter has admitted.
func (g *Gate) Leave() { g.add(-1) }

// Close rejects further calls. The returned channel is closed when the last call has left. Call it only once.
func (g *Gate) Close() <-chan struct{} {
	g.add(gateClosed)
	return g.drained
}

func (g *Gate) add(n int64) {
	if g.n.Add(n) == gateClosed {
		g.once.Do(func() { close(g.drained) })
	}
}
