package chunkio

import (
	"slices"

	"cairn/storage"
	"cairn/storage/placement"
	"cairn/storage/topology"
)

// weightedDraws is the number of groups that a writer draws by weight before it takes any group that works.
const weightedDraws = 4

// groupWeights contains the shares of a choice's groups in new data: see placement.Weights. It is immutable.
type groupWeights struct {
	spaces *placement.Spaces // from which they were computed
	groups []*group          // none if all groups are equal
	ends   []int64           // ends[i] is the sum of the weights up to and including groups[i]
}

// pickByWeight returns a group that can take the whole chunk, or nil if it finds none or the drives need no weights.
func (p *Plane) pickByWeight(v *view, c *choice, want *need) (best *group) {
	w := c.currentWeights(v, want.small)
	if w == nil || len(w.groups) == 0 {
		return nil
	}
	for range weightedDraws {
		i, _ := slices.BinarySearch(w.ends, int64(p.cfg.Rand()%uint64(w.ends[len(w.ends)-1]))+1)
		g := w.groups[i]
		if g.hasFullDrive(want.exceeds) {
			continue
		}
		switch fine, usable := p.condition(g, want); {
		case fine == g.all:
			return g
		case usable == g.all && best == nil:
			best = g
		}
	}
	return best
}

// currentWeights returns the weights for the latest known spaces, or nil if none are known. One writer computes them,
// and the others use the previous ones meanwhile.
func (c *choice) currentWeights(v *view, small bool) *groupWeights {
	spaces, old := v.weighed.Load(), c.weights.Load()
	if spaces == nil || old != nil && old.spaces == spaces {
		return old
	}
	previous := groupWeights{spaces: spaces}
	if old != nil {
		previous.groups, previous.ends = old.groups, old.ends
	}
	if !c.weights.CompareAndSwap(old, &previous) {
		return old
	}
	w := c.computeWeights(v.topology, spaces, small)
	c.weights.CompareAndSwap(&previous, w)
	return w
}

func (c *choice) computeWeights(t *topology.Topology, spaces *placement.Spaces, small bool) *groupWeights {
	w := &groupWeights{spaces: spaces}
	drives := c.plan.Preferred(t.SortedDrives())
	if !placement.NeedsWeights(t.Protection, c.plan.Class, drives, *spaces) {
		return w
	}
	groups := slices.Concat(c.ranks...)
	if small {
		groups = c.ranks[0] // copies, although a code would be more economical
	} else if !placement.CopiesLargeChunks(t.Protection, c.plan.Class, drives, *spaces) {
		// Until the narrower codes have their groups, copies would seem to be the only use for the larger drives.
		groups = slices.DeleteFunc(groups, func(g *group) bool { return g.pg.Scheme.K == 1 })
	}
	pgs, free := make([]*topology.PG, len(groups)), map[storage.DriveID]int64{}
	for i, g := range groups {
		pgs[i] = &g.pg
	}
	for _, d := range drives {
		free[d.ID] = (*spaces)[d.ID].ForClients()
	}
	var sum int64
	for i, weight := range placement.Weights(pgs, free) {
		if weight > 0 {
			sum += weight
			w.groups, w.ends = append(w.groups, groups[i]), append(w.ends, sum)
		}
	}
	return w
}
