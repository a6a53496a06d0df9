// Package conditions contains the only table of what can be wrong with a store: the name of each condition, its
// severity, how long it has to last, and what to do. Everything that reports problems uses this table: the warnings of
// 'cairn status', alarms, the metric cairn_condition, the Prometheus rules in packaging/monitoring and
// docs/reference/alarms.md. The last two are generated: go test ./server/status/conditions -update.
//
// Nodes determine causes and values, and this package makes the sentences. Nothing takes a sentence apart again, so an
// edit of the English cannot change a diagnosis. If a node of another release sends only a sentence, that is shown as
// it is.
//
// A new condition needs a row in table.go, and a state in the integration suite conditions that follows its advice. If only
// the node itself can detect it, it also needs a function in node.go, which troublesHere in package core calls. A new
// reason why a drive is out of use needs a topology.SituationKind and a row in situations.go.
package conditions

import (
	"cmp"
	"slices"
	"strings"
	"time"

	"cairn/server/status"
	"cairn/storage/topology"
)

// Row is a possible condition.
type Row struct {
	Name        string        // released names never change
	Severity    string        // of the alarm, unless the condition is worse than usual. status.Notice: there is no alarm
	After       time.Duration // how long it must last before there is an alarm; status shows it immediately
	Lasts       time.Duration // minimum duration of its alarm, for a condition that a restart makes the nodes forget
	When        string        // for the manual: the cause
	Title       string        // with %s for its subject, or with {node} or {Node} for "node b1" and "this node"
	Do          string        // the next step, with %s as in Title; a case can have more specific advice
	Unready     bool          // a node with this condition fails its readiness check
	Shown       bool          // the summary of status already shows it, so there is no warning
	Dated       bool          // the title of a case says since when it has lasted
	OfChanges   bool          // it reports changes: a later one is a new alarm, which no silence or acknowledgment covers
	OfBucket    bool          // its subject can name a bucket, so its metric has none
	Consequence bool          // a drive, node or link that does not work explains it
	Rules       []Rule        // for Prometheus; nil: one is derived from the row. Without Alert: there is none
	find        func(v *View) []found
}

// Rule is an alert for Prometheus.
type Rule struct {
	Alert, Expr, For, Summary, Action string // empty fields are derived from the row
}

// found is a condition that exists now.
type found struct {
	subject  string // see status.Condition
	text     string // why, and what to do; "": Row.Do
	place    string // for Title; "": subject
	severity string // "": Row.Severity
	title    string // "": Row.Title
	since    *time.Time
	steps    []status.Step

	warning     string // that it shares with others; "": its title and text
	cause       string // see status.Condition
	outage      bool   // it explains the rows that are a Consequence
	independent bool   // no outage explains it, although its row is a Consequence
	alarmOnly   bool   // another warning covers it, but that one's alarm comes later
}

// View is the data in which conditions are found.
type View struct {
	Status       *status.Status
	Events       *status.Events     // of the whole store; may be nil
	Queues       []status.EventLoad // as far as the nodes report them; used if Events is nil
	CapacityDays int                // there is a condition if the free space lasts for fewer days; 0: CapacityDays
	Now          time.Time
}

// CapacityDays is the default of View.CapacityDays.
const CapacityDays = 14

// Of returns the current conditions, the most severe first.
func Of(v View) []status.Condition {
	all, _ := Report(v)
	return all
}

// Report returns the current conditions, and one warning for each fault. A condition has no warning of its own if
// another one explains it, or if the summary of status shows it. A cause takes the place of its most severe consequence.
func Report(v View) (all []status.Condition, warnings []string) {
	if v.CapacityDays == 0 {
		v.CapacityDays = CapacityDays
	}
	lines, outage := map[string]string{}, ""
	var consequences []int
	for _, r := range Table() {
		if r.find == nil {
			continue
		}
		for _, f := range r.find(&v) {
			c := r.condition(&f)
			if f.outage && outage == "" {
				outage = c.ID()
			}
			if r.Consequence && !f.independent {
				consequences = append(consequences, len(all))
			}
			if all = append(all, c); !r.Shown && !f.alarmOnly {
				lines[c.ID()] = cmp.Or(f.warning, r.warning(&v, &c))
			}
		}
	}
	for _, i := range consequences {
		all[i].Cause = cmp.Or(all[i].Cause, outage)
	}
	slices.SortStableFunc(all, func(a, b status.Condition) int { return rank(a.Severity) - rank(b.Severity) })
	said := map[string]bool{"": true}
	for i := range all {
		if line := lines[cmp.Or(all[i].Cause, all[i].ID())]; !said[line] {
			said[line], warnings = true, append(warnings, strings.TrimSuffix(line, ".")+".")
		}
	}
	return all, warnings
}

// warning returns the line of a condition in status.
func (r *Row) warning(v *View, c *status.Condition) string {
	since := ""
	if c.Since != nil && !r.Dated {
		since = " (" + v.since(*c.Since) + ")"
	}
	if sentence(c.Text) != c.Text { // the text continues the title
		return c.Title + since + ": " + c.Text
	}
	return c.Title + since + ". " + c.Text
}

// IsEcho reports whether a condition only repeats its cause, so that it needs no alarm of its own.
func IsEcho(c *status.Condition, all []status.Condition) bool {
	return c.Cause != "" && slices.ContainsFunc(all, func(o status.Condition) bool {
		return o.ID() == c.Cause && rank(o.Severity) <= rank(c.Severity)
	})
}

func rank(severity string) int {
	return slices.Index([]string{status.Critical, status.Warning, status.Notice}, severity)
}

func (r *Row) condition(f *found) status.Condition {
	c := status.Condition{Name: r.Name, Subject: f.subject, Severity: r.Severity, Title: r.Title, Text: f.text, Since: f.since}
	c.Cause, c.Steps = f.cause, f.steps
	if f.severity != "" {
		c.Severity = f.severity
	}
	place := f.place
	if place == "" {
		place = f.subject
	}
	if f.title != "" {
		c.Title = f.title
	}
	c.Title = fill(c.Title, place)
	if c.Text == "" {
		c.Text = fill(strings.ReplaceAll(r.Do, "%s'", topology.ShellArgument(place)+"'"), place) // the last word of a command
	}
	return c
}

// Seen reports whether cairn itself can detect the condition. Only Prometheus can detect the others.
func (r *Row) Seen() bool { return r.find != nil }

// fill replaces the placeholders of a Row.
func fill(text, place string) string {
	node := nodeName(place)
	return strings.NewReplacer("%s", place, "{node}", node, "{Node}", sentence(node)).Replace(text)
}

// ByName returns the rows by their names.
func ByName() map[string]Row {
	all := map[string]Row{}
	for _, r := range Table() {
		all[r.Name] = r
	}
	return all
}
