package plan

import (
	"math"
	"slices"

	"cairn/storage"
	"cairn/storage/placement"
	"cairn/storage/topology"
)

// NeedReencoding returns the placement groups whose data is to be rewritten in others of their class, in order. These
// are the closed groups. If there are better groups for both large and small data, they also include groups that
// tolerate fewer failures than new groups would, that use much more space, that were made for an outage that is over,
// or that have positions on leaving drives and no other drives for them.
func NeedReencoding(t *topology.Topology) []storage.PGID { return needReencoding(t, false) }

// WillNeedReencoding is NeedReencoding as if the better groups existed already. Right after drives have joined, they do
// not.
func WillNeedReencoding(t *topology.Topology) []storage.PGID { return needReencoding(t, true) }

func needReencoding(t *topology.Topology, soon bool) (ids []storage.PGID) {
	byClass := map[storage.StorageClass][]topology.PG{}
	for _, pg := range t.PGs {
		class := placement.SameTarget(pg.Class)
		byClass[class] = append(byClass[class], pg)
	}
	drives := placement.ShardDrives(t)
	for class, pgs := range byClass {
		old, served := needReencodingInClass(t, class, drives, pgs)
		for _, pg := range old {
			if served || soon || pg.Closed {
				ids = append(ids, pg.ID)
			}
		}
	}
	slices.Sort(ids)
	return ids
}

// needReencodingInClass returns the groups of a class that are closed or should be. served reports whether there are
// other groups for all data of the class that are as safe as is possible with these drives, and, if the class uses
// erasure coding for large data, groups with erasure coding.
func needReencodingInClass(
	t *topology.Topology, class storage.StorageClass, drives []topology.Drive, pgs []topology.PG,
) (old []topology.PG, served bool) {
	plans := plansOf(t, class, drives)
	var as [2]bool
	var during []placement.Plan // for temporary groups; none without an outage
	for _, p := range plans {
		if placement.InOutage(t, p) {
			during = append(during, p.ForOutage(t, drives))
		}
	}
	firstCoded := oldestOf(pgs, func(pg *topology.PG) bool { return pg.Scheme.K > 1 })
	if firstCoded != math.MaxUint32 &&
		!slices.ContainsFunc(pgs, func(pg topology.PG) bool { return pg.Scheme.K == 1 && !pg.Temporary && pg.ID > firstCoded }) {
		firstCoded = 0 // only the coded groups were replaced, so the copies are those of small chunks, and have no successors
	}
	firstPlanned := oldestOf(pgs, func(pg *topology.PG) bool { return !pg.Closed && len(plans) > 0 && pg.Scheme == plans[0].Scheme })
	for _, pg := range pgs {
		// A costly group that is younger than the planned ones was created for the space that full drives leave.
		fits, costly := false, pg.ID < firstPlanned && wastesSpace(&pg, plans, firstCoded)
		if pg.Temporary && !pg.Closed && !LacksReplacementDrive(t, &pg) {
			fits = slices.ContainsFunc(during, func(p placement.Plan) bool { return p.Fits(t, &pg) })
		}
		for i := range plans {
			if !pg.Closed && !pg.Temporary && !costly && plans[i].Fits(t, &pg) && !LacksReplacementDrive(t, &pg) {
				fits = true
				as[i] = as[i] || (pg.Scheme.K == 1) == (plans[i].Scheme.K == 1)
			}
		}
		if !fits && !isRewriteHeld(t, &pg, plans) {
			old = append(old, pg)
		}
	}
	return old, as[0] && as[1]
}

// plansOf returns the plans of a class for large and for small chunks, or none without drives.
func plansOf(t *topology.Topology, class storage.StorageClass, drives []topology.Drive) (plans []placement.Plan) {
	for _, small := range []bool{false, true} {
		if plan, err := placement.PlanFor(t.Protection, class, drives, small); err == nil {
			plans = append(plans, plan)
		}
	}
	return plans
}

// wasteFactorMin is the factor of additional space from which on it is worthwhile to rewrite the data of a group. It is
// not just above 1, because otherwise adding a drive for its space would cause all stored data to be rewritten.
const wasteFactorMin = 4.0 / 3

// wastesSpace reports whether the data in a group uses much more space than it would in a new group. Either the group
// has more parity than is needed now, or it may contain copies of large data, because all data was copied while there
// were few drives. Such groups are older than all groups with erasure coding.
func wastesSpace(pg *topology.PG, plans []placement.Plan, firstCoded storage.PGID) bool {
	takes := func(s storage.Scheme) float64 { return float64(s.Shards()) / float64(s.K) }
	for _, plan := range plans {
		switch coded := plan.Scheme.K > 1; {
		case coded && pg.Scheme.K == 1 && pg.ID < firstCoded:
			return true
		case coded == (pg.Scheme.K > 1):
			return takes(pg.Scheme) >= wasteFactorMin*takes(plan.Scheme)-1e-9
		}
	}
	return len(plans) > 0 && takes(pg.Scheme) >= wasteFactorMin*takes(plans[0].Scheme)-1e-9 // coded, but now there are only copies
}

// oldestOf returns the ID of the oldest group that matches, or the maximum if there is none.
func oldestOf(pgs []topology.PG, matches func(*topology.PG) bool) storage.PGID {
	first := storage.PGID(math.MaxUint32)
	for i := range pgs {
		if !pgs[i].Temporary && matches(&pgs[i]) {
			first = min(first, pgs[i].ID)
		}
	}
	return first
}

// LacksReplacementDrive reports whether a group has a position on a leaving drive and there is no other drive for it.
func LacksReplacementDrive(t *topology.Topology, pg *topology.PG) bool {
	for i, id := range pg.Drives {
		if placement.IsLeaving(t, id) && ReplacementDrive(t, pg, i).ID.IsZero() {
			return true
		}
	}
	return false
}

// AllServed reports whether every class has groups that fit these drives for all of its data.
func AllServed(t *topology.Topology, classes []storage.StorageClass, drives []topology.Drive) bool {
	for _, class := range classes {
		var pgs []topology.PG
		for _, pg := range t.PGs {
			if placement.SameTarget(pg.Class) == placement.SameTarget(class) {
				pgs = append(pgs, pg)
			}
		}
		if _, served := needReencodingInClass(t, class, drives, pgs); !served {
			return false
		}
	}
	return true
}
