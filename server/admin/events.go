package admin

import (
	"cairn/s3api/wire/routing"
	"cairn/server/status"
)

// DeadEventsMax limits the dead letters of one response.
const DeadEventsMax = 100_000

// Operations for events and their targets.
var (
	ListEventTargets = Endpoint[None, []status.EventTarget]{
		pattern: "GET /v1/events/targets", action: "cairn:GetEvents", errors: eventErrors,
		doc: "`cairn events target list --json`.",
	}
	PutEventTarget = Command[*TargetSpec]{
		pattern: "PUT /v1/events/targets", action: "cairn:ChangeEventTargets", errors: eventErrors, body: serviceBody,
		doc:     "`cairn events target add`.",
		request: plainJSONBody[TargetSpec]("the target"),
	}
	RemoveEventTarget = Command[RemoveTargetRequest]{
		pattern: "DELETE /v1/events/targets/{name}", action: "cairn:ChangeEventTargets", errors: eventErrors,
		doc: "`cairn events target remove`.",
		request: func(c *codec, in *RemoveTargetRequest) {
			c.segment("name", &in.Name)
			c.flag("force", &in.Force)
		},
	}
	TestEventTarget = Command[string]{
		pattern: "POST /v1/events/targets/{name}/test", action: "cairn:TestEventTarget", errors: eventErrors, request: nameInPath,
		doc: "Sends a test message. If that fails, the response is 502 with the reason.",
	}
	GetEventsStatus = Endpoint[None, status.Events]{
		pattern: "GET /v1/events/status", action: "cairn:GetEvents", errors: eventErrors,
		doc: "`cairn events status --json`.",
	}
	StreamEvents = List[StreamQuery, *status.EventLine]{
		pattern: "GET /v1/events/stream", action: "cairn:ReadEvents", resource: routing.Bucket, errors: eventErrors, options: batchLines,
		doc: "`cairn events tail`. Every few seconds, one line has only a `position`.",
		request: func(c *codec, q *StreamQuery) {
			c.text("bucket", &q.Bucket)
			c.text("from", &q.From)
			c.flag("follow", &q.Follow)
		},
	}
	ListDeadEvents = List[DeadEventsQuery, *status.DeadEvent]{
		pattern: "GET /v1/events/dead", action: "cairn:ReadDeadEvents", errors: eventErrors, item: "dead", options: batchLines,
		doc: "`cairn events dead`. `limit` is at most 100,000, by default 1,000.",
		request: func(c *codec, q *DeadEventsQuery) {
			c.text("target", &q.Target)
			text := c.byDefault("limit", 1000)
			ok := c.integer("limit", &q.Limit) && q.Limit >= 1 && q.Limit <= DeadEventsMax
			c.require(ok, "limit is %s: want a number up to %d", text, DeadEventsMax)
		},
	}
	DiscardDeadEvents = Endpoint[string, status.DiscardedEvents]{
		pattern: "DELETE /v1/events/targets/{name}/dead", action: "cairn:ChangeEventTargets", errors: eventErrors, request: nameInPath,
		doc: "`cairn events discard`.",
	}
	ReplayEvents = Job[ReplayQuery, status.ReplayProgress, status.ReplayProgress]{
		pattern: "POST /v1/events/replay", action: "cairn:ReplayEvents", errors: eventErrors, result: "done", options: partialResult,
		doc: "`cairn events replay`. `dead=true` sends the dead letters again.",
		request: func(c *codec, q *ReplayQuery) {
			c.text("target", &q.Target)
			c.text("from", &q.From)
			c.text("bucket", &q.Bucket)
			c.flag("dead", &q.Dead)
			c.require(!q.Dead || q.From == "", "from is of events that are kept; dead letters are all sent again")
		},
	}
)

// TargetSpec is the configuration of a target.
type TargetSpec struct {
	Name        string            `json:"name"`
	Kind        string            `json:"kind"`
	Settings    map[string]string `json:"settings,omitempty"`
	Secrets     map[string]string `json:"secrets,omitempty"`
	WhenFull    string            `json:"when_full,omitempty"` // drop (also if empty) or hold
	QueueMax    uint64            `json:"queue_max,omitempty"` // 0: the default
	MaxAge      string            `json:"max_age,omitempty"`   // a duration; empty: no limit
	CloudEvents bool              `json:"cloudevents,omitempty"`
	MinIOFormat bool              `json:"minio_format,omitempty"`
	Replace     bool              `json:"replace,omitempty"`
}

// RemoveTargetRequest names the target to remove.
type RemoveTargetRequest struct {
	Name  string
	Force bool // even if it is needed, and with its dead letters
}

// StreamQuery selects the events to stream, see events.TailQuery.
type StreamQuery struct {
	Bucket string
	From   string
	Follow bool
}

// DeadEventsQuery selects dead letters.
type DeadEventsQuery struct {
	Target string // empty: all, including removed ones
	Limit  int
}

// ReplayQuery selects the events to send again, see events.ReplayQuery.
type ReplayQuery struct {
	Target string
	From   string
	Bucket string
	Dead   bool
}
