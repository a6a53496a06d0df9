package controller

import (
	"context"
	"log/slog"
	"maps"
	"slices"
	"time"

	"cairn/cluster"
	"cairn/cluster/plan"
	"cairn/proto/metapb"
	"cairn/storage"
	"cairn/storage/errs"
	"cairn/storage/pulse"
	"cairn/storage/worker"
)

// removalDelayTicks is how long after the last request for a removal data begins to move. Operators name several drives
// or nodes one after the other, and data should not move to the one that is named next.
const removalDelayTicks = 5

// removalTracker is what this process has seen of the removals in progress.
type removalTracker struct {
	changed time.Time // when the latest one began
	names   []string
}

// removalLoop advances removals on the node that leads the system group. All nodes track when they began.
func (pl *placer) removalLoop(ctx context.Context) {
	ticker := pulse.NewTicker(pl.cfg.Tick)
	defer ticker.Stop()
	for ; ; worker.Report(ctx, nil) {
		select {
		case <-ctx.Done():
			return
		case <-ticker.C:
		}
		t := pl.view.Topology()
		all := plan.Removals(t)
		settled := pl.trackRemovals(all)
		if pl.cfg.Cluster != nil {
			if _, leads := pl.view.leadsSystem(); !leads {
				continue
			}
		}
		pl.fillVacant(ctx, t)
		if settled && !t.Paused {
			pl.advanceRemovals(ctx, t, all)
		}
	}
}

// trackRemovals records the removals in progress, and reports whether they have been the same for a while.
func (pl *placer) trackRemovals(all []plan.Removal) (settled bool) {
	names := make([]string, len(all))
	for i, l := range all {
		names[i] = l.Name
	}
	now := time.Now()
	pl.mu.Lock()
	defer pl.mu.Unlock()
	known := pl.removals.names
	if slices.ContainsFunc(names, func(n string) bool { return !slices.Contains(known, n) }) {
		pl.removals.changed = now
	}
	pl.removals.names = names
	return now.Sub(pl.removals.changed) >= removalDelayTicks*pl.cfg.Tick
}

// undecidedFor is how long it may take to determine that the data of a lost drive is not needed: a minute after it went
// down, interrupted writes can be recognized (longDownAfter).
const undecidedFor = 3 * longDownAfter

// Undecided reports whether cairn is still determining which data existed only on the drives that are being removed.
// Until then, nothing needs to be given up.
func (pl *placer) Undecided(l *plan.Removal) bool {
	pl.mu.Lock()
	settled := time.Since(pl.removals.changed)
	pl.mu.Unlock()
	t := pl.view.Topology()
	for _, id := range l.Drives {
		settled = min(settled, pl.cfg.Now().Sub(time.UnixMilli(t.Drives[id].DownSinceMS)))
	}
	return settled < undecidedFor
}

// advanceRemovals moves the data of drives and nodes that are being removed, as far as other drives can take it, and
// removes the empty ones.
func (pl *placer) advanceRemovals(ctx context.Context, t *cluster.Topology, all []plan.Removal) {
	for i := range all {
		if ctx.Err() != nil {
			return
		}
		l := &all[i]
		pl.giveUpEmpty(ctx, t, l)
		why := pl.drain(ctx, t, l)
		idle := []uint32(nil)
		if why != "" {
			idle = pl.emptyBlockingGroups(ctx, t, l)
		}
		if why == "" || len(idle) > 0 {
			if c := pl.cfg.Cluster; c != nil && c.RemovalWaits != nil && l.Drive.IsZero() {
				if waits := c.RemovalWaits(ctx, l.Node); waits != "" {
					pl.logOnce("leave "+l.Name, slog.LevelInfo, waits)
					continue
				}
			}
			_, err := pl.view.propose(ctx, l.FinalCommand(idle, false))
			if err == nil {
				pl.log.Info("removal complete", "who", l.Name)
				pl.logOnce("leave "+l.Name, slog.LevelInfo, "")
				pl.drives.refresh(ctx)
				continue
			}
			if why == "" {
				why = err.Error()
			}
		}
		pl.logOnce("leave "+l.Name, slog.LevelInfo, why)
	}
}

// retired reports whether a drive left on request: it was not replaced, and never returns under its id.
func retired(t *cluster.Topology, id storage.DriveID) bool {
	d := t.Drives[id]
	return d.State == cluster.DriveRemoved && d.Leaving
}

// keepRemovedData is the advice for removed drives and nodes. The topology does not record whether their data was moved
// or given up.
const keepRemovedData = "Keep its data until 'cairn verify' passes, because 'cairn salvage list DRIVE...' may find objects that --lost has given up"

// removedNodeError tells a node that it was removed.
func removedNodeError(op, node string) error {
	return errs.Newf(errs.Foreign, op, node, "node %s was removed from this cluster. %s. Then empty its data directory and its drives, and let it join again", node, keepRemovedData)
}

// giveUpRounds limits how often GiveUp rereads groups that changed concurrently.
const giveUpRounds = 20

// GiveUp ends the wait for a drive or node that is being removed and is permanently lost. It gives up the data that
// existed only there, and succeeds if the removal is already complete. Errors: Conflict if it is not being removed or
// not down; Unavailable while some of its metadata replicas have not been replaced yet.
func (pl *placer) GiveUp(ctx context.Context, who plan.Removal) error {
	for range giveUpRounds {
		t, err := pl.view.readTopology(ctx)
		if err != nil {
			return err
		}
		if retired(t, who.Drive) || t.Nodes[who.Node].State == cluster.NodeRemoved {
			return nil // removalLoop can finish as soon as a round has given up the last position
		}
		l, err := lostRemoval(t, who)
		if err != nil {
			return err
		}
		again, err := pl.giveUpPositions(ctx, t, &l, slices.Collect(maps.Keys(t.PGs)))
		if err != nil {
			return err
		}
		if !again {
			return pl.giveUpRest(ctx, t, &l)
		}
	}
	return errs.New(errs.Unavailable, "leave", "", "placement groups keep changing: try again")
}

// lostRemoval returns the current state of who, or Conflict if its data must not be given up.
func lostRemoval(t *cluster.Topology, who plan.Removal) (plan.Removal, error) {
	leaving, up := t.Drives[who.Drive].Leaving, false
	advice := "so cairn can move its data"
	if who.Drive.IsZero() {
		who = plan.NodeRemoval(t, who.Node)
		leaving, up = t.Nodes[who.Node].Leaving, t.Nodes[who.Node].State != cluster.NodeDown
		advice += ". If one of its drives is permanently lost, run 'cairn drive retire NODE:PATH', and then again with --lost"
	}
	switch {
	case up || slices.ContainsFunc(who.Drives, func(id storage.DriveID) bool { return t.Drives[id].State == cluster.DriveActive }):
		return who, errs.Newf(errs.Conflict, "leave", "", "%s is not down, %s", who.Name, advice)
	case !leaving:
		return who, errs.Newf(errs.Conflict, "leave", "", "%s is not being removed. Run the command without --lost first", who.Name)
	}
	return who, nil
}

// giveUpRest removes a drive or node whose positions no other drive can take. They stay vacant until one can, and the
// data that is still readable is rewritten.
func (pl *placer) giveUpRest(ctx context.Context, t *cluster.Topology, l *plan.Removal) error {
	var pgs []uint32
	plan.EachPosition(t, l.Drives, 0, func(pg *cluster.PG, _ int, _ plan.Obstacle) { pgs = append(pgs, uint32(pg.ID)) })
	if len(pgs) == 0 || t.Format < cluster.Format2 {
		return nil // it is removed automatically
	}
	if n := plan.RemainsOn(t, l.Drives).Replicas; n > 0 {
		return errs.Newf(errs.Unavailable, "leave", "", "%d metadata replicas on %s are being recreated elsewhere: repeat the command when status shows none", n, l.Name)
	}
	_, err := pl.view.propose(ctx, l.FinalCommand(pgs, true))
	return err
}

// Limits for the search of giveUpEmpty, which reads all metadata.
const (
	emptySearchEvery = 10 * time.Minute
	emptySearchWait  = 30 * time.Second
)

// giveUpEmpty ends the wait for lost drives in placement groups that depend on them, if the metadata proves that these
// groups have no data. So operators need --lost only if they do give up something.
func (pl *placer) giveUpEmpty(ctx context.Context, t *cluster.Topology, l *plan.Removal) {
	if pl.cfg.Unreferenced == nil || t.Format < cluster.Format2 || time.Since(pl.emptySearched) < emptySearchEvery ||
		slices.ContainsFunc(l.Drives, func(id storage.DriveID) bool { return !pl.view.isLongDown(id) }) {
		return
	}
	pgs := plan.DependentPGs(t, l.Drives)
	if len(pgs) == 0 {
		return
	}
	pl.emptySearched = time.Now()
	ctx, cancel := context.WithTimeout(ctx, emptySearchWait)
	defer cancel()
	if !pl.cfg.Unreferenced(ctx, pgs) {
		return
	}
	for range giveUpRounds {
		again, err := pl.giveUpPositions(ctx, t, l, pgs)
		if err == nil && again {
			t, err = pl.view.readTopology(ctx)
		}
		if err != nil || !again {
			return // after an error, the next search continues
		}
	}
}

// giveUpPositions takes the drives of l out of one position in each of these groups. again means that there may be
// more.
func (pl *placer) giveUpPositions(ctx context.Context, t *cluster.Topology, l *plan.Removal, pgs []storage.PGID) (again bool, err error) {
	var blocked error
	for _, id := range pgs {
		pg := t.PGs[id]
		for i := range pg.Drives {
			to := plan.WithoutLost(t, &pg, i, l.Drives)
			if to.Drive.IsZero() {
				continue
			}
			if to.Drive == pg.Previous[i] && (t.Drives[to.Drive].Leaving || slices.Contains(pg.Drives, to.Drive)) {
				blocked = noWayBack(t, l, to.Drive)
				continue
			}
			op := moveOp(&pg, i, to)
			op.Lost = l.Lost(t)
			if _, err := pl.view.propose(ctx, &metapb.SysCommand{Op: &metapb.SysCommand_UpdatePg{UpdatePg: op}}); err != nil && !errs.Is(err, errs.Conflict) {
				return false, err
			}
			again = true // its epoch rose: other places of the group are for the next round
			break
		}
	}
	if again {
		return true, nil
	}
	return false, blocked
}

// noWayBack explains that a move to a lost drive can neither continue nor return to its source. Leaving the position
// vacant would give up the source's shards too.
func noWayBack(t *cluster.Topology, lost *plan.Removal, source storage.DriveID) error {
	from := plan.DriveRemoval(t.Drives[source])
	advice := "Add a drive in zone " + string(from.Zone)
	if t.Drives[source].Leaving {
		advice += ", or cancel the removal of that source"
	}
	return errs.Newf(errs.Conflict, "leave", "", "%s was receiving data from %s, and no other drive can take it. %s. Then repeat the command", lost.Name, from.Name, advice)
}
