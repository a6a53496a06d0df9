package status

import (
	"fmt"
	"io"
	"time"

	"cairn/storage/base/terminal"
)

// History says for how long a bucket keeps removed versions, and how much space they take.
type History struct {
	Bucket string    `json:"bucket"`
	Days   int       `json:"days"`           // 0: history is off
	Since  time.Time `json:"since,omitzero"` // the earliest time that it covers now
	// A shorter period of NextDays begins at NextAt, if that is set.
	NextDays      int       `json:"next_days"`
	NextAt        time.Time `json:"next_at,omitzero"`
	PurgedThrough time.Time `json:"purged_through,omitzero"` // versions removed up to this time may have been purged
	Versions      int64     `json:"versions"`                // including delete markers
	Bytes         int64     `json:"bytes"`
	SizeUnknown   bool      `json:"size_unknown,omitempty"` // Versions and Bytes cannot be read now
}

// HistoryChange sets the period of a bucket's history.
type HistoryChange struct {
	Bucket string
	Days   int
	Now    bool   // a shorter period begins immediately
	Token  string // with Now: as in PurgeRequest
}

// PurgeRequest selects versions in a bucket's history.
type PurgeRequest struct {
	Bucket  string
	Prefix  string
	Key     string    // exactly one key, instead of Prefix
	Through time.Time // only versions that were removed up to this time; zero: all
	Token   string    // from the data directory of the node that gets the request; a plan needs none
}

// Purge is the plan, the progress or the result of a purge.
type Purge struct {
	Versions int64     `json:"versions"` // including delete markers
	Bytes    int64     `json:"bytes"`
	Through  time.Time `json:"through,omitzero"`   // when the last of them was removed
	Visible  int64     `json:"visible"`            // versions of the selected keys that are not in history, and stay
	Keys     int64     `json:"keys,omitempty"`     // to which Versions belong
	Examples []string  `json:"examples,omitempty"` // the first of these keys, and the last
}

// Amount returns a text like "3 versions (1.0 GiB)".
func (p Purge) Amount() string {
	return count(int(p.Versions), "version") + " (" + Bytes(p.Bytes) + ")"
}

// PrintPlan shows what a request has selected, with times in the zone of now.
func (p Purge) PrintPlan(w io.Writer, r PurgeRequest, now time.Time) {
	printSelection(w, r.Bucket, r.Prefix, r.Key)
	if !r.Through.IsZero() {
		terminal.Fprintf(w, "Before:  %s\n", describeTime(r.Through.Add(time.Millisecond), now))
	}
	printRestoreNotes(w, []RestoreNote{{Text: "These keys lose versions.", Keys: p.Keys, Examples: p.Examples}})
	terminal.Fprintf(w, "\nWarning: After this purge, a restore to a time before %s is uncertain for the selected keys. "+
		"It may keep objects that were created later. If you need such a restore, run it first.\n\n", ExactTime(p.Through.In(now.Location())))
}

// Print writes the history for people.
func (h *History) Print(w io.Writer) {
	if h.Days == 0 {
		terminal.Fprintf(w, "History is off for bucket %s.\n", h.Bucket)
	} else {
		terminal.Fprintf(w, "Bucket %s keeps deleted, overwritten and expired versions for %s.\n", h.Bucket, count(h.Days, "day"))
	}
	if !h.Since.IsZero() {
		terminal.Fprintf(w, "Its history reaches back to %s.\n", ExactTime(h.Since))
	} else if h.Days > 0 {
		terminal.Fprintf(w, "This does not apply to all keys yet: see 'cairn status'.\n")
	}
	switch {
	case h.NextAt.IsZero():
	case h.NextDays == 0:
		terminal.Fprintf(w, "History ends on %s. To keep it, run 'cairn bucket history %s --days %d'.\n", moment(h.NextAt), h.Bucket, h.Days)
	default:
		terminal.Fprintf(w, "A period of %s begins on %s. To cancel that, run 'cairn bucket history %s --days %d'.\n",
			count(h.NextDays, "day"), moment(h.NextAt), h.Bucket, h.Days)
	}
	if h.SizeUnknown {
		terminal.Fprintf(w, "The size of its history cannot be read now: see 'cairn status'.\n")
	} else if h.Days > 0 || h.Versions > 0 {
		terminal.Fprintf(w, "Its history holds %s (%s).\n", count(int(h.Versions), "version"), Bytes(h.Bytes))
	}
	if !h.PurgedThrough.IsZero() {
		terminal.Fprintf(w, "An operator has purged versions that were removed up to %s.\n", moment(h.PurgedThrough))
	}
}

// WithHistoryAdvice adds the bytes that history takes, if any, to the text of an alarm about space.
func WithHistoryAdvice(text string, bytes int64) string {
	if bytes <= 0 {
		return text
	}
	return fmt.Sprintf("%s. History takes %s, and deletes free no space in its buckets: see 'cairn usage' and 'cairn bucket purge --help'", text, Bytes(bytes))
}
