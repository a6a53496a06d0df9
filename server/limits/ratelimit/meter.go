package ratelimit

import (
	"context"
	"fmt"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"golang.org/x/sync/semaphore"

	"cairn/s3api/rules/limit"
	"cairn/storage/base/errs"
	"cairn/storage/base/retry"
)

const (
	// batchesPerSecond is how often each node gets a batch while all are busy. Unused batches add a fifth to a burst.
	batchesPerSecond = 5
	// waitersMax is the number of requests that wait for one limit on one node, above which new ones are rejected.
	waitersMax = 128
	// pieceBytesMax limits what a transfer has paid in vain if its client leaves.
	pieceBytesMax = 1 << 20
)

// meter contains the tokens of one limit that this node has reserved.
type meter struct {
	limiter     *Limiter
	key         limit.Key
	rate, batch atomic.Int64 // changed under mu
	waiters     atomic.Int64
	turn        *semaphore.Weighted // serves the waiters in order
	reserving   chan struct{}       // full while a request calls the coordinator

	mu       sync.Mutex
	tokens   int64 // usable now
	reserved int64 // usable from readyAt on
	readyAt  time.Time
}

func newMeter(l *Limiter, key limit.Key) *meter {
	return &meter{limiter: l, key: key, turn: semaphore.NewWeighted(1), reserving: make(chan struct{}, 1), readyAt: time.Now()}
}

// setRate drops the tokens of the old rate, which could last for hours at the new one.
func (m *meter) setRate(rate int64) {
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.rate.Load() != rate {
		m.tokens, m.reserved = 0, 0
		m.resize(rate)
		m.rate.Store(rate)
	}
}

// resize adapts the size of batches to the number of nodes, and returns it.
func (m *meter) resize(rate int64) int64 {
	nodes := len(m.limiter.coordinators.candidates())
	batch := max(rate/int64(batchesPerSecond*nodes), 1)
	m.batch.Store(batch)
	return batch
}

func (m *meter) idle() bool {
	m.mu.Lock()
	defer m.mu.Unlock()
	return time.Since(m.readyAt) > idleMax
}

// take takes up to n tokens. If there are fewer, next is the time until more are usable. It waits only for the
// coordinator's response.
func (m *meter) take(ctx context.Context, n int64) (taken int64, next time.Duration) {
	for {
		some, next := m.takeLocal(n - taken)
		if taken += some; taken == n || next > 0 {
			return taken, next
		}
		m.reserve(ctx)
	}
}

// takeLocal is take without the coordinator. If no batch is reserved, next is not positive.
func (m *meter) takeLocal(n int64) (taken int64, next time.Duration) {
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.tokens < n && m.reserved > 0 {
		if next = time.Until(m.readyAt); next <= 0 {
			m.tokens, m.reserved = m.tokens+m.reserved, 0
		}
	}
	taken = min(n, m.tokens)
	m.tokens -= taken
	return taken, next
}

// reserve reserves the next batch, unless another request does so.
func (m *meter) reserve(ctx context.Context) {
	m.reserving <- struct{}{} // not for long, because the call has a timeout
	defer func() { <-m.reserving }()
	m.mu.Lock()
	if m.tokens > 0 || m.reserved > 0 {
		m.mu.Unlock()
		return
	}
	rate := m.rate.Load()
	batch := m.resize(rate)
	m.mu.Unlock()
	wait := m.limiter.coordinators.reserve(ctx, nameOf(m.key), time.Duration(float64(batch)/float64(rate)*float64(time.Second)))
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.rate.Load() == rate {
		m.reserved, m.readyAt = batch, time.Now().Add(wait)
	}
}

// nameOf returns the name of a limit between nodes.
func nameOf(k limit.Key) string { return string(k.Scope) + "/" + k.Subject + "/" + string(k.Kind) }

// Allow implements limit.Meter.
func (m *meter) Allow(ctx context.Context) error {
	if taken, _ := m.take(ctx, 1); taken == 0 {
		return m.reject("The %s has reached its limit of %d %s per second.")
	}
	return nil
}

// Refund implements limit.Meter.
func (m *meter) Refund() {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.tokens++
}

// Wait implements limit.Meter.
func (m *meter) Wait(ctx context.Context, n int64, begun bool) (time.Duration, error) {
	if m.waiters.Load() == 0 {
		taken, _ := m.take(ctx, n)
		if n -= taken; n == 0 {
			return 0, nil
		}
	}
	defer m.waiters.Add(-1)
	if m.waiters.Add(1) > waitersMax && !begun {
		return 0, m.reject("Too many requests are waiting for the %s's limit of %d %s per second. Send fewer at the same time.")
	}
	began := time.Now()
	err := m.takeInTurn(ctx, n)
	delay := time.Since(began)
	m.limiter.metrics.RateLimitDelayed(m.key, delay)
	return delay, err
}

func (m *meter) takeInTurn(ctx context.Context, n int64) error {
	if err := m.turn.Acquire(ctx, 1); err != nil {
		return err
	}
	defer m.turn.Release(1)
	for {
		// If the limit was lowered since the piece was chosen, paying all of it could stall every transfer for minutes.
		n = min(n, m.rate.Load())
		taken, next := m.take(ctx, n)
		if n -= taken; n == 0 {
			return nil
		}
		if !retry.Sleep(ctx, next) {
			return ctx.Err()
		}
	}
}

// Piece implements limit.Meter. Pieces shrink as the queue grows, so that no client runs into its read timeout.
func (m *meter) Piece() int64 {
	return min(max(m.batch.Load()/(4+m.waiters.Load()/4), 1), pieceBytesMax)
}

func (m *meter) reject(format string) error {
	m.limiter.metrics.RateLimitRejected(m.key)
	unit := strings.ReplaceAll(string(m.key.Kind), "_", " ")
	return errs.New(errs.Busy, "rate limit", "", fmt.Sprintf(format, m.key.Scope, m.rate.Load(), unit))
}
