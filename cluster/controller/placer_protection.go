package controller

import (
	"context"
	"log/slog"
	"maps"
	"slices"
	"sync"
	"time"

	"cairn/cluster/meta/sysstate"
	"cairn/cluster/plan"
	"cairn/proto/metapb"
	"cairn/storage"
	"cairn/storage/placement"
	"cairn/storage/topology"
)

// sizeReviewEvery is the interval of adaptToSizes while the topology stays the same: file systems can grow, and data
// can be deleted.
const sizeReviewEvery = time.Minute

// SetProtection replaces the levels from with those of to. Groups that do not reach them are closed afterwards, and
// their data is rewritten. Errors: Conflict (the levels are no longer from), Unavailable.
func (pl *placer) SetProtection(ctx context.Context, from, to topology.Protection) error {
	op := &metapb.SetProtectionOp{Protection: sysstate.ProtectionToRows(to), IfProtection: sysstate.ProtectionToRows(from)}
	if _, err := pl.view.propose(ctx, &metapb.SysCommand{Op: &metapb.SysCommand_SetProtection{SetProtection: op}}); err != nil {
		return err
	}
	pl.drives.refresh(ctx)
	return nil
}

// sizeReview records what adaptToSizes has last worked on.
type sizeReview struct {
	version uint64 // of the topology for which groups were added
	sizes   map[storage.DriveID]int64
	at      time.Time // when the level was reviewed for sizes
}

// adaptToSizes adapts the automatic level, the use of media and the placement groups to the sizes of the drives.
func (pl *placer) adaptToSizes(ctx context.Context, last *sizeReview, t *topology.Topology, spaces placement.Spaces) {
	sizes, known := spaces.Sizes(placement.ShardDrives(t))
	if !known {
		return
	}
	if !maps.Equal(sizes, last.sizes) || time.Since(last.at) >= sizeReviewEvery {
		load := sync.OnceValue(func() placement.Load { return pl.queryLoad(ctx, t, spaces) })
		next, decided := plan.AdaptToDrives(t, sizes, load)
		if next.Equal(t.Protection) {
			var counted bool
			next, counted = plan.AdaptToMedia(t, load)
			decided = decided && counted
		}
		if !next.Equal(t.Protection) {
			pl.adaptLevel(ctx, t.Protection, next)
			return
		}
		down := slices.ContainsFunc(placement.ShardDrives(t), func(d topology.Drive) bool { return d.State == topology.DriveDown })
		if decided || down { // otherwise, a drive that has just joined will respond soon
			*last = sizeReview{sizes: sizes, at: time.Now()}
		}
	}
	if t.Version != last.version {
		last.version = t.Version
		pl.addGroups(ctx, "unequal drives", plan.LayerPGs(t, pl.cfg.Classes, spaces))
	}
}

func (pl *placer) adaptLevel(ctx context.Context, from, to topology.Protection) {
	if err := pl.SetProtection(ctx, from, to); err != nil {
		if ctx.Err() == nil {
			pl.logOnce("protection", slog.LevelWarn, "cannot adapt the protection to the drives yet: "+err.Error())
		}
		return
	}
	pl.log.Info("adapted the protection to the drives", "drives", to.Store.Drives, "node", to.Store.Nodes, "node_and_drive", to.Store.ExtraDrive,
		"class_drives", to.ClassDrives, "displaced_classes", slices.Sorted(maps.Keys(to.Displaced)))
}

// addOutageGroups creates the temporary placement groups that writers need while a drive is down.
func (pl *placer) addOutageGroups(ctx context.Context, t *topology.Topology) {
	pl.addGroups(ctx, "writes while a drive is down", plan.OutagePGs(t, pl.cfg.Classes))
}

// addGroups records new placement groups, if there are any. After a failure, the caller finds them missing again.
func (pl *placer) addGroups(ctx context.Context, purpose string, pgs []topology.PG) {
	if len(pgs) == 0 {
		return
	}
	op := &metapb.PutPGsOp{}
	for i := range pgs[:min(len(pgs), pgsPerCommand)] {
		op.Pgs = append(op.Pgs, sysstate.PGToRow(&pgs[i]))
	}
	if _, err := pl.view.propose(ctx, &metapb.SysCommand{Op: &metapb.SysCommand_PutPgs{PutPgs: op}}); err != nil {
		if ctx.Err() == nil {
			pl.logOnce(purpose, slog.LevelWarn, "cannot create placement groups for "+purpose+" yet: "+err.Error())
		}
		return
	}
	pl.logOnce(purpose, slog.LevelInfo, "")
	pl.log.Info("created placement groups", "for", purpose, "groups", len(op.Pgs))
	pl.drives.refresh(ctx)
}
