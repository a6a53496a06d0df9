package client

import (
	"hash/maphash"
	"sync"
)

// exhaustedMax limits the memory of a breaker to a few MiB.
const exhaustedMax = 100_000

// breaker keeps the client's repetitions from multiplying those of its callers' queues. A request that has used up its
// patience is sent only once each time, until it gets a response without a temporary error. Other requests are not
// affected: a response does not show whether it is about one object or the whole store.
type breaker struct {
	seed maphash.Seed

	mu        sync.RWMutex
	exhausted map[uint64]bool // by id
}

func newBreaker() *breaker { return &breaker{seed: maphash.MakeSeed(), exhausted: map[uint64]bool{}} }

func (b *breaker) id(r *Request) uint64 {
	return maphash.Comparable(b.seed, [...]string{r.Method, r.Bucket, r.Key, r.Query})
}

func (b *breaker) isOpen(r *Request) bool {
	b.mu.RLock()
	defer b.mu.RUnlock()
	return len(b.exhausted) > 0 && b.exhausted[b.id(r)]
}

func (b *breaker) open(r *Request) {
	b.mu.Lock()
	defer b.mu.Unlock()
	if len(b.exhausted) >= exhaustedMax {
		clear(b.exhausted)
	}
	b.exhausted[b.id(r)] = true
}

func (b *breaker) reset(r *Request) {
	if !b.isOpen(r) {
		return
	}
	b.mu.Lock()
	defer b.mu.Unlock()
	delete(b.exhausted, b.id(r))
}
