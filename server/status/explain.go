package status

import (
	"io"
	"time"

	"cairn/storage/base/terminal"
)

// Explanation describes why a user or role is allowed to do something, or is not.
type Explanation struct {
	Allowed  bool   `json:"allowed"`
	Who      string `json:"who"` // ARN of a user or role, or an account's name
	Action   string `json:"action,omitempty"`
	Resource string `json:"resource,omitempty"`
	Why      string `json:"why"`

	Groups      []string `json:"mapped_groups,omitempty"`
	OtherGroups []string `json:"other_mapped_groups,omitempty"` // that other sessions of the role can have

	Request *RefusedRequest `json:"request,omitempty"` // if it explains a request that was denied
}

// RefusedRequest is a request that was denied because of its caller.
type RefusedRequest struct {
	ID        string    `json:"id"`
	Time      time.Time `json:"time"`
	Operation string    `json:"operation"`
	Client    string    `json:"client"` // address and port
}

// Print writes an explanation for operators.
func (e *Explanation) Print(w io.Writer) {
	verdict := "DENIED"
	if e.Allowed {
		verdict = "ALLOWED"
	}
	if r := e.Request; r != nil {
		terminal.Fprintf(w, "%s at %s, %s from %s\n", r.ID, r.Time.UTC().Format(time.RFC3339), r.Operation, r.Client)
	}
	terminal.Fprintf(w, "%s: %s", verdict, e.Who)
	for _, s := range []string{e.Action, e.Resource} {
		if s != "" {
			terminal.Fprintf(w, " %s", s)
		}
	}
	terminal.Fprintf(w, "\n%s\n", e.Why)
	for _, g := range e.Groups {
		terminal.Fprintf(w, "mapped group: %s\n", g)
	}
	for _, g := range e.OtherGroups {
		terminal.Fprintf(w, "not a member (see --group): %s\n", g)
	}
}
