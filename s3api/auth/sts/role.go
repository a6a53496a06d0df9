package sts

import (
	"net/http"
	"slices"
	"strings"
	"time"

	"cairn/s3api/auth/credentials"
	"cairn/s3api/auth/iam"
	"cairn/s3api/auth/policy"
	"cairn/s3api/wire/query"
	"cairn/storage/base/errs"
)

// Condition keys that a session passes on to sessions that are created from it.
const (
	transitiveKeys = "sts:transitivetagkeys"
	sourceIdentity = "aws:sourceidentity"
)

type assumedRole struct {
	Credentials      *issued
	AssumedRoleUser  assumedRoleUser
	PackedPolicySize int
	SourceIdentity   string `xml:",omitempty"`

	// Only for AssumeRoleWithWebIdentity.
	SubjectFromWebIdentityToken string `xml:",omitempty"`
	Audience                    string `xml:",omitempty"`
	Provider                    string `xml:",omitempty"`
}

type assumedRoleUser struct{ AssumedRoleId, Arn string }

func (s *service) assumeRole(c *query.Call) (any, error) {
	arn := c.Form.Get("RoleArn")
	if self, err := s.namesNoRole(c, arn); err != nil {
		return nil, err
	} else if self {
		return s.assumeSelf(c)
	}
	if err := checkRoleCall(c, arn); err != nil {
		return nil, err
	}
	if c.Form.Get("SerialNumber") != "" || c.Form.Get("TokenCode") != "" {
		return nil, noDevices()
	}
	// A role session can renew itself, and without a user behind it would outlive the account's configured key.
	if c.Who.Root || c.Who.Type == "FederatedUser" && c.Who.Source.UserID == "" {
		e := refuse(http.StatusForbidden, "AccessDenied", "Roles may not be assumed by root accounts.")
		e.Why = "an account itself cannot assume roles: use the keys of one of its users"
		return nil, e
	}
	role, err := s.cfg.Roles.RoleByARN(c.Context, arn)
	if errs.Is(err, errs.NotFound) {
		// Without permission, the response does not reveal whether the role exists.
		return nil, query.Denied(c.Who, "sts:AssumeRole", arn, "there is no such role")
	} else if err != nil {
		return nil, err
	}
	session, err := s.ofRole(c, role, c.Who.Type == "AssumedRole")
	if err != nil {
		return nil, err
	}
	own := c.Tags()
	if err := handOn(c, session, own); err != nil {
		return nil, err
	}
	actions := []string{"sts:AssumeRole"}
	if len(own) > 0 {
		actions = append(actions, "sts:TagSession")
	}
	if c.Form.Get("SourceIdentity") != "" {
		actions = append(actions, "sts:SetSourceIdentity")
	}
	for _, action := range actions {
		if err := allow(keysOf(c), c.Who, role.Account, role.Trust, action, arn); err != nil {
			return nil, err
		}
	}
	return s.assumed(c, session)
}

// assumed returns the response for a session of a role.
func (s *service) assumed(c *query.Call, session *credentials.Session) (*assumedRole, error) {
	if err := s.limit(c, session); err != nil {
		return nil, err
	}
	creds, who, err := s.issue(c, session)
	if err != nil {
		return nil, err
	}
	out := &assumedRole{Credentials: creds, AssumedRoleUser: assumedRoleUser{who.UserID, who.ARN}, PackedPolicySize: creds.packed}
	if id := session.Context[sourceIdentity]; len(id) > 0 {
		out.SourceIdentity = id[0]
	}
	return out, nil
}

// checkRoleCall checks the parameters that both actions for role sessions have.
func checkRoleCall(c *query.Call, arn string) error {
	switch {
	case !strings.HasPrefix(arn, "arn:aws:iam::") || len(arn) > 2048:
		return invalid("RoleArn must be the ARN of a role: arn:aws:iam::NUMBER:role/NAME")
	case !validName(c.Form.Get("RoleSessionName"), 2, 64):
		return invalid("RoleSessionName must have 2 to 64 characters: letters, digits and +=,.@_-")
	case c.Form.Has("ExternalId") && (len(c.Form.Get("ExternalId")) < 2 || len(c.Form.Get("ExternalId")) > 1224):
		return invalid("ExternalId must have 2 to 1224 characters.")
	case c.Form.Get("SourceIdentity") != "" && !validName(c.Form.Get("SourceIdentity"), 2, 64):
		return invalid("SourceIdentity must have 2 to 64 characters: letters, digits and +=,.@_-")
	case c.Form.Has("ProvidedContexts.member.1.ProviderArn"):
		return invalid("ProvidedContexts are not implemented.")
	}
	return nil
}

// ofRole returns a session of a role with the name and duration from the request.
func (s *service) ofRole(c *query.Call, role *iam.Role, chained bool) (*credentials.Session, error) {
	session := &credentials.Session{Account: role.Account, From: role.ID, Role: role.ARN, Name: c.Form.Get("RoleSessionName")}
	most := int(role.MaxSession / time.Second)
	if chained {
		most = min(most, secondsOfChained)
	}
	return session, lasting(c, session, min(secondsOfRole, most), most)
}

// handOn sets the tags of a session. The session also gets the source identity and the transitive tags of the session
// from which it is created.
func handOn(c *query.Call, session *credentials.Session, own []policy.Tag) error {
	if err := checkTags(own); err != nil {
		return err
	}
	session.Context = make(map[string][]string)
	transitive := c.List("TransitiveTagKeys.member", "")
	for _, key := range transitive {
		if !slices.ContainsFunc(own, func(t policy.Tag) bool { return t.Key == key }) {
			return refuse(http.StatusBadRequest, "InvalidParameterValue", "The specified transitive tag key must be included in the requested tags.")
		}
	}
	session.Tags = own
	for _, key := range c.Who.Context[transitiveKeys] {
		if slices.ContainsFunc(own, func(t policy.Tag) bool { return strings.EqualFold(t.Key, key) }) {
			return refuse(http.StatusBadRequest, "InvalidParameterValue", "One of the specified transitive tag keys can't be set because it conflicts with a transitive tag key from the calling session.")
		}
		for _, t := range c.Who.Tags {
			if t.Key == key {
				session.Tags, transitive = append(session.Tags, t), append(transitive, key)
				break
			}
		}
	}
	if len(transitive) > 0 {
		session.Context[transitiveKeys] = transitive
	}
	before, now := c.Who.Context[sourceIdentity], c.Form.Get("SourceIdentity")
	switch {
	case len(before) > 0 && now != "" && now != before[0]:
		return refuse(http.StatusForbidden, "AccessDenied", "The source identity of a session can't be changed.")
	case len(before) > 0:
		session.Context[sourceIdentity] = before
	case now != "":
		session.Context[sourceIdentity] = []string{now}
	}
	return nil
}
