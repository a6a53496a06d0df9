package chunkio

import (
	"time"

	"cairn/storage"
	"cairn/storage/base/errs"
)

// shipment is one attempt to store a stripe in one placement group. It outlives the write if drives are late.
// These drives hold the buffer until they return it, and until then, it counts as their lag.
type shipment struct {
	w      *writer
	chunk  *chunk
	buf    *buffer
	head   storage.ShardHeader // of every shard, except index and epoch
	shards [][]byte
	slots  []slot
	sent   time.Time
	all    shardSet

	// Guarded by w.mu.
	answered shardSet // has a result
	stored   shardSet // its append has succeeded
	lent     shardSet // its drive holds the buffer
	lagging  shardSet // its drive was already late, or is slow: do not wait for it
	slow     shardSet // its drive is slow: pending shards will be stored there later
	late     shardSet // counted in the lag of its drive
	deferred shardSet // its append does not wait for a sync
	left     bool     // the write no longer waits for this shipment; until then, the stripe holds the buffer
	full     bool     // a drive has rejected its shard for lack of space
	quorumAt time.Time
	lastAt   time.Time // of the latest result from a hard disk that is waited for
	why      error     // error of the last shard that failed
}

// slot is one shard of a shipment.
type slot struct {
	ship  *shipment
	index int
	drive *drive
	store storage.ShardStore
	epoch storage.Epoch
	again bool // sent a second time, after StaleEpoch

	deferred bool // see storage.ShardHeader
}

func newShipment(w *writer, s *stripe) *shipment {
	c := s.chunk
	ship := &shipment{
		w: w, chunk: c, buf: s.buf, shards: s.shards, sent: time.Now(), all: c.group.all, slots: make([]slot, len(s.shards)),
		head: storage.ShardHeader{
			ID:    storage.ShardID{PG: c.group.pg.ID, Chunk: c.id, Stripe: uint16(s.index)},
			Owner: w.req.Owner, Layout: c.layout,
		},
	}
	for i := range ship.slots {
		ship.slots[i] = slot{ship: ship, index: i, drive: c.group.drives[i], epoch: c.group.pg.Epoch}
	}
	return ship
}

// send starts the append of every shard in try. Those for other nodes come first, because a local drive computes its
// checksums in this goroutine. So the shards for one node are queued together, and can share a message.
func (s *shipment) send(try shardSet) {
	w := s.w
	w.mu.Lock()
	var ready, remote shardSet
	for i := range s.slots {
		if !try.has(i) {
			s.answered.add(i)
		} else if s.slots[i].readyLocked() {
			ready.add(i)
			if _, ok := s.slots[i].store.(storage.Remote); ok {
				remote.add(i)
			}
		}
	}
	w.mu.Unlock()
	for i := range remote.indexes() {
		s.slots[i].start()
	}
	for i := range ready.without(remote).indexes() {
		s.slots[i].start()
	}
}

// pendingLocked returns the shards without a result.
func (s *shipment) pendingLocked() shardSet { return s.all.without(s.answered) }

// readyLocked lends the buffer to the shard's drive. If the drive is unreachable, it records an error for the shard.
func (l *slot) readyLocked() bool {
	s := l.ship
	lag := l.drive.lag.Load()
	if l.store = s.w.plane.cfg.Store(l.drive.id); l.store == nil || lag > s.w.plane.lagMax {
		// Not added to w.avoid: choose checks both conditions itself, so the write can use the drive as soon as it is back.
		s.answered.add(l.index)
		s.why = errs.New(errs.DriveFailed, "chunkio.write", l.drive.id.Short(), "the drive is unreachable or does not respond")
		l.drive.shun()
		return false
	}
	if s.w.lane >= background {
		l.store = l.store.Behind()
	} else if l.drive.slow.Load() {
		s.slow.add(l.index)
	}
	// After one drive was full, others may be, too. Their lag is then usually this write's own earlier attempt.
	if ((lag > 0 && !s.w.plane.isProgressing(s.chunk.group, l.index)) || s.slow.has(l.index)) && !errs.Is(s.w.why, errs.DriveFull) {
		s.lagging.add(l.index)
	}
	l.deferred = s.chunk.defersSyncs && !s.slow.has(l.index)
	if l.deferred {
		s.deferred.add(l.index)
	}
	s.buf.retain()
	s.lent.add(l.index)
	s.w.borrowed++
	return true
}

// start passes the shard to its drive.
func (l *slot) start() { l.store.AppendAsync(l.header(), l.payload(), l.finish) }

// finish receives the result of an asynchronous append, which also returns the buffer.
func (l *slot) finish(err error) {
	if errs.Is(err, errs.Busy) && l.waitInLine() {
		return
	}
	l.returned()
	l.answer(err)
}

// waitInLine appends in a goroutine, because the queue of the drive is full.
func (l *slot) waitInLine() bool {
	l.ship.w.mu.Lock()
	defer l.ship.w.mu.Unlock()
	if l.ship.left {
		return false
	}
	ctx := l.ship.w.contextForAppendLocked()
	go func() {
		l.answer(l.store.Append(ctx, l.header(), l.payload(), l.returned))
	}()
	return true
}

func (l *slot) payload() []byte { return l.ship.shards[l.index] }

func (l *slot) header() storage.ShardHeader {
	h := l.ship.head
	h.ID.Index, h.Epoch, h.Deferred = uint8(l.index), l.epoch, l.deferred
	return h
}

// answer records the result for the shard, and wakes the writer if the result is decisive.
func (l *slot) answer(err error) {
	s := l.ship
	if errs.Is(err, errs.StaleEpoch) && l.sendAgain() {
		return
	}
	s.w.mu.Lock()
	s.answerLocked(l, err)
	wake := !s.left && s.decidedLocked()
	s.w.mu.Unlock()
	if wake {
		s.w.poke()
	}
}

func (s *shipment) answerLocked(l *slot, err error) {
	s.answered.add(l.index)
	if s.chunk.group.rotating.without(s.lagging).has(l.index) {
		s.lastAt = time.Now()
	}
	switch {
	case err == nil:
		s.stored.add(l.index)
		l.drive.answered()
		s.w.plane.noteProgress(s.chunk.group, l.index, inbound)
	case errs.Is(err, errs.StaleEpoch):
		s.why = err // the drive has no problem
	case errs.Is(err, errs.DriveFull):
		s.why, s.full = err, true
		l.drive.refusedAsFull(s.w.lane)
	default:
		s.why = err
		s.w.avoidLocked(l.drive)
	}
}

// sendAgain sends the shard again if its group has a newer epoch now. It does not do so if the group was closed. A
// closed group must not get new data, because it is removed when it is found empty.
func (l *slot) sendAgain() bool {
	s := l.ship
	g := s.w.plane.view().groups[s.head.ID.PG]
	s.w.mu.Lock()
	ready := false
	if g != nil && !g.pg.Closed && g.pg.Epoch > l.epoch && l.index < len(g.drives) && !l.again && !s.left {
		l.again, l.epoch, l.drive = true, g.pg.Epoch, g.drives[l.index]
		ready = l.readyLocked()
	}
	s.w.mu.Unlock()
	if ready {
		l.start()
	}
	return ready
}

// decidedLocked reports whether the writer should check the shipment.
func (s *shipment) decidedLocked() bool {
	pending := s.pendingLocked()
	if g := s.chunk.group; !g.isQuorum(s.stored) {
		return !g.isQuorum(s.stored.union(pending))
	}
	if s.quorumAt.IsZero() {
		s.quorumAt = time.Now()
	}
	return pending.without(s.lagging).empty()
}

// returned takes the buffer back from the shard's drive.
func (l *slot) returned() {
	s := l.ship
	s.w.mu.Lock()
	if s.late.has(l.index) {
		l.drive.lag.Add(-lagOf(s.buf))
	}
	s.lent.remove(l.index)
	s.late.remove(l.index)
	s.w.borrowed--
	s.w.mu.Unlock()
	s.buf.release()
}

// leaveLocked is called when the write stops waiting for the shipment. From then on, buffers that drives still hold
// count as lag.
func (s *shipment) leaveLocked() {
	if s.left {
		return
	}
	s.left = true
	s.late = s.lent.without(s.answered)
	for i := range s.late.indexes() {
		if s.slots[i].drive.lag.Add(lagOf(s.buf)) > s.w.plane.lagMax {
			s.w.plane.buffers.chargeAsLag(s.buf)
		}
	}
}

// giveUpLocked is leaveLocked for a shipment that failed. The rest of the write avoids the drives that did not respond
// in time, but not those whose shards are only in a queue.
func (s *shipment) giveUpLocked() {
	for i := range s.pendingLocked().indexes() {
		if s.w.plane.timeLeft(s.chunk.group, 1<<i, s.w.lane, s.sent) <= 0 {
			s.w.avoidLocked(s.slots[i].drive)
			s.why = errs.New(errs.Timeout, "chunkio.write", s.slots[i].drive.id.Short(), "the drive does not respond")
		}
	}
	s.leaveLocked()
}

// tookLocked returns how long a settled shipment needed for its quorum and for the drives that it has waited for.
func (s *shipment) tookLocked() time.Duration {
	if !s.pendingLocked().without(s.lagging).empty() {
		return time.Since(s.sent)
	}
	return max(s.quorumAt.Sub(s.sent), s.lastAt.Sub(s.sent))
}
