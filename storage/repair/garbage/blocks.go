package garbage

import (
	"slices"
	"sync"
	"time"

	"cairn/proto/metapb"
	"cairn/storage"
	"cairn/storage/base/retry"
)

// Blocked is a placement group with drives that did not acknowledge a removal.
type Blocked struct {
	PG    storage.PGID
	Since time.Time
	Until time.Time // time of the next attempt
	Err   string    // error of the last attempt, if any
}

// blocks contains the backoffs of placement groups. It is safe for concurrent use.
type blocks struct {
	min, max time.Duration
	mu       sync.Mutex
	m        map[storage.PGID]*block
	gen      uint64 // number of calls of expire
}

type block struct {
	since, until time.Time
	backoff      retry.Backoff
	err          error
}

// block records that a group did not acknowledge a removal. It reports whether the group was not blocked before.
func (b *blocks) block(pg storage.PGID, err error) (fresh bool) {
	b.mu.Lock()
	defer b.mu.Unlock()
	now := time.Now()
	x := b.m[pg]
	if x == nil {
		x = &block{since: now, backoff: retry.Backoff{Min: b.min, Max: b.max}}
		b.m[pg] = x
		fresh = true
	}
	x.until, x.err = now.Add(x.backoff.Next()), err
	return fresh
}

func (b *blocks) clear(pg storage.PGID) {
	b.mu.Lock()
	defer b.mu.Unlock()
	delete(b.m, pg)
}

// expire allows an immediate attempt for every group.
func (b *blocks) expire() {
	b.mu.Lock()
	defer b.mu.Unlock()
	for _, x := range b.m {
		x.until = time.Time{}
		x.backoff.Reset()
	}
	b.gen++
}

// generation returns the number of calls of expire.
func (b *blocks) generation() uint64 {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.gen
}

// anyOf reports whether any of the chunks is in a group whose backoff has not ended.
func (b *blocks) anyOf(refs []*metapb.ChunkRef) bool {
	b.mu.Lock()
	defer b.mu.Unlock()
	if len(b.m) == 0 {
		return false
	}
	now := time.Now()
	for _, ref := range refs {
		if x := b.m[storage.PGID(ref.Pg)]; x != nil && now.Before(x.until) {
			return true
		}
	}
	return false
}

// earliest returns the time of the next attempt for any group, or a time far in the future if no group is blocked.
func (b *blocks) earliest() time.Time {
	b.mu.Lock()
	defer b.mu.Unlock()
	at := time.Now().Add(b.max)
	for _, x := range b.m {
		if x.until.Before(at) {
			at = x.until
		}
	}
	return at
}

func (b *blocks) list() (out []Blocked) {
	b.mu.Lock()
	defer b.mu.Unlock()
	for pg, x := range b.m {
		e := Blocked{PG: pg, Since: x.since, Until: x.until}
		if x.err != nil {
			e.Err = x.err.Error()
		}
		out = append(out, e)
	}
	slices.SortFunc(out, func(a, b Blocked) int { return int(a.PG) - int(b.PG) })
	return out
}
