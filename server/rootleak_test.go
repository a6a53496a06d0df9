package server_test

import (
	"encoding/json"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/aws/aws-sdk-go-v2/service/s3"
	"github.com/aws/aws-sdk-go-v2/service/s3/types"

	"cairn/server/admin"
	"cairn/server/config"
	"cairn/server/status"
	"cairn/test/testkit"
	"cairn/test/testkit/tier"
	"cairn/test/testkit/wait"
)

// labWithNewSecret returns a lab whose root credentials are in a directory, and a function that replaces their secret.
func labWithNewSecret(t *testing.T, more ...func(*config.Config)) (l *lab, replace func(secret string)) {
	dir := t.TempDir()
	write := func(name, text string) { testkit.Must(t, os.WriteFile(filepath.Join(dir, name), []byte(text), 0o600)) }
	write("access-key", "ROOTKEY")
	write("secret-key", "root-secret-key")
	l = newLab(t, append(more, compat, func(c *config.Config) { c.RootDir = dir })...)
	return l, func(secret string) {
		before := l.keys["root"]
		write("secret-key", secret)
		l.keys["root"], l.admin.SecretKey = [2]string{"ROOTKEY", secret}, secret
		l.root = l.as("ROOTKEY", secret)
		wait.Until(t, time.Minute, "the new secret", func() bool { return l.adminStatus(before, "/v1/workers") == 401 })
	}
}

func (l *lab) listedKeys() map[string]admin.UserKeyState {
	all := map[string]admin.UserKeyState{}
	l.must(nil, admin.ListUsers.Call(l.Context(), l.admin, admin.None{}, func(u *admin.User) error {
		for _, k := range u.Keys {
			all[k.AccessKey] = k
		}
		return nil
	}))
	return all
}

func TestRevokingAFormerRootSecretEndsWhatItCreated(t *testing.T) {
	tier.CI(t)
	l, replace := labWithNewSecret(t)
	ctx := t.Context()
	l.wants(200, "root", "PUT", "/team/a", nil)
	l.user("by-iam", allOwn)
	l.user("kept", allOwn)
	text := l.iam("CreateAccessKey")
	l.keys["further"] = [2]string{element(t, text, "AccessKeyId"), element(t, text, "SecretAccessKey")}
	added, err := admin.AddUser.Call(ctx, l.admin, &admin.UserSpec{Name: "added", Bucket: "team"})
	l.must(nil, err)
	l.mc("ROOTKEY", "root-secret-key").call(200, "PUT add-service-account", `!{"accessKey":"by-mc","secretKey":"any-secret"}`)
	l.browserOf("root").expects(200, "POST", "/api/admin/v1/users",
		`{"name":"by-console","bucket":"team","access_key":"console","secret_key":"other-secret"}`)
	l.keys["added"], l.keys["by-mc"] = [2]string{added.AccessKey, added.SecretKey}, [2]string{"by-mc", "any-secret"}
	l.keys["by-console"] = [2]string{"console", "other-secret"}
	link := l.browserOf("root").shares(200, "team", "")
	check := func(status int) {
		t.Helper()
		for _, name := range []string{"by-iam", "further", "added", "by-mc", "by-console"} {
			l.wants(status, name, "GET", "/team/a", nil)
		}
		l.visits(403, link, "a")
		l.wants(200, "kept", "GET", "/team/a", nil)
	}
	request := admin.RevokeRequest{AccessKey: "ROOTKEY", Plan: true}
	if out, err := admin.RevokeKey.Call(ctx, l.admin, request); err != nil || !out.InUse || len(out.Credentials) != 7 || out.Links != 1 {
		t.Errorf("got %+v and %v, want the plan to show the seven keys and the link that depend on the present secret", out, err)
	}

	l.visits(200, link, "a")
	replace("the-new-secret")
	check(200) // a rotation breaks no program
	later, err := admin.AddUser.Call(ctx, l.admin, &admin.UserSpec{Name: "later", Bucket: "team"})
	l.must(nil, err)
	l.keys["later"] = [2]string{later.AccessKey, later.SecretKey}
	keys := l.listedKeys()
	old, now := keys[l.keys["further"][0]].Creator, keys[later.AccessKey].Creator
	if !old.Replaced || now.Replaced || now.AccessKey != "ROOTKEY" {
		t.Errorf("got the creators %+v and %+v, want ROOTKEY, replaced only for root's further key", old, now)
	}

	if _, err := admin.RevokeKey.Call(ctx, l.admin, admin.RevokeRequest{AccessKey: "ROOTKEY", Keep: []string{"mistyped"}}); err == nil {
		t.Error("want an error for a key to keep that does not exist")
	}
	check(200)
	l.must(admin.RevokeKey.Call(ctx, l.admin, admin.RevokeRequest{AccessKey: "ROOTKEY", Keep: []string{l.keys["kept"][0]}}))
	check(403)
	if text, _ := json.Marshal(l.listedKeys()[l.keys["kept"][0]].Creator); !strings.Contains(string(text), `"revoked":true`) {
		t.Errorf("got the creator %s, want it revoked, so that the list does not advise ending the kept key", text)
	}
	l.wants(200, "later", "GET", "/team/a", nil)
	l.visits(200, l.browserOf("root").shares(200, "team", ""), "a")
	l.must(nil, admin.EnableUser.Call(ctx, l.admin, admin.UserSelector{Name: "added", AccessKey: added.AccessKey, KeyOnly: true}))
	l.wants(200, "added", "GET", "/team/a", nil)
	l.must(nil, admin.EnableUser.Call(ctx, l.admin, admin.UserSelector{Name: admin.AccountName, AccessKey: l.keys["further"][0]}))
	l.wants(200, "further", "GET", "/team/a", nil)
	_, err = admin.AddUser.Call(ctx, l.admin, &admin.UserSpec{Name: "again", Bucket: "team", AccessKey: "again", SecretKey: "root-secret-key"})
	if err == nil || !strings.Contains(err.Error(), "has leaked") {
		t.Errorf("got %v, want the former root secret to be refused", err)
	}
}

func TestListTracesKeysToReplacedRootCredentials(t *testing.T) {
	tier.CI(t)
	l, replace := labWithNewSecret(t)
	l.user("first", everything)
	for _, pair := range [][2]string{{"first", "second"}, {"second", "third"}} {
		l.user(pair[1], everything)
		k, err := admin.CreateUserKey.Call(t.Context(), l.adminOf(pair[0]), pair[1])
		l.must(nil, err)
		l.keys[pair[1]] = [2]string{k.AccessKey, k.SecretKey}
	}
	l.must(nil, admin.RemoveUser.Call(t.Context(), l.admin, admin.UserSelector{Name: "second"}))
	traced := func() (n int) {
		for _, k := range l.listedKeys() {
			if k.Creator.ReplacedSource == "ROOTKEY" {
				n++
			}
		}
		return n
	}
	before := traced()
	replace("the-new-secret")
	l.must(admin.AddUser.Call(t.Context(), l.admin, &admin.UserSpec{Name: "later", Bucket: "team"}))
	replaced := traced()
	out, err := admin.RevokeKey.Call(t.Context(), l.admin, admin.RevokeRequest{AccessKey: "ROOTKEY"})
	if l.must(nil, err); before != 0 || replaced != 4 || len(out.Credentials) != 4 || traced() != 0 {
		t.Errorf("got %d, %d and %d traced keys, want the four of %+v only between the replacement and the revocation",
			before, replaced, traced(), out.Credentials)
	}
}

func TestOnlyRootChangesItsFurtherKeys(t *testing.T) {
	l, ctx := newLab(t), t.Context()
	l.wants(200, "root", "PUT", "/team/a", nil)
	l.user("admin", everything)
	text := l.iam("CreateAccessKey")
	l.keys["further"] = [2]string{element(t, text, "AccessKeyId"), element(t, text, "SecretAccessKey")}
	key := admin.UserSelector{Name: admin.AccountName, AccessKey: l.keys["further"][0], KeyOnly: true}
	for _, step := range []struct {
		change admin.Command[admin.UserSelector]
		want   int
	}{{admin.DisableUser, 403}, {admin.EnableUser, 200}, {admin.RemoveUser, 403}} {
		if err := step.change.Call(ctx, l.adminOf("admin"), key); err == nil || !strings.Contains(err.Error(), "only root") {
			t.Errorf("got %v, want a user to be refused", err)
		}
		for _, wrong := range []string{"", "ROOTKEY", l.keys["admin"][0]} {
			if step.change.Call(ctx, l.admin, admin.UserSelector{Name: admin.AccountName, AccessKey: wrong}) == nil {
				t.Errorf("want an error for the key %q", wrong)
			}
		}
		l.must(nil, step.change.Call(ctx, l.admin, key))
		l.wants(step.want, "further", "GET", "/team/a", nil)
	}
}

func TestRevokedRootCredentialsThatReturnAreRejected(t *testing.T) {
	tier.CI(t)
	l, replace := labWithNewSecret(t, firstNode(t))
	ctx := t.Context()
	newSession := func() string {
		return l.ask("sts", "ROOTKEY", l.keys["root"][1], "", "Action", "GetSessionToken", "Version", "2011-06-15")
	}
	reported := func() bool {
		st, err := admin.GetStatus.Call(ctx, l.adminOf("watcher"), 0)
		l.must(nil, err)
		return slices.ContainsFunc(st.Conditions, func(c status.Condition) bool { return c.Name == "credentials-revoked" })
	}
	l.wants(200, "root", "PUT", "/team/a", nil)
	l.user("created", allOwn)
	l.user("watcher", everything)
	session, console, token := l.sessionIn(newSession()), l.browserOf("root"), l.joinToken("root")
	replace("the-new-secret")
	replace("root-secret-key")
	l.sessionGets(200, session, "/team/a") // without a revocation, a rollback is harmless
	replace("the-new-secret")
	l.must(admin.RevokeKey.Call(ctx, l.admin, admin.RevokeRequest{AccessKey: "ROOTKEY", Keep: []string{l.keys["watcher"][0]}}))

	replace("root-secret-key")
	if got := get(ctx, l.root, "team", "a"); got != "InvalidAccessKeyId" {
		t.Errorf("root gets %q, want InvalidAccessKeyId", got)
	}
	console.expects(401, "POST", "/api/session", `{"name":"ROOTKEY","secret":"root-secret-key"}`)
	if _, err := admin.GetStatus.Call(ctx, l.admin, 0); err == nil || !strings.Contains(err.Error(), "CAIRN_ROOT_SECRET_KEY") {
		t.Errorf("got %v, want a refusal with the remedy", err)
	}
	l.sessionGets(403, session, "/team/a")
	l.wantsJoin(false, "second", token)
	console.expects(401, "GET", "/api/s3", "")
	if got := get(ctx, l.as(l.keys["created"][0], l.keys["created"][1]), "team", "a"); got != "InvalidAccessKeyId" {
		t.Errorf("the key that root has created gets %q, want InvalidAccessKeyId", got)
	}
	if text := newSession(); !strings.Contains(text, "InvalidClientTokenId") {
		t.Errorf("got %s, want STS to reject the key", text)
	}
	wait.Until(t, time.Minute, "the condition", reported)
	wait.Until(t, time.Minute, "the alarm", func() bool {
		all, err := admin.GetAlarms.Call(ctx, l.adminOf("watcher"), admin.None{})
		return err == nil && slices.ContainsFunc(all.Alarms, func(a status.Alarm) bool { return a.ID == "credentials-revoked:first" })
	})

	replace("a-third-secret")
	wait.Until(t, time.Minute, "the end of the condition", func() bool { return !reported() })
	l.sessionGets(200, l.sessionIn(newSession()), "/team/a")
}

func TestRevokingAFormerRootSecretStopsItsReplicationRules(t *testing.T) {
	tier.Integration(t)
	l, replace := labWithNewSecret(t)
	east := newLab(t)
	for _, at := range []*lab{l, east} {
		enabled := &types.VersioningConfiguration{Status: "Enabled"}
		at.must(at.root.PutBucketVersioning(t.Context(), &s3.PutBucketVersioningInput{Bucket: new("team"), VersioningConfiguration: enabled}))
	}
	spec := &admin.SiteSpec{Endpoint: east.s3, NoTLS: true, AccessKey: "ROOTKEY", SecretKey: "root-secret-key"}
	l.must(admin.PutSite.Call(t.Context(), l.admin, admin.PutSiteRequest{Name: "east", Spec: spec}))
	l.must(nil, l.putRules("root", "team", ruleTo("team", "")))
	replace("the-new-secret")
	rotated := l.sends("rotated")
	spec.Replace = true // so that only the rule depends on the former secret
	l.must(admin.PutSite.Call(t.Context(), l.admin, admin.PutSiteRequest{Name: "east", Spec: spec}))
	out, err := admin.RevokeKey.Call(t.Context(), l.admin, admin.RevokeRequest{AccessKey: "ROOTKEY"})
	revoked := l.sends("revoked")
	l.must(err, l.putRules("root", "team", ruleTo("team", "")))
	if again := l.sends("again"); err != nil || out.Rules != 1 || rotated != "COMPLETED" || revoked != "FAILED" || again != "COMPLETED" {
		t.Errorf("got %+v, %v, %s, %s and %s, want one rule that fails only between the revocation and the takeover",
			out, err, rotated, revoked, again)
	}
}

func TestNewKeyGetsNoLeakedSecret(t *testing.T) {
	l := newLab(t, compat)
	ctx := t.Context()
	add := func(name, secret string) (admin.UserKey, error) {
		return admin.AddUser.Call(ctx, l.admin, &admin.UserSpec{Name: name, Bucket: "team", AccessKey: name, SecretKey: secret})
	}
	l.must(add("deleted", "deleted-secret"))
	l.must(nil, admin.RemoveUser.Call(ctx, l.admin, admin.UserSelector{Name: "deleted"}))
	if k, err := add("deleted", "deleted-secret"); err != nil || !strings.Contains(k.Warning, "was revoked") {
		t.Errorf("got %+v and %v, want the secret of a deleted user to work again, with a warning", k, err)
	}
	l.must(add("leaked", "leaked-secret"))
	l.must(admin.RevokeKey.Call(ctx, l.admin, admin.RevokeRequest{AccessKey: "leaked"}))
	if _, err := add("another", "leaked-secret"); err == nil || !strings.Contains(err.Error(), "has leaked") {
		t.Errorf("got %v, want the leaked secret to be refused", err)
	}
	m := l.mc("ROOTKEY", "root-secret-key")
	m.call(http.StatusBadRequest, "PUT add-service-account", `!{"accessKey":"svc","secretKey":"leaked-secret"}`)
	m.call(http.StatusBadRequest, "PUT add-user?accessKey=leaked", `!{"secretKey":"leaked-secret","status":"enabled"}`)
}

func TestRootSecretThatCreatedNothingCanBeRevoked(t *testing.T) {
	tier.CI(t)
	l, replace := labWithNewSecret(t)
	app := &admin.UserSpec{Name: "app", Bucket: "team", AccessKey: "app", SecretKey: "secret-of-app"}
	l.must(admin.AddUser.Call(t.Context(), l.admin, app))
	replace("an-idle-secret")
	replace("the-new-secret")
	for _, key := range []string{"app", "ROOTKEY"} {
		l.must(admin.RevokeKey.Call(t.Context(), l.admin, admin.RevokeRequest{AccessKey: key}))
	}
	for _, c := range []struct {
		secret string
		want   int
	}{{"an-idle-secret", 403}, {"secret-of-app", 403}, {"a-fresh-secret", 200}} {
		replace(c.secret)
		if _, err := l.root.ListBuckets(t.Context(), &s3.ListBucketsInput{}); (err == nil) != (c.want == 200) {
			t.Errorf("S3 responds to %s with %v, want %d", c.secret, err, c.want)
		}
		if got := l.adminStatus(l.keys["root"], "/v1/workers"); got != c.want {
			t.Errorf("the admin API responds to %s with %d, want %d", c.secret, got, c.want)
		}
	}
}

func TestGeneratedRootCredentialsEndWhenOthersAreConfigured(t *testing.T) {
	var dir string
	var generated config.Credentials
	l := newLab(t, func(c *config.Config) {
		var err error
		dir = c.DataDir
		generated, _, err = config.EnsureCredentials(dir)
		testkit.Must(t, err)
	})
	if _, err := config.ReadCredentials(dir); err == nil || !strings.Contains(err.Error(), "have ended") {
		t.Errorf("got %v, want commands to learn that the file has no credentials", err)
	}
	l.must(admin.RevokeKey.Call(t.Context(), l.admin, admin.RevokeRequest{AccessKey: generated.AccessKey}))
	next, created, err := config.EnsureCredentials(dir) // as a start without the variables does
	if again, _ := config.ReadCredentials(dir); err != nil || !created || next.SecretKey == generated.SecretKey || again != next {
		t.Errorf("got created %v and %v, want new credentials in the file", created, err)
	}
}

func TestGeneratedRootCredentialsEndWhenTheirCopyIsRotated(t *testing.T) {
	tier.CI(t)
	var dir string
	_, replace := labWithNewSecret(t, func(c *config.Config) {
		dir = c.DataDir
		testkit.Must(t, config.PutCredentials(dir, config.Credentials{AccessKey: "ROOTKEY", SecretKey: "root-secret-key"}))
	})
	replace("the-new-secret")
	wait.Until(t, 10*time.Second, "the stored credentials end", func() bool {
		_, err := config.ReadCredentials(dir)
		return err != nil
	})
}

func TestRevokingAFormerRootKeyDoesNotLockOutItsSecret(t *testing.T) {
	l := newLab(t, func(c *config.Config) {
		testkit.Must(t, config.PutCredentials(c.DataDir, config.Credentials{AccessKey: "FORMER", SecretKey: "root-secret-key"}))
	})
	_, err := admin.RevokeKey.Call(t.Context(), l.admin, admin.RevokeRequest{AccessKey: "FORMER"})
	if err == nil || !strings.Contains(err.Error(), "has the same secret") {
		t.Errorf("got %v, want a refusal that names the shared secret", err)
	}
}
