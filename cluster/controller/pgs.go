package controller

import (
	"slices"

	"cairn/cluster"
	"cairn/storage/placement"
)

// groupsOf returns the existing placement groups that a plan could have created.
func groupsOf(t *cluster.Topology, p placement.Plan) (have []cluster.PG) {
	for _, pg := range t.PGs {
		if pg.Class == p.Class && pg.Scheme == p.Scheme && !pg.Closed && !pg.Temporary && p.Fits(t, &pg) {
			have = append(have, pg)
		}
	}
	slices.SortFunc(have, func(a, b cluster.PG) int { return int(int64(a.ID) - int64(b.ID)) })
	return have
}

// groupsFor returns the placement groups that a plan should have. For a small store, some of them may exist already.
func (c *Controller) groupsFor(p placement.Plan, on []cluster.Drive) []cluster.PG {
	if want, large := placement.GroupsFor(p, len(p.OnMedium(on))); large {
		return placement.MorePGs(p, on, groupsOf(c.Topology(), p), want)
	}
	return placement.BuildPGs(p, on, c.cfg.PGsMax)
}

// fewGroups reports whether a class has fewer placement groups than it should have on this number of drives.
func (c *Controller) fewGroups(t *cluster.Topology, drives []cluster.Drive) bool {
	for _, class := range c.cfg.Classes {
		for _, small := range []bool{false, true} {
			on := c.withRoom(t.Protection, class, small, drives)
			p, err := placement.PlanFor(t.Protection, class, on, small)
			if err != nil {
				continue
			}
			want, large := placement.GroupsFor(p, len(p.OnMedium(on)))
			if have := len(groupsOf(t, p)); large && have < want || have == 0 && placement.HasLevel(t, class) {
				return true
			}
		}
	}
	return false
}
