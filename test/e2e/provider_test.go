//go:build e2e

package e2e

import (
	"encoding/xml"
	"net/http"
	"net/url"
	"strings"
	"testing"
	"time"

	"cairn/s3api/auth/policy"
	"cairn/server/config"
	"cairn/test/testkit/tier"
)

// TestProviderRotatesAndFails uses a real identity provider that replaces its keys, fails and returns. Tokens with a
// key that cairn knows work during the outage, and the new keys replace the old ones afterwards.
func TestProviderRotatesAndFails(t *testing.T) {
	tier.Release(t)
	t.Parallel() // it mostly waits: cairn asks a provider at most every ten seconds
	p, dex := start(t), startDex(t)
	account, host := policy.AccountNumber(config.AccountID(config.RootName)), strings.TrimPrefix(dex.URL, "https://")
	cli, _ := awsPath(t)
	cli = readyAWS(t, cli)
	iam := func(args ...string) {
		t.Helper()
		command(t, p.env(), "", cli, append([]string{"--endpoint-url", p.url(), "iam"}, args...)...)
	}
	iam("create-open-id-connect-provider", "--url", dex.URL, "--client-id-list", "cairn", "--thumbprint-list", dex.Thumbprint)
	iam("create-role", "--role-name", "staff", "--assume-role-policy-document", `{"Version": "2012-10-17", "Statement": [{"Effect": "Allow", "Action": "sts:AssumeRoleWithWebIdentity",
		"Principal": {"Federated": "arn:aws:iam::`+account+`:oidc-provider/`+host+`"}, "Condition": {"StringEquals": {"`+host+`:aud": "cairn"}}}]}`)

	const accepted = "accepted"
	assume := func(token string) string { // returns the error code, or accepted
		t.Helper()
		resp, err := http.PostForm(p.url(), url.Values{"Action": {"AssumeRoleWithWebIdentity"}, "Version": {"2011-06-15"},
			"RoleArn": {"arn:aws:iam::" + account + ":role/staff"}, "RoleSessionName": {"ann"}, "WebIdentityToken": {token}})
		if err != nil {
			t.Fatal(err)
		}
		defer resp.Body.Close()
		var answer struct {
			Code string `xml:"Error>Code"`
			Key  string `xml:"AssumeRoleWithWebIdentityResult>Credentials>AccessKeyId"`
		}
		if err := xml.NewDecoder(resp.Body).Decode(&answer); err != nil {
			t.Fatal(err)
		}
		if answer.Key != "" {
			return accepted
		}
		return answer.Code
	}
	want := func(what, token, result string, within time.Duration) {
		t.Helper()
		for end := time.Now().Add(within); ; time.Sleep(500 * time.Millisecond) {
			got := assume(token)
			if got == result {
				return
			}
			if time.Now().After(end) {
				t.Fatalf("%s: %s, want %s", what, got, result)
			}
		}
	}

	old := dex.Token
	want("the first token", old, accepted, 0)
	dex.do(t, "rotate")
	dex.do(t, "stop")
	want("a new key during the outage", dex.Token, "IDPCommunicationError", time.Minute)
	want("the known key after a failed fetch", old, accepted, 0)
	dex.do(t, "start")
	want("the new key after the outage", dex.Token, accepted, time.Minute)
	want("the replaced key", old, "InvalidIdentityToken", 0)
}
