package status

import (
	"io"
	"strings"
	"text/tabwriter"

	"cairn/storage/terminal"
)

// Prediction is what a new store on some drives would offer for STANDARD, before reserves and metadata. It is the
// output of 'cairn plan'. Its tolerance holds for all classes but ONEZONE_IA, and Protection.Planned for STANDARD.
type Prediction struct {
	Machines  int   `json:"machines"` // with drives for objects
	Witnesses int   `json:"witnesses,omitempty"`
	Drives    int   `json:"drives"`
	RawBytes  int64 `json:"raw_bytes"`
	Outcome
	Media        *Media    `json:"media,omitempty"`        // absent if no drive has a label
	Alternatives []Outcome `json:"alternatives,omitempty"` // the other levels that the drives can give
}

// Print writes the prediction for people.
func (p *Prediction) Print(w io.Writer) {
	t := tabwriter.NewWriter(w, 0, 0, 2, ' ', 0)
	defer t.Flush()
	terminal.Fprintf(t, "drives\t%s in %s, %s\n", count(p.Drives, "drive"), count(p.Machines, "machine"), Bytes(p.RawBytes))
	if p.Witnesses > 0 {
		terminal.Fprintf(t, "witnesses\t%d\n", p.Witnesses)
	}
	terminal.Fprintf(t, "level\t%s\n", p.Level)
	if p.Media != nil && p.Media.Classes[0].Medium != AnyMedium {
		terminal.Fprintf(t, "usable\t%s for STANDARD\n", Bytes(p.UsableBytes))
	} else {
		terminal.Fprintf(t, "usable\t%s (%.0f%%)\n", Bytes(p.UsableBytes), 100*float64(p.UsableBytes)/float64(p.RawBytes))
	}
	for _, l := range p.Layers {
		terminal.Fprintf(t, "\t%s as %s\n", Bytes(l.UsableBytes), l.Scheme)
	}
	if p.UnusedBytes > p.RawBytes/1000 { // less is an effect of rounding
		terminal.Fprintf(t, "unused\t%s of the larger drives, because data there would have less protection\n", Bytes(p.UnusedBytes))
	}
	printLines(t, "protection", strings.Split(strings.ReplaceAll(p.Protection.Text, " With ", "\nWith "), "\n"))
	printLines(t, "media", p.Media.lines(true))
	if len(p.Alternatives) > 0 {
		terminal.Fprintf(t, "\nOther levels, for STANDARD:\n\t%s\n", outcomeHeading)
		printAlternatives(t, "", p.Alternatives)
	}
}
