package minioapi

import (
	"net/http"
	"slices"
	"strings"

	"cairn/s3api/auth/iam"
	"cairn/s3api/auth/policy"
	"cairn/storage/base/errs"
)

const storeARN = "arn:aws:cairn:::store"

// resource is what an action is about, with the values of IAM's condition keys.
type resource struct {
	policy.Keys // of the request

	arn      string
	tags     []iam.Tag
	boundary string // of a user
	policy   string // ARN of the policy that is attached or detached
}

// Condition implements policy.Keys.
func (r resource) Condition(name string) []string {
	kind, tag, _ := strings.Cut(name, "/")
	switch {
	case kind == "aws:resourcetag", kind == "iam:resourcetag":
		return policy.TagValue(r.tags, iam.TagOf, tag)
	case name == "iam:permissionsboundary" && r.boundary != "":
		return []string{r.boundary}
	case name == "iam:policyarn" && r.policy != "":
		return []string{r.policy}
	}
	return r.Keys.Condition(name)
}

func resourceOf(e *iam.Entity) resource {
	return resource{arn: e.ARN(), tags: e.Tags, boundary: e.Boundary}
}

// ownResource returns a resource of the caller's account.
func (c *Call) ownResource(rest string) resource {
	return resource{arn: "arn:aws:iam::" + c.iam.Number() + ":" + rest}
}

// authorize returns an error unless the caller is allowed all of the actions on a resource of its account.
func (c *Call) authorize(r resource, actions ...string) error {
	return c.authorizeForOwner(c.Caller.Account, r, actions...)
}

func (c *Call) authorizeForOwner(owner string, r resource, actions ...string) error {
	r.Keys = c.Keys
	for _, action := range actions {
		if v := policy.Decide(c.Caller, owner, nil, &policy.Request{Principal: c.Caller.Account, Action: action, Resource: r.arn, Keys: r}); !v.Allowed {
			return c.denied(action + " on " + r.arn)
		}
	}
	return nil
}

// authorizeAny returns an error unless a policy of the caller allows one of the actions on some resource.
func (c *Call) authorizeAny(actions []string) error {
	if c.Caller.Root || slices.ContainsFunc(actions, c.Caller.Names) {
		return nil
	}
	return c.denied(strings.Join(actions, " or "))
}

func (c *Call) denied(what string) error {
	return &Error{http.StatusForbidden, "AccessDenied", "Access Denied: " + c.Caller.ARN + " is not allowed " + what}
}

// entity returns a user or group after it has checked that the caller is allowed the actions on it. If it does not
// exist, e is the one that would be created. Callers without permission do not learn which is the case.
func (c *Call) entity(kind iam.Kind, name string, actions ...string) (e *iam.Entity, exists bool, err error) {
	e, err = c.dir.Entity(c.ctx, kind, name)
	if err != nil && !errs.Is(err, errs.NotFound) {
		return nil, false, err
	}
	return e, err == nil, c.authorize(resourceOf(e), actions...)
}

func missing(kind iam.Kind, name string) error {
	code := noSuchUser
	if kind == iam.KindGroup {
		code = noSuchGroup
	}
	return &Error{http.StatusNotFound, code, name + ": the " + string(kind) + " does not exist"}
}
