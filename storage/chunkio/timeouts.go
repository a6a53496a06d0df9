package chunkio

import (
	"context"
	"time"

	"cairn/storage"
	"cairn/storage/base/retry"
)

const (
	queueTimeouts = 6           // how many times ShardTimeout a request may wait at a drive that completes others
	linkTimeouts  = 120         // the same for a link that makes progress, so that a trickle holds no memory forever
	slowLinkPause = time.Second // TCP pauses up to about this long when a full link has dropped packets
)

// wait describes how long a request has waited. All deadlines follow from it, so that neither the queue of a link nor
// that of a drive is taken for a failure.
type wait struct {
	total   time.Duration
	atDrive time.Duration // the part since the link last made progress for it
	silent  time.Duration // the part of that since the drive last completed a request
}

// waitOf returns the wait of a request to a drive behind a link. For a write (inbound), only other writes count as the
// drive's progress, because a disk that hangs still serves reads from the cache.
func (p *Plane) waitOf(to *drive, d direction, link storage.LinkState, since time.Time) wait {
	w := wait{total: time.Since(since)}
	w.atDrive = min(w.total, time.Since(link.Progress))
	w.silent = min(w.atDrive, p.sinceProgress(to, d))
	return w
}

// untilFailed returns the time until a request counts as failed.
func (p *Plane) untilFailed(w wait) time.Duration {
	t := p.cfg.ShardTimeout
	return min(t-w.silent, queueTimeouts*t-w.atDrive, linkTimeouts*t-w.total)
}

// untilLate returns how much longer to wait for shard i of a group if there is an alternative. It is late if its drive
// was silent for the time after, or twice that for a hard disk, or has let it wait for half of ShardTimeout.
func (p *Plane) untilLate(g *group, i int, d direction, link storage.LinkState, since time.Time, after time.Duration) time.Duration {
	w, silence := p.waitOf(g.drives[i], d, link, since), after
	if g.rotating.has(i) {
		silence *= 2
	}
	if link.Slow {
		silence = max(silence, slowLinkPause)
	}
	return min(silence+link.RoundTrip-w.silent, max(after, p.cfg.ShardTimeout/2)-w.atDrive, linkTimeouts*p.cfg.ShardTimeout-w.total)
}

// graceLeft returns how much longer a write that has had its quorum since quorumAt waits for the pending shards. It
// waits for a slow link only if its other shards have used one, too. So a single slow node does not set the pace.
func (p *Plane) graceLeft(g *group, pending shardSet, lane direction, quorumAt time.Time) (left time.Duration) {
	for i := range pending.indexes() {
		if link := p.link(g.drives[i].id, lane); !link.Slow || p.anySlowLink(g, g.active&^pending, lane) {
			left = max(left, p.untilLate(g, i, inbound, link, quorumAt, p.cfg.QuorumGrace))
		} else {
			left = max(left, p.cfg.QuorumGrace-time.Since(quorumAt))
		}
	}
	return left
}

func (p *Plane) anySlowLink(g *group, shards shardSet, lane direction) bool {
	for i := range shards.indexes() {
		if p.link(g.drives[i].id, lane).Slow {
			return true
		}
	}
	return false
}

// timeLeft returns how much longer a stripe without a quorum waits for its pending shards.
func (p *Plane) timeLeft(g *group, pending shardSet, lane direction, sent time.Time) time.Duration {
	left := p.cfg.ShardTimeout - time.Since(sent)
	for i := range pending.indexes() {
		if d := g.drives[i]; left <= 0 {
			left = p.untilFailed(p.waitOf(d, inbound, p.link(d.id, lane), sent))
		}
	}
	return left
}

// withDeadline returns a context that ends when a request of background work that begins now counts as failed.
func (p *Plane) withDeadline(ctx context.Context, to *drive, d direction) (context.Context, func()) {
	began := time.Now()
	return retry.WithProgress(ctx, p.cfg.ShardTimeout, func() time.Duration {
		return p.untilFailed(p.waitOf(to, d, p.link(to.id, background+d), began))
	})
}

// link returns the state of the network for the writes or reads of a lane at a drive.
func (p *Plane) link(id storage.DriveID, lane direction) storage.LinkState {
	store := p.cfg.Store(id)
	if store != nil && lane >= background {
		store, lane = store.Behind(), lane-background
	}
	switch remote, ok := store.(storage.Remote); {
	case !ok:
		return storage.LinkState{}
	case lane == inbound:
		return remote.AppendLink()
	default:
		return remote.ReadLink()
	}
}

// noteProgress records that the drive of shard i has completed a request.
func (p *Plane) noteProgress(g *group, i int, d direction) {
	now := int64(time.Since(p.began))
	g.drives[i].progress[d].Store(now)
	g.drives[i].progress[outbound].Store(now)
}

// sinceProgress returns the time since a drive has completed a request.
func (p *Plane) sinceProgress(of *drive, d direction) time.Duration {
	return time.Since(p.began) - time.Duration(of.progress[d].Load())
}

// isReceiving reports whether a slow link is delivering the oldest write of a drive, or one ahead of it.
func (p *Plane) isReceiving(id storage.DriveID) bool {
	link := p.link(id, inbound)
	return link.Slow && time.Since(link.Progress) < p.cfg.ShardTimeout/2
}

// isProgressing reports whether the drive of shard i has just completed a write, or is receiving one over a slow link
// like other drives. Writes wait for it although it has lag. Otherwise, it would never catch up under load, and every
// chunk would need a repair.
func (p *Plane) isProgressing(g *group, i int) bool {
	if link := p.link(g.drives[i].id, inbound); link.Slow {
		return time.Since(link.Progress) < slowLinkPause && p.anySlowLink(g, g.active&^(1<<i), inbound)
	}
	return p.sinceProgress(g.drives[i], inbound) < p.cfg.QuorumGrace
}
