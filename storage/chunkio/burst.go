package chunkio

import (
	"time"

	"cairn/storage"
)

const (
	burstBytesPerDisk = 48 << 20    // memory for bursts: a batch on the disk, one that waits, and one that is being received
	holdMax           = time.Second // a burst that is not complete after this time is sent with the next stripe
	burstLagDivisor   = 16          // see lagOf
)

// usesBursts reports whether the stripes of a chunk are sent in bursts.
func (c *chunk) usesBursts() bool {
	return c.group.rotating != 0 && c.layout.StripeBytes == storage.StripeBytes && c.layout.Stripes() > 1
}

// burstShare returns how many stripes of a chunk this write may keep in the memory for bursts: an equal share with the
// other writes, and at most one run that is being received and two on their way.
func (w *writer) burstShare(c *chunk) int {
	if !c.usesBursts() {
		return 0
	}
	if !w.bursting {
		w.bursting = true
		w.plane.burstWriters.Add(1)
	}
	stripes, writers := w.plane.buffers.burstLimit()/int64(sizeFor(c.codec.BufferLen(c.layout.StripeBytes))), w.plane.burstWriters.Load()
	return min(int((stripes+writers-1)/writers), 3*storage.RunStripes(c.layout.ShardLen(0)))
}

// burstStripes returns the number of stripes in the window that use the memory for bursts.
func (w *writer) burstStripes() (n int) {
	for _, s := range w.window {
		if s.buf.lane == burstLane {
			n++
		}
	}
	return n
}

// shouldHold reports whether the newest stripe should wait for the following ones, so that they lie together on the
// disks.
func (w *writer) shouldHold(s *stripe) bool {
	c := s.chunk
	if !c.usesBursts() || s.index+1 == c.layout.Stripes() || (s.index+1)%storage.RunStripes(c.layout.ShardLen(0)) == 0 {
		return false
	}
	if n := len(w.window); n == 1 || w.window[n-2].ship != nil {
		w.heldSince = time.Now()
	}
	return time.Since(w.heldSince) < holdMax
}

// sendHeld sends the stripes of the window that were not sent yet.
func (w *writer) sendHeld() error {
	for _, s := range w.window {
		if s.ship == nil {
			if err := w.ship(s); err != nil {
				return err
			}
		}
	}
	return nil
}

// oldestResponded reports whether all drives have responded for the oldest stripe.
func (w *writer) oldestResponded() bool {
	if len(w.window) == 0 || w.window[0].ship == nil {
		return false
	}
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.window[0].ship.pendingLocked().empty()
}

// adaptLane is congestion control for burstLane and rebuildLane. The lane grows by the size of each buffer that drives
// have stored quickly, and shrinks by twice that of each other one. So slow disks or a slow network do not get more
// data than they can store within ShardTimeout.
func (p *Plane) adaptLane(d direction, b *buffer, took time.Duration) {
	bytes, maxBytes := int64(cap(b.b)), min(p.cfg.HardDiskBytesMax, p.view().hardDisks*burstBytesPerDisk)
	if d == rebuildLane {
		maxBytes = p.cfg.HardDiskBytesMax / 6
	}
	if took > p.cfg.ShardTimeout/5 {
		bytes *= -2
	}
	p.buffers.resize(d, bytes, maxBytes)
}

// lagOf returns how much a buffer adds to the lag of a drive that holds it. Buffers for bursts count less, because no
// write depends on their memory. Otherwise, one canceled upload would make all its drives unusable for a moment.
func lagOf(b *buffer) int64 {
	if b.lane == burstLane {
		return int64(cap(b.b)) / burstLagDivisor
	}
	return int64(cap(b.b))
}

// burstLimit returns how many bytes bursts may use now.
func (p *buffers) burstLimit() int64 {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.mu.lanes[burstLane].max
}

// resize adds to the limit of a lane, up to most bytes. It grows only while it is used, because a quick
// response to little data says nothing about more.
func (p *buffers) resize(d direction, bytes, maxBytes int64) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if l := &p.mu.lanes[d]; bytes < 0 {
		l.max = max(0, min(l.max+bytes, l.used+bytes, maxBytes)) // what is in use now was too much
	} else if l.max < 3*(l.used+bytes) {
		l.max = min(l.max+bytes, maxBytes)
	}
}
