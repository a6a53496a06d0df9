package status

import (
	"cmp"
	"slices"
	"time"
)

// Lifecycle is what the lifecycle worker of one node has done and still has to do, in the ranges that are led there.
// Fields may be added, but none changes its meaning.
type Lifecycle struct {
	Node         string          `json:"node"`
	Day          string          `json:"day,omitempty"` // length of a day for rules
	Running      bool            `json:"running"`       // a round is in progress
	Rounds       int64           `json:"rounds"`        // completed since the start
	Ended        *time.Time      `json:"ended,omitempty"`
	Rows         int64           `json:"rows"`          // read in the latest completed round
	Seconds      float64         `json:"round_seconds"` // duration of that round
	Expired      int64           `json:"expired"`       // current versions, since the start
	Removed      int64           `json:"removed"`       // noncurrent versions and delete markers, since the start
	Aborted      int64           `json:"aborted"`       // uploads, since the start
	Transitioned int64           `json:"transitioned"`  // versions, since the start
	Retiered     int64           `json:"retiered"`      // versions of INTELLIGENT_TIERING, since the start
	MovedBytes   int64           `json:"moved_bytes"`   // rewritten in another class, for both
	Due          int64           `json:"due"`           // actions that are known to be due, but not done
	LagSeconds   float64         `json:"lag_seconds"`   // since the first of them was due
	Rules        []LifecycleRule `json:"rules,omitempty"`
	Error        string          `json:"error,omitempty"` // of the latest failure; empty after a round without one
}

// LifecycleRule is a rule that has done something or has something to do.
type LifecycleRule struct {
	Bucket     string  `json:"bucket"` // empty: all rules that are not listed individually
	Rule       string  `json:"rule"`
	Done       int64   `json:"done"` // actions since the start
	Due        int64   `json:"due"`
	LagSeconds float64 `json:"lag_seconds"`
	Waiting    string  `json:"waiting,omitempty"` // why its transitions wait
}

// SortLifecycle sorts by node.
func SortLifecycle(all []Lifecycle) {
	slices.SortFunc(all, func(a, b Lifecycle) int { return cmp.Compare(a.Node, b.Node) })
}
