package server_test

import (
	"fmt"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
	"time"

	"cairn/server/admin"
	"cairn/server/migration/importer"
	"cairn/server/replication/site"
	"cairn/test/testkit/tier"
	"cairn/test/testkit/wait"
)

const everything = `{"Effect":"Allow","Action":"*","Resource":"*"}`

func (l *lab) adminOf(user string) *admin.Client {
	return &admin.Client{Base: l.admin.Base, AccessKey: l.keys[user][0], SecretKey: l.keys[user][1]}
}

func (l *lab) iamAs(user, action string, form ...string) string {
	return l.ask("iam", l.keys[user][0], l.keys[user][1], "", append(form, "Action", action, "Version", "2010-05-08")...)
}

func TestRevokingAKeyEndsWhatItCreatedInEveryAPI(t *testing.T) {
	tier.Integration(t)
	l, _ := serviceLab(t, "")
	ctx := t.Context()
	l.user("zoe", everything)
	l.secondKey("kept", "zoe")
	for _, name := range []string{"by-iam", "by-rotate", "by-apply"} {
		l.user(name, allOwn)
	}
	text := l.iamAs("zoe", "CreateAccessKey", "UserName", "by-iam")
	rotated, err := admin.CreateUserKey.Call(ctx, l.adminOf("zoe"), "by-rotate")
	l.must(nil, err)
	added, err := admin.AddUser.Call(ctx, l.adminOf("zoe"), &admin.UserSpec{Name: "added", Bucket: "team"})
	l.must(nil, err)
	l.must(admin.PutUserKey.Call(ctx, l.adminOf("zoe"), &admin.UserKeySpec{User: "by-apply", AccessKey: "applied", SecretKey: "any-secret"}))
	l.mc(l.keys["zoe"][0], l.keys["zoe"][1]).call(200, "PUT add-service-account", `!{"accessKey":"by-mc","secretKey":"any-secret"}`)
	l.iamAs("zoe", "CreateLoginProfile", "UserName", "by-iam", "Password", "Correct-horse 1")
	byPassword, _ := l.signIn("by-iam", "Correct-horse 1")
	links := []shareLink{l.browserOf("zoe").shares(200, "team", ""), byPassword.shares(200, "team", "")}
	kept, url := l.browserOf("kept").shares(200, "team", ""), l.presignedBySession("Action", "GetSessionToken")
	check := func(status int) {
		t.Helper()
		for _, l.keys["it"] = range [][2]string{l.keys["zoe"], {element(t, text, "AccessKeyId"), element(t, text, "SecretAccessKey")},
			{rotated.AccessKey, rotated.SecretKey}, {added.AccessKey, added.SecretKey}, {"applied", "any-secret"}, {"by-mc", "any-secret"}} {
			l.wants(status, "it", "GET", "/team/a", nil)
		}
		for _, link := range links {
			l.visits(status, link, "a")
		}
		if got := l.statusOf(http.Get(url)); (got == 200) != (status == 200) {
			t.Errorf("the URL of a session gets %d, but its key %d", got, status)
		}
		for _, name := range []string{"kept", "svc", "by-iam"} {
			l.wants(200, name, "GET", "/team/a", nil)
		}
		l.visits(200, kept, "a")
	}
	l.user("clerk", everything+`,{"Effect":"Deny","Action":"iam:*","Resource":"arn:aws:iam::*:user/added"}`)
	for as, key := range map[string]string{"clerk": l.keys["zoe"][0], "root": "ROOTKEY", "kept": "mistyped"} {
		if _, err := admin.RevokeKey.Call(ctx, l.adminOf(as), admin.RevokeRequest{AccessKey: key}); err == nil {
			t.Errorf("%s has revoked %s, want an error", as, key)
		}
	}
	for i, status := range []int{200, 403} {
		out, err := admin.RevokeKey.Call(ctx, l.admin, admin.RevokeRequest{AccessKey: l.keys["zoe"][0], Plan: i == 0})
		if err != nil || len(out.Credentials) != 7 {
			t.Errorf("got %+v, %v, want six keys and a password", out, err)
		}
		check(status)
	}
}

func TestRevokingAKeyStopsItsReplicationRules(t *testing.T) {
	tier.Integration(t)
	l, _ := twoLabs(t)
	text := l.iam("CreateAccessKey") // of the account itself
	l.keys["own"] = [2]string{element(t, text, "AccessKeyId"), element(t, text, "SecretAccessKey")}
	l.user("zoe", mayAddRules+allOwn)
	for _, author := range []string{"zoe", "own"} {
		l.must(nil, l.putRules(author, "team", ruleTo("team", "")))
		before := l.sends(author + "/before")
		l.must(admin.RevokeKey.Call(t.Context(), l.admin, admin.RevokeRequest{AccessKey: l.keys[author][0]}))
		if after := l.sends(author + "/after"); before != "COMPLETED" || after != "FAILED" {
			t.Errorf("%s: got %s and %s, want COMPLETED and FAILED", author, before, after)
		}
	}
}

func TestRevokingAKeyEndsTheKeysOfItsImport(t *testing.T) {
	tier.Integration(t)
	l := newLab(t)
	old := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if w.Header().Set("Server", "SeaweedFS 3.9"); r.URL.Path != "/" {
			w.WriteHeader(http.StatusNotFound)
			return
		}
		fmt.Fprint(w, "<ListAllMyBucketsResult><Buckets></Buckets></ListAllMyBucketsResult>")
	}))
	defer old.Close()
	l.user("zoe", everything)
	options := importer.Options{Site: site.Site{Endpoint: old.URL, Plaintext: true, AccessKey: "imported"}, SecretKey: "any-secret"}
	l.must(nil, admin.StartImport.Call(t.Context(), l.adminOf("zoe"), options))
	works := func() bool {
		return strings.Contains(l.ask("sts", "imported", "any-secret", "", "Action", "GetCallerIdentity", "Version", "2011-06-15"), "<Arn>")
	}
	wait.Until(t, time.Minute, "the imported key to work", works)
	l.must(admin.RevokeKey.Call(t.Context(), l.admin, admin.RevokeRequest{AccessKey: l.keys["zoe"][0]}))
	if works() {
		t.Error("the imported key works, want it to end with the key that started the import")
	}
	l.wantStopped(site.OldStore)
	l.must(nil, admin.StartImport.Call(t.Context(), l.admin, options))
	l.wantStopped()
}

func TestActivatingAKeyEnablesNoUser(t *testing.T) {
	l, _ := serviceLab(t, "")
	l.iam("UpdateAccessKey", "UserName", "zoe", "AccessKeyId", l.keys["zoe"][0], "Status", "Inactive")
	l.must(nil, admin.DisableUser.Call(t.Context(), l.admin, admin.UserSelector{Name: "zoe"}))
	l.iam("UpdateAccessKey", "UserName", "zoe", "AccessKeyId", l.keys["zoe"][0], "Status", "Active")
	l.must(nil, admin.EnableUser.Call(t.Context(), l.admin, admin.UserSelector{Name: "zoe", AccessKey: l.keys["zoe"][0], KeyOnly: true}))
	l.wants(403, "zoe", "GET", "/team/a", nil)
	l.wants(403, "svc", "GET", "/team/a", nil)
	l.must(nil, admin.EnableUser.Call(t.Context(), l.admin, admin.UserSelector{Name: "zoe"}))
	l.wants(200, "zoe", "GET", "/team/a", nil)
}

func TestCredentialsOfAServiceAccountNeedThePermissionForItsParent(t *testing.T) {
	l, m := serviceLab(t, "")
	m.call(200, "PUT add-service-account", `!{"accessKey":"ofroot","secretKey":"any-secret"}`)
	l.user("clerk", `{"Effect":"Allow","Action":"*","NotResource":"arn:aws:iam::*:user/zoe"}`)
	for _, name := range []string{"svc", "ofroot"} {
		text := l.iamAs("clerk", "CreateAccessKey", "UserName", name) + l.iamAs("clerk", "CreateLoginProfile", "UserName", name, "Password", "Correct-horse 1")
		if _, err := admin.CreateUserKey.Call(t.Context(), l.adminOf("clerk"), name); err == nil || strings.Count(text, "<Code>AccessDenied") != 2 {
			t.Errorf("%s: got %v and %s, want three denials", name, err, text)
		}
	}
	l.user("clerk", everything)
	element(t, l.iamAs("clerk", "CreateAccessKey", "UserName", "svc"), "SecretAccessKey")
}
