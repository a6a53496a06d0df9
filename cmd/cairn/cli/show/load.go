package show

import (
	"fmt"
	"io"
	"strings"

	"cairn/server/status"
	"cairn/storage/base/terminal"
)

// loadSummary returns the total load in one line. It is empty if the store is idle.
func loadSummary(l *status.Load) string {
	var writes, reads float64
	leaders := map[string]bool{}
	for _, r := range l.Ranges {
		writes, reads, leaders[r.Leader] = writes+r.Writes, reads+r.Reads, true
	}
	if writes+reads < 1 {
		return ""
	}
	parts := []string{fmt.Sprintf("%.0f writes/s and %.0f reads/s in %s", writes, reads, status.Plural(len(l.Ranges), "range"))}
	if len(l.Nodes) > 0 {
		parts = append(parts, "led by "+status.Plural(len(leaders), "node"))
	}
	return strings.Join(parts, ", ")
}

func printLoad(w io.Writer, l *status.Load) {
	if len(l.Ranges) > 0 {
		table(w, "LOAD BY RANGE", func(w io.Writer) {
			for _, r := range l.Ranges {
				terminal.Fprintf(w, "  group %d\t%.0f writes/s\t%.0f reads/s", r.Group, r.Writes, r.Reads)
				if r.Leader != "" {
					terminal.Fprintf(w, "\tled by %s", r.Leader)
				}
				fmt.Fprintln(w)
			}
		})
	}
	if len(l.Nodes) > 0 {
		table(w, "LOAD BY NODE", func(w io.Writer) {
			for _, n := range l.Nodes {
				terminal.Fprintf(w, "  %s\tzone %s\tleads %s\t%.0f writes/s\t%.0f reads/s\tapplies %.0f writes/s\n", n.Node, n.Zone,
					status.Plural(n.Leads, "range"), n.Writes, n.Reads, n.Applied)
			}
		})
	}
}
