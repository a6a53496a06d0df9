package placement

import (
	"cmp"
	"container/heap"
	"slices"

	"cairn/storage"
	"cairn/storage/topology"
)

// Load describes the data on the drives.
type Load struct {
	Spaces Spaces
	// Sizes contains the bytes that the shards of each placement group use on a drive: see storage.ShardStore.Sizes.
	Sizes map[storage.DriveID]map[storage.PGID]int64
}

// ObjectBytes returns the size of the stored data without parity and copies.
func (l Load) ObjectBytes(t *topology.Topology) (sum int64) {
	for id, pg := range t.PGs {
		var position int64
		for _, d := range pg.Drives {
			position = max(position, l.Sizes[d][id])
		}
		sum += position * int64(pg.Scheme.K)
	}
	return sum
}

// Move moves position Index of a placement group to another drive.
type Move struct {
	PG       storage.PGID
	Index    int
	From, To storage.DriveID
	Bytes    int64
}

// Uneven reports whether the used shares of any two drives of the same kind differ by more than within. It is fast, but
// does not check whether anything can be moved.
func Uneven(t *topology.Topology, s Spaces, within float64) bool {
	type span struct{ least, most float64 }
	kinds := map[topology.Label]span{}
	for id, space := range s {
		d := t.Drives[id]
		if space.Total == 0 || !settled(t, &d) {
			continue
		}
		used, pool := space.Used(), t.Protection.Pool(d.Label)
		k, ok := kinds[pool]
		if !ok {
			k = span{used, used}
		}
		k.least, k.most = min(k.least, used), max(k.most, used)
		if k.most-k.least > within {
			return true
		}
		kinds[pool] = k
	}
	return false
}

// settled reports whether a drive holds shards, is active, is not being removed and does not wait.
func settled(t *topology.Topology, d *topology.Drive) bool {
	return d.HoldsShards() && d.State == topology.DriveActive && !d.Leaving && !t.Nodes[d.Node].Leaving && !t.Protection.Layout.Waits(d.ID)
}

// Balance plans moves that bring the used shares of all drives of the same kind to within the given difference. It
// returns at most max moves, most useful first. Each move goes to a drive that is emptier than the source even after
// the move, and no position moves twice. So repeated balancing comes to an end and never reverses a move. The chunks of
// a group stay as safe as possible for its class. Groups that have a position that is being filled, or a drive that is
// down, are not changed.
func Balance(t *topology.Topology, l Load, within float64, max int) []Move {
	b := newBalancer(t, l, within)
	var moves []Move
	for len(moves) < max && b.fullest.Len() > 0 {
		top := heap.Pop(&b.fullest).(reading)
		src := top.of
		if top.share != src.share() {
			continue // there is a newer entry
		}
		c := b.choose(src)
		if c.to == nil {
			continue // no position can leave this drive
		}
		moves = append(moves, Move{PG: c.place.group.id, Index: c.place.index, From: src.id, To: c.to.id, Bytes: int64(c.place.group.bytes)})
		b.apply(src, c)
	}
	return moves
}

// vessel is a drive as simulated by the balancer.
type vessel struct {
	id          storage.DriveID
	node        topology.NodeID // its host
	disk        storage.DriveID
	pool        *vessels
	at          int // index in pool.order
	total, used float64
	free        float64     // current free space: data that moved away still counts as used
	places      []*position // positions that may move away
}

func (v *vessel) share() float64 { return v.used / v.total }

// vessels contains the drives of one kind in a zone.
type vessels struct {
	zone        topology.Zone
	label       topology.Label
	order       []*vessel // emptiest first
	total, used float64
}

// position is one position of a group, located on a vessel.
type position struct {
	group *lot
	index int
}

// lot is a placement group whose positions may move.
type lot struct {
	id        storage.PGID
	on        []*vessel
	bytes     float64 // per position
	spare     int     // number of shards that may be lost
	nodeLimit int     // see NodeLimit
	most      int     // maximum number of shards per zone that keeps the group as safe as it should be; 0: its positions must not change zones
}

// reading is the fill level of a vessel when it was added.
type reading struct {
	share float64
	of    *vessel
}

// readings is a heap, with the fullest vessel first.
type readings []reading

func (r readings) Len() int { return len(r) }
func (r readings) Less(i, j int) bool {
	if r[i].share != r[j].share {
		return r[i].share > r[j].share
	}
	return string(r[i].of.id[:]) < string(r[j].of.id[:])
}
func (r readings) Swap(i, j int) { r[i], r[j] = r[j], r[i] }
func (r *readings) Push(x any)   { *r = append(*r, x.(reading)) }
func (r *readings) Pop() any {
	old := *r
	last := old[len(old)-1]
	*r = old[:len(old)-1]
	return last
}

type balancer struct {
	layout  topology.Layout
	within  float64
	drives  map[storage.DriveID]*vessel
	pools   []*vessels
	kinds   map[topology.Label]*vessels // sums over all drives of a label, in all zones
	fullest readings
}

func newBalancer(t *topology.Topology, l Load, within float64) *balancer {
	b := &balancer{
		layout: t.Protection.Layout, within: within, drives: make(map[storage.DriveID]*vessel, len(l.Spaces)),
		kinds: map[topology.Label]*vessels{},
	}
	drives := t.SortedDrives()
	pools := map[vesselsKey]*vessels{}
	for i := range drives {
		d := &drives[i]
		if s := l.Spaces[d.ID]; s.Total > 0 && settled(t, d) {
			b.addDrive(pools, d, t.Protection.Pool(d.Label), s)
		}
	}
	levels := levelsNow(t.Protection, drives)
	for _, id := range sortedPGs(t) {
		pg := t.PGs[id]
		b.addGroup(t, &pg, l.Sizes, levels)
	}
	for id, v := range b.drives {
		for pg, bytes := range l.Sizes[id] {
			if !slices.Contains(t.PGs[pg].Drives, id) && bytes > 0 {
				v.used -= float64(bytes) // it will be removed soon
			}
		}
		v.used = max(0, v.used)
	}
	for _, p := range b.pools {
		kind := b.kinds[p.label]
		for _, v := range p.order {
			p.total, p.used, kind.total, kind.used = p.total+v.total, p.used+v.used, kind.total+v.total, kind.used+v.used
			b.fullest = append(b.fullest, reading{v.share(), v})
		}
		slices.SortFunc(p.order, func(a, b *vessel) int {
			return cmp.Or(cmp.Compare(a.share(), b.share()), slices.Compare(a.id[:], b.id[:]))
		})
		for i, v := range p.order {
			v.at = i
		}
	}
	heap.Init(&b.fullest)
	return b
}

type vesselsKey struct {
	zone  topology.Zone
	label topology.Label
}

func (b *balancer) addDrive(pools map[vesselsKey]*vessels, d *topology.Drive, label topology.Label, s Space) {
	key := vesselsKey{d.Zone, label}
	p := pools[key]
	if p == nil {
		p = &vessels{zone: d.Zone, label: label}
		pools[key], b.pools = p, append(b.pools, p)
		if b.kinds[label] == nil {
			b.kinds[label] = &vessels{label: label}
		}
	}
	v := &vessel{id: d.ID, node: b.layout.Host(d.Node), disk: b.layout.Disk(d.ID), pool: p, total: float64(s.Total), used: float64(s.Total - s.Free - s.Headroom), free: float64(s.Free)}
	p.order, b.drives[d.ID] = append(p.order, v), v
}

func sortedPGs(t *topology.Topology) []storage.PGID {
	ids := make([]storage.PGID, 0, len(t.PGs))
	for id := range t.PGs {
		ids = append(ids, id)
	}
	slices.Sort(ids)
	return ids
}

// levelsNow returns a function that returns the level that the groups of a class must reach with the available drives.
func levelsNow(protection topology.Protection, drives []topology.Drive) func(storage.StorageClass, bool) (level, bool) {
	type found struct {
		level
		ok bool
	}
	known := map[planKey]found{}
	return func(class storage.StorageClass, small bool) (level, bool) {
		f, ok := known[planKey{class, small}]
		if !ok {
			if p, err := PlanFor(protection, class, drives, small); err == nil {
				f = found{p.rule, true}
			}
			known[planKey{class, small}] = f
		}
		return f.level, f.ok
	}
}

// addGroup adds a group, including data that is still being copied to a drive.
func (b *balancer) addGroup(
	t *topology.Topology, pg *topology.PG, sizes map[storage.DriveID]map[storage.PGID]int64,
	levels func(storage.StorageClass, bool) (level, bool),
) {
	n := pg.Scheme.Shards()
	if pg.Scheme.K == 0 || len(pg.Drives) != n {
		return
	}
	most := int64(0)
	for _, id := range pg.Drives {
		most = max(most, sizes[id][pg.ID])
	}
	g := &lot{id: pg.ID, bytes: float64(most), spare: int(pg.Scheme.M), nodeLimit: NodeLimit(t, pg), on: make([]*vessel, n)}
	whole := most > 0 && !pg.Closed
	for i, id := range pg.Drives {
		g.on[i] = b.drives[id]
		if i < len(pg.DirtySince) && pg.DirtySince[i] != 0 {
			whole = false
			if v := g.on[i]; v != nil {
				v.used += float64(most - sizes[id][pg.ID])
				v.free -= float64(most - sizes[id][pg.ID])
			}
		}
		whole = whole && g.on[i] != nil && (i >= len(pg.Previous) || pg.Previous[i].IsZero())
	}
	if !whole {
		return
	}
	// Positions may change zones only if the group is as safe as possible and stays so. The data of other groups is
	// rewritten instead.
	s, why := shapeOf(t, pg)
	if want, ok := levels(pg.Class, pg.Scheme.K == 1); ok && why == "" && !want.inZone && s.meets(want) {
		g.most = s.most
	}
	for i, v := range g.on {
		v.places = append(v.places, &position{g, i})
	}
}

// candidate is a position that may move to a vessel. The zero value means none.
type candidate struct {
	place *position
	to    *vessel
}

// choose returns the best position to move away from a vessel: to one of the emptiest drives, and with a size close to
// what is needed, but not more.
func (b *balancer) choose(src *vessel) (best candidate) {
	var all []candidate
	emptiest := src.share() - b.within
	for _, p := range src.places {
		if to := b.homeFor(src, p, emptiest+nearby); to != nil {
			all = append(all, candidate{p, to})
			emptiest = min(emptiest, to.share())
		}
	}
	bestFits := false
	for _, c := range all {
		if c.to.share() > emptiest+nearby {
			continue
		}
		size := c.place.group.bytes
		if size < src.total/crumb {
			continue // the cost would exceed the benefit
		}
		fits := size <= b.need(src, c.to)
		switch {
		case best.to == nil, fits && !bestFits:
		case fits != bestFits, fits && size <= best.place.group.bytes, !fits && size >= best.place.group.bytes:
			continue
		}
		best, bestFits = c, fits
	}
	return best
}

const (
	nearby = 0.01 // how much fuller the target of a move may be than the emptiest possible target
	crumb  = 4096 // a position stays if it uses less than this fraction of its drive
)

// need returns how many bytes should move from one vessel to another so that both approach the average fill level.
func (b *balancer) need(src, dst *vessel) float64 {
	all := src.pool
	if dst.pool != all {
		all = b.kinds[all.label]
	}
	aim := all.used / all.total
	return min(src.used-aim*src.total, aim*dst.total-dst.used)
}

// homeFor returns the emptiest vessel to which a position can move. It returns nil if none is emptier than the share
// below, or if the target would be fuller than the source after the move.
func (b *balancer) homeFor(src *vessel, p *position, below float64) (best *vessel) {
	below = min(below, src.share()-b.within)
	after := (src.used - p.group.bytes) / src.total
	for _, pool := range b.pools {
		if pool.label != src.pool.label || pool.order[0].share() >= below || pool != src.pool && !p.group.mayChangeZone(pool.zone) {
			continue
		}
		for _, v := range pool.order {
			if v.share() >= below {
				break
			}
			if v.free-p.group.bytes < v.total/50 || (v.used+p.group.bytes)/v.total > after || p.group.usesDisk(p.index, v) || !p.group.mayChangeNode(p.index, v.node) {
				continue
			}
			best, below = v, v.share()
			break
		}
	}
	return best
}

// usesDisk reports whether the group has a position on a vessel, or another one than index on its disk.
func (g *lot) usesDisk(index int, to *vessel) bool {
	return slices.ContainsFunc(g.on, func(v *vessel) bool { return v == to || v != g.on[index] && v.disk == to.disk })
}

// mayChangeZone reports whether the group stays as safe if one of its positions moves to another zone.
func (g *lot) mayChangeZone(to topology.Zone) bool {
	there := 1
	for _, v := range g.on {
		if v.pool.zone == to {
			there++
		}
	}
	return there <= g.most
}

// mayChangeNode reports whether the loss of a node would be no worse if a position moved to another node: it must not
// cost more shards than may be lost, or than it would now.
func (g *lot) mayChangeNode(index int, to topology.NodeID) bool {
	from := g.on[index].node
	if from == to {
		return true
	}
	here, there := 0, 1
	for _, v := range g.on {
		switch v.node {
		case from:
			here++
		case to:
			there++
		}
	}
	return there <= min(max(here, g.spare), g.nodeLimit)
}

// apply simulates a move.
func (b *balancer) apply(src *vessel, c candidate) {
	g := c.place.group
	g.on[c.place.index] = c.to
	src.places = slices.DeleteFunc(src.places, func(p *position) bool { return p == c.place })
	src.used -= g.bytes
	c.to.used, c.to.free = c.to.used+g.bytes, c.to.free-g.bytes
	src.pool.used -= g.bytes
	c.to.pool.used += g.bytes
	for _, v := range []*vessel{src, c.to} {
		v.pool.settle(v)
		heap.Push(&b.fullest, reading{v.share(), v})
	}
}

// settle moves a vessel to its correct place in the order.
func (p *vessels) settle(v *vessel) {
	swap := func(i, j int) {
		p.order[i], p.order[j] = p.order[j], p.order[i]
		p.order[i].at, p.order[j].at = i, j
	}
	for v.at > 0 && p.order[v.at-1].share() > v.share() {
		swap(v.at, v.at-1)
	}
	for v.at < len(p.order)-1 && p.order[v.at+1].share() < v.share() {
		swap(v.at, v.at+1)
	}
}
