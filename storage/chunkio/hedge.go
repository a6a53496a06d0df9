package chunkio

import (
	"sync/atomic"
	"time"
)

const (
	hedgeShare      = 32      // hedges may read one byte for this many that are delivered ...
	hedgeBurstBytes = 4 << 20 // ... and this many in advance
	hedgeAdvantage  = 4       // a hedge must be expected to take this many times less than the read has waited
)

// hedgeBudget limits the reads that duplicate others which are still making progress. Without a limit, they would add
// load just when drives or links are overloaded. Replacing a read that has failed or is late needs no budget.
type hedgeBudget struct{ debt atomic.Int64 }

func (b *hedgeBudget) earn(delivered int) {
	if b.debt.Load() > 0 {
		b.debt.Add(-int64(delivered+hedgeShare-1) / hedgeShare)
	}
}

func (b *hedgeBudget) spend(bytes int) bool {
	if b.debt.Add(int64(bytes)) > hedgeBurstBytes {
		b.debt.Add(-int64(bytes))
		return false
	}
	return true
}

// hedgeAfter returns the time after which a read may be replaced. For background work it is longer, because drives give
// clients priority.
func (r *reader) hedgeAfter() time.Duration {
	if r.lane >= background {
		return r.plane.cfg.ShardTimeout / 2
	}
	return r.plane.cfg.HedgeAfter
}

// untilHedge returns the time until hedge should be called.
func (s *stripeRead) untilHedge() time.Duration {
	until, after := s.r.plane.cfg.ShardTimeout, s.r.hedgeAfter()
	for _, f := range s.fetches {
		if f.done || f.phase.Load() != running {
			continue
		}
		if left := after - time.Since(f.begun); left > 0 {
			until = min(until, left)
		} else {
			until = min(until, after, f.untilLate())
		}
	}
	return max(until, 0)
}

func (f *fetch) untilLate() time.Duration {
	return f.s.r.plane.untilLate(f.s.chunk.group, f.index, outbound, f.s.link(f.index), f.begun, f.s.r.hedgeAfter())
}

// hedge marks the reads that are late or worth a hedge, so that other shards are read instead.
func (s *stripeRead) hedge() {
	for _, f := range s.fetches {
		if f.done || f.phase.Load() != running {
			continue
		}
		if f.untilLate() <= 0 && f.phase.CompareAndSwap(running, overdue) {
			d := s.chunk.group.drives[f.index]
			d.slowReads.Add(1)
			d.shun() // a remote read may end with this request although its drive still hangs
			s.degraded = true
		} else if !f.hedged && s.worthHedging(f) && s.r.plane.hedges.spend(s.hedgeBytes()) {
			f.hedged, s.degraded = true, true
		}
	}
}

// worthHedging reports whether another shard is likely to arrive well before one that is not late. Asking another hard
// disk, or using another full link, would only add to its queue.
func (s *stripeRead) worthHedging(f *fetch) bool {
	waited := time.Since(f.begun)
	if waited < s.r.hedgeAfter() || s.r.lane >= background {
		return false
	}
	other := s.bestSource(s.notAsked)
	if other < 0 || s.r.plane.preference(s.chunk, other) != good {
		return false
	}
	link := s.link(other)
	needs := hedgeAdvantage * (link.RoundTrip + link.Backlog)
	if own := s.link(f.index); own.Slow {
		return needs < waited && needs+slowLinkPause < own.Backlog
	}
	return needs < waited && s.chunk.group.rotating&(1<<other) == 0
}

// hedgeBytes returns how much must be read to do without one more fetch.
func (s *stripeRead) hedgeBytes() int {
	return max(1, int(s.chunk.layout.Scheme.K)+1-s.expected()) * (s.hi - s.lo)
}
