package controller

import (
	"context"
	"log/slog"
	"slices"
	"sync"
	"time"

	"cairn/cluster/plan"
	"cairn/cluster/upgrade"
	"cairn/proto/metapb"
	"cairn/storage"
	"cairn/storage/base/errs"
	"cairn/storage/base/pulse"
	"cairn/storage/base/worker"
	"cairn/storage/placement"
	"cairn/storage/topology"
)

const (
	balanceThreshold = 0.05 // drives whose used shares differ by more are evened out,
	balanceTarget    = 0.03 // by a plan after which they differ by less. Differences that remain after a plan are ignored until they reach balanceThreshold again

	planTicks          = 5           // controller ticks between two plans
	balanceCooldown    = time.Minute // time until the next attempt if nothing could be done, unless the topology changes
	movesPerNode       = 2           // positions that are being filled on the drives of a node at the same time
	planMovesMax       = 256         // maximum number of moves in a plan,
	planAgeMax         = time.Minute // and its maximum age: then the sizes are read again
	sizesWait          = 5 * time.Second
	sizeQueriesMax     = 64
	freeDriveGroupsMax = 16 // maximum number of placement groups that are created together for a class and scheme whose other groups all have full drives
)

// balanceState contains the state of the balancer between two ticks.
type balanceState struct {
	active    bool             // drives are being evened out
	more      bool             // the plan did not contain all necessary moves
	plan      []placement.Move // remaining moves, in this order
	planned   time.Time
	idleUntil time.Time // nothing can be done before this time, unless
	version   uint64    // the topology no longer has this version
}

// balanceLoop evens out the usage of the drives. In a cluster, only the node that leads the system group does it.
func (pl *placer) balanceLoop(ctx context.Context) {
	ticker := pulse.NewTicker(pl.cfg.Tick)
	defer ticker.Stop()
	var b balanceState
	var sized sizeReview
	for ; ; worker.Report(ctx, nil) {
		select {
		case <-ctx.Done():
			return
		case <-ticker.C:
		}
		if pl.cfg.Cluster != nil {
			if _, leads := pl.view.leadsSystem(); !leads {
				b = balanceState{} // the next leader makes a new plan
				pl.balancePending.Store(false)
				continue
			}
		}
		t, spaces := pl.view.Topology(), pl.view.Spaces()
		if t.Version == 0 || upgrade.Pending(t) {
			continue
		}
		pl.addOutageGroups(ctx, t)
		if spaces == nil || !pl.reviewLayout(ctx, t, *spaces) {
			continue
		}
		pl.adaptToSizes(ctx, &sized, t, *spaces)
		pl.addGroupsOnFreeDrives(ctx, t, *spaces)
		if !t.Paused && !hasUrgentWork(t) {
			pl.balance(ctx, &b, t, *spaces)
			pl.balancePending.Store(b.unfinished())
		}
	}
}

// hasUrgentWork reports whether there is more urgent work than evening out: positions that lack redundancy and can be
// filled, or leaving nodes and drives.
func hasUrgentWork(t *topology.Topology) bool {
	for _, n := range t.Nodes {
		if n.Leaving && n.State != topology.NodeRemoved {
			return true
		}
	}
	for _, d := range t.Drives {
		if d.Leaving && d.State != topology.DriveRemoved {
			return true
		}
	}
	for _, pg := range t.PGs {
		for i, since := range pg.DirtySince {
			if since != 0 && plan.IsUp(t, pg.Drives[i]) && !plan.IsVoluntaryMove(t, &pg, i) {
				return true
			}
		}
	}
	return false
}

// balance moves some positions to emptier drives, if necessary.
func (pl *placer) balance(ctx context.Context, b *balanceState, t *topology.Topology, spaces placement.Spaces) {
	if time.Now().Before(b.idleUntil) && t.Version == b.version {
		return
	}
	filling := map[topology.NodeID]int{}
	for _, pg := range t.PGs {
		for i, since := range pg.DirtySince {
			switch {
			case since == 0:
			case spaces[pg.Drives[i]].Full(): // clients have filled the drive in the meantime
				pl.redirect(ctx, t, spaces, &pg, i)
			default:
				filling[t.Drives[pg.Drives[i]].Node]++
			}
		}
	}
	if age := time.Since(b.planned); len(b.plan) == 0 && age >= planTicks*pl.cfg.Tick || age > planAgeMax {
		if !placement.Uneven(t, spaces, b.tolerance()) {
			b.finish(pl.log)
			return
		}
		b.plan, b.planned = pl.planBalance(ctx, t, spaces, b.tolerance(), planMovesMax), time.Now()
		b.more = len(b.plan) == planMovesMax
		switch {
		case len(b.plan) > 0 && !b.active:
			b.active = true
			pl.log.Info("drive usage is uneven, moving shards to emptier drives")
		case len(b.plan) == 0 && len(filling) == 0:
			b.finish(pl.log)
			b.idleUntil, b.version = time.Now().Add(balanceCooldown), t.Version
		}
	}
	moved := map[storage.PGID]bool{} // their epochs have changed
	b.plan = slices.DeleteFunc(b.plan, func(m placement.Move) bool {
		pg, ok := t.PGs[m.PG]
		switch {
		case ctx.Err() != nil || moved[m.PG] || filling[t.Drives[m.To].Node] >= movesPerNode || slices.ContainsFunc(pg.DirtySince, func(e storage.Epoch) bool { return e != 0 }):
			return false // later
		case !ok || pg.Closed || pg.Drives[m.Index] != m.From || !placement.MayTake(t.Protection.Layout, &pg, m.Index, m.To) || !plan.IsUp(t, m.To):
			return true // outdated
		}
		if err := pl.movePosition(ctx, &pg, m.Index, plan.Position{Drive: m.To, Before: m.From, Since: 1}); err != nil {
			if ctx.Err() == nil && !errs.Is(err, errs.Conflict) {
				pl.log.Warn("cannot move placement group position to an emptier drive yet", "pg", m.PG, "index", m.Index, "err", err)
			}
			return true
		}
		moved[m.PG] = true
		filling[t.Drives[m.To].Node]++
		return true
	})
}

// unfinished reports whether there are necessary moves that have not been started.
func (b *balanceState) unfinished() bool { return b.more || len(b.plan) > 0 }

// tolerance returns the difference between drives from which on moves are planned.
func (b *balanceState) tolerance() float64 {
	if b.unfinished() {
		return balanceTarget
	}
	return balanceThreshold
}

// planBalance plans the moves that even out the drives, up to the maximum number most. It plans none if, counting only
// data that can be moved, the drives differ by less than within.
func (pl *placer) planBalance(
	ctx context.Context, t *topology.Topology, spaces placement.Spaces, within float64, most int,
) []placement.Move {
	load := pl.queryLoad(ctx, t, spaces)
	if within > balanceTarget && len(placement.Balance(t, load, within, 1)) == 0 {
		return nil // they only looked uneven because of data that has been moved but not deleted yet
	}
	return placement.Balance(t, load, balanceTarget, most)
}

// redirect handles a position whose new drive became full before it had all data. It moves the position to the emptiest
// suitable drive, which may be the one from which it came.
func (pl *placer) redirect(ctx context.Context, t *topology.Topology, spaces placement.Spaces, pg *topology.PG, i int) {
	if !plan.IsVoluntaryMove(t, pg, i) {
		return
	}
	from, load, host := t.Drives[pg.Drives[i]], map[topology.NodeID]int{}, t.Protection.Layout.Host
	for _, id := range pg.Drives {
		load[host(t.Drives[id].Node)]++
	}
	most := min(max(load[host(from.Node)], int(pg.Scheme.M)), placement.NodeLimit(t, pg))
	var best topology.Drive
	for _, d := range placement.ShardDrives(t) {
		space, known := spaces[d.ID]
		if !known || space.NearlyFull() || d.State != topology.DriveActive || d.Leaving || d.Zone != from.Zone || !plan.SamePool(t, d, from) ||
			!placement.MayTake(t.Protection.Layout, pg, i, d.ID) || host(d.Node) != host(from.Node) && load[host(d.Node)] >= most {
			continue
		}
		if best.ID.IsZero() || space.Used() < spaces[best.ID].Used() {
			best = d
		}
	}
	to := plan.Position{Drive: best.ID, Before: pg.Previous[i], Since: 2} // data written since the move is on the full drive, and is reconstructed from the other drives
	switch best.ID {
	case storage.DriveID{}:
		return // it waits for free space
	case pg.Previous[i]:
		to.Before, to.Since = from.ID, 1 // together they have all data
	}
	if err := pl.movePosition(ctx, pg, i, to); err != nil && ctx.Err() == nil && !errs.Is(err, errs.Conflict) {
		pl.log.Warn("cannot move placement group position away from a full drive yet", "pg", pg.ID, "index", i, "err", err)
	}
}

func (b *balanceState) finish(log *slog.Logger) {
	b.plan, b.more = nil, false
	if b.active {
		b.active = false
		log.Info("drive usage is as even as possible")
	}
}

// queryLoad queries the drives for the sizes of their placement groups. Drives that do not respond are omitted.
func (pl *placer) queryLoad(ctx context.Context, t *topology.Topology, spaces placement.Spaces) placement.Load {
	l, _ := pl.querySizes(ctx, t, spaces)
	return l
}

// querySizes is queryLoad, and also returns the drives that will respond later. After a start, they first count their data.
func (pl *placer) querySizes(
	ctx context.Context, t *topology.Topology, spaces placement.Spaces,
) (_ placement.Load, busy []storage.DriveID) {
	store := pl.drives.Store
	if pl.cfg.Cluster != nil {
		store = pl.cfg.Cluster.Store
	}
	l := placement.Load{Spaces: placement.Spaces{}, Sizes: map[storage.DriveID]map[storage.PGID]int64{}}
	if store == nil {
		return l, nil
	}
	ctx, cancel := context.WithTimeout(ctx, sizesWait)
	defer cancel()
	var (
		mu    sync.Mutex
		wg    sync.WaitGroup
		slots = make(chan struct{}, sizeQueriesMax)
	)
	for id, space := range spaces {
		shards := store(id)
		if shards == nil || !plan.IsUp(t, id) {
			continue
		}
		slots <- struct{}{}
		wg.Go(func() {
			defer func() { <-slots }()
			sizes, err := shards.Sizes(ctx)
			mu.Lock()
			defer mu.Unlock()
			if err == nil {
				l.Spaces[id], l.Sizes[id] = space, sizes
			} else if errs.Is(err, errs.Busy) {
				busy = append(busy, id)
			}
		})
	}
	wg.Wait() // every call ends with ctx
	return l, busy
}

// addGroupsOnFreeDrives creates placement groups on drives with free space for classes whose groups all contain a full
// drive, if the class is as safe on these drives. Without such groups, large data would be stored as copies, or not at
// all.
func (pl *placer) addGroupsOnFreeDrives(ctx context.Context, t *topology.Topology, spaces placement.Spaces) {
	// All cold drives fill together, so archives need their other groups before the first upload is refused.
	full := func(id storage.DriveID) bool {
		return spaces[id].Refuses() || (t.Drives[id].Label == topology.ColdLabel && spaces[id].NearlyFull())
	}
	type kind struct {
		class storage.StorageClass
		small bool
	}
	open, any := map[kind]bool{}, false
	for _, pg := range t.PGs {
		if pg.Closed || pg.Temporary {
			continue
		}
		if slices.ContainsFunc(pg.Drives, full) {
			any = true
		} else {
			open[kind{pg.Class, pg.Scheme.K == 1}] = true
		}
	}
	if !any {
		return
	}
	var pgs []topology.PG
	drives := placement.ShardDrives(t)
	for _, class := range pl.cfg.Classes {
		for _, small := range []bool{false, true} {
			on := pl.drivesWithCapacity(t.Protection, class, small, drives)
			plan, err := placement.PlanFor(t.Protection, class, on, small)
			if err != nil || open[kind{class, plan.Scheme.K == 1}] || len(on) == len(drives) ||
				slices.ContainsFunc(on, func(d topology.Drive) bool { return full(d.ID) }) {
				continue
			}
			pgs = append(pgs, placement.BuildPGs(plan, on, freeDriveGroupsMax)...)
		}
	}
	pl.addGroups(ctx, "the drives that are not full", pgs)
}

// Load asks the drives what they hold. The result lacks those that are down or do not respond.
func (pl *placer) Load(ctx context.Context, t *topology.Topology) placement.Load {
	spaces := pl.view.Spaces()
	if spaces == nil {
		return placement.Load{}
	}
	return pl.queryLoad(ctx, t, *spaces)
}

// PauseMoves pauses or resumes the movement of data that has full redundancy: removals, balancing and rewriting. The
// setting survives restarts and leader changes. Error: Unavailable.
func (pl *placer) PauseMoves(ctx context.Context, paused bool) error {
	_, err := pl.view.propose(ctx, &metapb.SysCommand{Op: &metapb.SysCommand_PauseMoves{PauseMoves: &metapb.PauseMovesOp{Paused: paused}}})
	return err
}

// BytesToBalance returns how much data must still move to balance the drives, in addition to the moves in progress.
func (pl *placer) BytesToBalance(ctx context.Context) (sum int64) {
	t, spaces, within := pl.view.Topology(), pl.view.Spaces(), balanceThreshold
	if pl.balancePending.Load() {
		within = balanceTarget
	}
	if spaces == nil || !placement.Uneven(t, *spaces, within) {
		return 0
	}
	for _, m := range pl.planBalance(ctx, t, *spaces, within, len(t.PGs)) {
		sum += m.Bytes
	}
	return sum
}
