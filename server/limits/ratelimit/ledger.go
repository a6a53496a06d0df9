package ratelimit

import (
	"context"
	"maps"
	"sync"
	"time"

	"cairn/proto/nodepb"
)

// burst is the size of a token bucket, as the time in which it fills.
const burst = time.Second

// Ledger contains the token buckets that a node coordinates. It counts in time, so it need not know the rates. The zero
// value is ready for use.
type Ledger struct {
	nodepb.UnimplementedRateLimitsServer

	mu     sync.Mutex
	fullAt map[string]time.Time
	swept  time.Time
}

// Reserve implements nodepb.RateLimitsServer.
func (l *Ledger) Reserve(_ context.Context, req *nodepb.ReserveRequest) (*nodepb.ReserveResponse, error) {
	return &nodepb.ReserveResponse{WaitNs: int64(l.reserve(req.Limit, time.Duration(req.CostNs)))}, nil
}

func (l *Ledger) reserve(name string, cost time.Duration) (wait time.Duration) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.fullAt == nil {
		l.fullAt = map[string]time.Time{}
	}
	now := time.Now()
	if now.Sub(l.swept) > idleMax {
		maps.DeleteFunc(l.fullAt, func(_ string, at time.Time) bool { return at.Before(now) })
		l.swept = now
	}
	used := max(l.fullAt[name].Sub(now), 0) + cost
	l.fullAt[name] = now.Add(used)
	return max(used-burst, 0)
}
