package chunkio

import (
	"context"
	"maps"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"cairn/proto/metapb"
	"cairn/storage"
	"cairn/storage/base/errs"
	"cairn/storage/base/retry"
	"cairn/storage/placement"
	"cairn/storage/topology"
)

// view is a topology prepared for the data path. It is immutable, except for values that are computed once on demand.
type view struct {
	plane     *Plane
	topology  *topology.Topology
	groups    map[storage.PGID]*group
	hardDisks int64
	choices   [len(classes)][2]choice
	weighed   atomic.Pointer[placement.Spaces] // the spaces from which the groups' loads were computed
}

// classes contains the storage classes in the order of view.choices.
var classes = [...]storage.StorageClass{storage.Standard, storage.StandardIA, storage.OnezoneIA, storage.IntelligentTiering,
	storage.GlacierIR, storage.Glacier, storage.DeepArchive, storage.ReducedRedundancy}

// choice contains the groups that may store the chunks of a class.
type choice struct {
	once  sync.Once
	plan  placement.Plan
	ranks [][]*group // the best groups, followed by others that are as safe, for when the best ones have no space

	// The ranks with the temporary groups after the first, if an outage has left one of the best groups without a quorum,
	// or a single late drive would.
	detours [][]*group
	weights atomic.Pointer[groupWeights]
	shared  atomic.Pointer[sharedGroup]

	judged  atomic.Pointer[placement.Spaces] // the spaces from which crowded was computed
	crowded atomic.Bool                      // no group has space
}

// group is a placement group with the information that writes and reads need.
type group struct {
	pg       topology.PG
	quorum   placement.Quorum
	all      shardSet      // its shards
	active   shardSet      // shards on drives that are recorded as active
	rotating shardSet      // shards on hard disks
	drives   []*drive      // Drives[i]
	load     atomic.Uint32 // average fill level of its drives
}

// drive contains what the plane has learned about a drive by using it.
type drive struct {
	id        storage.DriveID
	lag       atomic.Int64    // bytes of buffers that it holds after the end of their writes
	slowReads atomic.Int64    // overdue reads without a result
	reading   atomic.Int32    // reads in progress, except runs
	shunned   atomic.Int64    // other drives are preferred until this time (Unix ns), because it failed
	progress  [2]atomic.Int64 // when it last completed a write, and any request, in ns since Plane.began
	strikes   atomic.Int32    // number of times it was avoided since its last successful response
	room      [2]atomic.Int64 // bytes that clients, and background work, may store there, plus one; 0 if unknown
	spare     atomic.Int64    // see placement.Space.Spare
	refused   [2]atomic.Int64 // it counts as full for clients, and background work, until this time (Unix ns), because it rejected data
	slow      atomic.Bool     // its node reports that it is much slower than its peers: read others first and do not wait for it in writes
	spared    atomic.Bool     // it is slow and not much emptier than others: writes do not choose it

	waking atomic.Pointer[wakeCall] // in progress
	woken  atomic.Int64             // when the latest one ended, like progress
}

// fullFor is how long a drive that rejected data as full is avoided. After that, there is newer information about its
// space.
const fullFor = 5 * time.Second

// refusedAsFull records a refusal. A drive that refuses clients may still have space for background work.
func (d *drive) refusedAsFull(lane direction) {
	until := time.Now().Add(fullFor).UnixNano()
	if d.refused[byClient].Store(until); lane >= background {
		d.refused[byWork].Store(until)
	}
}

// lacks reports whether a drive is known to have no space for the given number of bytes.
func (d *drive) lacks(bytes int64, by int) bool {
	room := d.room[by].Load()
	return room != 0 && room <= bytes
}

// full is like lacks, but also returns true if the drive recently rejected data as full. It does not read the clock for
// drives that never did.
func (d *drive) full(bytes int64, by int) bool {
	return d.lacks(bytes, by) || d.refusedLately(by)
}

func (d *drive) refusedLately(by int) bool {
	until := d.refused[by].Load()
	return until != 0 && time.Now().UnixNano() < until
}

// need describes a chunk for which a group is needed.
type need struct {
	class  storage.StorageClass
	small  bool // will be copied, not erasure-coded
	length int64
	by     int // for a client or for background work: see drive.room
	avoid  []storage.DriveID

	original *original // nil unless the write is a rewrite
}

// Values of need.by.
const (
	byClient = iota
	byWork
)

// on returns the number of bytes of the chunk that each drive of the group stores, plus a small amount for the drive's
// overhead.
func (n *need) on(g *group) int64 {
	bytes := n.length / int64(g.pg.Scheme.K)
	return bytes + bytes/64 + 512
}

// exceeds reports whether a drive of a group lacks the space for its part of the chunk.
func (n *need) exceeds(g *group, d *drive) bool {
	if n.original != nil {
		return n.original.excludes(g, d, n.on(g))
	}
	return d.full(n.on(g), n.by)
}

// shun prevents a drive that failed or hangs from being used first for a while. So a node that swallows all packets
// causes a hedged read only occasionally, not every second.
func (d *drive) shun() {
	now := time.Now()
	until := d.shunned.Load()
	if now.UnixNano() < until {
		return
	}
	span := retry.Delay(shunFor, shunMax, int(d.strikes.Load())+1)
	if d.shunned.CompareAndSwap(until, now.Add(span).UnixNano()) {
		d.strikes.Add(1)
	}
}

// answered records that the drive has responded successfully.
func (d *drive) answered() {
	if d.strikes.Load() != 0 {
		d.strikes.Store(0)
	}
}

// failedLately reports whether the drive is being avoided. It does not read the clock for drives that never failed.
func (d *drive) failedLately() bool {
	until := d.shunned.Load()
	return until != 0 && time.Now().UnixNano() < until
}

// view returns the prepared current topology.
func (p *Plane) view() *view {
	t := p.cfg.Topology()
	if v := p.latest.Load(); v != nil && v.topology == t {
		return v
	}
	p.preparing.Lock() // otherwise, every request that meets a new topology would prepare it
	defer p.preparing.Unlock()
	t = p.cfg.Topology()
	if v := p.latest.Load(); v != nil && v.topology == t {
		return v
	}
	quorumOf := placement.QuorumsOf(t)
	v := &view{plane: p, topology: t, groups: make(map[storage.PGID]*group, len(t.PGs))}
	for id, pg := range t.PGs {
		n := pg.Scheme.Shards()
		if pg.Scheme.K == 0 || n > placement.ShardsMax || len(pg.Drives) != n {
			continue // the audit reports it
		}
		g := &group{pg: pg, all: 1<<n - 1, drives: make([]*drive, n)}
		g.pg.ID = id
		g.quorum = quorumOf(&g.pg)
		for i, id := range pg.Drives {
			g.drives[i] = p.drive(id)
			if t.Drives[id].State == topology.DriveActive {
				g.active.add(i)
			}
			if t.Drives[id].Label.Rotating() {
				g.rotating.add(i)
			}
		}
		v.groups[id] = g
	}
	for _, d := range t.Drives {
		if d.State == topology.DriveActive && d.Label.Rotating() {
			v.hardDisks++
		}
	}
	p.latest.Store(v)
	return v
}

// viewWith returns the current topology. If possible, it contains the placement groups of these chunks: other nodes may
// know a group that was just created before this node does.
func (p *Plane) viewWith(ctx context.Context, refs ...*metapb.ChunkRef) *view {
	v := p.view()
	if p.cfg.Renew == nil || !slices.ContainsFunc(refs, func(ref *metapb.ChunkRef) bool { return v.topology.Younger(storage.PGID(ref.Pg)) }) {
		return v
	}
	if err := p.cfg.Renew(ctx); err != nil && ctx.Err() == nil {
		p.cfg.Logger.Warn("unknown placement group, failed to refresh the topology", "err", err)
	}
	return p.view()
}

// removed reports whether the placement group of a chunk was permanently removed.
func (v *view) removed(ref *metapb.ChunkRef) bool { return v.topology.Gone(storage.PGID(ref.Pg)) }

func (p *Plane) drive(id storage.DriveID) *drive {
	if d, ok := p.drives.Load(id); ok {
		return d.(*drive)
	}
	d, _ := p.drives.LoadOrStore(id, &drive{id: id})
	return d.(*drive)
}

// weigh updates the known space of the drives if there is new information.
func (p *Plane) weigh(v *view) {
	if s := p.cfg.Spaces(); s == nil || v.weighed.Load() == s || !p.weighing.TryLock() {
		return // the current holder of the lock does it
	}
	defer p.weighing.Unlock()
	spaces := p.cfg.Spaces()
	left, used := int64(0), meanUsed(*spaces)
	for id, s := range *spaces {
		if s.Total > 0 {
			d := p.drive(id)
			d.slow.Store(s.Slow)
			d.spared.Store(s.Slow && s.Used() > used-sparedUntil)
			d.room[byClient].Store(1 + s.ForClients())
			d.spare.Store(s.Spare())
			d.room[byWork].Store(1 + s.Free)
			if v.topology.Drives[id].HoldsShards() {
				left += s.ForClients()
			}
		}
	}
	p.left.Store(left)
	for _, g := range v.groups {
		sum := 0.0
		for _, d := range g.drives {
			sum += (*spaces)[d.id].Used()
		}
		g.load.Store(uint32(1e6 * sum / float64(len(g.drives))))
	}
	v.weighed.Store(spaces)
}

// tooLarge reports whether a client's upload that begins in a group exceeds the free space of all drives that its class
// may use.
func (v *view) tooLarge(class storage.StorageClass, g *group, size int64) bool {
	spaces := v.weighed.Load()
	if spaces == nil {
		return false
	}
	left := v.plane.left.Load()
	if c := v.choiceFor(class, false); c.plan.Medium != "" && !g.pg.Temporary && c.plan.Fits(v.topology, &g.pg) {
		left = 0
		for _, d := range c.plan.OnMedium(v.topology.SortedDrives()) {
			left += (*spaces)[d.ID].ForClients()
		}
	}
	return size/int64(g.pg.Scheme.K)*int64(g.pg.Scheme.Shards()) > left
}

// sparedUntil is how much emptier than the average a slow drive may become. Beyond that, writes use it like any other
// drive, so that the others do not fill up instead.
const sparedUntil = 0.05

func meanUsed(spaces placement.Spaces) float64 {
	sum, n := 0.0, 0.0
	for _, s := range spaces {
		if s.Total > 0 {
			sum, n = sum+s.Used(), n+1
		}
	}
	return sum / max(n, 1)
}

// choiceFor returns the groups for chunks of a class, or nil if the class does not exist.
func (v *view) choiceFor(class storage.StorageClass, small bool) *choice {
	i, j := slices.Index(classes[:], class), 0
	if i < 0 {
		return nil
	}
	if small {
		j = 1
	}
	c := &v.choices[i][j]
	c.once.Do(func() { v.rankGroups(c, class, small) })
	return c
}

// rankGroups fills in a choice. The groups with the scheme of the current plan for the class come first, followed by
// others that are as safe. If the drives of a store changed, there may be no such group yet. Then it takes any groups
// of the class or, if there are none, those of STANDARD, provided that both have the same protection level.
func (v *view) rankGroups(c *choice, class storage.StorageClass, small bool) {
	homes := placement.ShardDrives(v.topology) // as the controller plans, or its new groups would not fit while a drive leaves
	if len(homes) == 0 {
		homes = v.topology.SortedDrives()
	}
	plan, err := placement.PlanFor(v.topology.Protection, class, homes, small)
	if err != nil {
		return
	}
	c.plan = plan
	var planned, similar, others, temporary, poor []*group
	for _, id := range slices.Sorted(maps.Keys(v.groups)) {
		g := v.groups[id]
		if g.pg.Closed || placement.SameTarget(g.pg.Class) != placement.SameTarget(class) {
			continue
		}
		switch {
		case g.pg.Temporary:
			temporary = append(temporary, g)
		case !plan.Fits(v.topology, &g.pg):
			poor = append(poor, g)
		case g.pg.Scheme == plan.Scheme && !plan.Overflows(v.topology, &g.pg):
			planned = append(planned, g)
		case (g.pg.Scheme.K == 1) == (plan.Scheme.K == 1):
			similar = append(similar, g)
		default: // copies although erasure coding would be better, or vice versa
			others = append(others, g)
		}
	}
	switch c.ranks = withGroups(planned, similar, others); {
	case len(c.ranks) > 0:
	case len(poor) > 0:
		c.ranks = withGroups(poor)
	case class != storage.Standard && placement.MayUseStandard(v.topology.Protection, class):
		standard := v.choiceFor(storage.Standard, small)
		c.plan, c.ranks, c.detours = standard.plan, standard.ranks, standard.detours
		return
	default:
		return
	}
	lacksQuorum := func(g *group) bool { return !g.isQuorum(g.active) }
	if plan.Scheme.M == 1 && placement.HasLevel(v.topology, class) || slices.ContainsFunc(c.ranks[0], lacksQuorum) {
		during := plan.ForOutage(v.topology, homes)
		temporary = slices.DeleteFunc(temporary, func(g *group) bool { return !during.Fits(v.topology, &g.pg) })
		if c.detours = withGroups(planned, temporary, similar, others); len(planned)+len(similar)+len(others) == 0 {
			c.detours = withGroups(temporary, poor)
		}
	}
}

// withGroups returns the ranks that are not empty.
func withGroups(ranks ...[]*group) [][]*group {
	return slices.DeleteFunc(ranks, func(groups []*group) bool { return len(groups) == 0 })
}

// CheckCapacity returns DriveFull while the drives have no space for client data of a class. Callers that store data
// elsewhere use it, so that small objects are rejected when large ones are. It is fast.
func (p *Plane) CheckCapacity(class storage.StorageClass) error {
	v := p.view()
	p.weigh(v)
	c := v.choiceFor(class, false)
	if c == nil || len(c.ranks) == 0 {
		return nil // a write reports the problem
	}
	if s := v.weighed.Load(); c.judged.Load() != s || c.crowded.Load() { // a drive's refusal expires without new spaces
		c.crowded.Store(c.allCrowded(func(_ *group, d *drive) bool { return d.full(leastRoom, byClient) }))
		c.judged.Store(s)
	}
	if c.crowded.Load() {
		return noRoom(class)
	}
	return nil
}

// Full reports whether clients cannot upload large objects of a class for lack of space. Small ones may still fit.
func (p *Plane) Full(class storage.StorageClass) bool {
	v := p.view()
	p.weigh(v)
	c, spaces := v.choiceFor(class, false), v.weighed.Load()
	return c != nil && len(c.ranks) > 0 && c.allCrowded(func(_ *group, d *drive) bool {
		return d.full(leastRoom, byClient) || spaces != nil && (*spaces)[d.id].Refuses()
	})
}

func (c *choice) allCrowded(full func(*group, *drive) bool) bool {
	return !slices.ContainsFunc(c.ranks, func(groups []*group) bool { return !crowded(groups, full) })
}

// leastRoom is the free space required for data that needs no placement group. It is about the size of the smallest
// chunk, so that objects of a few bytes are not accepted while objects of a few thousand bytes are rejected.
const leastRoom = 64 << 10

func noRoom(class storage.StorageClass) error {
	return errs.New(errs.DriveFull, "chunkio.write", string(class), "the drives are full: delete objects or add drives")
}

// crowded reports whether each of the groups has a full drive.
func crowded(groups []*group, full func(*group, *drive) bool) bool {
	return !slices.ContainsFunc(groups, func(g *group) bool { return !g.hasFullDrive(full) })
}

// hasFullDrive reports whether an active drive of the group is full. Such a group gets no new chunks, even if the other
// drives are a quorum: a drive that is down or late gets its shards later, but a full one may never get them.
func (g *group) hasFullDrive(full func(*group, *drive) bool) bool {
	for i, d := range g.drives {
		if g.active.has(i) && full(g, d) {
			return true
		}
	}
	return false
}

// choose selects the group for a new chunk. It selects one by weight, or else the emptier one of two random groups, if
// all its drives are good. Otherwise, it selects another group with only good drives or, if there is none, the group
// with the fewest problematic drives that can reach its quorum. It also returns the shards to write. Errors:
// Unavailable if there is no suitable group; DriveFull if the reason is a lack of space.
func (p *Plane) choose(v *view, n *need) (best *group, try shardSet, err error) {
	p.weigh(v)
	c := v.choiceFor(n.class, n.small)
	if c == nil || len(c.ranks) == 0 {
		return nil, 0, errs.Newf(errs.Unavailable, "chunkio.write", string(n.class), "no placement group for this storage class")
	}
	if n.original != nil {
		return p.chooseForRewrite(v, c, n)
	}
	if p.sharesGroup(v, c, n) {
		return p.pickShared(v, c, n)
	}
	return p.pickAtRandom(v, c, n)
}

// pickAtRandom is choose for a chunk whose place does not depend on other chunks.
func (p *Plane) pickAtRandom(v *view, c *choice, n *need) (best *group, try shardSet, err error) {
	if best = p.pickByWeight(v, c, n); best != nil {
		return best, best.all, nil
	}
	return p.pickByRank(c, n)
}

// pickByRank is choose without weights.
func (p *Plane) pickByRank(c *choice, n *need) (best *group, try shardSet, err error) {
	for _, groups := range c.detours {
		if best, try = p.pick(groups, n); best != nil {
			return best, try, nil
		}
	}
	for _, groups := range c.ranks {
		if best, try = p.pick(groups, n); best != nil {
			return best, try, nil
		}
		if !crowded(groups, n.exceeds) && !detoursCrowded(c, n) {
			return nil, 0, errs.New(errs.Unavailable, "chunkio.write", string(n.class), "too few drives are up in every placement group")
		}
	}
	return nil, 0, noRoom(n.class)
}

// detoursCrowded reports whether there are groups that have a quorum despite an outage, and each of them has a full
// drive.
func detoursCrowded(c *choice, n *need) bool {
	working := slices.DeleteFunc(slices.Concat(c.detours...), func(g *group) bool { return !g.isQuorum(g.active) })
	return len(working) > 0 && crowded(working, n.exceeds)
}

// pick is choose, limited to these groups.
func (p *Plane) pick(groups []*group, want *need) (best *group, try shardSet) {
	random, n, bestScore := p.cfg.Rand(), uint64(len(groups)), -1
	start := int(random % n)
	if other := int(random >> 32 % n); groups[other].load.Load() < groups[start].load.Load() {
		start = other
	}
	for i := range groups {
		g := groups[(start+i)%len(groups)]
		if g.hasFullDrive(want.exceeds) {
			continue
		}
		fine, usable := p.condition(g, want)
		if fine == g.all {
			return g, fine
		}
		if !g.isQuorum(usable) {
			continue
		}
		score := fine.count()
		if g.isQuorum(fine) {
			score += 64
		}
		if score > bestScore {
			best, try, bestScore = g, usable, score
		}
	}
	return best, try
}

// condition returns which drives of a group are good, and which are usable at all.
func (p *Plane) condition(g *group, n *need) (fine, usable shardSet) {
	for i, d := range g.drives {
		bit := shardSet(1) << i
		if g.active&bit == 0 || p.cfg.Store(d.id) == nil || slices.Contains(n.avoid, d.id) {
			continue
		}
		lag := d.lag.Load()
		if lag > p.lagMax {
			continue
		}
		usable |= bit
		if lag == 0 && !d.spared.Load() && !d.failedLately() {
			fine |= bit
		}
	}
	return fine, usable
}
