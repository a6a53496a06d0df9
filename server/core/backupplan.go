package core

import (
	"context"
	"slices"
	"time"

	"cairn/server/recovery/offsite"
	"cairn/server/recovery/offsite/repository"
	"cairn/server/recovery/offsite/tier"
	"cairn/server/status"
)

// PlanBackup checks the settings of a backup, and says what its next round fetches from tiers. It writes nothing to a provider.
// If the comparison with the last round fails, or takes longer than patience, the plan is rough. A patience of 0 has no limit.
func (c *Core) PlanBackup(
	ctx context.Context, at repository.Location, schedule offsite.Schedule, patience time.Duration,
) (plan status.BackupPlan, err error) {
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
	var last *offsite.Summary
	var backup repository.ID
	var archived int64
	for _, a := range all {
		if a.Location == at {
			st, err := c.Offsite.State(ctx, a.ID)
			if err != nil {
				return plan, err
			}
			backup, last = a.ID, st.Backup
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
	if last != nil && plan.DownloadBytes > 0 {
		if patience > 0 {
			var cancel context.CancelFunc
			ctx, cancel = context.WithTimeout(ctx, patience)
			defer cancel()
		}
		if downloads, err := c.Offsite.NextDownloads(ctx, all, backup, schedule); err == nil {
			return planOfDownloads(downloads, all, plan.Classes), nil
		}
		plan.Rough, plan.DownloadBytes = true, max(0, plan.DownloadBytes-last.Totals.TierFootprint)
	}
	if plan.DownloadBytes == 0 {
		plan.Reads = 0
	}
	plan.Retrievals = packsOf(min(archived, plan.DownloadBytes))
	return plan, nil
}

func planOfDownloads(downloads offsite.Downloads, all []*offsite.Attachment, classes []string) status.BackupPlan {
	plan := status.BackupPlan{Classes: classes, Reads: downloads.Objects}
	for _, a := range all {
		packs := downloads.Packs[a.ID]
		for use := range packs.All() {
			plan.DownloadBytes += use.Bytes
		}
		plan.Reads += int64(packs.Len()) // data can continue in the next pack
		if slices.ContainsFunc(a.Classes, tier.IsArchive) {
			plan.Retrievals += int64(packs.Len())
		}
	}
	return plan
}
