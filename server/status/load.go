package status

import (
	"fmt"
	"io"
	"strings"

	"cairn/storage/base/terminal"
)

// Load is the load on the metadata of objects in the last five seconds.
type Load struct {
	Ranges []RangeLoad `json:"ranges"`          // in the order of their keys; without those whose leader does not report
	Nodes  []NodeLoad  `json:"nodes,omitempty"` // of a cluster, by zone and name

	// The node that reports the status has served this many requests as a leader since its start.
	Writes uint64 `json:"writes_total"`
	Reads  uint64 `json:"reads_total"`
}

// RangeLoad is the load of one range.
type RangeLoad struct {
	Group  uint64  `json:"group"`
	Leader string  `json:"leader,omitempty"` // node; absent in a single-node store
	Writes float64 `json:"writes_per_second"`
	Reads  float64 `json:"reads_per_second"`
}

// NodeLoad is the work of one node for all ranges.
type NodeLoad struct {
	Node    string  `json:"node"`
	Zone    string  `json:"zone"`
	Leads   int     `json:"leads"`              // number of ranges
	Writes  float64 `json:"writes_per_second"`  // as a leader
	Reads   float64 `json:"reads_per_second"`   // likewise
	Applied float64 `json:"applied_per_second"` // writes that its replicas apply, as leaders or followers
}

// summary returns the total load in one line. It is empty if the store is idle.
func (l *Load) summary() string {
	var writes, reads float64
	leaders := map[string]bool{}
	for _, r := range l.Ranges {
		writes, reads, leaders[r.Leader] = writes+r.Writes, reads+r.Reads, true
	}
	if writes+reads < 1 {
		return ""
	}
	parts := []string{fmt.Sprintf("%.0f writes/s and %.0f reads/s in %s", writes, reads, count(len(l.Ranges), "range"))}
	if len(l.Nodes) > 0 {
		parts = append(parts, "led by "+count(len(leaders), "node"))
	}
	return strings.Join(parts, ", ")
}

func (l *Load) print(w io.Writer) {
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
				terminal.Fprintf(w, "  %s\tzone %s\tleads %s\t%.0f writes/s\t%.0f reads/s\tapplies %.0f writes/s\n", n.Node, n.Zone, count(n.Leads, "range"), n.Writes, n.Reads, n.Applied)
			}
		})
	}
}
