package offsite

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"time"

	"cairn/s3api/kms"
	"cairn/s3api/objects/rows"
	"cairn/server/recovery/offsite/repository"
	"cairn/server/status"
	"cairn/storage"
	"cairn/storage/base/errs"
	"cairn/storage/topology"
)

// Defaults and limits of a Schedule.
const (
	DefaultEvery    = 24 * time.Hour
	DefaultKeepDays = 30
	EveryMin        = time.Minute
)

// weakenedFor is how long the status reports that a backup was weakened. No command ends that sooner, except one that undoes the
// change, because an intruder could give it too.
const weakenedFor = 7 * day

// Schedule says when backup rounds are written, and how long they stay.
type Schedule struct {
	Every    time.Duration `json:"every"`
	KeepDays int           `json:"keep_days"`
	Since    time.Time     `json:"since"`           // when the backup into this repository was started
	Store    string        `json:"store,omitempty"` // admin.Identity.Store of the provider, if that is a cairn store
	// Without are the classes whose data is not copied from their tiers, in ascending order.
	Without []storage.StorageClass `json:"without,omitempty" since:"9"`
}

// FormerBackup is the strongest schedule that a repository has had within weakenedFor before it was weakened.
type FormerBackup struct {
	Schedule Schedule  `json:"schedule"`
	Changed  time.Time `json:"changed"`
}

// isRecent reports whether the status mentions a change.
func isRecent(changed, now time.Time) bool { return now.Sub(changed).Abs() < weakenedFor }

// Check returns InvalidArgument with what to correct, or nil.
func (c Schedule) Check() error {
	if c.Every < EveryMin || c.KeepDays < 1 || c.KeepDays >= repository.KeepDaysMax {
		return errs.Newf(errs.InvalidArgument, operation, "",
			"the interval of a backup is at least a minute, and rounds are kept for 1 to %d days", repository.KeepDaysMax-1)
	}
	return nil
}

// weakenings returns in what next protects less than c, as predicates of a sentence about the backup. next may be nil.
func (c Schedule) weakenings(next *Schedule) (all []string) {
	if next == nil {
		return []string{"was stopped"}
	}
	if next.KeepDays < c.KeepDays {
		all = append(all, fmt.Sprintf("keeps new rounds for %s instead of %d", status.Plural(next.KeepDays, "day"), c.KeepDays))
	}
	if next.Every > max(c.Every, DefaultEvery) {
		all = append(all, "runs only every "+status.Span(next.Every))
	}
	for _, class := range next.Without {
		if !slices.Contains(c.Without, class) {
			all = append(all, "leaves out "+string(class))
		}
	}
	return all
}

// setBackup replaces the schedule with next, which may be nil, and remembers one that has protected more.
func (a *Attachment) setBackup(next *Schedule, now time.Time) {
	before := a.Backup
	if next != nil {
		if before == nil && a.wasJustWeakened(now) { // a start with less than before the stop is a further change
			before = &a.Former.Schedule
		}
		a.Stopped = nil
	} else if before != nil {
		a.Stopped = before
	}
	a.Backup = next
	if before == nil || len(before.weakenings(next)) == 0 {
		return
	}
	strongest := *before
	if a.wasJustWeakened(now) {
		former := a.Former.Schedule
		strongest.Every, strongest.KeepDays = min(before.Every, former.Every), max(before.KeepDays, former.KeepDays)
		isCopied := func(class storage.StorageClass) bool { return !slices.Contains(former.Without, class) }
		strongest.Without = slices.DeleteFunc(slices.Clone(before.Without), isCopied)
	}
	a.Former = &FormerBackup{Schedule: strongest, Changed: now}
}

func (a *Attachment) wasJustWeakened(now time.Time) bool {
	return a.Former != nil && isRecent(a.Former.Changed, now)
}

// hasInterrupted reports whether the backup has come here from another repository, and has returned there.
func (a *Attachment) hasInterrupted(other *Attachment) bool {
	interrupted := cmp.Or(other.Backup, other.Stopped)
	if a.Stopped == nil || a.Former == nil || interrupted == nil || other.Former == nil {
		return false
	}
	hasReturned := other.Backup != nil || other.Former.Changed.After(a.Former.Changed)
	return hasReturned && interrupted.Since.Before(a.Stopped.Since)
}

// describeChange returns how the backup into a repository was recently weakened, or nil.
func (a *Attachment) describeChange(all []*Attachment, st *State, deletions []kms.Deletion, now time.Time) *status.BackupChange {
	var change status.BackupChange
	add := func(at time.Time, what ...string) {
		if len(what) > 0 && isRecent(at, now) {
			change.Add(at, what...)
		}
	}
	switch other := BackupOf(all); {
	case !a.wasJustWeakened(now):
	case slices.ContainsFunc(all, a.hasInterrupted): // the interrupted backup reports that
	case other != nil && other != a:
		change.Add(later(a.Former.Changed, other.Backup.Since), "was replaced by one to "+other.Location.String())
	default:
		add(a.Former.Changed, a.Former.Schedule.weakenings(a.Backup)...)
	}
	for _, other := range all {
		if other.hasInterrupted(a) {
			add(other.Former.Changed, fmt.Sprintf("was replaced by one to %s until %s", other.Location, status.Moment(other.Former.Changed)))
		}
	}
	add(st.Redirected, "has got another endpoint or place")
	if hasBackups := a.Backup != nil || a.Stopped != nil; hasBackups && len(a.EarlierKeyFiles) > 0 {
		add(a.PassphraseSet, "has got another passphrase")
	}
	if a.Backup != nil {
		addKeyDeletions(&change, a.Backup, deletions, now)
	}
	if len(change.What) == 0 {
		return nil
	}
	return &change
}

// isWatched reports whether the rounds of a stopped backup must still be intact. Afterwards, they are the operator's to delete.
func (a *Attachment) isWatched(st *State, now time.Time) bool {
	return a.wasJustWeakened(now) || st.LostRound.isReported(now)
}

// since returns Schedule.Since for a start. A backup continues if its stop is still reported, so that a stop and a start hide neither
// its lost rounds nor its lateness.
func (a *Attachment) since(now time.Time) time.Time {
	switch {
	case a.Backup != nil:
		return a.Backup.Since
	case a.Stopped != nil && a.wasJustWeakened(now):
		return a.Stopped.Since
	}
	return now
}

// CheckSchedule returns the error that StartBackup would, for a repository that need not be attached yet.
func (s *Service) CheckSchedule(ctx context.Context, at repository.Location, plan Schedule) error {
	if err := plan.Check(); err != nil || len(plan.Without) == 0 {
		return err
	}
	return rows.Change(ctx, s.cfg.Meta, operation, func(t *rows.Tx) error {
		store, err := t.Reader.Store()
		if err != nil {
			return err
		}
		if topology.Format(store.GetStoreFormat()) < topology.Format9 {
			return errs.New(errs.InvalidState, operation, "",
				"a class cannot be left out until the upgrade is finalized: see 'cairn cluster finalize --help'")
		}
		all, err := readAttachments(t)
		for i := 0; i < len(all) && err == nil; i++ {
			if all[i].Location != at {
				_, err = plan.LeavesOut(all[i])
			}
		}
		return err
	})
}

// LeavesOut reports whether the backup only names the data in another repository. The rows of parts have no class, so that
// applies to all classes there or to none.
func (c Schedule) LeavesOut(a *Attachment) (bool, error) {
	isLeftOut := func(class storage.StorageClass) bool { return slices.Contains(c.Without, class) }
	out := slices.IndexFunc(a.Classes, isLeftOut)
	copied := slices.DeleteFunc(slices.Clone(a.Classes), isLeftOut)
	switch {
	case len(a.Classes) == 0:
		return a.LeftOut && len(c.Without) > 0, nil
	case out >= 0 && len(copied) > 0:
		return false, errs.Newf(errs.InvalidArgument, operation, a.Location.String(), "the backup cannot leave out %s and copy %s from the "+
			"same bucket: leave out both or neither, or give each class its own prefix", a.Classes[out], copied[0])
	}
	return out >= 0, nil
}

// markLeftOut sets Attachment.LeftOut.
func markLeftOut(all []*Attachment) (err error) {
	backup := BackupOf(all)
	for i := 0; i < len(all) && err == nil; i++ {
		if a := all[i]; backup == nil || a == backup {
			a.LeftOut = false
		} else {
			a.LeftOut, err = backup.Backup.LeavesOut(a)
		}
	}
	return err
}

// StartBackup makes a repository the store's only backup, and requests a round. plan.Since is ignored. Call CheckSchedule first.
func (s *Service) StartBackup(ctx context.Context, id repository.ID, plan Schedule) error {
	if err := plan.Check(); err != nil {
		return err
	}
	return s.change(ctx, func(t *rows.Tx, all []*Attachment) error {
		present, now := BackupOf(all), s.cfg.Now().UTC()
		isNew := present == nil || present.ID != id
		for _, a := range all {
			if a.ID == id {
				plan.Since = a.since(now)
				a.setBackup(&plan, now)
				continue
			}
			a.setBackup(nil, now)
			if isNew && a.getsRounds() { // a store that is restored from this tier must know of the backup
				if err := updateState(t, a.ID, (*State).requestRound); err != nil {
					return err
				}
			}
		}
		return updateState(t, id, (*State).requestRound) // at once, or a round could begin that does not serve it
	})
}

// StopBackup ends the backup. Its rounds stay in the bucket.
func (s *Service) StopBackup(ctx context.Context) error {
	return s.Change(ctx, func(all []*Attachment) error {
		for _, a := range all {
			a.setBackup(nil, s.cfg.Now().UTC())
		}
		return nil
	})
}

// BackupOf returns the attachment that has the backup, or nil.
func BackupOf(all []*Attachment) *Attachment {
	if i := slices.IndexFunc(all, func(a *Attachment) bool { return a.Backup != nil }); i >= 0 {
		return all[i]
	}
	return nil
}

// notePlace sets State.Place. The rounds may have been copied to the new one, so nothing else shows such a change.
func (r *round) notePlace(ctx context.Context) error {
	at, err := r.cfg.Sites.Get(ctx, r.of.Location.Site)
	place := fmt.Sprintf("%s/%s/%s", at.Endpoint, r.of.Location.Bucket, r.of.Location.Prefix)
	if err != nil || r.kind != repository.Backup || place == r.was.Place {
		return err
	}
	return r.update(ctx, r.of.ID, func(st *State) {
		if st.Place != "" {
			st.Redirected = r.cfg.Now().UTC()
		}
		st.Place = place
	})
}
