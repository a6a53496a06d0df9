package server_test

import (
	"bytes"
	"crypto/sha256"
	"encoding/hex"
	"io"
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/aws/aws-sdk-go-v2/aws"
	v4 "github.com/aws/aws-sdk-go-v2/aws/signer/v4"
	"github.com/aws/aws-sdk-go-v2/service/s3"

	"cairn/s3api/minio/miniocrypt"
	"cairn/server/admin"
	"cairn/server/status"
	"cairn/test/testkit"
)

// mc makes admin calls as MinIO's client does.
type mc struct {
	*running
	key, secret string
	hash        string // replaces the hash of the body
}

func (r *running) mc(key, secret string) mc { return mc{running: r, key: key, secret: secret} }

// call sends "METHOD CALL?QUERY", and checks the status and that the decrypted response contains all of want. A body
// that begins with ! is encrypted.
func (m mc) call(status int, request, text string, want ...string) {
	m.Helper()
	method, call, _ := strings.Cut(request, " ")
	body, err := []byte(text), error(nil)
	if plain, is := strings.CutPrefix(text, "!"); is {
		body, err = miniocrypt.Encrypt(m.secret, []byte(plain))
	}
	m.must(nil, err)
	req, err := http.NewRequestWithContext(m.Context(), method, m.s3+"/minio/admin/v3/"+call, bytes.NewReader(body))
	m.must(nil, err)
	if method == "PUT" && text == "" {
		req.Body = io.NopCloser(strings.NewReader("")) // without a length
	}
	sum := sha256.Sum256(body)
	if m.hash == "" {
		m.hash = hex.EncodeToString(sum[:])
	}
	req.Header.Set("X-Amz-Content-Sha256", m.hash)
	if m.key != "" {
		m.must(nil, v4.NewSigner().SignHTTP(m.Context(), aws.Credentials{AccessKeyID: m.key, SecretAccessKey: m.secret}, req, m.hash, "s3", "", time.Now()))
	}
	resp, err := http.DefaultClient.Do(req)
	m.must(nil, err)
	defer resp.Body.Close()
	got, err := io.ReadAll(resp.Body)
	m.must(nil, err)
	if len(got) > 32 && got[32] == 2 { // the algorithm, which no JSON contains
		got, err = miniocrypt.Decrypt(m.secret, got)
		m.must(nil, err)
	}
	for _, text := range append(want, "") {
		if resp.StatusCode != status || !bytes.Contains(got, []byte(text)) {
			m.Fatalf("%s as %s: %s %s, want %d with %s", request, m.key, resp.Status, got, status, text)
		}
	}
}

func (r *running) must(_ any, err error) { r.Helper(); testkit.Must(r, err) }

// writes checks the error code with which a key writes an object.
func (r *running) writes(key, secret, want string) {
	r.Helper()
	if got := put(r.Context(), r.as(key, secret), "data", "key"); got != want {
		r.Fatalf("a write with %s: %q, want %q", key, got, want)
	}
}

const (
	attach   = "POST idp/builtin/policy/attach"
	writeDoc = `{"Version":"2012-10-17","Statement":[{"Effect":"Allow","Action":["s3:PutObject"],"Resource":["arn:aws:s3:::data/*"]}]}`
	readDoc  = `{"Version":"2012-10-17","Statement":[{"Effect":"Allow","Action":["s3:GetObject"],"Resource":["arn:aws:s3:::data/*"]}]}`
)

// prepared returns root's client of a store with the bucket data and the user app, who has no permissions.
func prepared(t *testing.T) mc {
	root := run(t, compat).mc("ROOTKEY", "root-secret-key")
	root.must(root.as(root.key, root.secret).CreateBucket(t.Context(), &s3.CreateBucketInput{Bucket: aws.String("data")}))
	root.call(200, "PUT add-user?accessKey=app", `!{"secretKey":"app-secret","status":"enabled"}`)
	return root
}

// The calls of a script have their effect on S3, even if the script runs twice.
func TestMinIOAdminCallsTakeEffectAndCanBeRepeated(t *testing.T) {
	m := prepared(t)
	m.writes("app", "app-secret", "AccessDenied")
	for _, attached := range []int{200, 400} {
		m.call(200, "PUT add-user?accessKey=app", `!{"secretKey":"new-secret","status":"enabled"}`)
		m.call(200, "PUT add-canned-policy?name=write", writeDoc)
		m.call(attached, attach, `!{"policies":["write","readonly"],"user":"app"}`)
	}
	m.writes("app", "app-secret", "SignatureDoesNotMatch")
	m.writes("app", "new-secret", "")
	m.call(200, "GET list-users", "", `{"app":{"policyName":"readonly,write","status":"enabled"`)
	m.call(200, "GET list-remote-targets?bucket=photos&type=", "", "[]")
	m.call(200, "GET info-canned-policy?name=write&v=2", "", `"Policy":`+writeDoc)
	m.call(200, "GET list-canned-policies", "", `"consoleAdmin":{"Version"`, `"write":`+writeDoc)
	m.call(200, "GET idp/builtin/policy-entities?policy=write", "", `"policyMappings":[{"policy":"write","users":["app"]`)
	m.call(400, "DELETE remove-canned-policy?name=write", "", "XMinioIAMPolicyInUse")
	m.call(404, attach, `!{"policies":["missing"],"user":"app"}`, "XMinioAdminNoSuchPolicy")
	m.call(404, attach, `!{"policies":["write"],"group":"missing"}`, "XMinioAdminNoSuchGroup")

	m.call(200, "PUT add-service-account", `!{"targetUser":"app","accessKey":"svc","secretKey":"svc-secret","policy":`+readDoc+`}`, `"accessKey":"svc"`)
	m.writes("svc", "svc-secret", "AccessDenied")
	m.call(204, "POST update-service-account?accessKey=svc", `!{"newName":"kept limit"}`)
	m.writes("svc", "svc-secret", "AccessDenied")
	m.call(204, "POST update-service-account?accessKey=svc", `!{"newPolicy":`+writeDoc+`}`)
	m.writes("svc", "svc-secret", "")
	m.call(200, "GET info-service-account?accessKey=svc", "", `"parentUser":"app"`, `"name":"kept limit"`)
	m.call(200, "PUT add-service-account", `!{"targetUser":"ROOTKEY","accessKey":"of-root","secretKey":"svc-secret"}`)
	m.writes("of-root", "svc-secret", "")
	m.call(200, "GET list-access-keys-bulk?all=true&listType=all", "", `"ROOTKEY":{"serviceAccounts":[{"accessKey":"of-root"`, `"app":{"serviceAccounts":[{"accessKey":"svc"`)
	m.call(204, "DELETE delete-service-account?accessKey=of-root", "")
	m.writes("of-root", "svc-secret", "InvalidAccessKeyId")

	m.call(200, "PUT set-user-status?accessKey=app&status=disabled", "")
	m.writes("svc", "svc-secret", "AccessDenied")
	m.call(200, "PUT set-user-status?accessKey=app&status=enabled", "")
	m.call(200, "POST idp/builtin/policy/detach", `!{"policies":["write"],"user":"app"}`, `"policiesDetached":["write"]`)
	m.writes("app", "new-secret", "AccessDenied")
	m.call(200, "PUT update-group-members", `{"group":"team","members":["app"]}`)
	m.call(200, "PUT set-user-or-group-policy?policyName=readwrite&userOrGroup=team&isGroup=true", "")
	m.writes("app", "new-secret", "")
	m.call(200, "PUT set-group-status?group=team&status=disabled", "")
	m.writes("app", "new-secret", "AccessDenied")
	m.call(200, "GET group?group=team", "", `"status":"disabled","members":["app"],"policy":"readwrite"`)
	m.call(400, "PUT update-group-members", `{"group":"team","isRemove":true}`, "XMinioAdminGroupNotEmpty")
	m.call(200, "DELETE remove-user?accessKey=app", "")
	m.writes("svc", "svc-secret", "InvalidAccessKeyId")
	m.call(404, "GET user-info?accessKey=app", "", "XMinioAdminNoSuchUser")
	m.call(200, "PUT update-group-members", `{"group":"team","isRemove":true}`)
	m.call(200, "GET groups", "", "[]")
	m.call(200, "GET info", "", `"onlineDisks":1`, `"buckets":{"count":1}`)
}

func TestMinIOQuotaCallsLimitABucket(t *testing.T) {
	const set, get = "PUT set-bucket-quota?bucket=data", "GET get-bucket-quota?bucket=data"
	m := prepared(t)
	upload := func() error {
		_, err := m.as(m.key, m.secret).PutObject(t.Context(), &s3.PutObjectInput{Bucket: aws.String("data"), Key: aws.String("k"), Body: strings.NewReader("1234")})
		return err
	}
	m.call(200, set, `{"quota":3,"size":0,"rate":0,"requests":0,"quotatype":"hard"}`)
	m.call(200, attach, `!{"policies":["readwrite"],"user":"app"}`)
	m.mc("app", "app-secret").call(403, set, "{}", "cairn:ChangeLimits")
	m.call(400, set, `{"quota":9,"quotatype":"fifo"}`, "hard")
	m.call(404, set+"x", "{}", "NoSuchBucket")
	m.call(200, get, "", `"quota":3,"size":3`, `"quotatype":"hard"`)
	if err := upload(); err == nil || !strings.Contains(err.Error(), "XMinioAdminBucketQuotaExceeded") {
		t.Errorf("an upload above the quota: %v, want MinIO's error", err)
	}
	m.call(200, set, `{"quota":0,"size":0,"rate":0,"requests":0}`)
	m.call(200, get, "", `{"quota":0,"size":0,"rate":0,"requests":0}`)
	m.must(nil, upload())
}

func TestMinIOAdminRejectsInvalidCalls(t *testing.T) {
	m := prepared(t)
	m.call(400, "PUT add-user?accessKey=new", `{"secretKey":"not-encrypted-but-long-enough-to-be-taken-for-it"}`, "cannot be decrypted")
	m.call(400, "PUT add-user?accessKey=new", `!{"secretKey":"short"}`, "secret key")
	m.call(400, "PUT add-user?accessKey=new&accessKey=other", `!{"secretKey":"long-enough"}`, "twice")
	m.call(400, "PUT add-user?accessKey=ANNKEY", `!{"secretKey":"long-enough"}`, "another account")
	m.call(400, "PUT add-canned-policy?name=p", "no policy")
	m.call(400, "PUT add-service-account", `!{"expiration":"2001-01-01T00:00:00Z"}`, "future")
	m.mc("", "").call(403, "GET list-users", "")
	m.mc("ROOTKEY", "another-secret").call(403, "GET list-users", "", "SignatureDoesNotMatch")
	mc{m.running, m.key, m.secret, "UNSIGNED-PAYLOAD"}.call(403, "PUT add-canned-policy?name=p", writeDoc, "covers")
	mc{m.running, m.key, m.secret, strings.Repeat("0", 64)}.call(400, "PUT add-canned-policy?name=p", writeDoc, "XAmzContentSHA256Mismatch")
	m.call(404, "GET info-canned-policy?name=p", "")
	m.call(404, "GET user-info?accessKey=new", "")

	ann := m.mc("ANNKEY", "ann-secret-key") // another account sees only its own users, and not the store
	ann.call(404, "DELETE remove-user?accessKey=app", "")
	ann.call(400, "PUT add-user?accessKey=app", `!{"secretKey":"taken-over"}`)
	ann.call(404, "PUT add-service-account", `!{"targetUser":"ROOTKEY"}`)
	ann.call(403, "GET info", "")
	run(t).mc("ROOTKEY", "root-secret-key").call(501, "GET list-users", "", "cairn user", "--compat minio")
}

// Each call needs the actions of IAM for what it does, and a Deny of any of them stops it.
func TestMinIOAdminCallsNeedTheirIAMActions(t *testing.T) {
	m := prepared(t)
	m.call(200, "PUT add-user?accessKey=admin", `!{"secretKey":"admin-secret"}`)
	m.call(200, attach, `!{"policies":["consoleAdmin"],"user":"admin"}`)
	deny := func(statement string) {
		if got := m.ask("iam", m.key, m.secret, "", "Version", "2010-05-08", "Action", "PutUserPolicy", "UserName", "admin", "PolicyName", "deny",
			"PolicyDocument", `{"Version":"2012-10-17","Statement":{"Effect":"Deny",`+statement+`}}`); strings.Contains(got, "<Error>") {
			t.Fatalf("got %s, want the Deny policy to be accepted", got)
		}
	}
	admin, app := m.mc("admin", "admin-secret"), m.mc("app", "app-secret")
	for _, c := range []struct {
		status                 int
		request, body, actions string
	}{
		{200, "GET info", "", "cairn:GetStatus"},
		{200, "PUT add-user?accessKey=new", `!{"secretKey":"new-secret"}`, "iam:CreateUser iam:CreateAccessKey iam:UpdateAccessKey"},
		{200, "PUT set-user-status?accessKey=new&status=disabled", "", "iam:UpdateAccessKey"},
		{200, "GET user-info?accessKey=app", "", "iam:GetUser"},
		{200, "GET list-users", "", "iam:ListUsers"},
		{200, "PUT add-canned-policy?name=p", writeDoc, "iam:CreatePolicy iam:CreatePolicyVersion"},
		{200, "GET info-canned-policy?name=p", "", "iam:GetPolicy iam:GetPolicyVersion"},
		{200, "GET list-canned-policies", "", "iam:ListPolicies"},
		{200, attach, `!{"policies":["p"],"user":"new"}`, "iam:AttachUserPolicy"},
		{200, "PUT set-user-or-group-policy?policyName=readonly&userOrGroup=new", "", "iam:AttachUserPolicy iam:DetachUserPolicy"},
		{200, "PUT update-group-members", `{"group":"g","members":["new"]}`, "iam:CreateGroup iam:AddUserToGroup"},
		{200, attach, `!{"policies":["p"],"group":"g"}`, "iam:AttachGroupPolicy"},
		{200, "PUT set-group-status?group=g&status=disabled", "", "iam:UpdateGroup iam:DetachGroupPolicy"},
		{200, "POST idp/builtin/policy/detach", `!{"policies":["p"],"group":"g"}`, "iam:DetachGroupPolicy"},
		{200, "GET group?group=g", "", "iam:GetGroup"},
		{200, "GET groups", "", "iam:ListGroups"},
		{200, "GET idp/builtin/policy-entities", "", "iam:ListUsers iam:ListGroups"},
		{200, "PUT update-group-members", `{"group":"g","members":["new"],"isRemove":true}`, "iam:RemoveUserFromGroup"},
		{200, "PUT update-group-members", `{"group":"g","isRemove":true}`, "iam:DeleteGroup"},
		{200, "DELETE remove-canned-policy?name=p", "", "iam:DeletePolicy"},
		{200, "PUT add-service-account", `!{"targetUser":"app","accessKey":"svc"}`, "iam:CreateUser iam:CreateAccessKey"},
		{204, "POST update-service-account?accessKey=svc", `!{"newStatus":"off"}`, "iam:CreateAccessKey iam:UpdateAccessKey"},
		{200, "GET info-access-key?accessKey=svc", "", "iam:ListAccessKeys"},
		{200, "GET list-service-accounts?user=app", "", "iam:ListAccessKeys"},
		{200, "GET list-access-keys-bulk?all=true", "", "iam:ListUsers iam:ListAccessKeys"},
		{204, "DELETE delete-service-account?accessKey=svc", "", "iam:DeleteAccessKey"},
		{200, "DELETE remove-user?accessKey=new", "", "iam:DeleteUser iam:DeleteAccessKey"},
	} {
		app.call(403, c.request, c.body)
		for action := range strings.FieldsSeq(c.actions) {
			deny(`"Action":"` + action + `","Resource":"*"`)
			admin.call(403, c.request, c.body)
		}
		deny(`"Action":"s3:*","Resource":"*"`)
		admin.call(c.status, c.request, c.body)
	}

	// Root's permissions, and those of a user whose keys are denied, cannot be obtained through a service account.
	m.call(200, "PUT add-service-account", `!{"accessKey":"of-root"}`)
	m.call(200, "PUT add-service-account", `!{"accessKey":"of-app","targetUser":"app"}`)
	deny(`"Action":"iam:*","Resource":"arn:aws:iam::*:user/app"`)
	for parent, key := range map[string]string{"ROOTKEY": "of-root", "app": "of-app"} {
		admin.call(403, "PUT add-service-account", `!{"targetUser":"`+parent+`"}`)
		admin.call(403, "POST update-service-account?accessKey="+key, `!{"newSecretKey":"taken-over"}`)
		admin.call(400, "PUT add-user?accessKey="+key, `!{"secretKey":"taken-over"}`)
	}
	deny(`"Action":"iam:Attach*","Resource":"*","Condition":{"ArnLike":{"iam:PolicyARN":["arn:aws:iam::*:policy/readwrite","arn:aws:iam::aws:policy/AdministratorAccess"]}}`)
	admin.call(403, attach, `!{"policies":["readonly","readwrite"],"user":"app"}`)
	admin.call(403, attach, `!{"policies":["AdministratorAccess"],"user":"app"}`)
	admin.call(200, attach, `!{"policies":["readonly"],"user":"app"}`)
}

// Records name the caller and what was changed or denied, but no secret.
func TestMinIOAdminRecordsNameTheCallerButNoSecret(t *testing.T) {
	m := prepared(t)
	m.must(nil, admin.EnableAudit.Call(t.Context(), m.admin, &status.Trail{File: true}))
	m.call(200, "PUT add-user?accessKey=new&secretKey=hush-query", `!{"secretKey":"hush-user"}`)
	m.mc("ROOTKEY", "hush-wrong").call(403, "PUT add-user?accessKey=new&secretKey=hush-query", "")
	m.call(200, "PUT add-service-account", `!{"targetUser":"new","accessKey":"svc","secretKey":"hush-service"}`)
	m.call(204, "POST update-service-account?accessKey=svc", `!{"newSecretKey":"hush-changed"}`)
	m.call(200, attach, `!{"policies":["readonly"],"user":"new"}`)
	m.mc("app", "app-secret").call(403, "DELETE remove-user?accessKey=new", "")
	for name, want := range map[string][]string{
		"AddUser":           {`"eventSource":"minio.cairn"`, `"accessKey":"new"`, `"readOnly":false`, `"errorCode":"SignatureDoesNotMatch"`},
		"AddServiceAccount": {`"accessKey":"svc","targetUser":"new"`},
		"AttachPolicies":    {`"policies":"readonly","user":"new"`},
		"RemoveUser":        {`:user/app"`, `"errorCode":"AccessDenied"`, "iam:DeleteUser"},
	} {
		got := strings.Join(m.records(name), "\n")
		for _, text := range want {
			if !strings.Contains(got, text) {
				t.Errorf("no %s in the records of %s: %s", text, name, got)
			}
		}
	}
	if all := strings.Join(m.records(""), "\n"); strings.Contains(all, "hush") {
		t.Errorf("want no secret in the audit records, got:\n%s", all)
	}
}
