package conditions

import (
	"fmt"
	"strings"
	"time"

	"cairn/server/status"
)

// readFailureLasts is how long a failed read is reported if no other read follows.
const readFailureLasts = time.Hour

const unintendedChange = "If this change was not intended, an access key may have leaked: see docs/failures/leaked-key.md. " +
	"Earlier rounds keep their retention. This ends seven days after the change takes effect, or when the former schedule or key is back"

// offsiteConditions returns the conditions of the backup, and of other buckets elsewhere.
func offsiteConditions() []Row {
	return []Row{{
		Name: "offsite-lost", Severity: status.Critical,
		When:  "a provider has lost or damaged data that the store does not have on its drives",
		Title: "Data in %s is lost",
		Do: "cairn takes what it can from the backup. If the whole bucket is gone, first give its classes another place: " +
			"see docs/guides/offsite-tier.md. If the bucket has versioning, bring back the earlier versions of its files. " +
			"Otherwise, follow 'cairn verify', which lists the objects that may be affected",
		find: ofOffsite(offsiteLost),
	}, {
		Name: "offsite-failing", Severity: status.Warning, After: 10 * time.Minute,
		When:  "rounds, reads, moves or deletions fail in the bucket of a backup or tier",
		Title: "Requests to %s fail",
		Do:    "'cairn status' shows the cause. Remove it: cairn tries again automatically",
		find:  ofOffsite(offsiteFailing),
	}, {
		Name: "backup-late", Severity: status.Warning,
		When:  "the backup is overdue by a quarter of its interval, and by at least an hour",
		Title: "The backup is late",
		Do:    "'cairn status' shows the cause. After a restore or recovery, rounds wait for 'cairn confirm'",
		find:  ofOffsite(backupLate),
	}, {
		Name: "backup-incomplete", Severity: status.Warning, Consequence: true,
		When:  "the last backup lacks objects whose data the store could not read",
		Title: "The last backup is incomplete",
		Do:    "Bring back the drives that are down, or delete the objects that 'cairn verify' lists. cairn repeats the backup every hour",
		find: ofOffsite(func(v *View, b *status.OffsiteBucket) *found {
			if b.Schedule == nil || b.Backup == nil || b.Backup.Absent == 0 {
				return nil
			}
			if b.Backup.Uncopied == b.Backup.Absent {
				return &found{independent: true, text: "The bucket of a tier has not supplied its data. cairn repeats the backup every " +
					"hour, and retrieves files that the provider has archived. 'cairn verify' lists the objects whose files are lost"}
			}
			return &found{independent: v.Status.Redundancy.Unreadable == 0}
		}),
	}, {
		Name: "backup-rounds-lost", Severity: status.Warning,
		When:  "files of a round that has not expired are missing or damaged at the provider",
		Title: "Rounds of the backup are missing in %s",
		Do: "Check that no rule or program deletes objects there. 'cairn backup list' shows the rounds that are left. " +
			"This ends with the first round after you have put the files back, or when the rounds would have expired",
		find: ofBackups(func(_ *View, b *status.OffsiteBucket) *found {
			if b.LostRound == nil {
				return nil
			}
			return &found{subject: b.Location}
		}),
	}, {
		Name: "backup-changed", Severity: status.Warning, OfChanges: true,
		When: "in the last seven days, the backup was stopped, or has got another bucket, endpoint or passphrase, " +
			"a shorter retention, an interval of over a day, or a class to leave out; or a KMS key was deleted, or is about to be",
		Title: "The backup to %s protects less than before",
		Do:    unintendedChange,
		find:  ofBackups(backupChanged),
	}, {
		Name: "backup-shrunk", Severity: status.Warning,
		When:  "the last backup has less than half the data of an earlier round that has not expired",
		Title: "The backup to %s has shrunk to less than half",
		Do:    "If the store has lost data, restore the earlier round before it expires. 'cairn backup list' shows it. This ends with that round",
		find:  ofBackups(backupShrunk),
	}, {
		Name: "offsite-expires", Severity: status.Warning,
		When:  "the provider has announced that one of its rules will delete files of a backup or tier",
		Title: "The provider will delete files in %s",
		Do:    "Remove that rule at the provider: cairn needs its old files, and deletes the others itself. The next round checks again",
		find:  ofOffsite(offsiteExpires),
	}, {
		Name: "offsite-hoards", Severity: status.Notice,
		When:  "the bucket of a backup or tier keeps deleted files as old versions, and has no rule that frees them",
		Title: "Deleted files in %s are never freed",
		Do:    "The provider bills them as old versions. Give the bucket a lifecycle rule that expires noncurrent versions after 30 days",
		find: ofOffsite(func(_ *View, b *status.OffsiteBucket) *found {
			if !b.Policy.Hoards {
				return nil
			}
			return &found{subject: b.Location}
		}),
	}, {
		Name: "offsite-shared", Severity: status.Notice,
		When:  "another store, a clone, or the original of a restored store has rounds in the same bucket",
		Title: "Another store has written to %s",
		Do: "Its last round stays there forever. 'cairn backup list' names its writer. " +
			"If that store is gone, run 'cairn backup forget WRITER'",
		find: ofOffsite(func(_ *View, b *status.OffsiteBucket) *found {
			if len(b.Others) == 0 {
				return nil
			}
			return &found{subject: b.Location}
		}),
	}}
}

// ofOffsite returns a function that finds conditions of the buckets that are in use. find returns nil for none.
func ofOffsite(find func(*View, *status.OffsiteBucket) *found) func(*View) []found {
	return ofBackups(func(v *View, b *status.OffsiteBucket) *found {
		if !b.InUse {
			return nil
		}
		return find(v, b)
	})
}

// ofBackups is ofOffsite for conditions that outlast the use of a bucket, so that a stop does not end them.
func ofBackups(find func(*View, *status.OffsiteBucket) *found) func(*View) []found {
	return func(v *View) (all []found) {
		for i := range v.Status.Offsite {
			if f := find(v, &v.Status.Offsite[i]); f != nil {
				all = append(all, *f)
			}
		}
		return all
	}
}

func backupChanged(_ *View, b *status.OffsiteBucket) *found {
	if b.Change == nil {
		return nil
	}
	text := fmt.Sprintf("It %s. %s", strings.Join(b.Change.What, ", and "), unintendedChange)
	return &found{subject: b.Location, since: &b.Change.At, text: text}
}

func backupShrunk(_ *View, b *status.OffsiteBucket) *found {
	if !b.HasShrunk() {
		return nil
	}
	fuller := b.Backup.Fuller
	return &found{subject: b.Location, text: fmt.Sprintf("Round %s from %s has %s. If the store has lost data, "+
		"restore that round before it expires, which also ends this warning",
		fuller.Name, status.Moment(fuller.Began), status.Bytes(fuller.Bytes))}
}

func offsiteExpires(_ *View, b *status.OffsiteBucket) *found {
	if b.Policy.Expiry == "" {
		return nil
	}
	f := &found{subject: b.Location, text: fmt.Sprintf("It has announced that (%s). Remove that rule at the provider: cairn needs its "+
		"old files, and deletes the others itself", b.Policy.Expiry)}
	if len(b.Classes) > 0 {
		f.text += ". No more data moves there until the rule is gone"
	}
	if b.OnlyBytes > 0 {
		f.severity = status.Critical
	}
	return f
}

func offsiteLost(_ *View, b *status.OffsiteBucket) *found {
	if !b.HasLostData() {
		return nil
	}
	return &found{subject: b.Location}
}

// offsiteFailing returns only the failure that matters most, because they usually have the same cause.
func offsiteFailing(v *View, b *status.OffsiteBucket) *found {
	failed := func(title string, f *status.OffsiteFailure) *found {
		return &found{subject: b.Location, title: title, since: &f.Since, text: "cairn tries again automatically. The last error was: " + f.Why}
	}
	switch {
	case b.ReadFailure != nil && v.Now.Sub(b.ReadFailure.At).Abs() < readFailureLasts:
		f := failed("Reads from %s fail", b.ReadFailure)
		f.text = "Clients get 503 for the objects whose data is there. The last error was: " + b.ReadFailure.Why
		return f
	case b.RoundFailure != nil && b.Schedule != nil:
		return failed("The backup to %s fails", b.RoundFailure)
	case b.RoundFailure != nil:
		return failed("The metadata of the data in %s cannot be saved there", b.RoundFailure)
	case b.MoveFailure != nil && b.Policy.Expiry == "": // which has a condition of its own
		return failed("Data cannot move to or from %s", b.MoveFailure)
	case b.PruneFailure != nil:
		return failed("Expired rounds in %s cannot be deleted", b.PruneFailure)
	}
	return nil
}

func backupLate(v *View, b *status.OffsiteBucket) *found {
	if b.Schedule == nil {
		return nil
	}
	every, since := status.Duration(b.Schedule.EverySeconds), b.Schedule.Since
	allowed, working := every+max(time.Hour, every/4), b.Running != nil && b.RoundFailure == nil
	if b.Backup != nil && b.Backup.Began.After(since) {
		since = b.Backup.Began
	}
	if b.Backup != nil && working {
		allowed += b.Backup.Ended.Sub(b.Backup.Began).Abs()
	}
	if v.Now.Sub(since).Abs() <= allowed {
		return nil
	}
	f := &found{}
	switch {
	case b.Held:
		f.text = "The store was restored or recovered, so no round begins until you run 'cairn confirm'"
	case b.RoundFailure != nil:
		f.text, f.alarmOnly = "Its rounds fail. The last error was: "+b.RoundFailure.Why, true
	case b.Running != nil:
		f.text = fmt.Sprintf("A round has been running for %s. If that repeats, raise --bandwidth or --every: see 'cairn backup start --help'",
			status.Span(v.Now.Sub(b.Running.Began).Abs()))
	default:
		f.text = "No round is running. One begins as soon as the metadata is available"
	}
	return f
}
