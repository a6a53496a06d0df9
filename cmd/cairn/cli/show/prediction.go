package show

import (
	"fmt"
	"io"
	"math"
	"strings"
	"text/tabwriter"

	"cairn/server/status"
	"cairn/storage/base/terminal"
)

// Prediction writes the prediction for people.
func Prediction(w io.Writer, p *status.Prediction) {
	t := tabwriter.NewWriter(w, 0, 0, 2, ' ', 0)
	defer t.Flush()
	terminal.Fprintf(t, "drives\t%s in %s, %s\n", status.Plural(p.Drives, "drive"), status.Plural(p.Machines, "machine"),
		status.Bytes(p.RawBytes))
	if p.Witnesses > 0 {
		terminal.Fprintf(t, "witnesses\t%d\n", p.Witnesses)
	}
	terminal.Fprintf(t, "level\t%s\n", p.Level)
	if p.Media != nil && p.Media.Classes[0].Medium != status.AnyMedium {
		terminal.Fprintf(t, "usable\t%s for STANDARD\n", status.Bytes(p.UsableBytes))
	} else {
		terminal.Fprintf(t, "usable\t%s (%.0f%%)\n", status.Bytes(p.UsableBytes), 100*float64(p.UsableBytes)/float64(p.RawBytes))
	}
	for _, l := range p.Layers {
		terminal.Fprintf(t, "\t%s as %s\n", status.Bytes(l.UsableBytes), l.Scheme)
	}
	if p.UnusedBytes > p.RawBytes/1000 { // less is an effect of rounding
		terminal.Fprintf(t, "unused\t%s of the larger drives, because data there would have less protection\n", status.Bytes(p.UnusedBytes))
	}
	printLines(t, "protection", p.Protection.Lines)
	printLines(t, "classes", classLines(p))
	printLines(t, "media", mediaLines(p.Media, true))
	if p.Media != nil && p.Media.ColdProblem != "" {
		terminal.Fprintf(t, "\t%s.\n", p.Media.ColdProblem)
	}
	if p.ZoneCost != "" {
		terminal.Fprintf(t, "\n%s To choose it, see 'cairn protect zone --plan' after the first start.\n", p.ZoneCost)
	}
	if len(p.Alternatives) > 0 {
		terminal.Fprintf(t, "\nOther levels, for STANDARD:\n\t%s\n", outcomeHeading)
		printAlternatives(t, "", p.Alternatives)
	}
}

// classLines compares the space of each class with that of STANDARD.
func classLines(p *status.Prediction) (lines []string) {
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
