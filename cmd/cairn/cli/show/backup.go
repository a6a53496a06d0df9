package show

import (
	"fmt"
	"io"
	"strings"
	"text/tabwriter"
	"time"

	"cairn/server/status"
	"cairn/storage/base/terminal"
)

// BackupSettings writes where and when the store is backed up. replaces is the location until now, or "".
func BackupSettings(w io.Writer, b *status.OffsiteBucket, plan *status.BackupPlan, replaces string) {
	if b.Schedule == nil {
		return
	}
	terminal.Fprintf(w, "backing up to %s every %s, and keeping each round for %s\n",
		b.Location, interval(status.Duration(b.Schedule.EverySeconds)), status.Plural(b.Schedule.KeepDays, "day"))
	tiersOfBackup(w, b.Schedule, plan)
	if b.BytesPerSecond > 0 {
		terminal.Fprintf(w, "The store sends at most %s/s to the site: --bandwidth changes that.\n", status.Bytes(b.BytesPerSecond))
	} else {
		terminal.Fprintln(w, "Uploads have no limit: --bandwidth 10MB/s sets one.")
	}
	if replaces != "" {
		terminal.Fprintf(w, "The backup to %s has stopped. Its rounds stay there.\n", replaces)
	}
}

// BackupPlan writes what BackupSettings would, for a backup that was not changed.
func BackupPlan(w io.Writer, b *status.OffsiteBucket, plan *status.BackupPlan, replaces string) {
	terminal.Fprintf(w, "would back up to %s every %s, and keep each round for %s\n",
		b.Location, interval(status.Duration(b.Schedule.EverySeconds)), status.Plural(b.Schedule.KeepDays, "day"))
	tiersOfBackup(w, b.Schedule, plan)
	switch {
	case plan.DownloadBytes > 0:
	case plan.Rough:
		terminal.Fprintln(w, "The downloads from tiers are unknown, because the store could not be compared with the last round.")
	default:
		terminal.Fprintln(w, "The next round downloads 0 B from tiers.")
	}
	if replaces != "" {
		terminal.Fprintf(w, "The backup to %s would stop. Its rounds would stay there.\n", replaces)
	}
}

func tiersOfBackup(w io.Writer, schedule *status.BackupSchedule, plan *status.BackupPlan) {
	if len(schedule.Without) > 0 {
		terminal.Fprintf(w, "The backup leaves out the data of %s once that is in a tier.\n", strings.Join(schedule.Without, " and "))
	}
	if plan.DownloadBytes == 0 {
		return
	}
	retrievals := ""
	if plan.Retrievals > 0 {
		retrievals = fmt.Sprintf(", and about %s if the provider has archived it", status.Plural(int(plan.Retrievals), "retrieval"))
	}
	terminal.Fprintf(w, "To copy %s, the next round downloads about %s from tiers, with up to %s%s. --without leaves a class out.\n",
		strings.Join(plan.Classes, " and "), status.Bytes(plan.DownloadBytes), status.Plural(int(plan.Reads), "GET request"), retrievals)
	if plan.Rough {
		terminal.Fprintln(w, "That can include data that the backup has already, because the store was not compared with the last round. "+
			"--plan does that, if the bucket of the backup can be read.")
	}
}

// BackupRisks writes what the last round has found out about the backup, besides its content.
func BackupRisks(w io.Writer, b *status.OffsiteBucket) {
	if f := b.Backup.Fuller; f != nil {
		terminal.Fprintf(w, "It has less than half the data of round %s (%s).\n", f.Name, status.Bytes(f.Bytes))
	}
	if b.LostRound != nil {
		terminal.Fprintf(w, "Files of round %s are missing at the provider: 'cairn backup list' shows what is left.\n", b.LostRound.Name)
	}
	if b.Policy.Expiry != "" {
		terminal.Fprintf(w, "A rule of the provider will delete files of the backup (%s). Remove that rule.\n", b.Policy.Expiry)
	}
	if b.Policy.Hoards {
		terminal.Fprintln(w, "The provider keeps deleted files as old versions. Give the bucket a rule that expires noncurrent versions.")
	}
}

// interval returns a duration without rounding, to follow "every".
func interval(d time.Duration) string {
	for _, unit := range []struct {
		name string
		span time.Duration
	}{{"day", 24 * time.Hour}, {"hour", time.Hour}, {"minute", time.Minute}} {
		if d == unit.span {
			return unit.name
		}
		if d%unit.span == 0 {
			return status.Plural(int(d/unit.span), unit.name)
		}
	}
	return d.String()
}

// BackupPassphrase writes a generated passphrase, or says which ones open the backup.
func BackupPassphrase(w io.Writer, b *status.OffsiteBucket, generated string, given bool) {
	switch {
	case generated != "":
		terminal.Fprintf(w, "\n  passphrase  %s\n\n"+
			"It is not shown again, and without it the backup is useless. Store it away from this store.\n", generated)
	case given:
		terminal.Fprintln(w, "Your passphrase opens the backup, as do all earlier ones of this bucket. Store it away from this store.")
	default:
		terminal.Fprintf(w, "The passphrase exists since %s. If it is lost, add a new one with 'cairn backup start --passphrase @FILE'.\n",
			status.Moment(b.PassphraseSet))
	}
}

// FinishedRound writes the result of a backup round.
func FinishedRound(w io.Writer, r *status.Round) {
	state := "complete"
	if gaps := r.Gaps(); gaps != "" {
		state = "finished, but lacks " + gaps
	}
	terminal.Fprintf(w, "round %s is %s: %s (%s) as of %s, %s uploaded in %s\n", r.Name, state, status.Plural(int(r.Versions), "object"),
		status.Bytes(r.Bytes), status.Moment(r.Began), status.Bytes(r.UploadedBytes), status.Span(r.Ended.Sub(r.Began)))
}

// Rounds writes a table of rounds for each bucket that could be listed.
func Rounds(w io.Writer, all []status.BucketRounds) {
	if len(all) == 0 {
		fmt.Fprintln(w, "No backup. To start one, see 'cairn backup start --help'.")
	}
	for i, list := range all {
		if list.Error != "" {
			continue
		}
		if i > 0 {
			fmt.Fprintln(w)
		}
		if len(list.Rounds) == 0 {
			terminal.Fprintf(w, "%s has no round yet.\n", list.Location)
		} else {
			terminal.Fprintf(w, "Rounds in %s, where this store is writer %s:\n", list.Location, list.Writer)
			RoundTable(w, list.Rounds)
		}
		for _, other := range list.Others {
			terminal.Fprintf(w, "Writer %s is another store, and last wrote at %s. If it is gone, run 'cairn backup forget %[1]s'.\n",
				other.Writer, status.Moment(other.Last))
		}
	}
}

// RoundTable writes one line for each round.
func RoundTable(w io.Writer, rounds []status.Round) {
	t := tabwriter.NewWriter(w, 0, 0, 2, ' ', 0)
	defer t.Flush()
	fmt.Fprintln(t, "ROUND\tAS OF\tOBJECTS\tSIZE\tSTATE")
	for _, r := range rounds {
		state := r.Describe()
		if r.Began.IsZero() {
			terminal.Fprintf(t, "%s\tbefore %s\t-\t-\t%s\n", r.Name, status.Moment(r.Ended), state)
		} else {
			terminal.Fprintf(t, "%s\t%s\t%d\t%s\t%s\n", r.Name, status.Moment(r.Began), r.Versions, status.Bytes(r.Bytes), state)
		}
	}
}
