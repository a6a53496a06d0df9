//go:build integration

package integration

import (
	"strings"
	"testing"

	"cairn/s3api/auth/iam"
	"cairn/server"
)

func TestPoliciesKnowTheActionsOfCairn(t *testing.T) {
	warns := func(action string) bool {
		return len(iam.PolicyWarnings(`{"Version":"2012-10-17","Statement":{"Effect":"Deny","Action":"`+action+`","Resource":"*"}}`)) > 0
	}
	for _, r := range server.Routes() {
		if strings.HasPrefix(r.Action, "cairn:") && warns(r.Action) {
			t.Errorf("%s counts as misspelled: generate the references, or add it to s3api/auth/policy/names.go", r.Action)
		}
	}
	if !warns("cairn:CreateShareLinks") {
		t.Error("a misspelled action causes no warning")
	}
}
