package status

import (
	"cmp"
	"fmt"
	"time"
)

// Replication is the state of replication from one bucket to one destination.
type Replication struct {
	Bucket       string `json:"bucket"`
	Site         string `json:"site"`
	RemoteBucket string `json:"remote_bucket"`
	Paused       bool   `json:"paused,omitempty"`     // all rules for the destination are disabled
	WriteBack    bool   `json:"write_back,omitempty"` // the destination is the old store of an import
	// Deferred means that the write-back waits for 'cairn import switched'. It counts as paused while it has changes.
	Deferred bool `json:"deferred,omitempty"`

	Pending      uint64  `json:"pending"`       // changes in the queues that have not failed
	Failed       uint64  `json:"failed"`        // changes that have failed; they are retried
	PendingBytes uint64  `json:"pending_bytes"` // of both
	LagSeconds   float64 `json:"lag_seconds"`   // age of the oldest change that has not arrived; 0: all have
	// CompleteUntil is the time before which every acknowledged change has arrived, if an enabled rule selected it. It
	// is zero while the destination is paused, or a walk for existing objects or a resynchronization is running.
	CompleteUntil time.Time `json:"complete_until,omitzero"`
	// Walking means that the bucket is being searched for versions that are not in the queues. Pending does not count
	// them.
	Walking          bool   `json:"walking,omitempty"`
	Examined         uint64 `json:"examined,omitempty"`          // versions that the walk has examined
	ThresholdMinutes uint32 `json:"threshold_minutes,omitempty"` // lowest of the rules; 0: they have none
	// Importing means that an import has not listed or copied all versions yet. They are queued when it has copied them.
	Importing bool   `json:"importing,omitempty"`
	Uncopied  uint64 `json:"uncopied,omitempty"`  // versions that it has listed
	OmitsKMS  bool   `json:"omits_kms,omitempty"` // the bucket's default encryption is SSE-KMS, and a rule leaves such objects out
	// OmitsReplicas means that replicas from a third site were left out since the last resync, because the bucket has no home.
	OmitsReplicas bool `json:"omits_replicas,omitempty"`
	// OmitsExisting means that a rule does not send the versions from before it was enabled. There may be none.
	OmitsExisting bool `json:"omits_existing,omitempty"`
	// LacksExisting means that the destination lacks such versions, and a rule does not say that it leaves them out on purpose.
	LacksExisting bool `json:"lacks_existing,omitempty"`
	CurrentOnly   bool `json:"current_only,omitempty"`   // the site is of kind s3, so it gets no noncurrent versions
	DisabledRules int  `json:"disabled_rules,omitempty"` // for this destination

	Sent      uint64 `json:"sent"` // changes since the destination was added
	SentBytes uint64 `json:"sent_bytes"`
	Overflows uint64 `json:"overflows"`         // changes that found a queue full and were left to a walk
	Omitted   uint64 `json:"omitted,omitempty"` // changes that no enabled rule selected
	// OmittedKMS is an upper bound of the versions that the rules leave out for their SSE-KMS. A resync counts again.
	OmittedKMS uint64 `json:"omitted_kms,omitempty"`
	// LacksKMS means that there are such versions, and a rule does not say that it leaves them out on purpose.
	LacksKMS bool `json:"lacks_kms,omitempty"`
	Held     bool `json:"held,omitempty"` // some failed changes wait for a confirmation: see HoldPlan

	Error      string               `json:"error,omitempty"` // why nothing can be sent at present
	ErrorSince time.Time            `json:"error_since,omitzero"`
	Failures   []ReplicationFailure `json:"failures,omitempty"` // the first ones
	// UnreadableKey is the key of a failed version that can never be sent because of its SSE-C. There may be others.
	UnreadableKey string `json:"unreadable_key,omitempty"`

	Marks []string `json:"-"` // of the destination, as the queues know it: see sitepb.BucketState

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
	Older     uint64    `json:"older,omitempty"`
}

// Drained reports whether everything that was queued has arrived. A paused destination may still lack changes.
func (r *Replication) Drained() bool {
	return r.Pending == 0 && r.Failed == 0 && !r.Walking && !r.Importing
}

// CurrentOnlyText says what a site of kind s3 does not get.
const CurrentOnlyText = "A site of kind s3 gets only the current version of each key. Noncurrent versions may exist only here."

// LeftOut returns what to do about each kind of version that the rules leave out without saying so.
func (r *Replication) LeftOut() (texts []string) {
	if r.LacksKMS {
		texts = append(texts, r.lacksKMSText())
	}
	if r.LacksExisting {
		texts = append(texts, r.LacksExistingText())
	}
	return texts
}

// HasUnsendable reports whether some versions do not reach the destination without an operator.
func (r *Replication) HasUnsendable() bool { return r.Failed > 0 || len(r.LeftOut()) > 0 }

func (r *Replication) LacksExistingText() string {
	return fmt.Sprintf("existing versions of %[1]s do not reach %[2]s, because its rule has no ExistingObjectReplication. "+
		"To send them, run 'cairn replication resync %[1]s'. "+
		"To leave them out, set ExistingObjectReplication to Disabled with PutBucketReplication", r.Bucket, r.Destination())
}

func (r *Replication) lacksKMSText() string {
	return fmt.Sprintf("versions of %[1]s with SSE-KMS do not reach %[2]s, because its rule names no key there. "+
		"To send them, run 'cairn replication add %[1]s %[2]s --kms-key KEY'. "+
		"To leave them out, set SseKmsEncryptedObjects to Disabled with PutBucketReplication. "+
		"If you have deleted them, run 'cairn replication resync %[1]s'", r.Bucket, r.Destination())
}

// ReplicationGap is a reason why two sites are not equal that the queues of this store do not show.
type ReplicationGap struct {
	Bucket  string `json:"bucket"`
	Site    string `json:"site"`
	Text    string `json:"text"`              // the reason and what to do
	Pending bool   `json:"pending,omitempty"` // it can end without an operator
}

// ReplicationFailure is a change that the destination has rejected, or whose object cannot be read.
type ReplicationFailure struct {
	Key      string    `json:"key"`
	Changed  time.Time `json:"changed"`
	Attempts uint32    `json:"attempts"`
	Error    string    `json:"error"`
	// LockedDelete means that the version is deleted here, and a lock keeps it at the destination.
	LockedDelete bool `json:"locked_delete,omitempty"`
}

// Kinds of differences between a bucket and its destination.
const (
	DiffersMissing    = "missing"     // the destination does not have the version
	DiffersExtra      = "extra"       // only the destination has the version
	DiffersContent    = "content"     // date, size, ETag, checksum, headers or parts
	DiffersProperties = "properties"  // tags, legal hold, retention, or whether it is the null version
	DiffersAccess     = "access"      // owner, ACL or KMS key
	DiffersOmitted    = "omitted"     // the destination does not have the version, and no rule sends it
	DiffersDeleted    = "deleted"     // the version was deleted at the destination, and is sent again only on request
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
	Lacking      uint64 `json:"lacking"`          // of Differing: all except Older, and versions that only the destination has and no rule removes
	Older        uint64 `json:"older,omitempty"`  // of Differing: missing versions from before a rule for new objects
	Behind       bool   `json:"behind,omitempty"` // changes that had not arrived yet may explain all of Lacking

	// Kept counts intended differences: versions that lifecycle rules have expired at only one site, and deleted objects
	// that a destination without versioning keeps.
	Kept uint64 `json:"kept,omitempty"`
	// Gone counts the versions that have expired here, and whose copies a site of kind s3 has expired too, or lost.
	Gone uint64 `json:"gone,omitempty"`
	// CurrentOnly means that the site is of kind s3. Noncurrent counts the versions and delete markers that are therefore
	// not compared, and that it may never have got.
	CurrentOnly bool   `json:"current_only,omitempty"`
	Noncurrent  uint64 `json:"noncurrent,omitempty"`

	Gaps        []string                `json:"gaps,omitempty"`        // see ReplicationGap. Without RemoteBucket, they are why nothing was compared
	Differences []ReplicationDifference `json:"differences,omitempty"` // the first ones
}

// MergePlan contains the effects of merging buckets of two sites on the keys that both have.
type MergePlan struct {
	Changed uint64      `json:"changed"`        // keys that get another current version, and keep their present one
	Lost    uint64      `json:"lost"`           // keys that permanently lose a version
	Same    uint64      `json:"same"`           // keys that are in neither count because both versions have the same ETag
	Updated uint64      `json:"updated"`        // changes of locks, ACLs and tags, each counted once for a key
	Keys    []MergedKey `json:"keys,omitempty"` // the first ones of each count
	// Overwrites means that the destination is of kind s3, where this store's objects win whatever their dates.
	Overwrites bool `json:"overwrites,omitempty"`
	// Unknown contains the reasons why the keys of some buckets cannot be listed.
	Unknown []string `json:"unknown,omitempty"`
}

// Effects of a merge on a key.
const (
	MergeLost     = "lost"     // a site of kind s3 without versioning permanently loses its object
	MergeReplaced = "replaced" // another version becomes current
	MergeHidden   = "hidden"   // a delete marker becomes current
	MergeReturns  = "returns"  // it is deleted now, and a version becomes current
	MergeLock     = "lock"     // a version gets the other site's legal hold or retention
	MergeACL      = "acl"      // a version gets the other site's ACL
	MergeTags     = "tags"     // a version gets the other site's tags
	MergeSame     = "same"     // a version with the same data becomes current; only counted
)

// MergedKey is the effect of a merge on a key at one site.
type MergedKey struct {
	Bucket string `json:"bucket"`
	Key    string `json:"key"`
	Site   string `json:"site,omitempty"` // empty: this store
	Effect string `json:"effect"`
}

// LagMinutes is the threshold for the lag of destinations whose rules have none.
const LagMinutes = 15

// Destination returns the destination as commands accept it.
func (r *Replication) Destination() string { return r.Site + "/" + r.RemoteBucket }

// Threshold returns the lag from which an operator should know about it.
func (r *Replication) Threshold() time.Duration {
	return time.Duration(cmp.Or(r.ThresholdMinutes, LagMinutes)) * time.Minute
}

// Late reports whether the lag is above the threshold.
func (r *Replication) Late() bool { return !r.Paused && Duration(r.LagSeconds) > r.Threshold() }

// Differs reports whether the last comparison found that the destination lacks something that was not queued.
func (r *Replication) Differs() bool {
	return !r.Paused && r.Comparison != nil && r.Comparison.Lacking > 0 && !r.Comparison.Behind
}

// PausedText returns why a paused destination counts neither as complete nor as equal.
func (r *Replication) PausedText() string {
	if r.Deferred {
		return fmt.Sprintf("new writes to bucket %s stay in cairn until you run 'cairn import switched'", r.Bucket)
	}
	return fmt.Sprintf("bucket %s does not replicate to %s, because its rules are disabled: enable one with PutBucketReplication", r.Bucket,
		r.Destination())
}
