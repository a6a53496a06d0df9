package status

import "time"

// Import summarizes an import from another store that has not ended. 'cairn import status' has the details.
type Import struct {
	Phase       string    `json:"phase"`
	Endpoint    string    `json:"endpoint"`
	Error       string    `json:"error,omitempty"` // why it waits, since ErrorSince
	ErrorSince  time.Time `json:"error_since,omitzero"`
	Listed      int64     `json:"listed"` // versions
	ListedBytes int64     `json:"listed_bytes"`
	Left        int64     `json:"left"` // of those, not copied yet
	LeftBytes   int64     `json:"left_bytes"`
	Failed      int64     `json:"failed"`             // of those, not copied in the last attempt
	Unsent      int64     `json:"unsent"`             // new writes that the old store does not have yet
	Problems    int64     `json:"problems"`           // that keep the import from finishing
	Outdated    bool      `json:"outdated,omitempty"` // this is the last known state
}
