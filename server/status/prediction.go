package status

import (
	"fmt"
	"io"
	"text/tabwriter"
)

// Prediction is what a new store on some drives would offer. It is the output of 'cairn plan'.
type Prediction struct {
	Machines    int        `json:"machines"`
	Drives      int        `json:"drives"`
	RawBytes    int64      `json:"raw_bytes"`
	UsableBytes int64      `json:"usable_bytes"` // of large STANDARD objects, before reserves and metadata
	UnusedBytes int64      `json:"unused_bytes"` // of RawBytes; data there would have less protection
	Layers      []Layer    `json:"layers"`       // in the order in which they are filled
	Protection  Protection `json:"protection"`
}

// Layer is the part of the usable space that has one scheme.
type Layer struct {
	Scheme      string `json:"scheme"` // "4+2"
	UsableBytes int64  `json:"usable_bytes"`
}

// Print writes the prediction for people.
func (p *Prediction) Print(w io.Writer) {
	t := tabwriter.NewWriter(w, 0, 0, 2, ' ', 0)
	defer t.Flush()
	fmt.Fprintf(t, "drives\t%s in %s, %s\n", count(p.Drives, "drive"), count(p.Machines, "machine"), Bytes(p.RawBytes))
	fmt.Fprintf(t, "usable\t%s (%.0f%%)\n", Bytes(p.UsableBytes), 100*float64(p.UsableBytes)/float64(p.RawBytes))
	for _, l := range p.Layers {
		fmt.Fprintf(t, "\t%s as %s\n", Bytes(l.UsableBytes), l.Scheme)
	}
	if p.UnusedBytes > p.RawBytes/1000 { // less is an effect of rounding
		fmt.Fprintf(t, "unused\t%s of the larger drives, because data there would have less protection\n", Bytes(p.UnusedBytes))
	}
	fmt.Fprintf(t, "protection\t%s\n", p.Protection.Text)
}
