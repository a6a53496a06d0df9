package sts

import (
	"context"
	"net"
	"net/http"

	"cairn/s3api/auth/credentials"
	"cairn/s3api/auth/policy"
	"cairn/s3api/wire/query"
	"cairn/storage/base/errs"
)

// Directory verifies the passwords of directory users: *directory.Service.
type Directory interface {
	SignIn(ctx context.Context, name, password, remote string) (*policy.Identity, error)
}

// assumeRoleWithLDAPIdentity is MinIO's action. Despite its name, it returns a session of the user.
func (s *service) assumeRoleWithLDAPIdentity(c *query.Call) (any, error) {
	name, password := c.Form.Get("LDAPUsername"), c.Form.Get("LDAPPassword")
	if name == "" || password == "" {
		return nil, refuse(http.StatusBadRequest, "MissingParameter", "LDAPUsername and LDAPPassword are required, and cannot be empty.")
	}
	session := &credentials.Session{}
	if err := lasting(c, session, secondsOfRole, secondsOfUserMax); err != nil {
		return nil, err
	}
	who, err := s.cfg.Directory.SignIn(c.Context, name, password, net.JoinHostPort(c.SourceIP, "0"))
	switch {
	case errs.Is(err, errs.NotFound):
		return nil, refuse(http.StatusBadRequest, "InvalidParameterValue", "This store has no LDAP directory.")
	case errs.Is(err, errs.AccessDenied):
		return nil, refuse(http.StatusForbidden, "AccessDenied", detail(err)+".")
	case errs.Is(err, errs.Busy):
		return nil, refuse(http.StatusServiceUnavailable, "Throttling", detail(err)+".")
	case err != nil:
		return nil, refuse(http.StatusServiceUnavailable, "IDPCommunicationError", detail(err)+".")
	}
	c.Who, session.Account, session.From = who, who.Account, who.UserID // a signature of the request has no effect
	if err := s.limit(c, session); err != nil {
		return nil, err
	}
	creds, _, err := s.issue(c, session)
	return sessionToken{creds}, err
}
