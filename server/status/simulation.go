package status

import (
	"fmt"
	"io"
	"time"

	"cairn/storage/base/terminal"
)

// Simulation is what lifecycle rules would do in a bucket at a certain time, with the data that is stored now.
type Simulation struct {
	Bucket  string            `json:"bucket"`
	At      time.Time         `json:"at"`
	Day     string            `json:"day"`     // length of a day for rules
	Applied bool              `json:"applied"` // the rules are those of the bucket; otherwise, they were part of the request
	Rows    int64             `json:"rows"`    // versions, delete markers and uploads that were read
	Seconds float64           `json:"seconds"` // duration of the simulation
	Rules   []SimulatedRule   `json:"rules"`   // in their order
	Total   []SimulatedAction `json:"total"`   // by action, for all rules
	// Locked counts the versions without an action that a rule removes when their retention or legal hold ends.
	Locked int64 `json:"locked,omitempty"`
}

// SimulatedRule is a rule and what it would do. An object counts only for the rule that would act on it.
type SimulatedRule struct {
	Rule     string            `json:"rule"`
	Disabled bool              `json:"disabled,omitempty"`
	Actions  []SimulatedAction `json:"actions"`
}

// SimulatedAction is one kind of action of a rule.
type SimulatedAction struct {
	// Action is "expire" (removes the object), "expire to marker" (adds a delete marker, and the bytes stay), "remove
	// noncurrent", "remove marker", "abort upload" or "transition".
	Action        string             `json:"action"`
	Class         string             `json:"class,omitempty"` // of a transition
	Count         int64              `json:"count"`
	Bytes         int64              `json:"bytes"`           // of the versions, or of the parts of uploads
	EarlyByteDays float64            `json:"early_byte_days"` // bytes times the days by which they leave their class before its minimum
	DrivesBefore  int64              `json:"drives_before"`   // estimated bytes on drives of these versions and uploads
	DrivesAfter   int64              `json:"drives_after"`    // and afterwards
	Examples      []SimulatedExample `json:"examples,omitempty"`
}

// SimulatedExample is a version or upload that a rule would act on.
type SimulatedExample struct {
	Key     string    `json:"key"`
	Version string    `json:"version"` // or upload ID
	Size    int64     `json:"size"`
	Class   string    `json:"class"`
	Due     time.Time `json:"due"`
}

// SimulationProgress is the progress of a simulation.
type SimulationProgress struct {
	Rows int64 `json:"rows"`
}

// Print writes the simulation for operators.
func (s *Simulation) Print(w io.Writer) {
	of := "its own rules"
	if !s.Applied {
		of = "test rules"
	}
	terminal.Fprintf(w, "bucket %s at %s with %s: %s checked in %s; nothing was changed\n",
		s.Bucket, s.At.UTC().Format(time.RFC3339), of, count(int(s.Rows), "row"), seconds(s.Seconds))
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
				terminal.Fprintf(w, "    %s %q version %s: %s, %s, due since %s\n", a.name(), e.Key, e.Version, Bytes(e.Size), e.Class, e.Due.UTC().Format(time.RFC3339))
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

func (a *SimulatedAction) name() string {
	if a.Class != "" {
		return a.Action + " to " + a.Class
	}
	return a.Action
}

func printActions(w io.Writer, all []SimulatedAction) {
	for _, a := range all {
		terminal.Fprintf(w, "  %-32s %10d  %10s  on drives %s -> %s", a.name(), a.Count, Bytes(a.Bytes), Bytes(a.DrivesBefore), Bytes(a.DrivesAfter))
		if a.Class != "" {
			terminal.Fprintf(w, " (%s without compression)", saving(float64(a.DrivesBefore), float64(a.DrivesAfter)))
		}
		if a.EarlyByteDays > 0 {
			terminal.Fprintf(w, "  early by %s GiB-days", gbDays(a.EarlyByteDays))
		}
		fmt.Fprintln(w)
	}
}
