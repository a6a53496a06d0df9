package status

import (
	"slices"
	"time"
)

// RestoreRequest selects the objects and the time of a restore.
type RestoreRequest struct {
	Bucket string    `json:"bucket"`
	Prefix string    `json:"prefix,omitempty"`
	Key    string    `json:"key,omitempty"` // exactly one key, instead of Prefix
	At     time.Time `json:"at"`            // changes in this millisecond count as done
	// KeepPublic lets objects return with an ACL that grants access to everybody. Otherwise, they return private.
	KeepPublic bool `json:"keep_public,omitempty"`
	// NewDates copies the objects that would return with their old dates.
	NewDates bool `json:"new_dates,omitempty"`
	// LocalView asks for what this site knows of that time, even if it has not seen all writes.
	LocalView bool `json:"local_view,omitempty"`
	// BucketID is that of the plan, or 0. A bucket that was deleted and created again since the plan is not restored.
	BucketID uint64 `json:"bucket_id,omitempty"`
	// Examples is how many keys a plan names in each note, or 0 for a few. A restore ignores it.
	Examples int `json:"-"`
}

// RestoreCounts counts keys by what a restore does with them.
type RestoreCounts struct {
	Examined  int64 `json:"examined"` // the sum of the next six
	Unchanged int64 `json:"unchanged"`
	Reverted  int64 `json:"reverted"`  // overwritten since then, or with other noncurrent versions
	Recreated int64 `json:"recreated"` // deleted since then
	Removed   int64 `json:"removed"`   // created since then
	Skipped   int64 `json:"skipped"`   // changed by a client during the restore
	Failed    int64 `json:"failed"`    // cannot be restored

	Copied      int64 `json:"copied"` // those of Reverted and Recreated whose data is copied
	CopiedBytes int64 `json:"copied_bytes"`
}

// Changed returns the number of keys that the restore changes.
func (c RestoreCounts) Changed() int64 { return c.Reverted + c.Recreated + c.Removed }

// RestoreNote is a group of keys that have something in common.
type RestoreNote struct {
	Kind     string   `json:"kind"`
	Text     string   `json:"text"` // whole sentences
	Keys     int64    `json:"keys"`
	Examples []string `json:"examples"`
}

// Kinds of notes that commands act on.
const (
	NoteOlderVersions  = "older-versions"
	NoteUndoPrefix     = "undo-" // begins each kind that limits an undo
	NoteUndoImpossible = NoteUndoPrefix + "impossible"
)

// RestorePlan is what a restore would do.
type RestorePlan struct {
	RestoreRequest
	RestoreCounts
	Warnings []string      `json:"warnings"` // why the state at that time may not be known completely
	Changes  []RestoreNote `json:"changes"`  // of the kinds reverted, recreated and removed
	Notes    []RestoreNote `json:"notes"`    // keys that cannot be restored, or need attention
	// Expires is when the first version that the restore needs leaves the history.
	Expires time.Time `json:"expires,omitzero"`
	// Retention is the default retention that locks the copies, like "COMPLIANCE for 30 days".
	Retention string `json:"retention,omitempty"`

	Gaps         []string `json:"gaps,omitempty"`          // as in RestoreJob
	Refusal      string   `json:"refusal,omitempty"`       // why the restore must not begin
	OldDates     int64    `json:"old_dates,omitempty"`     // objects that become current with their old dates
	CheckSeconds float64  `json:"check_seconds,omitempty"` // spent on checking shards and keys
}

// States of a RestoreJob.
const (
	RestoreRunning  = "running"
	RestoreDone     = "done" // every key was examined: see Failed and Skipped
	RestoreCanceled = "canceled"
)

// RestoreJob is the running or latest restore of a bucket.
type RestoreJob struct {
	RestoreRequest
	RestoreCounts
	State    string        `json:"state"`
	User     string        `json:"user"`
	Started  time.Time     `json:"started"` // a restore to this time undoes this one
	Finished time.Time     `json:"finished,omitzero"`
	Warnings []string      `json:"warnings"`
	Notes    []RestoreNote `json:"notes"`
	Error    string        `json:"error,omitempty"` // why a running restore is waiting

	// Gaps says why the bucket may not be as it was, here or at another site, even if all keys were restored.
	Gaps         []string         `json:"gaps,omitempty"`
	Comparing    bool             `json:"comparing,omitempty"`     // all keys were examined, and are compared with other sites
	Exact        bool             `json:"exact"`                   // it is done and complete, and has no warnings
	CheckSeconds float64          `json:"check_seconds,omitempty"` // spent on checking shards and keys
	Earlier      []EarlierRestore `json:"earlier,omitempty"`       // the latest first
}

// EarlierRestore is what the undo of a restore needs. It is part of a row: see package rows before you add a field.
type EarlierRestore struct {
	Prefix  string    `json:"prefix,omitempty"`
	Key     string    `json:"key,omitempty"`
	Started time.Time `json:"started"`
}

// Incomplete reports whether the restore has left out keys or noncurrent versions, or has gaps.
func (j *RestoreJob) Incomplete() bool {
	return j.Failed+j.Skipped > 0 || len(j.Gaps) > 0 || slices.ContainsFunc(j.Notes, func(n RestoreNote) bool { return n.Kind == NoteOlderVersions })
}

// ChangesQuery selects the objects and the period whose changes are counted.
type ChangesQuery struct {
	Bucket, Prefix string
	Since, Until   time.Time     // Until zero: now
	Step           time.Duration // 0: a round step that gives at most 60 intervals
}

// ChangeInterval counts the changes from Start until the next interval.
type ChangeInterval struct {
	Start           time.Time `json:"start"`
	Created         int64     `json:"created"`
	Overwritten     int64     `json:"overwritten"`
	Deleted         int64     `json:"deleted"`
	VersionsDeleted int64     `json:"versions_deleted"` // noncurrent versions and delete markers
	Bytes           int64     `json:"bytes"`            // of Created and Overwritten
	// Before is the millisecond before the first overwrite or deletion in the interval, if there is one.
	Before time.Time `json:"before,omitzero"`
}

// Changes is the activity in a bucket over time.
type Changes struct {
	Bucket      string           `json:"bucket"`
	Prefix      string           `json:"prefix,omitempty"`
	Since       time.Time        `json:"since"`
	Until       time.Time        `json:"until"`
	StepSeconds float64          `json:"step_seconds"`
	Intervals   []ChangeInterval `json:"intervals"` // including those without changes
	Warnings    []string         `json:"warnings"`
	// Suggested is the millisecond before the largest burst of overwrites and deletions, if there is one.
	Suggested time.Time `json:"suggested,omitzero"`
}

// ScanProgress is the progress of a scan of a bucket's history.
type ScanProgress struct {
	Keys int64 `json:"keys"`
}

// PastQuery selects one page of a folder as it was.
type PastQuery struct {
	Bucket, Prefix string
	At             time.Time
	After          string // Next of the previous page
	Limit          int    // 0: 1000, which is the maximum
	Deleted        bool   // select instead the objects that were deleted after At, and that only history has
}

// PastObject is an object as it was.
type PastObject struct {
	Key      string    `json:"key"`
	Size     int64     `json:"size"`
	ETag     string    `json:"etag"`
	Modified time.Time `json:"modified"`
	Now      string    `json:"now"` // unchanged, overwritten or deleted
	// Before is the millisecond before the deletion. It is set only with PastQuery.Deleted.
	Before time.Time `json:"before,omitzero"`
}

// PastFolder is one page of a folder as it was. A page can be short or empty although more follow.
type PastFolder struct {
	Folders  []string     `json:"folders"` // whole prefixes, with the slash at the end
	Objects  []PastObject `json:"objects"`
	Next     string       `json:"next,omitempty"`
	Warnings []string     `json:"warnings"`
}
