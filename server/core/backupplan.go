package core

import (
	"context"
	"slices"

	"cairn/server/recovery/offsite"
	"cairn/server/recovery/offsite/repository"
	"cairn/server/recovery/offsite/tier"
	"cairn/server/status"
)

// PlanBackup checks the settings of a backup, and estimates what its next round fetches from tiers. It sends no request to a provider.
func (c *Core) PlanBackup(ctx context.Context, at repository.Location, schedule offsite.Schedule) (plan status.BackupPlan, err error) {
	if err := c.Offsite.CheckSchedule(ctx, at, schedule); err != nil {
		return plan, err
	}
	if _, err := c.Sites.Get(ctx, at.Site); err != nil {
		return plan, err
	}
	all, err := c.Offsite.Attachments(ctx)
	if err == nil && offsite.BackupOf(all) == nil {
		err = c.CheckOffsiteMemory()
	}
	if err != nil {
		return plan, err
	}
	progress, err := c.Mover.Status(ctx)
	if err != nil || len(progress.Classes) == 0 {
		return plan, err
	}
	usage := c.Status(ctx).Usage
	var copied, archived int64
	for _, a := range all {
		if a.Location == at {
			if copied, err = c.copiedTierBytes(ctx, a.ID); err != nil {
				return plan, err
			}
			continue
		}
		for _, class := range a.Classes {
			if slices.Contains(schedule.Without, class) {
				continue
			}
			bytes := progress.Classes[class].Offsite
			plan.Classes = append(plan.Classes, string(class))
			plan.DownloadBytes += bytes
			plan.Reads += readsOf(class, bytes, &usage)
			if tier.IsArchive(class) {
				archived += bytes
			}
		}
	}
	if plan.DownloadBytes = max(0, plan.DownloadBytes-copied); plan.DownloadBytes == 0 {
		plan.Reads = 0
	}
	plan.Retrievals = packsOf(min(archived, plan.DownloadBytes))
	return plan, nil
}

// copiedTierBytes returns how much data of tiers the last backup round in a repository has.
func (c *Core) copiedTierBytes(ctx context.Context, id repository.ID) (int64, error) {
	st, err := c.Offsite.State(ctx, id)
	if err != nil || st.Backup == nil {
		return 0, err
	}
	return st.Backup.Totals.TierFootprint, nil
}
