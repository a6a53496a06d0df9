package admin

import (
	"time"

	"cairn/server/status"
	"cairn/storage/base/errs"
)

// Operations for status and alarms.
var (
	GetStatus = Endpoint[time.Duration, status.Status]{
		pattern: "GET /v1/status", action: "cairn:GetStatus",
		doc: "`cairn status --json`. With `age=3s`, the status may be that old, which makes frequent requests cheap.",
		request: func(c *codec, age *time.Duration) {
			text := c.byDefault("age", 0)
			c.require(c.duration("age", age) && *age >= 0, "age is %q: want a duration like 3s", text)
		},
	}
	GetTraffic = Endpoint[time.Duration, status.Traffic]{
		pattern: "GET /v1/traffic", action: "cairn:GetStatus",
		doc: "Requests, bytes and latency of all nodes. `span` is from `1m` to `24h`, by default `1h`.",
		request: func(c *codec, span *time.Duration) {
			text := c.byDefault("span", time.Hour)
			ok := c.duration("span", span) && *span >= time.Minute && *span <= 24*time.Hour
			c.require(ok, "span is %q: want a duration from 1m to 24h", text)
		},
	}
	ListWorkers = Endpoint[None, []status.Worker]{
		pattern: "GET /v1/workers", action: "cairn:GetWorkers",
		doc: "`cairn workers --json`.",
	}
	GetAlarms = Endpoint[None, status.Alarms]{
		pattern: "GET /v1/alarms", action: "cairn:GetAlarms", errors: eventErrors,
		doc: "`cairn alarms --json`.",
	}
	ConfigureAlarms = Command[status.Alarms]{
		pattern: "PUT /v1/alarms", action: "cairn:ChangeAlarms", errors: eventErrors,
		doc: "Changes who is notified. Only the settings in the body have an effect.",
		request: func(c *codec, in *status.Alarms) {
			c.fail(errs.Wrap(errs.InvalidArgument, "", "the settings", c.json(in, false)))
		},
	}
	AcknowledgeAlarm = Command[string]{
		pattern: "POST /v1/alarms/acknowledge", action: "cairn:AcknowledgeAlarms", errors: eventErrors,
		doc:     "`cairn alarms acknowledge`.",
		request: func(c *codec, id *string) { c.text("id", id) },
	}
	SilenceAlarm = Command[SilenceRequest]{
		pattern: "POST /v1/alarms/silence", action: "cairn:AcknowledgeAlarms", errors: eventErrors,
		doc: "`cairn alarms silence`. 0 hours end a silence.",
		request: func(c *codec, in *SilenceRequest) {
			c.text("id", &in.ID)
			body := Silence{in.For.Hours()}
			c.requireOf("the body", c.json(&body, false) == nil && body.Hours >= 0 && body.Hours <= 1e5, `want JSON like {"hours": 24}`)
			in.For = time.Duration(body.Hours * float64(time.Hour))
		},
	}
)

// SilenceRequest suppresses notifications about an alarm for a time.
type SilenceRequest struct {
	ID  string
	For time.Duration
}

// Silence is the body of /v1/alarms/silence.
type Silence struct {
	Hours float64 `json:"hours"` // 0 ends a silence
}
