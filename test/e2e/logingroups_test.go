//go:build e2e

package e2e

import (
	"crypto/tls"
	"encoding/json"
	"net/http"
	"net/http/cookiejar"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/aws/aws-sdk-go-v2/service/s3"

	"cairn/s3api/auth/policy"
	"cairn/server/config"
	"cairn/test/testkit"
	"cairn/test/testkit/sdktest"
	"cairn/test/testkit/tier"
)

func TestMinioGoAssumesNoRole(t *testing.T) {
	t.Parallel()
	p := start(t, "--compat", "minio")
	_, err := p.client().CreateBucket(t.Context(), &s3.CreateBucketInput{Bucket: new("lake")})
	testkit.Must(t, err)
	command(t, p.env(), "", minioGo(t, t.TempDir()), "lake", "sts")
}

// Dex has no further list in its tokens, so the name of its user stands for a claim with groups.
func TestDexLoginUsesTheChosenClaimAndLogsARefusal(t *testing.T) {
	tier.Release(t)
	at := freePorts(t, 1)[0]
	origin, arn := "http://"+at, "arn:aws:iam::"+policy.AccountNumber(config.AccountID(config.RootName))
	dex, secret := startDex(t, origin+"/api/login"), filepath.Join(t.TempDir(), "secret")
	testkit.Must(t, os.WriteFile(secret, []byte("the secret"), 0o600))
	p := start(t, "--console-listen", at, "--log-level", "info",
		"--console-login", "name=Dex,scopes=profile+email+groups,issuer="+dex.URL+",role="+arn+":role/staff,secret-file="+secret)
	host := strings.TrimPrefix(dex.URL, "https://")
	p.callIAM("CreateOpenIDConnectProvider", "Url", dex.URL, "ClientIDList.member.1", "cairn", "ThumbprintList.member.1", dex.Thumbprint)
	p.callIAM("CreateRole", "RoleName", "staff", "AssumeRolePolicyDocument", `{"Version": "2012-10-17", "Statement": {"Effect": "Allow",
		"Principal": {"Federated": "`+arn+`:oidc-provider/`+host+`"}, "Action": "sts:AssumeRoleWithWebIdentity",
		"Condition": {"ForAnyValue:StringEquals": {"`+host+`:groups": "Kilgore Trout"}}}}`)
	jar, err := cookiejar.New(nil)
	testkit.Must(t, err)
	browser := &http.Client{Jar: jar, Transport: &http.Transport{TLSClientConfig: &tls.Config{InsecureSkipVerify: true}}} // Dex signs its own
	login := func(want string) {
		r, err := http.NewRequest("POST", origin+"/api/login", strings.NewReader(`{"name":"Dex","page":"`+origin+`/"}`))
		testkit.Must(t, err)
		r.Header = http.Header{"Origin": {origin}, "X-Cairn-Console": {"1"}, "Content-Type": {"application/json"}}
		_, body := sdktest.Send(t, browser, r)
		var next struct{ URL string }
		testkit.Must(t, json.Unmarshal([]byte(body), &next))
		end, err := browser.Get(next.URL)
		testkit.Must(t, err)
		if end.Body.Close(); end.Request.URL.String() != origin+want {
			t.Fatalf("the login ends at %s, want %s", end.Request.URL, want)
		}
	}
	login("/?login=unknown")
	if log, err := os.ReadFile(p.log.Name()); err != nil || !strings.Contains(string(log), "authors") {
		t.Errorf("got %v and the log %s, want the groups of the refused person", err, log)
	}
	p.callIAM("TagOpenIDConnectProvider", "OpenIDConnectProviderArn", arn+":oidc-provider/"+host,
		"Tags.member.1.Key", "cairn:groups-claim", "Tags.member.1.Value", "name")
	login("/")
}

// TestConsoleGroupsFollowDex: an administrator maps two groups in the console, and a person signs in at a real Dex.
func TestConsoleGroupsFollowDex(t *testing.T) {
	tier.Release(t)
	at := freePorts(t, 1)[0]
	home, arn := "http://"+at+"/", "arn:aws:iam::"+policy.AccountNumber(config.AccountID(config.RootName))
	dex, secret := startDex(t, home+"api/login"), filepath.Join(t.TempDir(), "secret")
	testkit.Must(t, os.WriteFile(secret, []byte("the secret"), 0o600))
	p := start(t, "--console-listen", at,
		"--console-login", "name=Dex,scopes=profile+email+groups,issuer="+dex.URL+",role="+arn+":role/staff,secret-file="+secret)
	root, err := p.client().Options().Credentials.Retrieve(t.Context())
	testkit.Must(t, err)
	iam := func(action string, form ...string) {
		t.Helper()
		signer := sdktest.Signer{Key: root.AccessKeyID, Secret: root.SecretAccessKey, Service: "iam"}
		form = append(form, "Action", action, "Version", "2010-05-08")
		if code, text := signer.PostForm(t, http.DefaultClient, p.url()+"/", form...); code != http.StatusOK {
			t.Fatal(text)
		}
	}
	host := strings.TrimPrefix(dex.URL, "https://")
	iam("CreateOpenIDConnectProvider", "Url", dex.URL, "ClientIDList.member.1", "cairn", "ThumbprintList.member.1", dex.Thumbprint)
	iam("CreateRole", "RoleName", "staff", "AssumeRolePolicyDocument", `{"Version": "2012-10-17", "Statement": {"Effect": "Allow",
		"Principal": {"Federated": "`+arn+`:oidc-provider/`+host+`"}, "Action": "sts:AssumeRoleWithWebIdentity",
		"Condition": {"ForAnyValue:StringEquals": {"`+host+`:groups": ["authors", "editors"]}}}}`)

	admin := startChrome(t).tab(1280, 800)
	admin.open(home)
	admin.signIn(root.AccessKeyID, root.SecretAccessKey)
	admin.click("Company logins")
	admin.see("No group mappings yet")
	for _, team := range [][2]string{{"authors", "drafts"}, {"editors", "proofs"}} {
		_, err := p.client().CreateBucket(t.Context(), &s3.CreateBucketInput{Bucket: &team[1]})
		testkit.Must(t, err)
		iam("CreateGroup", "GroupName", team[1])
		iam("PutGroupPolicy", "GroupName", team[1], "PolicyName", "own", "PolicyDocument", `{"Version": "2012-10-17", "Statement":
			{"Effect": "Allow", "Action": "s3:*", "Resource": ["arn:aws:s3:::`+team[1]+`", "arn:aws:s3:::`+team[1]+`/*"]}}`)
		admin.click("Add mapping")
		admin.until("suggestions", `document.querySelector('#known-provider [value="`+host+`"]') &&
			['group', 'role'].every((n) => document.querySelector('#known-' + n + ' [value*=s]'))`)
		admin.fill("Provider", host)
		admin.fill("External group", team[0])
		admin.fill("IAM group", team[1])
		admin.fill("Role", "staff")
		admin.shot("mapping-add")
		admin.click("Add mapping")
		admin.until("the mapping", `!document.querySelector('dialog[open]') && document.body.innerText.includes('`+team[0]+`')`)
	}
	admin.checkPage("company logins")
	admin.shot("mappings")

	w := startChrome(t, "--ignore-certificate-errors").tab(1280, 800) // Dex has signed its own certificate
	signIn := func() {
		t.Helper()
		w.until("the scripts have enabled the button", `document.querySelector('[data-login]:enabled')?.checkVisibility()`)
		w.click("Sign in with Dex")
	}
	opens := func(bucket string, want int) {
		t.Helper()
		var got int
		testkit.Must(t, w.run(`fetch('api/s3?bucket=`+bucket+`', {headers: {'X-Cairn-Console': '1'}}).then((r) => r.status)`, &got))
		if got != want {
			t.Errorf("bucket %s: got %d, want %d", bucket, got, want)
		}
	}
	w.open(home)
	signIn()
	w.see("drafts")
	opens("drafts", 200)
	opens("proofs", 403)
	var link string
	testkit.Must(t, w.run(`fetch('api/links', {method: 'POST', headers: {'X-Cairn-Console': '1'}, body: JSON.stringify(
		{bucket: 'drafts', folder: true, until: new Date(Date.now() + 36e5)})}).then((r) => r.json()).then((l) => l.path)`, &link))
	linkWorks := func(want bool) {
		t.Helper()
		req, err := http.NewRequestWithContext(t.Context(), "GET", home+link, nil)
		testkit.Must(t, err)
		if code, _ := sdktest.Send(t, http.DefaultClient, req); (code == http.StatusOK) != want {
			t.Errorf("got %d for the share link, want success: %v", code, want)
		}
	}
	linkWorks(true)

	dex.do(t, "move")
	w.click("Sign out")
	signIn()
	w.see("proofs")
	opens("drafts", 403)
	admin.click("Remove") // the first one
	admin.see("Remove the mapping of authors?")
	admin.click("Remove mapping")
	admin.see("Mapping removed")
	linkWorks(false)

	dex.do(t, "stop")
	opens("proofs", 200)
	dex.do(t, "start")

	dex.do(t, "disable")
	w.click("Sign out")
	signIn()
	w.see("Failed to return user's identity")
	w.open(home)
	w.see("Sign in with Dex")
	w.trouble() // the denials above
}
