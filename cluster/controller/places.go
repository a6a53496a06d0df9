package controller

import (
	"context"
	"fmt"
	"slices"
	"time"

	"cairn/cluster"
	"cairn/cluster/plan"
	"cairn/cluster/sysstate"
	"cairn/proto/metapb"
	"cairn/storage"
	"cairn/storage/errs"
)

// fillVacant gives positions that were left vacant to drives that have come since.
func (c *Controller) fillVacant(ctx context.Context, t *cluster.Topology) {
	for _, pg := range t.PGs {
		for i, id := range pg.Drives {
			if t.Drives[id].State != cluster.DriveRemoved {
				continue
			}
			if to := plan.HomeOf(t, &pg, i).ID; !to.IsZero() && ctx.Err() == nil {
				if err := c.movePlace(ctx, &pg, i, plan.Position{Drive: to, Since: 1}); err != nil && !errs.Is(err, errs.Conflict) {
					c.log.Warn("a vacant position in a placement group cannot be filled yet", "pg", pg.ID, "index", i, "err", err)
				}
				break // the group's epoch is another one now
			}
		}
	}
}

// idleOn returns the placement groups that block a removal although they hold no stored data. They were created when
// there were more drives, so no other drive can take their positions. They are closed by then (see liftLoop), because
// clients may write to an open one. idleOn returns nil if anything else remains on the drives.
func (c *Controller) idleOn(ctx context.Context, t *cluster.Topology, l *plan.Leaver) (idle []uint32) {
	left := plan.RemainsOn(t, l.Drives)
	if t.Format < cluster.Format2 || left.Homeless+left.Last == 0 || left.Moving+left.Replicas > 0 {
		return nil
	}
	busy := false
	plan.EachPosition(t, l.Drives, 0, func(pg *cluster.PG, _ int, _ plan.Obstacle) {
		switch id := uint32(pg.ID); {
		case busy || slices.Contains(idle, id):
		case pg.Closed && (c.emptied(ctx, t, pg) || c.forsaken(ctx, t, pg)):
			idle = append(idle, id)
		default:
			busy = true
		}
	})
	if busy {
		return nil
	}
	return idle
}

// anyStore is a drive of the store, here or on another node; nil if there is no way to it.
func (c *Controller) anyStore(id storage.DriveID) storage.ShardStore {
	if c.cfg.Cluster == nil {
		return c.Store(id)
	}
	if c.cfg.Cluster.Store == nil {
		return nil
	}
	return c.cfg.Cluster.Store(id)
}

const (
	idleLook = 2 * time.Second // bounds the look into one placement group
	goneFor  = time.Minute     // after a drive went down, until no write that relied on it is in progress: a write ends with a check of the drives, and is committed within 15 s
)

// forsaken reports whether a closed group holds only data of interrupted writes, and whether that data is as safe
// without the drives that are being removed. One of these writes may still be committed. Its data stays on the other
// drives until it is known to be unreferenced, which may take a day.
//
// It is as safe if it can be read without them, and without drives that have been down for a while: no write that needs
// those is acknowledged now. But they must be too few to hold anything alone, because their contents are unknown.
func (c *Controller) forsaken(ctx context.Context, t *cluster.Topology, pg *cluster.PG) bool {
	if c.cfg.Forsaken == nil {
		return false
	}
	ctx, cancel := context.WithTimeout(ctx, idleLook)
	defer cancel()
	stay, gone, needed := 0, 0, false
	for i, id := range pg.Drives {
		if d := t.Drives[id]; plan.Leaves(t, id) && d.State != cluster.DriveRemoved {
			gone++
			needed = needed || d.State == cluster.DriveActive || !c.isGone(id)
		}
		if !plan.IsUp(t, id) {
			continue
		}
		// A writer that does not know yet that the group is closed must not add data after this check.
		if store := c.anyStore(id); store == nil || store.SetEpochs(ctx, map[storage.PGID]storage.Epoch{pg.ID: pg.Epoch}) != nil {
			return false
		}
		if !plan.Leaves(t, id) && pg.DirtySince[i] == 0 {
			stay++
		}
	}
	return (stay >= int(pg.Scheme.K) || !needed && gone < int(pg.Scheme.K)) && c.cfg.Forsaken(ctx, t, pg)
}

// isGone reports whether this process has seen for goneFor that a drive is not there. No wall clock decides it.
func (c *Controller) isGone(id storage.DriveID) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	since, ok := c.mu.lost[id]
	return ok && time.Since(since) >= goneFor
}

// vacate takes one step towards empty drives and describes the remaining data; "" means none.
func (c *Controller) vacate(ctx context.Context, t *cluster.Topology, l *plan.Leaver) string {
	goneMS := c.cfg.Groups.Time().UnixMilli() - c.cfg.VoterGrace.Milliseconds()
	plan.EachPosition(t, l.Drives, goneMS, func(pg *cluster.PG, i int, why plan.Obstacle) {
		if why != plan.NoObstacle || ctx.Err() != nil {
			return
		}
		to, _ := plan.Relocate(t, pg, i)
		if err := c.movePlace(ctx, pg, i, to); err != nil && ctx.Err() == nil && !errs.Is(err, errs.Conflict) {
			c.log.Warn("a position in a placement group cannot be moved yet", "pg", pg.ID, "index", i, "err", err)
		}
	})
	if left := l.Text(plan.RemainsOn(t, l.Drives)); left != "" {
		return fmt.Sprintf("%s is leaving: %s", l.Name, left)
	}
	return ""
}

// movePlace gives place i of a group to another drive. Resynchronisation fills it, and readers ask the drive before it
// until that is done.
func (c *Controller) movePlace(ctx context.Context, pg *cluster.PG, i int, to plan.Position) error {
	_, err := c.sys(ctx, &metapb.SysCommand{Op: &metapb.SysCommand_UpdatePg{UpdatePg: moveOp(pg, i, to)}})
	return err
}

func moveOp(pg *cluster.PG, i int, to plan.Position) *metapb.UpdatePGOp {
	row := sysstate.PGToRow(pg)
	row.Drives[i], row.Previous[i], row.DirtySince[i] = to.Drive[:], nil, uint64(to.Since)
	if !to.Before.IsZero() {
		row.Previous[i] = to.Before[:]
	}
	return &metapb.UpdatePGOp{Pg: row, IfEpoch: uint64(pg.Epoch)}
}
