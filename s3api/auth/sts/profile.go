package sts

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/go-jose/go-jose/v4/json"

	"cairn/s3api/auth/credentials"
	"cairn/s3api/auth/iam"
	"cairn/s3api/auth/policy"
)

// claimSet contains the claims of an ID token or of UserInfo.
type claimSet map[string]json.RawMessage

// find returns the claim with a name, or else at a path such as realm_access.roles, or nil.
func (s claimSet) find(name string) json.RawMessage {
	var inner claimSet
	if first, rest, nested := strings.Cut(name, "."); s[name] == nil && nested && json.Unmarshal(s[first], &inner) == nil {
		return inner.find(rest)
	}
	return s[name]
}

// values returns the texts of a claim. No standard defines most claims, so another form counts as a missing claim.
func (s claimSet) values(name string) (values texts) {
	if json.Unmarshal(s.find(name), &values) != nil {
		return nil
	}
	return values
}

// isTrue also accepts a text, which some providers send.
func (s claimSet) isTrue(name string) bool { return strings.Trim(string(s[name]), `"`) == "true" }

// omits reports whether the provider says that it has left out a claim, as Entra ID does with more than 200 groups.
func (s claimSet) omits(name string) bool {
	return s.find("_claim_names."+name) != nil || name == "groups" && s.isTrue("hasgroups")
}

// readProfile collects the profile of a token. A program that presents the token itself brings no UserInfo, so claims
// that the console would find there are unknown.
func (s *service) readProfile(ctx context.Context, t *claims, provider *iam.Provider, role *iam.Role) error {
	info := credentials.UserInfoOf(ctx)
	if endpoint := s.providers.know(ctx, provider, "").about.UserInfo; info.Claims == nil && endpoint != "" {
		_, err := s.providers.client(provider, endpoint) // the console does not ask other hosts either
		info.Skipped = err == nil
	}
	return t.collectProfile(provider, role, info)
}

// collectProfile takes each claim of the profile from the token, or else from UserInfo. It returns an error if a claim
// that matters for the role is unknown rather than absent, because the session could then escape a Deny.
func (t *claims) collectProfile(provider *iam.Provider, role *iam.Role, info credentials.UserInfo) error {
	var more claimSet
	if info.Claims != nil && (json.Unmarshal(info.Claims, &more) != nil || !slices.Equal(more.values("sub"), texts{t.Subject})) {
		more, info.Err = nil, errors.New("its response does not name the subject of the ID token")
	}
	_, issuer, _ := strings.Cut(provider.URL, "://")
	mapped := slices.ContainsFunc(role.Identity.RoleGroups, func(g policy.MappedGroup) bool { return g.Source == provider.URL || g.Source == "" })
	groupDenies := slices.ContainsFunc(role.Identity.RoleGroups, func(g policy.MappedGroup) bool {
		return g.Source == provider.URL && slices.ContainsFunc(g.Policies, (*policy.Policy).HasDeny)
	})
	t.profile = map[string][]string{}
	for _, key := range []string{"groups", "roles", "hd", "email"} {
		name, from := key, t.all
		if key == "groups" {
			name = cmp.Or(provider.GroupsClaim, key)
		}
		if from.find(name) == nil {
			from = more
		}
		matters := key == "groups" && mapped || role.Trust.TestsKey(issuer+":"+key)
		switch values := from.values(name); {
		case len(values) > 0 && (key != "email" || from.isTrue("email_verified")):
			t.profile[key] = values
		case !matters:
		case t.all.omits(name) || more.omits(name):
			return fmt.Errorf("the provider has left out the claim %s: let it send only the values that this application needs", name)
		case from.find(name) == nil && info.Err != nil:
			return fmt.Errorf("the ID token has no claim %s, and UserInfo has failed: %w", name, info.Err)
		case from.find(name) == nil && info.Skipped && (key == "groups" && groupDenies || role.Trust.ExcludesByKey(issuer+":"+key)):
			return fmt.Errorf("a Deny depends on the claim %s, which the ID token lacks: let the provider add it to its ID tokens", name)
		}
	}
	return nil
}

// logRefusal logs why the holder of a valid token cannot assume a role, and returns that reason with the groups.
func (s *service) logRefusal(t *claims, role *iam.Role, why string) string {
	groups := fmt.Sprintf("%.2000s", strings.Join(t.profile["groups"], ", "))
	s.cfg.Logger.Info("login refused", "provider", t.Issuer, "subject", t.Subject, "role", role.ARN, "groups", groups, "why", why)
	return why + "; groups received: " + cmp.Or(groups, "none")
}
