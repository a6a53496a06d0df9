package placement

import (
	"container/heap"
	"slices"

	"cairn/storage"
	"cairn/storage/topology"
)

// In a store with few drives, a table with few groups is sufficient, because each drive is in many of them. In a large
// store, the number of groups must grow with the drives. Otherwise, most drives would have no data. Each drive must be
// in several groups, because the data of a group on a drive moves as a whole, and because all drives that share a group
// with a lost drive take part in its repair. All nodes read every change of the table, which limits its size.
const (
	groupsLeast = 64 // minimum number of groups per class and size, if there are that many sets of drives
	placesMain  = 24 // positions per drive in groups for large data of STANDARD, which contain nearly all bytes: the number per drive varies by at most two
	placesOther = 1  // positions per drive in groups of each other kind
)

// GroupsFor returns how many placement groups a plan needs for the given number of drives. large is false if the groups
// of BuildPGs are sufficient.
func GroupsFor(p Plan, drives int) (groups int, large bool) {
	places := placesOther
	if p.Class == storage.Standard && !p.Small {
		places = placesMain
	}
	n := max(1, p.Scheme.Shards())
	groups = (places*drives + n - 1) / n
	return max(groupsLeast, groups), groups > groupsLeast
}

// MorePGs creates groups for a plan in addition to the existing ones, up to want in total. Drives that are in few
// groups get more, and each drive is combined with different drives every time. IDs are 0, epochs 1. MorePGs is for
// pools with many more drives than a group has. drives must be the drives that were passed to PlanFor.
func MorePGs(p Plan, drives []topology.Drive, have []topology.PG, want int) (out []topology.PG) {
	if len(have) >= want {
		return nil
	}
	all := p.pool(drives)
	places := map[storage.DriveID]int{}
	for _, pg := range have {
		for _, id := range pg.Drives {
			places[id]++
		}
	}
	// A new drive gets one position more than its share of the new groups, not all positions. Balancing moves the others
	// to it, with their data.
	least := len(have)*p.Scheme.Shards()/max(1, all.total) - 1
	var zones []*turns
	for _, z := range all.zones {
		if p.InZone && len(onePerDisk(p.layout, z.drives)) < p.Scheme.Shards() {
			continue
		}
		t := &turns{zone: z.name}
		for _, d := range z.drives {
			t.add(turn{drive: d, places: max(places[d.ID], least)})
		}
		zones = append(zones, t)
	}
	for i := len(have); i < want; i++ {
		set := nextSet(p, zones)
		if len(set) < p.Scheme.Shards() {
			break
		}
		order, by := interleave(set, 0), i%len(set)
		out = append(out, p.group(slices.Concat(order[by:], order[:by])))
	}
	return out
}

// nextSet takes the next drives in turn. It takes the same number from each zone and each node, as far as possible.
func nextSet(p Plan, zones []*turns) (set []topology.Drive) {
	n, inZone, inNode := p.Scheme.Shards(), map[topology.Zone]int{}, map[string]int{}
	var taken, skipped []turn
	for len(set) < n {
		var from *turns
		for _, z := range zones {
			switch {
			case z.Len() == 0 || !p.InZone && inZone[z.zone] >= p.PerZoneMax:
			case from == nil, p.InZone && inZone[z.zone] > 0, !p.InZone && inZone[z.zone] < inZone[from.zone],
				inZone[z.zone] == inZone[from.zone] && z.all[0].before(from.all[0]):
				from = z
			}
		}
		if from == nil {
			break
		}
		next := from.next(inNode)
		if usesDisk(p.layout, set, next.drive) {
			skipped = append(skipped, next)
			continue
		}
		taken = append(taken, next)
		set = append(set, next.drive)
		inZone[from.zone]++
		inNode[nodeKey(next.drive)]++
	}
	for i := range taken {
		taken[i].places++
	}
	for _, t := range append(taken, skipped...) {
		zones[slices.IndexFunc(zones, func(z *turns) bool { return z.zone == t.drive.Zone })].add(t)
	}
	return set
}

// turn is a drive that waits for its next position.
type turn struct {
	drive  topology.Drive
	places int    // number of its positions
	lot    uint64 // decides between equal drives; changes with each position
}

func (t turn) before(o turn) bool {
	if t.places != o.places {
		return t.places < o.places
	}
	return t.lot < o.lot
}

// turns is a heap with the drives of a zone.
type turns struct {
	zone topology.Zone
	all  []turn
}

func (t *turns) Len() int           { return len(t.all) }
func (t *turns) Less(i, j int) bool { return t.all[i].before(t.all[j]) }
func (t *turns) Swap(i, j int)      { t.all[i], t.all[j] = t.all[j], t.all[i] }
func (t *turns) Push(x any)         { t.all = append(t.all, x.(turn)) }
func (t *turns) Pop() any {
	last := t.all[len(t.all)-1]
	t.all = t.all[:len(t.all)-1]
	return last
}

func (t *turns) add(x turn) {
	x.lot = uint64(x.places+1) * 0x9e3779b97f4a7c15
	for _, b := range x.drive.ID {
		x.lot = (x.lot ^ uint64(b)) * 0x100000001b3
		x.lot ^= x.lot >> 29
	}
	heap.Push(t, x)
}

// nodesTried is the maximum number of drives that are skipped to find one on a node with fewer drives in the set.
const nodesTried = 64

// next takes the next drive in turn. Among the first drives, it prefers one on the node with the fewest drives in the
// set.
func (t *turns) next(inNode map[string]int) (best turn) {
	var passed []turn
	at := -1
	for len(t.all) > 0 && len(passed) < nodesTried {
		x := heap.Pop(t).(turn)
		passed = append(passed, x)
		if at < 0 || inNode[nodeKey(x.drive)] < inNode[nodeKey(passed[at].drive)] {
			at = len(passed) - 1
		}
		if inNode[nodeKey(passed[at].drive)] == 0 {
			break
		}
	}
	for i, x := range passed {
		if i != at {
			heap.Push(t, x)
		}
	}
	return passed[at]
}
