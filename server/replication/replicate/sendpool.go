package replicate

import (
	"context"
	"errors"
	"slices"
	"sync"
	"time"

	"cairn/proto/metapb"
	"cairn/server/replication/site"
	"cairn/storage/base/errs"
	"cairn/storage/base/retry"
	"cairn/storage/base/syncx"
)

const (
	smallBytesMax   = 1 << 20 // of a version that is sent in a batch
	batchBytesMax   = 2 << 20
	batchChangesMax = 256
	// attemptsMax is how often a transfer is tried while the destination passes its tests. Then its entries count as
	// failed, and no longer hold up their pool.
	attemptsMax = 4
	// rewindInterval is how often a pool that has reached the end of its queue reads it from the start. It may have
	// skipped an entry that a walk added again while its last result was being recorded.
	rewindInterval = 30 * time.Second
	// movedMax is how many batches can leave the pool of small versions because of ErrLarge. Then the pool waits.
	movedMax = 64
)

// sendPool is a part of a queue's entries, which is sent independently of the others.
type sendPool struct {
	large     bool
	transfers int   // at the same time
	slots     slots // of the node
}

func smallPool(s *Service) sendPool { return sendPool{transfers: 4, slots: s.batches} }
func largePool(s *Service) sendPool { return sendPool{large: true, transfers: 3, slots: s.large} }

// splitBatches divides entries into transfers.
func splitBatches(changes []*Change) (all [][]*Change) {
	var bytes uint64
	for _, c := range changes {
		if bytes += c.Size; len(all) == 0 || bytes > batchBytesMax || len(all[len(all)-1]) == batchChangesMax || c.Size > smallBytesMax {
			all, bytes = append(all, nil), c.Size
		}
		all[len(all)-1] = append(all[len(all)-1], c)
		if c.Size > smallBytesMax {
			bytes = batchBytesMax + 1
		}
	}
	return all
}

// claimEntries returns the entries of a page that belong to a pool and are not being sent.
func (d *sender) claimEntries(page *metapb.EntriesPage, large bool) (changes []*Change) {
	for i, e := range page.Entries {
		if e.Size > smallBytesMax == large && d.claim(page.Seqs[i]) {
			changes = append(changes, &Change{QueueEntry: e, seq: page.Seqs[i]})
		}
	}
	return changes
}

// sendWaiting sends the waiting entries of a pool, oldest first.
func (d *sender) sendWaiting(ctx context.Context, wake chan struct{}, l sendPool) {
	var running sync.WaitGroup
	defer running.Wait()
	free, moved := make(slots, l.transfers), make(slots, movedMax)
	var versions syncx.KeyedMutex[uint64] // keeps two entries of a large version from sending its data twice
	var after, rewinds uint64
	var rewound time.Time
	for more := true; more || d.await(ctx, wake, func(q *metapb.QueueRow) bool { return q.Waiting > 0 }); {
		page, err := d.svc.entries(ctx, d.id, false, after)
		if err != nil {
			more = retry.Sleep(ctx, time.Second)
			continue
		}
		more = len(page.Seqs) > 0
		if now := page.GetQueue().GetRewinds(); after == 0 || !more && (now != rewinds || time.Since(rewound) > rewindInterval) {
			// A walk has added entries before the position. Those after it came first, so that new writes do not wait.
			if rewinds, rewound = now, time.Now(); after != 0 {
				after, more = 0, true
				continue
			}
		}
		for _, batch := range splitBatches(d.claimEntries(page, l.large)) {
			if !free.acquire(ctx) {
				return
			}
			running.Go(func() {
				defer free.release()
				if l.large {
					defer versions.Lock(batch[0].VersionSeq)()
				}
				setQuick(batch, !l.large)
				if rest := d.deliver(ctx, l.slots, batch, attemptsMax); len(rest) > 0 && moved.acquire(ctx) {
					running.Go(func() {
						defer moved.release()
						setQuick(rest, false)
						d.deliver(ctx, d.svc.large, rest, attemptsMax)
					})
				}
			})
		}
		if more {
			after = page.Seqs[len(page.Seqs)-1]
		}
	}
}

func setQuick(changes []*Change, quick bool) {
	for _, c := range changes {
		c.Quick = quick
	}
}

// sendFailed tries the failed entries again and again, less often while that achieves nothing.
func (d *sender) sendFailed(ctx context.Context, wake chan struct{}) {
	backoff := retry.Backoff{Min: failedMin, Max: failedMax}
	for d.await(ctx, wake, func(q *metapb.QueueRow) bool { return q.Failed > 0 }) && backoff.Wait(ctx) {
		if !d.awaitReachable(ctx, time.Now()) { // a withdrawn permission fails each version, but concerns the whole destination
			return
		}
		for after := uint64(0); ; {
			page, err := d.svc.entries(ctx, d.id, true, after)
			if err != nil || len(page.Seqs) == 0 {
				break
			}
			after = page.Seqs[len(page.Seqs)-1]
			for _, batch := range splitBatches(append(d.claimEntries(page, false), d.claimEntries(page, true)...)) {
				if d.retry(ctx, batch); slices.ContainsFunc(batch, func(c *Change) bool { return c.Err == nil }) {
					backoff.Reset()
				}
			}
		}
	}
}

// retry tries failed entries once more. If they fail as a batch, it tries each alone: one of them may be the cause.
func (d *sender) retry(ctx context.Context, batch []*Change) {
	if batch[0].Size > smallBytesMax {
		d.deliver(ctx, d.svc.large, batch, 1)
		return
	}
	if len(batch) > 1 && d.attempt(ctx, d.svc.batches, batch) == nil {
		d.finish(ctx, batch)
		return
	}
	for i := range batch {
		d.deliver(ctx, d.svc.batches, batch[i:i+1], 1)
	}
}

// deliver sends a batch and records the results. It waits out any outage of the destination. It returns the changes
// whose result is ErrLarge, without recording that.
func (d *sender) deliver(ctx context.Context, slots slots, batch []*Change, attempts int) (large []*Change) {
	refused := false
	backoff := retry.Backoff{Min: retryMin, Max: retryMax}
	for n := 1; ctx.Err() == nil; n++ {
		err := d.attempt(ctx, slots, batch)
		if isOverloaded(err) { // no fault of the batch, however long it lasts
			d.recordProblem(err)
			n, refused = n-1, true
			backoff.Wait(ctx)
			continue
		}
		if (err != nil || refused) && !d.awaitReachable(ctx, time.Now()) {
			return nil
		}
		refused = false
		var again, over []*Change
		for _, c := range batch {
			if err != nil {
				c.Err = err
			}
			switch {
			case errors.Is(c.Err, ErrLarge):
				large = append(large, c)
			case n < attempts && (err != nil || isTransient(c.Err)):
				again = append(again, c)
			default:
				over = append(over, c)
			}
		}
		d.finish(ctx, over)
		if batch = again; len(batch) == 0 || !backoff.Wait(ctx) {
			break
		}
	}
	return large
}

// isOverloaded reports whether a site has rejected a request because it is too busy or full.
func isOverloaded(err error) bool {
	var e *site.Error
	return errors.As(err, &e) && e.Overloaded()
}

// isTransient reports whether an error of this store usually ends by itself.
func isTransient(err error) bool {
	switch errs.KindOf(err) {
	case errs.Unavailable, errs.Busy, errs.Timeout, errs.NotFound, errs.Gone, errs.Closed:
		return true
	}
	return false
}

// attempt sends a batch once.
func (d *sender) attempt(ctx context.Context, slots slots, batch []*Change) error {
	if !slots.acquire(ctx) {
		return context.Cause(ctx)
	}
	defer slots.release()
	src, to, err := d.connect(ctx)
	if err != nil {
		return err
	}
	for _, c := range batch {
		c.Err = nil
	}
	state, err := to.Send(ctx, src, batch)
	if err == nil {
		err = d.svc.checkDestinationState(ctx, src, state)
	}
	if err == nil {
		d.recordDestinationState(state)
	}
	return err
}
