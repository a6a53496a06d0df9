// Package iamapi serves IAM's actions with AWS's query protocol: the requests of aws-cli, the SDKs and Terraform for
// users, groups, roles and policies. Unsupported features, such as MFA devices, are rejected by name. Nothing is
// accepted and ignored: an action rejects unknown parameters.
package iamapi

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"strings"

	"cairn/s3api/auth/iam"
	"cairn/s3api/auth/policy"
	"cairn/s3api/wire/query"
	"cairn/storage/base/errs"
)

// Service returns the IAM service for package query.
func Service(s *iam.Service) query.Service {
	out := query.Service{Name: "iam", Version: "2010-05-08", Namespace: "https://iam.amazonaws.com/doc/2010-05-08/"}
	for _, a := range slices.Concat(users(), keys(), logins(), groups(), roles(), ofEntities(), policies(), providers(), account(), absent()) {
		out.Actions = append(out.Actions, query.Action{Name: a.name, Handle: handle(s, a, specOf(a.takes))})
	}
	for name, why := range refused() {
		out.Actions = append(out.Actions, query.Action{Name: name, Handle: func(*query.Call) (any, error) {
			return nil, &query.Error{Status: 501, Code: "NotImplemented", Message: name + " cannot be had here: " + why + "."}
		}})
	}
	return out
}

// action is an action of IAM.
type action struct {
	name  string
	takes string // its parameters, see specOf
	// on returns the ARNs of the resources of a request, for the permission check.
	on func(*request) ([]string, error)
	do func(*request) (any, error)
}

// request is a call with the values that the permission check needs.
type request struct {
	*query.Call
	ctx    context.Context
	iam    *iam.Service
	dir    *iam.Directory // of the caller's account
	action string         // iam:CreateUser
	spec   spec
	about  string // the resource that is currently being checked
	err    error  // the error of a condition that could not be looked up: without it, there is no decision
}

func handle(s *iam.Service, a action, sp spec) func(*query.Call) (any, error) {
	return func(c *query.Call) (any, error) {
		result, err := perform(s, a, sp, c)
		if r, ok := errors.AsType[*iam.Refusal](err); ok {
			return nil, &query.Error{Status: status(r.Code), Code: r.Code, Message: r.Error()}
		}
		return result, err
	}
}

func perform(s *iam.Service, a action, sp spec, c *query.Call) (any, error) {
	if c.Who == nil {
		return nil, &query.Error{Status: 403, Code: "MissingAuthenticationToken", Message: "Request is missing Authentication Token"}
	}
	if c.Who.OfSession() && !c.Here { // otherwise, a stolen session could create a permanent key
		return nil, &query.Error{Status: 403, Code: "InvalidClientTokenId", Message: "The security token included in the request is invalid",
			Why: "sessions of GetSessionToken and GetFederationToken cannot use IAM: assume a role, or use the keys of the user"}
	}
	dir, err := s.In(c.Who.Account)
	if err != nil {
		return nil, err
	}
	replay, err := iam.ParseReplay(c.Form.Get(iam.ReplayParameter))
	if err != nil {
		return nil, err
	}
	r := &request{Call: c, ctx: iam.WithReplay(c.Context, replay), iam: s, dir: dir.As(c.Who), action: "iam:" + a.name, spec: sp}
	if err := sp.check(c.Form); err != nil {
		return nil, err
	}
	arns, err := a.on(r)
	if err != nil {
		return nil, err
	}
	for _, arn := range arns {
		if err := r.authorize(arn); err != nil {
			return nil, err
		}
	}
	if err := r.authorizeForParent(); err != nil {
		return nil, err
	}
	return a.do(r)
}

// authorizeForParent checks a request that may be about the credentials of a service account.
func (r *request) authorizeForParent() error {
	name := cmp.Or(r.text("UserName"), r.Who.Name)
	if name == "" || r.Who.Root || r.action == "iam:GetAccessKeyLastUsed" { // it names a key, not a user
		return nil
	}
	e, err := r.dir.Get(r.ctx, iam.KindUser, name)
	if _, refused := errors.AsType[*iam.Refusal](err); refused { // the action reports it
		return nil
	} else if err == nil {
		err = r.dir.AuthorizeForParent(r.ctx, e, r.action, func(arn string, _ *iam.Entity) error { return r.authorize(arn) })
	}
	if errs.Is(err, errs.AccessDenied) {
		return &query.Error{Status: 403, Code: "AccessDenied", Message: errs.Message(err)}
	}
	return err
}

func status(code string) int {
	switch code {
	case iam.NoSuchEntity:
		return 404
	case iam.EntityAlreadyExists, iam.DeleteConflict, iam.LimitExceeded, iam.ConcurrentModification:
		return 409
	}
	return 400
}

// authorize returns an error if the caller is not allowed to use the action on a resource.
func (r *request) authorize(arn string) error {
	r.about = arn
	v := policy.Decide(r.Who, r.Who.Account, nil, &policy.Request{Principal: r.Who.Account, Action: r.action, Resource: arn, Keys: r})
	if r.err != nil || v.Allowed {
		return r.err
	}
	why := "because no identity-based policy allows the " + r.action + " action"
	if v.Decided == policy.Deny {
		why = "with an explicit deny"
	}
	return &query.Error{Status: 403, Code: "AccessDenied", Message: "User: " + r.Who.ARN + " is not authorized to perform: " + r.action + " on resource: " + arn + " " + why}
}

// Condition implements policy.Keys.
func (r *request) Condition(name string) []string {
	kind, tag, _ := strings.Cut(name, "/")
	switch kind {
	case "aws:requesttag":
		return policy.TagValue(r.tags(), iam.TagOf, tag)
	case "aws:resourcetag", "iam:resourcetag":
		tags, err := r.dir.Tags(r.ctx, r.about)
		if err != nil {
			r.err = err
		}
		return policy.TagValue(tags, iam.TagOf, tag)
	case "aws:tagkeys":
		var keys []string
		for _, t := range r.tags() {
			keys = append(keys, t.Key)
		}
		return append(keys, r.list("TagKeys")...)
	case "iam:policyarn":
		return some(r.text("PolicyArn"))
	case "iam:permissionsboundary": // the boundary that the request sets, or that of the user or role that it changes
		switch r.action {
		case "iam:CreateUser", "iam:CreateRole", "iam:PutUserPermissionsBoundary", "iam:PutRolePermissionsBoundary":
			return some(r.text("PermissionsBoundary"))
		}
		boundary, err := r.dir.Boundary(r.ctx, r.about)
		if err != nil {
			r.err = err
		}
		return some(boundary)
	}
	return r.Call.Condition(name)
}

func some(s string) []string {
	if s == "" {
		return nil
	}
	return []string{s}
}

// ---- resources of actions ----

// anything is for actions without a single resource.
func anything(*request) ([]string, error) { return []string{"*"}, nil }

func (r *request) arn(rest string) string { return "arn:aws:iam::" + r.dir.Number() + ":" + rest }

// listed is for listings of a kind. The ARNs begin with the path prefix.
func listed(kind string) func(*request) ([]string, error) {
	return func(r *request) ([]string, error) {
		return []string{r.arn(kind + "/" + strings.TrimPrefix(r.text("PathPrefix"), "/"))}, nil
	}
}

// made is for resources that do not exist yet.
func made(kind, name string) func(*request) ([]string, error) {
	return func(r *request) ([]string, error) {
		return []string{r.arn(kind + pathOr(r.text("Path"), "/") + r.text(name))}, nil
	}
}

// named is for a parameter that is an ARN.
func named(parameter string) func(*request) ([]string, error) {
	return func(r *request) ([]string, error) { return []string{r.text(parameter)}, nil }
}

// of is for a user, group or role. If it does not exist, its ARN has no path. So callers without permission cannot find
// out whether it exists.
func of(kind iam.Kind) func(*request) ([]string, error) {
	return func(r *request) ([]string, error) {
		name := r.text(kind.Title() + "Name")
		e, err := r.dir.Get(r.ctx, kind, name)
		var refusal *iam.Refusal
		switch {
		case err == nil:
			return []string{e.ARN()}, nil
		case errors.As(err, &refusal) && refusal.Code == iam.NoSuchEntity:
			return []string{r.arn(string(kind) + "/" + name)}, nil
		}
		return nil, err
	}
}

// renamed is like of, for an action that can change the name or path: the caller needs permission for both ARNs.
func renamed(kind iam.Kind) func(*request) ([]string, error) {
	return func(r *request) ([]string, error) {
		arns, err := of(kind)(r)
		newName, newPath := r.text("New"+kind.Title()+"Name"), r.text("NewPath")
		if err != nil || newName == "" && newPath == "" {
			return arns, err
		}
		rest := strings.TrimPrefix(arns[0], r.arn(string(kind)))
		i := strings.LastIndexByte(rest, '/') + 1
		return append(arns, r.arn(string(kind)+pathOr(newPath, rest[:i])+pathOr(newName, rest[i:]))), nil
	}
}

func pathOr(s, other string) string {
	if s == "" {
		return other
	}
	return s
}
