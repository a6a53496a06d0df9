package restore

import (
	"slices"
	"time"

	"cairn/server/recovery/offsite/repository"
	"cairn/server/status"
	"cairn/storage/base/errs"
)

// choose returns the round with a label. Without one, it returns the newest backup round that was complete by a time, or the
// newest tier round if the repository has no backup.
func choose(all repository.Rounds, label string, before time.Time) (repository.Round, error) {
	refuse := func(why string) (repository.Round, error) {
		return repository.Round{}, errs.New(errs.InvalidArgument, operation, "", why)
	}
	rounds := all.Restorable()
	if len(rounds) == 0 {
		return refuse("the bucket has no complete round, because the first one was never finished")
	}
	if label != "" {
		for _, r := range slices.Backward(rounds) {
			if r.Label() == label {
				return r, nil
			}
		}
		return refuse("the bucket has no such round, or it has expired: --list shows the rounds")
	}
	if slices.ContainsFunc(rounds, isBackup) {
		rounds = slices.DeleteFunc(rounds, func(r repository.Round) bool { return !isBackup(r) })
	}
	oldest := rounds[0]
	rounds = slices.DeleteFunc(rounds, func(r repository.Round) bool { return !before.IsZero() && r.Written.After(before) })
	if len(rounds) == 0 {
		return repository.Round{}, errs.Newf(errs.InvalidArgument, operation, "",
			"the oldest round was complete only at %s: choose a later time", status.ExactTime(oldest.Written))
	}
	newest := rounds[len(rounds)-1]
	if rival := rivalOf(all, rounds, newest); rival != nil {
		return repository.Round{}, errs.Newf(errs.InvalidArgument, operation, "",
			"two stores have written to this bucket at the same time, so choose one with --round: %s is from %s, and %s from %s. "+
				"--list shows all rounds", newest.Label(), status.Moment(newest.Written), rival.Label(), status.Moment(rival.Written))
	}
	return newest, nil
}

func isBackup(r repository.Round) bool { return r.Kind == repository.Backup }

// rivalOf returns the last candidate that another writer has written since the writer of the newest one began, or nil.
func rivalOf(all, candidates repository.Rounds, newest repository.Round) *repository.Round {
	first := all[slices.IndexFunc(all, func(r repository.Round) bool { return r.Writer == newest.Writer })]
	for _, r := range slices.Backward(candidates) {
		if r.Writer != newest.Writer && r.Written.After(first.Written) && all.Last(r.Writer, repository.Forgotten) == nil {
			return &r
		}
	}
	return nil
}
