package show

import (
	"fmt"
	"io"
	"strings"
	"time"

	"cairn/server/status"
	"cairn/storage/base/terminal"
)

// RemovalPlan writes the plan for operators.
func RemovalPlan(w io.Writer, p *status.RemovalPlan) {
	terminal.Fprintf(w, "Removal of %s\n", strings.Join(p.Who, ", "))
	if p.Lost {
		if len(p.Refused) == 0 {
			lines(w, "  gives up:    ", p.Risks, "nothing: the drives that are up can rebuild its shards")
		}
		lines(w, "  BLOCKED BY:  ", p.Refused, "")
		return
	}
	size := []string{status.Bytes(p.Bytes)}
	if p.Bytes > 0 {
		size = append(size, fmt.Sprintf("about %s at %s/s", time.Duration(max(1, p.Seconds)*float64(time.Second)).Round(time.Second),
			status.Bytes(status.RepairRate)))
	}
	if len(p.Unknown) > 0 {
		size = append(size, fmt.Sprintf("plus an unknown amount on %s", strings.Join(p.Unknown, ", ")))
	}
	terminal.Fprintf(w, "  to write:    %s\n", strings.Join(size, ", "))
	terminal.Fprintf(w, "  moves:       %s to other drives of the zone", status.Plural(p.Moved, "position"))
	if p.Rewritten > 0 {
		terminal.Fprintf(w, "; data of %s is rewritten to others", status.Plural(p.Rewritten, "placement group"))
	}
	terminal.Fprintf(w, "\n  free:        %s on the remaining drives\n", status.Bytes(p.Free))
	lines(w, "  meanwhile:   ", p.Risks, "no loss of redundancy: drives keep their data until the new copies have been verified")
	lines(w, "  afterwards:  ", p.Weaker, "no storage class loses fault tolerance")
	lines(w, "  BLOCKED BY:  ", p.Refused, "")
}

func lines(w io.Writer, head string, all []string, none string) {
	if len(all) == 0 && none != "" {
		all = []string{none}
	}
	for _, l := range all {
		terminal.Fprintf(w, "%s%s\n", head, l)
		head = strings.Repeat(" ", len(head))
	}
}

func printRemovals(w io.Writer, s *status.Status) {
	if len(s.Removals) == 0 {
		return
	}
	table(w, "LEAVING", func(w io.Writer) {
		for _, l := range s.Removals {
			size, left := "size unknown", "time left unknown"
			if l.Bytes != nil {
				size = status.Bytes(*l.Bytes)
			}
			if l.Seconds > 0 {
				left = fmt.Sprintf("about %s left", status.Span(time.Duration(l.Seconds*float64(time.Second))))
			}
			terminal.Fprintf(w, "  %s\t%s, %s\t%s\t%s\n", l.Who, status.Plural(l.Places, "position"), size,
				status.Plural(l.Copies, "metadata replica"), left)
		}
	})
}
