package chunkio

import (
	"slices"
	"sync/atomic"
)

// A shared group is replaced after this many chunks or bytes. Beyond that, a sync is a small part of a drive's work, and
// the drives would fill unevenly.
const (
	sharedChunksMax = 64
	sharedBytesMax  = 1 << 20
)

// sharedGroup is the placement group that concurrent small writes use for a while. A drive syncs once for all shards
// that have arrived during its previous sync, so shards cost fewer syncs on a few drives than spread over all of them.
//
// Each shared group is chosen like any other and gets the same amount of data, so the shares of the drives stay the
// same. It belongs to a view, and so ends with any change of the topology.
type sharedGroup struct {
	group *group
	used  atomic.Int64 // of sharedBytesMax
}

// sharesGroup reports whether a chunk should use the shared group. That pays only if small writes have more shards in
// progress than there are drives. Otherwise, a write would wait for another one's sync while other drives are idle.
func (p *Plane) sharesGroup(v *view, c *choice, n *need) bool {
	return n.small && n.by == byClient && int(p.smallWriters.Load())*c.plan.Scheme.Shards() > len(v.topology.Drives)
}

// pickShared returns the shared group. It chooses the next one if the group has had its turn, or if any of its drives is
// full, slow or failing.
func (p *Plane) pickShared(v *view, c *choice, n *need) (best *group, try shardSet, err error) {
	cost := max(n.length, sharedBytesMax/sharedChunksMax)
	if s := c.shared.Load(); s != nil && s.used.Add(cost) <= sharedBytesMax && !s.group.hasFullDrive(n.exceeds) {
		if fine, _ := p.condition(s.group, n); fine == s.group.all {
			return s.group, fine, nil
		}
	}
	best, try, err = p.pickAtRandom(v, c, n)
	if err == nil && slices.Contains(c.ranks[0], best) { // other writes may not need the fallback that this one has taken
		next := &sharedGroup{group: best}
		next.used.Store(cost)
		c.shared.Store(next)
	}
	return best, try, err
}
