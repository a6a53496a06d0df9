package admin

import (
	"slices"
	"time"

	"cairn/s3api/wire/routing"
	"cairn/server/status"
)

// Operations that show the past of a bucket, and restore it.
var (
	PlanRestore = Job[status.RestoreRequest, status.ScanProgress, *status.RestorePlan]{
		pattern: "GET /v1/bucket/restore/plan", action: "cairn:ListBucketHistory", resource: routing.Bucket, pool: bucketScans,
		errors: userErrors, result: "plan", request: planParams,
		doc: "`cairn bucket restore --plan --json`. `at` is a time in RFC 3339.",
	}
	StartRestore = Endpoint[status.RestoreRequest, *status.RestoreJob]{
		pattern: "POST /v1/bucket/restore", action: "cairn:RestoreBucket", resource: routing.Bucket,
		errors: userErrors, request: restoreParams,
		doc: "`cairn bucket restore`, without the plan and without waiting. `bucket-id` is optional, and comes from the plan.",
	}
	GetRestore = Endpoint[string, *status.RestoreJob]{
		pattern: "GET /v1/bucket/restore", action: "cairn:ListBucketHistory", resource: routing.Bucket,
		errors: userErrors, request: bucketParam,
		doc: "`cairn bucket restore --status --json`.",
	}
	CancelRestore = Endpoint[string, *status.RestoreJob]{
		pattern: "POST /v1/bucket/restore/cancel", action: "cairn:RestoreBucket", resource: routing.Bucket,
		errors: userErrors, request: bucketParam,
		doc: "`cairn bucket restore --cancel`.",
	}
	GetChanges = Job[status.ChangesQuery, status.ScanProgress, *status.Changes]{
		pattern: "GET /v1/bucket/changes", action: "cairn:ListBucketHistory", resource: routing.Bucket, pool: bucketScans,
		errors: userErrors, result: "changes", request: changesParams,
		doc: "`cairn bucket changes --json`. `since` is required.",
	}
	ListPast = Endpoint[status.PastQuery, *status.PastFolder]{
		pattern: "GET /v1/bucket/past", action: "cairn:ListBucketHistory", resource: routing.Bucket, pool: bucketScans,
		errors: userErrors, request: pastParams,
		doc: "One page of a folder as it was at the time `at`. `after` is `next` of the previous page. " +
			"With `deleted=true`, the objects that were deleted after `at` and that only history has.",
	}
)

func planParams(c *codec, r *status.RestoreRequest) {
	c.byDefault("examples", 0)
	c.require(c.integer("examples", &r.Examples), "examples must be a whole number")
	restoreParams(c, r)
}

func restoreParams(c *codec, r *status.RestoreRequest) {
	c.text("bucket", &r.Bucket)
	c.text("prefix", &r.Prefix)
	c.text("key", &r.Key)
	c.instant("at", &r.At)
	c.flag("keep-public", &r.KeepPublic)
	c.flag("new-dates", &r.NewDates)
	c.flag("local-view", &r.LocalView)
	c.byDefault("bucket-id", 0)
	c.require(c.unsigned("bucket-id", &r.BucketID), "bucket-id must be a number")
	// A misspelled prefix or an empty key would restore the whole bucket.
	c.require(r.Key != "" || !c.query.Has("key"), "key must not be empty")
	for name := range c.query {
		c.requireOf(name, slices.Contains(c.names, name) && c.unambiguous(name), "the parameter is unknown, or has two values")
	}
}

func changesParams(c *codec, q *status.ChangesQuery) {
	c.text("bucket", &q.Bucket)
	c.text("prefix", &q.Prefix)
	c.instant("since", &q.Since)
	c.byDefault("until", time.Time{}.Format(time.RFC3339))
	c.instant("until", &q.Until)
	c.byDefault("step", 0)
	c.require(c.duration("step", &q.Step), "step must be a duration like 5m")
}

func pastParams(c *codec, q *status.PastQuery) {
	c.text("bucket", &q.Bucket)
	c.text("prefix", &q.Prefix)
	c.instant("at", &q.At)
	c.text("after", &q.After)
	c.flag("deleted", &q.Deleted)
	c.byDefault("limit", 0)
	c.require(c.integer("limit", &q.Limit) && q.Limit >= 0, "limit must be a positive number")
}
