// Package lifecycle evaluates S3's lifecycle rules for an object. The result is no action, its expiration, or another
// storage class. The package has no side effects: the caller provides everything that it needs, including the time.
//
// # Time
//
// A number of days counts from the creation of the object (or from the time when it became noncurrent, or when the
// upload began) and is rounded up to the next midnight UTC. So an action is due at midnight, and never earlier than the
// rule permits. The length of a day can be configured. "Midnight" is then every multiple of it since 1970.
//
// # Several rules
//
// If several expirations apply, the earliest counts. If several transitions are due, the one to the deepest class
// counts, provided that S3 permits it. An action that removes data comes before a transition that is due at the same
// time. A transition comes before an expiration that only adds a delete marker. An expiration that was due earlier
// always comes first. Tiers of INTELLIGENT_TIERING change only if nothing else is due.
package lifecycle

import (
	"slices"
	"strings"
	"time"

	"cairn/proto/metapb"
	"cairn/storage"
)

// Kind is the kind of an object for lifecycle rules.
type Kind uint8

// Kinds of objects.
const (
	Current    Kind = iota // the newest version of its key, which can be a delete marker
	Noncurrent             // an older version
	Upload                 // a multipart upload in progress
)

// Object describes an object for lifecycle rules. Times are Unix milliseconds.
type Object struct {
	Kind         Kind
	Key          storage.Key
	Size         uint64 // bytes; 0 for delete markers and uploads
	Tags         []*metapb.KV
	ModifiedMS   int64                // when it was created; for an upload: when it began
	NoncurrentMS int64                // when it became noncurrent
	Class        storage.StorageClass // empty is STANDARD
	Marker       bool                 // it is a delete marker
	Only         bool                 // its key has no other versions
	Newer        int                  // for a noncurrent version: the number of newer noncurrent versions
	Versioned    bool                 // an expired current version gets a delete marker and becomes noncurrent
	Locked       bool                 // a retention period or legal hold prevents its removal now

	// For INTELLIGENT_TIERING:
	Tier       metapb.Tiering_Tier
	AccessedMS int64 // time of the last read or, if there was none, of the creation
	RestoredMS int64 // when the requested restore from an archive tier is complete; 0: none was requested
}

// What is the type of an action.
type What uint8

// Actions.
const (
	Nothing          What = iota
	Expire                // the current version: remove it, or add a delete marker
	RemoveNoncurrent      // a noncurrent version: remove it
	RemoveMarker          // a delete marker without other versions: remove it
	Abort                 // an upload in progress: abort it
	Transition            // the version: move it to Class
	Retier                // the version: move it to another tier of INTELLIGENT_TIERING
)

func (w What) String() string {
	switch w {
	case Expire:
		return "expire"
	case RemoveNoncurrent:
		return "remove noncurrent"
	case RemoveMarker:
		return "remove marker"
	case Abort:
		return "abort upload"
	case Transition:
		return "transition"
	case Retier:
		return "change tier"
	}
	return "nothing"
}

// Action is an action that is due for an object. The zero value means that nothing is due.
type Action struct {
	What What
	// Class is the new class of a transition. For a tier change, it is the class that stores the new tier's data: see
	// Tier.
	Class storage.StorageClass
	Rule  string // ID of the rule that causes the action
	DueMS int64  // since when it is due, in Unix milliseconds
}

// MinimumBytes is the size below which objects are not moved, unless a rule or the configuration specifies otherwise.
const MinimumBytes = 128 << 10

// Expires returns when a current version will expire or an upload will be aborted, and by which rule. ok is false if
// that will not happen. It checks every rule but allocates nothing.
func Expires(cfg *metapb.LifecycleConfig, o Object, day time.Duration) (at time.Time, ruleID string, ok bool) {
	end := expiry
	switch {
	case o.Kind == Upload:
		end = abort
	case o.Kind != Current || o.Marker:
		return time.Time{}, "", false
	}
	due := int64(0)
	for _, r := range cfg.GetRules() {
		if r.GetDisabled() || !strings.HasPrefix(string(o.Key), r.GetFilter().GetPrefix()) || !matches(r.GetFilter(), &o) {
			continue
		}
		if t, has := end(r, &o, day.Milliseconds()); has && (!ok || t < due) {
			due, ruleID, ok = t, r.Id, true
		}
	}
	if !ok {
		return time.Time{}, "", false
	}
	return time.UnixMilli(due).UTC(), ruleID, true
}

// NextMidnight returns the first midnight after a time. All values are Unix milliseconds.
func NextMidnight(atMS, dayMS int64) int64 { return (atMS/dayMS + 1) * dayMS }

// after returns the midnight that follows this number of days after a time.
func after(fromMS int64, days uint32, dayMS int64) int64 {
	return NextMidnight(fromMS+int64(days)*dayMS, dayMS)
}

// expiry returns when a rule expires a current version.
func expiry(r *metapb.LifecycleRule, o *Object, dayMS int64) (dueMS int64, ok bool) {
	e := r.GetExpiration()
	switch {
	case e.GetDays() != 0:
		return after(o.ModifiedMS, e.Days, dayMS), true
	case e.GetDateMs() != 0:
		return e.DateMs, true
	}
	return 0, false
}

// abort returns when a rule aborts an upload. The size of an upload is not known before its end, and it has no tags, so
// rules that filter by size or tags do not apply.
func abort(r *metapb.LifecycleRule, o *Object, dayMS int64) (dueMS int64, ok bool) {
	f := r.GetFilter()
	if r.AbortDays == 0 || f.GetHasSizeGreater() || f.GetHasSizeLess() || len(f.GetTags()) > 0 {
		return 0, false
	}
	return after(o.ModifiedMS, r.AbortDays, dayMS), true
}

// matches reports whether a filter matches an object whose key has its prefix.
func matches(f *metapb.LifecycleFilter, o *Object) bool {
	if f == nil {
		return true
	}
	if f.HasSizeGreater && o.Size <= f.SizeGreater || f.HasSizeLess && o.Size >= f.SizeLess {
		return false
	}
	for _, want := range f.Tags {
		if !slices.ContainsFunc(o.Tags, func(t *metapb.KV) bool { return t.GetName() == want.GetName() && t.GetValue() == want.GetValue() }) {
			return false
		}
	}
	return true
}

// rank orders classes by storage cost: the higher, the cheaper. ok is false for a class that rules cannot contain.
func rank(class storage.StorageClass) (n int, ok bool) {
	switch class {
	case "", storage.Standard, storage.ReducedRedundancy:
		return 0, true
	case storage.StandardIA:
		return 1, true
	case storage.OnezoneIA:
		return 2, true
	case storage.GlacierIR:
		return 3, true
	case storage.IntelligentTiering: // preferred to all classes except the archives
		return 4, true
	case storage.Glacier:
		return 5, true
	case storage.DeepArchive:
		return 6, true
	}
	return 0, false
}

// MayMove reports whether S3 allows a transition from one class to another.
func MayMove(from, to storage.StorageClass) bool {
	archive := to == storage.Glacier || to == storage.DeepArchive
	switch from {
	case "", storage.Standard, storage.ReducedRedundancy:
		n, ok := rank(to)
		return ok && n > 0
	case storage.StandardIA:
		return archive || to == storage.IntelligentTiering || to == storage.OnezoneIA || to == storage.GlacierIR
	case storage.IntelligentTiering:
		return archive || to == storage.OnezoneIA || to == storage.GlacierIR
	case storage.OnezoneIA, storage.GlacierIR:
		return archive
	case storage.Glacier:
		return to == storage.DeepArchive
	}
	return false
}

// largeEnough reports whether the default minimum size allows the transition of an object to a class. If the filter of
// the rule contains a size, the default does not apply.
func largeEnough(f *metapb.LifecycleFilter, varies bool, o *Object, class storage.StorageClass) bool {
	if o.Size >= MinimumBytes || f.GetHasSizeGreater() || f.GetHasSizeLess() {
		return true
	}
	return varies && (class == storage.Glacier || class == storage.DeepArchive)
}
