package history

import (
	"cmp"
	"context"
	"slices"
	"time"

	"cairn/cluster/meta/sysstate"
	"cairn/s3api/objects"
	"cairn/s3api/objects/rows"
	"cairn/server/status"
	"cairn/storage"
	"cairn/storage/base/errs"
	"cairn/storage/base/retry"
	"cairn/storage/topology"
)

const (
	jobPrefix     = "restore/"
	runningPrefix = jobPrefix + "running/"
	endedPrefix   = jobPrefix + "ended/"
)

// job is the stored state of a restore.
type job struct {
	Request    status.RestoreRequest `json:"request"`
	User       string                `json:"user"`
	Principal  string                `json:"principal"` // for events
	Era        topology.Era          `json:"era"`
	StartedMS  int64                 `json:"started"`
	FinishedMS int64                 `json:"finished"`
	Canceled   bool                  `json:"canceled"` // the node that runs it then ends it
	Next       []byte                `json:"next"`     // all keys before this one are in Tally
	Tally      tally                 `json:"tally"`
	Warnings   []string              `json:"warnings"`
	Error      string                `json:"error"`

	// Gaps is as in status.RestoreJob. Unsent and Differs say whether it has those of unsentWrites and compareSites.
	Gaps    []string `json:"gaps,omitempty"`
	Unsent  bool     `json:"unsent,omitempty"`
	Differs bool     `json:"differs,omitempty"`
	// AppliedMS is a range time after the last change. It is set when only the comparison with other sites remains.
	AppliedMS int64                   `json:"applied,omitempty"`
	Checking  time.Duration           `json:"checking,omitempty"`
	Earlier   []status.EarlierRestore `json:"earlier,omitempty"`
	// EarlierUnsent contains the earlier restores with Unsent that were not repeated before this one.
	EarlierUnsent []status.EarlierRestore `json:"earlier_unsent,omitempty"`

	losses *losses // of the previous batch at this node
}

// gapNote is the entry of a tally that holds the first gaps in rows from before format 5, which lack job.Gaps.
const gapNote = "gap"

func (j *job) setGaps(unseen, unsent []string) {
	j.Gaps, j.Unsent = slices.Concat(unseen, unsent), len(unsent) > 0
}

func (j *job) gaps() []string {
	if len(j.Gaps) > 0 {
		return j.Gaps
	}
	return j.Tally.Examples[gapNote]
}

func (j *job) status() *status.RestoreJob {
	out := &status.RestoreJob{
		RestoreRequest: j.Request, RestoreCounts: j.Tally.Counts, State: status.RestoreRunning, User: j.User,
		Started: timeOfMS(j.StartedMS), Warnings: j.Warnings, Notes: j.Tally.notes(^changeNotes), Error: j.Error,
		Gaps: slices.Concat(j.gaps(), j.Tally.senderGaps()), Comparing: j.AppliedMS != 0 && j.FinishedMS == 0, CheckSeconds: j.Checking.Seconds(), Earlier: j.Earlier,
	}
	if j.FinishedMS != 0 {
		out.State, out.Finished = status.RestoreDone, timeOfMS(j.FinishedMS)
		if j.Canceled {
			out.State = status.RestoreCanceled
		}
	}
	out.Exact = out.State == status.RestoreDone && !out.Incomplete() && len(out.Warnings) == 0
	return out
}

// earlierMax limits the earlier restores that a job names.
const earlierMax = 10

// follow takes over from the bucket's previous restore what an undo and the alarm need.
func (j *job) follow(previous *job, now topology.Time) {
	j.EarlierUnsent = previous.toRepeat()
	all, q := previous.Earlier, previous.Request
	if previous.Canceled || previous.Tally.Counts.Changed() > 0 {
		all = slices.Insert(all, 0, status.EarlierRestore{Prefix: q.Prefix, Key: q.Key, Started: timeOfMS(previous.StartedMS)})
	}
	j.Earlier = slices.DeleteFunc(all[:min(len(all), earlierMax)], func(e status.EarlierRestore) bool { return now.Reached(e.Started.Add(resultKept)) })
}

// Start begins a restore, or returns the same one if it is running. InvalidState: another one is.
func (r *Restorer) Start(ctx context.Context, who objects.Account, q status.RestoreRequest) (*status.RestoreJob, error) {
	s, err := r.selectPast(ctx, q)
	if err != nil {
		return nil, err
	}
	by, err := r.cfg.Objects.AuthorizeRevert(ctx, who, q.Bucket, storage.Key(cmp.Or(q.Key, q.Prefix)), q.Key != "", q.KeepPublic)
	if err != nil {
		return nil, err
	}
	if err := s.prepare(ctx); err != nil {
		return nil, err
	}
	j := &job{Request: s.RestoreRequest, User: who.DisplayName, Principal: by.Principal, Era: r.cfg.Meta.Era(), Warnings: s.warnings()}
	unsent, err := s.unsentWrites(ctx)
	if err != nil {
		return nil, err
	}
	j.setGaps(s.unseen, unsent)
	if j.StartedMS, err = s.markNow(ctx); err != nil {
		return nil, err
	}
	var out *status.RestoreJob
	err = r.change(ctx, func(t *rows.Tx) error {
		running, err := rows.Get[job](t, runningPrefix+q.Bucket)
		switch {
		case err != nil && !errs.Is(err, errs.Corrupt):
			return err
		case err != nil || running == nil || running.Request.BucketID != s.BucketID:
			if last, err := rows.Get[job](t, endedPrefix+q.Bucket); err == nil && last != nil && last.Request.BucketID == s.BucketID {
				j.follow(last, r.cfg.Meta.Time())
			}
			out = j.status()
			return t.Put(runningPrefix+q.Bucket, j)
		case running.Request == j.Request && !running.Canceled:
			out = running.status()
			return nil
		}
		return errs.Newf(errs.InvalidState, restoreOp, "", "another restore of bucket %s is running: wait for it, or run 'cairn bucket restore %s --cancel'", q.Bucket, q.Bucket)
	})
	r.poke()
	return out, err
}

// Job returns the running or latest restore of a bucket. NotFound: there is none.
func (r *Restorer) Job(ctx context.Context, bucket string) (*status.RestoreJob, error) {
	b, err := r.cfg.Meta.BucketNamed(ctx, bucket)
	if err != nil {
		return nil, err
	}
	var j *job
	err = r.cfg.Meta.System(ctx, func(v sysstate.Reader) (err error) {
		t := rows.New(v, restoreOp)
		if j, err = rows.Get[job](t, runningPrefix+bucket); j == nil && err == nil {
			j, err = rows.Get[job](t, endedPrefix+bucket)
		}
		return err
	})
	if err != nil {
		return nil, err
	}
	if j == nil || j.Request.BucketID != b.Id {
		return nil, errs.Newf(errs.NotFound, restoreOp, "", "bucket %s has no recent restore", bucket)
	}
	return j.status(), nil
}

// Cancel stops the restore of a bucket, if it is running, and waits until it changes no more keys.
func (r *Restorer) Cancel(ctx context.Context, bucket string) (*status.RestoreJob, error) {
	first, err := r.Job(ctx, bucket)
	if err != nil {
		return nil, err
	}
	if _, err := r.update(ctx, bucket, first.Started.UnixMilli(), func(j *job) { j.Canceled = true }); err != nil {
		return nil, err
	}
	r.poke()
	for pause := (retry.Backoff{Min: 10 * time.Millisecond, Max: time.Second}); pause.Wait(ctx); {
		if j, err := r.Job(ctx, bucket); err != nil || j.State != status.RestoreRunning || !j.Started.Equal(first.Started) {
			return j, err
		}
	}
	return nil, ctx.Err()
}

func (r *Restorer) change(ctx context.Context, fn func(*rows.Tx) error) error {
	return rows.Change(ctx, rows.Quiet(r.cfg.Meta), restoreOp, fn)
}

// update changes a running job. It returns the job, or nil if it was not running.
func (r *Restorer) update(ctx context.Context, bucket string, startedMS int64, fn func(*job)) (j *job, err error) {
	err = r.change(ctx, func(t *rows.Tx) (err error) {
		if j, err = rows.Get[job](t, runningPrefix+bucket); err != nil || j == nil || j.StartedMS != startedMS {
			j = nil
			return err
		}
		if fn(j); j.FinishedMS == 0 {
			return t.Put(runningPrefix+bucket, j)
		}
		return cmp.Or(t.Remove(runningPrefix+bucket), t.Put(endedPrefix+bucket, j))
	})
	return j, err
}

// eachJob calls fn with the jobs whose rows have a prefix, and with the reason if a row is damaged.
func eachJob(ctx context.Context, m rows.Meta, prefix string, fn func(key string, j *job, damage error)) error {
	for after := ""; ; {
		var page []sysstate.Identity
		err := m.System(ctx, func(v sysstate.Reader) (err error) {
			page, _, err = v.IdentityPage(prefix, after, sysstate.IdentityKeysMax)
			return err
		})
		if err != nil || len(page) == 0 {
			return err
		}
		for _, stored := range page {
			j := &job{}
			fn(stored.Key, j, rows.Decode(restoreOp, stored.Key, stored.Row.Value, j))
			after = stored.Key
		}
	}
}

// CheckJobs calls found for each damaged row of a restore. The next restore of its bucket replaces it.
func CheckJobs(ctx context.Context, m rows.Meta, found func(row, why string)) error {
	return eachJob(ctx, m, jobPrefix, func(key string, _ *job, damage error) {
		if damage != nil {
			found(key, errs.Message(damage))
		}
	})
}
