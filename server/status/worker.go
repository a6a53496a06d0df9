package status

import "time"

// Worker is one kind of background work on one node. A node that does not report its workers has one row without a
// name, in the state "unknown".
type Worker struct {
	Node        string     `json:"node"`
	Name        string     `json:"name"`
	State       string     `json:"state"` // see worker.State
	LastRun     *time.Time `json:"last_run,omitempty"`
	LastError   string     `json:"last_error,omitempty"` // since the node started; stays after later successes
	LastErrorAt *time.Time `json:"last_error_at,omitempty"`
}
