package core

import (
	"slices"
	"time"

	"cairn/server/recovery/offsite/tier"
	"cairn/storage"
	"cairn/storage/base/errs"
	"cairn/storage/base/worker"
	"cairn/storage/chunkio/rewrite"
	"cairn/storage/placement"
)

// makeMover creates c.Mover, and returns its options.
func (c *Core) makeMover() worker.Options {
	rows, every := c.rangeRows(), min(time.Minute, max(c.LifecycleDay()/10, 100*time.Millisecond))
	rows.Hidden = true
	c.Mover = tier.New(tier.Config{
		Offsite: c.Offsite, Meta: c.Meta, Rows: rows, Cluster: c.Controller, Confirmed: c.Failover.MayExpire, CheckSpace: c.checkSpaceAtHome,
		Rewriter: &rewrite.Rewriter{
			Plane: c.Bodies, Shards: c.Chunks, Propose: c.Meta.Rewrite, BirthMS: c.Meta.NowMS, Topology: c.Controller.Topology,
		},
		MemoryBytes: c.Memory.Transfers / 4, Every: every, Logger: c.env.Logger,
	})
	return worker.Options{Interval: min(2*time.Second, every), BackoffMax: every}
}

// checkSpaceAtHome returns DriveFull if data that comes home would take the last space from the clients.
func (c *Core) checkSpaceAtHome(class storage.StorageClass) error {
	spaces := c.Controller.Spaces()
	if err := c.admitUpload(class); err != nil || spaces == nil {
		return err
	}
	t := c.Controller.Topology()
	for _, target := range []storage.StorageClass{placement.SameTarget(class), storage.Standard} {
		hasGroups := false
		for _, pg := range t.PGs {
			if placement.SameTarget(pg.Class) != target || pg.Closed {
				continue
			}
			if !slices.ContainsFunc(pg.Drives, func(id storage.DriveID) bool { return (*spaces)[id].NearlyFull() }) {
				return nil
			}
			hasGroups = true
		}
		if hasGroups {
			return errs.Newf(errs.DriveFull, "", "", "the drives of %s are nearly full: add drives, or delete objects", class)
		}
	}
	return nil
}
