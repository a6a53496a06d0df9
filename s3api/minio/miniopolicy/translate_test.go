package miniopolicy_test

import (
	"strings"
	"testing"

	"cairn/s3api/auth/iam"
	"cairn/s3api/auth/policy"
	"cairn/s3api/minio/miniopolicy"
	"cairn/test/testkit/iamtest"
)

// document returns a policy. In its statements, ' stands for a quotation mark and @ for the beginning of an S3 ARN.
func document(statements string) []byte {
	return []byte(strings.NewReplacer("'", `"`, "@", "arn:aws:s3:::").Replace(`{'Version':'2012-10-17','Statement':[` + statements + `]}`))
}

// may decides a request such as "GetObject photos/a" or "iam:CreateUser".
func may(id *policy.Identity, ofBucket *policy.Policy, request string) bool {
	action, on, _ := strings.Cut(request, " ")
	r := policy.Request{Action: action, Resource: "arn:aws:cairn:::store"}
	if !strings.Contains(action, ":") {
		r = policy.Request{Action: "s3:" + action}
		r.Bucket, r.Key, _ = strings.Cut(on, "/")
	}
	return policy.Decide(id, "root-id", ofBucket, &r).Allowed
}

func expect(t *testing.T, what string, id *policy.Identity, ofBucket *policy.Policy, allowed, denied string) {
	t.Helper()
	for want, requests := range map[bool]string{true: allowed, false: denied} {
		for request := range strings.SplitSeq(requests, ", ") {
			if request != "" && may(id, ofBucket, request) != want {
				t.Errorf("%s: %s: allowed must be %t", what, request, want)
			}
		}
	}
}

func TestTranslationKeepsTheMeaningAndNotesChanges(t *testing.T) {
	const all = `{'Effect':'Allow','Action':['s3:*'],'Resource':['@*']},`
	for _, c := range []struct{ name, statements, allowed, denied, note string }{
		{"objects include their bucket", `{'Effect':'Allow','Action':'s3:*','Resource':'@a/*'}`, "ListBucket a, PutObject a/k", "ListBucket ab, PutObject ab/k, cairn:GetStatus", ""},
		{"a folder does not", `{'Effect':'Allow','Action':'s3:*','Resource':'@a/f/*'}`, "PutObject a/f/k", "ListBucket a", ""},
		{"versions", `{'Effect':'Allow','Action':['s3:GetObject','s3:DeleteObject','s3:ListBucket'],'Resource':'@a/*'}`,
			"GetObjectVersion a/k, DeleteObjectVersion a/k, ListBucketVersions a, ListAllMyBuckets a", "ListAllMyBuckets b, PutObject a/k, GetObjectAttributes a/k", ""},
		{"denied versions", all + `{'Effect':'Deny','Action':['s3:GetObject','s3:DeleteObject'],'Resource':'@a/*'}`, "PutObject a/k", "GetObjectVersion a/k, DeleteObjectVersion a/k", ""},
		{"only versions", `{'Effect':'Allow','Action':'s3:DeleteObjectVersion','Resource':'@*'}`, "", "DeleteObjectVersion a/k", ""},
		{"ACLs do not evade", all + `{'Effect':'Deny','Action':'s3:PutBucketPolicy','Resource':'@*'}`, "", "PutBucketAcl a", ""},
		{"a pattern", `{'Effect':'Allow','Action':'s3:Put*','Resource':'@*'}`, "PutObject a/k", "PutBucketAcl a, GetObject a/k", ""},
		{"a star is S3", `{'Effect':'Allow','Action':'*','Resource':'*'}`, "PutObject a/k", "iam:CreateUser", "only S3"},
		{"NotAction", `{'Effect':'Allow','NotAction':'s3:DeleteObjectVersion','Resource':'*'}`, "DeleteObject a/k", "DeleteObjectVersion a/k, iam:CreateUser, ReplicateObject a/k", "also excludes"},
		{"NotResource", `{'Effect':'Allow','Action':'s3:*','NotResource':'@a/*'}`, "ListBucket b", "ListBucket a, GetObject a/k", ""},
		{"inner wildcard", `{'Effect':'Allow','Action':'s3:*','Resource':'@*-logs/*'}`, "GetObject a-logs/k", "GetObject b/my-logs", "allows less"},
		{"variables", `{'Effect':'Allow','Action':'s3:*','Resource':['@a/${aws:userid}/*','@b/${jwt:sub}/*']}`, "GetObject a/ann/k", "GetObject a/bob/k, GetObject b/ann/k", "allows less"},
		{"denied variable", all + `{'Effect':'Deny','Action':'s3:*','Resource':'@b/${ldap:user}/*'}`, "GetObject a/k", "GetObject b/x/k", "denies more"},
		{"condition", `{'Effect':'Allow','Action':'s3:*','Resource':'*','Condition':{'StringEquals':{'aws:userid':'ann'}}}`, "GetObject a/k", "", ""},
		{"unknown condition", `{'Effect':'Allow','Action':'s3:*','Resource':'*','Condition':{'StringNotEquals':{'aws:groups':'x'}}}`, "", "GetObject a/k", "not allowed"},
		{"denied condition", all + `{'Effect':'Deny','Action':'s3:PutObject','Resource':'*','Condition':{'StringEquals':{'jwt:sub':'x'}}}`, "GetObject a/k", "PutObject a/k", "without it"},
		{"unknown action", all + `{'Effect':'Deny','Action':'s3:New','Resource':'@a/*'}`, "GetObject b/k", "GetObject a/k", "unknown"},
		{"unknown field", all + `{'Effect':'Deny','Action':'s3:PutObject','Resource':'@a/*','Unless':1}`, "", "GetObject b/k", "denies everything"},
		{"only in MinIO", `{'Effect':'Allow','Action':['s3:ListenNotification','s3:GetObject'],'Resource':'@*'}`, "GetObject a/k", "", "no action"},
		{"admin", `{'Effect':'Allow','Action':['admin:*']}`, "iam:CreateUser, cairn:GetStatus", "GetObject a/k", ""},
		{"some admin", `{'Effect':'Allow','Action':['admin:ServerInfo','admin:CreateUser','kms:*']}`, "cairn:GetStatus", "iam:CreateAccessKey, kms:Decrypt", "admin:CreateUser"},
		{"denied admin", all + `{'Effect':'Allow','Action':'admin:*'},{'Effect':'Deny','Action':'admin:DeleteUser'}`, "GetObject a/k", "iam:DeleteUser, cairn:ChangeUsers", "all administration"},
	} {
		got, err := miniopolicy.Translate(document(c.statements))
		if err != nil {
			t.Fatalf("%s: cannot translate the policy: %v", c.name, err)
		}
		p, err := policy.ParseIdentity([]byte(got.Text))
		if err != nil {
			t.Fatalf("%s: want a valid translation, got %v", c.name, err)
		}
		if notes := strings.Join(got.Notes, "\n"); !strings.Contains(notes, c.note) || c.note == "" && notes != "" {
			t.Errorf("%s: notes %q, want %q", c.name, notes, c.note)
		}
		expect(t, c.name, &policy.Identity{Account: "root-id", ARN: "arn:aws:iam::1:user/ann", Name: "ann", Policies: []*policy.Policy{p}}, nil, c.allowed, c.denied)
	}
	for _, doc := range []string{"", "[]", "{", `{"Version":"1"}`, `{"Statment":[]}`, `{"Statement":[{"Effect":"deny"}]}`, `{} x`} {
		if _, err := miniopolicy.Translate([]byte(doc)); iamtest.Code(err) != iam.MalformedPolicyDocument {
			t.Errorf("%q: got %v, want MalformedPolicyDocument", doc, err)
		}
	}
}

// TestBucketPolicyIsForAnonymousCallers: its Deny does not lock out users, and signing a request does not evade it.
func TestBucketPolicyIsForAnonymousCallers(t *testing.T) {
	got, err := miniopolicy.TranslateBucket("pub", document(`{'Effect':'Allow','Principal':{'AWS':['*']},'Action':['s3:GetObject','s3:ListBucket'],'Resource':['@pub','@pub/*']},
		{'Effect':'Deny','Principal':'*','Action':'s3:GetObject','Resource':'@pub/secret/*'},
		{'Effect':'Allow','Principal':{'AWS':'arn:aws:iam:::user/ann'},'Action':'s3:*','Resource':'@pub/*'}`))
	if err != nil || len(got.Notes) != 1 {
		t.Fatalf("got %v (%v), want a translation with one note", got, err)
	}
	p, err := policy.Parse([]byte(got.Text), policy.Bucket{Name: "pub"})
	if err != nil {
		t.Fatal(err)
	}
	expect(t, "anonymous", &policy.Identity{Type: "Anonymous"}, p, "GetObject pub/k, ListBucket pub", "GetObject pub/secret/k, GetObjectVersion pub/secret/k, PutObject pub/k")
	expect(t, "user", &policy.Identity{Account: "root-id", ARN: "arn:aws:iam::1:user/ann", Type: "User"}, p, "", "GetObject pub/secret/k")
	expect(t, "root", &policy.Identity{Account: "root-id", ARN: "arn:aws:iam::1:root", Type: "Account", Root: true}, p, "GetObject pub/secret/k", "")
}
