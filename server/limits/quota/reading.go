package quota

import (
	"context"
	"maps"
	"math"
	"time"

	"cairn/s3api/rules/limit"
	"cairn/storage"
	"cairn/storage/base/retry"
)

const (
	readTimeout = 10 * time.Second // longer than the election of a leader
	pauseMax    = 100 * time.Millisecond
	idleMax     = 24 * time.Hour // of a ledger. Its sum is only of use if the counters cannot be read
)

// reading is one pass over the counters, for all ledgers that have asked for it.
type reading struct {
	ledgers map[*ledger]limit.Quota // with what they had committed at its beginning
	done    chan struct{}
	err     error
}

// requestReading adds a ledger to the next reading. The caller holds mu.
func (e *Enforcer) requestReading(l *ledger) {
	if e.next == nil {
		e.next = &reading{ledgers: map[*ledger]limit.Quota{}, done: make(chan struct{})}
	}
	e.next.ledgers[l], l.wantedAt = limit.Quota{}, time.Now()
	if !e.running && e.ctx.Err() == nil {
		e.running = true
		e.reader.Go(e.readLoop)
	}
}

// awaitReading waits for a reading that begins after the call.
func (e *Enforcer) awaitReading(ctx context.Context, balances []balance) error {
	e.mu.Lock()
	for _, b := range balances {
		e.requestReading(b.ledger)
	}
	r := e.next
	e.mu.Unlock()
	select {
	case <-r.done:
		return r.err
	case <-ctx.Done():
		return ctx.Err()
	case <-e.ctx.Done():
		return e.ctx.Err()
	}
}

// readLoop runs until no reading is requested.
func (e *Enforcer) readLoop() {
	wasSlow := false
	for r := e.beginReading(); r != nil; r = e.beginReading() {
		began := time.Now()
		mark, leased := e.source.ConfigMark()
		var sums map[*ledger]limit.Quota
		sums, r.err = e.read(r, mark, leased)
		took := time.Since(began)
		e.mu.Lock()
		for l, included := range r.ledgers {
			// One slow reading is normal during an election. If all are slow, writes must not wait forever.
			if l.degraded = r.err != nil || took >= MaxAge && (wasSlow || l.degraded); r.err == nil {
				l.sum, l.committed, l.readAt, l.mark = sums[l], l.committed.Minus(included), began, mark
			}
		}
		e.mu.Unlock()
		close(r.done)
		wasSlow = took >= MaxAge
		retry.Sleep(e.ctx, min(4*took, pauseMax)) // clients that keep writing to a full bucket must not keep the ranges busy
	}
}

func (e *Enforcer) beginReading() (r *reading) {
	e.mu.Lock()
	defer e.mu.Unlock()
	r, e.next = e.next, nil
	if e.running = r != nil; e.running {
		for l := range r.ledgers {
			r.ledgers[l] = l.committed
		}
	}
	return r
}

func (e *Enforcer) read(r *reading, mark uint64, leased bool) (map[*ledger]limit.Quota, error) {
	ctx, cancel := context.WithTimeout(e.ctx, readTimeout)
	defer cancel()
	first, last := storage.BucketID(math.MaxUint64), storage.BucketID(0)
	for l := range r.ledgers {
		if l.account == "" {
			l.buckets = append(l.buckets[:0], l.bucket)
		} else if l.buckets == nil || l.bucketsMark != mark || !leased {
			buckets, err := e.source.Buckets(ctx, l.account)
			if err != nil {
				return nil, err
			}
			l.buckets, l.bucketsMark = buckets, mark
		}
		for _, id := range l.buckets {
			first, last = min(first, id), max(last, id)
		}
	}
	usage, err := e.source.Usage(ctx, first, last)
	sums := make(map[*ledger]limit.Quota, len(r.ledgers))
	for l := range r.ledgers {
		for _, id := range l.buckets {
			sums[l] = sums[l].Plus(usage[id])
		}
	}
	return sums, err
}

// Sweep drops idle ledgers. It reports whether writes of the last minute had no recent sum.
func (e *Enforcer) Sweep() (degraded bool) {
	e.mu.Lock()
	defer e.mu.Unlock()
	now := time.Now()
	maps.DeleteFunc(e.ledgers, func(_ scope, l *ledger) bool {
		degraded = degraded || l.degraded && now.Sub(l.wantedAt) < time.Minute
		return now.Sub(l.wantedAt) > idleMax && l.reserved.Plus(l.receiving) == limit.Quota{}
	})
	return degraded
}
