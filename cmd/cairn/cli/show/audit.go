package show

import (
	"cmp"
	"encoding/json"
	"fmt"
	"io"
	"strings"
	"time"

	"cairn/server/status"
	"cairn/storage/base/terminal"
)

// Audit writes the trail and its progress for operators.
func Audit(w io.Writer, a *status.Audit, now time.Time) {
	t := &a.Trail
	if t.Bucket == "" && t.Target == "" && !t.File {
		fmt.Fprintln(w, "not recording: to start, run 'cairn audit start --bucket BUCKET' (docs/guides/audit.md)")
		printAuditTroubles(w, a) // access logs need no trail
		return
	}
	state := "recording every request"
	if !t.On {
		state = "recording stopped; existing records will still be delivered"
	}
	terminal.Fprintf(w, "%s\nto       %s\n", state, TrailPlace(t))
	safe, full := "before the response", "drop records"
	if t.Later {
		safe = "up to a second after the response"
	}
	if t.Hold {
		full = "reject requests"
	}
	terminal.Fprintf(w, "safe     %s\nif full  %s, when %s are queued on a node\n", safe, full, status.Bytes(t.Space))
	table(w, "NODES", func(w io.Writer) {
		for _, n := range a.Nodes {
			last := "never"
			if n.Last != nil {
				last = status.Span(now.Sub(*n.Last)) + " ago"
			}
			terminal.Fprintf(w, "  %s\t%d recorded\t%d delivered\t%d dropped\t%s queued\t%s stored\tlast delivery %s\n", place("", n.Node),
				n.Records, n.Delivered, n.Dropped, status.Bytes(n.Waiting), status.Bytes(n.Kept), last)
		}
	})
	printAuditTroubles(w, a)
}

func printAuditTroubles(w io.Writer, a *status.Audit) {
	for _, n := range a.Nodes {
		where := place("", n.Node)
		if where != "" {
			where += ": "
		}
		for _, what := range []string{n.Refusing, n.Trouble, n.AccessTrouble} {
			if what != "" {
				terminal.Fprintf(w, "\n%s%s\n", where, what)
			}
		}
	}
}

// TrailPlace returns where records go.
func TrailPlace(t *status.Trail) string {
	switch {
	case t.Bucket != "":
		return "bucket " + t.Bucket + strings.TrimSuffix("/"+t.Prefix, "/")
	case t.Target != "":
		return "target " + t.Target
	}
	return "the file audit.log in the data directory of each node"
}

// AuditLine returns the record for operators: time, caller, operation, resource, result, and address.
func AuditLine(r *status.AuditRecord) string {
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
	return string(terminal.Join([]string{r.Time.Format(time.RFC3339), who, f.Name, cmp.Or(what, "-"), cmp.Or(f.Code, "ok"),
		status.Bytes(f.More.In + f.More.Out), f.Address, f.Request}, "\t"))
}
