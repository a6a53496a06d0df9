package status

import (
	"time"

	"cairn/storage/topology"
)

// Notice is the severity of conditions that an operator should know about, without an alarm.
const Notice = "notice"

// Condition is a current problem. Package conditions has the table of all possible ones.
type Condition struct {
	Name     string     `json:"name"`              // "drive-slow": the same for alarms, the metric cairn_condition and Prometheus rules
	Subject  string     `json:"subject,omitempty"` // "b1:/mnt/disk2"; empty if it concerns the whole store
	Severity string     `json:"severity"`          // Critical, Warning or Notice
	Title    string     `json:"title"`
	Text     string     `json:"text"`            // why, if that is known, and what to do next
	Since    *time.Time `json:"since,omitempty"` // absent if unknown
	Cause    string     `json:"cause,omitempty"` // ID of the condition that explains this one, which then has no warning of its own
	Steps    []Step     `json:"steps,omitempty"` // commands in Text whose own checks pass now
}

// Step is a command of cairn as its arguments, without the name of the program.
type Step []string

// ID returns the ID of the alarm.
func (c *Condition) ID() string {
	if c.Subject == "" {
		return c.Name
	}
	return c.Name + ":" + c.Subject
}

// Trouble is a condition that a node reports about itself. Any part of a node can report one: package conditions needs
// a row of the same name, and nothing else.
type Trouble struct {
	Name    string     `json:"name"`
	Node    string     `json:"node"`
	Subject string     `json:"subject,omitempty"` // empty: the node
	Text    string     `json:"text"`              // why, and what to do next
	Since   *time.Time `json:"since,omitempty"`
	Drive   string     `json:"drive,omitempty"` // ID of a drive on the same disk, whose warning may cover this one

	Link *FaultyLink `json:"-"` // the cause of node-excluded and link-failing
}

// FaultyLink is a link between two nodes that does not work.
type FaultyLink struct {
	topology.LinkFault
	Addresses []string // of the node that it leads to
}

// NodeClock is the clock of a node that is not trusted.
type NodeClock struct {
	Node  string
	Fault topology.ClockFault
	Text  string // in the words of the node, which may know more causes than this one
}

// Keys describes how safe the store's encryption keys are.
type Keys struct {
	Missing  string     `json:"missing,omitempty"`  // why this node cannot open them, and what to do
	Risks    []KeyRisk  `json:"risks,omitempty"`    // single losses that would make encrypted objects permanently unreadable
	Exposed  string     `json:"exposed,omitempty"`  // how one stolen drive would reveal encrypted objects
	Exported *time.Time `json:"exported,omitempty"` // by the latest 'cairn keys export'
	Unsaved  []string   `json:"unsaved,omitempty"`  // IDs of keys that were created or rotated after that
	// SharesNeeded is the number of drives that restore the keys after the loss of the data directory. It is set only if
	// that directory is on the disk of a drive, and the keys have no other copy.
	SharesNeeded int `json:"shares_needed,omitempty"`
}

// KeyRisk is a loss that would make encrypted objects permanently unreadable.
type KeyRisk struct {
	ID      string `json:"id"`
	Failure string `json:"failure"` // "your seal key abcd"
	Loses   string `json:"loses"`   // "all encrypted objects"
	Do      string `json:"do"`      // how to prevent it
}

// UnreadyCause is why a node serves no clients, or "" if only the sentence tells. It travels between nodes, so its values
// never change.
type UnreadyCause string

// The causes that a node determines itself.
const (
	NoLeader      UnreadyCause = "no-leader"
	NoMajority    UnreadyCause = "no-majority"
	TooFewDrives  UnreadyCause = "too-few-drives"
	SecondCluster UnreadyCause = "second-cluster"
	AuditFails    UnreadyCause = "audit-fails"
	KeysMissing   UnreadyCause = "keys-missing"
)
