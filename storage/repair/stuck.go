package repair

import (
	"context"
	"log/slog"
	"maps"
	"slices"
	"sync"
	"time"

	"cairn/storage"
	"cairn/storage/base/errs"
	"cairn/storage/base/retry"
	"cairn/storage/base/worker"
)

// Item is what a worker repairs.
type Item struct {
	What   string           // an object, chunk or placement group, for display
	Bucket storage.BucketID // of its object; 0 if it has none, or that is unknown
	Key    storage.Key
}

// chunkItem returns the Item for a chunk of an object.
func chunkItem(o storage.Owner, id storage.ChunkID) Item {
	return Item{What: chunkName(o, id), Bucket: o.Bucket, Key: o.Key}
}

// Problem is an item that could not be repaired yet.
type Problem struct {
	Item
	Err   string    // error of the latest attempt
	Since time.Time // time of the first failure
	Next  time.Time // time of the next attempt; zero if none is planned
	Tries int
	// Passing means that the node and a drive had different topologies, which usually ends within seconds.
	Passing bool
}

// stuck remembers items that failed, each with its own backoff. When it is full, every new item replaces another one,
// so callers that rely on the backoff must check hasRoom first. It is safe for concurrent use.
type stuck[K comparable] struct {
	max      int
	min, top time.Duration // limits of the backoff
	mu       sync.Mutex
	m        map[K]*Problem
}

func newStuck[K comparable](max int, lo, hi time.Duration) *stuck[K] {
	return &stuck[K]{max: max, min: lo, top: hi, m: make(map[K]*Problem)}
}

// failed records a failed attempt and returns the number of attempts.
func (s *stuck[K]) failed(k K, item Item, err error) (tries int) {
	s.mu.Lock()
	defer s.mu.Unlock()
	now := time.Now()
	p := s.m[k]
	if p == nil {
		if len(s.m) >= s.max {
			for old := range s.m {
				delete(s.m, old)
				break
			}
		}
		p = &Problem{Item: item, Since: now}
		s.m[k] = p
	}
	p.failed(now, s.min, s.top, err)
	return p.Tries
}

// failed records a failed attempt.
func (p *Problem) failed(now time.Time, lo, hi time.Duration, err error) {
	p.Tries++
	p.Next, p.Err = now.Add(retry.Delay(lo, hi, p.Tries)), errs.Message(err)
	p.Passing = errs.Is(err, errs.StaleEpoch) && now.Sub(p.Since) < passingMax
}

// passingMax is for how long attempts may fail because of differing topologies before operators should know.
const passingMax = time.Minute

// hasRoom reports whether a failure of k can be remembered without forgetting another item.
func (s *stuck[K]) hasRoom(k K) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return len(s.m) < s.max || s.m[k] != nil
}

// ready reports whether k may be tried now, and whether it is known to have failed.
func (s *stuck[K]) ready(k K) (known, ok bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	p := s.m[k]
	return p != nil, p == nil || !time.Now().Before(p.Next)
}

// due returns the time from which k may be tried, or zero if it is not known to have failed.
func (s *stuck[K]) due(k K) time.Time {
	s.mu.Lock()
	defer s.mu.Unlock()
	if p := s.m[k]; p != nil {
		return p.Next
	}
	return time.Time{}
}

// prune forgets the items for which keep returns false.
func (s *stuck[K]) prune(keep func(K) bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for k := range s.m {
		if !keep(k) {
			delete(s.m, k)
		}
	}
}

func (s *stuck[K]) keys() []K {
	s.mu.Lock()
	defer s.mu.Unlock()
	return slices.Collect(maps.Keys(s.m))
}

func (s *stuck[K]) clear(k K) {
	s.mu.Lock()
	defer s.mu.Unlock()
	delete(s.m, k)
}

// retryAll allows an immediate attempt for all items.
func (s *stuck[K]) retryAll() {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, p := range s.m {
		p.Next, p.Tries = time.Time{}, 0
	}
}

// list returns the remembered items, oldest problem first.
func (s *stuck[K]) list() []Problem {
	s.mu.Lock()
	defer s.mu.Unlock()
	out := make([]Problem, 0, len(s.m))
	for _, p := range s.m {
		out = append(out, *p)
	}
	return longestFirst(out)
}

func longestFirst(ps []Problem) []Problem {
	slices.SortFunc(ps, func(a, b Problem) int { return a.Since.Compare(b.Since) })
	return ps
}

// warnEvery is the minimum interval between warnings of a worker about failed items, because an outage can affect a
// million of them.
const warnEvery = time.Minute

// warner logs one warning per interval, and the others at debug level. It is not safe for concurrent use.
type warner struct {
	log    *slog.Logger
	next   time.Time
	silent int // warnings suppressed since the latest one

	firstWait, lastWait time.Time // of the latest series of calls of await
}

// warn logs the failure of an item, and reports it to the runner.
func (w *warner) warn(ctx context.Context, msg string, err error, args ...any) {
	worker.Fail(ctx, err)
	args = append(args, "err", err)
	now := time.Now()
	if now.Before(w.next) {
		w.silent++
		w.log.Debug(msg, args...)
		return
	}
	w.log.Warn(msg, append(args, "others_since_last", w.silent)...)
	w.next, w.silent = now.Add(warnEvery), 0
}

// A series of waits becomes a warning after waitQuiet, and ends after a pause of waitGap, which exceeds every backoff.
const waitQuiet, waitGap = 10 * time.Minute, 30 * time.Minute

// warnIfLasting is warn for an item that waits for a drive that is down or being replaced. The operator knows of that,
// so it is logged only if it persists.
func (w *warner) warnIfLasting(ctx context.Context, msg string, err error, args ...any) {
	if time.Since(w.lastWait) > waitGap {
		w.firstWait = time.Now()
	}
	if w.lastWait = time.Now(); time.Since(w.firstWait) >= waitQuiet {
		w.warn(ctx, msg, err, args...)
		return
	}
	worker.Fail(ctx, err)
	w.log.Debug(msg, append(args, "err", err)...)
}
