package admin

import (
	"io"
	"strings"
	"time"

	"cairn/s3api/wire/routing"
	"cairn/server/status"
)

// Limits of a simulation.
const (
	ExamplesMax   = 1000
	RulesBytesMax = 2 << 20
)

var bucketScans = routing.Pool{Of: "scans of buckets", Max: 64}

// Operations for lifecycle rules, usage and inventories.
var (
	GetLifecycle = Endpoint[None, []status.Lifecycle]{
		pattern: "GET /v1/lifecycle", action: "cairn:GetLifecycle",
		doc: "`cairn lifecycle status --json`.",
	}
	SimulateLifecycle = Job[SimulateQuery, status.SimulationProgress, status.Simulation]{
		pattern: "POST /v1/lifecycle/simulate", action: "cairn:SimulateLifecycle", resource: routing.Bucket, pool: bucketScans,
		errors: lookupErrors, result: "report", request: simulateParams,
		doc:  "`cairn lifecycle simulate`. `at` and `examples` are required. The body has the rules, or is empty for the bucket's own.",
		body: routing.Body{Format: routing.JSON, BytesMax: RulesBytesMax, ItemsMax: 100_000}, // or XML, whose parser counts
	}
	GetUsage = Stream[string, *status.BucketUsage, status.UsageTotal]{
		pattern: "GET /v1/usage", action: "cairn:GetUsage", resource: routing.Bucket, pool: bucketScans,
		errors: lookupErrors, item: "bucket", result: "total", request: bucketParam,
		doc: "`cairn usage --json`.",
	}
	GetInventory = Download[InventoryQuery, int64]{
		pattern: "GET /v1/inventory", action: "cairn:GetInventory", resource: routing.Bucket, pool: bucketScans,
		errors: lookupErrors, contentType: "text/csv; charset=utf-8", result: "X-Cairn-Rows", request: inventoryParams,
		doc: "`cairn inventory`, as CSV. `versions` is `current` or `all`, and `fields` a list like `Size,ETag`.",
	}
)

// SimulateQuery selects the rules, the bucket and the time of a simulation.
type SimulateQuery struct {
	Bucket      string
	At          time.Time
	Examples    int
	Rules       []byte // a lifecycle configuration as XML or JSON; empty: the bucket's own
	MinimumSize string // with Rules: the value for x-amz-transition-default-minimum-object-size
}

func simulateParams(c *codec, q *SimulateQuery) {
	c.text("bucket", &q.Bucket)
	c.text("minimum-size", &q.MinimumSize)
	c.instant("at", &q.At)
	c.require(c.integer("examples", &q.Examples) && q.Examples >= 0 && q.Examples <= ExamplesMax,
		"examples is %s: want a number up to %d", c.query.Get("examples"), ExamplesMax)
	c.body, c.hasBody = q.Rules, true
	if c.decoding() {
		var err error
		q.Rules, err = io.ReadAll(c.received.Body)
		c.require(err == nil, "the rules: %w", err)
	}
}

// RulesError reports that the rules to simulate or check are invalid.
type RulesError struct{ Err error }

func (e *RulesError) Error() string { return e.Err.Error() }
func (e *RulesError) Unwrap() error { return e.Err }

// InventoryQuery selects the contents of an inventory, see reports.InventoryQuery.
type InventoryQuery struct {
	Bucket string
	Prefix string
	All    bool // all versions, not only the current ones
	Fields []string
	Header bool
}

func inventoryParams(c *codec, q *InventoryQuery) {
	c.text("bucket", &q.Bucket)
	c.text("prefix", &q.Prefix)
	c.flag("header", &q.Header)
	versions := "current"
	if q.All {
		versions = "all"
	}
	c.text("versions", &versions)
	q.All = versions == "all"
	c.require(q.All || versions == "" || versions == "current", "versions is %s: want current or all", versions)
	if text := c.param("fields", strings.Join(q.Fields, ",")); text != "" {
		q.Fields = strings.Split(text, ",")
	}
}
