package history

import (
	"bytes"
	"cmp"
	"context"
	"maps"
	"sync"
	"time"

	"cairn/s3api/objects/rows"
	"cairn/storage"
	"cairn/storage/base/errs"
	"cairn/storage/base/pulse"
	"cairn/storage/base/retry"
	"cairn/storage/base/worker"
)

const (
	pollInterval = 2 * time.Second // for jobs that other nodes have started or canceled
	parallelJobs = 4
	waitingJobs  = 64 // in addition, so that a slow link does not delay the restores of other buckets
	copyTries    = 6
	resultKept   = 90 * 24 * time.Hour
)

// activeJob is a job that this node runs.
type activeJob struct {
	stopCopying context.CancelFunc
	ended       context.Context
}

func (r *Restorer) poke() {
	select {
	case r.wake <- struct{}{}:
	default:
	}
}

// Run carries out the restores while this node leads the system group, until ctx ends.
func (r *Restorer) Run(ctx context.Context) {
	var wg sync.WaitGroup
	defer wg.Wait()
	active := map[string]activeJob{}
	waiting := 0 // those of them that waited for other sites in the last round
	for pruned := time.Now(); ctx.Err() == nil; retry.SleepOrWake(ctx, pulse.After(pollInterval), r.wake) {
		maps.DeleteFunc(active, func(_ string, a activeJob) bool { return a.ended.Err() != nil })
		if !r.cfg.Leads() {
			for _, a := range active {
				a.stopCopying()
			}
			worker.Report(ctx, nil)
			continue
		}
		if time.Since(pruned) >= time.Hour {
			pruned = time.Now()
			worker.Fail(ctx, r.pruneResults(ctx))
		}
		waited := waiting
		waiting = 0
		worker.Report(ctx, eachJob(ctx, r.cfg.Meta, runningPrefix, func(key string, j *job, damage error) {
			a, runs := active[key]
			if runs && damage == nil && j.AppliedMS != 0 {
				waiting++
			}
			switch {
			case damage != nil:
				worker.Fail(ctx, damage)
			case runs && j.Canceled:
				a.stopCopying()
			case !runs && (len(active)-min(waited, waitingJobs) < parallelJobs || j.Canceled):
				running, end := context.WithCancel(ctx)
				copying, stop := context.WithCancel(running)
				active[key] = activeJob{stop, running}
				wg.Go(func() {
					defer r.poke()
					defer end()
					r.runJob(running, copying, j)
				})
			}
		}))
	}
}

// runJob returns when the job has ended, or after the batch in which copying has.
func (r *Restorer) runJob(ctx, copying context.Context, j *job) {
	for failures := 0; j != nil && j.FinishedMS == 0; {
		var err error
		if j, err = r.step(ctx, copying, j, failures+1 >= copyTries); err == nil {
			failures = 0
		} else {
			failures++
			worker.Fail(copying, err)
			retry.Sleep(copying, retry.Delay(time.Second, 30*time.Second, failures))
		}
		if copying.Err() != nil {
			break
		}
	}
	if j != nil && j.FinishedMS != 0 {
		s := j.status()
		r.cfg.Logger.Info("bucket restore ended", "bucket", s.Bucket, "state", s.State, "at", s.At, "started", s.Started,
			"changed", s.Changed(), "skipped", s.Skipped, "failed", s.Failed)
	}
}

// step restores one batch and saves the progress. Even with an error, it returns the job's latest known state, or nil
// if another node has ended it.
func (r *Restorer) step(ctx, copying context.Context, from *job, lastTry bool) (*job, error) {
	if from.AppliedMS != 0 {
		return r.compareSites(ctx, copying, from)
	}
	var b *batch
	var appliedMS int64
	var failure error
	if !from.Canceled {
		b, failure = r.readBatch(copying, from, lastTry)
	}
	final := errs.Is(failure, errs.InvalidState) || errs.Is(failure, errs.NoSuchBucket)
	if b != nil {
		failure = b.apply(ctx, copying, lastTry)
	}
	if b == nil && (final || from.Canceled) { // an outage must not prevent this end
		worker.Fail(ctx, r.abortUploads(ctx, from))
	} else if b != nil && failure == nil && b.next == "" {
		failure = r.abortUploads(ctx, from)
		if failure == nil && b.bucket.Replication != nil {
			appliedMS, failure = b.markNow(ctx)
		}
	}
	saved, err := r.update(ctx, from.Request.Bucket, from.StartedMS, func(j *job) {
		if !bytes.Equal(j.Next, from.Next) || j.AppliedMS != 0 { // another node has counted this batch
			return
		}
		if j.Error = ""; failure != nil && copying.Err() == nil {
			j.Error = errs.Message(failure)
		}
		if b != nil && (failure == nil || j.Canceled) {
			j.Tally.add(b.keysWith(noChange))
			j.Next, j.Warnings, j.losses = []byte(b.next), b.warnings(), b.losses
			j.Checking += b.checking
		}
		complete := b != nil && failure == nil && b.next == ""
		if complete && appliedMS != 0 {
			j.AppliedMS = appliedMS
		} else if complete || final || from.Canceled {
			j.FinishedMS, j.Canceled = r.cfg.Meta.NowMS(), !complete
		}
	})
	switch {
	case err != nil:
		return from, err
	case final:
		return saved, nil
	}
	return saved, failure
}

// abortUploads removes what interrupted multipart copies have left, also of keys that were not tried again.
func (r *Restorer) abortUploads(ctx context.Context, j *job) error {
	q := j.Request
	reverter, err := r.cfg.Objects.Reverter(ctx, q.Bucket)
	if err == nil {
		err = reverter.AbortUploads(ctx, storage.Key(cmp.Or(q.Key, q.Prefix)), q.Key != "", uint64(j.StartedMS))
	}
	if errs.Is(err, errs.NoSuchBucket) {
		return nil
	}
	return err
}

// pruneResults removes old results, because they name keys, and their buckets may be gone.
func (r *Restorer) pruneResults(ctx context.Context) error {
	old := func(j *job) bool {
		return j != nil && r.cfg.Meta.Time().ReachedMS(j.FinishedMS+resultKept.Milliseconds())
	}
	return eachJob(ctx, r.cfg.Meta, endedPrefix, func(key string, j *job, damage error) {
		if damage != nil || !old(j) {
			return
		}
		worker.Fail(ctx, r.change(ctx, func(t *rows.Tx) error {
			if j, err := rows.Get[job](t, key); err != nil || !old(j) {
				return err
			}
			return t.Remove(key)
		}))
	})
}
