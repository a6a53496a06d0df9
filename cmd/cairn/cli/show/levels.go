package show

import (
	"fmt"
	"io"
	"strings"
	"text/tabwriter"

	"cairn/server/status"
	"cairn/storage/base/terminal"
)

// printLevel writes the levels, and the space that they leave unused.
func printLevel(line func(what, format string, args ...any), s *status.Status) {
	if l := s.Level; l != nil {
		line("level", "%s; STANDARD uses %s", levelName(l.Store), strings.Join(l.Schemes, " and "))
		for _, e := range l.Exceptions {
			line("level", "%s for %s", e.Level, strings.Join(e.Classes, ", "))
		}
		if l.Hint != "" {
			line("level", "%s", l.Hint)
		}
	}
	if s.Space != nil && s.Space.UnusedBytes > 0 {
		line("unused", "%s of the free space, because the other drives lack the space to protect data there", status.Bytes(s.Space.UnusedBytes))
	}
}

// ProtectPlan writes the plan for people.
func ProtectPlan(w io.Writer, p *status.ProtectPlan) {
	t := tabwriter.NewWriter(w, 0, 0, 2, ' ', 0)
	terminal.Fprintf(t, "level\t%s\n", levelName(p.Levels.Store))
	for _, e := range p.Levels.Exceptions {
		terminal.Fprintf(t, "\t%s for %s\n", e.Level, strings.Join(e.Classes, ", "))
	}
	if p.Before == nil {
		t.Flush()
		return
	}
	terminal.Fprintf(t, "stored\t%s\n", status.Bytes(p.StoredBytes))
	if p.After != nil && p.RewriteBytes > 0 {
		terminal.Fprintf(t, "to rewrite\tabout %s, in the background\n", status.Bytes(p.RewriteBytes))
	} else if p.After != nil {
		fmt.Fprintf(t, "to rewrite\tnothing\n")
	}
	terminal.Fprintf(t, "\nFor %s:\n", strings.Join(p.Classes, ", "))
	terminal.Fprintf(t, "\t%s\nnow\t%s\n", outcomeHeading, outcomeRow(p.Before))
	if p.After != nil {
		terminal.Fprintf(t, "after\t%s\n", outcomeRow(p.After))
	}
	printAlternatives(t, "possible", p.Alternatives)
	t.Flush()
}

const outcomeHeading terminal.Formatted = "LEVEL\tSCHEME\tUSABLE\tPROTECTION"

func outcomeRow(o *status.Outcome) terminal.Formatted {
	schemes := make([]string, len(o.Layers))
	for i, l := range o.Layers {
		schemes[i] = l.Scheme
	}
	text := o.Protection.Text
	if o.ShardsSurviveMore {
		text += " The shards survive more, but the metadata does not."
	}
	return terminal.Join([]string{levelName(o.Level), strings.Join(schemes, ", "), status.Bytes(o.UsableBytes), text}, "\t")
}

// printAlternatives writes one row for each outcome, the first one with a label.
func printAlternatives(w io.Writer, label string, all []status.Outcome) {
	for i := range all {
		terminal.Fprintf(w, "%s\t%s\n", label, outcomeRow(&all[i]))
		label = ""
	}
}

func levelName(level string) string {
	if level == "" {
		return "not chosen"
	}
	return level
}
