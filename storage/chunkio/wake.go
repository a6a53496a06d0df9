package chunkio

import (
	"context"
	"time"

	"cairn/storage"
	"cairn/storage/placement"
)

// spinsFor is how long a hard disk is taken to spin after a response. Standby timers are much longer.
const spinsFor = 10 * time.Second

// wakeCall is a call of ShardStore.Wake that all requests of this process share.
type wakeCall struct {
	began time.Time
	done  chan struct{}
}

// beginWake wakes a hard disk that has not responded lately. It returns nil if there is nothing to wait for. After an
// error, the usual deadlines decide about the drive.
func (p *Plane) beginWake(d *drive, lane direction, now time.Duration) *wakeCall {
	if last := max(d.progress[outbound].Load(), d.woken.Load()); last != 0 && now-time.Duration(last) < spinsFor {
		return nil
	}
	store := p.cfg.Store(d.id)
	if store == nil {
		return nil
	}
	call := &wakeCall{time.Now(), make(chan struct{})}
	if !d.waking.CompareAndSwap(nil, call) {
		return d.waking.Load()
	}
	cause := storage.WakeClient
	if lane >= background {
		cause = storage.WakeBackground
	}
	go func() {
		_ = store.Wake(context.Background(), cause) // it has its own time limit
		d.woken.Store(int64(time.Since(p.began)) + 1)
		d.waking.Store(nil)
		close(call.done)
	}()
	return call
}

// wake spins up the hard disks of a group together. It returns when all of them have woken, failed or gone down, or
// when enough accepts those that are still waking and they have had QuorumGrace. enough may be nil. Error: ctx's.
func (p *Plane) wake(ctx context.Context, g *group, lane direction, enough func(p *Plane, g *group, waking shardSet) bool) error {
	for waking := g.rotating; waking != 0; {
		var latest *wakeCall
		now := time.Since(p.began)
		for i := range waking.intersect(g.active).indexes() {
			if call := p.beginWake(g.drives[i], lane, now); call == nil {
				waking.remove(i)
			} else if latest == nil || call.began.After(latest.began) {
				latest = call
			}
		}
		if latest == nil || enough != nil && time.Since(latest.began) >= p.cfg.QuorumGrace && enough(p, g, waking&g.active) {
			return nil
		}
		select {
		case <-latest.done:
		case <-time.After(quorumPoll):
		case <-ctx.Done():
			return ctx.Err()
		}
		if newer := p.view().groups[g.pg.ID]; newer != nil && newer.all == g.all {
			g = newer
		}
	}
	return nil
}

// canRead reports whether the other drives have enough shards, if none of them is missing. See reader.tryAgain.
func canRead(_ *Plane, g *group, waking shardSet) bool {
	return g.active.without(waking).count() >= int(g.pg.Scheme.K)
}

// canWrite reports whether the other drives are a quorum. A write still waits for a drive that is known to rest, or
// every spin-up would cause repairs.
func canWrite(p *Plane, g *group, waking shardSet) bool {
	var spaces placement.Spaces
	if known := p.cfg.Spaces(); known != nil {
		spaces = *known
	}
	for i := range waking.indexes() {
		if spaces[g.drives[i].id].Resting {
			return false
		}
	}
	return g.isQuorum(g.active &^ waking)
}

// wokeLately reports whether a drive of the group is waking, or was while a read waited for it.
func (p *Plane) wokeLately(g *group) bool {
	for _, d := range g.drives {
		if at := d.woken.Load(); d.waking.Load() != nil || at != 0 && time.Since(p.began)-time.Duration(at) < p.cfg.ShardTimeout {
			return true
		}
	}
	return false
}
