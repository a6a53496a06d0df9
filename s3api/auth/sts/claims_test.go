package sts_test

import (
	"fmt"
	"net/http"
	"strings"
	"testing"

	"cairn/s3api/auth/policy"
)

func TestTrustPoliciesSeeProfileClaims(t *testing.T) {
	s, i := newFederated(t)
	for _, c := range []struct {
		key    string
		claims map[string]any
		want   int
	}{
		{"groups", map[string]any{"groups": []string{"a", "x"}}, 200},
		{"groups", map[string]any{"groups": []string{"X"}}, 403},
		{"groups", nil, 403},
		{"roles", map[string]any{"roles": "x"}, 200},
		{"hd", map[string]any{"hd": "x", "groups": map[string]int{"another form": 1}}, 200},
		{"email", map[string]any{"email": "x", "email_verified": true}, 200},
		{"email", map[string]any{"email": "x", "email_verified": "true"}, 200},
		{"email", map[string]any{"email": "x", "email_verified": false}, 403},
		{"email", map[string]any{"email": "x"}, 403},
	} {
		s.dir.role.Trust = parse(t, policy.ParseTrust, `{"Effect":"Allow","Principal":{"Federated":"`+s.dir.provider.ARN+`"},"Action":"sts:*",
			"Condition":{"ForAnyValue:StringEquals":{"`+strings.TrimPrefix(s.dir.provider.URL, "https://")+":"+c.key+`":"x"}}}`)
		if status, _ := s.web(i.token(t, c.claims)); status != c.want {
			t.Errorf("%s of %v: got %d, want %d", c.key, c.claims, status, c.want)
		}
	}
}

func TestKeysComeOnlyFromNamedHosts(t *testing.T) {
	s, i := newFederated(t)
	other := newIssuer(t)
	other.key = i.key
	i.wrong = func(w http.ResponseWriter, _ *http.Request) bool {
		fmt.Fprintf(w, `{"issuer":%q,"jwks_uri":%q}`, i.URL+"/realm", other.URL+"/keys")
		return true
	}
	for _, named := range []bool{false, true, false} {
		if s.dir.provider.Hosts = nil; named {
			s.dir.provider.Hosts = []string{other.Listener.Addr().String()}
		}
		if status, of := s.web(i.token(t, nil)); (status == 200) != named {
			t.Errorf("got %s, want success: %v", of(""), named)
		}
	}
}

func TestOmittedGroupsEscapeNoConditionOfATrustPolicy(t *testing.T) {
	s, i := newFederated(t)
	s.dir.role.Trust = parse(t, policy.ParseTrust, `{"Effect":"Allow","Principal":{"Federated":"`+s.dir.provider.ARN+`"},"Action":"sts:*",
		"Condition":{"ForAllValues:StringNotEquals":{"`+strings.TrimPrefix(s.dir.provider.URL, "https://")+`:groups":"guests"}}}`)
	for omitted, want := range map[bool]int{false: 200, true: 403} {
		if status, _ := s.web(i.token(t, map[string]any{"hasgroups": omitted})); status != want {
			t.Errorf("groups omitted: %v: got %d, want %d", omitted, status, want)
		}
	}
}
