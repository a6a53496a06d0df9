package history

import (
	"cmp"
	"context"
	"time"

	"cairn/s3api/objects/rows"
	"cairn/server/status"
	"cairn/storage"
)

// ScanRows is the size of a page.
const ScanRows = scanRows

// ApplyUnsaved changes the keys of the next batch like a node that crashes before it saves the progress. It calls
// meanwhile between the read and the changes.
func (r *Restorer) ApplyUnsaved(ctx context.Context, meanwhile func()) error {
	return r.applyUnsaved(ctx, ctx, meanwhile)
}

func (r *Restorer) applyUnsaved(ctx, copying context.Context, meanwhile func()) error {
	var running *job
	if err := eachJob(ctx, r.cfg.Meta, runningPrefix, func(_ string, j *job, _ error) { running = j }); err != nil {
		return err
	}
	b, err := r.readBatch(ctx, running, false)
	if err != nil {
		return err
	}
	meanwhile()
	return b.apply(ctx, copying, false)
}

// AgeResult moves the end of a bucket's latest restore into the past, and removes old results.
func (r *Restorer) AgeResult(ctx context.Context, bucket string, by time.Duration) error {
	err := r.change(ctx, func(t *rows.Tx) error {
		j, err := rows.Get[job](t, endedPrefix+bucket)
		if err != nil {
			return err
		}
		j.FinishedMS -= by.Milliseconds()
		return t.Put(endedPrefix+bucket, j)
	})
	return cmp.Or(err, r.pruneResults(ctx))
}

// ChangeEra makes a running restore look like one from a metadata backup.
func (r *Restorer) ChangeEra(ctx context.Context, bucket string, started time.Time) error {
	_, err := r.update(ctx, bucket, started.UnixMilli(), func(j *job) { j.Era++ })
	return err
}

// ApplyWithoutCopies changes the keys of the next batch like a node that crashes before its first copy.
func (r *Restorer) ApplyWithoutCopies(ctx context.Context) error {
	copying, stop := context.WithCancel(ctx)
	return r.applyUnsaved(ctx, copying, stop)
}

// SetFreeBytes replaces the space of the drives.
func (r *Restorer) SetFreeBytes(free map[storage.StorageClass]int64) {
	r.cfg.FreeBytes = func(context.Context) map[storage.StorageClass]int64 { return free }
}

// StatusInFormat4 returns the status of a finished restore whose gaps are only in its tally, as in that format.
func StatusInFormat4(gap string) *status.RestoreJob {
	j := &job{FinishedMS: 1}
	j.Tally.addNote(gapNote, gap)
	return j.status()
}
