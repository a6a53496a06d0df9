package status

import (
	"cmp"
	"time"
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
	Bytes         int64              `json:"bytes"`             // of the versions, or of the parts of uploads
	EarlyByteDays float64            `json:"early_byte_days"`   // bytes times the days by which they leave their class before its minimum
	DrivesBefore  int64              `json:"drives_before"`     // estimated bytes on drives of these versions and uploads
	DrivesAfter   int64              `json:"drives_after"`      // and afterwards
	Offsite       *SimulatedTransfer `json:"offsite,omitempty"` // of a transition to or from a remote class
	Examples      []SimulatedExample `json:"examples,omitempty"`
}

// SimulatedTransfer is the traffic with providers that transitions cause, without compression, and the fewest requests for it.
type SimulatedTransfer struct {
	SentBytes     int64 `json:"sent_bytes"`     // which the providers then store
	ReceivedBytes int64 `json:"received_bytes"` // including the check of what was sent
	Writes        int64 `json:"writes"`
	Reads         int64 `json:"reads"`
}

// Plus returns the sum without changing t. Both may be nil.
func (t *SimulatedTransfer) Plus(o *SimulatedTransfer) *SimulatedTransfer {
	if t == nil || o == nil {
		return cmp.Or(t, o)
	}
	return &SimulatedTransfer{t.SentBytes + o.SentBytes, t.ReceivedBytes + o.ReceivedBytes, t.Writes + o.Writes, t.Reads + o.Reads}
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
