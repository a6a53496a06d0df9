package server

import (
	"cmp"
	"context"
	"net"
	"strings"
	"time"

	"cairn/cluster/meta/sysstate"
	"cairn/s3api"
	"cairn/s3api/auth/credentials"
	"cairn/s3api/auth/iam"
	"cairn/s3api/auth/policy"
	"cairn/s3api/objects"
	"cairn/s3api/wire/query"
	"cairn/s3api/wire/routing"
	"cairn/server/admin"
	"cairn/server/config"
	"cairn/server/core"
	"cairn/storage/base/errs"
)

// guard uses policies to decide which callers other than root are allowed to use the admin API. The store belongs to
// the root account. Other accounts need permissions only for their own resources, such as a bucket.
type guard struct {
	finder *credentials.Finder
	core   *core.Core
	now    func() time.Time
	region string
}

var _ admin.Guard = guard{}

func (s *Server) guard() guard { return guard{s.finder, s.core, s.env.Now, s.cfg.Region} }

// storeARN is the resource of actions that concern more than one bucket.
const storeARN = "arn:aws:cairn:::store"

// Allow implements admin.Guard.
func (g guard) Allow(ctx context.Context, c admin.Caller) (routing.Caller, error) {
	who, err := g.known(ctx, &c)
	if err != nil {
		return routing.Caller{}, err
	}
	name := cmp.Or(who.Name, g.finder.AccountName(who.Account), who.ARN)
	keys := g.conditionKeys(ctx, c.Remote, c.UserAgent, c.Secure)
	caller := objects.Account{ID: who.Account, DisplayName: name, Identity: who, Request: objects.Request{Keys: keys}}
	setAdminCaller(ctx, caller)
	ask := policy.Request{Principal: who.Account, Action: c.Action, Resource: storeARN, Keys: keys}
	owners := []string{config.AccountID("root")}
	if c.Bucket != "" {
		ask.Resource, ask.Bucket = "", c.Bucket
		owner, err := g.ownerOf(ctx, c.Bucket)
		if err != nil {
			return routing.Caller{}, err
		}
		owners = append(owners, owner)
	}
	if (c.Action == admin.UsageReportAction || c.Action == admin.LimitsAction) && c.Bucket == "" { // see usageReport and listLimits
		owners = append(owners, who.Account)
	}
	var v policy.Verdict
	for _, owner := range owners {
		if v = policy.Decide(who, owner, nil, &ask); v.Allowed {
			break
		}
	}
	if v.Allowed && c.Bucket != "" && !who.Root { // a bucket's policy grants nothing here, and never locks out its owner or root
		p, err := g.core.Objects.CompiledPolicy(ctx, c.Bucket)
		if err != nil && !errs.Is(err, errs.NoSuchBucket) {
			return routing.Caller{}, err
		}
		if also := policy.Decide(who, owners[1], p, &ask); p != nil && also.Decided == policy.Deny {
			v = also
		}
	}
	if !v.Allowed {
		return routing.Caller{}, errs.Newf(errs.AccessDenied, "admin", c.Action, "%s may not do this: %s", who.ARN, v.By)
	}
	if err := g.checkHold(ctx, caller, c.Action); err != nil {
		return routing.Caller{}, err
	}
	return routing.Caller{Account: who.Account, User: cmp.Or(who.FairShareUser(), name)}, g.checkDisclosure(ctx, caller, c.Reveals)
}

// checkHold returns AccessDenied while the caller's permissions may have been revoked at another site. Monitoring must
// still see the hold.
func (g guard) checkHold(ctx context.Context, caller objects.Account, action string) error {
	if action == "cairn:GetStatus" || action == "cairn:GetAlarms" || action == "cairn:GetReplication" {
		return nil
	}
	return g.core.Failover.CheckCaller(ctx, caller)
}

// conditionKeys returns the global condition keys of a request. IAM, STS and KMS have the same source, so that a Deny
// holds in every API.
func (g guard) conditionKeys(ctx context.Context, remote, userAgent string, secure bool) policy.Keys {
	host, _, _ := net.SplitHostPort(remote)
	return &query.Call{Context: ctx, SourceIP: cmp.Or(host, remote), Secure: secure, UserAgent: userAgent, Region: g.region, Time: g.now()}
}

// ownerOf returns the account of a bucket. It returns "" if the bucket does not exist. The handler reports this, but
// only to callers that are allowed to know it.
func (g guard) ownerOf(ctx context.Context, bucket string) (owner string, err error) {
	err = g.core.Meta.Configuration(ctx, func(r sysstate.Reader) error {
		b, err := r.BucketByName(bucket)
		owner = b.GetOwner()
		return err
	})
	if errs.Is(err, errs.NoSuchBucket) {
		return "", nil
	}
	return owner, err
}

// mayChange returns AccessDenied unless the caller of the admin API is allowed to do these IAM actions to a user.
// Permission for the admin API alone is not enough: otherwise, a policy that allows everything except iam:* would
// reveal the keys of administrators. Here, root manages the users of all accounts, like everything else in the admin
// API.
func mayChange(ctx context.Context, d *iam.Directory, e *iam.Entity, actions ...string) error {
	if len(actions) == 0 {
		return nil
	}
	err := mayChangeARN(ctx, userARN(d, e), e, actions...)
	for i := 0; i < len(actions) && err == nil; i++ {
		err = d.As(adminCaller(ctx).Identity).AuthorizeForParent(ctx, e, actions[i], func(arn string, parent *iam.Entity) error {
			return mayChangeARN(ctx, arn, parent, actions[i])
		})
	}
	return err
}

// mayChangeARN is mayChange for any ARN. e provides the tags and the boundary.
func mayChangeARN(ctx context.Context, arn string, e *iam.Entity, actions ...string) error {
	who := adminCaller(ctx)
	if who.Identity != nil && who.Identity.OfSession() && !s3api.IsSignedHere(ctx) {
		return errs.New(errs.AccessDenied, "admin", e.Name, "sessions of GetSessionToken and GetFederationToken cannot change users: assume a role, or use the keys of the user")
	}
	for _, action := range actions {
		v := policy.Decide(who.Identity, config.AccountID(config.RootName), nil, &policy.Request{Principal: who.ID, Action: action, Resource: arn, Keys: userKeys{who.Request.Keys, e}})
		if !v.Allowed {
			return errs.Newf(errs.AccessDenied, "admin", e.Name, "%s on %s is also needed: %s", action, arn, v.By)
		}
	}
	return nil
}

// userARN returns the ARN of a user, even of one that is not stored yet.
func userARN(d *iam.Directory, e *iam.Entity) string {
	return "arn:aws:iam::" + d.Number() + ":user" + strings.TrimSuffix(e.Path, "/") + "/" + e.Name
}

// userKeys contains the condition keys of a call, and those of the user that it changes.
type userKeys struct {
	policy.Keys
	e *iam.Entity
}

// Condition implements policy.Keys.
func (k userKeys) Condition(name string) []string {
	kind, tag, _ := strings.Cut(name, "/")
	switch {
	case kind == "aws:resourcetag", kind == "iam:resourcetag":
		return policy.TagValue(k.e.Tags, iam.TagOf, tag)
	case name == "iam:permissionsboundary" && k.e.Boundary != "":
		return []string{k.e.Boundary}
	case k.Keys == nil:
		return nil
	}
	return k.Keys.Condition(name)
}

// ruleChanger returns the account that changes a bucket's rules. Users need the same permissions as for
// PutBucketReplication, or the admin API would bypass a Deny. Root manages the buckets of all accounts, and acts as
// their owner.
func ruleChanger(ctx context.Context) objects.Account {
	who := adminCaller(ctx)
	if who.Identity == nil {
		return objects.Account{ConfiguredKey: who.ConfiguredKey}
	}
	return who
}
