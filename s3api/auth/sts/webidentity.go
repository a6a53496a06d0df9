package sts

import (
	"errors"
	"net/http"
	"slices"
	"strings"
	"time"

	"github.com/go-jose/go-jose/v4/json"
	"github.com/go-jose/go-jose/v4/jwt"

	"cairn/s3api/auth/iam"
	"cairn/s3api/auth/policy"
	"cairn/s3api/auth/sigv4"
	"cairn/s3api/wire/query"
	"cairn/storage/base/errs"
)

const (
	webTokenMax  = 20_000      // bytes, as in AWS
	webTokenSkew = time.Minute // tolerance for the expiry of a token
)

// claims are the claims of a token that cairn uses.
type claims struct {
	Issuer   string           `json:"iss"`
	Subject  string           `json:"sub"`
	Audience jwt.Audience     `json:"aud"`
	Party    string           `json:"azp"`
	Methods  texts            `json:"amr"`
	Expires  *jwt.NumericDate `json:"exp"`
	Issued   *jwt.NumericDate `json:"iat"`
	From     *jwt.NumericDate `json:"nbf"`
	Tags     struct {
		Principal  map[string]texts `json:"principal_tags"`
		Transitive texts            `json:"transitive_tag_keys"`
	} `json:"https://aws.amazon.com/tags"`
	Transitive texts  `json:"https://aws.amazon.com/tags/transitive_tag_keys"`
	Source     string `json:"https://aws.amazon.com/source_identity"`

	all     claimSet
	profile map[string][]string // the claims groups, roles, hd and email: see collectProfile
}

// flatTag is the prefix of claims that contain one tag each, for providers that cannot nest claims.
const flatTag = "https://aws.amazon.com/tags/principal_tags/"

// UnmarshalJSON implements json.Unmarshaler. Like the library, it requires exact names and rejects duplicate ones.
func (t *claims) UnmarshalJSON(b []byte) error {
	type plain claims
	if err := json.Unmarshal(b, (*plain)(t)); err != nil {
		return err
	}
	var all map[string]json.RawMessage
	if err := json.Unmarshal(b, &all); err != nil {
		return err
	}
	for name, value := range all {
		key, is := strings.CutPrefix(name, flatTag)
		if !is {
			continue
		}
		var values texts
		if err := json.Unmarshal(value, &values); err != nil {
			return err
		}
		if t.Tags.Principal == nil {
			t.Tags.Principal = map[string]texts{}
		}
		t.Tags.Principal[key] = values
	}
	t.Tags.Transitive = append(t.Tags.Transitive, t.Transitive...)
	t.all = all
	return nil
}

// texts is a list of texts. In JSON, a list with one element can also be a plain text.
type texts []string

// UnmarshalJSON implements json.Unmarshaler.
func (l *texts) UnmarshalJSON(b []byte) error {
	if len(b) > 0 && b[0] == '"' {
		*l = make([]string, 1)
		return json.Unmarshal(b, &(*l)[0])
	}
	return json.Unmarshal(b, (*[]string)(l))
}

// audience returns for whom a token was issued: the authorized party if there is one, otherwise the audience.
func (t *claims) audience() []string {
	if t.Party != "" {
		return []string{t.Party}
	}
	return t.Audience
}

func (s *service) assumeRoleWithWebIdentity(c *query.Call) (any, error) {
	arn := c.Form.Get("RoleArn")
	if err := checkRoleCall(c, arn); err != nil {
		return nil, err
	}
	if c.Form.Get("ProviderId") != "" {
		return nil, invalid("ProviderId is for OAuth 2.0 access tokens, which are not taken: bring an ID token of OpenID Connect.")
	}
	denied := func(why string) error {
		return &query.Error{Status: http.StatusForbidden, Code: "AccessDenied", Message: "Not authorized to perform sts:AssumeRoleWithWebIdentity", Why: why}
	}
	role, err := s.cfg.Roles.RoleByARN(c.Context, arn)
	if errs.Is(err, errs.NotFound) {
		return nil, denied("there is no such role")
	} else if err != nil {
		return nil, err
	}
	token, provider, err := s.believe(c, role)
	if err != nil {
		return nil, err
	}
	// IAM rejects such a policy only if it names the provider, and earlier releases have stored any.
	if err := role.Trust.CheckIssuer(provider.ARN); err != nil {
		return nil, denied(s.logRefusal(token, role, err.Error()))
	}
	if err := s.readProfile(c.Context, token, provider, role); err != nil {
		return nil, denied(s.logRefusal(token, role, err.Error()))
	}
	session, err := s.ofRole(c, role, false)
	if err != nil {
		return nil, err
	}
	who := &policy.Identity{Type: "FederatedUser", Context: token.context(provider, token.profile)}
	session.Context, session.Tags = token.context(provider, nil), token.tags() // the groups may not fit into a session token
	if groups := token.profile["groups"]; len(groups) > 0 {
		var member policy.Identity // not who: the policies of groups must have no say in who assumes the role
		member.AddGroups(role.Identity.RoleGroups, func(g policy.MappedGroup) bool {
			return g.Source == provider.URL && slices.Contains(groups, g.External)
		})
		session.SetGroups(member.Groups)
	}
	actions := []string{"sts:AssumeRoleWithWebIdentity"}
	if len(session.Tags) > 0 {
		actions = append(actions, "sts:TagSession")
		if err := checkTags(session.Tags); err != nil {
			return nil, err
		}
	}
	if token.Source != "" {
		actions = append(actions, "sts:SetSourceIdentity")
		if !validName(token.Source, 2, 64) {
			return nil, invalid("The source identity of the ID Token must have 2 to 64 characters: letters, digits and +=,.@_-")
		}
	}
	for _, action := range actions {
		refusal := allow(keys{c, session.Tags, token.Tags.Transitive, token.Source}, who, role.Account, role.Trust, action, arn)
		if no, ok := errors.AsType[*query.Error](refusal); ok {
			return nil, denied(s.logRefusal(token, role, no.Why))
		}
	}
	out, err := s.assumed(c, session)
	if err != nil {
		return nil, err
	}
	out.SubjectFromWebIdentityToken, out.Audience, out.Provider = token.Subject, token.audience()[0], provider.ARN
	return out, nil
}

// believe verifies the token of a call: its issuer, its audience and its time.
func (s *service) believe(c *query.Call, role *iam.Role) (*claims, *iam.Provider, error) {
	bad := func(message string) error { return refuse(http.StatusBadRequest, "InvalidIdentityToken", message) }
	text := c.Form.Get("WebIdentityToken")
	if len(text) < 4 || len(text) > webTokenMax {
		return nil, nil, invalid("WebIdentityToken must have 4 to 20000 characters.")
	}
	signed, err := jwt.ParseSigned(text, algorithms())
	if err != nil {
		return nil, nil, bad("The ID Token provided is not a valid JWT with a signature by RSA, ECDSA or EdDSA.")
	}
	said := new(claims)
	if err := signed.UnsafeClaimsWithoutVerification(said); err != nil {
		return nil, nil, bad("The ID Token provided has claims that are not of the kind that OpenID Connect wants.")
	}
	provider, err := s.cfg.Roles.ProviderByURL(c.Context, role.Account, said.Issuer)
	if errs.Is(err, errs.NotFound) {
		return nil, nil, bad("No OpenIDConnect provider found in your account for " + said.Issuer[:min(len(said.Issuer), 200)])
	} else if err != nil {
		return nil, nil, err
	}
	token := new(claims)
	switch err := s.providers.verify(c.Context, provider, signed, token); {
	case errors.Is(err, errUnreachable):
		return nil, nil, refuse(http.StatusBadRequest, "IDPCommunicationError", "Couldn't retrieve verification key from your identity provider, please reference AssumeRoleWithWebIdentity documentation for requirements")
	case err != nil:
		return nil, nil, bad("The ID Token's signature was made by no key of " + provider.URL + ".")
	}
	return token, provider, token.check(provider, s.cfg.Credentials.Latest(c.Time))
}

func (t *claims) check(provider *iam.Provider, now time.Time) error {
	bad := func(message string) error { return refuse(http.StatusBadRequest, "InvalidIdentityToken", message) }
	switch {
	case t.Issuer != provider.URL:
		return bad("The ID Token is of another issuer.")
	case t.Subject == "" || len(t.Subject) > 255:
		return bad("The ID Token must have a claim sub of 1 to 255 characters.")
	case t.Expires == nil || t.Issued == nil:
		return bad("The ID Token must have the claims exp and iat.")
	case now.After(t.Expires.Time().Add(webTokenSkew)):
		return refuse(http.StatusBadRequest, "ExpiredTokenException", "Token expired: current date/time "+now.UTC().Format(time.RFC3339)+" must be before the expiration date/time "+t.Expires.Time().UTC().Format(time.RFC3339))
	case t.Issued.Time().After(now.Add(sigv4.SkewMax)) || t.From != nil && t.From.Time().After(now.Add(sigv4.SkewMax)):
		return bad("The ID Token is not valid yet.")
	case !slices.ContainsFunc(t.audience(), func(id string) bool { return slices.Contains(provider.ClientIDs, id) }):
		return bad("Incorrect token audience")
	}
	return nil
}

// context returns the condition keys of a caller with this token, and those of some more claims.
func (t *claims) context(p *iam.Provider, more map[string][]string) map[string][]string {
	_, name, _ := strings.Cut(strings.ToLower(p.URL), "://")
	keys := map[string][]string{"aws:federatedprovider": {p.ARN}, name + ":sub": {t.Subject}, name + ":aud": t.audience()}
	for claim, values := range more {
		keys[name+":"+claim] = values
	}
	if len(t.Methods) > 0 {
		keys[name+":amr"] = t.Methods
	}
	if len(t.Tags.Transitive) > 0 {
		keys[transitiveKeys] = t.Tags.Transitive
	}
	if t.Source != "" {
		keys[sourceIdentity] = []string{t.Source}
	}
	return keys
}

func (t *claims) tags() (tags []policy.Tag) {
	for key, values := range t.Tags.Principal {
		if len(values) > 0 {
			tags = append(tags, policy.Tag{Key: key, Value: values[0]})
		}
	}
	slices.SortFunc(tags, func(a, b policy.Tag) int { return strings.Compare(a.Key, b.Key) })
	return tags
}
