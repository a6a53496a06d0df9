package status

import "time"

// Replication is the state of replication from one bucket to one destination.
type Replication struct {
	Bucket       string `json:"bucket"`
	Site         string `json:"site"`
	RemoteBucket string `json:"remote_bucket"`
	Paused       bool   `json:"paused,omitempty"` // all rules for the destination are disabled

	Pending      uint64  `json:"pending"`       // changes in the queues that have not failed
	Failed       uint64  `json:"failed"`        // changes that have failed; they are retried
	PendingBytes uint64  `json:"pending_bytes"` // of both
	LagSeconds   float64 `json:"lag_seconds"`   // age of the oldest change that has not arrived; 0: all have
	// CompleteUntil is the time before which every acknowledged change has arrived. It is zero while a walk for existing
	// objects or a resynchronization is running.
	CompleteUntil time.Time `json:"complete_until,omitzero"`
	// Walking means that the bucket is being searched for versions that are not in the queues. Pending does not count
	// them.
	Walking          bool   `json:"walking,omitempty"`
	Examined         uint64 `json:"examined,omitempty"`          // versions that the walk has examined
	ThresholdMinutes uint32 `json:"threshold_minutes,omitempty"` // lowest of the rules; 0: they have none

	Sent      uint64 `json:"sent"` // changes since the destination was added
	SentBytes uint64 `json:"sent_bytes"`
	Overflows uint64 `json:"overflows"` // changes that found a queue full and were left to a walk

	Error      string               `json:"error,omitempty"` // why nothing can be sent at present
	ErrorSince time.Time            `json:"error_since,omitzero"`
	Failures   []ReplicationFailure `json:"failures,omitempty"` // the first ones

	Homeless   bool                   `json:"homeless,omitempty"`   // the bucket has no home site, so several sites may accept its writes
	At         time.Time              `json:"at"`                   // when the queues were read
	Comparison *ReplicationComparison `json:"comparison,omitempty"` // the last one
}

// ReplicationComparison is the summary of a ReplicationReport. It is also a row of the system group: see package rows
// before you add a field.
type ReplicationComparison struct {
	At        time.Time `json:"at"`
	Compared  uint64    `json:"compared"`
	Differing uint64    `json:"differing"`
	Lacking   uint64    `json:"lacking"`
	Behind    bool      `json:"behind,omitempty"`
}

// Drained reports whether everything has arrived.
func (r *Replication) Drained() bool { return r.Pending == 0 && r.Failed == 0 && !r.Walking }

// ReplicationFailure is a change that the destination has rejected, or whose object cannot be read.
type ReplicationFailure struct {
	Key      string    `json:"key"`
	Changed  time.Time `json:"changed"`
	Attempts uint32    `json:"attempts"`
	Error    string    `json:"error"`
}

// Kinds of differences between a bucket and its destination.
const (
	DiffersMissing    = "missing"     // the destination does not have the version
	DiffersExtra      = "extra"       // only the destination has the version
	DiffersContent    = "content"     // date, size, ETag, checksum or headers
	DiffersProperties = "properties"  // tags, legal hold or retention
	DiffersDeleted    = "deleted"     // the version was deleted at the destination, and is never sent again
	DiffersNotDeleted = "not-deleted" // the version was deleted here, and the destination still has it
)

// ReplicationDifference is a version that differs between a bucket and its destination.
type ReplicationDifference struct {
	Key       string `json:"key"`
	VersionID string `json:"version_id,omitempty"`
	Kind      string `json:"kind"`
}

// ReplicationReport is the result of comparing a bucket with one destination.
type ReplicationReport struct {
	Bucket       string `json:"bucket"`
	Site         string `json:"site"`
	RemoteBucket string `json:"remote_bucket"`
	Equal        bool   `json:"equal"`
	Compared     uint64 `json:"compared"` // versions and delete markers
	Bytes        uint64 `json:"bytes"`    // their size
	Skipped      uint64 `json:"skipped"`  // versions and delete markers that no rule selects
	Differing    uint64 `json:"differing"`
	Lacking      uint64 `json:"lacking"`          // of Differing: all except versions that only the destination has, and that no rule removes
	Behind       bool   `json:"behind,omitempty"` // changes that had not arrived yet may explain all of Lacking

	Differences []ReplicationDifference `json:"differences,omitempty"` // the first ones
}
