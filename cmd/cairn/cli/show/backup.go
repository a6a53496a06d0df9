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
func BackupSettings(w io.Writer, b *status.OffsiteBucket, replaces string) {
	if b.Schedule == nil {
		return
	}
	terminal.Fprintf(w, "backing up to %s every %s, and keeping each round for %s\n",
		b.Location, interval(status.Duration(b.Schedule.EverySeconds)), status.Plural(b.Schedule.KeepDays, "day"))
	if b.BytesPerSecond > 0 {
		terminal.Fprintf(w, "The store sends at most %s/s to the site: --bandwidth changes that.\n", status.Bytes(b.BytesPerSecond))
	} else {
		terminal.Fprintln(w, "Uploads have no limit: --bandwidth 10MB/s sets one.")
	}
	if replaces != "" {
		terminal.Fprintf(w, "The backup to %s has stopped. Its rounds stay there.\n", replaces)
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
	if lacks := r.Lacks(); lacks != "" {
		state = "finished, but lacks " + lacks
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
		state := "complete"
		switch {
		case r.Unreadable != "":
			state = "unreadable: " + r.Unreadable
		case r.Began.IsZero():
			state = "not opened"
		case r.Kind != "backup" && r.LostPacks > 0:
			state = "has only the data of the tier, and lacks " + r.Lacks()
		case r.Kind != "backup":
			state = "has only the data of the tier"
		case r.Lacks() != "":
			state = "lacks " + r.Lacks()
		case len(r.Unchecked) > 0:
			state = "needs data in " + strings.Join(r.Unchecked, " and ") + ", which could not be checked"
		}
		if r.Began.IsZero() {
			terminal.Fprintf(t, "%s\tbefore %s\t-\t-\t%s\n", r.Name, status.Moment(r.Ended), state)
		} else {
			terminal.Fprintf(t, "%s\t%s\t%d\t%s\t%s\n", r.Name, status.Moment(r.Began), r.Versions, status.Bytes(r.Bytes), state)
		}
	}
}
