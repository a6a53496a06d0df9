package overview

import (
	"cmp"
	"context"
	"maps"
	"slices"
	"sync"
	"time"

	"cairn/cluster/plan"
	"cairn/server/status"
	"cairn/storage"
	"cairn/storage/placement"
	"cairn/storage/topology"
)

// MoveTracker is the worker that determines which data is moved, why and for how long, and what is at risk meanwhile.
// It changes nothing. In a cluster, only the node that leads the system group does this, so that there is one result.
// It uses the sizes of placement groups that drives report. It counts their objects or, in large groups, estimates the
// number from the first ones.
type MoveTracker struct {
	cfg     MovesConfig
	samples map[storage.PGID]chunkSample
	by      map[string]*forecast  // by status.Move's Kind and Who
	short   map[storage.PGID]bool // groups that lacksShardsToRead has found in the latest scan
	balance struct {              // the last result of BytesToBalance
		bytes int64
		next  time.Time // when to call it again
	}
	outgrown struct { // the groups that findEmptyGroups examines
		version uint64 // of the topology
		ids     []storage.PGID
	}
	mu struct {
		sync.Mutex
		report *MovesReport
		at     time.Time             // when told was determined
		empty  map[storage.PGID]bool // see SeenEmpty
	}
}

// MovesReport is what the node that leads the system group reports about all moves.
type MovesReport struct {
	Moves []status.Move `json:"moves,omitempty"`
	Risk  status.Risk   `json:"risk"`
	// Unreadable contains the groups in which some chunks have too few shards on the drives that are up.
	Unreadable []storage.PGID `json:"unreadable,omitempty"`
}

// chunkSample estimates the chunk size of a placement group.
type chunkSample struct {
	chunks, bytes int64 // that were counted, on one drive
	whole         int64 // size of the group on that drive at that time
}

const (
	sampleShards     = 2000      // shards that are read to determine a group's chunk size
	sampledGroupsMax = 32        // groups in one step
	chunkCost        = 192 << 10 // bytes that could be moved in the time that a chunk takes regardless of its size
	movesConcurrency = 64        // drives that are asked in parallel
	movesWait        = 4 * time.Second
	balanceShare     = 20 // planning how to balance drives takes one part in this many of the time
)

// MovesConfig is what a MoveTracker reads from the store.
type MovesConfig struct {
	Here           func() bool // whether this node reports the moves
	Topology       func() *topology.Topology
	Reports        func(context.Context, *topology.Topology) map[topology.NodeID]*NodeReport
	Stores         func(storage.DriveID) storage.ShardStore // nil if a drive cannot be reached
	BytesToBalance func(context.Context) int64
}

// NewMoveTracker returns the worker.
func NewMoveTracker(cfg MovesConfig) *MoveTracker {
	return &MoveTracker{cfg: cfg, samples: map[storage.PGID]chunkSample{}, by: map[string]*forecast{}}
}

// Name implements worker.Worker.
func (*MoveTracker) Name() string { return "moves" }

// Step implements worker.Worker.
func (w *MoveTracker) Step(ctx context.Context) (int64, bool, error) {
	w.findEmptyGroups(ctx, w.cfg.Topology())
	if !w.cfg.Here() {
		clear(w.short)
		clear(w.by)
		clear(w.samples)
		w.publish(nil)
		return 0, false, nil
	}
	l := &MovesReport{}
	n := w.scan(ctx, w.cfg.Topology(), l)
	if ctx.Err() == nil {
		w.publish(l)
	}
	return n, false, nil
}

func (w *MoveTracker) publish(l *MovesReport) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.mu.report, w.mu.at = l, time.Now()
}

// Report returns what this node reports, or nil if another node does. The remaining times count from now.
func (w *MoveTracker) Report() *MovesReport {
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.mu.report == nil {
		return nil
	}
	l := *w.mu.report
	l.Moves = slices.Clone(l.Moves)
	for i := range l.Moves {
		m := &l.Moves[i]
		m.Seconds = max(m.Seconds-time.Since(w.mu.at).Seconds(), min(m.Seconds, 1)) // 0 would mean unknown
	}
	return &l
}

// moveTotal sums up one move.
type moveTotal struct {
	status.Move
	cost float64 // of the remaining data, in bytes that could be moved in that time
}

// add adds data with a chunk size to the remaining work.
//
// Balancing is measured in bytes alone. Most of its data is only planned, with the mean chunk size of the groups that
// were counted so far. That mean changes with every further group, and a change of the cost of all remaining data would
// look like a leap or a halt of the work.
func (m *moveTotal) add(bytes int64, g chunkSample) {
	m.Left, m.Objects, m.cost = m.Left+bytes, m.Objects+g.chunksIn(bytes), m.cost+float64(bytes)
	if m.Kind != status.MoveEven {
		m.cost += chunkCost * float64(g.chunksIn(bytes))
	}
}

// scan examines all placement groups whose data is to be moved, repaired or rewritten. It returns their number.
func (w *MoveTracker) scan(ctx context.Context, t *topology.Topology, l *MovesReport) int64 {
	old := plan.NeedReencoding(t)
	done := w.reencodedGroups(ctx, t, old)
	var busy []topology.PG
	drives := map[storage.DriveID]bool{}
	for _, pg := range t.PGs {
		if done[pg.ID] || !slices.Contains(old, pg.ID) && !needsMovement(t, &pg) {
			continue
		}
		busy = append(busy, pg)
		for i, id := range pg.Drives {
			drives[id], drives[pg.Previous[i]] = true, true
		}
	}
	sizes := w.sizes(ctx, t, drives)
	all, certain := map[string]*moveTotal{}, true
	add := func(kind, who string, bytes int64, g chunkSample) {
		m := all[kind+who]
		if m == nil {
			m = &moveTotal{Kind: kind, Who: who}
			all[kind+who] = m
		}
		m.add(bytes, g)
	}
	slices.SortFunc(busy, func(a, b topology.PG) int { return cmp.Compare(a.ID, b.ID) })
	removals, fresh := plan.Removals(t), 0
	for i := range busy {
		pg := &busy[i]
		whole := int64(0)
		for i, id := range pg.Drives {
			whole = max(whole, sizes[id][pg.ID], sizes[pg.Previous[i]][pg.ID])
		}
		if whole == 0 {
			continue
		}
		g, known := w.samples[pg.ID]
		if !known || whole > 2*g.whole || 2*whole < g.whole {
			if fresh++; fresh > sampledGroupsMax || !w.sampleGroup(ctx, pg, sizes, whole) {
				certain = false
			}
			g = w.samples[pg.ID]
		}
		onRemovedDrive := w.addPositions(t, pg, removals, sizes, whole, func(kind, who string, bytes int64) { add(kind, who, bytes, g) })
		if !onRemovedDrive && slices.Contains(old, pg.ID) {
			k := int64(pg.Scheme.K)
			add(status.MoveReencode, "", whole*k, chunkSample{g.chunks, g.bytes * k, 0})
		}
		addRisk(&l.Risk, t, pg, sizes, whole, g)
	}
	l.Unreadable = w.unreadableGroups(t, busy, sizes)
	if bytes, known := w.bytesToBalance(ctx); bytes > 0 {
		add(status.MoveEven, "", bytes, w.meanSample())
		certain = certain && known
	}
	w.estimateDurations(all, certain, l)
	return int64(len(busy))
}

// reencodedGroups returns the outgrown placement groups whose data has all been rewritten. Shards that are left there
// belong to nothing, and scrub removes them: they are neither degraded nor being moved.
func (w *MoveTracker) reencodedGroups(ctx context.Context, t *topology.Topology, old []storage.PGID) map[storage.PGID]bool {
	if len(old) == 0 {
		return nil
	}
	done := map[storage.PGID]bool{}
	for _, l := range w.cfg.Reports(ctx, t) {
		if l.Reencode == nil {
			continue
		}
		for _, g := range l.Reencode.Groups {
			done[g.PG] = g.Chunks == 0 && slices.Contains(old, g.PG)
		}
	}
	return done
}

// needsMovement reports whether a position of a group is on a drive that is not up, lacks data or is being removed.
func needsMovement(t *topology.Topology, pg *topology.PG) bool {
	for i, id := range pg.Drives {
		if pg.DirtySince[i] != 0 || t.Drives[id].State != topology.DriveActive || placement.IsLeaving(t, id) {
			return true
		}
	}
	return false
}

// sizes asks drives for the sizes of their placement groups. Drives that do not report them are left out.
func (w *MoveTracker) sizes(
	ctx context.Context, t *topology.Topology, drives map[storage.DriveID]bool,
) map[storage.DriveID]map[storage.PGID]int64 {
	ctx, cancel := context.WithTimeout(ctx, movesWait)
	defer cancel()
	var (
		mu    sync.Mutex
		wg    sync.WaitGroup
		slots = make(chan struct{}, movesConcurrency)
		out   = make(map[storage.DriveID]map[storage.PGID]int64, len(drives))
	)
	for id := range drives {
		if t.Drives[id].State != topology.DriveActive {
			continue
		}
		store := w.cfg.Stores(id)
		if store == nil {
			continue
		}
		slots <- struct{}{}
		wg.Go(func() {
			defer func() { <-slots }()
			if sizes, err := store.Sizes(ctx); err == nil {
				mu.Lock()
				defer mu.Unlock()
				out[id] = sizes
			}
		})
	}
	wg.Wait() // every call ends with ctx
	return out
}

// sampleGroup determines the chunk size of a group, and reports whether it could.
func (w *MoveTracker) sampleGroup(
	ctx context.Context, pg *topology.PG, sizes map[storage.DriveID]map[storage.PGID]int64, whole int64,
) bool {
	ctx, cancel := context.WithTimeout(ctx, ReportTimeout)
	defer cancel()
	for i, id := range pg.Drives {
		if sizes[id][pg.ID] < whole {
			id = pg.Previous[i]
		}
		store := w.cfg.Stores(id)
		if sizes[id][pg.ID] < whole || store == nil {
			continue
		}
		g, n, last := chunkSample{whole: whole}, 0, storage.ChunkID{}
		err := store.List(ctx, pg.ID, storage.ChunkID{}, func(s storage.ShardInfo) bool {
			if n++; s.ID.Chunk != last {
				if n > sampleShards {
					return false
				}
				last = s.ID.Chunk
				g.chunks++
			}
			g.bytes += int64(s.Bytes)
			return true
		})
		if err != nil || g.chunks == 0 {
			return false
		}
		if n <= sampleShards {
			g.bytes = whole // these were all, and the headers of their frames count, too
		}
		w.samples[pg.ID] = g
		return true
	}
	return false
}

// meanSample returns the average chunk size of the groups that were counted so far, for groups that have not been
// counted yet.
func (w *MoveTracker) meanSample() (all chunkSample) {
	for _, g := range w.samples {
		all.chunks, all.bytes = all.chunks+g.chunks, all.bytes+g.bytes
	}
	return all
}

// chunksIn returns the number of chunks in so many bytes.
func (g chunkSample) chunksIn(bytes int64) int64 {
	if g.bytes == 0 {
		return 0
	}
	return int64(float64(bytes)*float64(g.chunks)/float64(g.bytes) + 0.5)
}

// addPositions adds the data that the positions of a group lack, or have to give to other drives. It reports whether a
// position is on a drive that is being removed.
func (w *MoveTracker) addPositions(
	t *topology.Topology, pg *topology.PG, removals []plan.Removal, sizes map[storage.DriveID]map[storage.PGID]int64, whole int64,
	add func(kind, who string, bytes int64),
) (onRemovedDrive bool) {
	who := func(id storage.DriveID) string {
		i := slices.IndexFunc(removals, func(l plan.Removal) bool { return slices.Contains(l.Drives, id) })
		if i < 0 {
			return ""
		}
		return removals[i].Name
	}
	for i, id := range pg.Drives {
		lacks := max(0, whole-sizes[id][pg.ID])
		switch plan.FillReasonOf(t, pg, i) {
		case plan.FillMissing:
			add(status.MoveRepair, "", lacks)
		case plan.FillLeaving:
			add(status.MoveRemove, who(pg.Previous[i]), lacks)
		case plan.FillBalance:
			add(status.MoveEven, "", lacks)
		}
		if placement.IsLeaving(t, id) && t.Drives[id].State != topology.DriveRemoved { // else it has left, and its place is vacant
			add(status.MoveRemove, who(id), whole)
			onRemovedDrive = true
		}
	}
	return onRemovedDrive
}

// addRisk adds the data that a group lacks. It skips groups whose scheme has no redundancy: their data is not at a
// higher risk than before.
func addRisk(r *status.Risk, t *topology.Topology, pg *topology.PG, sizes map[storage.DriveID]map[storage.PGID]int64,
	whole int64, g chunkSample) {
	m := int(pg.Scheme.M)
	if m == 0 {
		return
	}
	up := func(id storage.DriveID) bool { return t.Drives[id].State == topology.DriveActive }
	lacks := make([]float64, len(pg.Drives)) // the part of the group's data that each position lacks
	for i, id := range pg.Drives {
		switch {
		case up(pg.Previous[i]): // the previous drive still has the data
		case !up(id):
			lacks[i] = 1
		case pg.DirtySince[i] != 0:
			lacks[i] = max(0, 1-float64(sizes[id][pg.ID])/float64(whole))
		}
	}
	slices.SortFunc(lacks, func(a, b float64) int { return cmp.Compare(b, a) })
	bytes := whole * int64(pg.Scheme.K)
	part := func(of int64, i int) int64 { return int64(float64(of)*lacks[i] + 0.5) }
	r.Objects, r.Bytes = r.Objects+part(g.chunksIn(whole), 0), r.Bytes+part(bytes, 0)
	r.BareObjects, r.BareBytes = r.BareObjects+part(g.chunksIn(whole), m-1), r.BareBytes+part(bytes, m-1)
}

// bytesToBalance returns how much data has to be moved until drives are evenly full, in addition to what is being
// moved. known reports whether that is the current state.
func (w *MoveTracker) bytesToBalance(ctx context.Context) (bytes int64, known bool) {
	start := time.Now()
	if start.Before(w.balance.next) {
		return w.balance.bytes, false
	}
	w.balance.bytes = w.cfg.BytesToBalance(ctx)
	w.balance.next = time.Now().Add(balanceShare * time.Since(start))
	return w.balance.bytes, true
}

// estimateDurations estimates how long each move will take. sure: the remaining data is known as of now.
func (w *MoveTracker) estimateDurations(all map[string]*moveTotal, certain bool, l *MovesReport) {
	for key := range w.by {
		if all[key] == nil {
			delete(w.by, key)
		}
	}
	for key, m := range all {
		f := w.by[key]
		if f == nil {
			f = &forecast{}
			w.by[key] = f
		}
		if certain {
			f.record(time.Now(), m.cost)
		}
		if m.cost > 0 {
			share := float64(m.Left) / m.cost // bytes per unit of cost
			m.Rate, m.Done = f.rate()*share, int64(f.done()*share)
		}
		m.Seconds = f.eta().Seconds()
		l.Moves = append(l.Moves, m.Move)
	}
	order := []string{status.MoveRepair, status.MoveRemove, status.MoveReencode, status.MoveEven}
	slices.SortFunc(l.Moves, func(a, b status.Move) int {
		return cmp.Or(cmp.Compare(slices.Index(order, a.Kind), slices.Index(order, b.Kind)), cmp.Compare(a.Who, b.Who))
	})
	for i := range l.Moves {
		if m := &l.Moves[i]; m.Kind != status.MoveRepair && w.cfg.Topology().Paused {
			m.WaitsFor = "moves are paused"
		} else if i > 0 && m.Rate == 0 && l.Moves[0].Kind == status.MoveRepair {
			m.WaitsFor = "degraded data is repaired first"
		}
	}
}

// AddMoves adds the repairs of all nodes, and the moves and the risk that the leader of the system group reports. If it
// cannot determine the risk, it says so in NotKnown.
//
// For a few seconds after the leader has changed, two nodes or none may report. Of two, the later leader counts. If
// none does, the topology can still show that nothing is at risk, so that a healthy store stays healthy.
func AddMoves(t *topology.Topology, reports map[topology.NodeID]*NodeReport, s *status.Status) {
	r := &s.Redundancy
	var leader *NodeReport
	current := s.Unsure == "" // whether t can be trusted
	r.InterruptedBytes = interruptedBytes(reports)
	for _, id := range slices.Sorted(maps.Keys(reports)) {
		l := reports[id]
		r.Repaired += l.Repaired
		r.RepairQueue += l.UploadRepairs
		r.LeftoverBytes += l.Leftover
		current = current && l.Lost == ""
		if l.Moves != nil && (leader == nil || l.systemTerm() > leader.systemTerm()) {
			leader = l
		}
	}
	s.MovesKnown = leader != nil
	switch {
	case leader != nil:
		s.Moves, r.AtRisk = leader.Moves.Moves, &leader.Moves.Risk
		for _, id := range leader.Moves.Unreadable {
			if downPositions(t, t.PGs[id]) > 0 { // the report may be older than the return of a drive
				r.Unreadable++
			}
		}
	case current && isSettled(t):
		r.AtRisk = &status.Risk{}
	default:
		r.NotKnown = append(r.NotKnown, "how much data lacks shards or copies: the node that leads the metadata has not reported it yet")
	}
}

// systemTerm returns the term in which a node leads the system group, or 0 if it does not lead it.
func (l *NodeReport) systemTerm() uint64 {
	for _, g := range l.Groups {
		if g.ID == topology.SystemGroup && g.Leads {
			return g.Term
		}
	}
	return 0
}

// isSettled reports whether every position of every placement group is complete, on a drive that is up and stays.
func isSettled(t *topology.Topology) bool {
	for _, pg := range t.PGs {
		if needsMovement(t, &pg) {
			return false
		}
	}
	return true
}
