package offsite

import (
	"context"
	"errors"
	"sync"
	"time"

	"cairn/storage/base/retry"
	"cairn/storage/base/worker"
)

const (
	day       = 24 * time.Hour
	pollEvery = 5 * time.Second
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
			if err = errors.Join(err, stateErr); stateErr != nil {
				continue
			}
			work := s.workFor(ctx, a, st)
			if work == nil {
				continue
			}
			running.Store(a.ID, true)
			rounds.Go(func() {
				defer running.Delete(a.ID)
				if work(ctx, all, a) == nil {
					defer s.Wake()
				}
			})
		}
		worker.Report(ctx, err)
		retry.SleepOrWake(ctx, pollEvery, s.wake)
	}
}

// workFor returns what is due in a repository, or nil.
func (s *Service) workFor(ctx context.Context, a *Attachment, st *State) func(context.Context, []*Attachment, *Attachment) error {
	switch now := s.cfg.Now(); {
	case st.needsLease() && s.takeLeaseTurn(a.ID, leaseNeed{s.cfg.Confirmed(ctx) == nil, st.OnlyBytes}):
		return s.renewLease
	case st.RoundFailure.pauses(now):
		return nil
	case st.Relinked != s.cfg.Meta.Era():
		return s.runRelink
	case !isDue(a, st, now), a.getsRounds() && s.cfg.Confirmed(ctx) != nil:
		return nil
	}
	return s.runRound
}

// tierKeepDays returns the retention of tier rounds. It covers the backup's rounds that only name the data of a tier.
func tierKeepDays(all []*Attachment) int {
	if a := BackupOf(all); a != nil {
		return max(DefaultKeepDays, a.Backup.KeepDays)
	}
	return DefaultKeepDays
}

// InUse reports whether the store or its last backup needs the repository, or may need it.
func InUse(all []*Attachment, a *Attachment, st *State) bool {
	return a.getsRounds() || st.OnlyBytes > 0 || st.Requested > st.Served || (st.Pinned && BackupOf(all) != nil)
}

// isDue reports whether a round or survey should begin. Times in the future count as past, because a clock was wrong.
func isDue(a *Attachment, st *State, now time.Time) bool {
	isOlder := func(t time.Time, age time.Duration) bool { return now.Sub(t).Abs() >= age }
	switch {
	case st.Requested > st.Served:
		return true
	case !a.getsRounds():
		return st.OnlyBytes > 0 && isOlder(st.Surveyed, day)
	case a.Backup == nil:
		return st.Last == nil || isOlder(st.Last.Began, day)
	case st.Backup == nil:
		return true
	}
	return isOlder(st.Backup.Began, a.Backup.Every) || (st.Backup.Totals.Absent > 0 && isOlder(st.Backup.Began, repairAfter))
}
