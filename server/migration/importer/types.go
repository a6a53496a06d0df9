package importer

import (
	"context"
	"time"

	"cairn/server/replication/site"
)

// SiteName is the name under which the old store is registered as a site while it is imported.
const SiteName = site.OldStore

// Operations is what operators can do. A store runs one import at a time. *Service implements it.
type Operations interface {
	// Plan counts what an import would bring, and lists what it cannot. It changes neither store. progress, if not nil, is
	// called with the totals so far.
	Plan(ctx context.Context, o Options, progress func(Count)) (*Plan, error)
	// Start records the import and returns. Clients can switch when the phase is no longer Preparing. Start can be
	// repeated, for example with other credentials: then it imports new users, too, and keeps the options that o omits.
	Start(ctx context.Context, o Options) error
	// Status returns the state of the running import, or of the last one. NotFound: there was none.
	Status(ctx context.Context) (*Status, error)
	// Switched records that no client writes to the old store any more. After one more pass, requests no longer look there
	// for changes. What is written there after Switched has returned is imported only with FinishOptions.MergeLate.
	// Only this call starts the write-back, which replaces objects in the old store.
	Switched(ctx context.Context) error
	// Compare compares the stores as Finish does, and changes nothing. progress, if not nil, is called with the totals so
	// far.
	Compare(ctx context.Context, progress func(Count)) (*Report, error)
	// Finish implies Switched, without its write-back, and returns within seconds. When everything is copied, the stores are
	// compared. Then the phase becomes Finished, or Blocked if there are problems that o does not accept.
	Finish(ctx context.Context, o FinishOptions) error
	// Report returns the result of the last comparison. NotFound: there is none yet.
	Report(ctx context.Context) (*Report, error)
	// Cancel returns at once, and the phase becomes Canceled. Versions that were not copied disappear from cairn.
	// Unsent writes stay only in cairn, and Status counts them.
	Cancel(ctx context.Context) error
}

// Options describes an import.
type Options struct {
	// Site is the old store: its endpoint, credentials, CA and bandwidth limit. Name and Kind are ignored, and the default
	// region is us-east-1.
	Site      site.Site `json:"site"`
	SecretKey string    `json:"secret_key,omitempty"` // of Site.AccessKey; never in a response
	// SessionToken belongs to temporary credentials, and is never in a response.
	SessionToken string   `json:"session_token,omitempty"`
	Buckets      []string `json:"buckets,omitempty"`       // empty: all, including those that are created during the import
	NoUsers      bool     `json:"no_users,omitempty"`      // leave out users, groups, policies and access keys
	NoWriteBack  bool     `json:"no_write_back,omitempty"` // do not send new writes to the old store
	// ResetOptions makes a repeated start use the defaults for omitted options, instead of those of the running import.
	ResetOptions bool `json:"reset_options,omitempty"`
	// Creator is the policy.Identity.Origin of the caller, which only the server sets.
	Creator string `json:"-"`
}

// FinishOptions says what to do about problems.
type FinishOptions struct {
	// RemoveDeleted removes the copies of versions that were deleted in the old store (ProblemDeleted).
	RemoveDeleted bool `json:"remove_deleted,omitempty"`
	// MergeLate imports what was changed in the old store after clients had switched (ProblemLate).
	MergeLate bool `json:"merge_late,omitempty"`
	// AllowLoss lets newer objects of the old store replace those that unversioned buckets had before the import.
	AllowLoss bool `json:"allow_loss,omitempty"`
	// AcceptProblems finishes in spite of problems. Versions that could not be copied disappear from cairn.
	AcceptProblems bool `json:"accept_problems,omitempty"`
}

// Count is a number of versions with their size. An object in a bucket without versioning is one version.
type Count struct {
	Versions int64 `json:"versions"`
	Bytes    int64 `json:"bytes"`
}

// Note says what happens, or has happened, to a user, a setting or the like.
type Note struct {
	Kind    string `json:"kind"`
	Name    string `json:"name"`
	Outcome string `json:"outcome"` // one of carry's
	Why     string `json:"why,omitempty"`
}

// Notes summarizes users and settings.
type Notes struct {
	Imported map[string]int `json:"imported,omitempty"` // how many of each kind come without a difference
	Others   []Note         `json:"others,omitempty"`   // the rest
	Omitted  int            `json:"omitted,omitempty"`  // how many more of those there are
}

// Plan is what an import would do.
type Plan struct {
	Product  string       `json:"product"` // of the old store, such as MinIO
	Total    Count        `json:"total"`
	Buckets  []BucketPlan `json:"buckets"`
	Notes    Notes        `json:"notes"`
	Problems Problems     `json:"problems"`
	// LeftOut says in sentences which buckets of the old store the import does not include, or may not see; "": none.
	LeftOut string `json:"left_out,omitempty"`
}

// BucketPlan is the contents of a bucket of the old store.
type BucketPlan struct {
	Name string `json:"name"`
	Count
	Markers int64 `json:"delete_markers"`
	Public  bool  `json:"public,omitempty"` // its imported policy or ACL admits everyone
}

// Phase is how far an import has come.
type Phase string

// Phases, in their order.
const (
	Preparing Phase = "preparing" // users and buckets are being created: clients cannot switch yet
	Running   Phase = "running"
	Finishing Phase = "finishing" // copying the rest, and comparing
	Blocked   Phase = "blocked"   // like Running, after Finish has found problems
	Finished  Phase = "finished"
	Canceling Phase = "canceling"
	Canceled  Phase = "canceled"
)

// Ended reports whether cairn no longer uses the old store.
func (p Phase) Ended() bool { return p == Finished || p == Canceled }

// Status is the state of an import.
type Status struct {
	Phase     Phase     `json:"phase"`
	Endpoint  string    `json:"endpoint"`
	Product   string    `json:"product"`
	Started   time.Time `json:"started"`
	Ended     time.Time `json:"ended,omitzero"`
	Switched  bool      `json:"switched"`
	WriteBack bool      `json:"write_back"`
	Doing     string    `json:"doing,omitempty"` // for people, such as "listing photos"
	// Deferred means that the write-back waits for Switched, so the old store is unchanged.
	Deferred bool `json:"write_back_deferred,omitempty"`

	// Error is why the import waits, since ErrorSince; "": it does not. It continues without help when the cause is gone.
	Error      string    `json:"error,omitempty"`
	ErrorSince time.Time `json:"error_since,omitzero"`

	Listed         Count   `json:"listed"` // found in the old store so far
	Left           Count   `json:"left"`   // of those, not copied yet, or given up by Finish
	Failed         int64   `json:"failed"` // versions of Left that could not be copied in the last attempt
	BytesPerSecond float64 `json:"bytes_per_second"`
	PerSecond      float64 `json:"versions_per_second"`
	Unsent         int64   `json:"unsent"`   // new writes that the old store does not have yet, or lacked at Cancel
	Problems       int64   `json:"problems"` // in the last report
	// FirstFailure names one of the failed versions, with the reason.
	FirstFailure string `json:"first_failure,omitempty"`
	// Skipped names the buckets that the import cannot bring. Notes has the reasons.
	Skipped []string `json:"skipped_buckets,omitempty"`

	Buckets []BucketStatus `json:"buckets"`
	Notes   Notes          `json:"notes"`
}

// BucketStatus is the state of one bucket.
type BucketStatus struct {
	Name    string `json:"name"`
	Indexed bool   `json:"indexed"` // it has been listed completely at least once
	Shared  bool   `json:"shared"`  // requests look for changes in the old store
	Listed  Count  `json:"listed"`
	Left    Count  `json:"left"`
}

// Report is the result of comparing both stores.
type Report struct {
	Endpoint string         `json:"endpoint"`
	Time     time.Time      `json:"time"`
	Total    Verified       `json:"total"`
	Buckets  []BucketReport `json:"buckets"`
	Notes    Notes          `json:"notes"`
	Problems Problems       `json:"problems"`
	// Limits says what the comparison cannot find, in sentences.
	Limits []string `json:"limits,omitempty"`
	// LeftOut is as in Plan.
	LeftOut string `json:"left_out,omitempty"`
}

// BucketReport is the part of a report about one bucket.
type BucketReport struct {
	Name string `json:"name"`
	Verified
}

// Verified says how the versions of the old store were verified. The IDs, dates, ETags, sizes, tags and locks of all
// were compared.
type Verified struct {
	ByHash    Count `json:"by_hash"`        // the copied data has the MD5 of its ETag, or the old store's checksum
	ByLength  Count `json:"by_length"`      // the old store offers no hash of the data
	WrongETag Count `json:"wrong_etag"`     // two reads returned the same data, which does not match its ETag
	NotCopied Count `json:"not_copied"`     // see the problems
	Markers   int64 `json:"delete_markers"` // they have no data
	// Changed counts what clients have since written, replaced or deleted in cairn.
	Changed int64 `json:"changed_in_cairn"`
}

// Problems lists what could not be imported, or differs.
type Problems struct {
	ByKind map[string]int64 `json:"by_kind,omitempty"` // all of them
	First  []Problem        `json:"first,omitempty"`   // at most ProblemsMax
}

// ProblemsMax is how many problems a plan or report names.
const ProblemsMax = 1000

// Problem concerns a version, or a bucket if it has no key.
type Problem struct {
	Kind      string `json:"kind"`
	Bucket    string `json:"bucket"`
	Key       string `json:"key,omitempty"`
	VersionID string `json:"version_id,omitempty"`
	Why       string `json:"why"`
}

// Kinds of problems.
const (
	ProblemUnsupported = "unsupported"  // cairn cannot store it
	ProblemUnreadable  = "unreadable"   // the old store does not return its data
	ProblemCustomerKey = "customer-key" // it is copied when a client reads it with its key
	ProblemWrongETag   = "wrong-etag"   // it was copied as the old store returns it
	ProblemDeleted     = "deleted"      // in the old store, after it was copied
	ProblemDiffers     = "differs"      // the stores have different states
	ProblemLate        = "late"         // it was written or changed in the old store after clients had switched
	ProblemMissing     = "missing"      // cairn does not have it yet
	ProblemSetting     = "setting"      // a user, policy or bucket setting differs between the stores
	ProblemUnlisted    = "unlisted"     // the old store has objects that its listings leave out
)
