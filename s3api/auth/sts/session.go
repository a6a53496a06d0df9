package sts

import (
	"errors"
	"net/http"
	"slices"
	"strconv"
	"strings"
	"time"
	"unicode/utf8"

	"cairn/s3api/auth/credentials"
	"cairn/s3api/auth/policy"
	"cairn/s3api/wire/query"
	"cairn/storage/base/errs"
)

// Limits, the same as in AWS.
const (
	sessionPolicyMax = 2048 // characters
	policyARNsMax    = 10
	tagsMax          = 50
	tagKeyMax        = 128 // characters
	tagValueMax      = 256
)

// issued contains the credentials of a session.
type issued struct {
	AccessKeyId, SecretAccessKey, SessionToken, Expiration string

	packed int // percentage of the maximum size of a token
}

// issue creates the credentials of a session and returns its identity.
func (s *service) issue(c *query.Call, session *credentials.Session) (*issued, *policy.Identity, error) {
	session.DeriveFrom(c.Who)
	var who *policy.Identity
	err := s.cfg.Credentials.BindToConfiguration(c.Context, session, c.Who)
	if err == nil {
		who, err = s.cfg.Credentials.Identity(c.Context, session)
	}
	if errs.Is(err, errs.AccessDenied) || errs.Is(err, errs.NotFound) {
		return nil, nil, refuse(http.StatusForbidden, "AccessDenied", "Cannot create a session: "+detail(err)+".")
	}
	if err != nil {
		return nil, nil, err
	}
	t, err := s.cfg.Credentials.Issue(c.Context, session)
	if errs.Is(err, errs.EntityTooLarge) {
		return nil, nil, refuse(http.StatusBadRequest, "PackedPolicyTooLarge", "Policies and tags take "+detail(err)+" of the size that a session token may have.")
	}
	if err != nil {
		return nil, nil, err
	}
	if session.OfProvider() {
		s.cfg.Credentials.RecordSignIn(c.Context, session)
	}
	return &issued{AccessKeyId: t.AccessKey, SecretAccessKey: t.SecretKey, SessionToken: t.Token, packed: t.PackedPercent,
		Expiration: time.Unix(session.Until, 0).UTC().Format(time.RFC3339)}, who, nil
}

func detail(err error) string {
	if e, ok := errors.AsType[*errs.Error](err); ok {
		return e.Detail
	}
	return ""
}

// lasting sets the start and end of a session. The request can specify its duration in seconds.
func lasting(c *query.Call, session *credentials.Session, usual, most int) error {
	seconds := usual
	if text := c.Form.Get("DurationSeconds"); text != "" {
		n, err := strconv.Atoi(text)
		if err != nil || n < secondsMin {
			return invalid("DurationSeconds must be a number of " + strconv.Itoa(secondsMin) + " or more.")
		}
		seconds = n
	}
	if seconds > most {
		return invalid("The requested DurationSeconds exceeds the maximum, which is " + strconv.Itoa(most) + " here.")
	}
	session.Issued = c.Time.Unix()
	session.Until = session.Issued + int64(seconds)
	return nil
}

// limit sets the session policies from the request.
func (s *service) limit(c *query.Call, session *credentials.Session) error {
	session.Policy, session.PolicyARNs = c.Form.Get("Policy"), c.List("PolicyArns.member", ".arn")
	if utf8.RuneCountInString(session.Policy) > sessionPolicyMax || len(session.PolicyARNs) > policyARNsMax {
		return invalid("A session can be limited by one policy of at most 2048 characters and by 10 managed policies.")
	}
	malformed := func(message string) error { return refuse(http.StatusBadRequest, "MalformedPolicyDocument", message) }
	if session.Policy != "" {
		p, err := policy.ParseIdentity([]byte(session.Policy))
		if err == nil {
			err = p.CheckNumbers()
		}
		if err != nil {
			return malformed(err.Error())
		}
	}
	for _, arn := range session.PolicyARNs {
		_, err := s.cfg.Roles.ManagedPolicy(c.Context, session.Account, arn)
		if errs.Is(err, errs.NotFound) || errs.Is(err, errs.InvalidArgument) {
			return malformed("The account has no managed policy " + strconv.Quote(arn[:min(len(arn), 200)]) + ".")
		} else if err != nil {
			return err
		}
	}
	return nil
}

func checkTags(tags []policy.Tag) error {
	if len(tags) > tagsMax {
		return invalid("A session can have 50 tags.")
	}
	for i, t := range tags {
		if t.Key == "" || utf8.RuneCountInString(t.Key) > tagKeyMax || utf8.RuneCountInString(t.Value) > tagValueMax || !utf8.ValidString(t.Key+t.Value) ||
			strings.HasPrefix(strings.ToLower(t.Key), "aws:") {
			return invalid("The key of a tag has 1 to 128 characters and does not begin with aws:, its value has at most 256.")
		}
		if slices.ContainsFunc(tags[:i], func(u policy.Tag) bool { return strings.EqualFold(u.Key, t.Key) }) {
			return refuse(http.StatusBadRequest, "InvalidParameterValue", "Duplicate tag keys found. Please note that Tag keys are case insensitive.")
		}
	}
	return nil
}

// validName reports whether s has the required length and only characters that AWS allows in session names.
func validName(s string, least, most int) bool {
	return len(s) >= least && len(s) <= most && !strings.ContainsFunc(s, func(r rune) bool {
		return !('a' <= r && r <= 'z' || 'A' <= r && r <= 'Z' || '0' <= r && r <= '9' || strings.ContainsRune("_+=,.@-", r))
	})
}

// keys provides the condition keys of calls to STS.
type keys struct {
	*query.Call
	// Properties of the requested session, from the request or from a token.
	tags       []policy.Tag
	transitive []string
	source     string // identity
}

// keysOf returns the condition keys of a call whose parameters describe the session.
func keysOf(c *query.Call) keys {
	return keys{c, c.Tags(), c.List("TransitiveTagKeys.member", ""), c.Form.Get("SourceIdentity")}
}

// Condition implements policy.Keys.
func (k keys) Condition(name string) []string {
	if key, is := strings.CutPrefix(name, "aws:requesttag/"); is {
		for _, t := range k.tags {
			if strings.EqualFold(t.Key, key) {
				return []string{t.Value}
			}
		}
		return nil
	}
	param := ""
	switch name {
	case "aws:tagkeys":
		var names []string
		for _, t := range k.tags {
			names = append(names, t.Key)
		}
		return names
	case "sts:externalid":
		if k.Action() != "sts:AssumeRole" { // no other action has this parameter, whatever the client sends
			return nil
		}
		param = "ExternalId"
	case "sts:rolesessionname":
		param = "RoleSessionName"
	case "sts:sourceidentity":
		if k.source == "" {
			return nil
		}
		return []string{k.source}
	case "sts:durationseconds":
		param = "DurationSeconds"
	case "sts:transitivetagkeys":
		return k.transitive
	default:
		return k.Call.Condition(name)
	}
	if v, there := k.Form[param]; there {
		return v
	}
	return nil
}
