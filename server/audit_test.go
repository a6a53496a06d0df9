package server_test

import (
	"bytes"
	"encoding/json"
	"maps"
	"net/http"
	"net/url"
	"regexp"
	"strings"
	"testing"

	"cairn/server/admin"
	"cairn/server/status"
	"cairn/test/testkit/sdktest"
)

// ask calls IAM or STS and returns the response, whatever its status is.
func (r *running) ask(service, key, secret, query string, form ...string) string {
	r.Helper()
	_, text := sdktest.Signer{Key: key, Secret: secret, Service: service}.PostForm(r, http.DefaultClient, r.s3+"/"+query, form...)
	return text
}

// records returns the records of calls with a name, newest first.
func (r *running) records(name string) (all []string) {
	r.Helper()
	found, err := admin.FindRecords.Call(r.Context(), r.admin, &status.AuditQuery{Action: name, Limit: 100})
	if err != nil {
		r.Fatal(err)
	}
	for _, one := range found.Records {
		var line bytes.Buffer
		if err := json.Compact(&line, one.Record); err != nil {
			r.Fatal(err)
		}
		all = append(all, line.String())
	}
	return all
}

// TestRecordsOfSecrets: no record contains a password, a secret key or a session token, wherever it was in a call.
func TestRecordsOfSecrets(t *testing.T) {
	r := run(t)
	if err := admin.EnableAudit.Call(t.Context(), r.admin, &status.Trail{File: true}); err != nil {
		t.Fatal(err)
	}
	const iam = "2010-05-08"
	root := func(query string, form ...string) string {
		t.Helper()
		return r.ask("iam", "ROOTKEY", "root-secret-key", query, form...)
	}
	part := func(text, name string) string {
		t.Helper()
		m := regexp.MustCompile("<" + name + ">(.*?)<").FindStringSubmatch(text)
		if m == nil {
			t.Fatalf("no %s in %s", name, text)
		}
		return m[1]
	}
	root("", "Version", iam, "Action", "CreateUser", "UserName", "eve")
	keys := root("", "Version", iam, "Action", "CreateAccessKey", "UserName", "eve")
	key, secret := part(keys, "AccessKeyId"), part(keys, "SecretAccessKey")
	root("", "Version", iam, "Action", "CreateLoginProfile", "UserName", "eve", "Password", "hush-Hush-1!")
	root("", "Version", iam, "Action", "UpdateLoginProfile", "UserName", "eve", "Password", "hush-Hush-2!")
	r.ask("iam", key, secret, "", "Version", iam, "Action", "ChangePassword", "OldPassword", "hush-Hush-2!", "NewPassword", "hush-Hush-3!")
	root("?Version=" + iam + "&Action=UpdateLoginProfile&UserName=eve&Password=hush-Hush-4")
	root("?Action=UpdateLoginProfile&UserName=eve&Password=hush-Hush-5") // no version, so the action is unknown
	session := r.ask("sts", key, secret, "", "Version", "2011-06-15", "Action", "GetSessionToken")
	token := part(session, "SessionToken")
	r.ask("sts", part(session, "AccessKeyId"), part(session, "SecretAccessKey"), "?X-Amz-Security-Token="+url.QueryEscape(token), "Version", "2011-06-15", "Action", "GetCallerIdentity")

	all := r.records("")
	text := strings.Join(all, "")
	for _, name := range []string{"CreateLoginProfile", "UpdateLoginProfile", "ChangePassword", "GetSessionToken", "GetCallerIdentity", "CreateAccessKey"} {
		if !strings.Contains(text, `"eventName":"`+name+`"`) {
			t.Errorf("no record of %s", name)
		}
	}
	for _, hush := range []string{"hush-", secret, token, url.QueryEscape(token), part(session, "SecretAccessKey"), "root-secret-key"} {
		for _, one := range all {
			if strings.Contains(one, hush) {
				t.Errorf("%q is in %s", hush, one)
			}
		}
	}
}

// TestRecordsOfAdmins: records of admin API calls name the caller, even if that was not root or the call was denied.
func TestRecordsOfAdmins(t *testing.T) {
	r := run(t)
	if err := admin.EnableAudit.Call(t.Context(), r.admin, &status.Trail{File: true}); err != nil {
		t.Fatal(err)
	}
	const iam = "2010-05-08"
	r.ask("iam", "ROOTKEY", "root-secret-key", "", "Version", iam, "Action", "CreateUser", "UserName", "olga")
	keys := r.ask("iam", "ROOTKEY", "root-secret-key", "", "Version", iam, "Action", "CreateAccessKey", "UserName", "olga")
	m := regexp.MustCompile("(?s)<AccessKeyId>(.*?)<.*<SecretAccessKey>(.*?)<").FindStringSubmatch(keys)
	if m == nil {
		t.Fatal(keys)
	}
	olga := &admin.Client{Base: r.admin.Base, AccessKey: m[1], SecretKey: m[2]}
	if _, err := admin.GetAudit.Call(t.Context(), olga, admin.None{}); err == nil {
		t.Error("no policy lets her in")
	}
	r.ask("iam", "ROOTKEY", "root-secret-key", "", "Version", iam, "Action", "PutUserPolicy", "UserName", "olga", "PolicyName", "all", "PolicyDocument",
		`{"Version":"2012-10-17","Statement":{"Effect":"Allow","Action":"cairn:*","Resource":"*"}}`)
	if _, err := admin.GetAudit.Call(t.Context(), olga, admin.None{}); err != nil {
		t.Error(err)
	}
	if _, err := admin.GetAudit.Call(t.Context(), r.admin, admin.None{}); err != nil {
		t.Error(err)
	}
	olga.SecretKey = "wrong"
	if _, err := admin.GetAudit.Call(t.Context(), olga, admin.None{}); err == nil {
		t.Error("a wrong secret is taken")
	}
	got := map[string]int{}
	for _, text := range r.records("GetAudit") {
		var one struct {
			UserIdentity struct{ Type, UserName string }
			ErrorCode    string
		}
		if err := json.Unmarshal([]byte(text), &one); err != nil {
			t.Fatal(err)
		}
		got[strings.TrimSpace(one.UserIdentity.Type+" "+one.UserIdentity.UserName+" "+one.ErrorCode)]++
	}
	if want := map[string]int{"IAMUser olga AccessDenied": 1, "IAMUser olga": 1, "Root root": 1, "AWSAccount  AccessDenied": 1}; !maps.Equal(got, want) {
		t.Errorf("got %v, want %v", got, want)
	}
}
