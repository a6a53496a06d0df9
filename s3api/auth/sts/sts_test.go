package sts_test

import (
	"context"
	"fmt"
	"net/http"
	"net/url"
	"strings"
	"testing"
	"time"

	"cairn/s3api/auth/credentials"
	"cairn/s3api/auth/iam"
	"cairn/s3api/auth/policy"
	"cairn/s3api/auth/sts"
	"cairn/s3api/wire/query"
	"cairn/storage/base/errs"
	"cairn/storage/codec/seal"
	"cairn/test/testkit/iamtest"
)

const (
	number  = "111122223333"
	roleARN = "arn:aws:iam::" + number + ":role/reader"
)

// directory contains the identities of a store: the account owner, its user ann, a role and an identity provider.
type directory struct {
	iamtest.NoRevocations
	role     *iam.Role
	provider *iam.Provider
	ann      *policy.Identity
}

func gone() error { return errs.New(errs.NotFound, "test", "", "") }

func (*directory) Credential(context.Context, string) (iam.Credential, error) {
	return iam.Credential{}, gone()
}
func (*directory) IdentityKey(context.Context) (seal.Key, error) { return seal.Key{1}, nil }
func (d *directory) RoleByARN(_ context.Context, arn string) (*iam.Role, error) {
	if arn != roleARN {
		return nil, gone()
	}
	return d.role, nil
}
func (d *directory) HasRole(_ context.Context, name string) (bool, error) {
	return name == d.role.Name, nil
}
func (d *directory) UserByID(context.Context, string, string) (*policy.Identity, error) {
	return d.ann, nil
}
func (d *directory) IsLogin(context.Context, string, string) (bool, error) { return true, nil }

func (d *directory) AccountIdentity(account string) *policy.Identity {
	return &policy.Identity{Account: account, Number: number, ARN: "arn:aws:iam::" + number + ":root", UserID: number, Type: "Account", Root: true}
}
func (d *directory) ManagedPolicy(context.Context, string, string) (*policy.Policy, error) {
	return nil, gone()
}
func (d *directory) ProviderByURL(_ context.Context, _, issuer string) (*iam.Provider, error) {
	if d.provider == nil || d.provider.URL != issuer {
		return nil, gone()
	}
	return d.provider, nil
}

type test struct {
	*testing.T
	dir     *directory
	finder  *credentials.Finder
	handler *query.Handler
	later   time.Duration // how far the clock of the providers' keys is ahead
	proxy   func(*http.Request) (*url.URL, error)
}

func parse(t *testing.T, how func([]byte) (*policy.Policy, error), statement string) *policy.Policy {
	t.Helper()
	p, err := how([]byte(`{"Version":"2012-10-17","Statement":` + statement + `}`))
	if err != nil {
		t.Fatal(err)
	}
	return p
}

func newTest(t *testing.T) *test {
	rights := func(actions string) []*policy.Policy {
		return []*policy.Policy{parse(t, policy.ParseIdentity, `{"Effect":"Allow","Action":`+actions+`,"Resource":"*"}`)}
	}
	s := &test{T: t, dir: &directory{
		ann: &policy.Identity{Account: "owner", Number: number, ARN: "arn:aws:iam::" + number + ":user/ann", UserID: "AIDAANN", Name: "ann", Type: "User", Policies: rights(`["sts:AssumeRole","sts:TagSession"]`)},
		role: &iam.Role{ARN: roleARN, ID: "AROAREADER", Name: "reader", Account: "owner", MaxSession: 2 * time.Hour,
			Identity: &policy.Identity{Account: "owner", Number: number, ARN: roleARN, RoleARN: roleARN, Type: "AssumedRole", Policies: rights(`["s3:GetObject","sts:*"]`)},
			Trust:    parse(t, policy.ParseTrust, `{"Effect":"Allow","Principal":{"AWS":"`+number+`"},"Action":["sts:AssumeRole","sts:TagSession"],"Condition":{"StringEquals":{"sts:ExternalId":"secret"}}}`)},
	}}
	s.finder = credentials.New(credentials.Config{Accounts: []credentials.Account{{ID: "owner", AccessKey: "OWNER"}}, Identities: s.dir})
	s.handler = query.New(query.Config{}, sts.Service(sts.Config{Credentials: s.finder, Roles: s.dir, Now: func() time.Time { return time.Now().Add(s.later) },
		Proxy: func(r *http.Request) (*url.URL, error) {
			if s.proxy == nil {
				return nil, nil
			}
			return s.proxy(r)
		}}))
	return s
}

// call sends a request as a caller, and returns the elements of the response by name.
func (s *test) call(who *policy.Identity, action string, params ...string) (status int, element func(string) string) {
	s.Helper()
	form := url.Values{"Action": {action}, "Version": {"2011-06-15"}}
	for i := 0; i < len(params); i += 2 {
		form.Set(params[i], params[i+1])
	}
	c, err := s.handler.Find("", []byte(form.Encode()))
	if err != nil {
		s.Fatal(err)
	}
	c.Context, c.Who, c.Time, c.RequestID = s.Context(), who, time.Now(), "ID"
	status, answer, _ := s.handler.Respond(c)
	return status, func(name string) string {
		if name == "" {
			return string(answer)
		}
		_, rest, _ := strings.Cut(string(answer), "<"+name+">")
		text, _, _ := strings.Cut(rest, "<")
		return text
	}
}

func (s *test) refused(code string, who *policy.Identity, action string, params ...string) {
	s.Helper()
	if status, of := s.call(who, action, params...); status == 200 || of("Code") != code {
		s.Errorf("%s %s: %d %s, want %s", action, params, status, of(""), code)
	}
}

// has returns the identity of the credentials in a response.
func (s *test) has(of func(string) string) *policy.Identity {
	s.Helper()
	h, err := s.finder.Find(s.Context(), of("AccessKeyId"), of("SessionToken"), time.Now())
	if err != nil || h.Secret != of("SecretAccessKey") {
		s.Fatal(err, of(""))
	}
	return h.Account.Identity
}

func TestAssumeRole(t *testing.T) {
	s := newTest(t)
	good := []string{"RoleArn", roleARN, "RoleSessionName", "me", "ExternalId", "secret"}
	status, of := s.call(s.dir.ann, "AssumeRole", append(good, "DurationSeconds", "900", "Tags.member.1.Key", "team", "Tags.member.1.Value", "x", "TransitiveTagKeys.member.1", "team")...)
	if status != 200 || of("Arn") != "arn:aws:sts::"+number+":assumed-role/reader/me" || of("AssumedRoleId") != "AROAREADER:me" {
		t.Fatal(status, of(""))
	}
	if ends, err := time.Parse(time.RFC3339, of("Expiration")); err != nil || time.Until(ends) > 15*time.Minute || time.Until(ends) < 14*time.Minute {
		t.Error(of("Expiration"), err)
	}
	session := s.has(of)
	if session.ARN != of("Arn") || fmt.Sprint(session.Tags) != "[{team x}]" {
		t.Errorf("%+v", session)
	}
	if status, of := s.call(session, "GetCallerIdentity"); status != 200 || of("Arn") != session.ARN || of("UserId") != "AROAREADER:me" || of("Account") != number {
		t.Error(of(""))
	}
	// From a session: the tag is passed on, and the session lasts for an hour at most.
	status, of = s.call(session, "AssumeRole", append(good, "RoleSessionName", "next")...)
	if next := s.has(of); status != 200 || fmt.Sprint(next.Tags) != "[{team x}]" {
		t.Errorf("%s %+v", of(""), next)
	}
	s.refused("ValidationError", session, "AssumeRole", append(good, "DurationSeconds", "3601")...)
	s.refused("InvalidParameterValue", session, "AssumeRole", append(good, "Tags.member.1.Key", "TEAM")...)

	s.refused("AccessDenied", s.dir.ann, "AssumeRole", "RoleArn", roleARN, "RoleSessionName", "me")
	s.refused("AccessDenied", s.dir.ann, "AssumeRole", append(good, "ExternalId", "other")...)
	s.refused("AccessDenied", s.dir.ann, "AssumeRole", append(good, "RoleArn", roleARN+"s")...)
	// The role does not allow her to set it.
	s.refused("AccessDenied", s.dir.ann, "AssumeRole", append(good, "SourceIdentity", "ann")...)
	s.refused("ValidationError", s.dir.ann, "AssumeRole", append(good, "DurationSeconds", "7201")...)
	s.refused("ValidationError", s.dir.ann, "AssumeRole", append(good, "DurationSeconds", "899")...)
	s.refused("ValidationError", s.dir.ann, "AssumeRole", append(good, "RoleSessionName", "a/b")...)
	s.refused("MalformedPolicyDocument", s.dir.ann, "AssumeRole", append(good, "Policy", "{}")...)
	s.refused("MalformedPolicyDocument", s.dir.ann, "AssumeRole", append(good, "PolicyArns.member.1.arn", "arn:aws:iam::aws:policy/None")...)
	s.refused("MissingAuthenticationToken", nil, "AssumeRole", good...)
}

func TestOwnSessions(t *testing.T) {
	s := newTest(t)
	root := s.dir.AccountIdentity("owner")
	status, of := s.call(s.dir.ann, "GetSessionToken")
	session := s.has(of)
	if status != 200 || session.ARN != s.dir.ann.ARN {
		t.Errorf("%s %+v", of(""), session)
	}
	s.refused("AccessDenied", session, "GetSessionToken")
	s.refused("ValidationError", root, "GetSessionToken", "DurationSeconds", "3601")
	s.refused("AccessDenied", s.dir.ann, "GetFederationToken", "Name", "bob")
	status, of = s.call(root, "GetFederationToken", "Name", "bob")
	if bob := s.has(of); status != 200 || bob.Root || bob.ARN != "arn:aws:sts::"+number+":federated-user/bob" || of("FederatedUserId") != number+":bob" {
		t.Errorf("%s %+v", of(""), bob)
	}
	if status, of := s.call(root, "GetAccessKeyInfo", "AccessKeyId", "OWNER"); status != 200 || of("Account") != policy.AccountNumber("owner") {
		t.Error(of(""))
	}
	s.refused("ValidationError", root, "GetAccessKeyInfo", "AccessKeyId", "AKIANONE")
}

func TestFederatedUserOfAnAccountAssumesNoRole(t *testing.T) {
	s := newTest(t)
	_, of := s.call(s.dir.AccountIdentity("owner"), "GetFederationToken", "Name", "bob",
		"Policy", `{"Version":"2012-10-17","Statement":{"Effect":"Allow","Action":"*","Resource":"*"}}`)
	s.refused("AccessDenied", s.has(of), "AssumeRole", "RoleArn", roleARN, "RoleSessionName", "me", "ExternalId", "secret")
}
