package server_test

import (
	"io"
	"net/http"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/aws/aws-sdk-go-v2/aws"
	"github.com/aws/aws-sdk-go-v2/service/s3"

	"cairn/s3api/wire/routing"
	"cairn/server"
	"cairn/test/testkit/sdktest"
)

// everyRoute checks that the routes of an API whose paths contain part match a list.
func everyRoute(t *testing.T, api routing.API, part string, listed []string) {
	t.Helper()
	found := map[string]bool{}
	for _, r := range server.Routes() {
		if r.API != api || !strings.Contains(r.Pattern, part) {
			continue
		}
		route := strings.Replace(r.Pattern, " ", "", 1)
		if found[route] = true; !slices.Contains(listed, route) {
			t.Errorf("%s: does %s reveal or change credentials? Add it to one of the lists", api, r.Pattern)
		}
	}
	for _, route := range listed {
		if !found[route] {
			t.Errorf("%s is no route any more", route)
		}
	}
}

// TestCredentialRoutes: a user who is allowed to use the admin API, but not IAM, cannot read, create or change any
// credentials there. Every route of the admin API is in one of the two lists.
func TestCredentialRoutes(t *testing.T) {
	credentials := []struct{ route, path, body string }{
		{"POST /v1/users", "/v1/users", `{"name":"new","bucket":"photos"}`},
		{"POST /v1/users/{name}/keys", "/v1/users/boss/keys", ""},
		{"PUT /v1/userkeys", "/v1/userkeys", `{"user":"boss","access_key":"chosen","secret_key":"chosen-secret"}`},
		{"PUT /v1/userkeys", "/v1/userkeys", `{"user":"boss","access_key":"chosen","secret_key":"chosen-secret","plan":true}`},
		{"POST /v1/apply/revocation", "/v1/apply/revocation", `{"user":"boss","access_key":"chosen","secret_key":"chosen-secret"}`},
		{"POST /v1/userkeys/revoke", "/v1/userkeys/revoke?key=KEY", ""},
		{"GET /v1/userkeys/revoke", "/v1/userkeys/revoke?key=KEY", ""},
		{"POST /v1/users/{name}/password", "/v1/users/boss/password", ""},
		{"POST /v1/users/{name}/enable", "/v1/users/boss/enable", ""},
		{"POST /v1/users/{name}/disable", "/v1/users/boss/disable?key=KEY", ""},
		{"DELETE /v1/users/{name}", "/v1/users/boss?key=KEY", ""},
		{"DELETE /v1/users/{name}", "/v1/users/boss", ""},
		{"POST /v1/mappings", "/v1/mappings?provider=https://127.0.0.1&external=x&group=bosses&role=r", ""},
		{"PUT /v1/ldap", "/v1/ldap", "{}"},
		{"DELETE /v1/ldap", "/v1/ldap", ""},
		{"POST /v1/cluster/token", "/v1/cluster/token", ""},
		{"GET /v1/backup/metadata", "/v1/backup/metadata", ""},
		{"POST /v1/backup/key", "/v1/backup/key", ""},
		{"POST /v1/backup/relink", "/v1/backup/relink", ""},
		{"POST /v1/backup/release", "/v1/backup/release", ""},
		{"PUT /v1/backup/offsite", "/v1/backup/offsite", "{}"},
		{"GET /v1/backup/offsite", "/v1/backup/offsite", ""},
		{"DELETE /v1/backup/offsite", "/v1/backup/offsite", ""},
		{"GET /v1/backup/rounds", "/v1/backup/rounds", ""},
		{"DELETE /v1/backup/writers/{name}", "/v1/backup/writers/000000000000", ""},
		{"PUT /v1/media/offsite", "/v1/media/offsite", "{}"},
		{"POST /v1/keysbackup", "/v1/keysbackup", ""},
		{"PUT /v1/sites/{name}", "/v1/sites/east", "{}"},
		{"DELETE /v1/sites/{name}", "/v1/sites/east", ""},
		{"GET /v1/mirror", "/v1/mirror", ""},
		{"POST /v1/mirror", "/v1/mirror", ""},
		{"POST /v1/import/plan", "/v1/import/plan", "{}"},
		{"POST /v1/import/start", "/v1/import/start", "{}"},
	}
	others := strings.Fields(`GET/v1/status POST/v1/verify POST/v1/cluster/leave POST/v1/recover POST/v1/rejoin
POST/v1/cluster/finalize POST/v1/cluster/rotate-ca POST/v1/cluster/moves
		POST/v1/drives/replace POST/v1/drives/retire POST/v1/ranges/split GET/v1/lifecycle POST/v1/lifecycle/simulate GET/v1/usage GET/v1/inventory GET/v1/auth/explain GET/v1/encrypt POST/v1/encrypt
		GET/v1/cluster/zone POST/v1/cluster/zone GET/v1/drives/zone POST/v1/drives/zone POST/v1/aside/free GET/v1/workers
		GET/v1/limits POST/v1/limits GET/v1/bucket/history POST/v1/bucket/history GET/v1/bucket/purge POST/v1/bucket/purge
		GET/v1/bucket/links DELETE/v1/bucket/links
		GET/v1/public-url PUT/v1/public-url GET/v1/usage/report GET/v1/usage/csv GET/v1/trace POST/v1/doctor
		GET/v1/alarms PUT/v1/alarms POST/v1/alarms/acknowledge POST/v1/alarms/silence GET/v1/traffic GET/v1/users GET/v1/users/{name} GET/v1/audit PUT/v1/audit DELETE/v1/audit POST/v1/audit/records
		GET/v1/events/targets PUT/v1/events/targets DELETE/v1/events/targets/{name} POST/v1/events/targets/{name}/test GET/v1/events/status GET/v1/events/stream GET/v1/events/dead POST/v1/events/replay
		DELETE/v1/events/targets/{name}/dead
		GET/v1/sites POST/v1/sites/{name}/test GET/v1/replication GET/v1/replication/gaps GET/v1/replication/plan GET/v1/replication/hold POST/v1/replication/hold POST/v1/replication/rules POST/v1/replication/deletes POST/v1/replication/resync POST/v1/replication/verify
		GET/v1/bucket/changes GET/v1/bucket/past GET/v1/bucket/restore/plan GET/v1/bucket/restore POST/v1/bucket/restore POST/v1/bucket/restore/cancel
		GET/v1/mappings DELETE/v1/mappings GET/v1/caller PUT/v1/apply/lease POST/v1/events/compare POST/v1/replication/check
		GET/v1/ldap POST/v1/ldap/test POST/v1/ldap/sync POST/v1/secondary/await
		GET/v1/homes GET/v1/failover POST/v1/failover GET/v1/import GET/v1/import/report POST/v1/import/switched POST/v1/import/compare POST/v1/import/finish POST/v1/import/cancel
		GET/v1/media POST/v1/media GET/v1/protection POST/v1/protection GET/v1/keys POST/v1/keys GET/v1/keys/{name} POST/v1/keys/{name}/{change} PUT/v1/keyservices DELETE/v1/keyservices/{name} GET/v1/keysbackup PUT/v1/keysbackup`)
	for _, c := range credentials {
		others = append(others, strings.Replace(c.route, " ", "", 1))
	}
	everyRoute(t, routing.Admin, "/v1/", others)
	// The console's api/iam and api/admin pass requests on to IAM and the admin API, which decide. A session needs a key
	// or a password. Links never show more than their creator can read.
	everyRoute(t, routing.Console, "/api/", strings.Fields(`POST/api/session GET/api/session DELETE/api/session POST/api/login GET/api/login /api/s3 POST/api/iam /api/admin/
		GET/api/file GET/api/zip POST/api/zip POST/api/share GET/api/links POST/api/links DELETE/api/links/{id} GET/api/object PUT/api/object POST/api/copy GET/api/access POST/api/allowed GET/api/policy POST/api/policy
		GET/api/search GET/api/usage POST/api/empty`))

	r := run(t)
	const iam = "2010-05-08"
	do := func(action string, form ...string) string {
		t.Helper()
		text := r.ask("iam", "ROOTKEY", "root-secret-key", "", append([]string{"Version", iam, "Action", action}, form...)...)
		if strings.Contains(text, "<Error>") {
			t.Fatal(action, text)
		}
		return text
	}
	part := func(text, name string) string {
		return regexp.MustCompile("<" + name + ">(.*?)<").FindStringSubmatch(text)[1]
	}
	const arn = "arn:aws:iam::aws:policy/"
	allow := func(statements string) string { return `{"Version":"2012-10-17","Statement":[` + statements + `]}` }
	do("CreateGroup", "GroupName", "bosses")
	do("CreateUser", "UserName", "boss")
	do("AttachUserPolicy", "UserName", "boss", "PolicyArn", arn+"AdministratorAccess")
	bossKey := part(do("CreateAccessKey", "UserName", "boss"), "AccessKeyId")
	who := map[string][2]string{}
	for name, how := range map[string][]string{
		"power":   {"AttachUserPolicy", "PolicyArn", arn + "PowerUserAccess"},
		"denied":  {"PutUserPolicy", "PolicyName", "p", "PolicyDocument", allow(`{"Effect":"Allow","Action":"*","Resource":"*"},{"Effect":"Deny","Action":"iam:*","Resource":"*"}`)},
		"bounded": {"AttachUserPolicy", "PolicyArn", arn + "AdministratorAccess"},
		"changer": {"PutUserPolicy", "PolicyName", "p", "PolicyDocument", allow(`{"Effect":"Allow","Action":"cairn:ChangeUsers","Resource":"*"}`)},
		"admin":   {"AttachUserPolicy", "PolicyArn", arn + "AdministratorAccess"},
	} {
		do("CreateUser", "UserName", name)
		do(how[0], append([]string{"UserName", name}, how[1:]...)...)
		if name == "bounded" {
			do("PutUserPermissionsBoundary", "UserName", name, "PermissionsBoundary", arn+"PowerUserAccess")
		}
		keys := do("CreateAccessKey", "UserName", name)
		who[name] = [2]string{part(keys, "AccessKeyId"), part(keys, "SecretAccessKey")}
	}
	ask := func(as, method, path, body string) (int, string) {
		t.Helper()
		req, err := http.NewRequestWithContext(t.Context(), method, r.admin.Base+path, strings.NewReader(body))
		if err != nil {
			t.Fatal(err)
		}
		sdktest.SignAdmin(t, req, who[as][0], who[as][1])
		resp, err := http.DefaultClient.Do(req)
		if err != nil {
			t.Fatal(err)
		}
		defer resp.Body.Close()
		text, err := io.ReadAll(resp.Body)
		if err != nil {
			t.Fatal(err)
		}
		return resp.StatusCode, string(text)
	}
	if _, err := r.as("ROOTKEY", "root-secret-key").CreateBucket(t.Context(), &s3.CreateBucketInput{Bucket: aws.String("photos")}); err != nil {
		t.Fatal(err)
	}
	for _, c := range credentials {
		method, _, _ := strings.Cut(c.route, " ")
		path := strings.Replace(c.path, "KEY", bossKey, 1)
		for _, name := range []string{"power", "denied", "bounded", "changer"} {
			if code, text := ask(name, method, path, c.body); code != http.StatusForbidden {
				t.Errorf("%s %s as %s: %d %s", method, path, name, code, text)
			}
		}
	}
	for _, name := range []string{"power", "bounded"} { // actions that their policies do allow
		if code, text := ask(name, "GET", "/v1/users/boss", ""); code != http.StatusOK || !strings.Contains(text, bossKey) {
			t.Errorf("as %s: %d %s", name, code, text)
		}
	}
	if code, text := ask("admin", "POST", "/v1/users/boss/keys", ""); code != http.StatusOK || !strings.Contains(text, "secret_key") {
		t.Errorf("as an administrator: %d %s", code, text)
	}
}
