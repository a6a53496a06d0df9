// Package ruleauth keeps replication rules within the permissions of their authors.
//
// A rule sends objects with the credentials of a site, long after the request that stored it. So it is checked twice.
// Admit rejects it unless the caller may read everything that it can select, and records the caller in it. MaySend
// checks each version against the permissions that this author has at that time. Rules of root, of a whole store and
// from before format 4 have no author.
package ruleauth

import (
	"context"
	"encoding/json"
	"errors"
	"slices"
	"time"

	"cairn/cluster/meta/rangestate/replication"
	"cairn/proto/metapb"
	"cairn/s3api/auth/credentials"
	"cairn/s3api/auth/policy"
	"cairn/s3api/objects"
	"cairn/storage/base/errs"
)

// Objects decides about buckets and objects: *objects.Store.
type Objects interface {
	AuthorizeRule(ctx context.Context, acct objects.Account, bucket string, rule *metapb.ReplicationRule, version *metapb.KeyedRow) error
}

// Checker checks rules. Only MaySend needs Now.
type Checker struct {
	Objects Objects
	Owner   string // ID of the account whose policies decide who may use a site
	Authors *credentials.Finder
	Now     func() time.Time
}

// Admit checks the rules that replace the present ones of a bucket, and sets their authors. AccessDenied, with a
// sentence as its detail: the caller lacks a permission.
func (c Checker) Admit(ctx context.Context, by objects.Account, bucket string, present, cfg *metapb.ReplicationConfig) error {
	for _, rule := range cfg.Rules {
		err := c.mayUseSite(by, rule)
		if err == nil && !ofWholeStore(present, rule) {
			err = c.Objects.AuthorizeRule(ctx, by, bucket, rule, nil)
		}
		if errs.Is(err, errs.AccessDenied) {
			return denied("The replication rule %q needs more permissions: %s.", rule.Id, detail(err))
		} else if err != nil {
			return err
		}
	}
	return c.SetAuthors(ctx, by, present, cfg)
}

// ofWholeStore reports whether a rule is the one that the store has added, perhaps with other options.
func ofWholeStore(present *metapb.ReplicationConfig, rule *metapb.ReplicationRule) bool {
	return rule.Id == replication.MirrorRule && slices.ContainsFunc(present.GetRules(), func(r *metapb.ReplicationRule) bool {
		// Before format 4, a user's rule with this ID has no author either. But it was checked for what it selects.
		return r.Id == rule.Id && len(r.Author) == 0 && replication.Destination(r) == replication.Destination(rule) && r.Filter.GetPrefix() == "" && len(r.Filter.GetTags()) == 0 && r.GetKmsObjects()
	})
}

// MaySend returns AccessDenied unless the author of a rule is active, and may send a version now.
func (c Checker) MaySend(ctx context.Context, bucket string, rule *metapb.ReplicationRule, version *metapb.KeyedRow) error {
	if len(rule.Author) == 0 {
		return nil
	}
	a := &author{now: c.Now()}
	if err := json.Unmarshal(rule.Author, a); err != nil {
		return errs.Wrap(errs.Corrupt, "replication", rule.Id, err)
	}
	if a.Configured != "" {
		revoked, err := c.Authors.OriginRevoked(ctx, a.Configured)
		if revoked {
			return denied("its rule was written with a revoked key of %s: if you trust it, put the bucket's rules again unchanged as root", a.ARN)
		}
		return err
	}
	const advice = "restore the author's access, or put the bucket's rules again unchanged to become their author"
	id, err := c.Authors.ResolveIdentity(ctx, a.Who)
	if errs.Is(err, errs.NotFound) {
		return denied("the author of its rule, %s, was deleted or has used a revoked key: put the bucket's rules again unchanged to become their author", a.ARN)
	}
	if err == nil {
		by := objects.Account{ID: id.Account, Identity: id, Request: objects.Request{Keys: a}}
		if err = c.mayUseSite(by, rule); err == nil {
			err = c.Objects.AuthorizeRule(ctx, by, bucket, rule, version)
		}
	}
	if errs.Is(err, errs.AccessDenied) {
		return denied("the author of its rule, %s, may not send it: %s (%s)", a.ARN, advice, detail(err))
	}
	return err
}

// mayUseSite checks the permission to send data with a site's credentials, which takes the place of AWS's iam:PassRole.
// A statement can name the whole site, or one of its buckets.
func (c Checker) mayUseSite(by objects.Account, rule *metapb.ReplicationRule) error {
	const action, sites = "cairn:UseSite", "arn:aws:cairn:::site/"
	allowed := false
	for _, name := range []string{rule.Site, replication.Destination(rule)} {
		v := policy.Decide(by.Identity, c.Owner, nil, &policy.Request{Principal: by.ID, Action: action, Resource: sites + name, Keys: by.Request.Keys})
		if v.Decided == policy.Deny {
			return denied("%s on %s is denied by %s", action, sites+name, v.By)
		}
		allowed = allowed || v.Allowed
	}
	if !allowed {
		return denied("no policy of the root account allows %s on %s", action, sites+replication.Destination(rule))
	}
	return nil
}

func denied(format string, args ...any) error {
	return errs.Newf(errs.AccessDenied, "replication", "", format, args...)
}

func detail(err error) string {
	if e, ok := errors.AsType[*errs.Error](err); ok && e.Detail != "" {
		return e.Detail
	}
	return err.Error()
}
