package core

import (
	"context"
	"slices"
	"time"

	"cairn/server/status"
	"cairn/server/status/overview"
	"cairn/storage/base/errs"
	"cairn/storage/base/worker"
	"cairn/storage/placement"
	"cairn/storage/repair"
	"cairn/storage/repair/garbage"
	"cairn/storage/topology"
)

// queueLook is how many rows of a queue the status counts. For a longer queue, it reports that there are more.
const queueLook = 1000

// redundancy reads the state of the repair queues. missed is the most shards that a chunk in them lacks; it assumes the
// worst if a queue cannot be read.
func (c *Core) redundancy(ctx context.Context, t *topology.Topology) (r status.Redundancy, missed int) {
	for _, pg := range t.PGs {
		for _, since := range pg.DirtySince {
			if since != 0 {
				r.DirtySlots++
			}
		}
	}
	m := c.repairMeta()
	for _, g := range c.Meta.AllRanges() {
		if rows, err := m.Repairs(ctx, g.ID, repair.RowID{}, queueLook); err == nil {
			r.RepairQueue += int64(len(rows))
			r.RepairMore = r.RepairMore || len(rows) == queueLook
			for _, row := range rows {
				missed = max(missed, 1, int(row.Row.GetLost()))
			}
		} else if !errs.Is(err, errs.Gone) {
			missed = placement.ShardsMax
			r.NotKnown = []string{"which repairs are pending: some metadata has no reachable leader"}
		}
		if rows, err := m.Garbage(ctx, g.ID, garbage.ID{}, queueLook); err == nil && len(rows) > 0 {
			r.GarbageQueue += int64(len(rows))
			r.GarbageMore = r.GarbageMore || len(rows) == queueLook
			if at := time.UnixMilli(rows[0].Row.AtMs).UTC(); r.GarbageOldest == nil || at.Before(*r.GarbageOldest) {
				r.GarbageOldest = &at
			}
		}
	}
	return r, missed
}

// repairing returns how many shards the local workers have repaired since the start of the process, and what they could
// not repair yet.
func (c *Core) repairing() (done int64, stuck *overview.StuckReport) {
	for _, w := range c.Runner.Status() {
		switch w.Name {
		case c.Repair.Rows.Name(), c.Repair.Healer.Name(), c.Repair.Resync.Name():
			done += w.Done
		}
	}
	stuck = &overview.StuckReport{}
	for _, w := range []interface {
		worker.Worker
		Problems() []repair.Problem
	}{c.Repair.Rows, c.Repair.Healer, c.Repair.Resync, c.Repair.Scrub} {
		if all := slices.DeleteFunc(w.Problems(), func(p repair.Problem) bool { return p.Passing }); len(all) > 0 {
			p := all[0]
			stuck.Add(&overview.StuckReport{Count: len(all), What: p.What, Since: p.Since, Why: p.Err, Bucket: p.Bucket, Key: []byte(p.Key)})
		}
	}
	if stuck.Count == 0 {
		return done, nil
	}
	return done, stuck
}
