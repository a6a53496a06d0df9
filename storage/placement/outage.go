package placement

import (
	"slices"

	"cairn/cluster"
	"cairn/storage"
)

// outageGroupsMax is the maximum number of temporary groups for a class and size.
const outageGroupsMax = 8

// HasLevel reports whether a protection level applies to a class. If not, the rules of the formats before 4 do.
func HasLevel(t *cluster.Topology, class storage.StorageClass) bool {
	return t.Protection.Of(SameTarget(class)).Mode != cluster.LevelUnset
}

// AvoidsOutages reports whether writers leave the groups with a scheme while one of their drives is down or late,
// because the other drives would store the data without any redundancy.
func AvoidsOutages(t *cluster.Topology, class storage.StorageClass, s storage.Scheme) bool {
	return s.M == 1 && HasLevel(t, class)
}

// InOutage reports whether writers avoid all the usual groups of a plan.
func InOutage(t *cluster.Topology, p Plan) bool {
	return (AvoidsOutages(t, p.Class, p.Scheme) || p.Medium != "") && !hasWorkingGroup(t, p, false) &&
		slices.ContainsFunc(t.SortedDrives(), func(d cluster.Drive) bool { return d.State == cluster.DriveDown })
}

// hasWorkingGroup reports whether there is an open group, temporary or not, that is as good as those of a plan and has
// enough active drives: all of them, or, unless it is temporary, one more than a read needs.
func hasWorkingGroup(t *cluster.Topology, p Plan, temporary bool) bool {
	for _, pg := range t.PGs {
		down := 0
		for _, id := range pg.Drives {
			if t.Drives[id].State != cluster.DriveActive {
				down++
			}
		}
		working := down == 0 || !temporary && p.Scheme.M > 1 && down < int(pg.Scheme.M)
		if !pg.Closed && pg.Temporary == temporary && (pg.Scheme.K == 1) == (p.Scheme.K == 1) && working && p.Fits(t, &pg) {
			return true
		}
	}
	return false
}

// OutagePGs returns the temporary groups that a plan needs now: narrower groups that are as safe, on those of the
// drives that are active. With 2+1 on three drives, they are 1+1 on the other two. IDs are 0, epochs 1.
func OutagePGs(t *cluster.Topology, p Plan, drives []cluster.Drive) []cluster.PG {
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

// outagePlan returns the active ones of some drives, and their plan. ok is false if it is not as safe as p.
func outagePlan(t *cluster.Topology, p Plan, drives []cluster.Drive) (narrower Plan, active []cluster.Drive, ok bool) {
	active = slices.DeleteFunc(slices.Clone(drives), func(d cluster.Drive) bool { return !settled(t, &d) })
	narrower, err := PlanFor(t.Protection, p.Class, active, p.Small)
	return narrower, active, err == nil && narrower.AsSafeAs(p)
}

// NeedsRedundancy reports whether writers must not use a group whose active drives give no redundancy, because other
// active drives could. That applies to 1+1 groups, except in stores with two drives or two machines, and to all groups
// of a class that has a medium.
func NeedsRedundancy(t *cluster.Topology, class storage.StorageClass, s storage.Scheme) bool {
	drives := t.SortedDrives()
	p, err := PlanFor(t.Protection, class, drives, s.K == 1)
	if err != nil || p.Medium == "" && (s != storage.Scheme{K: 1, M: 1} || !AvoidsOutages(t, class, p.Scheme)) {
		return false
	}
	_, _, ok := outagePlan(t, p, drives)
	return ok
}
