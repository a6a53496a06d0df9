package status

import (
	"fmt"
	"io"
	"strings"
	"text/tabwriter"

	"cairn/storage/base/terminal"
)

// Outcome is what a protection level gives on some drives, when they all work and all data is where it belongs.
type Outcome struct {
	Level       string     `json:"level"`        // as 'cairn protect' accepts it; empty if none was chosen since the upgrade
	UsableBytes int64      `json:"usable_bytes"` // of large objects, including those that are stored
	UnusedBytes int64      `json:"unused_bytes"` // of the drives; data there would have less protection
	Layers      []Layer    `json:"layers"`       // the widest scheme first
	Protection  Protection `json:"protection"`

	ShardsSurviveMore bool `json:"shards_survive_more,omitempty"` // the voters of the metadata limit Protection
}

// Layer is the part of the usable space that has one scheme.
type Layer struct {
	Scheme      string `json:"scheme"` // "4+2"
	UsableBytes int64  `json:"usable_bytes"`
}

// ProtectRequest asks for the protection levels, or for a change of one.
type ProtectRequest struct {
	Level string // empty: only show the levels
	Class string // empty: the store
	Plan  bool   // change nothing
	Lower bool   // the operator has confirmed that data may survive less than before
}

// Levels is the protection levels that a store has recorded.
type Levels struct {
	Store      string       `json:"store"` // empty if none was chosen since the upgrade
	Exceptions []ClassLevel `json:"exceptions,omitempty"`
}

// ClassLevel is the level of storage classes that share their placement groups.
type ClassLevel struct {
	Classes []string `json:"classes"`
	Level   string   `json:"level"`
}

// Level is what status says about the protection levels.
type Level struct {
	Levels
	Schemes []string `json:"schemes"`         // of large STANDARD objects, the widest first
	Unmet   string   `json:"unmet,omitempty"` // why the drives do not give a level that an operator has chosen
	Held    string   `json:"held,omitempty"`  // the change of the layout that waits for an operator, with advice
	Hint    string   `json:"hint,omitempty"`  // for a store without a level: what the automatic one would improve
}

// printLevel writes the levels, and the space that they leave unused.
func (s *Status) printLevel(line func(what, format string, args ...any)) {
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
		line("unused", "%s of the free space, because the other drives lack the space to protect data there", Bytes(s.Space.UnusedBytes))
	}
}

// ProtectPlan is the response to a ProtectRequest.
type ProtectPlan struct {
	Levels       Levels    `json:"levels"`                 // before the change
	Classes      []string  `json:"classes"`                // that the outcomes describe
	StoredBytes  int64     `json:"stored_bytes"`           // in all classes, without parity and copies
	Before       *Outcome  `json:"before,omitempty"`       // absent if the sizes of the drives are unknown
	After        *Outcome  `json:"after,omitempty"`        // absent without a level, or if the drives cannot give it
	Alternatives []Outcome `json:"alternatives,omitempty"` // only without a level: all that the drives can give
	RewriteBytes int64     `json:"rewrite_bytes"`          // of StoredBytes; an estimate
	Lowered      []string  `json:"lowered,omitempty"`      // classes whose shards survive less afterwards
	Refused      string    `json:"refused,omitempty"`      // why the level cannot be set now
	Changed      bool      `json:"changed"`                // the level was recorded, and it differs from the previous one
}

// Print writes the plan for people.
func (p *ProtectPlan) Print(w io.Writer) {
	t := tabwriter.NewWriter(w, 0, 0, 2, ' ', 0)
	terminal.Fprintf(t, "level\t%s\n", levelName(p.Levels.Store))
	for _, e := range p.Levels.Exceptions {
		terminal.Fprintf(t, "\t%s for %s\n", e.Level, strings.Join(e.Classes, ", "))
	}
	if p.Before == nil {
		t.Flush()
		return
	}
	terminal.Fprintf(t, "stored\t%s\n", Bytes(p.StoredBytes))
	if p.After != nil && p.RewriteBytes > 0 {
		terminal.Fprintf(t, "to rewrite\tabout %s, in the background\n", Bytes(p.RewriteBytes))
	} else if p.After != nil {
		fmt.Fprintf(t, "to rewrite\tnothing\n")
	}
	terminal.Fprintf(t, "\nFor %s:\n", strings.Join(p.Classes, ", "))
	terminal.Fprintf(t, "\t%s\nnow\t%s\n", outcomeHeading, p.Before.row())
	if p.After != nil {
		terminal.Fprintf(t, "after\t%s\n", p.After.row())
	}
	printAlternatives(t, "possible", p.Alternatives)
	t.Flush()
}

const outcomeHeading terminal.Formatted = "LEVEL\tSCHEME\tUSABLE\tPROTECTION"

func (o *Outcome) row() terminal.Formatted {
	schemes := make([]string, len(o.Layers))
	for i, l := range o.Layers {
		schemes[i] = l.Scheme
	}
	text := o.Protection.Text
	if o.ShardsSurviveMore {
		text += " The shards survive more, but the metadata does not."
	}
	return terminal.Join([]string{levelName(o.Level), strings.Join(schemes, ", "), Bytes(o.UsableBytes), text}, "\t")
}

// printAlternatives writes one row for each outcome, the first one with a label.
func printAlternatives(w io.Writer, label string, all []Outcome) {
	for i := range all {
		terminal.Fprintf(w, "%s\t%s\n", label, all[i].row())
		label = ""
	}
}

func levelName(level string) string {
	if level == "" {
		return "not chosen"
	}
	return level
}
