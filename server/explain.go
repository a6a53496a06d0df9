package server

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"strings"
	"time"

	"cairn/s3api/auth/iam"
	"cairn/s3api/auth/policy"
	"cairn/s3api/objects"
	"cairn/server/admin"
	"cairn/server/config"
	"cairn/server/core"
	"cairn/server/status"
	"cairn/storage"
	"cairn/storage/base/errs"
)

func (s *Server) explainAccess(ctx context.Context, q admin.ExplainQuery) (status.Explanation, error) {
	if q.Request != "" {
		return s.explainRefusal(ctx, q.Request)
	}
	acct, who, err := s.findPrincipal(ctx, q.As)
	if err != nil {
		return status.Explanation{}, err
	}
	if len(q.Groups) > 0 {
		if acct.Identity == nil || acct.Identity.RoleARN == "" {
			return status.Explanation{}, errs.New(errs.InvalidArgument, "explain", q.As, "only roles have a provider's groups: specify a role's ARN")
		}
		member := *acct.Identity
		member.AddGroups(member.RoleGroups, func(g policy.MappedGroup) bool { return slices.Contains(q.Groups, g.External) })
		acct.Identity = &member
	}
	keys := conditions{"aws:currenttime": {s.env.Now().UTC().Format(time.RFC3339)}}
	for _, c := range q.Context {
		name, value, ok := strings.Cut(c, "=")
		if !ok {
			return status.Explanation{}, errs.New(errs.InvalidArgument, "explain", c, "a condition key and its value are KEY=VALUE")
		}
		name, tag, tagged := strings.Cut(name, "/")
		if name = strings.ToLower(name); tagged {
			name += "/" + tag
		}
		keys[name] = append(keys[name], value)
	}
	for _, name := range []string{"aws:epochtime", "aws:requestedregion", "aws:viaawsservice", "aws:principalisawsservice"} { // the same for every client
		if keys[name] == nil {
			keys[name] = s.guard().conditionKeys(ctx, "", "", false).Condition(name)
		}
	}
	acct.Request = objects.Request{Action: q.Action, Keys: keys}
	if strings.EqualFold(q.Action, policy.ShareAction) { // it needs no Allow, so ask what a visitor of the link would get
		if acct.Request.Action = "s3:GetObject"; acct.Identity != nil {
			visitor := *acct.Identity
			visitor.Linked, acct.Identity = s.env.Now(), &visitor
		}
		keys["s3:authtype"] = []string{"REST-QUERY-STRING"}
		if bucket, key, _ := strings.Cut(strings.TrimPrefix(q.Resource, "s3://"), "/"); key == "" {
			q.Resource = bucket + "/*"
		}
	}
	out := status.Explanation{Who: who, Action: q.Action, Resource: q.Resource}
	out.Why, err = s.judge(ctx, acct, q.Resource)
	out.Allowed = err == nil
	if errs.Is(err, errs.AccessDenied) {
		out.Why, err = reasonOf(err), nil
	}
	if err == nil && acct.Identity != nil {
		out.Why += doubts(acct.Identity.Policies)
		out.Groups, out.OtherGroups = acct.Identity.GroupLabels()
	}
	return out, err
}

// doubts returns notes about parts of policies that have no effect because they name actions that do not exist.
func doubts(list []*policy.Policy) (says string) {
	for _, p := range list {
		for _, d := range p.Warnings() {
			says += ". Note: " + d
		}
	}
	return says
}

func (s *Server) explainRefusal(ctx context.Context, id string) (status.Explanation, error) {
	r, err := s.core.FindRefusal(ctx, id)
	if err != nil {
		return status.Explanation{}, err
	}
	if r.Bucket != "" {
		if err := s.maySeeNames(ctx, r.Bucket); err != nil {
			return status.Explanation{}, err
		}
	}
	resource := r.Bucket
	if r.Key != "" {
		resource += "/" + r.Key
	}
	return status.Explanation{Who: cmp.Or(r.Who, r.Account, "an unknown caller"), Action: r.Action, Resource: resource, Why: r.Why,
		Groups: r.Groups, Request: &status.RefusedRequest{ID: r.ID, Time: r.Time, Operation: r.Operation, Client: r.Address}}, nil
}

// judge decides about S3 resources as the store does, and about others by the policies of the caller.
func (s *Server) judge(ctx context.Context, acct objects.Account, resource string) (why string, err error) {
	name := strings.TrimPrefix(strings.TrimPrefix(resource, "s3://"), "arn:aws:s3:::")
	if !strings.HasPrefix(name, "arn:") {
		bucket, key, _ := strings.Cut(name, "/")
		return s.core.Objects.Explain(ctx, acct, bucket, storage.Key(key))
	}
	owner := acct.ID
	if part := strings.SplitN(name, ":", 6); len(part) == 6 {
		for _, a := range core.Accounts(&s.cfg) {
			if policy.AccountNumber(a.ID) == part[4] {
				owner = a.ID
			}
		}
	}
	v := policy.Decide(acct.Identity, owner, nil, &policy.Request{Principal: acct.ID, Action: acct.Request.Action, Resource: name, Keys: acct.Request.Keys})
	if !v.Allowed {
		err = errs.New(errs.AccessDenied, "explain", resource, v.By)
	}
	return v.By, err
}

// findPrincipal finds the principal of a name: an account by its name, a user of the root account, or a user or role by
// the ARN.
func (s *Server) findPrincipal(ctx context.Context, name string) (acct objects.Account, who string, err error) {
	if name == "anonymous" {
		return acct, name, nil
	}
	accounts := core.Accounts(&s.cfg)
	for _, a := range accounts {
		if a.Name == name || a.ID == name {
			return objects.Account{ID: a.ID, DisplayName: a.Name}, a.Name, nil
		}
	}
	account, kind, entity := config.AccountID("root"), iam.KindUser, name
	if rest, is := strings.CutPrefix(name, "arn:aws:iam::"); is {
		number, path, _ := strings.Cut(rest, ":")
		account = ""
		for _, a := range accounts {
			if policy.AccountNumber(a.ID) == number {
				account = a.ID
			}
		}
		what, _, _ := strings.Cut(path, "/")
		kind, entity = iam.Kind(what), path[strings.LastIndexByte(path, '/')+1:]
	}
	d, err := s.core.Identities.In(account)
	if err != nil {
		return acct, "", err
	}
	e, err := d.Get(ctx, kind, entity)
	if err != nil {
		return acct, "", err
	}
	var id *policy.Identity
	if kind == iam.KindRole {
		role, rerr := s.core.Identities.RoleByARN(ctx, e.ARN())
		if err = rerr; err == nil {
			id = role.Identity
		}
	} else {
		id, err = s.core.Identities.UserByID(ctx, account, e.ID)
	}
	if err != nil {
		return acct, "", err
	}
	return objects.Account{ID: account, DisplayName: entity, Identity: id}, id.ARN, nil
}

// conditions contains the condition keys of a hypothetical request.
type conditions map[string][]string

// Condition implements policy.Keys.
func (c conditions) Condition(name string) []string { return c[name] }

func reasonOf(err error) string {
	var e *errs.Error
	if errors.As(err, &e) && e.Detail != "" {
		return e.Detail
	}
	return err.Error()
}
