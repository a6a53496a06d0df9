package objects

import (
	"context"
	"slices"
	"strings"

	"cairn/cluster/meta/rangestate"
	"cairn/proto/metapb"
	"cairn/s3api/auth/policy"
	"cairn/storage"
	"cairn/storage/base/errs"
)

// authorize decides whether an account, or one of its users, is allowed to do what the request specifies in
// acct.Request.Action and the fields next to it. The request is about the bucket or, unless key is "", the object at
// key. Every method of Store calls authorize with the current bucket. Access is denied nowhere else. AccessDenied: the
// account is not allowed to do this. Requests without a signature have an account without an ID.
//
// A bucket belongs to one account, which is allowed to do everything in it that the bucket's policy does not deny. For
// all other callers, package policy combines their own policies with the bucket's. A bucket that does not exist yet
// counts as the account's own.
//
// An allowed request then counts for the rate limits of the bucket. Busy: one of them rejects it.
func (s *Store) authorize(ctx context.Context, acct Account, b *Bucket, key storage.Key) error {
	err := s.checkAccess(ctx, acct, b, key)
	if err == nil {
		err = s.mayServe(ctx, &acct, b)
	}
	if err != nil || acct.Request.Throttle == nil || acct.internal || b.defersToKeys(&acct, key) {
		return err
	}
	return acct.Request.Throttle.AdmitBucket(b, acct.Request.copySource)
}

// defersToKeys reports whether nothing is decided yet, because each key of the request is authorized later.
func (b *Bucket) defersToKeys(acct *Account, key storage.Key) bool {
	return acct.Request.PerKey && key == "" && b.perKey(acct)
}

// checkAccess is authorize without rate limits.
func (s *Store) checkAccess(ctx context.Context, acct Account, b *Bucket, key storage.Key) error {
	if acct.Request.Seen != nil {
		acct.Request.Seen.Owner, acct.Request.Seen.Logging = b.Owner, b.Logging
	}
	if acct.Request.JudgedAs != "" && key != "" {
		key = acct.Request.JudgedAs
	}
	switch {
	case acct.internal:
		return nil
	case acct.Request.Owner != "" && acct.Request.Owner != b.Owner && acct.Request.Owner != policy.AccountNumber(b.Owner):
		return denied(&acct, b, key, "the bucket does not belong to whom the request expects")
	case acct.Identity != nil && !acct.Identity.Linked.IsZero() && b.Forbids().StopsLinks():
		return denied(&acct, b, key, "the public access block of the bucket or of its owner's account stops share links")
	case b.Policy == nil && !b.aclsCount() && acct.itself(b.Owner):
		acct.Request.Seen.allow(b)
		return nil
	case b.defersToKeys(&acct, key):
		return nil
	}
	keys := &requestKeys{ctx: ctx, s: s, acct: &acct, b: b, key: key}
	err := s.judge(keys)
	if keys.upload.encryption != nil && errs.Is(err, errs.AccessDenied) {
		return s.judgeOtherHeaders(keys, err)
	}
	return err
}

// judge evaluates the policies and ACLs for the request with these condition keys.
func (s *Store) judge(keys *requestKeys) error {
	ctx, acct, b, key := keys.ctx, keys.acct, keys.b, keys.key
	r := policy.Request{Principal: acct.ID, Action: acct.Request.Action, Bucket: b.Name, Key: string(key), Keys: keys}
	if f := acct.Request.allBelow; f != nil {
		r.AllBelow, keys.read, keys.tags = true, true, f.Tags
	}
	for _, action := range acct.Request.undenied {
		other := r
		other.Action = action
		if v := policy.Decide(acct.Identity, b.Owner, b.Policy, &other); v.Decided == policy.Deny && keys.err == nil {
			return denied(acct, b, key, other.Action+" is denied by "+v.By)
		}
	}
	also := acct.Request.Also
	if key != "" && acct.Request.Action == "s3:PutObject" && slices.ContainsFunc(acct.Request.GrantsTo, func(id string) bool { return id != b.Owner }) {
		also = append(slices.Clip(also), "s3:PutObjectAcl")
	}
	for i := -1; i < len(also); i++ {
		if i >= 0 {
			r.Action = also[i]
		}
		owner, granted, err := s.byACL(ctx, acct, b, key, r.Action)
		if err != nil {
			return err
		}
		r.Granted, r.Foreign, r.Named = granted, owner != b.Owner, namedAs(r.Action)
		why := refusal(acct, b, owner, &r)
		switch {
		case keys.err != nil:
			return keys.err
		case why == ofOthers:
			return &ForeignPolicyError{denied(acct, b, key, why)}
		case why != "":
			if namedAs(acct.Request.Action) != "" { // the other site shows the action to its operator
				acct.Request.Action = r.Action
			}
			return denied(acct, b, key, why)
		}
	}
	acct.Request.Seen.allow(b)
	return nil
}

// namedAs returns policy.Request.Named for an action. A replica can have any date, tags and lock, and no Deny of
// s3:PutObject or s3:PutObjectLegalHold stops it. At AWS, only S3 itself writes replicas, so policies that allow s3:*
// and deny such actions are common. They must not give their users a way around the Deny.
func namedAs(action string) string {
	if strings.HasPrefix(action, "s3:Replicate") {
		return "s3:replicate"
	}
	return ""
}

// ForeignPolicyError denies another account access to the policy of a bucket, although that policy allows it. S3 has a
// separate error code for this. It wraps an error of kind AccessDenied.
type ForeignPolicyError struct{ Err error }

func (e *ForeignPolicyError) Error() string { return e.Err.Error() }
func (e *ForeignPolicyError) Unwrap() error { return e.Err }

const ofOthers = "the policy of a bucket is only for the account of its owner, whatever it allows"

// refusal returns the reason why an action is denied, or "". owner is the owner of the bucket or object that the action
// is about.
func refusal(acct *Account, b *Bucket, owner string, r *policy.Request) string {
	if aboutPolicy(r.Action) && acct.itself(b.Owner) { // otherwise, a policy that locks out all callers could not be removed
		return ""
	}
	v := policy.Decide(acct.Identity, owner, b.Policy, r)
	switch {
	case v.Decided == policy.Deny:
		return r.Action + " is denied by " + v.By
	case !v.Allowed && acct.isInitiator(r.Action):
		return ""
	case !v.Allowed && r.Named != "":
		return v.By + " (a policy must name " + r.Action + " or s3:Replicate*: wider patterns do not grant it)"
	case !v.Allowed:
		return v.By
	case aboutPolicy(r.Action) && acct.ID != b.Owner:
		return ofOthers
	case v.OfResource && acct.ID != b.Owner && b.Policy != nil && b.Forbids().RestrictPublicBuckets && b.Policy.Public():
		return "the bucket's policy is public, and the public access block of the bucket or of its owner's account keeps everybody else out"
	}
	return ""
}

// itself reports whether the caller is the account with that ID, and not one of its users.
func (a *Account) itself(id string) bool {
	return a.ID == id && id != "" && (a.Identity == nil || a.Identity.Root && a.Identity.Session == nil)
}

// perKey reports whether an account can have different permissions for different keys of the bucket.
func (b *Bucket) perKey(acct *Account) bool {
	return b.Policy != nil || acct.Identity != nil || b.aclsCount()
}

func denied(acct *Account, b *Bucket, key storage.Key, why string) error {
	subject := b.Name
	if key != "" {
		subject += "/" + string(key)
	}
	return errs.New(errs.AccessDenied, acct.Request.Action, subject, why)
}

func aboutPolicy(action string) bool {
	return action == "s3:GetBucketPolicy" || action == "s3:PutBucketPolicy" || action == "s3:DeleteBucketPolicy"
}

// maskNotFound returns err. But as at S3, a caller that is not allowed to list the bucket must not learn whether an
// object exists. Then hide returns AccessDenied instead.
func (s *Store) maskNotFound(ctx context.Context, acct Account, b *Bucket, key storage.Key, err error) error {
	if key == "" || acct.itself(b.Owner) || !errs.Is(err, errs.NoSuchKey) && !errs.Is(err, errs.IsDeleteMarker) {
		return err
	}
	if acct.Request.ReadersSeeMissing && s.mayReadAnyAt(ctx, acct, b, key) {
		return err
	}
	acct.Request.Action, acct.Request.Also, acct.Request.Keys = "s3:ListBucket", nil, listed{acct.Request.Keys, key}
	if no := s.authorize(ctx, acct, b, ""); no != nil {
		return no
	}
	return err
}

// mayReadAnyAt reports whether the caller could read any object at a key. If that depends on the object's owner, ACL or
// tags, a 404 would reveal that a 403 means an object.
func (s *Store) mayReadAnyAt(ctx context.Context, acct Account, b *Bucket, key storage.Key) bool {
	if b.aclsCount() {
		return false
	}
	keys := &requestKeys{ctx: ctx, s: s, acct: &acct, b: b, key: key}
	r := policy.Request{Principal: acct.ID, Action: "s3:GetObject", Bucket: b.Name, Key: string(key), Keys: keys}
	return refusal(&acct, b, b.Owner, &r) == "" && !keys.read
}

// mayLocate reports whether a request got a denial only for lack of an Allow, and its user can learn with
// GetBucketLocation that the bucket exists. Programs check their bucket with HeadBucket or CreateBucket, and a user
// who is limited to a prefix has the permission for neither.
func (s *Store) mayLocate(ctx context.Context, acct Account, b *Bucket, denial error) bool {
	if !errs.Is(denial, errs.AccessDenied) || acct.Identity == nil || acct.ID != b.Owner {
		return false
	}
	keys := &requestKeys{ctx: ctx, s: s, acct: &acct, b: b}
	r := policy.Request{Principal: acct.ID, Action: acct.Request.Action, Bucket: b.Name, Keys: keys}
	if policy.Decide(acct.Identity, b.Owner, b.Policy, &r).Decided == policy.Deny {
		return false
	}
	acct.Request.Action, acct.Request.Also = "s3:GetBucketLocation", nil
	return s.authorize(ctx, acct, b, "") == nil
}

// MayInOwnBucket reports whether the request would be allowed in a bucket of the caller's account that has no policy.
func (a *Account) MayInOwnBucket(bucket string, key storage.Key) bool {
	if a.ID == "" || a.Identity == nil {
		return a.ID != ""
	}
	r := policy.Request{Principal: a.ID, Action: a.Request.Action, Bucket: bucket, Key: string(key), Keys: a.Request.Keys}
	return policy.Decide(a.Identity, a.ID, nil, &r).Allowed
}

// listed contains the condition keys that a request would have if it listed the bucket with an object's key as the
// prefix.
type listed struct {
	policy.Keys
	key storage.Key
}

// Condition implements policy.Keys.
func (l listed) Condition(name string) []string {
	switch {
	case name == "s3:prefix":
		return []string{string(l.key)}
	case name == "s3:max-keys":
		return []string{"1"}
	case l.Keys == nil:
		return nil
	}
	return l.Keys.Condition(name)
}

// atSource returns the account with the request that a copy makes at its source. The action there may differ from that
// of the copy.
func (a Account) atSource(version string) Account {
	a.Request.Action, a.Request.Also, a.Request.GrantsTo, a.Request.Owner, a.Request.VersionID = a.Request.SourceAction, nil, nil, a.Request.SourceOwner, version
	a.Request.Seen, a.Request.copySource, a.Request.ContinuesUpload = a.Request.SourceSeen, true, false
	if version != "" && a.Request.Action == "s3:GetObject" {
		a.Request.Action = "s3:GetObjectVersion"
	}
	return a
}

// atSourceTags is like atSource, but for the tags of the source.
func (a Account) atSourceTags(version string) Account {
	a = a.atSource(version)
	a.Request.Action = "s3:GetObjectTagging"
	if version != "" {
		a.Request.Action = "s3:GetObjectVersionTagging"
	}
	return a
}

// toDelete returns the account with the request to delete one of several items.
func (a Account) toDelete(it *DeleteItem) Account {
	a.Request.Action, a.Request.Also, a.Request.VersionID = "s3:DeleteObject", nil, it.VersionID
	if it.VersionID != "" {
		a.Request.Action = "s3:DeleteObjectVersion"
	}
	if it.Bypass {
		a.Request.Also = []string{"s3:BypassGovernanceRetention"}
	}
	return a
}

// requestKeys contains the condition keys of a request, including those of the existing object.
type requestKeys struct {
	ctx  context.Context
	s    *Store
	acct *Account
	b    *Bucket
	key  storage.Key
	tags []*metapb.KV
	read bool
	err  error // why the object's tags or the upload are unknown; without them, nothing is decided

	upload uploadKeys
}

const existingTag = "s3:existingobjecttag/"

// Condition implements policy.Keys.
func (k *requestKeys) Condition(name string) []string {
	if k.acct.Request.ContinuesUpload && k.key != "" {
		if values, known := k.ofUpload(name); known {
			return values
		}
	}
	if tag, is := cutTag(name); is {
		if k.b.TagsCount {
			return policy.TagValue(k.b.Tags, TagOf, tag)
		}
		return nil
	}
	tag, is := strings.CutPrefix(name, existingTag)
	if !is {
		if k.acct.Request.Keys == nil {
			return nil
		}
		return k.acct.Request.Keys.Condition(name)
	}
	if !k.read && k.key != "" {
		k.read = true
		k.tags, k.err = k.s.tagsOf(k.ctx, *k.b, k.key, k.acct.Request.VersionID)
	}
	return policy.TagValue(k.tags, TagOf, tag)
}

// cutTag returns the key of a bucket's tag from the name of a condition key.
func cutTag(name string) (tag string, is bool) {
	if tag, is = strings.CutPrefix(name, "aws:resourcetag/"); !is {
		tag, is = strings.CutPrefix(name, "s3:buckettag/")
	}
	return tag, is
}

// TagOf returns the name and the value of a tag, for policy.TagValue.
func TagOf(t *metapb.KV) (name, value string) { return t.Name, t.Value }

// tagsOf returns the tags of a version; none if the version does not exist.
func (s *Store) tagsOf(ctx context.Context, b Bucket, key storage.Key, version string) (tags []*metapb.KV, err error) {
	if err := s.refreshKey(ctx, &b, key, version, RefreshNeed{Attributes: true}); err != nil {
		return nil, err
	}
	err = s.viewOf(ctx, b, key, func(v rangestate.Reader) error {
		row, _, err := s.findRow(v, b, key, version)
		if tags = row.GetAttributes().GetTags(); rangestate.LacksAttributes(row) { // a policy may deny by a tag that it has
			return notImported(key)
		}
		return err
	})
	switch errs.KindOf(err) {
	case errs.NoSuchKey, errs.NoSuchVersion, errs.NoSuchBucket, errs.IsDeleteMarker, errs.InvalidArgument:
		return nil, nil
	}
	return tags, err
}
