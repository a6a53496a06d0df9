package status

import (
	"encoding/json"
	"time"
)

// Trail describes where records of requests go, and what happens if they cannot be delivered.
type Trail struct {
	On     bool   `json:"on"`
	Bucket string `json:"bucket,omitempty"` // one of Bucket, Target and File is set
	Prefix string `json:"prefix,omitempty"` // of the objects there
	Target string `json:"target,omitempty"` // an event target
	File   bool   `json:"file,omitempty"`   // on each node
	Later  bool   `json:"later,omitempty"`  // a record is safe up to a second after the response instead of before it
	Hold   bool   `json:"hold,omitempty"`   // if there is no space left for records, requests are rejected instead of records being dropped
	Space  int64  `json:"space,omitempty"`  // bytes on each node for records that cannot be delivered
	Keep   int64  `json:"keep,omitempty"`   // bytes on each node of delivered records, for searches
}

// AuditNode is the progress of the records on a node. Counters begin with its process.
type AuditNode struct {
	Node      string     `json:"node,omitempty"`
	Records   int64      `json:"records"`
	Dropped   int64      `json:"dropped"`
	Delivered int64      `json:"delivered"`
	Refused   int64      `json:"refused_records,omitempty"` // that the target permanently rejects
	Waiting   int64      `json:"waiting_bytes"`
	Kept      int64      `json:"kept_bytes"`
	Last      *time.Time `json:"last_delivery,omitempty"`
	Trouble   string     `json:"trouble,omitempty"`
	Refusing  string     `json:"refusing_requests,omitempty"`

	AccessLines   int64  `json:"access_log_lines"`
	AccessDropped int64  `json:"access_log_dropped"`
	AccessTrouble string `json:"access_log_trouble,omitempty"`
}

// Audit is the trail and its progress on each node.
type Audit struct {
	Trail Trail       `json:"trail"`
	Nodes []AuditNode `json:"nodes"`
}

// AuditRecord is a record in the format of CloudTrail, with the fields that identify it.
type AuditRecord struct {
	Time   time.Time       `json:"time"`
	ID     string          `json:"id"`
	Record json.RawMessage `json:"record"`
}

// AuditQuery selects records. Empty fields do not restrict the result.
type AuditQuery struct {
	Since    time.Time `json:"since,omitzero"`
	Until    time.Time `json:"until,omitzero"`
	User     string    `json:"user,omitempty"` // name, ARN, ID or access key of the caller; for an account, its number or name
	Bucket   string    `json:"bucket,omitempty"`
	Key      string    `json:"key,omitempty"`     // the exact key, or a prefix with * at its end
	Action   string    `json:"action,omitempty"`  // GetObject or s3:GetObject
	Request  string    `json:"request,omitempty"` // x-amz-request-id
	Event    string    `json:"event,omitempty"`   // eventID
	Source   string    `json:"source,omitempty"`  // eventSource
	Account  string    `json:"account,omitempty"` // number of the account that the record concerns
	Denied   bool      `json:"denied,omitempty"`
	Resource string    `json:"resource,omitempty"` // type of one: AWS::S3::Object
	Changes  *bool     `json:"changes,omitempty"`  // only requests that change something, or only those that do not
	// Management leaves out requests about objects.
	Management bool `json:"management,omitempty"`

	Limit int `json:"limit,omitempty"`
	// Before selects only the records after this one in the result, which begins with the newest.
	Before   time.Time `json:"before,omitzero"`
	BeforeID string    `json:"before_id,omitempty"`
}
