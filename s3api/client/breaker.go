package client

import (
	"sync/atomic"
	"time"
)

// holdBackMax limits what one Retry-After can cost, because a proxy may name hours.
const holdBackMax = time.Minute

// breaker keeps the client's repetitions from multiplying those of its callers' queues. It opens when a request has
// used up its patience. Requests are then sent only once, and not before the time in Retry-After, until the server
// responds to one without a temporary error. A nil breaker never opens.
type breaker struct {
	outage atomic.Pointer[outage] // nil: closed
}

// outage is the response that has opened a breaker. It does not change.
type outage struct {
	response Error
	retryAt  time.Time
}

func (b *breaker) isOpen() bool { return b != nil && b.outage.Load() != nil }

func (b *breaker) open(e *Error) {
	if b != nil {
		b.outage.Store(&outage{response: *e, retryAt: time.Now().Add(min(e.retryAfter(), holdBackMax))})
	}
}

func (b *breaker) reset() {
	if b.isOpen() {
		b.outage.Store(nil)
	}
}

// holdBack returns the server's last response while its Retry-After lasts, and otherwise nil.
func (b *breaker) holdBack() error {
	if b == nil {
		return nil
	}
	last := b.outage.Load()
	if last == nil || !time.Now().Before(last.retryAt) {
		return nil
	}
	response := last.response // callers may change their copy
	response.Repeated = false
	return &response
}
