package status

import (
	"fmt"
	"io"
	"math"
	"strings"
	"text/tabwriter"

	"cairn/storage/base/terminal"
)

// Prediction is what a new store on some drives would offer for STANDARD, before reserves and metadata. It is the
// output of 'cairn plan'. Its tolerance holds for all classes but ONEZONE_IA, and Protection.Planned for STANDARD.
type Prediction struct {
	Machines  int   `json:"machines"` // with drives for objects
	Witnesses int   `json:"witnesses,omitempty"`
	Drives    int   `json:"drives"`
	RawBytes  int64 `json:"raw_bytes"`
	Outcome
	Classes      []ClassSpace `json:"classes,omitempty"`      // STANDARD first
	Media        *Media       `json:"media,omitempty"`        // absent if no drive has a label
	Alternatives []Outcome    `json:"alternatives,omitempty"` // the other levels that the drives can give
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
	printLines(t, "classes", p.classLines())
	printLines(t, "media", p.Media.lines(true))
	if p.Media != nil && p.Media.ColdProblem != "" {
		terminal.Fprintf(t, "\t%s.\n", p.Media.ColdProblem)
	}
	if len(p.Alternatives) > 0 {
		terminal.Fprintf(t, "\nOther levels, for STANDARD:\n\t%s\n", outcomeHeading)
		printAlternatives(t, "", p.Alternatives)
	}
}

// ClassSpace is the space that large objects take in storage classes that share their placement groups.
type ClassSpace struct {
	Classes  []string `json:"classes"`
	Scheme   string   `json:"scheme"`   // "10+2"; unequal drives can have several
	Overhead float64  `json:"overhead"` // bytes on drives for each stored byte, before compression
}

// classLines compares the space of each class with that of STANDARD.
func (p *Prediction) classLines() (lines []string) {
	for i, c := range p.Classes {
		line := fmt.Sprintf("%s as %s: %.2f times the size", strings.Join(c.Classes, ", "), c.Scheme, c.Overhead)
		if i > 0 {
			line += ", " + saving(p.Classes[0].Overhead, c.Overhead)
		}
		lines = append(lines, line)
	}
	return lines
}

// saving describes a change of the used space.
func saving(before, after float64) string {
	switch percent := math.Round(100 * (before - after) / max(1, before)); {
	case percent > 0:
		return fmt.Sprintf("saves %.0f%%", percent)
	case percent < 0:
		return fmt.Sprintf("takes %.0f%% more", -percent)
	}
	return "saves nothing"
}
