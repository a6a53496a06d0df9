package show

import (
	"fmt"
	"io"
	"strings"

	"cairn/server/status"
	"cairn/storage/base/terminal"
)

// ZonePlan writes the plan for operators.
func ZonePlan(w io.Writer, p *status.ZonePlan) {
	if p.From == p.To {
		terminal.Fprintf(w, "%s is already in zone %s\n", p.Who, p.To)
		return
	}
	terminal.Fprintf(w, "%s moves from zone %s to zone %s\n", p.Who, p.From, p.To)
	terminal.Fprintf(w, "  now                %s\n", p.Now.Text)
	terminal.Fprintf(w, "  after the change   %s\n", p.Immediately.Text)
	terminal.Fprintf(w, "  after the rewrite  %s\n", p.Finally.Text)
	if len(p.Lowered) > 0 {
		terminal.Fprintf(w, "  less protection    %s\n", strings.Join(p.Lowered, ", "))
	}
	terminal.Fprintf(w, "  usable space       %s now, %s after the rewrite\n", status.Bytes(p.UsableBytesNow),
		status.Bytes(p.UsableBytesFinally))
	if p.RewriteBytes == 0 {
		fmt.Fprintln(w, "  rewrite            No objects need to be rewritten.")
	} else {
		terminal.Fprintf(w, "  rewrite            cairn rewrites about %s of objects in the background.\n", status.Bytes(p.RewriteBytes))
	}
	if p.Refused != "" {
		terminal.Fprintf(w, "! %s\n", p.Refused)
	}
}
