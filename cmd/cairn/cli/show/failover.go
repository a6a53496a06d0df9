package show

import (
	"fmt"
	"io"
	"strings"
	"text/tabwriter"

	"cairn/server/status"
	"cairn/storage/base/terminal"
)

// BucketNames returns up to limit names, and the number of the others.
func BucketNames(n *status.BucketNames, limit int) string {
	shown := n.First[:min(len(n.First), limit)]
	if more := n.Count - len(shown); more > 0 {
		return fmt.Sprintf("%s and %d more", strings.Join(shown, ", "), more)
	}
	return strings.Join(shown, ", ")
}

// FailoverPlan writes the steps and the warnings.
func FailoverPlan(w io.Writer, p *status.FailoverPlan) {
	fmt.Fprintln(w, "Plan:")
	for i, step := range p.Steps {
		terminal.Fprintf(w, "  %d. %s\n", i+1, step)
	}
	for _, warning := range p.Warnings {
		terminal.Fprintf(w, "! %s\n", warning)
	}
	if p.Merge != nil {
		MergePlan(w, p.Merge)
	}
}

// Homes writes the role of the store and a table of homes. It writes nothing if there are none.
func Homes(w io.Writer, h *status.Homes) {
	if h.Mirror != nil {
		printMirror(w, h.Mirror)
	}
	if h.Closed != "" && (h.Mirror == nil || h.Mirror.Error != h.Closed) {
		terminal.Fprintf(w, "! Writes are stopped, because %s.\n", h.Closed)
	}
	for _, text := range h.Held {
		terminal.Fprintf(w, "! %s\n", text)
	}
	if len(h.Homes) == 0 {
		return
	}
	t := tabwriter.NewWriter(w, 0, 0, 2, ' ', 0)
	fmt.Fprintln(t, "BUCKET\tHOME\tRECEIVED UNTIL")
	for _, home := range h.Homes {
		where, until := home.Site, "-"
		switch {
		case home.Moving:
			where = "MOVING: no site accepts writes"
		case home.Here:
			where = "this site"
		case home.CompleteUntil.IsZero():
			until = "unknown"
		default:
			until = home.CompleteUntil.UTC().Format("2006-01-02 15:04:05 UTC")
		}
		terminal.Fprintf(t, "%s\t%s\t%s\n", home.Bucket, where, until)
	}
	t.Flush()
}

// HoldPlan writes what waits, and how to reject it.
func HoldPlan(w io.Writer, p *status.HoldPlan) {
	for _, text := range p.Reasons {
		terminal.Fprintf(w, "! %s\n", text)
	}
	if len(p.Changes) == 0 {
		return
	}
	fmt.Fprintln(w, "! These changes wait. Their destinations may have the last copies:")
	t := tabwriter.NewWriter(w, 0, 0, 2, ' ', 0)
	for _, c := range p.Changes {
		terminal.Fprintf(t, "  %s\t%s\t%q\n", c.Effect, c.Destination, c.Bucket+"/"+c.Key)
	}
	t.Flush()
	fmt.Fprintln(w, "To reject deletes, first run 'cairn replication deletes BUCKET off' here or, in a whole store, 'cairn replication resync BUCKET --undelete' at the other site. For a site of kind s3, remove the rule. To keep a lock or ACL, set it again there.")
}

func printMirror(w io.Writer, m *status.Mirror) {
	role, equal := "secondary", "have not been equal yet"
	if m.Primary {
		role = "primary"
	}
	if !m.EqualAt.IsZero() {
		equal = "were equal at " + m.EqualAt.UTC().Format("2006-01-02 15:04:05 UTC")
	}
	terminal.Fprintf(w, "This store is the %s of site %s. Users and bucket settings %s.\n", role, m.Site, equal)
	if m.Moving {
		terminal.Fprintf(w, "! A failover has begun. If it was interrupted, repeat 'cairn replication failover --to %s', or run 'cairn replication failover --cancel'.\n", m.Site)
	}
	if m.Error != "" {
		terminal.Fprintf(w, "! Interrupted since %s: %s\n", status.Moment(m.ErrorSince), m.Error)
	}
	for _, p := range m.Problems {
		terminal.Fprintf(w, "! %s\n", p)
	}
	if len(m.Local) > 0 {
		terminal.Fprintf(w, "Buckets that only this store has: %s\n", strings.Join(m.Local, ", "))
	}
}
