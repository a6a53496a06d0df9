package controller

import (
	"context"
	"slices"
	"time"

	"cairn/cluster/meta/sysstate"
	"cairn/cluster/plan"
	"cairn/proto/metapb"
	"cairn/storage"
	"cairn/storage/base/errs"
	"cairn/storage/placement"
	"cairn/storage/topology"
)

// fillVacant gives positions that were left vacant to drives that have come since.
func (pl *placer) fillVacant(ctx context.Context, t *topology.Topology) {
	for _, pg := range t.PGs {
		for i, id := range pg.Drives {
			if t.Drives[id].State != topology.DriveRemoved {
				continue
			}
			if to := plan.ReplacementDrive(t, &pg, i).ID; !to.IsZero() && ctx.Err() == nil {
				if err := pl.movePosition(ctx, &pg, i, plan.Position{Drive: to, Since: 1}); err != nil && !errs.Is(err, errs.Conflict) {
					pl.log.Warn("a vacant position in a placement group cannot be filled yet", "pg", pg.ID, "index", i, "err", err)
				}
				break // the group's epoch is another one now
			}
		}
	}
}

// emptyBlockingGroups returns the placement groups that block a removal although they hold no stored data. They were
// created when there were more drives, so no other drive can take their positions. They are closed by then (see
// reencodeLoop), because clients may write to an open one. emptyBlockingGroups returns nil if the drives have
// other positions.
func (pl *placer) emptyBlockingGroups(ctx context.Context, t *topology.Topology, l *plan.Removal, p *plan.RemovalPlan) (idle []uint32) {
	steps := slices.DeleteFunc(slices.Clone(p.Steps), func(s plan.RemovalStep) bool { return !s.Concerns(l.Drives) })
	moves := func(s plan.RemovalStep) bool {
		if s.Obstacle == plan.DriveDown && s.Action == plan.Wait {
			return plan.BlockingDrive(t, new(t.PGs[s.PG]), s.Index).IsZero()
		}
		return s.Action != plan.Rewrite && s.Obstacle != plan.LastCopy
	}
	if slices.ContainsFunc(steps, moves) {
		return nil
	}
	for _, s := range slices.CompactFunc(steps, func(a, b plan.RemovalStep) bool { return a.PG == b.PG }) {
		pg := t.PGs[s.PG]
		if !pg.Closed || (!pl.isDrained(ctx, t, &pg) && !pl.holdsOnlyUncommitted(ctx, t, &pg)) {
			return nil
		}
		idle = append(idle, uint32(s.PG))
	}
	return idle
}

const (
	groupCheckTimeout = 2 * time.Second // bounds the look into one placement group
	longDownAfter     = time.Minute     // after a drive went down, until no write that relied on it is in progress: a write ends with a check of the drives, and is committed within 15 s
)

// holdsOnlyUncommitted reports whether a closed group holds only data of interrupted writes, and whether that data is
// as safe without the drives that are being removed. One of these writes may still be committed. Its data stays on the
// other drives until it is known to be unreferenced, which may take a day.
//
// It is as safe if it can be read without them, and without drives that have been down for a while: no write that needs
// those is acknowledged now. But they must be too few to hold anything alone, because their contents are unknown.
func (pl *placer) holdsOnlyUncommitted(ctx context.Context, t *topology.Topology, pg *topology.PG) bool {
	if pl.cfg.HoldsOnlyUncommitted == nil {
		return false
	}
	ctx, cancel := context.WithTimeout(ctx, groupCheckTimeout)
	defer cancel()
	stay, gone, needed := 0, 0, false
	for i, id := range pg.Drives {
		if d := t.Drives[id]; placement.IsLeaving(t, id) && d.State != topology.DriveRemoved {
			gone++
			needed = needed || d.State == topology.DriveActive || !pl.view.isLongDown(id)
		}
		if !plan.IsUp(t, id) {
			continue
		}
		// A writer that does not know yet that the group is closed must not add data after this check.
		if store := pl.drives.anyStore(id); store == nil || store.SetEpochs(ctx, map[storage.PGID]storage.Epoch{pg.ID: pg.Epoch}) != nil {
			return false
		}
		if !placement.IsLeaving(t, id) && pg.DirtySince[i] == 0 {
			stay++
		}
	}
	return (stay >= int(pg.Scheme.K) || !needed && gone < int(pg.Scheme.K)) && pl.cfg.HoldsOnlyUncommitted(ctx, t, pg)
}

// movePosition gives position i of a group to another drive. Resynchronisation fills it, and readers ask the drive
// before it until that is done.
func (pl *placer) movePosition(ctx context.Context, pg *topology.PG, i int, to plan.Position) error {
	op := &metapb.UpdatePGOp{Pg: sysstate.PGToRow(pg), IfEpoch: uint64(pg.Epoch)}
	setPosition(op.Pg, i, to)
	_, err := pl.view.propose(ctx, &metapb.SysCommand{Op: &metapb.SysCommand_UpdatePg{UpdatePg: op}})
	return err
}

func setPosition(row *metapb.SysPG, i int, to plan.Position) {
	row.Drives[i], row.Previous[i], row.DirtySince[i] = to.Drive[:], nil, uint64(to.Since)
	if !to.Before.IsZero() {
		row.Previous[i] = to.Before[:]
	}
}

// ClearDirty records that the drive of a slot holds all its shards: it clears DirtySince[index] and Previous[index] if
// the placement group is still at epoch. Errors: Conflict if it is not, or if the drive is down, and the caller must
// start over. Unavailable if a drive that is down may have shards that the others lack, and the caller must wait for
// it.
func (pl *placer) ClearDirty(ctx context.Context, pg storage.PGID, index int, epoch storage.Epoch) error {
	t, err := pl.view.sharedTopology(ctx)
	if err != nil {
		return err
	}
	cur, ok := t.PGs[pg]
	if !ok || index < 0 || index >= len(cur.Drives) {
		return errs.Newf(errs.InvalidArgument, "controller.clear", "", "placement group %d has no shard %d", pg, index)
	}
	if id := plan.BlockingDrive(t, &cur, index); !id.IsZero() && cur.Epoch == epoch {
		d := t.Drives[id]
		return errs.Newf(errs.Unavailable, "controller.clear", "",
			"placement group %d cannot be completed until drive %s:%s, which is down, has returned, was replaced or was retired",
			pg, d.Node, d.Path)
	}
	row := sysstate.PGToRow(&cur)
	row.DirtySince[index], row.Previous[index] = 0, nil
	_, err = pl.view.propose(ctx, &metapb.SysCommand{Op: &metapb.SysCommand_UpdatePg{UpdatePg: &metapb.UpdatePGOp{Pg: row, IfEpoch: uint64(epoch)}}})
	return err
}
