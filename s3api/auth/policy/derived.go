package policy

import (
	"cmp"
	"slices"
	"strings"
)

// ShareAction is the action of creating and using a share link. Like a presigned URL, a link needs no Allow beyond that
// for reading, so only a Deny has an effect.
const ShareAction = "cairn:CreateShareLink"

// inherit combines the verdict for the caller's own name, which is no Deny, with the verdict for its parent. within is
// the result of decide.
func (id *Identity) inherit(own Verdict, within bool, parent Verdict) Verdict {
	switch {
	case parent.Decided == Deny:
		return parent
	case id.Type == "FederatedUser" && id.Parent.Parent == nil:
		return own // as at AWS, policies can grant access by its own name and tags
	case !parent.Allowed:
		return parent
	case !within && own.Allowed: // a grant to everyone, or to its own name, does not lift the limit of a service account
		return Verdict{By: "the limit of the service account, a boundary or a session policy does not allow it"}
	case !own.Allowed && within && !id.Parent.Root: // the account itself passes on only what AdministratorAccess allows
		return parent
	}
	own.OfResource = own.OfResource || own.Allowed && parent.OfResource // so that a public access block stops both
	return own
}

// CreatesCredentials reports whether an action gives the caller a secret of the user that it is about.
func CreatesCredentials(action string) bool {
	return strings.EqualFold(action, "iam:CreateAccessKey") || strings.EqualFold(action, "iam:CreateLoginProfile") ||
		strings.EqualFold(action, "iam:UpdateLoginProfile")
}

// sharingDenied reports whether a statement denies ShareAction on the object of a request, on its listed prefix, or on
// its bucket.
func sharingDenied(id *Identity, owner string, r *Request) (by string, denied bool) {
	if r.Resource != "" {
		return "", false
	}
	key := r.Key
	if key == "" && r.Keys != nil {
		if prefix := r.Keys.Condition("s3:prefix"); len(prefix) == 1 {
			key = prefix[0]
		}
	}
	share := Request{Principal: r.Principal, Action: ShareAction, Resource: arnPrefix + r.Bucket + "/" + key, Keys: r.Keys}
	bucket := share
	bucket.Resource, bucket.sharesBucket = arnPrefix+r.Bucket, true
	for ; id != nil; id = id.Parent {
		for _, request := range [...]*Request{&share, &bucket} {
			if v, _ := decide(id, owner, nil, request); v.Decided == Deny {
				return v.By, true
			}
		}
	}
	return "", false
}

// namesSharing reports whether a statement that matches ShareAction on a bucket means the links to its objects. One
// with NotResource, NotAction or * matches the bucket although it may leave the objects alone on purpose.
func (s *statement) namesSharing() bool {
	return !s.not.resource && !s.not.action && slices.ContainsFunc(s.actions, func(a string) bool { return strings.HasPrefix(a, "cairn:") })
}

// FairShareUser returns the ARN for which the caller's use of a shared resource counts, or "" for an account itself.
// All sessions of a role count as one user, because a caller can choose their names. So do a user's federated users.
func (id *Identity) FairShareUser() string {
	if id != nil && id.Type == "FederatedUser" && id.Parent != nil && !id.Parent.Root {
		id = id.Parent
	}
	if id == nil || id.Root {
		return ""
	}
	return cmp.Or(id.RoleARN, id.ARN)
}

// AccountSessionName is the federated user that an account gets from AssumeRole with a policy and without a role.
const AccountSessionName = "AssumeRole"

// isOwnSession reports whether the caller is a session that a user or an account has requested for itself.
func (id *Identity) isOwnSession() bool {
	if id.Type == "FederatedUser" {
		return id.Parent != nil && id.Parent.Root && strings.HasSuffix(id.ARN, "/"+AccountSessionName)
	}
	return id.Type == "User" && id.OfSession()
}
