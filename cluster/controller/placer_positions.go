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
func (pl *placer) fillVacant(ctx context.Context, t *cluster.Topology) {
	for _, pg := range t.PGs {
		for i, id := range pg.Drives {
			if t.Drives[id].State != cluster.DriveRemoved {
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
// reencodeLoop), because clients may write to an open one. emptyBlockingGroups returns nil if anything else remains on
// the drives.
func (pl *placer) emptyBlockingGroups(ctx context.Context, t *cluster.Topology, l *plan.Removal) (idle []uint32) {
	left := plan.RemainsOn(t, l.Drives)
	if t.Format < cluster.Format2 || left.NoReplacement+left.Last == 0 || left.Moving+left.Replicas > 0 {
		return nil
	}
	busy := false
	plan.EachPosition(t, l.Drives, 0, func(pg *cluster.PG, _ int, _ plan.Obstacle) {
		switch id := uint32(pg.ID); {
		case busy || slices.Contains(idle, id):
		case pg.Closed && (pl.isDrained(ctx, t, pg) || pl.holdsOnlyUncommitted(ctx, t, pg)):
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
func (pl *placer) holdsOnlyUncommitted(ctx context.Context, t *cluster.Topology, pg *cluster.PG) bool {
	if pl.cfg.HoldsOnlyUncommitted == nil {
		return false
	}
	ctx, cancel := context.WithTimeout(ctx, groupCheckTimeout)
	defer cancel()
	stay, gone, needed := 0, 0, false
	for i, id := range pg.Drives {
		if d := t.Drives[id]; plan.IsLeaving(t, id) && d.State != cluster.DriveRemoved {
			gone++
			needed = needed || d.State == cluster.DriveActive || !pl.view.isLongDown(id)
		}
		if !plan.IsUp(t, id) {
			continue
		}
		// A writer that does not know yet that the group is closed must not add data after this check.
		if store := pl.drives.anyStore(id); store == nil || store.SetEpochs(ctx, map[storage.PGID]storage.Epoch{pg.ID: pg.Epoch}) != nil {
			return false
		}
		if !plan.IsLeaving(t, id) && pg.DirtySince[i] == 0 {
			stay++
		}
	}
	return (stay >= int(pg.Scheme.K) || !needed && gone < int(pg.Scheme.K)) && pl.cfg.HoldsOnlyUncommitted(ctx, t, pg)
}

// drain takes one step towards empty drives and describes the remaining data; "" means none.
func (pl *placer) drain(ctx context.Context, t *cluster.Topology, l *plan.Removal) string {
	goneMS := pl.cfg.Groups.Time().UnixMilli() - pl.cfg.VoterGrace.Milliseconds()
	plan.EachPosition(t, l.Drives, goneMS, func(pg *cluster.PG, i int, why plan.Obstacle) {
		if why != plan.NoObstacle || ctx.Err() != nil {
			return
		}
		to, _ := plan.Relocate(t, pg, i)
		if err := pl.movePosition(ctx, pg, i, to); err != nil && ctx.Err() == nil && !errs.Is(err, errs.Conflict) {
			pl.log.Warn("a position in a placement group cannot be moved yet", "pg", pg.ID, "index", i, "err", err)
		}
	})
	if left := l.Text(plan.RemainsOn(t, l.Drives)); left != "" {
		return fmt.Sprintf("%s is leaving: %s", l.Name, left)
	}
	return ""
}

// movePosition gives position i of a group to another drive. Resynchronisation fills it, and readers ask the drive
// before it until that is done.
func (pl *placer) movePosition(ctx context.Context, pg *cluster.PG, i int, to plan.Position) error {
	_, err := pl.view.propose(ctx, &metapb.SysCommand{Op: &metapb.SysCommand_UpdatePg{UpdatePg: moveOp(pg, i, to)}})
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
