package overview

import (
	"fmt"
	"strings"
	"time"

	"cairn/cluster"
	"cairn/server/status"
	"cairn/storage"
)

// StuckLook describes the data that the workers of a node could not repair yet.
type StuckLook struct {
	Count int       `json:"count"`
	What  string    `json:"what"` // the item that has been waiting for the longest time
	Since time.Time `json:"since"`
	Why   string    `json:"why"`
}

// Add adds the results of another worker or node.
func (s *StuckLook) Add(o *StuckLook) {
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
func (s *StuckLook) text(names func(storage.BucketID) string) string {
	if s.Count == 0 {
		return ""
	}
	what, id, rest := s.What, uint64(0), ""
	if n, _ := fmt.Sscanf(what, "bucket %d key ", &id); n == 1 { // package repair uses this format for objects
		_, rest, _ = strings.Cut(what, " key ")
		what = names(storage.BucketID(id)) + "/" + rest
	}
	count := "one chunk waits"
	if s.Count > 1 {
		count = fmt.Sprintf("%d chunks wait", s.Count)
	}
	return fmt.Sprintf("%s to be repaired, %s since %s: %s", count, what, s.Since.UTC().Format(time.RFC3339), s.Why)
}

// AddStuck adds what could not be repaired yet.
func AddStuck(looks map[cluster.NodeID]*Look, names func(storage.BucketID) string, s *status.Status) {
	var all StuckLook
	for _, l := range looks {
		all.Add(l.Stuck)
	}
	s.Redundancy.Repairing = all.text(names)
}
