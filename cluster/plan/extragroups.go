package plan

import (
	"slices"

	"cairn/cluster"
	"cairn/storage"
	"cairn/storage/placement"
)

// layerGainMin is the factor by which groups for layers must increase the usable space. Without it, every move of a
// position could cause new groups.
const layerGainMin = 1.02

// LayerPGs returns the placement groups that the classes lack to use unequal drives fully.
func LayerPGs(t *cluster.Topology, classes []storage.StorageClass, spaces placement.Spaces) (all []cluster.PG) {
	drives := Homes(t)
	sizes, _ := spaces.Sizes(drives)
	for _, class := range classes {
		p, err := placement.PlanFor(t.Protection, class, drives, false)
		if err != nil || !placement.NeedsWeights(t.Protection, class, drives, spaces) {
			continue
		}
		have := lastingGroups(t, p)
		if !slices.ContainsFunc(have, func(pg *cluster.PG) bool { return pg.Scheme == p.Scheme }) {
			continue // groups that are older than those of the plan would count as outgrown
		}
		var more []cluster.PG
		for _, layer := range placement.Capacity(t.Protection, class, drives, sizes) {
			more = append(more, layer.PGs()...)
		}
		before := usable(have, sizes)
		for i := range more {
			have = append(have, &more[i])
		}
		if usable(have, sizes) > layerGainMin*before {
			all = append(all, more...)
		}
	}
	return all
}

// lastingGroups returns the open groups that are as safe as those of a plan and not temporary, in order.
func lastingGroups(t *cluster.Topology, p placement.Plan) (pgs []*cluster.PG) {
	for _, pg := range t.PGs {
		if !pg.Closed && !pg.Temporary && p.Fits(t, &pg) {
			pgs = append(pgs, &pg)
		}
	}
	slices.SortFunc(pgs, func(a, b *cluster.PG) int { return int(int64(a.ID) - int64(b.ID)) })
	return pgs
}

// usable returns how many bytes of objects some groups can store on drives of these sizes.
func usable(pgs []*cluster.PG, sizes map[storage.DriveID]int64) (sum float64) {
	for _, bytes := range placement.Weights(pgs, sizes) {
		sum += float64(bytes)
	}
	return sum
}

// OutagePGs returns the temporary placement groups that the classes need now: see placement.OutagePGs.
func OutagePGs(t *cluster.Topology, classes []storage.StorageClass) (all []cluster.PG) {
	drives := Homes(t)
	if !slices.ContainsFunc(drives, func(d cluster.Drive) bool { return d.State == cluster.DriveDown }) {
		return nil
	}
	for _, class := range classes {
		for _, small := range []bool{false, true} {
			if p, err := placement.PlanFor(t.Protection, class, drives, small); err == nil {
				all = append(all, placement.OutagePGs(t, p, drives)...)
			}
		}
	}
	return all
}
