package core

import (
	"context"

	"cairn/server/console/links"
	"cairn/server/recovery/history"
	"cairn/server/status/overview"
	"cairn/storage"
)

// makeRestorer connects the restores of buckets with the services that own their effects.
func (c *Core) makeRestorer(tune *Tuning) {
	c.Restores = history.NewRestorer(history.RestorerConfig{
		Meta: c.Meta, Objects: c.Objects, Leads: c.Groups.LeadsSystem, Day: tune.HistoryDay, LifecycleDay: c.LifecycleDay(), Logger: c.env.Logger,
		LostWrites: c.lostWrites, VersionOf: c.repairMeta().VersionOf, PageRows: uint32(tune.PageRows),
		CheckChunk: c.checkChunk, CheckKeyService: c.Keys.CheckService, FreeBytes: c.freeBytesByClass,
		SitesWithUnsentWrites: c.Failover.SitesWithUnsentWrites, CompareRestored: c.Replication.CompareRestored,
		SharedKeys: func(ctx context.Context, bucket string) (func(string) bool, error) {
			return links.SharedKeys(ctx, c.Meta, bucket, c.Meta.Time())
		},
	})
}

// freeBytesByClass returns the room that the status shows for each class, or 0 if uploads are rejected already.
func (c *Core) freeBytesByClass(ctx context.Context) map[storage.StorageClass]int64 {
	t, spaces := c.Controller.Topology(), c.Controller.Spaces()
	if spaces == nil {
		return nil
	}
	free := map[storage.StorageClass]int64{}
	for _, m := range overview.Media(t, *spaces, c.driveStatus(t, c.looks(ctx, t), false), c.Chunks.Full).Classes {
		if class := storage.StorageClass(m.Class); c.admitUpload(class) != nil {
			free[class] = 0
		} else if m.UsableBytes != nil {
			free[class] = *m.UsableBytes
		}
	}
	return free
}
