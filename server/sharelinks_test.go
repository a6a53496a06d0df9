package server_test

import (
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/aws/aws-sdk-go-v2/credentials"
	"github.com/aws/aws-sdk-go-v2/service/s3"
	"github.com/aws/aws-sdk-go-v2/service/s3/types"

	"cairn/server/admin"
	"cairn/test/testkit/tier"
)

type shareLink struct{ ID, Path string }

func (l *lab) browserOf(user string) *browser {
	l.Helper()
	b, _ := l.signIn(l.keys[user][0], l.keys[user][1])
	return b
}

func (b *browser) expects(want int, method, path, body string) string {
	b.Helper()
	status, text := b.do(method, path, "application/json", body)
	if status != want {
		b.Fatalf("%s %s %s: %d %s, want %d", method, path, body, status, text, want)
	}
	return text
}

// shares requests a link to a folder.
func (b *browser) shares(want int, bucket, folder string) (made shareLink) {
	b.Helper()
	text := b.expects(want, "POST", "/api/links", fmt.Sprintf(`{"bucket":%q,"key":%q,"folder":true,"until":%q}`, bucket, folder, time.Now().Add(time.Hour).Format(time.RFC3339)))
	b.must(nil, json.Unmarshal([]byte(text), &made))
	return made
}

// visits downloads a file of a link. No response may be cacheable, or contain details of S3.
func (l *lab) visits(want int, link shareLink, file string) {
	l.Helper()
	resp, err := http.Get(l.console + "/" + link.Path + "?as=save&f=" + file)
	l.must(nil, err)
	defer resp.Body.Close()
	text, err := io.ReadAll(resp.Body)
	l.must(nil, err)
	if h := resp.Header; resp.StatusCode != want || fmt.Sprint(h["Cache-Control"]) != "[no-store]" || strings.Contains(fmt.Sprint(h), "X-Amz") || strings.Contains(string(text), "<Error>") {
		l.Errorf("%s: %d %v %s, want %d with no-store and nothing of S3", file, resp.StatusCode, h, text, want)
	}
}

func TestPoliciesControlShareLinks(t *testing.T) {
	l := newLab(t)
	for _, key := range []string{"in/a", "in/secret/a", "inner/a"} {
		l.wants(200, "root", "PUT", "/team/"+key, map[string]string{"Cache-Control": "public, max-age=9999", "X-Amz-Meta-Note": "internal"})
	}
	l.user("zoe", allOwn)
	zoe := l.browserOf("zoe")
	link := zoe.shares(200, "team", "in")
	l.visits(200, link, "secret/a")
	l.visits(404, link, "ner/a")

	l.user("zoe", allOwn+`,{"Effect":"Deny","Action":"cairn:CreateShareLink","Resource":"arn:aws:s3:::team/in/secret/*"}`)
	zoe.shares(403, "team", "in/secret/")
	l.visits(403, link, "secret/a")
	for condition, want := range map[string]int{
		`{"StringNotEquals":{"s3:authType":"REST-HEADER"}}`:     403,
		`{"NumericGreaterThanEquals":{"s3:signatureAge":"0"}}`:  403,
		`{"NumericGreaterThan":{"s3:signatureAge":"86400000"}}`: 200,
	} {
		l.policy(denyIf("s3:GetObject", condition))
		l.visits(want, link, "a")
		zoe.expects(200, "GET", "/api/file?bucket=team&key=in/a", "")
	}
}

func TestAdministratorsManageAllShareLinks(t *testing.T) {
	l := newLab(t)
	l.wants(200, "other", "PUT", "/theirs", nil)
	l.user("zoe", allOwn)
	l.user("boss", `{"Effect":"Allow","Action":"*","Resource":"*"}`)
	l.user("watcher", `{"Effect":"Allow","Action":"cairn:Get*","Resource":"*"}`)
	k, err := admin.AddUser.Call(t.Context(), l.admin, &admin.UserSpec{Name: "guest", Bucket: "theirs"})
	l.must(nil, err)
	l.keys["guest"] = [2]string{k.AccessKey, k.SecretKey}
	own, foreign := l.browserOf("zoe").shares(200, "team", ""), l.browserOf("guest").shares(200, "theirs", "")
	for user, want := range map[string][2]bool{"root": {true, true}, "boss": {true, true}, "watcher": {true, true}, "zoe": {true, false}, "other": {false, true}} {
		text := l.browserOf(user).expects(200, "GET", "/api/links", "")
		if got := [2]bool{strings.Contains(text, own.ID), strings.Contains(text, foreign.ID)}; got != want {
			t.Errorf("%s sees the links of zoe and guest: %v, want %v", user, got, want)
		}
	}
	for _, user := range []string{"other", "watcher", "guest"} {
		l.browserOf(user).expects(404, "DELETE", "/api/links/"+own.ID, "")
	}
	for _, link := range []shareLink{own, foreign} {
		l.browserOf("boss").expects(200, "DELETE", "/api/links/"+link.ID, "")
	}
}

func TestDisablingAUserEndsEverything(t *testing.T) {
	tier.CI(t)
	l, ctx := newLab(t, compat), t.Context()
	l.wants(200, "root", "PUT", "/team/a", nil)
	l.user("zoe", allOwn)
	const password = "Correct-horse 1"
	l.iam("CreateLoginProfile", "UserName", "zoe", "Password", password)
	role := element(t, l.iam("CreateRole", "RoleName", "job", "AssumeRolePolicyDocument", document(`{"Effect":"Allow","Principal":{"AWS":"arn:aws:iam::`+l.number+`:user/zoe"},"Action":"sts:AssumeRole"}`)), "Arn")
	l.iam("PutRolePolicy", "RoleName", "job", "PolicyName", "p", "PolicyDocument", document(allOwn))
	session := func(form ...string) *s3.Client {
		text := l.ask("sts", l.keys["zoe"][0], l.keys["zoe"][1], "", append(form, "Version", "2011-06-15")...)
		return s3.New(l.root.Options(), func(o *s3.Options) {
			o.Credentials = credentials.NewStaticCredentialsProvider(element(t, text, "AccessKeyId"), element(t, text, "SecretAccessKey"), element(t, text, "SessionToken"))
		})
	}
	for _, disable := range []func(){
		func() { l.must(nil, admin.DisableUser.Call(ctx, l.admin, admin.UserSelector{Name: "zoe"})) },
		func() {
			l.mc("ROOTKEY", "root-secret-key").call(200, "PUT set-user-status?accessKey=zoe&status=disabled", "")
		},
	} {
		zoe, _ := l.signIn("zoe", password)
		link, sessions := zoe.shares(200, "team", ""), []*s3.Client{session("Action", "GetSessionToken"), session("Action", "AssumeRole", "RoleArn", role, "RoleSessionName", "run")}
		check := func(console, visitor int, code string) {
			t.Helper()
			zoe.expects(console, "GET", "/api/s3", "")
			l.visits(visitor, link, "a")
			for i, c := range sessions {
				if got := get(ctx, c, "team", "a"); got != code {
					t.Errorf("session %d: %q, want %q", i, got, code)
				}
			}
			if text := l.browserOf("root").expects(200, "GET", "/api/links", ""); strings.Contains(text, link.ID) != (visitor == 200) {
				t.Errorf("%s, want the link %s only while it works", text, link.ID)
			}
		}
		check(200, 200, "")
		disable()
		check(401, 403, "InvalidTokenId")
		l.wants(403, "zoe", "GET", "/team/a", nil)
		zoe.expects(401, "POST", "/api/session", `{"name":"zoe","secret":"`+password+`"}`)
		if u, err := admin.GetUser.Call(ctx, l.admin, "zoe"); err != nil || !u.Disabled || !u.Password {
			t.Errorf("%+v, %v, want a disabled user with a password", u, err)
		}
		l.must(nil, admin.EnableUser.Call(ctx, l.admin, admin.UserSelector{Name: "zoe"}))
		check(401, 403, "InvalidTokenId")
		l.wants(200, "zoe", "GET", "/team/a", nil)
	}
}

func TestSignInsAndShareLinksAreRecorded(t *testing.T) {
	l := newLab(t)
	l.user("zoe", allOwn)
	zoe := l.browserOf("zoe")
	link := zoe.shares(200, "team", "in/")
	zoe.expects(200, "DELETE", "/api/links/"+link.ID, "")
	l.visits(404, link, "a")
	zoe.expects(200, "DELETE", "/api/session", "")
	zoe.expects(401, "POST", "/api/session", `{"name":"ROOTKEY","secret":"hush"}`)
	for name, want := range map[string][]string{
		"ConsoleLogin": {"user/zoe", "AccessDenied"}, "ConsoleLogout": {"user/zoe"}, "OpenShareLink": {link.ID},
		"CreateShareLink": {"user/zoe", link.ID, `"bucketName":"team","key":"in/"`}, "RevokeShareLink": {"user/zoe", link.ID},
	} {
		got := strings.Join(l.records(name), "\n")
		for _, text := range want {
			if !strings.Contains(got, text) {
				t.Errorf("no %s in the records of %s: %s", text, name, got)
			}
		}
	}
	if all := strings.Join(l.records(""), "\n"); strings.Contains(all, "hush") || strings.Contains(all, strings.TrimPrefix(link.Path, "link/"+link.ID)) {
		t.Errorf("a record contains a secret: %s", all)
	}
}

func TestLinkHidesNamesInFoldersThatMayNotBeShared(t *testing.T) {
	l := newLab(t)
	for _, key := range []string{"private/dismissal-bob", "private/dismissals/", "menu"} {
		l.wants(200, "root", "PUT", "/team/"+key, nil)
	}
	l.user("zoe", allOwn+`,{"Effect":"Deny","Action":"cairn:CreateShareLink","Resource":"arn:aws:s3:::team/private/*"}`)
	url := l.console + "/" + l.browserOf("zoe").shares(200, "team", "").Path
	for _, query := range []string{"?as=zip", "?f=&as=save"} { // an archive has its names in plain text
		resp, err := http.Get(url + query)
		l.must(nil, err)
		body, err := io.ReadAll(resp.Body)
		resp.Body.Close()
		l.must(nil, err)
		if text := string(body); strings.Contains(text, "dismissal") || !strings.Contains(text, "menu") {
			t.Errorf("%s returns %d %q, want only the shared name", query, resp.StatusCode, text)
		}
		if query == "?as=zip" && !strings.Contains(string(body), "some-files.NOT-READ.txt") {
			t.Error("the archive does not say that it is incomplete")
		}
	}
}

func TestLinkDoesNotOpenALaterBucketOfTheSameName(t *testing.T) {
	l := newLab(t)
	l.wants(200, "root", "PUT", "/again", nil)
	l.user("zoe", allOwn)
	zoe := l.browserOf("zoe")
	link := zoe.shares(200, "again", "")
	l.wants(204, "root", "DELETE", "/again", nil)
	l.wants(200, "root", "PUT", "/again", nil)
	l.wants(200, "root", "PUT", "/again/secret", nil)
	l.visits(404, link, "secret")
	l.visits(200, zoe.shares(200, "again", ""), "secret")
}

func TestExplainAgreesWithShareLinks(t *testing.T) {
	l := newLab(t)
	l.user("zoe", allOwn+`,{"Effect":"Deny","Action":"cairn:CreateShareLink","Resource":"arn:aws:s3:::team/private/*"}`)
	for resource, want := range map[string]bool{"team": true, "team/a": true, "team/private/a": false} {
		got, err := admin.ExplainAccess.Call(t.Context(), l.admin, admin.ExplainQuery{As: "zoe", Action: "cairn:CreateShareLink", Resource: resource})
		if err != nil || got.Allowed != want {
			t.Errorf("sharing %s: got %+v and %v, want allowed to be %v", resource, got, err, want)
		}
	}
}

func TestDenyOfSharingOnABucketCoversItsObjects(t *testing.T) {
	l := newLab(t)
	l.wants(200, "root", "PUT", "/team/in/a", nil)
	l.user("zoe", allOwn)
	zoe := l.browserOf("zoe")
	link := zoe.shares(200, "team", "in/")
	for deny, want := range map[string]int{
		`"Action":"cairn:CreateShareLink","Resource":"arn:aws:s3:::team"`:         403,
		`"Action":"cairn:CreateShareLink","Resource":"arn:aws:s3:::tea"`:          200,
		`"Action":"cairn:CreateShareLink","NotResource":"arn:aws:s3:::team/in/*"`: 200,
		`"NotAction":"s3:ListBucket","Resource":"arn:aws:s3:::team"`:              200,
	} {
		l.user("zoe", allOwn+`,{"Effect":"Deny",`+deny+`}`)
		zoe.shares(want, "team", "in/")
		l.visits(want, link, "a")
	}
}

func TestLinkEndsWithTheKeyOrPasswordOfItsSignIn(t *testing.T) {
	l, ctx := newLab(t), t.Context()
	l.wants(200, "root", "PUT", "/team/a", nil)
	l.user("zoe", allOwn)
	l.secondKey("second", "zoe")
	text := l.iam("CreateAccessKey")
	l.keys["further"] = [2]string{element(t, text, "AccessKeyId"), element(t, text, "SecretAccessKey")}
	kept := l.browserOf("second").shares(200, "team", "")
	counts := func(want admin.BucketLinks) {
		t.Helper()
		if got, err := admin.CountLinks.Call(ctx, l.admin, "team"); err != nil || got != want {
			t.Errorf("got %+v and %v, want %+v", got, err, want)
		}
	}
	for key, user := range map[string]string{"zoe": "zoe", "further": admin.AccountName} {
		link, which := l.browserOf(key).shares(200, "team", ""), admin.UserSelector{Name: user, AccessKey: l.keys[key][0]}
		l.visits(200, link, "a")
		l.must(nil, admin.DisableUser.Call(ctx, l.admin, which))
		l.visits(403, link, "a")
		counts(admin.BucketLinks{Links: 2, Suspended: 1})
		l.must(nil, admin.RemoveUser.Call(ctx, l.admin, which))
		l.visits(403, link, "a")
		counts(admin.BucketLinks{Links: 1})
	}
	l.secondKey("third", "zoe")
	l.iam("CreateLoginProfile", "UserName", "zoe", "Password", "Correct-horse 1")
	byPassword, _ := l.signIn("zoe", "Correct-horse 1")
	link := byPassword.shares(200, "team", "")
	l.visits(200, link, "a")
	l.must(admin.ResetUserPassword.Call(ctx, l.admin, "zoe"))
	l.visits(403, link, "a")
	l.visits(200, kept, "a")
	counts(admin.BucketLinks{Links: 1})
}

func TestPublicAccessBlockStopsLinks(t *testing.T) {
	l := newLab(t)
	l.wants(200, "root", "PUT", "/team/a", nil)
	l.user("zoe", allOwn)
	for _, user := range []string{"root", "zoe"} {
		b := l.browserOf(user)
		link := b.shares(200, "team", "")
		for _, c := range []struct {
			block types.PublicAccessBlockConfiguration
			want  int
		}{
			{types.PublicAccessBlockConfiguration{BlockPublicPolicy: new(true)}, 403},
			{types.PublicAccessBlockConfiguration{RestrictPublicBuckets: new(true)}, 403},
			{types.PublicAccessBlockConfiguration{BlockPublicAcls: new(true), IgnorePublicAcls: new(true)}, 200},
		} {
			in := &s3.PutPublicAccessBlockInput{Bucket: new("team"), PublicAccessBlockConfiguration: &c.block}
			l.must(l.root.PutPublicAccessBlock(t.Context(), in))
			l.visits(c.want, link, "a")
			b.shares(c.want, "team", "")
			b.expects(200, "GET", "/api/file?bucket=team&key=a", "")
		}
	}
}

func TestOwnerOfABucketEndsTheLinksOfAllUsers(t *testing.T) {
	l, ctx := newLab(t), t.Context()
	l.wants(200, "root", "PUT", "/team/a", nil)
	l.wants(200, "other", "PUT", "/theirs", nil)
	l.wants(200, "other", "PUT", "/theirs/a", nil)
	l.user("zoe", allOwn)
	ours, theirs := l.browserOf("zoe").shares(200, "team", ""), l.browserOf("other").shares(200, "theirs", "")
	for _, c := range [][2]string{{"zoe", "team"}, {"other", "team"}, {"root", ""}, {"root", "missing"}} {
		if _, err := admin.RevokeLinks.Call(ctx, l.adminOf(c[0]), c[1]); err == nil {
			t.Errorf("%s has ended the links to %q, want an error", c[0], c[1])
		}
	}
	l.visits(200, theirs, "a")
	l.must(admin.RevokeLinks.Call(ctx, l.adminOf("other"), "theirs"))
	l.visits(404, theirs, "a")
	l.visits(200, ours, "a")
}
