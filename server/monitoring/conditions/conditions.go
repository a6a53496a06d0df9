// Package conditions contains the only table of what can be wrong with a store: the name of each condition, its
// severity, how long it has to last, and what to do. Everything that reports problems uses this table: the warnings of
// 'cairn status', alarms, the metric cairn_condition, the Prometheus rules in packaging/monitoring and
// docs/alarms.md. The last two are generated: go test ./server/monitoring/conditions -update.
//
// A new condition needs a row here, and a state in test/integration/conditions that follows its advice. If only the
// node itself can detect it, it also needs a status.Trouble of the same name (see troublesHere in package core).
package conditions

import (
	"slices"
	"strings"
	"time"
	"unicode"
	"unicode/utf8"

	"cairn/cluster"
	"cairn/server/status"
)

// Row is a possible condition.
type Row struct {
	Name     string        // released names never change
	Severity string        // of the alarm, unless the condition is worse than usual. status.Notice: there is no alarm
	After    time.Duration // how long it must last before there is an alarm; status shows it immediately
	Lasts    time.Duration // minimum duration of its alarm, for a condition that a restart makes the nodes forget
	When     string        // for the manual: the cause
	Title    string        // with %s for its subject
	Do       string        // the next step, with %s as in Title; a case can have more specific advice
	Unready  bool          // a node with this condition fails its readiness check
	Shown    bool          // the summary of status already shows it, so there is no warning
	Rules    []Rule        // for Prometheus; nil: one is derived from the row. Without Alert: there is none
	find     func(v *View) []found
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
}

// View is the data in which conditions are found.
type View struct {
	Status       *status.Status
	Events       *status.Events // of the whole store; nil: only the part in Status
	CapacityDays int            // there is a condition if the free space lasts for fewer days; 0: CapacityDays
	Now          time.Time
}

// CapacityDays is the default of View.CapacityDays.
const CapacityDays = 14

// Of returns the current conditions, the most severe first.
func Of(v View) (all []status.Condition) {
	if v.CapacityDays == 0 {
		v.CapacityDays = CapacityDays
	}
	for _, r := range Table() {
		if r.find == nil {
			continue
		}
		for _, f := range r.find(&v) {
			all = append(all, r.condition(&f))
		}
	}
	slices.SortStableFunc(all, func(a, b status.Condition) int { return rank(a.Severity) - rank(b.Severity) })
	return all
}

func rank(severity string) int {
	return slices.Index([]string{status.Critical, status.Warning, status.Notice}, severity)
}

func (r *Row) condition(f *found) status.Condition {
	c := status.Condition{Name: r.Name, Subject: f.subject, Severity: r.Severity, Title: r.Title, Text: f.text, Since: f.since}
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
	c.Title = strings.NewReplacer("Node node-1", "This node", "node node-1", "this node").Replace(fill(c.Title, place)) // the name of the only node has no meaning
	if c.Text == "" {
		c.Text = fill(strings.ReplaceAll(r.Do, "%s'", cluster.ShellArgument(place)+"'"), place) // the last word of a command
	}
	return c
}

// Seen reports whether cairn itself can detect the condition. Only Prometheus can detect the others.
func (r *Row) Seen() bool { return r.find != nil }

func fill(text, place string) string { return strings.ReplaceAll(text, "%s", place) }

// ByName returns the rows by their names.
func ByName() map[string]Row {
	all := map[string]Row{}
	for _, r := range Table() {
		all[r.Name] = r
	}
	return all
}

// Warnings returns the lines of a status about its conditions, except those that its summary already shows.
func Warnings(all []status.Condition) (out []string) {
	rows := ByName()
	for i := range all {
		c := &all[i]
		if rows[c.Name].Shown {
			continue
		}
		since := ""
		if c.Since != nil {
			since = " since " + c.Since.UTC().Format("2006-01-02 15:04:05 UTC")
		}
		join := ": "
		if first, _ := utf8.DecodeRuneInString(c.Text); unicode.IsUpper(first) { // a sentence
			join = ". "
		}
		out = append(out, c.Title+since+join+c.Text)
	}
	return out
}
