package policy

import (
	"strings"
	"testing"
)

func TestRolesMustNameTheirCustomerOfASharedIssuer(t *testing.T) {
	const (
		github = "token.actions.githubusercontent.com"
		web    = `"Principal":{"Federated":"PROVIDER"},"Action":"sts:AssumeRoleWithWebIdentity"`
		allow  = `{"Effect":"Allow",` + web + `}`
	)
	when := func(condition string) string { return `{"Effect":"Allow",` + web + `,"Condition":{` + condition + `}}` }
	unless := func(condition string) string {
		return allow + "," + strings.Replace(when(condition), "Allow", "Deny", 1)
	}
	like := func(values string) string { return when(`"StringLike":{"ISSUER:sub":` + values + `}`) }
	for _, c := range []struct {
		issuer, statements string
		valid              bool
	}{
		{github, allow, false},
		{"Token.Actions.GitHubUserContent.com/", allow, false},
		{github, when(`"StringEquals":{"ISSUER:aud":"cairn"}`), false},
		{github, when(`"StringEquals":{"other.example.com:sub":"a"}`), false},
		{github, when(`"StringNotEquals":{"ISSUER:sub":"repo:a/b:c"}`), false},
		{github, when(`"Null":{"ISSUER:sub":"false"}`), false},
		{github, when(`"StringEquals":{"ISSUER:sub":"${ISSUER:sub}"}`), false},
		{github, like(`"*"`), false},
		{github, like(`"repo:*"`), false},
		{github, like(`"repo:*/site:*"`), false},
		{github, like(`"repo:example*"`), false},
		{github, like(`"*:ref:refs/heads/main"`), false},
		{github, like(`["repo:example/*","?*"]`), false},
		{github, like(`"repo:example/*"`) + "," + allow, false},
		{github, strings.Replace(allow, "AssumeRoleWithWebIdentity", "*", 1), false},
		{github, `{"Effect":"Allow","Principal":{"AWS":"*"},"Action":"sts:*"}`, false},
		{github, unless(`"StringLike":{"ISSUER:sub":"repo:example/*"}`), false},
		{github, unless(`"StringNotLike":{"ISSUER:sub":"repo:example/*","ISSUER:aud":"cairn"}`), false},
		{github, unless(`"StringNotLike":{"ISSUER:sub":"repo:example/*"}`), true},
		{github, like(`["repo:example/*","repo:example@123/site@456:*"]`), true},
		{github, like(`"repo:example/*"`) + "," + strings.Replace(allow, "AssumeRoleWithWebIdentity", "TagSession", 1), true},
		{github, when(`"ForAllValues:StringEquals":{"ISSUER:sub":"repo:example/site:pull_request"}`), true},
		{github + "/enterprise", allow, true},
		{"login.example.com", allow, true},
		{"gitlab.com", like(`"project_path:*"`), false},
		{"gitlab.com", when(`"ForAnyValue:StringLike":{"ISSUER:groups":"example/*"}`), true},
		{"gitlab.com", when(`"ForAllValues:StringEquals":{"ISSUER:groups":"example"}`), false},
		{"accounts.google.com", when(`"StringEquals":{"ISSUER:hd":"example.com"}`), true},
		{"accounts.google.com", when(`"StringEqualsIfExists":{"ISSUER:hd":"example.com"}`), false},
		{"accounts.google.com", when(`"StringLike":{"ISSUER:email":"*@example.com"}`), true},
		{"accounts.google.com", when(`"StringLike":{"ISSUER:email":"*example.com"}`), false},
		{"accounts.google.com", when(`"StringLike":{"ISSUER:email":"*@gmail.com"}`), false},
		{"accounts.google.com", when(`"StringEquals":{"ISSUER:email":"ann@gmail.com"}`), true},
		{"oidc.vercel.com", allow, false},
		{"oidc.vercel.com", like(`"owner:example:*"`), true},
	} {
		arn := "arn:aws:iam::123456789012:oidc-provider/" + c.issuer
		statements := strings.NewReplacer("PROVIDER", arn, "ISSUER", c.issuer).Replace(c.statements)
		p, err := ParseTrust([]byte(`{"Version":"2012-10-17","Statement":[` + statements + `]}`))
		if err != nil {
			t.Fatal(statements, err)
		}
		if err := p.CheckIssuer(arn); (err == nil) != c.valid {
			t.Errorf("%s: got %v, want valid: %t", statements, err, c.valid)
		}
		if err := p.CheckSharedIssuers(); strings.Contains(statements, arn) && (err == nil) != c.valid {
			t.Errorf("%s: got %v for all its providers, want valid: %t", statements, err, c.valid)
		}
	}
}
