package drive

import (
	"cmp"
	"context"
	"slices"
	"sync"
	"time"

	"cairn/storage"
	"cairn/storage/base/retry"
	"cairn/storage/drive/vfsx"
)

const (
	loadsMax    = 32          // runs that wait to be loaded, about a second of work; further reads get no read-ahead
	loadWaitMax = time.Second // after this time, a read no longer waits for its run, and reads its own shard
	spanGapMax  = 64 << 10    // bytes between two frames that are read along with them
)

// loader reads runs (storage.RunBytes) of a hard disk into the page cache, one at a time. So runs do not interrupt each
// other, and a small read waits for at most one of them. Loading affects only speed: every read still looks up its
// shard, reads it and verifies it.
type loader struct {
	mu    sync.Mutex
	queue []*load // the first one is in progress; a goroutine runs while it is not empty
}

// load is a run that waits to be loaded.
type load struct {
	ctx   context.Context // of the request that needs it
	first storage.ShardID
	count int
	spans []span
	done  chan struct{}
}

// span is a range of an extent.
type span struct {
	extent   uint32
	from, to int64
}

// readAhead starts to load as many runs as ctx announces, but at most runsMax, and waits for the one with the shard.
// An SSD needs no runs.
func (d *Drive) readAhead(ctx context.Context, id storage.ShardID, runsMax int) {
	if !d.cfg.Rotating {
		d.prefetchAfter(id, storage.ReadAhead(ctx))
		return
	}
	if ahead := storage.ReadAhead(ctx); ahead > 0 {
		d.startLoads(ctx, id, ahead+1, runsMax)
	}
	l := d.loader.find(id)
	if l == nil {
		return
	}
	retry.SleepOrWake(ctx, loadWaitMax, l.done)
}

// find returns the pending load that contains a shard, or nil.
func (q *loader) find(id storage.ShardID) *load {
	q.mu.Lock()
	defer q.mu.Unlock()
	for _, l := range q.queue {
		if at := int(id.Stripe) - int(l.first.Stripe); l.first.Chunk == id.Chunk && l.first.Index == id.Index && at >= 0 && at < l.count {
			return l
		}
	}
	return nil
}

// startLoads queues the runs with count shards from id on, except those that are cached or already queued.
func (d *Drive) startLoads(ctx context.Context, id storage.ShardID, count, runsMax int) {
	if d.enter() != nil {
		return
	}
	defer d.gate.Leave()
	for range runsMax {
		run := d.locateRun(id, count)
		if len(run) == 0 {
			return
		}
		if d.loader.find(id) == nil && !d.cached(run[len(run)-1]) {
			d.enqueueLoad(&load{ctx: ctx, first: id, count: len(run), spans: spansOf(run), done: make(chan struct{})})
		}
		id.Stripe += uint16(len(run))
		count -= len(run)
	}
}

// locateRun returns the locations of a shard and the rest of its run, at most count. It stops at a shard that it cannot
// find, whose read will report the reason.
func (d *Drive) locateRun(id storage.ShardID, count int) (run []location) {
	var key []byte
	for len(run) < count {
		key = appendShardKey(key[:0], &id)
		at, ok, err := d.index.location(key)
		if err != nil || !ok {
			break
		}
		run = append(run, at)
		if id.Stripe++; int(id.Stripe)%storage.RunStripes(int(run[0].payload)) == 0 {
			break
		}
	}
	return run
}

// spansOf merges the ranges of neighboring frames.
func spansOf(run []location) (spans []span) {
	for _, at := range run {
		s := span{at.extent, int64(at.off), int64(at.off) + at.frameBytes()}
		if n := len(spans) - 1; n >= 0 && spans[n].extent == s.extent && s.from >= spans[n].to && s.from-spans[n].to <= spanGapMax {
			spans[n].to = s.to
		} else {
			spans = append(spans, s)
		}
	}
	return spans
}

func (d *Drive) cached(at location) (cached bool) {
	d.withExtent(at.extent, func(f vfsx.File) { cached = cachedIn(f, at) })
	return cached
}

// cachedIn examines the middle of a frame, because it shares the pages at its ends with other frames.
func cachedIn(f vfsx.File, at location) bool { return vfsx.Cached(f, int64(at.off)+at.frameBytes()/2) }

// withExtent calls fn if the extent can be opened.
func (d *Drive) withExtent(number uint32, fn func(vfsx.File)) {
	if e, err := d.extents.acquire(number); err == nil && e != nil {
		defer d.extents.release(e)
		fn(e.file)
	}
}

func (d *Drive) enqueueLoad(l *load) {
	q := &d.loader
	q.mu.Lock()
	defer q.mu.Unlock()
	if len(q.queue) == loadsMax {
		return
	}
	if q.queue = append(q.queue, l); len(q.queue) == 1 {
		go d.runLoads(l)
	}
}

// runLoads empties the queue, whose first element is l. It keeps the head for as long as it had to wait for it, so
// reads and writes get equal time.
func (d *Drive) runLoads(l *load) {
	for l != nil {
		requested := time.Now()
		release := d.acquireHead()
		for until := time.Now().Add(time.Since(requested)); ; {
			if l.ctx.Err() == nil && d.enter() == nil {
				d.loadSpans(l.spans)
				d.gate.Leave()
			}
			if l = d.loader.next(); l == nil || !time.Now().Before(until) {
				break
			}
		}
		release()
	}
}

// next ends the first load and returns the following one, or nil.
func (q *loader) next() *load {
	q.mu.Lock()
	defer q.mu.Unlock()
	close(q.queue[0].done)
	if q.queue = slices.Delete(q.queue, 0, 1); len(q.queue) == 0 {
		return nil
	}
	return q.queue[0]
}

// loadSpans reads ranges into the page cache and waits for them. The reads of the shards report any errors.
func (d *Drive) loadSpans(spans []span) {
	for _, s := range spans {
		d.withExtent(s.extent, func(f vfsx.File) { vfsx.ReadAhead(f, s.from, s.to-s.from) })
	}
	for _, s := range spans {
		// The last page may be in the cache because of the next frame.
		d.withExtent(s.extent, func(f vfsx.File) { _, _ = f.ReadAt(make([]byte, 1), max(s.from, s.to-2*sectorBytes)) })
	}
}

// headWaitMax is how long one user of the head waits for another, so that a read that hangs does not stop the writer.
const headWaitMax = 500 * time.Millisecond

// acquireHead makes batches and runs take turns on a hard disk. Each consists of many requests, and the disk would seek
// back and forth between them. It protects no data.
func (d *Drive) acquireHead() (release func()) {
	if !d.cfg.Rotating {
		return func() {}
	}
	timer := time.NewTimer(headWaitMax)
	defer timer.Stop()
	select {
	case d.head <- struct{}{}:
		return func() { <-d.head }
	case <-timer.C:
		return func() {}
	}
}

var _ storage.RunVerifier = (*Drive)(nil)

// SortByLocation implements storage.RunVerifier for hard disks.
func (d *Drive) SortByLocation(shards []storage.ShardInfo) {
	if !d.cfg.Rotating || d.enter() != nil {
		return
	}
	defer d.gate.Leave()
	places := make(map[storage.ShardID]place, len(shards))
	for _, sh := range shards {
		at, _, _ := d.index.location(appendShardKey(nil, &sh.ID)) // the read will report an error
		places[sh.ID] = at.place
	}
	slices.SortFunc(shards, func(a, b storage.ShardInfo) int {
		x, y := places[a.ID], places[b.ID]
		return cmp.Or(cmp.Compare(x.extent, y.extent), cmp.Compare(x.off, y.off))
	})
}

// locateNeighbors returns the locations of the first shards, as far as they make a run without a seek.
func (d *Drive) locateNeighbors(shards []storage.ShardInfo) (run []location) {
	for i, sh := range shards {
		at, ok, err := d.index.location(appendShardKey(nil, &sh.ID))
		if err != nil || !ok || i > 0 && (len(spansOf([]location{run[i-1], at})) > 1 || at.off-run[0].off >= storage.RunBytes) {
			break
		}
		run = append(run, at)
	}
	return run
}

// VerifyRun implements storage.RunVerifier for hard disks.
func (d *Drive) VerifyRun(ctx context.Context, shards []storage.ShardInfo) (intact int) {
	if !d.cfg.Rotating {
		return 0
	}
	leave, err := d.share.enter(ctx, d)
	if err != nil {
		return 0
	}
	defer leave()
	if d.enter() != nil {
		return 0
	}
	defer d.gate.Leave()
	run := d.locateNeighbors(shards)
	spans := spansOf(run)
	forget := func() {
		for _, s := range spans {
			from := s.from &^ (forgetAlign - 1)
			d.withExtent(s.extent, func(f vfsx.File) { f.Forget(from, roundUp(s.to, forgetAlign)-from) })
		}
	}
	forget()
	defer forget() // keep only hot data in the cache
	release := d.acquireHead()
	d.loadSpans(spans)
	release()
	var buf []byte
	for _, at := range run {
		buf = slices.Grow(buf[:0], int(at.payload))[:at.payload]
		id := shards[intact].ID
		if _, err := d.Header(ctx, id); err != nil || d.read(&id, 0, buf, verified) != nil {
			break
		}
		intact++
	}
	return intact
}
