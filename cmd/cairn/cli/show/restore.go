package show

import (
	"fmt"
	"io"
	"slices"
	"strings"
	"text/tabwriter"
	"time"

	"cairn/server/status"
	"cairn/storage/base/terminal"
)

// RestoreRequest shows the selection, and its time in the zone of now, in UTC and as an age.
func RestoreRequest(w io.Writer, r status.RestoreRequest, now time.Time) {
	printSelection(w, r.Bucket, r.Prefix, r.Key)
	terminal.Fprintf(w, "Time:    %s\n", describeTime(r.At, now))
}

func printSelection(w io.Writer, bucket, prefix, key string) {
	terminal.Fprintf(w, "Bucket:  %s\n", bucket)
	if strings.HasSuffix(prefix, "/") {
		terminal.Fprintf(w, "Prefix:  %s\n", prefix)
	} else if prefix != "" {
		terminal.Fprintf(w, "Prefix:  %s (all keys that begin with it, not only the folder %s/)\n", prefix, prefix)
	}
	if key != "" {
		terminal.Fprintf(w, "Key:     %s\n", key)
	}
}

func describeTime(t, now time.Time) string {
	local := t.In(now.Location())
	text := status.ExactTime(local)
	if utc := status.ExactTime(t.UTC()); utc != text {
		text = fmt.Sprintf("%s = %s", text, utc)
	}
	return fmt.Sprintf("%s, %s (%s ago)", local.Weekday().String(), text, status.Span(max(0, now.Sub(t))))
}

// RestorePlan shows the plan, with times in the zone of now.
func RestorePlan(w io.Writer, p *status.RestorePlan, now time.Time) {
	RestoreRequest(w, p.RestoreRequest, now)
	terminal.Fprintf(w, "Keys:    %d to change, %d unchanged, %d cannot be restored\n", p.Changed(), p.Unchanged, p.Failed)
	if p.Copied > 0 {
		terminal.Fprintf(w, "Copies:  %s with %s, which need free space and quota\n", status.Plural(int(p.Copied), "object"),
			status.Bytes(p.CopiedBytes))
	}
	if p.OldDates > 0 {
		terminal.Fprintf(w, "Dates:   caches and 'aws s3 sync' may overlook %s with an old date. --new-dates copies them, except with SSE-C\n",
			status.Plural(int(p.OldDates), "object"))
	}
	if p.Retention != "" {
		terminal.Fprintf(w, "Lock:    the copies get the default retention, %s\n", p.Retention)
	}
	if !p.Expires.IsZero() {
		terminal.Fprintf(w, "Expiry:  the first needed version leaves the history at %s\n",
			status.ExactTime(p.Expires.Truncate(time.Second).In(now.Location())))
	}
	printRestoreNotes(w, p.Changes)
	printRestoreNotes(w, p.Notes)
	printHistoryWarnings(w, slices.Concat(p.Gaps, p.Warnings))
}

// RestoreResult shows what the restore has done so far.
func RestoreResult(w io.Writer, j *status.RestoreJob) {
	terminal.Fprintf(w, "Restore: %s\n", restoreJobOutcome(j))
	terminal.Fprintf(w, "Keys:    %d reverted, %d recreated, %d removed, %d unchanged, %d left alone, %d not restored\n",
		j.Reverted, j.Recreated, j.Removed, j.Unchanged, j.Skipped, j.Failed)
	terminal.Fprintf(w, "Copied:  %s\n", status.Bytes(j.CopiedBytes))
	if j.Error != "" {
		terminal.Fprintf(w, "Error:   %s\n", j.Error)
	}
	printRestoreNotes(w, j.Notes)
	printHistoryWarnings(w, slices.Concat(j.Gaps, j.Warnings))
}

// restoreJobOutcome is the state, with the reason why a finished restore may not be exact.
func restoreJobOutcome(j *status.RestoreJob) string {
	switch {
	case j.Comparing:
		return "running: done at this site, and waiting for the other sites"
	case j.State != status.RestoreDone:
		return j.State
	case j.Incomplete():
		return "done, but incomplete"
	case len(j.Warnings) > 0:
		return "done, but versions may be missing: see the warning"
	}
	return j.State
}

func printRestoreNotes(w io.Writer, notes []status.RestoreNote) {
	for _, n := range notes {
		terminal.Fprintf(w, "\n%s (%s)\n", n.Text, status.Plural(int(n.Keys), "key"))
		for _, key := range n.Examples {
			terminal.Fprintf(w, "  %s\n", key)
		}
		if more := n.Keys - int64(len(n.Examples)); more > 0 && more < n.Keys {
			terminal.Fprintf(w, "  and %d more\n", more)
		}
	}
}

func printHistoryWarnings(w io.Writer, warnings []string) {
	for _, text := range warnings {
		terminal.Fprintf(w, "\nWarning: %s\n", text)
	}
}

// Changes shows the intervals with changes as a table with bars.
func Changes(w io.Writer, c *status.Changes, zone *time.Location) {
	const barWidth = 24
	total := func(in status.ChangeInterval) int64 {
		return in.Created + in.Overwritten + in.Deleted + in.VersionsDeleted
	}
	var peak int64
	for _, in := range c.Intervals {
		peak = max(peak, total(in))
	}
	terminal.Fprintf(w, "Changes in %s/%s from %s to %s, in steps of %s:\n\n", c.Bucket, c.Prefix,
		status.ExactTime(c.Since.Truncate(time.Second).In(zone)), status.ExactTime(c.Until.Truncate(time.Second).In(zone)),
		status.Span(time.Duration(c.StepSeconds)*time.Second))
	rows := tabwriter.NewWriter(w, 0, 0, 2, ' ', 0)
	if peak == 0 && c.Prefix != "" {
		terminal.Fprintf(rows, "No changes were found. Check the prefix too: it includes neither the bucket's name nor a leading slash.\n")
	} else if peak == 0 {
		terminal.Fprintf(rows, "No changes were found.\n")
	} else {
		terminal.Fprintf(rows, "FROM\tCREATED\tOVERWRITTEN\tDELETED\tVERSIONS DELETED\tWRITTEN\tACTIVITY\n")
	}
	for _, in := range c.Intervals {
		if n := total(in); n > 0 {
			terminal.Fprintf(rows, "%s\t%d\t%d\t%d\t%d\t%s\t%s\n", in.Start.In(zone).Format(time.DateTime),
				in.Created, in.Overwritten, in.Deleted, in.VersionsDeleted, status.Bytes(in.Bytes), strings.Repeat("#", int(max(1, n*barWidth/peak))))
		}
	}
	rows.Flush()
	printHistoryWarnings(w, c.Warnings)
}
