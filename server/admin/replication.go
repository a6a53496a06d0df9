package admin

import (
	"cmp"
	"context"
	"strings"

	"cairn/s3api/wire/routing"
	"cairn/server/status"
)

// Operations for sites, replication and failover.
var (
	ListSites = Endpoint[None, []status.Site]{
		pattern: "GET /v1/sites", action: "cairn:GetSites", errors: siteErrors,
		doc: "`cairn site list --json`.",
	}
	PutSite = Endpoint[PutSiteRequest, status.SiteTest]{
		pattern: "PUT /v1/sites/{name}", action: "cairn:ChangeSites", errors: siteErrors, body: serviceBody,
		doc: "`cairn site add`. If the test of the site fails, the response is 502 with the reason.",
		request: func(c *codec, in *PutSiteRequest) {
			c.segment("name", &in.Name)
			in.Spec = cmp.Or(in.Spec, &SiteSpec{})
			jsonBody[SiteSpec](in.Name)(c, &in.Spec)
		},
	}
	TestSite = Endpoint[SiteQuery, status.SiteTest]{
		pattern: "POST /v1/sites/{name}/test", action: "cairn:TestSite", errors: siteErrors,
		doc:     "`cairn site test --json`. If the test fails, the response is 502 with the reason.",
		request: func(c *codec, q *SiteQuery) { c.segment("name", &q.Site); c.text("bucket", &q.Bucket) },
	}
	RemoveSite = Command[string]{
		pattern: "DELETE /v1/sites/{name}", action: "cairn:ChangeSites", errors: siteErrors, request: nameInPath,
		doc: "`cairn site remove`.",
	}
	GetReplication = Endpoint[string, []status.Replication]{
		pattern: "GET /v1/replication", action: "cairn:GetReplication", resource: routing.Bucket, errors: siteErrors, request: bucketParam,
		doc: "`cairn replication status --json`.",
	}
	GetReplicationGaps = Endpoint[string, []status.ReplicationGap]{
		pattern: "GET /v1/replication/gaps", action: "cairn:GetReplication", resource: routing.Bucket, errors: siteErrors,
		doc:     "The buckets that do not replicate and the unsent writes of other sites, as in `cairn replication status`.",
		request: bucketParam,
	}
	PlanReplication = Endpoint[RuleRequest, status.MergePlan]{
		pattern: "GET /v1/replication/plan", action: "cairn:ChangeReplication", errors: siteErrors,
		doc:     "`cairn replication add --plan`: the effects on the keys that the destination already has.",
		request: ruleParams,
	}
	AddReplication = Command[RuleRequest]{
		pattern: "POST /v1/replication/rules", action: "cairn:ChangeReplication", errors: siteErrors,
		doc: "`cairn replication add`. `to` is `SITE` or `SITE/BUCKET`.",
		request: func(c *codec, in *RuleRequest) {
			ruleParams(c, in)
			c.flag("deletes", &in.Deletes)
			c.flag("allow-loss", &in.AllowLoss)
		},
	}
	ReplicateDeletes = Command[DeletesRequest]{
		pattern: "POST /v1/replication/deletes", action: "cairn:ChangeReplication", errors: siteErrors,
		doc: "`cairn replication deletes`, with `on=true` or `on=false`.",
		request: func(c *codec, in *DeletesRequest) {
			requiredBucket(c, &in.Bucket)
			c.requireOf(in.Bucket, c.boolean("on", &in.On), "on must be true or false")
		},
	}
	Resync = Endpoint[ResyncRequest, ResyncResponse]{
		pattern: "POST /v1/replication/resync", action: "cairn:ChangeReplication", errors: siteErrors,
		doc: "`cairn replication resync`.",
		request: func(c *codec, in *ResyncRequest) {
			requiredBucket(c, &in.Bucket)
			c.text("site", &in.Site)
			c.flag("deletes", &in.Deletes)
			c.flag("allow-loss", &in.AllowLoss)
			c.flag("undelete", &in.Undelete)
		},
	}
	VerifyReplication = List[SiteQuery, ComparisonLine]{
		pattern: "POST /v1/replication/verify", action: "cairn:VerifyReplication", errors: siteErrors,
		doc:     "`cairn replication verify`. Lines have `progress`, or the `report` of a destination.",
		request: func(c *codec, q *SiteQuery) { c.text("bucket", &q.Bucket); c.text("site", &q.Site) },
	}
	GetReplicationHold = Endpoint[None, status.HoldPlan]{
		pattern: "GET /v1/replication/hold", action: "cairn:ChangeReplication", errors: siteErrors,
		doc: "`cairn confirm --plan`.",
	}
	ConfirmReplicationHold = Command[string]{
		pattern: "POST /v1/replication/hold", action: "cairn:ChangeReplication", errors: siteErrors,
		doc: "`cairn confirm`. `plan` is the `token` of its plan.",
		request: func(c *codec, token *string) {
			c.text("plan", token)
			c.requireOf("", *token != "", "specify the token of the plan that you confirm")
		},
	}
	GetHomes = Endpoint[string, status.Homes]{
		pattern: "GET /v1/homes", action: "cairn:GetReplication", resource: routing.Bucket, errors: siteErrors, request: bucketParam,
		doc: "`cairn replication home --json`.",
	}
	Failover = Endpoint[status.Failover, status.FailoverPlan]{
		pattern: "POST /v1/failover", action: "cairn:Failover", planAction: "cairn:Failover", errors: siteErrors,
		doc:     "`cairn replication home` (`action` is `home` or `none`) and `cairn replication failover` (`move`, `force`, `cancel`).",
		request: func(c *codec, in *status.Failover) { failoverParams(c, in, false) },
	}
	// Mirror sends all secrets to another site or ends that, so it needs a permission of its own.
	Mirror = Endpoint[status.Failover, status.FailoverPlan]{
		pattern: "POST /v1/mirror", action: "cairn:ChangeSites", planAction: "cairn:ChangeSites", errors: siteErrors,
		doc:     "`cairn replication mirror`. `action` is `mirror` or `stop`.",
		request: func(c *codec, in *status.Failover) { failoverParams(c, in, true) },
	}
)

func requiredBucket(c *codec, bucket *string) {
	c.text("bucket", bucket)
	c.requireOf("", *bucket != "", "specify a bucket")
}

// kmsKeyBytesMax is the limit of the KMS API for the name of a key.
const kmsKeyBytesMax = 2048

func ruleParams(c *codec, in *RuleRequest) {
	requiredBucket(c, &in.Bucket)
	c.text("to", &in.To)
	c.text("kms-key", &in.KMSKey)
	c.requireOf(in.Bucket, len(in.KMSKey) <= kmsKeyBytesMax && !strings.ContainsFunc(in.KMSKey, func(r rune) bool { return r <= ' ' || r > '~' }),
		"kms-key must be the ID, alias or ARN of a key at the destination")
}

func isMirrorAction(action string) bool {
	return action == status.FailoverMirror || action == status.FailoverStop
}

func failoverParams(c *codec, in *status.Failover, mirror bool) {
	c.planByMethod(&in.Plan)
	c.text("action", &in.Action)
	c.requireOf("", isMirrorAction(in.Action) == mirror,
		"/v1/mirror has the actions mirror and stop, and /v1/failover has home, none, move, force and cancel")
	c.text("bucket", &in.Bucket)
	c.text("site", &in.Site)
	c.flag("versioning", &in.Versioning)
	c.flag("allow-differences", &in.AllowDifferences)
	c.flag("force", &in.Force)
	c.requireOf("", c.duration("wait", &in.Wait) || !c.query.Has("wait"), "wait must be a duration like 5m")
}

// Failover calls Mirror or Failover, depending on the action.
func (c *Client) Failover(ctx context.Context, in status.Failover) (status.FailoverPlan, error) {
	if isMirrorAction(in.Action) {
		return Mirror.Call(ctx, c, in)
	}
	return Failover.Call(ctx, c, in)
}

// PutSiteRequest names and describes the site to register.
type PutSiteRequest struct {
	Name string
	Spec *SiteSpec
}

// SiteSpec is the body of PUT /v1/sites/NAME.
type SiteSpec struct {
	Kind             string `json:"kind,omitempty"` // cairn (also if empty) or s3
	Endpoint         string `json:"endpoint"`
	Region           string `json:"region,omitempty"` // empty: the site is asked
	AccessKey        string `json:"access_key"`
	SecretKey        string `json:"secret_key"`
	SessionToken     string `json:"session_token,omitempty"` // of temporary credentials
	CA               string `json:"ca,omitempty"`            // PEM
	NoTLS            bool   `json:"no_tls,omitempty"`
	VirtualHost      bool   `json:"virtual_host,omitempty"`
	AllowUnencrypted bool   `json:"allow_unencrypted,omitempty"`
	BytesPerSecond   int64  `json:"bytes_per_second,omitempty"`
	Bucket           string `json:"bucket,omitempty"` // with which a site of kind s3 is tested
	Replace          bool   `json:"replace,omitempty"`

	// Without lists features of an S3 store that the credentials need not be allowed to use.
	Without []string `json:"without,omitempty"`
}

// SiteQuery selects a site and a bucket.
type SiteQuery struct{ Site, Bucket string }

// RuleRequest describes a rule for everything in a bucket.
type RuleRequest struct {
	Bucket, To         string // To is SITE or SITE/BUCKET
	Deletes, AllowLoss bool
	KMSKey             string // of the destination; may be empty
}

// DeletesRequest turns the replication of deletes of versions on or off.
type DeletesRequest struct {
	Bucket string
	On     bool
}

// ResyncRequest selects the destinations of a bucket that get what they lack.
type ResyncRequest struct {
	Bucket, Site                 string // Site may be empty
	Deletes, AllowLoss, Undelete bool
}

// ResyncResponse is the response to /v1/replication/resync.
type ResyncResponse struct {
	Destinations []string `json:"destinations"`
	Undeleted    uint64   `json:"undeleted,omitempty"` // versions that have returned to them
}

// ComparisonLine is an item of VerifyReplication. Exactly one field is set.
type ComparisonLine struct {
	Progress *status.ReplicationReport `json:"progress,omitempty"`
	Report   *status.ReplicationReport `json:"report,omitempty"` // one for each destination that could be compared
}
