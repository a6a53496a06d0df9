package apply

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strconv"
	"strings"

	"cairn/s3api/auth/policy"
	"cairn/s3api/auth/sigv4"
)

// planAccess changes the settings that decide who can use a bucket. ofAccount is the result of planPublicAccess.
func (p *planner) planAccess(ctx context.Context, b resource, account, ofAccount object) {
	ofBucket := p.planPublicAccess(ctx, b, b)
	for field, flag := range blockingFlags() {
		if (ofBucket.isTrue(flag) || ofAccount.isTrue(flag)) && publishes(b, flag) {
			p.reject(b.at.in(field), "this is public, and %s of the bucket or account forbids that: set it to false in publicAccessBlock", flag)
		} else if bypassesBlock(b, account, flag) {
			p.confirmSetting(b, field, "public", fmt.Sprintf("this is public, and %s only prevents later changes", flag))
		}
	}
	p.planACL(ctx, b)
	p.planBucketTags(ctx, b)
	p.planBucketPolicy(ctx, b, ofBucket.isTrue("RestrictPublicBuckets") || ofAccount.isTrue("RestrictPublicBuckets"))
}

func parseBucketPolicy(bucket string, doc any) (*policy.Policy, error) {
	return policy.Parse([]byte(compactJSON(doc)), policy.Bucket{Name: bucket, Principal: func(string) bool { return true }})
}

func isPublic(bucket string, doc any) bool {
	parsed, err := parseBucketPolicy(bucket, doc)
	return err == nil && parsed.Public()
}

// publishes reports whether the run stores a policy or ACL that a flag of the public access block would reject.
func publishes(b resource, flag string) bool {
	if flag == "BlockPublicPolicy" && b.differs("policy") {
		return isPublic(b.name, b.want["policy"])
	}
	return flag == "BlockPublicAcls" && b.differs("acl") && slices.ContainsFunc(asList(b.want["acl"]), func(grant any) bool {
		return strings.Contains(asObject(grant).child("Grantee").text("URI"), "/global/")
	})
}

// planPublicAccess changes the public access block of a bucket or the account, and returns the one that holds during
// the run. That has the flags of the old and the new one, except those that would reject the changes of the buckets.
func (p *planner) planPublicAccess(ctx context.Context, r resource, buckets ...resource) object {
	s := p.settings["publicAccessBlock"]
	before, after, during := r.have.child(s.name), r.after().child(s.name), object{}
	if !r.differs(s.name) {
		return before
	}
	for _, flag := range s.fieldNames() {
		needed := slices.ContainsFunc(buckets, func(b resource) bool { return publishes(b, flag) })
		during[flag] = strconv.FormatBool(before.isTrue(flag) && after.isTrue(flag) || (before.isTrue(flag) || after.isTrue(flag)) && !needed)
	}
	if !s.matches(during, r.have[s.name]) {
		p.put(ctx, restricting, r, s.name, during)
	}
	if !s.matches(r.want[s.name], during) {
		p.put(ctx, configuring, r, s.name, r.want[s.name])
	}
	return during
}

func (p *planner) planACL(ctx context.Context, b resource) {
	s, after := p.settings["acl"], b.after()
	enforced := cmp.Or(after.text("ownership"), ownerEnforced) == ownerEnforced
	if enforced && len(asList(after["acl"])) > 0 {
		p.reject(b.at.in("acl"), "grants need another ownership than %s: write 'ownership: ObjectWriter', or 'acl: []'", ownerEnforced)
	}
	if removed := s.missing(b.have["acl"], after["acl"]); len(removed) > 0 {
		p.put(ctx, restricting, b, "acl", s.missing(b.have["acl"], removed))
	}
	switch {
	case b.have == nil || !b.differs("ownership"):
	case enforced:
		p.put(ctx, restricting, b, "ownership", after["ownership"])
	default:
		p.put(ctx, granting, b, "ownership", after["ownership"])
	}
	if len(s.missing(after["acl"], b.have["acl"])) > 0 {
		p.put(ctx, granting, b, "acl", after["acl"])
	}
}

// planBucketTags changes the tags and abac. At most one of its steps can change permissions.
func (p *planner) planBucketTags(ctx context.Context, b resource) {
	before, after := b.have["abac"] == "Enabled", b.after()["abac"] == "Enabled"
	matters := b.have != nil && (before != after || before && b.differs("tags"))
	when := creating
	if matters {
		when = p.phaseFor(anyBucket, anyEffect)
		if p.exchanges[anyBucket] == 2 { // no lockout covers anonymous clients and other accounts
			p.warn(b.at, "the tags or abac of several buckets change one after the other, so a copy can meet one old and one new tag: to prevent that, remove access in an earlier run")
		}
	}
	switch set, removed := b.tagChanges(); {
	case !b.differs("tags"):
	case !before:
		p.put(ctx, creating, b, "tags", b.want["tags"])
	case !after:
		p.put(ctx, configuring, b, "tags", b.want["tags"])
	case len(set) > 0 && len(removed) > 0:
		p.reject(b.at.in("tags"), "with abac, tags cannot be set and removed at the same time: use one run for each")
	case len(set) > 0:
		_, err := p.checker.Do(ctx, p.settings["tags"].put(b.name, b.want["tags"]))
		p.check(b.at.in("tags"), err)
		r := controlRequest("POST", "tags/arn:aws:s3:::"+b.name)
		r.Body = tagsDocument("TagResourceRequest/Tags", set)
		p.send(when, b.at.in("tags"), r)
	default:
		r := controlRequest("DELETE", "tags/arn:aws:s3:::"+b.name)
		for _, key := range removed {
			r.Query = strings.TrimPrefix(r.Query+"&tagKeys="+sigv4.EscapeQuery(key), "&")
		}
		p.send(when, b.at.in("tags"), r)
	}
	if before != after {
		p.put(ctx, when, b, "abac", b.want["abac"])
	}
}

func (p *planner) planBucketPolicy(ctx context.Context, b resource, restrictsPublic bool) {
	if !b.differs("policy") {
		return
	}
	before, after := b.have.child("policy"), b.want.child("policy")
	p.checkTransport(b)
	p.checkPrincipals(b.at.in("policy"), after)
	p.replacePolicy(effectOf(before, after), replacement{
		direct: func(when phase) { p.put(ctx, when, b, "policy", b.want["policy"]) },
		split: func() {
			if !p.put(ctx, granting, b, "policy", b.want["policy"]) {
				return
			}
			during := intersectPolicies(before, after, policy.BytesMax)
			if restrictsPublic && isPublic(b.name, before) && isPublic(b.name, after) && !isPublic(b.name, during) {
				during = withStatements(during, combinedDenies(nil, during)) // its grants to other accounts would take effect
			}
			if during == nil {
				p.put(ctx, restricting, b, "policy", none{})
			} else if !p.put(ctx, restricting, b, "policy", during) {
				p.reject(b.at.in("policy"), "the old and the new Deny statements do not fit into one policy: remove the old ones in a run of its own")
			}
		},
	})
}
