package controller

import (
	"context"
	"log/slog"
	"slices"
	"time"

	"cairn/cluster/meta/sysstate"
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
		if upgrade.Pending(t) {
			continue
		}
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

// advanceRemovals carries out the plan for the drives and nodes that are being removed, and removes the empty ones.
func (pl *placer) advanceRemovals(ctx context.Context, t *topology.Topology, all []plan.Removal) {
	if len(all) == 0 {
		return
	}
	facts := plan.RemovalFacts{GoneMS: pl.cfg.Groups.Time().UnixMilli() - pl.cfg.VoterGrace.Milliseconds()}
	p := plan.PlanRemovals(t, facts)
	if pl.mayMove(p) && time.Since(pl.measured) >= planTicks*pl.cfg.Tick {
		pl.beginTransfers(ctx, t, facts)
		pl.measured = time.Now()
	}
	search := isEmptySearchDue(time.Since(pl.emptySearched), pl.searchedSteps, p.Steps)
	for i := range all {
		if ctx.Err() != nil {
			return
		}
		if search && pl.giveUpEmpty(ctx, t, &all[i], p) {
			pl.emptySearched, pl.searchedSteps = time.Now(), p.Steps
		}
		pl.finish(ctx, t, &all[i], p)
	}
}

// beginTransfers measures the drives, and moves the positions that have space. It waits for drives that are still counting
// their data: all positions would seem empty, or go to the few drives that have responded. A leaving drive may be failing,
// so it is awaited only if no other one knows the size of its groups.
func (pl *placer) beginTransfers(ctx context.Context, t *topology.Topology, facts plan.RemovalFacts) {
	var busy []storage.DriveID
	if spaces := pl.view.Spaces(); spaces != nil {
		facts.Load, busy = pl.querySizes(ctx, t, *spaces)
	}
	if slices.ContainsFunc(busy, func(id storage.DriveID) bool { return !placement.IsLeaving(t, id) || plan.UnreplicatedOn(t, id) > 0 }) {
		pl.logOnce("removal counts", slog.LevelInfo, "removal waits until the drives have counted their data")
		return
	}
	pl.logOnce("removal counts", slog.LevelInfo, "")
	if _, err := pl.carryOut(ctx, t, plan.PlanRemovals(t, facts).Steps, plan.Transfer, nil); err != nil && ctx.Err() == nil {
		pl.log.Warn("a position in a placement group cannot be moved yet", "err", err)
	}
}

// mayMove reports whether it is worth asking all drives for their sizes: a position can move, or its drive is full.
func (pl *placer) mayMove(p *plan.RemovalPlan) bool {
	spaces := pl.view.Spaces()
	return slices.ContainsFunc(p.Steps, func(s plan.RemovalStep) bool {
		return s.Action == plan.Transfer || (s.Action == plan.Wait && spaces != nil && (*spaces)[s.From.Drive].Full())
	})
}

// carryOut proposes the steps with an action, in one command for each placement group. It reports whether there were
// any. A group that has changed meanwhile is left to the next plan, and one that fails does not hold up the others.
func (pl *placer) carryOut(ctx context.Context, t *topology.Topology, steps []plan.RemovalStep, action plan.Action,
	lost *metapb.LostOne) (tried bool, failure error) {
	var ops []*metapb.UpdatePGOp
	for _, s := range steps {
		if s.Action != action {
			continue
		}
		if len(ops) == 0 || ops[len(ops)-1].Pg.Id != uint32(s.PG) {
			pg := t.PGs[s.PG]
			ops = append(ops, &metapb.UpdatePGOp{Pg: sysstate.PGToRow(&pg), IfEpoch: uint64(pg.Epoch), Lost: lost})
		}
		setPosition(ops[len(ops)-1].Pg, s.Index, s.To)
	}
	for _, op := range ops {
		if ctx.Err() != nil {
			return true, ctx.Err()
		}
		_, err := pl.view.propose(ctx, &metapb.SysCommand{Op: &metapb.SysCommand_UpdatePg{UpdatePg: op}})
		if failure == nil && !errs.Is(err, errs.Conflict) {
			failure = err
		}
	}
	return len(ops) > 0, failure
}

// finish removes a drive or node if it is empty, or has only positions in groups without data.
func (pl *placer) finish(ctx context.Context, t *topology.Topology, l *plan.Removal, p *plan.RemovalPlan) {
	left := p.RemainsOn(l.Drives)
	if left.Rewritten > 0 {
		pl.logOnce("rewrite for "+l.Name, slog.LevelInfo,
			"removal rewrites data because its zone has too few other drives; to avoid that, add drives there")
	}
	if left.Replicas > 0 {
		return
	}
	idle := pl.emptyBlockingGroups(ctx, t, l, p)
	if left.Positions > 0 && len(idle) == 0 {
		return
	}
	why := ""
	if c := pl.cfg.Cluster; c != nil && c.RemovalWaits != nil && l.Drive.IsZero() {
		why = c.RemovalWaits(ctx, l.Node)
	}
	if why == "" {
		if _, err := pl.view.propose(ctx, l.FinalCommand(idle, false)); err != nil {
			why = err.Error()
		} else {
			pl.log.Info("removal complete", "who", l.Name)
			pl.logOnce("rewrite for "+l.Name, slog.LevelInfo, "")
			pl.drives.refresh(ctx)
		}
	}
	pl.logOnce("leave "+l.Name, slog.LevelInfo, why)
}

// retired reports whether a drive left on request: it was not replaced, and never returns under its id.
func retired(t *topology.Topology, id storage.DriveID) bool {
	d := t.Drives[id]
	return d.State == topology.DriveRemoved && d.Leaving
}

// keepRemovedData is the advice for removed drives and nodes. The topology does not record whether their data was moved
// or given up.
const keepRemovedData = "Keep its data until 'cairn verify' passes, " +
	"because 'cairn salvage list DRIVE...' may find objects that --lost has given up"

// removedNodeError tells a node that it was removed.
func removedNodeError(op, node string) error {
	return errs.Newf(errs.Foreign, op, node, "node %s was removed from this cluster. %s. "+
		"Then empty its data directory and its drives, and let it join again", node, keepRemovedData)
}
