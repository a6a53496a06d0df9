package status

import (
	"cmp"
	"encoding/json"
	"fmt"
	"io"
	"strings"
	"time"

	"cairn/storage/base/terminal"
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

// Print writes the trail and its progress for operators.
func (a *Audit) Print(w io.Writer, now time.Time) {
	t := &a.Trail
	if t.Bucket == "" && t.Target == "" && !t.File {
		fmt.Fprintln(w, "not recording: to start, run 'cairn audit start --bucket BUCKET' (docs/audit.md)")
		a.printTroubles(w) // access logs need no trail
		return
	}
	state := "recording every request"
	if !t.On {
		state = "recording stopped; existing records will still be delivered"
	}
	terminal.Fprintf(w, "%s\nto       %s\n", state, t.Where())
	safe, full := "before the response", "drop records"
	if t.Later {
		safe = "up to a second after the response"
	}
	if t.Hold {
		full = "reject requests"
	}
	terminal.Fprintf(w, "safe     %s\nif full  %s, when %s are queued on a node\n", safe, full, Bytes(t.Space))
	table(w, "NODES", func(w io.Writer) {
		for _, n := range a.Nodes {
			last := "never"
			if n.Last != nil {
				last = span(now.Sub(*n.Last)) + " ago"
			}
			terminal.Fprintf(w, "  %s\t%d recorded\t%d delivered\t%d dropped\t%s queued\t%s stored\tlast delivery %s\n", place("", n.Node), n.Records, n.Delivered, n.Dropped, Bytes(n.Waiting), Bytes(n.Kept), last)
		}
	})
	a.printTroubles(w)
}

func (a *Audit) printTroubles(w io.Writer) {
	for _, n := range a.Nodes {
		for _, what := range []string{n.Refusing, n.Trouble, n.AccessTrouble} {
			if what != "" {
				terminal.Fprintf(w, "\n%s%s\n", strings.TrimPrefix(place("", n.Node)+": ", ": "), what)
			}
		}
	}
}

// Where returns where records go.
func (t *Trail) Where() string {
	switch {
	case t.Bucket != "":
		return "bucket " + t.Bucket + strings.TrimSuffix("/"+t.Prefix, "/")
	case t.Target != "":
		return "target " + t.Target
	}
	return "the file audit.log in the data directory of each node"
}

// Line returns the record for operators: time, caller, operation, resource, result, and address.
func (r *AuditRecord) Line() string {
	var f struct {
		Who struct {
			Type      string `json:"type"`
			ARN       string `json:"arn"`
			UserName  string `json:"userName"`
			AccessKey string `json:"accessKeyId"`
		} `json:"userIdentity"`
		Name    string `json:"eventName"`
		Address string `json:"sourceIPAddress"`
		Code    string `json:"errorCode"`
		Params  struct {
			Bucket string `json:"bucketName"`
			Key    string `json:"key"`
		} `json:"requestParameters"`
		More struct {
			In  int64 `json:"bytesTransferredIn"`
			Out int64 `json:"bytesTransferredOut"`
		} `json:"additionalEventData"`
		Request string `json:"requestID"`
	}
	if err := json.Unmarshal(r.Record, &f); err != nil {
		return fmt.Sprintf("%s\t%s\tcannot be read: %s", r.Time.Format(time.RFC3339), r.ID, err)
	}
	who := cmp.Or(f.Who.UserName, f.Who.ARN[strings.LastIndexByte(f.Who.ARN, ':')+1:], f.Who.AccessKey, "nobody")
	what := f.Params.Bucket
	if f.Params.Key != "" {
		what += "/" + f.Params.Key
	}
	return string(terminal.Join([]string{r.Time.Format(time.RFC3339), who, f.Name, cmp.Or(what, "-"), cmp.Or(f.Code, "ok"), Bytes(f.More.In + f.More.Out), f.Address, f.Request}, "\t"))
}
