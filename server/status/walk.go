package status

import (
	"fmt"
	"time"
)

// Walk is a pass in progress of background work that visits everything, such as the scrub of a node.
type Walk struct {
	Name         string     `json:"name"` // of its worker
	Node         string     `json:"node"`
	Began        time.Time  `json:"began"`
	Done         float64    `json:"done"` // estimated fraction
	EstimatedEnd *time.Time `json:"estimated_end,omitempty"`
	Late         bool       `json:"late,omitempty"` // it has taken more than its period
}

// Progress describes the pass, as a sentence without its first article.
func (w *Walk) Progress() string {
	text := fmt.Sprintf("%s of node %s began %s and is %d%% done", w.Name, w.Node, Moment(w.Began), int(100*w.Done))
	if w.EstimatedEnd != nil {
		text += " (estimated end: " + Moment(*w.EstimatedEnd) + ")"
	}
	return text
}
