package show

import (
	"io"
	"time"

	"cairn/server/status"
	"cairn/storage/base/terminal"
)

// Explanation writes an explanation for operators.
func Explanation(w io.Writer, e *status.Explanation) {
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
