package status

import (
	"fmt"
	"io"
	"strings"
	"time"

	"cairn/storage/base/terminal"
)

// RemovalTarget names what is to be removed: a drive, a node or a whole zone.
type RemovalTarget struct {
	Node  string `json:"node,omitempty"`
	Drive string `json:"drive,omitempty"` // its directory as in Status, or the beginning of its ID; on Node, or, if that is empty, on the node that gets the request
	Zone  string `json:"zone,omitempty"`  // all its nodes
}

// RemovalPlan describes the consequences of a removal at this moment. It is calculated again when the removal is
// carried out.
type RemovalPlan struct {
	Who       []string `json:"who"`               // "drive b1:/mnt/disk1"
	Bytes     int64    `json:"bytes"`             // approximate number of bytes to be written on other drives
	Unknown   []string `json:"unknown,omitempty"` // drives that do not report how much data they have, which is not included
	Seconds   float64  `json:"seconds"`           // estimated duration at RepairRate
	Moved     int      `json:"moved"`             // positions in placement groups that move to another drive of the zone
	Rewritten int      `json:"rewritten"`         // placement groups that cannot continue without these drives: their data is rewritten in others
	Free      int64    `json:"free"`              // on the remaining drives
	Weaker    []string `json:"weaker,omitempty"`  // storage classes that survive fewer failures afterwards
	Risks     []string `json:"risks,omitempty"`   // what is less safe during the removal
	Refused   []string `json:"refused,omitempty"` // why the removal is rejected, each with a solution
	Final     bool     `json:"final,omitempty"`   // force does not help
	Done      bool     `json:"done,omitempty"`    // the removal had already ended; all other fields are empty
	Lost      bool     `json:"lost,omitempty"`    // it is the plan to give up lost drives: only Who, Risks, Refused and Final are set
}

// RepairRate is the number of bytes per second that plans assume.
const RepairRate = 100 << 20

// Print writes the plan for operators.
func (p *RemovalPlan) Print(w io.Writer) {
	terminal.Fprintf(w, "Removal of %s\n", strings.Join(p.Who, ", "))
	if p.Lost {
		if len(p.Refused) == 0 {
			lines(w, "  gives up:    ", p.Risks, "nothing: the drives that are up can rebuild its shards")
		}
		lines(w, "  BLOCKED BY:  ", p.Refused, "")
		return
	}
	size := []string{Bytes(p.Bytes)}
	if p.Bytes > 0 {
		size = append(size, fmt.Sprintf("about %s at %s/s", time.Duration(max(1, p.Seconds)*float64(time.Second)).Round(time.Second), Bytes(RepairRate)))
	}
	if len(p.Unknown) > 0 {
		size = append(size, fmt.Sprintf("plus an unknown amount on %s", strings.Join(p.Unknown, ", ")))
	}
	terminal.Fprintf(w, "  to write:    %s\n", strings.Join(size, ", "))
	terminal.Fprintf(w, "  moves:       %s to other drives of the zone", count(p.Moved, "position"))
	if p.Rewritten > 0 {
		terminal.Fprintf(w, "; data of %s is rewritten to others", count(p.Rewritten, "placement group"))
	}
	terminal.Fprintf(w, "\n  free:        %s on the remaining drives\n", Bytes(p.Free))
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

// RemovalProgress describes what a drive or node still holds while it is being removed.
type RemovalProgress struct {
	Who     string  `json:"who"`               // "drive b1:/mnt/disk1"
	Places  int     `json:"places"`            // positions in placement groups that have not moved yet
	Copies  int     `json:"copies"`            // metadata replicas
	Bytes   *int64  `json:"bytes,omitempty"`   // approximate size of the shards in these positions; absent if unknown
	Seconds float64 `json:"seconds,omitempty"` // estimated time left; absent if unknown
	Why     string  `json:"why"`               // what is happening, or what prevents the removal and what to do
	Stuck   bool    `json:"stuck,omitempty"`   // it does not continue without an operator
}

func (s *Status) printRemovals(w io.Writer) {
	if len(s.Removals) == 0 {
		return
	}
	table(w, "LEAVING", func(w io.Writer) {
		for _, l := range s.Removals {
			size, left := "size unknown", "time left unknown"
			if l.Bytes != nil {
				size = Bytes(*l.Bytes)
			}
			if l.Seconds > 0 {
				left = fmt.Sprintf("about %s left", span(time.Duration(l.Seconds*float64(time.Second))))
			}
			terminal.Fprintf(w, "  %s\t%s, %s\t%s\t%s\n", l.Who, count(l.Places, "position"), size, count(l.Copies, "metadata replica"), left)
		}
	})
}
