package plan

import (
	"maps"
	"slices"

	"cairn/storage"
	"cairn/storage/placement"
	"cairn/storage/topology"
)

// layerGainMin is the factor by which groups for layers must increase the usable space. Without it, every move of a
// position could cause new groups.
const layerGainMin = 1.02

// layerRounds limits how often groups are added for the space that the previous ones leave unused.
const layerRounds = 3

// LayerPGs returns the placement groups that the classes lack to use unequal drives fully.
func LayerPGs(t *topology.Topology, classes []storage.StorageClass, spaces placement.Spaces) (all []topology.PG) {
	homes := placement.ShardDrives(t)
	for _, class := range classes {
		p, err := placement.PlanFor(t.Protection, class, homes, false)
		if err != nil {
			continue
		}
		drives := p.Preferred(homes)
		if !placement.NeedsWeights(t.Protection, class, drives, spaces) {
			continue
		}
		sizes, _ := spaces.Sizes(drives)
		have := permanentGroups(t, p)
		if !slices.ContainsFunc(have, func(pg *topology.PG) bool { return pg.Scheme == p.Scheme }) {
			continue // groups that are older than those of the plan would count as outgrown
		}
		all = append(all, layerPGs(t.Protection, class, drives, sizes, have)...)
	}
	return all
}

// layerPGs adds groups for the layers of the drives, and then for the space that the groups would leave unused.
func layerPGs(
	protection topology.Protection, class storage.StorageClass, drives []topology.Drive, sizes map[storage.DriveID]int64,
	have []*topology.PG,
) (best []topology.PG) {
	var more []topology.PG
	most, left := layerGainMin*usableBytes(have, sizes), sizes
	for range layerRounds {
		for _, layer := range placement.Capacity(protection, class, drives, left) {
			for _, pg := range layer.PGs() {
				more, have = append(more, pg), append(have, &pg)
			}
		}
		weights := placement.Weights(have, sizes)
		left = maps.Clone(sizes)
		sum := 0.0
		for i, pg := range have {
			sum += float64(weights[i])
			for _, id := range pg.Drives {
				left[id] -= weights[i] / int64(pg.Scheme.K)
			}
		}
		if sum > most {
			best, most = more, layerGainMin*sum
		}
		maps.DeleteFunc(left, func(id storage.DriveID, bytes int64) bool { return bytes < sizes[id]/100 })
	}
	return best
}

// permanentGroups returns the open groups that are as safe as those of a plan and not temporary, in order.
func permanentGroups(t *topology.Topology, p placement.Plan) (pgs []*topology.PG) {
	for _, pg := range t.PGs {
		if !pg.Closed && !pg.Temporary && p.Fits(t, &pg) {
			pgs = append(pgs, &pg)
		}
	}
	slices.SortFunc(pgs, func(a, b *topology.PG) int { return int(int64(a.ID) - int64(b.ID)) })
	return pgs
}

// usableBytes returns how many bytes of objects some groups can store on drives of these sizes.
func usableBytes(pgs []*topology.PG, sizes map[storage.DriveID]int64) (sum float64) {
	for _, bytes := range placement.Weights(pgs, sizes) {
		sum += float64(bytes)
	}
	return sum
}

// OutagePGs returns the temporary placement groups that the classes need now: see placement.OutagePGs.
func OutagePGs(t *topology.Topology, classes []storage.StorageClass) (all []topology.PG) {
	drives := placement.ShardDrives(t)
	if !slices.ContainsFunc(drives, func(d topology.Drive) bool { return d.State == topology.DriveDown }) {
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
