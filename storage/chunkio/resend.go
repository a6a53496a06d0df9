package chunkio

import (
	"slices"
	"time"

	"cairn/storage/base/errs"
	"cairn/storage/base/retry"
)

// Pauses between attempts to reach drives that a write needs.
const (
	resendPauseMin = 25 * time.Millisecond
	resendPauseMax = 200 * time.Millisecond
)

// quorumWaitLeft returns how much longer the write may go on without a quorum. The first call starts that time.
// It starts again with a new epoch of the chunk's group, and does not run while the write only waits for a queue.
func (w *writer) quorumWaitLeft() time.Duration {
	if w.stalledAt.IsZero() || w.plane.lagIsDraining() {
		w.stalledAt = time.Now()
	}
	return w.plane.cfg.QuorumWait - time.Since(w.stalledAt)
}

// awaitShards sleeps for a stripe that is waiting. After ShardTimeout, it is waiting only because its links or drives
// make progress, so that time is not taken from quorumWaitLeft.
func (w *writer) awaitShards(s *stripe, d time.Duration) error {
	began := time.Now()
	err := w.sleep(d)
	if !w.stalledAt.IsZero() && began.Sub(s.ship.sent) >= w.plane.cfg.ShardTimeout {
		w.stalledAt = w.stalledAt.Add(time.Since(began))
	}
	return err
}

// lagIsDraining reports whether a drive takes no shards only until a slow link has delivered the earlier ones.
func (p *Plane) lagIsDraining() bool {
	for _, found := range p.drives.Range {
		if d := found.(*drive); d.lag.Load() > p.lagMax && p.isReceiving(d.id) {
			return true
		}
	}
	return false
}

// resendOrMove handles a stripe whose quorum needs shards that have failed. The cause may be over, like a connection
// that was reset, so they are sent again: once immediately, and then for as long as no other group can do without their
// drives. An append may be repeated, and the shards that are stored do not cross the network again.
func (w *writer) resendOrMove(s *stripe) error {
	c := s.chunk
	w.mu.Lock()
	why, failed := s.ship.why, s.ship.failedLocked()
	want := w.need(c.layout.Length - int64(s.index)*int64(c.layout.StripeBytes))
	want.avoid = slices.Clone(w.avoid)
	w.mu.Unlock()
	for i := range failed.indexes() {
		want.avoid = append(want.avoid, c.group.drives[i].id)
	}
	if w.quorumWaitLeft() <= 0 {
		return w.move(s)
	}
	if (s.resends > 0 || errs.Is(why, errs.Timeout)) && !errs.Is(why, errs.StaleEpoch) && w.moves < movesMax {
		if _, _, err := w.plane.choose(w.plane.view(), &want); err == nil {
			w.mu.Lock()
			w.avoid = want.avoid
			w.mu.Unlock()
			return w.move(s)
		}
	}
	if s.resends > 0 && !retry.Sleep(w.ctx, retry.Delay(resendPauseMin, resendPauseMax, s.resends)) {
		return w.ctx.Err()
	}
	s.resends++
	s.ship.resend()
	return nil
}

// failedLocked returns the shards that would count for the quorum, and are neither stored nor on their way.
func (s *shipment) failedLocked() shardSet {
	return s.answered.without(s.stored).intersect(s.chunk.stored).intersect(s.chunk.group.active)
}

// resend starts the appends of the failed shards again, except on drives that still hold the buffer.
func (s *shipment) resend() {
	var ready []*slot
	s.w.mu.Lock()
	for i := range s.failedLocked().without(s.lent).indexes() {
		l := &s.slots[i]
		l.epoch, l.drive, l.again = s.chunk.group.pg.Epoch, s.chunk.group.drives[i], false
		s.answered.remove(i)
		s.chunk.try.add(i)
		if l.readyLocked() {
			ready, s.sent = append(ready, l), time.Now()
		}
	}
	s.w.mu.Unlock()
	for _, l := range ready {
		l.start()
	}
}
