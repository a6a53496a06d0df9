package links

import (
	"maps"
	"slices"

	"cairn/storage"
	"cairn/storage/placement"
	"cairn/storage/topology"
)

// Nodes is a set of nodes. It has no false values.
type Nodes map[topology.NodeID]bool

// Facts is the input of Decide.
type Facts struct {
	Topology *topology.Topology
	Leader   topology.NodeID      // of the system group
	Faults   []topology.LinkFault // between different nodes that run
	Silent   Nodes                // about to be recorded as down
	Running  Nodes                // known to run, even if they are down
	Held     Nodes                // excluded, and not free of faults for long enough
	Shaky    [][2]topology.NodeID // links between nodes that run, on which probes have failed within shakyFor
}

// Decision is the next step.
type Decision struct {
	Excluded Nodes // all nodes that are excluded after it
	HandOver bool  // the leader's links seem to be why other nodes are down, so another node must decide
}

// Decide returns a small set of nodes in one zone without which no faulty link is left, if the store can spare them.
// A step either readmits or excludes, because readmitted nodes need a moment until their drives are up.
func Decide(f Facts) (d Decision) {
	present := Excluded(f.Topology)
	var best Nodes
	for _, zone := range f.zones() {
		switch cover := f.cover(zone); {
		case cover == nil:
		case !f.canSpare(cover, present):
			d.HandOver = d.HandOver || cover[f.Leader] && f.canSpare(cover, f.Running)
		case best == nil || slices.Compare(f.cost(cover), f.cost(best)) <= 0:
			best = cover
		}
	}
	d.HandOver = d.HandOver && best == nil
	d.Excluded = Nodes{}
	maps.Copy(d.Excluded, best)
	for _, id := range slices.Sorted(maps.Keys(f.Held)) {
		if d.Excluded[id] = true; !best[id] && !f.canSpare(d.Excluded, present) {
			delete(d.Excluded, id)
		}
	}
	for id := range present {
		if !d.Excluded[id] {
			maps.DeleteFunc(d.Excluded, func(id topology.NodeID, _ bool) bool { return !present[id] })
			break
		}
	}
	return d
}

// Excluded returns the nodes that are recorded as excluded.
func Excluded(t *topology.Topology) Nodes {
	all := Nodes{}
	for id, n := range t.Nodes {
		if n.Exclusion != nil {
			all[id] = true
		}
	}
	return all
}

// zones returns, in order, the only zones that can have an end of every faulty link.
func (f *Facts) zones() []topology.Zone {
	if len(f.Faults) == 0 {
		return nil
	}
	a, b := f.Topology.Nodes[f.Faults[0].From].Zone, f.Topology.Nodes[f.Faults[0].To].Zone
	return slices.Compact([]topology.Zone{min(a, b), max(a, b)})
}

// cover returns nodes of a zone that include an end of every faulty link, or nil if there are none.
func (f *Facts) cover(zone topology.Zone) Nodes {
	cover := Nodes{}
	for _, l := range f.Faults {
		switch from, to := f.Topology.Nodes[l.From].Zone == zone, f.Topology.Nodes[l.To].Zone == zone; {
		case from && to:
		case from:
			cover[l.From] = true
		case to:
			cover[l.To] = true
		default:
			return nil
		}
	}
	return f.complete(cover) // within the zone, either end will do
}

// Unreachable returns a small set of nodes that must lead no group, because it has an end of every faulty link that no
// recorded exclusion covers. That needs neither spare drives nor a format.
func Unreachable(f Facts) Nodes {
	present := Excluded(f.Topology)
	set := f.complete(maps.Clone(present))
	maps.DeleteFunc(set, func(id topology.NodeID, _ bool) bool { return present[id] })
	return set
}

// complete adds nodes to a set until it has an end of every faulty link, those with the most faults first.
func (f *Facts) complete(cover Nodes) Nodes {
	costs := map[topology.NodeID][]int{} // each reads all groups, and sessions wait meanwhile
	cost := func(id topology.NodeID) []int {
		if costs[id] == nil {
			costs[id] = f.cost(Nodes{id: true})
		}
		return costs[id]
	}
	for {
		faults := map[topology.NodeID]int{}
		for _, l := range f.Faults {
			if !cover[l.From] && !cover[l.To] {
				faults[l.From]++
				faults[l.To]++
			}
		}
		if len(faults) == 0 {
			return cover
		}
		most := slices.Max(slices.Collect(maps.Values(faults)))
		maps.DeleteFunc(faults, func(_ topology.NodeID, n int) bool { return n < most })
		cover[slices.MinFunc(slices.Sorted(maps.Keys(faults)), func(a, b topology.NodeID) int {
			return slices.Compare(cost(a), cost(b))
		})] = true
	}
}

// cost orders the sets that could be excluded, most important figure first.
func (f *Facts) cost(set Nodes) []int {
	var up, added, drives, leaders int
	for id := range set {
		n := f.Topology.Nodes[id]
		if n.State == topology.NodeActive {
			up++
		}
		if n.Exclusion == nil {
			added++
		}
		if id == f.Leader {
			leaders++
		}
	}
	for _, d := range f.Topology.Drives {
		if set[d.Node] && d.State != topology.DriveRemoved && d.HoldsShards() {
			drives++
		}
	}
	figures := []int{f.staleness(set), min(added, 1), len(set), up, drives, leaders}
	if slices.ContainsFunc(f.Faults, func(l topology.LinkFault) bool { return l.State != topology.LinkFlapping }) {
		return figures
	}
	// The links of a zone that is cut off repeatedly do not all count the same number of outages. Those that have too few
	// still show which end is the cause. A link that flaps carries data in between, so staleness matters less.
	unexplained := count(f.Shaky, func(ends [2]topology.NodeID) bool { return !set[ends[0]] && !set[ends[1]] })
	return append([]int{min(added, 1), unexplained}, figures...)
}

// staleness measures the data that only a set of nodes can complete. In each group, it counts the epochs that the k
// most current of the other drives have missed. The other end of a cut link could neither read nor rebuild that data.
func (f *Facts) staleness(set Nodes) (epochs int) {
	var missed []int
	for _, pg := range f.Topology.PGs {
		missed = missed[:0]
		for i, since := range pg.DirtySince {
			id, previous := placement.DriveAt(&pg, i)
			if since == 1 && !previous.IsZero() { // it is being moved, and the previous drive has the data
				id, since = previous, 0
			}
			switch {
			case set[f.Topology.Drives[id].Node]:
			case since == 0:
				missed = append(missed, 0)
			default:
				missed = append(missed, max(1, int(pg.Epoch)+1-int(since)))
			}
		}
		if k := int(pg.Scheme.K); len(missed) >= k {
			slices.Sort(missed)
			epochs += missed[k-1]
		}
	}
	return epochs
}

// canSpare reports whether the store works without a set of nodes. The nodes of returning count as up if they run.
func (f *Facts) canSpare(set, returning Nodes) bool {
	t := f.Topology
	returns := func(id topology.NodeID) bool { return returning[id] && f.Running[id] }
	zones, others := map[topology.Zone]bool{}, 0
	for id, n := range t.Nodes {
		if set[id] {
			zones[n.Zone] = true
		} else if (n.State == topology.NodeActive && !f.Silent[id]) || returns(id) {
			others++
		}
	}
	if len(zones) > 1 || others < 2 {
		return false
	}
	remains := func(id storage.DriveID) bool {
		d := t.Drives[id]
		if t.Nodes[d.Node].State != topology.NodeActive || f.Silent[d.Node] {
			return !set[d.Node] && returns(d.Node)
		}
		return !set[d.Node] && d.State == topology.DriveActive
	}
	for _, g := range t.Groups {
		if !HasMajority(g, remains) {
			return false
		}
	}
	return f.keepsRedundancy(set, zones, remains)
}

// keepsRedundancy reports false if writes without redundancy would be acknowledged after the exclusion of a set of
// nodes, because of a further failure. Stored data needs no rule: reads also ask the drives that are recorded as down.
func (f *Facts) keepsRedundancy(set Nodes, zones map[topology.Zone]bool, remains func(storage.DriveID) bool) bool {
	t, after := f.Topology, *f.Topology
	after.Drives = maps.Clone(t.Drives)
	for id, d := range after.Drives {
		if remains(id) {
			d.State = topology.DriveActive
		} else if d.State == topology.DriveActive {
			d.State = topology.DriveDown
		}
		after.Drives[id] = d
	}
	// Failures in the same zone are part of one outage, unless there is no other zone.
	severalZones := len(t.Zones()) > 1
	failedElsewhere := func(id storage.DriveID) bool {
		n := t.Nodes[t.Drives[id].Node]
		sameOutage := set[n.ID] || zones[n.Zone] && (severalZones || n.Exclusion != nil)
		return after.Drives[id].State == topology.DriveDown && !sameOutage
	}
	type layout struct {
		storage.StorageClass
		storage.Scheme
	}
	asked := map[layout]bool{} // placement.Durable is costly
	for _, pg := range t.PGs {
		if pg.Closed || asked[layout{pg.Class, pg.Scheme}] || count(pg.Drives, remains) != int(pg.Scheme.K) ||
			!slices.ContainsFunc(pg.Drives, failedElsewhere) {
			continue
		}
		var missing uint64
		for i, id := range pg.Drives {
			if !remains(id) {
				missing |= 1 << i
			}
		}
		if asked[layout{pg.Class, pg.Scheme}] = true; placement.Durable(&after, &pg, missing) {
			return false
		}
	}
	return true
}

// HasMajority reports whether most voters of a group are on the selected drives.
func HasMajority(g topology.Group, selected func(storage.DriveID) bool) bool {
	voters := count(g.Replicas, func(r topology.Replica) bool { return r.Voter })
	return 2*count(g.Replicas, func(r topology.Replica) bool { return r.Voter && !r.Lost && selected(r.Drive) }) > voters
}
