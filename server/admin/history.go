package admin

import (
	"slices"
	"time"

	"cairn/s3api/wire/routing"
	"cairn/server/status"
	"cairn/storage/base/errs"
)

var historyErrors = userErrors.with(statuses{errs.InvalidRequest: 409, errs.Conflict: 409})

// Operations for the history of a bucket.
var (
	GetHistory = Endpoint[string, *status.History]{
		pattern: "GET /v1/bucket/history", action: "cairn:GetBucketHistory", resource: routing.Bucket,
		errors: historyErrors, request: bucketParam,
		doc: "`cairn bucket history --json`.",
	}
	SetHistory = Endpoint[status.HistoryChange, *status.History]{
		pattern: "POST /v1/bucket/history", action: "cairn:ChangeBucketHistory", resource: routing.Bucket, errors: historyErrors,
		doc: "`cairn bucket history --days`. With `now`, it needs the same body as a purge.",
		request: func(c *codec, in *status.HistoryChange) {
			c.text("bucket", &in.Bucket)
			c.require(c.integer("days", &in.Days), "days must be a whole number")
			c.flag("now", &in.Now)
			if c.noOtherParams(); in.Now {
				tokenBody(c, &in.Token)
			}
		},
	}
	PlanPurge = Job[status.PurgeRequest, status.Purge, status.Purge]{
		pattern: "GET /v1/bucket/purge", action: "cairn:PurgeHistory", resource: routing.Bucket, pool: bucketScans,
		errors: historyErrors, result: "plan", request: purgeParams,
		doc: "`cairn bucket purge --plan --json`. `through` is a time in RFC 3339.",
	}
	PurgeHistory = Job[status.PurgeRequest, status.Purge, status.Purge]{
		pattern: "POST /v1/bucket/purge", action: "cairn:PurgeHistory", resource: routing.Bucket, pool: bucketScans,
		errors: historyErrors, result: "purged",
		doc: "`cairn bucket purge`. `token` is the content of `purge.token` in the data directory of this node.",
		request: func(c *codec, in *status.PurgeRequest) {
			purgeParams(c, in)
			tokenBody(c, &in.Token)
		},
	}
)

// PurgeToken proves access to the files of a node. It is sent in the body, because the audit trail records parameters.
type PurgeToken struct {
	Token string `json:"token"`
}

func tokenBody(c *codec, token *string) {
	body := PurgeToken{*token}
	err := c.json(&body, true)
	c.require(err == nil, "cannot read the token in the body: %w", err)
	*token = body.Token
}

func purgeParams(c *codec, in *status.PurgeRequest) {
	c.text("bucket", &in.Bucket)
	c.text("prefix", &in.Prefix)
	c.text("key", &in.Key)
	for name := range c.query { // a script's unset variable would select everything
		c.requireOf(name, c.query.Get(name) != "", "the parameter must not be empty")
	}
	c.byDefault("through", time.Time{}.Format(time.RFC3339))
	c.instant("through", &in.Through)
	c.noOtherParams()
}

// noOtherParams rejects parameters that have not been mapped so far.
func (c *codec) noOtherParams() {
	for name := range c.query {
		c.requireOf(name, slices.Contains(c.names, name) && c.unambiguous(name), "the parameter is unknown, or has two values")
	}
}
