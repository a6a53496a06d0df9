package placement

import (
	"cairn/storage"
	"cairn/storage/topology"
)

// MayUseStandard reports whether a class that has no placement groups yet may use those of STANDARD. STANDARD has the
// highest target, but only among classes with the same protection level.
func MayUseStandard(p topology.Protection, class storage.StorageClass) bool {
	return p.Of(SameTarget(class)) == p.Of(storage.Standard)
}

// RewriteClass returns the class in which to rewrite data that is in a group of one class, and belongs to an object of
// another. They differ after a restore of the metadata, and while a multipart object changes its class. The data stays
// in the group's class, so that a transition is not undone, unless that protects it less than the object's class.
func RewriteClass(t *topology.Topology, group, object storage.StorageClass) storage.StorageClass {
	if SameTarget(group) == SameTarget(object) {
		return group
	}
	drives := t.SortedDrives()
	for _, small := range []bool{false, true} {
		want, err := PlanFor(t.Protection, object, drives, small)
		if err != nil {
			return group
		}
		if have, err := PlanFor(t.Protection, group, drives, small); err != nil || have.survival.And(want.survival) != want.survival {
			return object
		}
	}
	return group
}
