package admin

import (
	"cairn/s3api/rules/limit"
	"cairn/s3api/wire/routing"
	"cairn/server/status"
	"cairn/storage/base/errs"
)

// LimitsAction is the action of reading limits. Every account can allow it, for its own limits.
const LimitsAction = "cairn:GetLimits"

// Operations for quotas and rate limits.
var (
	ListLimits = List[status.LimitSubject, *status.Limits]{
		pattern: "GET /v1/limits", action: LimitsAction, resource: routing.Bucket, pool: bucketScans,
		errors: userErrors, item: "subject", options: batchLines, request: limitSubjectParams,
		doc: "`cairn limits list --json`. Other accounts than root get only their own limits. " +
			"With `bucket`, `shared` is the quota of the bucket's account.",
	}
	SetLimits = Endpoint[LimitsChange, *status.Limits]{
		pattern: "POST /v1/limits", action: "cairn:ChangeLimits", errors: userErrors.with(statuses{errs.InvalidRequest: 409}),
		doc: "`cairn limits set`. The value `none` removes a limit.",
		request: func(c *codec, in *LimitsChange) {
			limitSubjectParams(c, &in.Subject)
			values := map[string]string{}
			for _, f := range new(limit.Set).Fields() {
				values[f.Name] = c.param(f.Name, in.Values[f.Name])
			}
			in.Values = values
		},
	}
)

// LimitsChange contains new limits as people write them, by the names of their flags. Empty ones stay as they are.
type LimitsChange struct {
	Subject status.LimitSubject
	Values  map[string]string
}

func limitSubjectParams(c *codec, in *status.LimitSubject) {
	c.text("bucket", &in.Bucket)
	c.text("account", &in.Account)
	c.text("user", &in.User)
	c.text("role", &in.Role)
}
