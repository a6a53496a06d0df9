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

// SiteTest writes the result for operators.
func SiteTest(w io.Writer, t *status.SiteTest) {
	what := "an S3 store"
	if t.Site.Kind == "cairn" {
		what = "cairn store " + t.Site.Store
	}
	terminal.Fprintf(w, "site %s is %s in region %s, and responded in %s\n", t.Site.Name, what, t.Site.Region,
		status.Duration(t.RoundTripSeconds).Round(time.Millisecond))
	if apart := status.Duration(t.AheadSeconds).Abs(); apart >= 5*time.Second {
		terminal.Fprintf(w, "! The clocks of the two sites differ by %s: correct the wrong one. Replication stops at 10 minutes\n",
			status.Span(apart))
	}
	if len(t.Site.Rejects) > 0 {
		terminal.Fprintf(w, "! The site rejects these features: %s\n", strings.Join(t.Site.Rejects, ", "))
	}
	switch {
	case !slices.Contains(t.Site.Rejects, "encryption"):
	case t.Site.AllowUnencrypted:
		fmt.Fprintln(w, "! The site stores encrypted objects without encryption")
	default:
		terminal.Fprintln(w, "! Encrypted objects will fail, and buckets encrypt by default. Enable encryption at the site, "+
			"or add --allow-unencrypted")
	}
	for _, note := range t.Notes {
		terminal.Fprintf(w, "! %s\n", note)
	}
}

// Sites writes a table of sites.
func Sites(w io.Writer, all []status.Site) {
	if len(all) == 0 {
		fmt.Fprintln(w, "No sites. To register one, see 'cairn site add --help' and docs/guides/replication.md.")
		return
	}
	t := tabwriter.NewWriter(w, 0, 0, 2, ' ', 0)
	fmt.Fprintln(t, "NAME\tKIND\tENDPOINT\tREGION\tACCESS KEY\tLIMIT\tREJECTS")
	for _, s := range all {
		limit, rejects := "-", "-"
		if s.BytesPerSecond != 0 {
			limit = status.Bytes(s.BytesPerSecond) + "/s"
		}
		if s.Untested {
			rejects = "not tested"
		} else if len(s.Rejects) > 0 {
			rejects = strings.Join(s.Rejects, ", ")
		}
		terminal.Fprintf(t, "%s\t%s\t%s\t%s\t%s\t%s\t%s\n", s.Name, s.Kind, s.Endpoint, s.Region, s.AccessKey, limit, rejects)
	}
	t.Flush()
	for _, s := range all {
		if s.Stopped != "" {
			terminal.Fprintf(w, "! %s\n", s.Stopped)
		}
	}
}
