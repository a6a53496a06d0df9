package overview

import (
	"fmt"
	"time"

	"cairn/server/status"
	"cairn/storage"
	"cairn/storage/topology"
)

// StuckReport describes the data that the workers of a node could not repair yet.
type StuckReport struct {
	Count int       `json:"count"`
	What  string    `json:"what"` // the item that has been waiting for the longest time
	Since time.Time `json:"since"`
	Why   string    `json:"why"`

	// The object of What, if it has one.
	Bucket storage.BucketID `json:"bucket,omitempty"`
	Key    []byte           `json:"key,omitempty"`
}

// Add adds the results of another worker or node.
func (s *StuckReport) Add(o *StuckReport) {
	if o == nil || o.Count == 0 {
		return
	}
	count := s.Count + o.Count
	if s.Count == 0 || o.Since.Before(s.Since) {
		*s = *o
	}
	s.Count = count
}

// text returns a description for people. names returns the names of buckets.
func (s *StuckReport) text(names func(storage.BucketID) string) string {
	if s.Count == 0 {
		return ""
	}
	what := s.What
	if s.Bucket != 0 {
		what = fmt.Sprintf("%s/%q", names(s.Bucket), s.Key)
	}
	since := s.Since.UTC().Format("2006-01-02 15:04 UTC")
	if s.Count == 1 {
		return fmt.Sprintf("The repair of %s has been failing since %s: %s", what, since, s.Why)
	}
	return fmt.Sprintf("%d repairs are failing. The oldest, of %s, has been failing since %s: %s", s.Count, what, since, s.Why)
}

// AddStuck adds what could not be repaired yet.
func AddStuck(reports map[topology.NodeID]*NodeReport, names func(storage.BucketID) string, s *status.Status) {
	var all StuckReport
	for _, l := range reports {
		all.Add(l.Stuck)
	}
	s.Redundancy.Repairing = all.text(names)
}
