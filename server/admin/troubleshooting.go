package admin

import (
	"cairn/s3api/wire/routing"
	"cairn/server/status"
)

// Operations for troubleshooting. Their actions do not begin with Get, so that cairn:Get* allows neither.
var (
	Trace = List[status.TraceFilter, status.TraceEvent]{
		pattern: "GET /v1/trace", action: "cairn:TraceRequests", errors: lookupErrors, options: batchLines,
		pool: routing.Pool{Of: "traces", Max: 16},
		doc:  "`cairn trace --json`. It runs until the client disconnects. Every few seconds, one line is `{}`.",
		request: func(c *codec, f *status.TraceFilter) {
			c.text("node", &f.Node)
			c.text("bucket", &f.Bucket)
			c.text("prefix", &f.Prefix)
			c.text("user", &f.User)
			c.text("action", &f.Action)
			c.flag("errors", &f.Errors)
			c.flag("denied", &f.Denied)
			text := c.byDefault("slower", 0)
			c.require(c.duration("slower", &f.Slower) && f.Slower >= 0, "slower is %q: want a duration like 100ms", text)
		},
	}
	Diagnose = Job[status.DoctorQuery, string, status.Diagnosis]{
		pattern: "POST /v1/doctor", action: "cairn:RunDoctor", errors: lookupErrors, result: "diagnosis",
		busy: "the store is already being examined: try again when that has finished",
		doc:  "`cairn doctor --json`. `size` is in bytes.",
		request: func(c *codec, q *status.DoctorQuery) {
			c.text("node", &q.Node)
			c.flag("quick", &q.Quick)
			text, size := c.byDefault("size", status.DoctorBytesDefault), uint64(q.Bytes)
			ok := c.unsigned("size", &size) && size >= status.DoctorBytesMin && size <= status.DoctorBytesMax
			c.require(ok, "size is %q: want a number of bytes from 4 MiB to 4 GiB", text)
			q.Bytes = int64(size)
		},
	}
)
