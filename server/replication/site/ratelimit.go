package site

import (
	"context"
	"sync"

	"golang.org/x/time/rate"
)

// pieceBytes is how much of a body is sent at a time. Concurrent requests take turns piece by piece, so a large object
// does not hold up small ones.
const pieceBytes = 16 << 10

// rateLimit is a node's part of a site's bandwidth limit.
type rateLimit struct {
	limiter *rate.Limiter

	mu    sync.Mutex
	limit int64 // bytes per second of the whole store; 0: unlimited
	share float64
}

func newRateLimit(limit int64) *rateLimit {
	p := &rateLimit{limiter: rate.NewLimiter(rate.Inf, pieceBytes), share: 1}
	p.setLimit(limit)
	return p
}

func (p *rateLimit) setLimit(limit int64) { p.set(func() { p.limit = limit }) }

func (p *rateLimit) set(change func()) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if change(); p.limit == 0 {
		p.limiter.SetLimit(rate.Inf)
		return
	}
	mine := float64(p.limit) * p.share
	p.limiter.SetLimit(rate.Limit(mine))
	p.limiter.SetBurst(max(pieceBytes, int(mine/20))) // timers are too coarse for single pieces at high rates
}

// wait returns when n bytes, at most pieceBytes, may be sent.
func (p *rateLimit) wait(ctx context.Context, n int) error { return p.limiter.WaitN(ctx, n) }

// SetShare sets the part of the site's bandwidth limit that this node may use, above 0 and up to 1.
func (l *Link) SetShare(share float64) { l.limit.set(func() { l.limit.share = share }) }
