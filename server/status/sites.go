package status

import (
	"fmt"
	"io"
	"slices"
	"strings"
	"text/tabwriter"
	"time"

	"cairn/storage/base/terminal"
)

// Site is a remote store to which buckets can replicate. It has no secret.
type Site struct {
	Name             string    `json:"name"`
	Kind             string    `json:"kind"` // "cairn" or "s3"
	Endpoint         string    `json:"endpoint"`
	Region           string    `json:"region"`
	AccessKey        string    `json:"access_key"`
	OwnCA            bool      `json:"own_ca,omitempty"` // its certificate is verified with an authority that was given
	VirtualHost      bool      `json:"virtual_host,omitempty"`
	AllowUnencrypted bool      `json:"allow_unencrypted,omitempty"`
	BytesPerSecond   int64     `json:"bytes_per_second,omitempty"` // 0: unlimited
	Store            string    `json:"store,omitempty"`            // ID of a cairn store when it was registered
	Rejects          []string  `json:"rejects,omitempty"`          // features that an S3 store rejected then
	Added            time.Time `json:"added"`
}

// SiteTest is the result of a successful test of a site.
type SiteTest struct {
	Site             Site     `json:"site"` // as the test found it
	RoundTripSeconds float64  `json:"round_trip_seconds"`
	AheadSeconds     float64  `json:"ahead_seconds"`   // of the site's clock
	Notes            []string `json:"notes,omitempty"` // what differs from the site's settings, each with what to do
}

// Print writes the result for operators.
func (t *SiteTest) Print(w io.Writer) {
	what := "an S3 store"
	if t.Site.Kind == "cairn" {
		what = "cairn store " + t.Site.Store
	}
	terminal.Fprintf(w, "site %s is %s in region %s, and responded in %s\n", t.Site.Name, what, t.Site.Region, duration(t.RoundTripSeconds).Round(time.Millisecond))
	if apart := duration(t.AheadSeconds).Abs(); apart >= 5*time.Second {
		terminal.Fprintf(w, "! The clocks of the two sites differ by %s: correct the wrong one. Replication stops at 10 minutes\n", span(apart))
	}
	if len(t.Site.Rejects) > 0 {
		terminal.Fprintf(w, "! The site rejects these features: %s\n", strings.Join(t.Site.Rejects, ", "))
	}
	switch {
	case !slices.Contains(t.Site.Rejects, "encryption"):
	case t.Site.AllowUnencrypted:
		fmt.Fprintln(w, "! The site stores encrypted objects without encryption")
	default:
		fmt.Fprintln(w, "! Encrypted objects will fail, and buckets encrypt by default. Enable encryption at the site, or add --allow-unencrypted")
	}
	for _, note := range t.Notes {
		terminal.Fprintf(w, "! %s\n", note)
	}
}

func duration(s float64) time.Duration { return time.Duration(s * float64(time.Second)) }

// PrintSites writes a table of sites.
func PrintSites(w io.Writer, all []Site) {
	if len(all) == 0 {
		fmt.Fprintln(w, "No sites. To register one, see 'cairn site add --help' and docs/replication.md.")
		return
	}
	t := tabwriter.NewWriter(w, 0, 0, 2, ' ', 0)
	defer t.Flush()
	fmt.Fprintln(t, "NAME\tKIND\tENDPOINT\tREGION\tACCESS KEY\tLIMIT\tREJECTS")
	for _, s := range all {
		limit, rejects := "-", "-"
		if s.BytesPerSecond != 0 {
			limit = Bytes(s.BytesPerSecond) + "/s"
		}
		if len(s.Rejects) > 0 {
			rejects = strings.Join(s.Rejects, ", ")
		}
		terminal.Fprintf(t, "%s\t%s\t%s\t%s\t%s\t%s\t%s\n", s.Name, s.Kind, s.Endpoint, s.Region, s.AccessKey, limit, rejects)
	}
}
