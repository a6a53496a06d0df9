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
	return AvoidsOutages(t, p.Class, p.Scheme) && !hasWorkingGroup(t, p, false) &&
		slices.ContainsFunc(t.SortedDrives(), func(d cluster.Drive) bool { return d.State == cluster.DriveDown })
}

// hasWorkingGroup reports whether there is an open group, temporary or not, that is as good as those of a plan and has
// only active drives.
func hasWorkingGroup(t *cluster.Topology, p Plan, temporary bool) bool {
	down := func(id storage.DriveID) bool { return t.Drives[id].State != cluster.DriveActive }
	for _, pg := range t.PGs {
		if !pg.Closed && pg.Temporary == temporary && (pg.Scheme.K == 1) == (p.Scheme.K == 1) && !slices.ContainsFunc(pg.Drives, down) && p.Fits(t, &pg) {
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
	active := slices.DeleteFunc(slices.Clone(drives), func(d cluster.Drive) bool { return d.State != cluster.DriveActive })
	narrower, err := PlanFor(t.Protection, p.Class, active, p.Small)
	if err != nil || !narrower.AsSafeAs(p) || hasWorkingGroup(t, narrower, true) {
		return nil
	}
	pgs := BuildPGs(narrower, active, outageGroupsMax)
	for i := range pgs {
		pgs[i].Temporary = true
	}
	return pgs
}
