package restore

import (
	"context"
	"errors"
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
		return refuse("the bucket has no such round: --list shows the rounds")
	}
	expired := all.Expired()
	if before.IsZero() && slices.ContainsFunc(rounds, func(r repository.Round) bool { return !expired[r.RoundName] }) {
		rounds = slices.DeleteFunc(rounds, func(r repository.Round) bool { return expired[r.RoundName] }) // such as a forgotten clone's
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
		return repository.Round{}, errRivals(newest.RoundName, newest.Written, rival.RoundName, rival.Written)
	}
	return newest, nil
}

// checkNotEmptied rejects a round that has lost most of the data of an earlier one, as long as that can be restored instead.
func (r *Round) checkNotEmptied(all repository.Rounds) error {
	fuller := r.Fuller
	if fuller == nil || !slices.ContainsFunc(all, func(other repository.Round) bool { return other.RoundName == fuller.Name }) {
		return nil
	}
	return errs.Newf(errs.InvalidArgument, operation, "", "round %s has only %s, but round %s from %s has %s, "+
		"so the store may have been emptied by a mistake or an attack: choose one with --round",
		r.Name.Label(), status.Bytes(r.Totals.HeldBytes()), fuller.Name.Label(), status.Moment(fuller.Began), status.Bytes(fuller.Bytes))
}

// checkIsSuccessor compares the round with the last ones of other writers. It uses the clocks of the stores, because in a copy of the
// bucket, the provider's dates say nothing about their order.
func (r *Round) checkIsSuccessor(ctx context.Context, all repository.Rounds) error {
	seen := map[repository.Writer]bool{r.Name.Writer: true}
	for _, other := range slices.Backward(all.Restorable()) {
		if other.Kind != r.Name.Kind || seen[other.Writer] {
			continue
		}
		if seen[other.Writer] = true; all.Last(other.Writer, repository.Forgotten) != nil {
			continue
		}
		m, err := r.archive.Manifest(ctx, other.RoundName)
		isLost := errors.Is(err, repository.ErrMissing) || errors.Is(err, repository.ErrDamaged)
		if err != nil && !isLost {
			return err
		}
		if err == nil && m.Began.After(r.Began) {
			return errRivals(r.Name, r.Began, m.Name, m.Began)
		}
		if err == nil && m.Totals.Bytes > 2*r.Totals.Bytes { // someone may have started a backup instead of the restore
			return errs.Newf(errs.InvalidArgument, operation, "", "the newest round, %s, has only %s, but round %s of an earlier store "+
				"has %s: choose one with --round", r.Name.Label(), status.Bytes(r.Totals.Bytes), m.Name.Label(), status.Bytes(m.Totals.Bytes))
		}
	}
	return nil
}

func errRivals(one repository.RoundName, oneTime time.Time, other repository.RoundName, otherTime time.Time) error {
	return errs.Newf(errs.InvalidArgument, operation, "",
		"two stores have written to this bucket, so choose one with --round: %s is from %s, and %s from %s. --list shows all rounds",
		one.Label(), status.Moment(oneTime), other.Label(), status.Moment(otherTime))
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
