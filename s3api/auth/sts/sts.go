// Package sts implements the actions of AWS's Security Token Service: temporary credentials for users, for their roles,
// and for users of identity providers.
//
// An identity provider can take five seconds to respond. So cairn requests its keys once an hour, and at most every ten
// seconds no matter which tokens arrive. It requests them only from hosts that an administrator has registered.
package sts

import (
	"context"
	"crypto/x509"
	"log/slog"
	"net/http"
	"net/url"
	"time"

	"cairn/s3api/auth/credentials"
	"cairn/s3api/auth/iam"
	"cairn/s3api/auth/policy"
	"cairn/s3api/wire/query"
	"cairn/s3api/wire/routing"
	"cairn/storage/base/errs"
)

// Roles provides the roles and identity providers of a store: *iam.Service. NotFound: there is none.
type Roles interface {
	RoleByARN(ctx context.Context, arn string) (*iam.Role, error)
	HasRole(ctx context.Context, name string) (bool, error)
	ProviderByURL(ctx context.Context, account, issuer string) (*iam.Provider, error)
	ManagedPolicy(ctx context.Context, account, arn string) (*policy.Policy, error)
}

// Config of the service. Credentials, Roles and Directory are required.
type Config struct {
	Credentials *credentials.Finder
	Roles       Roles
	Directory   Directory
	MinIO       bool           // AssumeRole also works without a role
	Authorities *x509.CertPool // CAs that sign the certificates of identity providers; nil: those of the system
	// Proxy returns the proxy for requests to identity providers. nil: HTTPS_PROXY and NO_PROXY apply.
	Proxy  func(*http.Request) (*url.URL, error)
	Now    func() time.Time // nil: time.Now
	Logger *slog.Logger     // default none
}

type service struct {
	cfg       Config
	providers *providers
}

// Service returns the STS service with its actions.
func Service(cfg Config) query.Service {
	if cfg.Logger == nil {
		cfg.Logger = slog.New(slog.DiscardHandler)
	}
	s := &service{cfg: cfg, providers: newProviders(cfg)}
	return query.Service{Name: "sts", Version: "2011-06-15", Namespace: "https://sts.amazonaws.com/doc/2011-06-15/", Actions: []query.Action{
		{Name: "AssumeRole", Handle: s.assumeRole},
		{Name: "AssumeRoleWithLDAPIdentity", Access: routing.Public, Handle: s.assumeRoleWithLDAPIdentity},
		{Name: "AssumeRoleWithWebIdentity", Access: routing.Public, Handle: s.assumeRoleWithWebIdentity},
		{Name: "GetAccessKeyInfo", Access: routing.SignedIn, Handle: s.getAccessKeyInfo},
		{Name: "GetCallerIdentity", Access: routing.SignedIn, Handle: s.getCallerIdentity},
		{Name: "GetFederationToken", Handle: s.getFederationToken},
		{Name: "GetSessionToken", Access: routing.SignedIn, Handle: s.getSessionToken},
	}}
}

func refuse(status int, code, message string) *query.Error {
	return &query.Error{Status: status, Code: code, Message: message}
}

func invalid(message string) *query.Error {
	return refuse(http.StatusBadRequest, "ValidationError", message)
}

type callerIdentity struct{ UserId, Account, Arn string }

func (s *service) getCallerIdentity(c *query.Call) (any, error) {
	return callerIdentity{UserId: c.Who.UserID, Account: c.Who.Number, Arn: c.Who.ARN}, nil
}

type accessKeyInfo struct{ Account string }

func (s *service) getAccessKeyInfo(c *query.Call) (any, error) {
	key := c.Form.Get("AccessKeyId")
	if key == "" {
		return nil, invalid("AccessKeyId is required.")
	}
	number, err := s.cfg.Credentials.Number(c.Context, key)
	if errs.Is(err, errs.NotFound) {
		return nil, invalid("There is no such access key, or it belongs to a session, whose account is only in its token.")
	}
	return accessKeyInfo{Account: number}, err
}

// Durations of sessions, in seconds.
const (
	secondsMin       = 15 * 60
	secondsOfRole    = 60 * 60
	secondsOfChained = 60 * 60 // maximum for a role that was assumed from another role
	secondsOfUser    = 12 * 60 * 60
	secondsOfUserMax = 36 * 60 * 60
	secondsOfAccount = 60 * 60 // maximum for the account itself
)

func (s *service) getSessionToken(c *query.Call) (any, error) {
	session, err := s.ofCaller(c)
	if err != nil {
		return nil, err
	}
	if c.Form.Get("SerialNumber") != "" || c.Form.Get("TokenCode") != "" {
		return nil, noDevices()
	}
	creds, _, err := s.issue(c, session)
	return sessionToken{creds}, err
}

type sessionToken struct{ Credentials *issued }

func noDevices() error {
	return refuse(http.StatusForbidden, "AccessDenied", "MultiFactorAuthentication failed: there are no MFA devices here.")
}

// ofCaller returns a session for the caller, who must have permanent credentials.
func (s *service) ofCaller(c *query.Call) (*credentials.Session, error) {
	session, most, err := callerSession(c)
	if err != nil {
		return nil, err
	}
	return session, lasting(c, session, min(secondsOfUser, most), most)
}

// callerSession is ofCaller without a duration. It also returns the maximum one, in seconds.
func callerSession(c *query.Call) (*credentials.Session, int, error) {
	session := &credentials.Session{Account: c.Who.Account}
	most := secondsOfUserMax
	switch {
	case c.Who.Context != nil: // only sessions have a context
		return nil, 0, refuse(http.StatusForbidden, "AccessDenied", "Cannot call "+c.Action()[len("sts:"):]+" with session credentials")
	case c.Who.Root:
		most = secondsOfAccount
	default:
		session.From = c.Who.UserID
	}
	return session, most, nil
}

type federationToken struct {
	Credentials      *issued
	FederatedUser    federatedUser
	PackedPolicySize int
}

type federatedUser struct{ FederatedUserId, Arn string }

func (s *service) getFederationToken(c *query.Call) (any, error) {
	name := c.Form.Get("Name")
	if !validName(name, 2, 32) {
		return nil, invalid("Name must have 2 to 32 characters: letters, digits and +=,.@_-")
	}
	arn := "arn:aws:sts::" + c.Who.Number + ":federated-user/" + name
	if err := allow(keysOf(c), c.Who, c.Who.Account, nil, "sts:GetFederationToken", arn); err != nil {
		return nil, err
	}
	session, err := s.ofCaller(c)
	if err != nil {
		return nil, err
	}
	session.Name = name
	if err := s.limit(c, session); err != nil {
		return nil, err
	}
	if session.Tags = c.Tags(); len(session.Tags) > 0 {
		if err := checkTags(session.Tags); err != nil {
			return nil, err
		}
		if err := allow(keysOf(c), c.Who, c.Who.Account, nil, "sts:TagSession", arn); err != nil {
			return nil, err
		}
	}
	creds, who, err := s.issue(c, session)
	if err != nil {
		return nil, err
	}
	return federationToken{creds, federatedUser{who.UserID, who.ARN}, creds.packed}, nil
}

// allow returns an error unless policies allow the caller an action on a resource. owner is the account of the
// resource. trust is the resource's own policy; nil: it has none.
func allow(k keys, who *policy.Identity, owner string, trust *policy.Policy, action, arn string) error {
	v := policy.Decide(who, owner, trust, &policy.Request{Principal: who.Account, Action: action, Resource: arn, Keys: k})
	if v.Allowed {
		return nil
	}
	return query.Denied(who, action, arn, v.By)
}

// checkNotDenied is allow for an action that needs no Allow.
func checkNotDenied(c *query.Call, action, arn string) error {
	v := policy.Decide(c.Who, c.Who.Account, nil, &policy.Request{Principal: c.Who.Account, Action: action, Resource: arn, Keys: keysOf(c)})
	if v.Decided == policy.Deny {
		return query.Denied(c.Who, action, arn, v.By)
	}
	return nil
}
