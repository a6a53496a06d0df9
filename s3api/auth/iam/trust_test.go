package iam_test

import (
	"strings"
	"testing"

	"cairn/s3api/auth/iam"
)

func TestRoleForEveryCustomerOfASharedIssuerIsRejected(t *testing.T) {
	b := newBench(t)
	const narrow = `{"Version":"2012-10-17","Statement":{"Effect":"Allow","Action":"sts:AssumeRoleWithWebIdentity",
		"Principal":{"Federated":"arn:aws:iam::123456789012:oidc-provider/token.actions.githubusercontent.com"},
		"Condition":{"StringLike":{"token.actions.githubusercontent.com:sub":"repo:example/*"}}}}`
	wide := strings.Replace(narrow, "example/", "", 1)
	_, err := b.d.Create(t.Context(), iam.Entity{Kind: iam.KindRole, Name: "jobs", Trust: wide})
	b.want("a new role for all", err, iam.MalformedPolicyDocument)
	_, err = b.d.Create(t.Context(), iam.Entity{Kind: iam.KindRole, Name: "jobs", Trust: narrow})
	b.want("a new role for one owner", err, "")
	b.want("a change to all", b.d.SetTrust(t.Context(), "jobs", wide), iam.MalformedPolicyDocument)
}
