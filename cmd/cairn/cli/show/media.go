package show

import (
	"cmp"
	"fmt"
	"io"
	"strings"
	"text/tabwriter"

	"cairn/server/status"
	"cairn/storage/base/terminal"
)

func mediumText(m *status.Medium) string {
	return fmt.Sprintf("%s: %s, %s free of %s", m.Medium, status.Plural(m.Drives, "drive"), status.Bytes(m.BytesFree),
		status.Bytes(m.BytesTotal))
}

func classMediumText(c *status.ClassMedium) string {
	text := fmt.Sprintf("%s on %s as %s", c.Class, c.Medium, c.Scheme)
	if c.Unmet {
		text = fmt.Sprintf("%s on all drives instead of %s, as %s", c.Class, c.Medium, c.Scheme)
	} else if c.Medium == status.AnyMedium {
		text = fmt.Sprintf("%s on all drives as %s", c.Class, c.Scheme)
	}
	switch {
	case c.Full:
		return text + ": FULL"
	case c.UsableBytes == nil:
		return text
	}
	return fmt.Sprintf("%s: room for about %s", text, status.Bytes(*c.UsableBytes))
}

// mediaLines returns the media for people. Unless all is set, it omits what a store with one medium need not know.
func mediaLines(m *status.Media, all bool) (lines []string) {
	if m == nil {
		return nil
	}
	for _, d := range m.Drives {
		if all || len(m.Drives) > 1 {
			lines = append(lines, mediumText(&d))
		}
	}
	for _, c := range m.Classes {
		if all || c.Medium != status.AnyMedium {
			lines = append(lines, classMediumText(&c))
		}
	}
	return append(lines, m.Hints...)
}

// printLines writes one row for each line, the first one with a label.
func printLines(w io.Writer, label string, lines []string) {
	for _, line := range lines {
		terminal.Fprintf(w, "%s\t%s\n", label, line)
		label = ""
	}
}

// MediaPlan writes the plan for people.
func MediaPlan(w io.Writer, p *status.MediaPlan) {
	t := tabwriter.NewWriter(w, 0, 0, 2, ' ', 0)
	defer t.Flush()
	printLines(t, "now", mediaLines(&p.Before, true))
	printLines(t, "off-site", offsiteMediaLines(p))
	printLines(t, "to move", moveLines(p))
	printLines(t, "after", mediaLines(&status.Media{Classes: p.After}, true))
	if p.RewriteBytes > 0 {
		terminal.Fprintf(t, "to rewrite\tabout %s, in the background; the room above includes the stored objects\n", status.Bytes(p.RewriteBytes))
	}
	if len(p.Lowered) > 0 {
		terminal.Fprintf(t, "survive less\t%s\n", strings.Join(p.Lowered, ", "))
	}
}

func offsiteMediaLines(p *status.MediaPlan) (lines []string) {
	for _, c := range p.Offsite {
		line := fmt.Sprintf("%s in %s: %s", c.Class, c.Location, status.Bytes(c.OffsiteBytes))
		if c.LocalBytes > 0 {
			line += fmt.Sprintf(", and %s still on the drives", status.Bytes(c.LocalBytes))
		}
		lines = append(lines, line)
	}
	if p.ReturningBytes > 0 {
		lines = append(lines, status.Bytes(p.ReturningBytes)+" on the way to the drives")
	}
	if p.MoveProblem != "" {
		lines = append(lines, "Some moves have failed, and cairn tries again: "+p.MoveProblem)
	}
	return lines
}

func moveLines(p *status.MediaPlan) (lines []string) {
	downloads := false
	for _, m := range p.Moves {
		lines = append(lines, fmt.Sprintf("%s from %s to %s: %s, with up to about %d GET and %d PUT requests, and %s of downloads",
			m.Class, cmp.Or(m.From, "the drives"), cmp.Or(m.To, "the drives"), status.Bytes(m.Bytes), m.Reads, m.Writes,
			status.Bytes(m.DownloadBytes)))
		downloads = downloads || m.DownloadBytes > 0
	}
	if p.FillPercent > 0 {
		lines = append(lines, fmt.Sprintf("The data then takes %d%% of the usable space.", p.FillPercent))
	}
	if p.BackupReads {
		lines = append(lines, "The backup also downloads all data that moves before it has a copy. 'cairn backup start --wait' copies it now.")
	}
	if downloads {
		lines = append(lines, "The provider may also bill the download, and the retrieval of data that it has archived.")
	}
	return lines
}

// BucketAssigned writes the result of an assignment to a bucket. given reports whether the operator has chosen a passphrase.
func BucketAssigned(w io.Writer, p *status.MediaPlan, given bool) {
	switch {
	case p.Passphrase != "":
		terminal.Fprintf(w, "\n  passphrase  %s\n\nIt is not shown again. Keep it outside this store: if the store is lost, "+
			"the bucket is useless without it.\n", p.Passphrase)
	case given:
		terminal.Fprintf(w, "\nThe passphrase opens the bucket from now on.\n")
	default:
		terminal.Fprintf(w, "\nThe bucket keeps its passphrase. If you have lost that, add another one with --passphrase.\n")
	}
	if p.Changed {
		terminal.Fprintf(w, "\nthe bucket is assigned; 'cairn media' shows the progress\n")
	} else {
		terminal.Fprintf(w, "\nthis bucket was assigned already\n")
	}
}
