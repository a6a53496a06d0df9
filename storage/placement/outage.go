package placement

import (
	"slices"

	"cairn/storage"
	"cairn/storage/topology"
)

// outageGroupsMax is the maximum number of temporary groups for a class and size.
const outageGroupsMax = 8

// HasLevel reports whether a protection level applies to a class. If not, the rules of the formats before 4 do.
func HasLevel(t *topology.Topology, class storage.StorageClass) bool {
	return t.Protection.Of(SameTarget(class)).Mode != topology.LevelUnset
}

// InOutage reports whether drives that are down leave none of the usual groups of a plan with redundancy.
func InOutage(t *topology.Topology, p Plan) bool {
	return (p.Scheme.M > 0 || p.Medium != "") && !hasWorkingGroup(t, p, false) &&
		slices.ContainsFunc(t.SortedDrives(), func(d topology.Drive) bool { return d.State == topology.DriveDown })
}

// hasWorkingGroup reports whether there is an open group, temporary or not, that is as good as those of a plan and has
// enough active drives: all of them, or, unless it is temporary, one more than a read needs.
func hasWorkingGroup(t *topology.Topology, p Plan, temporary bool) bool {
	for _, pg := range t.PGs {
		down := 0
		for _, id := range pg.Drives {
			if t.Drives[id].State != topology.DriveActive {
				down++
			}
		}
		working := down == 0 || !temporary && down < int(pg.Scheme.M)
		if !pg.Closed && pg.Temporary == temporary && (pg.Scheme.K == 1) == (p.Scheme.K == 1) && working && p.Fits(t, &pg) {
			return true
		}
	}
	return false
}

// OutagePGs returns the temporary groups that a plan needs now: the safest that those of the drives allow that are
// active. With 2+1 on three drives, they are 1+1 on the other two. IDs are 0, epochs 1.
func OutagePGs(t *topology.Topology, p Plan, drives []topology.Drive) []topology.PG {
	if !InOutage(t, p) {
		return nil
	}
	narrower, active, ok := outagePlan(t, p, drives)
	if !ok || hasWorkingGroup(t, narrower, true) {
		return nil
	}
	pgs := BuildPGs(narrower, active, outageGroupsMax)
	for i := range pgs {
		pgs[i].Temporary = true
	}
	return pgs
}

// ForOutage returns the plan that temporary groups must fit now. It is p, unless the active ones of the drives allow
// only less, such as two copies on the remaining one of two machines.
func (p Plan) ForOutage(t *topology.Topology, drives []topology.Drive) Plan {
	if narrower, _, ok := outagePlan(t, p, drives); ok && !narrower.AsSafeAs(p) {
		return narrower
	}
	return p
}

// outagePlan returns the active ones of some drives, and their plan. ok is false if no temporary groups can be created
// for it.
func outagePlan(t *topology.Topology, p Plan, drives []topology.Drive) (narrower Plan, active []topology.Drive, ok bool) {
	active = slices.DeleteFunc(slices.Clone(drives), func(d topology.Drive) bool { return !settled(t, &d) })
	narrower, err := PlanFor(t.Protection, p.Class, active, p.Small)
	ok = narrower.Scheme.M > 0 || ((HasLevel(t, p.Class) || p.Medium != "") && narrower.AsSafeAs(p))
	return narrower, active, err == nil && ok
}

// needsRedundancy reports whether writers must not use a group that has exactly k active drives, because the active
// drives of the store allow redundancy.
func needsRedundancy(t *topology.Topology, class storage.StorageClass, s storage.Scheme) bool {
	if s.K > 1 && s.M == 1 && HasLevel(t, class) {
		return true // even drives that are leaving have groups for two copies
	}
	drives := t.SortedDrives()
	p, err := PlanFor(t.Protection, class, drives, s.K == 1)
	if err != nil {
		return false
	}
	narrower, _, ok := outagePlan(t, p, drives)
	return ok && narrower.Scheme.M > 0
}
