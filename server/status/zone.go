package status

import (
	"fmt"
	"io"
	"strings"

	"cairn/storage/base/terminal"
)

// ZoneChange is a request to change the zone of a node, or of a drive of a single-node store.
type ZoneChange struct {
	Node  string // either this
	Drive string // or this, as in RemovalTarget
	Zone  string
	Plan  bool // change nothing
	Lower bool // the operator accepts less protection
}

// ZonePlan is the effect of a ZoneChange.
type ZonePlan struct {
	Who  string `json:"who"` // "node b1" or "drive /mnt/disk1"
	From string `json:"from"`
	To   string `json:"to"`

	Now         Protection `json:"now"`
	Immediately Protection `json:"immediately"` // with the new zone, before any data or metadata has moved
	Finally     Protection `json:"finally"`     // after the rewrite
	Lowers      bool       `json:"lowers"`      // some failure that is survived now is not survived at one of these times

	Lowered []string `json:"lowered,omitempty"` // the classes to which Lowers applies

	UsableBytesNow     int64 `json:"usable_bytes_now"` // for STANDARD, including what is stored
	UsableBytesFinally int64 `json:"usable_bytes_finally"`

	RewriteBytes int64  `json:"rewrite_bytes"` // as users count them; an estimate
	Refused      string `json:"refused,omitempty"`
}

// Print writes the plan for operators.
func (p *ZonePlan) Print(w io.Writer) {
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
	terminal.Fprintf(w, "  usable space       %s now, %s after the rewrite\n", Bytes(p.UsableBytesNow), Bytes(p.UsableBytesFinally))
	if p.RewriteBytes == 0 {
		fmt.Fprintln(w, "  rewrite            No objects need to be rewritten.")
	} else {
		terminal.Fprintf(w, "  rewrite            cairn rewrites about %s of objects in the background.\n", Bytes(p.RewriteBytes))
	}
	if p.Refused != "" {
		terminal.Fprintf(w, "! %s\n", p.Refused)
	}
}
