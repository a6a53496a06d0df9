package status

import (
	"fmt"
	"io"
	"strings"
	"time"

	"cairn/storage/base/terminal"
)

// Severities of alarms.
const (
	Critical = "critical" // data is lost, cannot be read, or soon will be
	Warning  = "warning"
)

// Alarm is a problem that needs attention, from when it was detected until it is resolved.
type Alarm struct {
	ID       string     `json:"id"` // the same for the same problem of the same subject
	Severity string     `json:"severity"`
	Title    string     `json:"title"`
	Text     string     `json:"text"` // what to do next
	Since    time.Time  `json:"since"`
	Ended    *time.Time `json:"ended,omitempty"`

	Acknowledged  string     `json:"acknowledged,omitempty"` // the user who is responsible: there are no more reminders
	SilencedUntil *time.Time `json:"silenced_until,omitempty"`
	Notified      []string   `json:"told,omitempty"` // targets that were notified
}

// Alarms are the alarms of a store, and who is notified.
type Alarms struct {
	Alarms       []Alarm  `json:"alarms"`     // the latest first; resolved ones are kept for a week
	Targets      []string `json:"targets"`    // event targets that are notified
	CapacityDays int      `json:"room_days"`  // there is an alarm if the free space lasts for fewer days
	Generation   uint64   `json:"generation"` // counts changes: a request that changes settings names the generation that its user has seen
}

// Print writes the open alarms for operators.
func (a *Alarms) Print(w io.Writer, now time.Time) {
	open := 0
	for _, v := range a.Alarms {
		if v.Ended != nil {
			continue
		}
		open++
		mark := "!"
		if v.Severity == Critical {
			mark = "!!"
		}
		state := []string{fmt.Sprintf("%s, since %s", v.ID, moment(v.Since))}
		if v.Acknowledged != "" {
			state = append(state, fmt.Sprintf("acknowledged by %s", v.Acknowledged))
		}
		if v.SilencedUntil != nil && v.SilencedUntil.After(now) {
			state = append(state, fmt.Sprintf("notifications disabled until %s", moment(*v.SilencedUntil)))
		}
		terminal.Fprintf(w, "%-2s %s\n   %s\n   %s\n", mark, v.Title, v.Text, strings.Join(state, "; "))
	}
	if open == 0 {
		fmt.Fprintln(w, "no alarms")
	}
	if len(a.Targets) == 0 {
		fmt.Fprintln(w, "\nno notifications: to send alarms to an event target, run 'cairn alarms tell TARGET'")
		return
	}
	terminal.Fprintf(w, "\nnotifications go to %s; cairn raises an alarm if the free space will last for less than %s\n", strings.Join(a.Targets, ", "), count(a.CapacityDays, "day"))
}
