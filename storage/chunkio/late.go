package chunkio

import (
	"math/bits"
	"time"
)

// untilLate returns how much longer to wait for shard i of a group, if the wait began at since and a fast drive is late
// after the given time. A hard disk often has a longer queue than that, and asking others would only add to their
// queues. So it is late only if it has not responded to any request for twice that time, or after half of ShardTimeout.
func (p *Plane) untilLate(g *group, i int, since time.Time, after time.Duration) time.Duration {
	waited := time.Since(since)
	if g.rotating&(1<<i) == 0 {
		return after - waited
	}
	silent := min(waited, p.silence(g.drives[i]))
	return min(2*after-silent, max(after, p.cfg.ShardTimeout/2)-waited)
}

// graceLeft returns how much longer a write that has had its quorum since quorumAt waits for the pending shards.
func (p *Plane) graceLeft(g *group, pending uint64, quorumAt time.Time) (left time.Duration) {
	for ; pending != 0; pending &= pending - 1 {
		left = max(left, p.untilLate(g, bits.TrailingZeros64(pending), quorumAt, p.cfg.QuorumGrace))
	}
	return left
}

// noteProgress records that the drive of shard i has completed a request.
func (p *Plane) noteProgress(g *group, i int) {
	if g.rotating&(1<<i) != 0 {
		g.drives[i].progress.Store(int64(time.Since(p.began)))
	}
}

// silence returns the time since a hard disk has completed a request.
func (p *Plane) silence(d *drive) time.Duration {
	return time.Since(p.began) - time.Duration(d.progress.Load())
}

// working reports whether shard i is on a hard disk that has just completed a request. Writes wait for such a disk
// although it has lag. Otherwise, it would never catch up under load, and every chunk would need a repair.
func (p *Plane) working(g *group, i int) bool {
	return g.rotating&(1<<i) != 0 && p.silence(g.drives[i]) < p.cfg.QuorumGrace
}
