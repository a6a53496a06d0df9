package core

import (
	"context"
	"maps"
	"slices"

	"cairn/server/recovery/offsite"
	"cairn/server/recovery/offsite/repository"
	"cairn/server/recovery/offsite/tier"
	"cairn/server/status"
	"cairn/storage"
	"cairn/storage/base/errs"
)

// AssignBucket assigns classes to a bucket elsewhere. The mover then moves their data. passphrase may be empty, as in
// offsite.Service.Attach.
func (c *Core) AssignBucket(ctx context.Context, assign, passphrase string) (status.MediaPlan, error) {
	a, err := tier.ParseAssignment(assign)
	if err == nil && len(a.Out) == 0 {
		err = errs.New(errs.InvalidArgument, "media", "", "the list assigns no bucket: specify CLASS=SITE/BUCKET")
	}
	if err != nil {
		return status.MediaPlan{}, err
	}
	plan, err := c.AssignMedia(ctx, status.MediaRequest{Assign: assign, Plan: true})
	if err != nil {
		return plan, err
	}
	attached, err := c.Offsite.Attach(ctx, a.To, passphrase)
	if err != nil {
		return plan, err
	}
	plan.Passphrase = attached.Passphrase
	return c.assignPlaces(ctx, &a, plan)
}

// assignPlaces records the moves of a plan.
func (c *Core) assignPlaces(ctx context.Context, a *tier.Assignment, plan status.MediaPlan) (status.MediaPlan, error) {
	if len(plan.Moves) == 0 {
		return plan, nil
	}
	var former map[storage.StorageClass]*offsite.Attachment
	err := c.Offsite.Change(ctx, func(all []*offsite.Attachment) error {
		former = a.Changes(all)
		a.Apply(all)
		return nil
	})
	if err != nil {
		return plan, err
	}
	for _, left := range former {
		if left != nil { // if its provider is gone, that has the data taken from the backup
			_, _ = c.Offsite.RequestRound(ctx, left.ID) // otherwise, the daily one follows
		}
	}
	plan.Changed = true
	for _, m := range plan.Moves {
		c.env.Logger.Info("place of storage class changed", "class", m.Class, "from", m.From, "to", m.To, "bytes", m.Bytes)
	}
	return plan, nil
}

// planPlaces adds the classes that are off-site to a plan, and the moves of an assignment. It returns the bytes of each class
// that must then come home, or nil if the assignment adds none. It sends no request to a provider.
func (c *Core) planPlaces(
	ctx context.Context, a *tier.Assignment, usage *status.Usage, plan *status.MediaPlan,
) (returning map[storage.StorageClass]int64, err error) {
	all, err := c.Offsite.Attachments(ctx)
	if err == nil && len(a.Out) > 0 {
		_, err = c.Sites.Get(ctx, a.To.Site)
	}
	if err != nil || len(all)+len(a.Out) == 0 {
		return nil, err
	}
	changes := a.Changes(all)
	if err := a.CheckBackup(all); err != nil {
		return nil, err
	}
	if len(a.Out) > 0 && len(tier.PlacesOf(all)) == 0 {
		if err := c.CheckOffsiteMemory(); err != nil {
			return nil, err
		}
	}
	progress, err := c.Mover.Status(ctx)
	if err == nil && progress.Classes == nil && len(changes) > 0 {
		progress.Classes, err = c.Mover.ClassBytes(ctx)
	}
	if err != nil {
		return nil, err
	}
	describePlaces(all, &progress, plan)
	for _, class := range slices.Sorted(maps.Keys(changes)) {
		plan.Moves = append(plan.Moves, planMove(class, changes[class], a, progress.Classes[class], usage))
	}
	if backup := offsite.BackupOf(all); backup != nil && backup.Location != a.To && len(changes) > 0 {
		isCopied := func(class storage.StorageClass) bool { return !slices.Contains(backup.Backup.Without, class) }
		plan.BackupReads = slices.ContainsFunc(a.Out, isCopied)
	}
	if len(changes) == 0 || len(a.Out) > 0 {
		return nil, nil
	}
	returning = map[storage.StorageClass]int64{}
	for class, bytes := range progress.Classes {
		if changes[class] != nil || tier.AttachmentOf(all, class) == nil {
			returning[class] = bytes.Offsite
		}
	}
	return returning, nil
}

func describePlaces(all []*offsite.Attachment, progress *tier.Status, plan *status.MediaPlan) {
	for _, class := range slices.Sorted(maps.Keys(tier.PlacesOf(all))) {
		bytes := progress.Classes[class]
		plan.Offsite = append(plan.Offsite, status.ClassOffsite{
			Class: string(class), Location: tier.AttachmentOf(all, class).Location.String(), OffsiteBytes: bytes.Offsite, LocalBytes: bytes.Local,
		})
	}
	if plan.ReturningBytes = progress.HomeBytes; progress.Failure != nil {
		plan.MoveProblem = progress.Failure.Why
	}
}

// planMove estimates the move of a class from its present attachment, or from the drives if that is nil.
func planMove(
	class storage.StorageClass, from *offsite.Attachment, a *tier.Assignment, bytes tier.ClassBytes, usage *status.Usage,
) status.ClassMove {
	m := status.ClassMove{Class: string(class), Bytes: bytes.Offsite, DownloadBytes: bytes.Offsite}
	m.Reads = readsOf(class, bytes.Offsite, usage)
	if from != nil {
		m.From = from.Location.String()
	}
	if len(a.Out) == 0 {
		return m
	}
	m.To, m.Bytes = a.To.String(), bytes.Offsite+bytes.Local
	m.Writes = packsOf(m.Bytes)
	if !tier.IsArchive(class) {
		m.Reads += m.Writes
		m.DownloadBytes += m.Bytes
	}
	return m
}

// readsOf estimates the requests that fetch the off-site bytes of a class.
func readsOf(class storage.StorageClass, bytes int64, usage *status.Usage) int64 {
	const partBytes = 8 << 20 // of aws-cli; each part is read with a request of its own
	for _, u := range usage.Classes {
		if u.Class == string(class) && bytes > 0 {
			return u.Objects + u.Versions + u.HistoryVersions + bytes/partBytes
		}
	}
	return 0
}

// packsOf estimates the files for some data. They are usually at least half full.
func packsOf(bytes int64) int64 {
	return (bytes + repository.PackBytes/2 - 1) / (repository.PackBytes / 2)
}
