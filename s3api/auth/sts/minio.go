package sts

import (
	"math"
	"regexp"

	"cairn/s3api/auth/policy"
	"cairn/s3api/wire/query"
)

// MinIO has no roles: its AssumeRole returns a session of the caller, and ignores RoleArn. AWS's SDKs require that
// parameter, so programs send placeholders. Only known ones count, because a mistyped role must remain an error.
const (
	minioPlaceholder = "arn:xxx:xxx:xxx:xxxx" // from MinIO's documentation
	// exampleRole matches the roles of accounts that exist only in examples, for catalogs that check the ARN's form.
	exampleRole = `^arn:(?:aws|minio):iam:[\w-]*:(?:|minio|000000000000|123456789012):role/(?:.*/)?([\w+=,.@-]{1,64})$`
)

// namesNoRole reports whether a call of AssumeRole asks for a session of the caller.
func (s *service) namesNoRole(c *query.Call, arn string) (bool, error) {
	if !s.cfg.MinIO || arn == "" || arn == minioPlaceholder {
		return s.cfg.MinIO, nil
	}
	if c.Form.Get("Policy") == "" { // the caller may rely on the role to limit the session
		return false, nil
	}
	match := regexp.MustCompile(exampleRole).FindStringSubmatch(arn)
	if match == nil {
		return false, nil
	}
	exists, err := s.cfg.Roles.HasRole(c.Context, match[1]) // then only the account's number is wrong
	return !exists, err
}

// assumeSelf returns a session of the caller. Like GetSessionToken, it needs no Allow.
func (s *service) assumeSelf(c *query.Call) (any, error) {
	if err := checkNotDenied(c, "sts:AssumeRole", c.Who.ARN); err != nil {
		return nil, err
	}
	if c.Form.Get("SerialNumber") != "" || c.Form.Get("TokenCode") != "" {
		return nil, noDevices()
	}
	session, most, err := callerSession(c)
	if err != nil {
		return nil, err
	}
	// MinIO allows longer sessions. Clients renew by the expiry in the response, so a shorter one is no error.
	if err := lasting(c, session, secondsOfRole, math.MaxInt32); err != nil {
		return nil, err
	}
	session.Until = min(session.Until, session.Issued+int64(most))
	if c.Who.Root && (c.Form.Get("Policy") != "" || len(c.List("PolicyArns.member", ".arn")) > 0) {
		session.Name = policy.AccountSessionName // a federated user, who has none of the account's exemptions from policies
	}
	return s.assumed(c, session)
}
