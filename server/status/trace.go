package status

import "time"

// TraceFilter selects the requests of a trace. A request must match all fields that are set.
type TraceFilter struct {
	Node   string        `json:"node,omitempty"`
	Bucket string        `json:"bucket,omitempty"`
	Prefix string        `json:"prefix,omitempty"` // of the key
	User   string        `json:"user,omitempty"`   // name, ARN or access key
	Action string        `json:"action,omitempty"` // GetObject or s3:GetObject
	Errors bool          `json:"errors,omitempty"`
	Denied bool          `json:"denied,omitempty"`
	Slower time.Duration `json:"slower,omitempty"`
}

// TraceEvent is one line of a trace. It has Node and one other field. An empty one only keeps the connection open.
type TraceEvent struct {
	Node     string         `json:"node,omitempty"`
	Request  *TracedRequest `json:"request,omitempty"`
	Watching bool           `json:"watching,omitempty"` // the node's requests are included from now on
	Missing  string         `json:"missing,omitempty"`  // why they are not included from now on
	Dropped  int64          `json:"dropped,omitempty"`  // requests that were left out because the watcher was too slow
	Note     string         `json:"note,omitempty"`     // a possible mistake in the filter; such an event has no node
}

// TracedRequest is a finished request.
type TracedRequest struct {
	Time             time.Time         `json:"time"` // of its arrival
	ID               string            `json:"id"`   // x-amz-request-id
	Service          string            `json:"service"`
	Operation        string            `json:"operation"`
	Bucket           string            `json:"bucket,omitempty"`
	Key              string            `json:"key,omitempty"`
	Params           map[string]string `json:"params,omitempty"`
	User             string            `json:"user,omitempty"`       // absent unless the signature was valid
	AccessKey        string            `json:"access_key,omitempty"` // likewise
	Client           string            `json:"client"`               // IP address
	UserAgent        string            `json:"user_agent,omitempty"`
	Status           int               `json:"status"` // 0: there was no response
	ErrorCode        string            `json:"error_code,omitempty"`
	BytesIn          int64             `json:"bytes_in"`
	BytesOut         int64             `json:"bytes_out"`
	Seconds          float64           `json:"seconds"`
	FirstByteSeconds float64           `json:"first_byte_seconds"`
}
