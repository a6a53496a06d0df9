//go:build e2e

package e2e

import (
	"net/http"
	"net/http/httptest"
	"net/http/httputil"
	"net/url"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/aws/aws-sdk-go-v2/aws"
	"github.com/aws/aws-sdk-go-v2/service/s3"

	"cairn/s3api/auth/policy"
	"cairn/server/config"
	"cairn/test/testkit/tier"
)

// TestConsoleLogin has somebody sign in at a real provider of OpenID Connect, with the console below a prefix of a
// proxy. When the session ends, a second login in another window lets them go on with what they had typed.
func TestConsoleLogin(t *testing.T) {
	tier.Release(t)
	at := freePorts(t, 1)[0]
	behind := httputil.NewSingleHostReverseProxy(&url.URL{Scheme: "http", Host: at})
	proxy := httptest.NewServer(http.StripPrefix("/my/store", behind))
	defer proxy.Close()
	home := proxy.URL + "/my/store/"
	login := startDex(t, home+"api/login")
	secret := filepath.Join(t.TempDir(), "secret")
	if err := os.WriteFile(secret, []byte("the secret\n"), 0o600); err != nil {
		t.Fatal(err)
	}
	account := policy.AccountNumber(config.AccountID(config.RootName))
	p := start(t, "--console-listen", at, "--console-login", "name=Dex,issuer="+login.URL+",role=arn:aws:iam::"+account+":role/staff,secret-file="+secret)
	host := strings.TrimPrefix(login.URL, "https://")
	cli, _ := awsPath(t)
	cli = readyAWS(t, cli)
	iam := func(args ...string) {
		t.Helper()
		command(t, p.env(), "", cli, append([]string{"--endpoint-url", p.url(), "iam"}, args...)...)
	}
	iam("create-open-id-connect-provider", "--url", login.URL, "--client-id-list", "cairn", "--thumbprint-list", login.Thumbprint)
	b := startChrome(t, "--ignore-certificate-errors") // Dex has one that nobody vouches for
	w := b.tab(1280, 800)
	w.open(home)
	w.see("Sign in with Dex")
	w.checkPage("a login elsewhere")
	w.shot("sign-in-elsewhere")
	w.click("Sign in with Dex")
	w.see("can't be used now") // there is no such role yet
	w.trouble()
	trust := `{"Version": "2012-10-17", "Statement": [{"Effect": "Allow", "Principal": {"Federated": "arn:aws:iam::` + account + `:oidc-provider/` + host + `"}, "Action": "sts:AssumeRoleWithWebIdentity",
		"Condition": {"StringEquals": {"` + host + `:aud": "cairn"}}}]}`
	iam("create-role", "--role-name", "staff", "--assume-role-policy-document", trust)
	iam("attach-role-policy", "--role-name", "staff", "--policy-arn", "arn:aws:iam::aws:policy/AmazonS3FullAccess")
	w.atStart(formSeen)
	w.click("Sign in with Dex")
	w.until("the first page", `document.querySelector('nav') && document.querySelector('main h1')`)
	w.until("nobody was asked to sign in once more", `window.formSeen === false`)
	w.see("kilgore@kilgore.trout")
	w.trouble() // what staff may not see

	w.click("Create bucket")
	w.fill("Name", "typed-before")
	if err := w.run(`fetch('api/session', {method: 'DELETE', headers: {'X-Cairn-Console': '1'}})`, nil); err != nil {
		t.Fatal(err)
	}
	w.click("Create bucket")
	w.see("Your session has expired")
	w.click("Sign in with Dex")
	w.until("the bucket", `location.hash === '#/b/typed-before'`)
	if _, err := p.client().HeadBucket(t.Context(), &s3.HeadBucketInput{Bucket: aws.String("typed-before")}); err != nil {
		t.Error(err)
	}
}
