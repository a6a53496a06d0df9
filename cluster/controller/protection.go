package controller

import (
	"context"
	"log/slog"
	"time"

	"cairn/cluster"
	"cairn/cluster/plan"
	"cairn/cluster/sysstate"
	"cairn/proto/metapb"
	"cairn/storage"
	"cairn/storage/errs"
	"cairn/storage/placement"
)

// sizeReviewEvery is the interval of followSizes while the topology stays the same: file systems can grow, and data can
// be deleted.
const sizeReviewEvery = time.Minute

// SetProtection replaces the levels from with those of to. Groups that do not reach them are closed afterwards, and
// their data is rewritten. Errors: Conflict (the levels are no longer from, or the store's format is older than 4),
// Unavailable.
func (c *Controller) SetProtection(ctx context.Context, from, to cluster.Protection) error {
	if c.Topology().Format < cluster.Format4 {
		return errs.New(errs.Conflict, "protect", "", "the protection cannot be chosen until the upgrade is finalized: 'cairn status' shows what it waits for")
	}
	op := &metapb.SetProtectionOp{Protection: sysstate.ProtectionToRows(to), IfProtection: sysstate.ProtectionToRows(from)}
	if _, err := c.sys(ctx, &metapb.SysCommand{Op: &metapb.SysCommand_SetProtection{SetProtection: op}}); err != nil {
		return err
	}
	c.refresh(ctx)
	return nil
}

// sizeReview records when followSizes has last done its work.
type sizeReview struct {
	version uint64 // of the topology
	at      time.Time
}

// followSizes adapts the automatic level and the placement groups to the sizes of the drives.
func (c *Controller) followSizes(ctx context.Context, last *sizeReview, t *cluster.Topology, spaces placement.Spaces) {
	if t.Format < cluster.Format4 || t.Version == last.version && time.Since(last.at) < sizeReviewEvery {
		return
	}
	drives := plan.Homes(t)
	sizes, known := spaces.Sizes(drives)
	if !known {
		return
	}
	*last = sizeReview{t.Version, time.Now()}
	if !c.raiseAutoLevel(ctx, t, spaces, drives, sizes) {
		c.addGroups(ctx, "unequal drives", plan.LayerPGs(t, c.cfg.Classes, spaces))
	}
}

// raiseAutoLevel raises the automatic level if the drives allow more now, and if the stored data would fit. It reports
// whether it did.
func (c *Controller) raiseAutoLevel(ctx context.Context, t *cluster.Topology, spaces placement.Spaces, drives []cluster.Drive, sizes map[storage.DriveID]int64) bool {
	now := t.Protection.Store
	if now.Mode != cluster.LevelAuto || now.ExtraDrive {
		return false
	}
	best := placement.AutoLevel(drives, sizes)
	best.Drives, best.Nodes = max(best.Drives, now.Drives), best.Nodes || now.Nodes
	if best == now {
		return false
	}
	next, load := t.Protection.With("", best), c.load(ctx, t, spaces)
	if !plan.FitsEasily(t, next, load) {
		return false
	}
	if err := c.SetProtection(ctx, t.Protection, next); err != nil {
		if ctx.Err() == nil {
			c.note("protection", slog.LevelWarn, "cannot raise the protection for the new drives yet: "+err.Error())
		}
		return false
	}
	c.log.Info("the drives allow more protection, raised it", "drives", best.Drives, "node", best.Nodes, "node_and_drive", best.ExtraDrive)
	return true
}

// addOutageGroups creates the temporary placement groups that writers need while a drive is down.
func (c *Controller) addOutageGroups(ctx context.Context, t *cluster.Topology) {
	c.addGroups(ctx, "writes while a drive is down", plan.OutagePGs(t, c.cfg.Classes))
}

// addGroups records new placement groups, if there are any. After a failure, the caller finds them missing again.
func (c *Controller) addGroups(ctx context.Context, purpose string, pgs []cluster.PG) {
	if len(pgs) == 0 {
		return
	}
	op := &metapb.PutPGsOp{}
	for i := range pgs[:min(len(pgs), pgsAtOnce)] {
		op.Pgs = append(op.Pgs, sysstate.PGToRow(&pgs[i]))
	}
	if _, err := c.sys(ctx, &metapb.SysCommand{Op: &metapb.SysCommand_PutPgs{PutPgs: op}}); err != nil {
		if ctx.Err() == nil {
			c.note(purpose, slog.LevelWarn, "cannot create placement groups for "+purpose+" yet: "+err.Error())
		}
		return
	}
	c.note(purpose, slog.LevelInfo, "")
	c.log.Info("created placement groups", "for", purpose, "groups", len(op.Pgs))
	c.refresh(ctx)
}
