package offsite

import (
	"context"
	"fmt"
	"time"

	"cairn/s3api/kms"
	"cairn/server/recovery/offsite/repository"
	"cairn/server/recovery/offsite/snapshot"
	"cairn/server/status"
)

// A round has only the KMS keys that exist at its time. So the deletion of a key takes its objects out of all later rounds.

// endangeredKeys returns snapshot.Job.Keys: the keys that are deleted, or may be before the round ends.
func (r *round) endangeredKeys(ctx context.Context) (map[string]bool, error) {
	if r.kind != repository.Backup {
		return nil, nil
	}
	deletions, err := r.cfg.KeyDeletions(ctx)
	ids := map[string]bool{}
	for _, d := range deletions {
		ids[d.ID] = true
	}
	return ids, err
}

// countKeyless adds the versions whose key is deleted to the totals of a round that has read the keys.
func (r *round) countKeyless(ctx context.Context, totals *repository.Totals, uses snapshot.KeyUses) error {
	if len(uses) == 0 {
		return nil
	}
	deletions, err := r.cfg.KeyDeletions(ctx)
	for _, d := range deletions {
		if d.Done {
			totals.Keyless += uses[d.ID].Versions
			totals.LackingBytes += uses[d.ID].Bytes
		}
	}
	return err
}

// addKeyDeletions adds the keys that a backup is about to lose, and those that it has recently lost.
func addKeyDeletions(change *status.BackupChange, backup *Schedule, deletions []kms.Deletion, now time.Time) {
	var pending, deleted int
	var pendingAt, deletedAt time.Time
	for _, d := range deletions {
		switch {
		case !d.Done:
			pending, pendingAt = pending+1, later(pendingAt, d.At)
		case isRecent(d.At, now) && d.At.After(backup.Since):
			deleted, deletedAt = deleted+1, later(deletedAt, d.At)
		}
	}
	if pending > 0 {
		change.Add(pendingAt, fmt.Sprintf("will lose %s whose deletion is scheduled (see 'cairn keys list')", status.Plural(pending, "KMS key")))
	}
	if deleted > 0 {
		change.Add(deletedAt, fmt.Sprintf("lacks %s in its new rounds", status.Plural(deleted, "deleted KMS key")))
	}
}

func later(a, b time.Time) time.Time {
	if b.After(a) {
		return b
	}
	return a
}
