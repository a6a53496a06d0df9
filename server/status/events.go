package status

import (
	"cmp"
	"encoding/json"
	"fmt"
	"net/url"
	"slices"
	"strings"
	"time"
)

// EventTarget describes the configuration of an event target. It contains only the names of its secrets.
type EventTarget struct {
	Name        string            `json:"name"`
	Kind        string            `json:"kind"`
	Settings    map[string]string `json:"settings,omitempty"`
	Secrets     []string          `json:"secrets,omitempty"`
	WhenFull    string            `json:"when_full"`              // drop or hold
	QueueMax    uint64            `json:"queue_max,omitempty"`    // events that can be pending in one range; 0: the default
	MaxAge      string            `json:"max_age,omitempty"`      // empty: no limit
	CloudEvents bool              `json:"cloudevents,omitempty"`  // CloudEvents instead of S3's records
	MinIOFormat bool              `json:"minio_format,omitempty"` // MinIO's messages instead of S3's records
	Created     time.Time         `json:"created"`
	Generation  uint64            `json:"generation"` // counts its changes
}

// Events is the progress of the store's events. The sums are approximately current.
type Events struct {
	Targets []EventLoad   `json:"targets"`           // configured targets, and others that there are events for
	Buckets []BucketLoad  `json:"buckets,omitempty"` // by bucket and target
	More    bool          `json:"more,omitempty"`    // there are more buckets than are listed
	Kept    int64         `json:"kept"`              // events in all ranges, including delivered ones
	Bytes   int64         `json:"bytes"`             // of them
	Workers []EventWorker `json:"workers,omitempty"` // what each node has done since its start
	Partial string        `json:"partial,omitempty"` // why the sums are incomplete
}

// EventLoad contains the pending events of a target, and what happened to the others.
type EventLoad struct {
	Target        string  `json:"target"`
	Kind          string  `json:"kind,omitempty"` // empty: there is no target of that name
	Queued        int64   `json:"queued"`
	QueuedBytes   int64   `json:"queued_bytes"`
	OldestSeconds float64 `json:"oldest_seconds"` // how long the oldest of them has been pending
	Delivered     int64   `json:"delivered"`      // in total
	Dead          int64   `json:"dead"`           // dead letters, in total
	DeadKept      int64   `json:"dead_kept"`      // how many of those are still retried
	Dropped       int64   `json:"dropped"`        // dropped without a delivery, in total
	Held          bool    `json:"held,omitempty"` // its queue is full in some range: writes that would add an event are rejected

	Oldest     *FailingEvent `json:"oldest_failing,omitempty"` // the oldest pending event, if it has failed
	Slow       bool          `json:"slow,omitempty"`           // events wait although none fails
	DropReason string        `json:"drop_reason,omitempty"`    // why events were dropped within the last day
}

// FailingEvent is a pending event whose last attempt has failed.
type FailingEvent struct {
	Bucket string    `json:"bucket"`
	Key    string    `json:"key,omitempty"`
	Time   time.Time `json:"time"`
	Error  string    `json:"error"`
}

// Delay returns why the events of a target wait, as a sentence, or "" if that is not known.
func (l *EventLoad) Delay() string {
	switch {
	case l.Oldest != nil:
		return fmt.Sprintf("The oldest event, for %q, fails: %s", l.Oldest.Bucket+"/"+l.Oldest.Key, l.Oldest.Error)
	case l.Slow:
		return "The receiver is slower than the uploads. Make it faster, or raise the target's setting concurrency"
	}
	return ""
}

// BucketLoad is EventLoad for the events of one bucket.
type BucketLoad struct {
	Bucket      string `json:"bucket"` // its number in brackets if it was deleted
	Target      string `json:"target"`
	Queued      int64  `json:"queued"`
	QueuedBytes int64  `json:"queued_bytes"`
	Delivered   int64  `json:"delivered"`
	Dead        int64  `json:"dead"`
	Dropped     int64  `json:"dropped"`
}

// EventWorker is what one node has done for a target since the start of its process.
type EventWorker struct {
	Node      string     `json:"node"`
	Target    string     `json:"target,omitempty"` // empty: the node did not report, and Error contains the reason
	Delivered int64      `json:"delivered"`
	Failed    int64      `json:"failed"`          // calls
	Error     string     `json:"error,omitempty"` // of the latest failure; empty after the next success
	At        *time.Time `json:"at,omitempty"`    // of that failure
	Retry     *time.Time `json:"retry,omitempty"` // time of the next attempt

	Oldest     *FailingEvent `json:"oldest_failing,omitempty"`
	Busy       bool          `json:"busy,omitempty"` // the target has accepted events within the last minute
	DropReason string        `json:"drop_reason,omitempty"`
}

// EventLine is an entry of a stream: an event, a notice that events were lost, or only a position.
type EventLine struct {
	Position string          `json:"position,omitempty"` // to continue after the event
	Target   string          `json:"target,omitempty"`   // named by a rule
	Bridge   bool            `json:"bridge,omitempty"`   // it goes to EventBridge
	Event    json.RawMessage `json:"event,omitempty"`    // S3's record
	Lost     bool            `json:"lost,omitempty"`     // events from about this point on are no longer kept; sent once
}

// DeadEvent is an event that kept failing while its target accepted others.
type DeadEvent struct {
	Target string          `json:"target"`
	At     time.Time       `json:"at"` // when it was rejected
	Error  string          `json:"error"`
	Event  json.RawMessage `json:"event"` // S3's record
}

// DiscardedEvents is the result of discarding dead letters.
type DiscardedEvents struct {
	Discarded int64 `json:"discarded"`
}

// ReplayProgress is the progress of a replay.
type ReplayProgress struct {
	Sent     int64  `json:"sent"`               // events that the target accepted
	Refused  int64  `json:"refused"`            // permanently rejected by the target
	Position string `json:"position,omitempty"` // to continue from; not for dead letters
	Lost     bool   `json:"lost,omitempty"`     // some of the requested events are no longer kept
}

// Sort sorts everything by name.
func (e *Events) Sort() {
	slices.SortFunc(e.Targets, func(a, b EventLoad) int { return cmp.Compare(a.Target, b.Target) })
	slices.SortFunc(e.Buckets, func(a, b BucketLoad) int {
		return cmp.Or(cmp.Compare(a.Bucket, b.Bucket), cmp.Compare(a.Target, b.Target))
	})
	slices.SortFunc(e.Workers, func(a, b EventWorker) int {
		return cmp.Or(cmp.Compare(a.Target, b.Target), cmp.Compare(a.Node, b.Node))
	})
}

// HideURL returns a URL without its user, path and query, each of which can be a token.
func HideURL(text string) string {
	u, err := url.Parse(strings.TrimSpace(text))
	if err != nil || u.User == nil && strings.Trim(u.Path, "/")+u.RawQuery == "" {
		return text
	}
	return u.Scheme + "://" + u.Host + "/..."
}
