package status

import "time"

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
