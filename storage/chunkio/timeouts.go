package chunkio

import (
	"math/bits"
	"time"
)

// untilLate returns how much longer to wait for shard i of a group, if the wait began at since and a fast drive is late
// after the given time. A hard disk often has a longer queue than that, and asking others would only add to their
// queues. So it is late only if it has not responded to any request for twice that time, or after half of ShardTimeout.
// For a write (inbound), only other writes count, because a disk that hangs still serves reads from the cache.
func (p *Plane) untilLate(g *group, i int, d direction, since time.Time, after time.Duration) time.Duration {
	waited := time.Since(since)
	if g.rotating&(1<<i) == 0 {
		return after - waited
	}
	silent := min(waited, p.sinceProgress(g.drives[i], d))
	return min(2*after-silent, max(after, p.cfg.ShardTimeout/2)-waited)
}

// graceLeft returns how much longer a write that has had its quorum since quorumAt waits for the pending shards.
func (p *Plane) graceLeft(g *group, pending uint64, quorumAt time.Time) (left time.Duration) {
	for ; pending != 0; pending &= pending - 1 {
		left = max(left, p.untilLate(g, bits.TrailingZeros64(pending), inbound, quorumAt, p.cfg.QuorumGrace))
	}
	return left
}

// queueTimeouts is how many times ShardTimeout a shard may wait in the queue of a hard disk that suddenly became slow.
const queueTimeouts = 6

// timeLeft returns how much longer a stripe without a quorum waits for its pending shards. The time that a hard disk
// spends on earlier writes does not count.
func (p *Plane) timeLeft(g *group, pending uint64, sent time.Time) time.Duration {
	waited := time.Since(sent)
	silent := waited
	for pending &= g.rotating; pending != 0; pending &= pending - 1 {
		silent = min(silent, p.sinceProgress(g.drives[bits.TrailingZeros64(pending)], inbound))
	}
	return min(p.cfg.ShardTimeout-silent, queueTimeouts*p.cfg.ShardTimeout-waited)
}

// noteProgress records that the drive of shard i has completed a request.
func (p *Plane) noteProgress(g *group, i int, d direction) {
	if g.rotating&(1<<i) != 0 {
		now := int64(time.Since(p.began))
		g.drives[i].progress[d].Store(now)
		g.drives[i].progress[outbound].Store(now)
	}
}

// sinceProgress returns the time since a hard disk has completed a request.
func (p *Plane) sinceProgress(disk *drive, d direction) time.Duration {
	return time.Since(p.began) - time.Duration(disk.progress[d].Load())
}

// isProgressing reports whether shard i is on a hard disk that has just completed a write. Writes wait for such a disk
// although it has lag. Otherwise, it would never catch up under load, and every chunk would need a repair.
func (p *Plane) isProgressing(g *group, i int) bool {
	return g.rotating&(1<<i) != 0 && p.sinceProgress(g.drives[i], inbound) < p.cfg.QuorumGrace
}
