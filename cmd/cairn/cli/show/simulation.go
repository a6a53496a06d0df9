package show

import (
	"fmt"
	"io"
	"time"

	"cairn/server/status"
	"cairn/storage/base/terminal"
)

// Simulation writes the simulation for operators.
func Simulation(w io.Writer, s *status.Simulation) {
	of := "its own rules"
	if !s.Applied {
		of = "test rules"
	}
	terminal.Fprintf(w, "bucket %s at %s with %s: %s checked in %s; nothing was changed\n",
		s.Bucket, s.At.UTC().Format(time.RFC3339), of, status.Plural(int(s.Rows), "row"), seconds(s.Seconds))
	for _, r := range s.Rules {
		switch {
		case r.Disabled:
			terminal.Fprintf(w, "\nRULE %q (disabled)\n", r.Rule)
			continue
		case len(r.Actions) == 0:
			terminal.Fprintf(w, "\nRULE %q: nothing is due\n", r.Rule)
			continue
		}
		terminal.Fprintf(w, "\nRULE %q\n", r.Rule)
		printActions(w, r.Actions)
		for _, a := range r.Actions {
			for _, e := range a.Examples {
				terminal.Fprintf(w, "    %s %q version %s: %s, %s, due since %s\n", simulatedActionName(&a), e.Key, e.Version, status.Bytes(e.Size),
					e.Class, e.Due.UTC().Format(time.RFC3339))
			}
		}
	}
	fmt.Fprintln(w, "\nALL RULES")
	if len(s.Total) == 0 {
		fmt.Fprintln(w, "  nothing is due")
		return
	}
	printActions(w, s.Total)
}

func simulatedActionName(a *status.SimulatedAction) string {
	if a.Class != "" {
		return a.Action + " to " + a.Class
	}
	return a.Action
}

func printActions(w io.Writer, all []status.SimulatedAction) {
	for _, a := range all {
		terminal.Fprintf(w, "  %-32s %10d  %10s  on drives %s -> %s", simulatedActionName(&a), a.Count, status.Bytes(a.Bytes),
			status.Bytes(a.DrivesBefore), status.Bytes(a.DrivesAfter))
		if a.Class != "" {
			terminal.Fprintf(w, " (%s without compression)", saving(float64(a.DrivesBefore), float64(a.DrivesAfter)))
		}
		if a.EarlyByteDays > 0 {
			terminal.Fprintf(w, "  early by %s GiB-days", gbDays(a.EarlyByteDays))
		}
		fmt.Fprintln(w)
		if t := a.Offsite; t != nil {
			terminal.Fprintf(w, "    off-site: uploads %s and downloads %s, with at least %s and %s\n", status.Bytes(t.SentBytes),
				status.Bytes(t.ReceivedBytes), status.Plural(int(t.Writes), "write"), status.Plural(int(t.Reads), "read"))
		}
	}
}
