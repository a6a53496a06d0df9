package server

import (
	"context"
	"errors"
	"strings"

	"cairn/cluster/meta/sysstate"
	"cairn/proto/metapb"
	"cairn/s3api/auth/iam"
	"cairn/s3api/auth/policy"
	"cairn/s3api/objects"
	"cairn/server/admin"
	"cairn/server/config"
	"cairn/server/status"
	"cairn/storage/base/errs"
)

// checkDisclosure returns AccessDenied if a policy denies the caller one of d.Actions. No policy locks out an account
// itself, which could remove it.
func (g guard) checkDisclosure(ctx context.Context, who objects.Account, d admin.Disclosure) error {
	if who.Identity == nil || who.Identity.Root {
		return nil
	}
	var ofBuckets []string
	account := "arn:aws:iam::" + who.Identity.Number + ":"
	for _, action := range d.Actions {
		resource := "*"
		switch {
		case action == "s3:ListAllMyBuckets" && d.Bucket != "":
			continue
		case action == "s3:ListAllMyBuckets":
			resource = "arn:aws:s3:::"
		case strings.HasPrefix(action, "s3:"):
			ofBuckets = append(ofBuckets, action)
			continue
		case action == "iam:CreateAccessKey":
			resource = account + "root"
		case strings.HasPrefix(action, "iam:List"): // iam:ListUsers is about user/
			resource = account + strings.ToLower(action[len("iam:List"):len(action)-1]) + "/"
		}
		if err := checkNotDenied(who, resource, who.Request.Keys, action); err != nil {
			return err
		}
	}
	if len(ofBuckets) == 0 {
		return nil
	}
	keys := conditions{"s3:prefix": {d.Prefix}, "s3:authtype": {"REST-HEADER"}, "s3:signatureversion": {"AWS4-HMAC-SHA256"}}
	who.Request.Keys = actionKeys{keys, who.Request.Keys}
	check := func(bucket string) error {
		action, by, err := g.core.Objects.DeniedBy(ctx, who, bucket, "", ofBuckets...)
		if by != "" {
			return disclosureDenied(action, by)
		}
		return err
	}
	if d.Bucket != "" {
		return check(d.Bucket)
	}
	keys["aws:securetransport"] = []string{"true"} // one bucket that requires TLS must not stop the backups of a store
	if err := check("*"); err != nil {             // records also name the objects of deleted buckets
		return err
	}
	return g.eachBucket(ctx, func(bucket string) error {
		err := check(bucket)
		denial, ok := errors.AsType[*errs.Error](err)
		if ok && denial.Kind == errs.AccessDenied && checkNotDenied(who, "arn:aws:s3:::", who.Request.Keys, "s3:ListAllMyBuckets") == nil {
			return errs.Newf(errs.AccessDenied, "admin", "", "%s for the bucket %s: exempt this user there, or use the root credentials", denial.Detail, bucket)
		}
		return err
	})
}

// eachBucket calls fn with the names of the buckets of all accounts.
func (g guard) eachBucket(ctx context.Context, fn func(name string) error) error {
	for _, owner := range g.finder.AccountIDs() {
		for after, more := "", true; more; {
			var page []*metapb.SysBucket
			err := g.core.Meta.Configuration(ctx, func(r sysstate.Reader) (err error) {
				page, more, err = r.ListBuckets(owner, "", after, 1000)
				return err
			})
			for i := 0; i < len(page) && err == nil; i++ {
				after, err = page[i].Name, fn(page[i].Name)
			}
			if err != nil {
				return err
			}
		}
	}
	return nil
}

// checkNotDenied returns AccessDenied if the caller's own policies deny one of the actions on a resource.
func checkNotDenied(who objects.Account, arn string, keys policy.Keys, actions ...string) error {
	for _, action := range actions {
		ask := policy.Request{Principal: who.ID, Action: action, Resource: arn, Keys: keys}
		if v := policy.Decide(who.Identity, config.AccountID(config.RootName), nil, &ask); v.Decided == policy.Deny {
			return disclosureDenied(action, v.By)
		}
	}
	return nil
}

func disclosureDenied(action, by string) error {
	return errs.Newf(errs.AccessDenied, "admin", "", "this request reveals the result of %s, which is denied by %s", action, by)
}

// maySeeUser returns AccessDenied if the caller of the admin API is denied one of the actions on a user.
func maySeeUser(ctx context.Context, e *iam.Entity, actions ...string) error {
	who := adminCaller(ctx)
	return checkNotDenied(who, e.ARN(), userKeys{who.Request.Keys, e}, actions...)
}

// maySeeNames returns AccessDenied if the caller of the admin API is denied listings of a bucket or, for "", of any.
func (s *Server) maySeeNames(ctx context.Context, bucket string) error {
	return s.guard().checkDisclosure(ctx, adminCaller(ctx), admin.Disclosure{Actions: admin.ListActions(), Bucket: bucket})
}

// mayReveal returns AccessDenied if the caller of the admin API is denied an action.
func (s *Server) mayReveal(ctx context.Context, action string) error {
	return s.guard().checkDisclosure(ctx, adminCaller(ctx), admin.Disclosure{Actions: []string{action}})
}

// nameFilter returns the filter for one response to the caller of the admin API. In doubt, it hides names.
func (s *Server) nameFilter(ctx context.Context) status.NameFilter {
	hidden := map[string]bool{}
	return func(bucket string) bool {
		switch _, known := hidden[bucket]; {
		case known:
		case bucket == status.UserNames:
			hidden[bucket] = s.mayReveal(ctx, "iam:ListUsers") != nil
		default:
			hidden[bucket] = s.maySeeNames(ctx, bucket) != nil
		}
		return hidden[bucket]
	}
}
