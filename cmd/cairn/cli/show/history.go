package show

import (
	"io"
	"time"

	"cairn/server/status"
	"cairn/storage/base/terminal"
)

// PurgePlan shows what a request has selected, with times in the zone of now.
func PurgePlan(w io.Writer, p status.Purge, r status.PurgeRequest, now time.Time) {
	printSelection(w, r.Bucket, r.Prefix, r.Key)
	if !r.Through.IsZero() {
		terminal.Fprintf(w, "Before:  %s\n", describeTime(r.Through.Add(time.Millisecond), now))
	}
	printRestoreNotes(w, []status.RestoreNote{{Text: "These keys lose versions.", Keys: p.Keys, Examples: p.Examples}})
	terminal.Fprintf(w, "\nWarning: After this purge, a restore to a time before %s is uncertain for the selected keys. "+
		"It may keep objects that were created later. If you need such a restore, run it first.\n\n",
		status.ExactTime(p.Through.In(now.Location())))
}

// History writes the history for people.
func History(w io.Writer, h *status.History) {
	if h.Days == 0 {
		terminal.Fprintf(w, "History is off for bucket %s.\n", h.Bucket)
	} else {
		terminal.Fprintf(w, "Bucket %s keeps deleted, overwritten and expired versions for %s.\n", h.Bucket, status.Plural(h.Days, "day"))
	}
	if !h.Since.IsZero() {
		terminal.Fprintf(w, "Its history reaches back to %s.\n", status.ExactTime(h.Since))
	} else if h.Days > 0 {
		terminal.Fprintf(w, "This does not apply to all keys yet: see 'cairn status'.\n")
	}
	switch {
	case h.NextAt.IsZero():
	case h.NextDays == 0:
		terminal.Fprintf(w, "History ends on %s. To keep it, run 'cairn bucket history %s --days %d'.\n", status.Moment(h.NextAt), h.Bucket,
			h.Days)
	default:
		terminal.Fprintf(w, "A period of %s begins on %s. To cancel that, run 'cairn bucket history %s --days %d'.\n",
			status.Plural(h.NextDays, "day"), status.Moment(h.NextAt), h.Bucket, h.Days)
	}
	if h.SizeUnknown {
		terminal.Fprintf(w, "The size of its history cannot be read now: see 'cairn status'.\n")
	} else if h.Days > 0 || h.Versions > 0 {
		terminal.Fprintf(w, "Its history holds %s (%s).\n", status.Plural(int(h.Versions), "version"), status.Bytes(h.Bytes))
	}
	if !h.PurgedThrough.IsZero() {
		terminal.Fprintf(w, "An operator has purged versions that were removed up to %s.\n", status.Moment(h.PurgedThrough))
	}
}
