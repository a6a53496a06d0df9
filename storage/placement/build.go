package placement

import (
	"slices"
	"strings"

	"cairn/storage"
	"cairn/storage/topology"
)

const searchMax = 20_000 // maximum number of steps in the search for all sets of drives; beyond that, only some are chosen

// BuildPGs creates at most max placement groups for a plan. It uses every reasonable set of drives or, if there are too
// many, a balanced selection. Each set is used in several rotations, so that the data shards, which reads use, are
// distributed over all drives. The first data shards of a group are in different zones. IDs are 0, epochs 1. drives
// must be the drives that were passed to PlanFor.
func BuildPGs(p Plan, drives []topology.Drive, max int) []topology.PG {
	var sets [][]topology.Drive
	for _, part := range p.parts(p.pool(drives)) {
		all, complete := allSets(part, p, max)
		if !complete {
			all = someSets(part, p, max)
		}
		sets = append(sets, all...)
	}
	var out []topology.PG
	for _, order := range rotations(sets, p.Scheme.Shards(), max) {
		out = append(out, p.group(order))
	}
	return out
}

// parts returns the pools from which the drives of a group may be chosen: the entire pool, or each zone separately.
func (p Plan) parts(all pool) []pool {
	if !p.InZone {
		return []pool{all}
	}
	var out []pool
	for _, z := range all.zones {
		if len(onePerDisk(p.layout, z.drives)) >= p.Scheme.Shards() {
			out = append(out, pool{zones: []zonePool{z}, total: len(z.drives), layout: p.layout})
		}
	}
	return out
}

func (p Plan) group(order []topology.Drive) topology.PG {
	pg := topology.PG{
		Scheme: p.Scheme, Class: p.Class, Epoch: 1,
		Drives:     make([]storage.DriveID, len(order)),
		Previous:   make([]storage.DriveID, len(order)),
		DirtySince: make([]storage.Epoch, len(order)),
	}
	for i, d := range order {
		pg.Drives[i] = d.ID
	}
	return pg
}

// allSets returns all sets of n drives that follow the zone rule and are distributed as evenly as possible. complete is
// false if there are more than max, or if the search would take too long.
func allSets(p pool, plan Plan, max int) (sets [][]topology.Drive, complete bool) {
	var all []topology.Drive
	for _, z := range p.zones {
		all = append(all, z.drives...)
	}
	n, steps := plan.Scheme.Shards(), 0
	var set []topology.Drive
	var walk func(from int) bool
	walk = func(from int) bool {
		if steps++; steps > searchMax || len(sets) > max {
			return false
		}
		if len(set) == n {
			if spreadEvenly(p, set, plan.PerZoneMax) {
				sets = append(sets, slices.Clone(set))
			}
			return true
		}
		for i := from; i <= len(all)-(n-len(set)); i++ {
			if len(p.layout.Disks) > 0 && usesDisk(p.layout, set, all[i]) {
				continue
			}
			set = append(set, all[i])
			ok := walk(i + 1)
			set = set[:len(set)-1]
			if !ok {
				return false
			}
		}
		return true
	}
	complete = walk(0) && len(sets) <= max
	return sets, complete
}

// spreadEvenly reports whether no zone has more than q drives of the set and no shard could move to a zone with at
// least two fewer. Within each zone, the same must hold for nodes.
func spreadEvenly(p pool, set []topology.Drive, q int) bool {
	var zones []bin
	for _, z := range p.zones {
		var nodes []bin
		disks := onePerDisk(p.layout, z.drives)
		for _, d := range disks {
			i := slices.IndexFunc(nodes, func(b bin) bool { return b.name == string(d.Node) })
			if i < 0 {
				i = len(nodes)
				nodes = append(nodes, bin{name: string(d.Node)})
			}
			nodes[i].room++
			if usesDisk(p.layout, set, d) {
				nodes[i].used++
			}
		}
		if !even(nodes) {
			return false
		}
		zone := bin{name: string(z.name), room: min(q, len(disks))}
		for _, n := range nodes {
			zone.used += n.used
		}
		if zone.used > q {
			return false
		}
		zones = append(zones, zone)
	}
	return even(zones)
}

type bin struct {
	name       string
	used, room int
}

func even(bins []bin) bool {
	for _, a := range bins {
		for _, b := range bins {
			if a.used > b.used+1 && b.used < b.room {
				return false
			}
		}
	}
	return true
}

// someSets chooses different sets one after the other. Each drive is chosen from the zone and node with the fewest
// drives in the set. Among these, it takes the least used drive, and then the one that shares the fewest sets with the
// other drives. So when a drive is lost, many drives take part in the repair.
func someSets(p pool, plan Plan, max int) (sets [][]topology.Drive) {
	n := plan.Scheme.Shards()
	used := map[storage.DriveID]int{}
	met := map[[2]storage.DriveID]int{}
	seen := map[string]bool{}
	for tries := 0; len(sets) < max && tries < 8*n; {
		set := chooseSet(p, plan.PerZoneMax, n, used, met)
		for i, a := range set {
			used[a.ID]++
			for _, b := range set[:i] {
				met[[2]storage.DriveID{a.ID, b.ID}]++
				met[[2]storage.DriveID{b.ID, a.ID}]++
			}
		}
		key := setKey(set)
		if seen[key] {
			tries++
			continue
		}
		seen[key], tries = true, 0
		sets = append(sets, set)
	}
	return sets
}

func chooseSet(p pool, q, n int, used map[storage.DriveID]int, met map[[2]storage.DriveID]int) (set []topology.Drive) {
	inZone, inNode := map[topology.Zone]int{}, map[string]int{}
	for len(set) < n {
		var best topology.Drive
		var bestCost []int
		for _, z := range p.zones {
			if inZone[z.name] >= q {
				continue
			}
			for _, d := range z.drives {
				if usesDisk(p.layout, set, d) {
					continue
				}
				together := 0
				for _, s := range set {
					together += met[[2]storage.DriveID{d.ID, s.ID}]
				}
				cost := []int{inZone[z.name], inNode[nodeKey(d)], used[d.ID], together}
				if bestCost == nil || slices.Compare(cost, bestCost) < 0 {
					best, bestCost = d, cost
				}
			}
		}
		set = append(set, best)
		inZone[best.Zone]++
		inNode[nodeKey(best)]++
	}
	return set
}

func nodeKey(d topology.Drive) string { return string(d.Zone) + "\x00" + string(d.Node) }

func setKey(set []topology.Drive) string {
	ids := make([]string, len(set))
	for i, d := range set {
		ids[i] = string(d.ID[:])
	}
	slices.Sort(ids)
	return strings.Join(ids, "")
}

const (
	loneGroups = 24 // sufficient number of groups for a single set of drives
	shiftsMax  = 64 // maximum number of orders that are tried for them
)

// rotations arranges the drives of sets into at most max groups of n. If max allows it, every set is used in all n
// rotations, and a single set also in further orders with other neighbors. The reason is that the data of a group on a
// drive moves as a whole, so it would be impossible to balance a few groups. Otherwise, the sets alternate with
// different rotations.
func rotations(sets [][]topology.Drive, n, max int) (out [][]topology.Drive) {
	seen := map[string]bool{}
	add := func(order []topology.Drive) {
		key := ""
		for _, d := range order {
			key += string(d.ID[:])
		}
		if len(out) < max && !seen[key] {
			seen[key] = true
			out = append(out, order)
		}
	}
	shifts := 1
	if len(sets) == 1 && n > 2 {
		shifts = shiftsMax
	}
	for r := range shifts * n {
		if r%n == 0 && r > 0 && (len(out) >= loneGroups || len(out)+n > max) {
			break // each order must be used in all its rotations
		}
		for i, set := range sets {
			order := interleave(set, r/n)
			by := (r + i) % n
			add(slices.Concat(order[by:], order[:by]))
		}
	}
	return out
}

// interleave orders a set so that neighbors are in different zones. With a shift of 1, it rotates the drives of every
// second zone, so that the neighbors change. Higher shifts produce all other orders.
func interleave(set []topology.Drive, shift int) (order []topology.Drive) {
	zones := newPool(set, func(topology.Drive) bool { return true }).zones
	if nth := shift - 1; nth > 0 {
		shift = 0
		for z := range zones {
			zones[z].drives, nth = permuted(zones[z].drives, nth)
		}
		zones, _ = permuted(zones, nth)
	}
	for i := 0; len(order) < len(set); i++ {
		for z, zone := range zones {
			if i < len(zone.drives) {
				order = append(order, zone.drives[(i+shift*(z%2))%len(zone.drives)])
			}
		}
	}
	return order
}

// permuted returns the elements in the nth of all their permutations, and the rest of n for further permutations.
func permuted[T any](all []T, nth int) (out []T, left int) {
	rest := slices.Clone(all)
	for len(rest) > 0 {
		i := nth % len(rest)
		nth /= len(rest)
		out, rest = append(out, rest[i]), slices.Delete(rest, i, i+1)
	}
	return out, nth
}
