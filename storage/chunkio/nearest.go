package chunkio

import (
	"slices"
	"time"

	"cairn/storage/placement"
)

// substituteReadsMax is the number of reads in progress from which a near drive no longer replaces others that the
// network delivers without delay. If most clients use one node, its drives would otherwise limit all reads.
const substituteReadsMax = 8

const (
	otherZone = 2                    // see Config.Distance
	delayStep = 5 * time.Millisecond // smaller differences between links are noise
	farSteps  = 4                    // a shard that is this many steps farther away is avoided even for small ranges
	costs     = 1 << 20              // greater than any result of cost
)

// cost returns how far away shard i is: its Config.Distance and, in another zone, one more for each delayStep that a
// read would spend in the network now. So reads also spread over links that are full.
func (r *reader) cost(c *readChunk, i int) int {
	id := c.group.drives[i].id
	if distance := r.plane.cfg.Distance(id); distance < otherZone {
		return distance
	}
	link := r.plane.link(id, r.lane)
	return int(min(otherZone+(link.RoundTrip+link.Backlog)/delayStep, costs-1))
}

// preferNearest decides which data shards a client's read computes from nearer parity shards instead of fetching them.
// Decoding a shard costs about a tenth of the CPU time that two nodes need to transfer it. The decision holds while
// runs are open, because they request many stripes at once.
func (r *reader) preferNearest(c *readChunk) {
	p, k, n := r.plane, int(c.layout.Scheme.K), c.layout.Scheme.Shards()
	if k == 1 || r.copying {
		return
	}
	requested := func(n *run) bool { return !r.runless && !n.local && n.chunk == c.id && n.stripe < n.until }
	if r.scarce || slices.ContainsFunc(r.runs, requested) {
		if c.replaced == 0 || p.allGood(c) {
			return
		}
	}
	c.replaced, c.standIns, c.far = 0, 0, 0
	var all [placement.ShardsMax]int
	for i := range n {
		all[i] = r.cost(c, i)
	}
	data, parity := all[:k], all[k:n]
	if slices.Min(parity) >= slices.Max(data) {
		return
	}
	for i := range n {
		if c.failed.has(i) || p.preference(c, i) != good {
			all[i] = costs
		}
	}
	for {
		worst, best := slices.Max(data), slices.Min(parity)
		if best+best/4 >= worst {
			break
		}
		i, j := slices.Index(data, worst), k+slices.Index(parity, best)
		all[j] = costs
		if worst <= otherZone && p.readsOf(c.group.drives[j]) >= substituteReadsMax {
			continue
		}
		if data[i] = best; worst < costs { // otherwise, the shard is computed anyway
			c.replaced, c.standIns = c.replaced|1<<i, c.standIns|1<<j
		}
	}
	c.far = r.farShards(c, data)
}

// runWaiter is an optional capability of a storage.CachedRunReader.
type runWaiter interface {
	// WaitingRuns returns the number of runs that wait for the disk.
	WaitingRuns() int
}

// readsOf returns the number of reads that occupy a drive now.
func (p *Plane) readsOf(d *drive) int {
	reads := int(d.reading.Load())
	if store, ok := p.cfg.Store(d.id).(runWaiter); ok {
		reads += store.WaitingRuns()
	}
	return reads
}

// farShards returns the replaced shards that are much farther away than all sources, which have these costs. It
// returns none if computing a range would move more bytes between zones than fetching it.
func (r *reader) farShards(c *readChunk, sources []int) (far shardSet) {
	slices.Sort(sources)
	if sources[len(sources)-2] >= otherZone {
		return 0
	}
	for i := range c.replaced.indexes() {
		if r.cost(c, i) >= sources[len(sources)-1]+farSteps {
			far.add(i)
		}
	}
	return far
}

// entire reports whether the read wants all data shards of its stripe completely.
func (s *stripeRead) entire() bool {
	l := s.chunk.layout
	return s.from == 0 && s.to == l.StripeLen(s.stripe) && len(s.wants) == int(l.Scheme.K)
}

// computed returns the data shards that the read computes although their drives are in order. Decoding needs the same
// columns of k shards, so for a part of a stripe, it pays only to avoid a far one.
func (s *stripeRead) computed() shardSet {
	if s.entire() {
		return s.chunk.replaced
	}
	if !s.r.scarce && s.hi-s.lo <= s.to-s.from && slices.ContainsFunc(s.wants, func(w wanted) bool { return s.chunk.far.has(w.index) }) {
		return s.chunk.group.all
	}
	return 0
}
