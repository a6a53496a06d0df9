package status

import "time"

// Home is the home site of a bucket, as one store knows it.
type Home struct {
	Bucket string `json:"bucket"`
	Here   bool   `json:"here,omitempty"`
	Site   string `json:"site,omitempty"`   // unless it is here: its name, or its store's ID if it is not registered
	Moving bool   `json:"moving,omitempty"` // a move has begun here, and no site accepts writes
	// CompleteUntil is the time before which all writes of the home have arrived here. It is zero if that is not known.
	CompleteUntil time.Time `json:"complete_until,omitzero"`
}

// Mirror is the state of a store that replicates as a whole.
type Mirror struct {
	Site    string `json:"site"`              // the other store
	Primary bool   `json:"primary,omitempty"` // this store is the primary
	Moving  bool   `json:"moving,omitempty"`  // a failover has begun here, and no store accepts changes of settings
	// EqualAt is when users and bucket settings were last found equal on both stores. It is zero if they never were.
	EqualAt    time.Time `json:"equal_at,omitzero"`
	Error      string    `json:"error,omitempty"` // why the last contact has failed
	ErrorSince time.Time `json:"error_since,omitzero"`
	Problems   []string  `json:"problems,omitempty"` // on the primary: why buckets do not replicate; the first ones
	Local      []string  `json:"local,omitempty"`    // buckets that only this store has; the first ones
}

// Homes contains the homes of all buckets that have one, and the role of the store.
type Homes struct {
	Homes  []Home   `json:"homes"`
	Mirror *Mirror  `json:"mirror,omitempty"`
	Closed string   `json:"closed,omitempty"` // why the homes that are here accept no writes: the store was restored
	Held   []string `json:"held,omitempty"`   // what waits for a confirmation, in whole sentences
	// WithoutCopy contains the buckets that have no enabled replication rule, if others have one.
	WithoutCopy *BucketNames `json:"without_copy,omitempty"`
}

// BucketNames is a list of buckets that may be too long to show.
type BucketNames struct {
	Count int      `json:"count"`
	First []string `json:"first"`
}

// Actions of a Failover. Those that take a bucket apply to the whole store without one, except for the first two.
const (
	FailoverHome   = "home"   // make this site the first home of a bucket
	FailoverNoHome = "none"   // let all sites accept writes for a bucket
	FailoverMove   = "move"   // move to Site without losing anything
	FailoverForce  = "force"  // move here without asking the present home
	FailoverCancel = "cancel" // end a move that was interrupted
	FailoverMirror = "mirror" // make this store the primary of Site
	FailoverStop   = "stop"   // make both stores independent again
)

// Failover is a request to change homes or roles.
type Failover struct {
	Action, Bucket, Site string
	Versioning           bool          // for FailoverMirror: enable it on all present and future buckets
	AllowDifferences     bool          // for FailoverMove: do not compare the sites, and do not wait for changes that have failed
	Force                bool          // for FailoverMirror: although this store is empty and the site is in use
	Plan                 bool          // change nothing
	Wait                 time.Duration // for other sites; 0: one minute
}

// FailoverPlan describes the effect of a Failover in whole sentences.
type FailoverPlan struct {
	Steps    []string   `json:"steps"`
	Warnings []string   `json:"warnings,omitempty"` // what is or may be lost
	Merge    *MergePlan `json:"merge,omitempty"`
	Result   string     `json:"result,omitempty"` // empty if only the plan was requested
}

// HoldPlan lists what has come back from the past, and waits for an operator's confirmation.
type HoldPlan struct {
	Token   string       `json:"token,omitempty"`   // identifies the holds; empty: nothing waits
	Reasons []string     `json:"reasons,omitempty"` // whole sentences
	Changes []HeldChange `json:"changes,omitempty"` // all that a confirmation releases
	Queued  uint64       `json:"queued,omitempty"`  // all changes in the queues that have held ones
}

// HeldChange is a delete, a weaker lock or another ACL that is not sent without a confirmation.
type HeldChange struct {
	Bucket      string `json:"bucket"`
	Destination string `json:"destination"`
	Key         string `json:"key"`
	Effect      string `json:"effect"` // one of Held*
	Seq         uint64 `json:"-"`      // of the version
}

// Effects of held changes at their destination. Queues store them.
const (
	HeldDelete = "delete"
	HeldLock   = "weaker lock"
	HeldACL    = "ACL"
	HeldBoth   = HeldLock + " and " + HeldACL
)
