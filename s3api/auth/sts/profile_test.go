package sts

import (
	"io"
	"strings"
	"testing"

	"cairn/s3api/auth/credentials"
	"cairn/s3api/auth/iam"
	"cairn/s3api/auth/policy"
)

func TestGroupsAreCompleteOrTheLoginIsRefused(t *testing.T) {
	const issuer, refused = "https://login.test", "refused"
	says := func(text string) credentials.UserInfo { return credentials.UserInfo{Claims: []byte(text)} }
	none, down := credentials.UserInfo{}, credentials.UserInfo{Err: io.EOF}
	for _, c := range []struct {
		claim, token string
		info         credentials.UserInfo
		want         string
	}{
		{"", ``, says(`{"sub":"1","groups":["a","b"]}`), "a b"},
		{"", `,"groups":"a"`, says(`{"sub":"1","groups":["b"]}`), "a"},
		{"", ``, says(`{"sub":"1"}`), ""},
		{"", ``, says(`{"sub":"2","groups":["a"]}`), refused},
		{"", ``, says(`null`), refused},
		{"", ``, down, refused},
		{"", `,"groups":[]`, down, ""},
		{"", `,"_claim_names":{"groups":"src1"}`, none, refused},
		{"", `,"hasgroups":true`, says(`{"sub":"1"}`), refused},
		{"roles", `,"hasgroups":true,"roles":["a"]`, none, "a"},
		{"realm_access.roles", `,"realm_access":{"roles":["a"]},"groups":["b"]`, none, "a"},
		{"https://example.com/teams", `,"https://example.com/teams":["a"]`, none, "a"},
	} {
		var token claims
		if err := token.UnmarshalJSON([]byte(`{"sub":"1"` + c.token + `}`)); err != nil {
			t.Fatal(err)
		}
		provider, role := &iam.Provider{URL: issuer, GroupsClaim: c.claim}, &iam.Role{Identity: &policy.Identity{}}
		if err := token.collectProfile(provider, role, c.info); err != nil {
			t.Errorf("%s: got %v, want a login to a role that ignores groups", c.token, err)
		}
		role.Identity.RoleGroups = []policy.MappedGroup{{Source: issuer}}
		got := refused
		if token.collectProfile(provider, role, c.info) == nil {
			got = strings.Join(token.profile["groups"], " ")
		}
		if got != c.want {
			t.Errorf("%s with %s: got %q, want %q", c.token, c.info.Claims, got, c.want)
		}
	}
}
