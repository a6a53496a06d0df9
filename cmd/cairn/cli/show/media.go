package show

import (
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
	printLines(t, "after", mediaLines(&status.Media{Classes: p.After}, true))
	if p.RewriteBytes > 0 {
		terminal.Fprintf(t, "to rewrite\tabout %s, in the background; the room above includes the stored objects\n", status.Bytes(p.RewriteBytes))
	}
	if len(p.Lowered) > 0 {
		terminal.Fprintf(t, "survive less\t%s\n", strings.Join(p.Lowered, ", "))
	}
}
