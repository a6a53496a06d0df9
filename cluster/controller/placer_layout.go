package controller

import (
	"context"
	"fmt"
	"log/slog"
	"maps"
	"slices"
	"sync"
	"time"

	"cairn/cluster/plan"
	"cairn/storage"
	"cairn/storage/placement"
	"cairn/storage/topology"
)

// layoutReview is the latest review whose result is recorded. It is immutable.
type layoutReview struct {
	version    uint64 // of the topology
	input      string // what it depended on, apart from the space
	at         time.Time
	protection topology.Protection
	newDrives  []storage.DriveID
}

// reviewLayout records the result of plan.ReviewLayout. It reports whether t has that already, so that data may move.
func (pl *placer) reviewLayout(ctx context.Context, t *topology.Topology, spaces placement.Spaces) bool {
	last := pl.reviewed.Load()
	recent := last != nil && time.Since(last.at) < sizeReviewEvery
	if recent && last.version == t.Version {
		return true
	}
	r := &layoutReview{version: t.Version, at: time.Now(), protection: t.Protection, newDrives: plan.NewDrives(t)}
	if len(r.newDrives) > 0 && pl.drives.anyJoining(t) { // they are reviewed together
		return false
	}
	r.input = fmt.Sprint(placement.RemainingDrives(t), r.newDrives, t.Relink)
	if recent && last.input == r.input && last.protection.Equal(t.Protection) {
		r.at = last.at
		pl.reviewed.Store(r)
		return true
	}
	next, ok := plan.ReviewLayout(t, pl.cfg.Classes, spaces, sync.OnceValue(func() placement.Load { return pl.queryLoad(ctx, t, spaces) }))
	if !ok {
		return false
	}
	if !next.Equal(t.Protection) {
		if err := pl.SetProtection(ctx, t.Protection, next); err != nil {
			if ctx.Err() == nil {
				pl.logOnce("layout", slog.LevelWarn, "cannot adapt the layout to the hardware yet: "+err.Error())
			}
			return false
		}
		pl.log.Info("adapted the layout to the hardware", "waiting_drives", len(next.Layout.Waiting), "sharing_held", next.Layout.SharingHeld)
	}
	r.protection = next
	pl.reviewed.Store(r)
	if len(r.newDrives) > 0 {
		poke(pl.poked) // for growPGs
	}
	return next.Equal(t.Protection)
}

// isReviewed reports whether t says of each new drive whether it must wait, and of each replacement which disk it shares.
func (pl *placer) isReviewed(t *topology.Topology) bool {
	if !maps.Equal(plan.InheritedSharing(t), t.Protection.Layout.Disks) {
		return false
	}
	fresh, last := plan.NewDrives(t), pl.reviewed.Load()
	return len(fresh) == 0 || (last != nil && last.protection.Equal(t.Protection) && slices.Equal(last.newDrives, fresh))
}
