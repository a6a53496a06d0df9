package show

import (
	"fmt"
	"io"
	"strings"
	"time"

	"cairn/server/status"
	"cairn/storage/base/terminal"
)

// Alarms writes the open alarms for operators.
func Alarms(w io.Writer, a *status.Alarms, now time.Time) {
	open := 0
	for _, v := range a.Alarms {
		if v.Ended != nil {
			continue
		}
		open++
		mark := "!"
		if v.Severity == status.Critical {
			mark = "!!"
		}
		state := []string{fmt.Sprintf("%s, since %s", v.ID, status.Moment(v.Since))}
		if v.Acknowledged != "" {
			state = append(state, fmt.Sprintf("acknowledged by %s", v.Acknowledged))
		}
		if v.SilencedUntil != nil && v.SilencedUntil.After(now) {
			state = append(state, fmt.Sprintf("notifications disabled until %s", status.Moment(*v.SilencedUntil)))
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
	terminal.Fprintf(w, "\nnotifications go to %s; cairn raises an alarm if the free space will last for less than %s\n",
		strings.Join(a.Targets, ", "), status.Plural(a.CapacityDays, "day"))
}
