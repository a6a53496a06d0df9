package settings

import (
	"context"
	"fmt"
	"net/http"
	"slices"
	"strings"

	"cairn/s3api/client"
	"cairn/server/replication/site"
)

// A policy or ACL does not prove that a bucket is public: a block for the whole account, or a proxy, may override it,
// and no response about the bucket shows that. Only a request without credentials does.

const (
	whyNotHonored = "its grants to everyone are left out, because the old store denies requests without credentials"
	whyUntested   = "its grants to everyone are left out, because no read without credentials can show that the old store honors them: " +
		"if it does, set them in cairn yourself"
)

// MakesPublic reports whether the items of a bucket include a policy or ACL with which cairn admits everyone.
func MakesPublic(items []Item) bool {
	return slices.ContainsFunc(items, func(it Item) bool { return it.public && (it.Outcome == Imported || it.Outcome == Changed) })
}

// ifHonored returns the change public if the old store honors its grants, and otherwise private. probes are reads that
// the grants allow. query names the setting.
func (b *bucketImport) ifHonored(ctx context.Context, query string, public, private change, probes []*site.Request) (change, error) {
	public.public = true
	served, denied, err := b.tryAnonymously(ctx, probes)
	switch {
	case err != nil:
		return change{}, err
	case denied:
		private.denied, private.differences = true, append(private.differences, whyNotHonored)
		return private, nil
	case served, b.product == MinIO: // MinIO has no setting that overrides a policy
		return public, nil
	}
	// An operator may have set it in cairn, or an earlier call that still found an object to read.
	if _, same, err := b.compare(ctx, &setting{query: query}, &public); same || err != nil {
		return public, err
	}
	private.differences = append(private.differences, whyUntested)
	return private, nil
}

// tryAnonymously sends reads without credentials, and reports whether the old store has served and denied any.
func (b *bucketImport) tryAnonymously(ctx context.Context, probes []*site.Request) (served, denied bool, err error) {
	link := b.link.Anonymous()
	for _, r := range probes {
		r.Method, r.Bucket = http.MethodGet, b.name
		resp, err := link.Open(ctx, r)
		if err == nil {
			_ = resp.Body.Close() // only the status matters
		}
		needsCustomerKey := b.product == MinIO && client.HasStatus(err, http.StatusBadRequest)
		switch e := client.AsError(err); {
		case err == nil, client.HasStatus(err, http.StatusRequestedRangeNotSatisfiable):
			served = true
		case e == nil || e.Temporary():
			return false, false, fmt.Errorf("cannot test whether bucket %s is public in the old store: %w", b.name, err)
		case needsCustomerKey, client.HasCode(err, "NoSuchKey", "InvalidObjectState"): // it says nothing about the grant
		default:
			return served, true, nil
		}
	}
	return served, false, nil
}

// aclProbes returns the reads that an ACL allows without credentials. grants is a result of publicGrants.
func (b *bucketImport) aclProbes(grants map[string][]string) (probes []*site.Request) {
	allows := func(permission string) bool {
		return slices.ContainsFunc(slices.Concat(grants["X-Amz-Grant-"+permission], grants["X-Amz-Grant-Full-Control"]), namesAllUsers)
	}
	if allows("Read") && !b.policyLists {
		probes = append(probes, &site.Request{Query: client.ListQuery{MaxKeys: 1}.Encode()})
	}
	if allows("Read-Acp") {
		probes = append(probes, &site.Request{Query: "acl="})
	}
	return probes
}

func namesAllUsers(grantees string) bool { return strings.Contains(grantees, "/global/AllUsers") }
