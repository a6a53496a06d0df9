package offsite

import (
	"context"
	"errors"
	"sync"
	"time"

	"cairn/server/recovery/offsite/repository"
	"cairn/storage/base/retry"
	"cairn/storage/base/worker"
)

const (
	day       = 24 * time.Hour
	pollEvery = 5 * time.Second
	// After a failure, the next round begins after a pause from failurePauseMin to failurePauseMax.
	failurePauseMin, failurePauseMax = 10 * time.Second, 15 * time.Minute
	// repairAfter is the interval of backups while the last one lacks objects that could not be read.
	repairAfter = time.Hour
)

// Wake makes this node check at once whether a round is due.
func (s *Service) Wake() {
	select {
	case s.wake <- struct{}{}:
	default:
	}
}

// Run writes the rounds that are due while this node leads the system group, until ctx ends. Each repository has its own
// goroutine, so that a first backup of several days does not hold up a tier.
func (s *Service) Run(ctx context.Context) {
	var rounds sync.WaitGroup
	var running sync.Map // of repository.ID
	defer rounds.Wait()
	for ctx.Err() == nil {
		all, err := s.Attachments(ctx)
		if err == nil {
			err = s.recordActivity(ctx, all)
		}
		for _, a := range all {
			if _, busy := running.Load(a.ID); busy || !s.cfg.Leads() {
				continue
			}
			st, stateErr := s.State(ctx, a.ID)
			if err = errors.Join(err, stateErr); stateErr != nil || !isDue(all, a, st, s.cfg.Now()) || s.cfg.Confirmed(ctx) != nil {
				continue
			}
			running.Store(a.ID, true)
			rounds.Go(func() {
				defer running.Delete(a.ID)
				if s.runRound(ctx, all, a) == nil {
					defer s.Wake()
				}
			})
		}
		worker.Report(ctx, err)
		retry.SleepOrWake(ctx, pollEvery, s.wake)
	}
}

// tierKeepDays returns the retention of tier rounds. It covers the backup's rounds even if one could not leave its pin.
func tierKeepDays(all []*Attachment) int {
	if a := BackupOf(all); a != nil {
		return max(DefaultKeepDays, a.Backup.KeepDays)
	}
	return DefaultKeepDays
}

// InUse reports whether the store needs the repository, or still has files there that it will prune.
func InUse(all []*Attachment, a *Attachment, st *State, now time.Time) bool {
	const pruningDays = 4 // the graces of package repository, and the interval of rounds
	drains := !st.Named.IsZero() && now.Sub(st.Named) < time.Duration(tierKeepDays(all)+pruningDays)*day
	return a.Backup != nil || len(a.Classes) > 0 || drains || st.Last != nil && st.Last.OnlyBytes > 0
}

// isDue reports whether a round should begin. Times in the future count as past, because a clock was wrong.
func isDue(all []*Attachment, a *Attachment, st *State, now time.Time) bool {
	last, every := st.Last, day
	if a.Backup != nil {
		last, every = st.Backup, a.Backup.Every
	}
	if a.Backup != nil && last != nil && last.Totals.Absent > 0 {
		every = min(every, repairAfter)
	}
	switch f := st.RoundFailure; {
	case f != nil && now.Sub(f.At).Abs() < retry.Delay(failurePauseMin, failurePauseMax, f.Count):
		return false
	case !InUse(all, a, st, now) && len(st.Released) == 0 && (st.Requested == st.Served || st.Last == nil || st.Last.Name.Kind != repository.Tier):
		return false
	}
	return last == nil || st.Requested > st.Served || now.Sub(last.Began).Abs() >= every
}
