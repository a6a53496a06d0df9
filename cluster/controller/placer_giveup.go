package controller

import (
	"context"
	"slices"
	"time"

	"cairn/cluster/plan"
	"cairn/storage"
	"cairn/storage/base/errs"
	"cairn/storage/topology"
)

// giveUpRounds limits how often GiveUp rereads groups that changed concurrently.
const giveUpRounds = 20

// GiveUp ends the wait for drives or nodes that are being removed and are permanently lost. It gives up the data that
// existed only there, and succeeds if the removal is already complete. Errors: those of plan.StillLost; Conflict if a
// move can neither continue nor return; Unavailable while some of their metadata replicas have not been replaced yet.
func (pl *placer) GiveUp(ctx context.Context, who ...plan.Removal) error {
	for range giveUpRounds {
		t, err := pl.view.readTopology(ctx)
		if err != nil {
			return err
		}
		lost, err := plan.StillLost(t, who)
		if err != nil || len(lost) == 0 { // removalLoop can finish as soon as a round has given up the last position
			return err
		}
		// Each one gets its own plan, because a command can check only for one that it has not returned.
		load, again, plans := pl.Load(ctx, t), false, make([]*plan.RemovalPlan, len(lost))
		for i := range lost {
			plans[i] = plan.PlanRemovals(t, plan.RemovalFacts{Load: load, Lost: lost[i].Drives})
			tried, err := pl.carryOut(ctx, t, plans[i].Steps, plan.GiveUp, lost[i].Lost())
			if err != nil {
				return err
			}
			again = again || tried
		}
		if again {
			continue
		}
		for i := range lost {
			if err := pl.giveUpRest(ctx, t, &lost[i], plans[i]); err != nil {
				return err
			}
		}
		return nil
	}
	return errs.New(errs.Unavailable, "leave", "", "placement groups keep changing: try again")
}

// giveUpRest removes a drive or node whose positions no other drive can take. They stay vacant until one can, and the
// data that is still readable is rewritten.
func (pl *placer) giveUpRest(ctx context.Context, t *topology.Topology, l *plan.Removal, p *plan.RemovalPlan) error {
	switch r := p.RemainsOn(l.Drives); {
	case r.Obstacle == plan.NoWayBack:
		return errs.New(errs.Conflict, "leave", "", plan.NoWayBackText(t, l.Name, r.Awaits))
	case r.Positions == 0:
		return nil // it is removed automatically
	case r.Replicas > 0:
		return errs.Newf(errs.Unavailable, "leave", "",
			"%d metadata replicas on %s are being recreated elsewhere: repeat the command when status shows none", r.Replicas, l.Name)
	}
	var pgs []uint32
	for _, s := range p.Steps {
		if s.Concerns(l.Drives) {
			pgs = append(pgs, uint32(s.PG))
		}
	}
	_, err := pl.view.propose(ctx, l.FinalCommand(pgs, true))
	return err
}

// Limits for the search of giveUpEmpty, which reads all metadata.
const (
	emptySearchEvery = 10 * time.Minute
	emptySearchWait  = 30 * time.Second
)

// isEmptySearchDue reports whether giveUpEmpty may search again, some time after its search for an earlier plan. A group
// can begin to wait for a lost drive only after its move has begun. It must be searched before status advises --lost.
func isEmptySearchDue(elapsed time.Duration, earlier, now []plan.RemovalStep) bool {
	searched := map[storage.PGID]bool{}
	for _, s := range earlier {
		searched[s.PG] = searched[s.PG] || s.Obstacle == plan.LastCopy
	}
	unsearched := func(s plan.RemovalStep) bool { return s.Obstacle == plan.LastCopy && !searched[s.PG] }
	return elapsed >= emptySearchEvery || (elapsed >= emptySearchWait && slices.ContainsFunc(now, unsearched))
}

// giveUpEmpty ends the wait for lost drives in placement groups that depend on them, if the metadata proves that these
// groups have no data. So operators need --lost only if they do give up something. It reports whether it has searched.
func (pl *placer) giveUpEmpty(ctx context.Context, t *topology.Topology, l *plan.Removal, p *plan.RemovalPlan) (searched bool) {
	if pl.cfg.Unreferenced == nil || t.KeepMS != 0 ||
		slices.ContainsFunc(l.Drives, func(id storage.DriveID) bool { return !pl.view.isLongDown(id) }) {
		return false
	}
	var pgs []storage.PGID
	for _, s := range p.Steps {
		if s.Obstacle == plan.LastCopy && s.Concerns(l.Drives) {
			pgs = append(pgs, s.PG)
		}
	}
	if pgs = slices.Compact(pgs); len(pgs) == 0 {
		return false
	}
	ctx, cancel := context.WithTimeout(ctx, emptySearchWait)
	defer cancel()
	if !pl.cfg.Unreferenced(ctx, pgs) {
		return true
	}
	for range giveUpRounds {
		steps := plan.PlanRemovals(t, plan.RemovalFacts{Lost: l.Drives}).Steps
		steps = slices.DeleteFunc(steps, func(s plan.RemovalStep) bool { return !slices.Contains(pgs, s.PG) })
		again, err := pl.carryOut(ctx, t, steps, plan.GiveUp, l.Lost())
		if err == nil && again {
			t, err = pl.view.readTopology(ctx)
		}
		if err != nil || !again {
			break // after an error, the next search continues
		}
	}
	return true
}
