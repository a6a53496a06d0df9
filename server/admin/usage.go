package admin

import (
	"cairn/s3api/wire/routing"
	"cairn/server/status"
)

// UsageReportAction is the action of usage reports. Every account can allow it, for its own usage.
const UsageReportAction = "cairn:GetUsageReport"

var usageReports = routing.Pool{Of: "usage reports", Max: 8}

// Operations for usage over time.
var (
	GetUsageReport = Endpoint[status.UsageQuery, *status.UsageReport]{
		pattern: "GET /v1/usage/report", action: UsageReportAction, resource: routing.Bucket, pool: usageReports,
		errors: userErrors, request: usageParams,
		doc: "`cairn usage --month MONTH --json`. Other accounts than root get only their own usage.",
	}
	ExportUsageReport = Download[status.UsageQuery, int]{
		pattern: "GET /v1/usage/csv", action: UsageReportAction, resource: routing.Bucket, pool: usageReports,
		errors: userErrors, request: usageParams, contentType: "text/csv; charset=utf-8", result: "X-Cairn-Rows",
		doc: "`cairn usage --month MONTH --csv`.",
	}
)

func usageParams(c *codec, q *status.UsageQuery) {
	c.text("month", &q.Month)
	c.text("by", &q.By)
	c.text("account", &q.Account)
	c.text("bucket", &q.Bucket)
}
