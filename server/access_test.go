package server_test

import (
	"encoding/json"
	"io"
	"net/http"
	"net/http/cookiejar"
	"net/url"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/aws/aws-sdk-go-v2/aws"
	"github.com/aws/aws-sdk-go-v2/service/s3"
	"github.com/aws/aws-sdk-go-v2/service/s3/types"

	"cairn/server/admin"
	"cairn/server/config"
	"cairn/server/status"
	"cairn/test/testkit/ports"
	"cairn/test/testkit/sdktest"
	"cairn/test/testkit/tier"
)

// request sends a request to S3 with the given credentials. With an empty key, it is anonymous. With presigned, it uses
// a presigned URL. It returns the status and the body.
func (r *running) request(key, secret, method, path string, presigned bool, header map[string]string) (int, string) {
	r.Helper()
	body := ""
	if method == http.MethodPut && strings.Count(path, "/") > 1 {
		body = "text"
	}
	req, err := http.NewRequestWithContext(r.Context(), method, r.s3+path, strings.NewReader(body))
	if err != nil {
		r.Fatal(err)
	}
	for name, value := range header {
		req.Header.Set(name, value)
	}
	signer := sdktest.Signer{Key: key, Secret: secret}
	switch {
	case key == "":
	case presigned:
		signer.Presign(r, req, time.Minute)
	default:
		signer.Sign(r, req, sdktest.Hash(body))
	}
	return sdktest.Send(r, http.DefaultClient, req)
}

// lab is a server with a console, the buckets team and copies of the root account, and users whose policies are set by
// each case.
type lab struct {
	*running
	root    *s3.Client
	number  string // of the root account
	console string
	keys    map[string][2]string // by user
}

func newLab(t *testing.T, change ...func(*config.Config)) *lab {
	l := &lab{console: "http://" + ports.Reserve(t), keys: map[string][2]string{"root": {"ROOTKEY", "root-secret-key"}, "other": {"ANNKEY", "ann-secret-key"}, "": {}}}
	l.running = run(t, append(change, func(c *config.Config) { c.ConsoleListen = strings.TrimPrefix(l.console, "http://") })...)
	l.root = l.as("ROOTKEY", "root-secret-key")
	if err := admin.EnableAudit.Call(t.Context(), l.admin, &status.Trail{File: true}); err != nil {
		t.Fatal(err)
	}
	for _, name := range []string{"team", "copies"} {
		if _, err := l.root.CreateBucket(t.Context(), &s3.CreateBucketInput{Bucket: &name}); err != nil {
			t.Fatal(err)
		}
	}
	l.user("zoe", "")
	l.number = element(t, l.iam("GetUser", "UserName", "zoe"), "Arn")[len("arn:aws:iam::"):][:12]
	return l
}

// element returns the text of an element in a response.
func element(t *testing.T, text, name string) string {
	t.Helper()
	m := regexp.MustCompile("<" + name + ">(.*?)<").FindStringSubmatch(text)
	if m == nil {
		t.Fatalf("no %s in %s", name, text)
	}
	return m[1]
}

// try calls IAM as root.
func (l *lab) try(action string, form ...string) string {
	return l.ask("iam", "ROOTKEY", "root-secret-key", "", append([]string{"Version", "2010-05-08", "Action", action}, form...)...)
}

// iam is like try, but the call must succeed.
func (l *lab) iam(action string, form ...string) string {
	l.Helper()
	text := l.try(action, form...)
	if strings.Contains(text, "<Error>") {
		l.Fatal(action, text)
	}
	return text
}

func document(statements string) string {
	return `{"Version":"2012-10-17","Statement":[` + statements + `]}`
}

// user sets a user's policy to these statements, and creates the user if necessary. "": nothing is allowed.
func (l *lab) user(name, statements string) {
	l.Helper()
	if l.keys[name][0] == "" {
		l.iam("CreateUser", "UserName", name)
		keys := l.iam("CreateAccessKey", "UserName", name)
		l.keys[name] = [2]string{element(l.T, keys, "AccessKeyId"), element(l.T, keys, "SecretAccessKey")}
	}
	if statements == "" {
		statements = `{"Effect":"Allow","Action":"none:None","Resource":"*"}`
	}
	l.iam("PutUserPolicy", "UserName", name, "PolicyName", "p", "PolicyDocument", document(statements))
}

// policy sets the policy of the bucket team; "": none.
func (l *lab) policy(statements string) {
	l.Helper()
	var err error
	if statements == "" {
		_, err = l.root.DeleteBucketPolicy(l.Context(), &s3.DeleteBucketPolicyInput{Bucket: aws.String("team")})
	} else {
		_, err = l.root.PutBucketPolicy(l.Context(), &s3.PutBucketPolicyInput{Bucket: aws.String("team"), Policy: aws.String(document(statements))})
	}
	if err != nil {
		l.Fatal(statements, err)
	}
}

// wants sends a request to S3 as a user, with a presigned URL if the name begins with "url ". Every denial must contain
// a reason for the operator.
func (l *lab) wants(code int, as, method, path string, header map[string]string) (text string) {
	l.Helper()
	name, presigned := strings.CutPrefix(as, "url ")
	got, text := l.request(l.keys[name][0], l.keys[name][1], method, path, presigned, header)
	if got != code {
		l.Errorf("%s %s %v as %q: %d, want %d: %s", method, path, header, as, got, code, text)
	}
	if id := regexp.MustCompile("<RequestId>(.*?)<").FindStringSubmatch(text); got == http.StatusForbidden && id != nil {
		if why, err := admin.ExplainAccess.Call(l.Context(), l.admin, admin.ExplainQuery{Request: id[1]}); err != nil || len(why.Why) < 10 {
			l.Errorf("%s %s as %q: no reason: %+v, %v", method, path, as, why, err)
		}
	}
	return text
}

// comparison is one request under policies of the bucket team and of its account's user zoe.
type comparison struct {
	bucket, own      string // statements
	as, method, path string
	header           map[string]string
	want             int
}

const (
	inTeam  = `"Resource":["arn:aws:s3:::team","arn:aws:s3:::team/*"]`
	allOwn  = `{"Effect":"Allow","Action":["s3:*","kms:*"],"Resource":"*"}`
	anybody = `{"Effect":"Allow","Principal":"*","Action":"s3:*",` + inTeam + `}`
)

// allowIf and denyIf return statements for the bucket, and ownIf for the user.
func allowIf(condition string) string {
	return strings.TrimSuffix(anybody, "}") + `,"Condition":` + condition + `}`
}

func ownIf(condition string) string {
	return `{"Effect":"Allow","Action":"s3:*",` + inTeam + `,"Condition":` + condition + `}`
}

func denyIf(action, condition string) string {
	return `{"Effect":"Deny","Principal":"*",` + inTeam + `,"Action":"` + action + `","Condition":` + condition + `}`
}

// compare sends requests, each with the same objects in the bucket. A denied request must change nothing.
func (l *lab) compare(list ...comparison) {
	l.Helper()
	for _, c := range list {
		for key, tags := range map[string]string{"priv/a": "team=blue", "pub/a": ""} {
			if _, err := l.root.PutObject(l.Context(), &s3.PutObjectInput{Bucket: aws.String("team"), Key: &key, Tagging: &tags, Body: strings.NewReader("x")}); err != nil {
				l.Fatal(err)
			}
		}
		numbered := func(s string) string { return strings.ReplaceAll(s, "NUMBER", l.number) }
		l.policy(numbered(c.bucket))
		l.user("zoe", numbered(c.own))
		header := map[string]string{}
		for name, value := range c.header {
			header[name] = numbered(value)
		}
		l.wants(c.want, c.as, c.method, c.path, header)
		l.policy("")
		if c.want >= 400 {
			if text := l.wants(200, "root", "GET", "/team/priv/a", nil); text != "x" {
				l.Errorf("%s %s was refused, and changed the object: %q", c.method, c.path, text)
			}
		}
	}
}

// TestAccessCases compares access control with AWS. Group A contains privilege escalation, B what AWS denies, C what
// AWS allows, D console sessions, and E messages about policies.
func TestAccessCases(t *testing.T) {
	tier.CI(t)
	l := newLab(t)
	prefix, acl := `{"StringLike":{"s3:prefix":"pub/*"}}`, `{"StringEquals":{"s3:x-amz-acl":"bucket-owner-full-control"}}`
	hasACL := map[string]string{"X-Amz-Acl": "bucket-owner-full-control"}
	blue := `{"StringEquals":{"s3:ExistingObjectTag/team":"blue"}}`
	unsigned := denyIf("s3:PutObject", `{"StringEquals":{"s3:x-amz-content-sha256":"UNSIGNED-PAYLOAD"}}`)
	long := denyIf("s3:ListBucket", `{"NumericGreaterThan":{"s3:max-keys":"10"}}`)
	source := func(pattern string) string {
		return allOwn + `,{"Effect":"Deny","Action":"s3:PutObject","Resource":"*","Condition":{"StringLike":{"s3:x-amz-copy-source":"` + pattern + `"}}}`
	}
	from := func(source string) map[string]string { return map[string]string{"X-Amz-Copy-Source": source} }
	onlyRoles := denyIf("s3:GetObject", `{"StringNotLike":{"aws:userid":["AROA*","NUMBER"]}}`)
	rows := func(list ...comparison) func(*lab) { return func(l *lab) { l.compare(list...) } }
	alone := func(fn func(*testing.T)) func(*lab) { return func(l *lab) { fn(l.T) } }
	for _, c := range []struct {
		name string
		run  func(*lab)
	}{
		{"A1 keys of administrators", (*lab).keysOfAdministrators},
		{"A2 query parameters that the client adds", rows(
			comparison{"", "", "", "GET", "/team/priv/a", nil, 403},
			comparison{allowIf(prefix), "", "", "GET", "/team?prefix=pub/", nil, 200}, comparison{allowIf(prefix), "", "", "GET", "/team?prefix=priv/", nil, 403},
			comparison{allowIf(prefix), "", "", "GET", "/team/priv/a?prefix=pub/", nil, 403}, comparison{allowIf(prefix), "", "", "HEAD", "/team/priv/a?prefix=pub/", nil, 403},
			comparison{allowIf(prefix), "", "", "PUT", "/team/priv/a?prefix=pub/", nil, 403}, comparison{allowIf(prefix), "", "", "DELETE", "/team/priv/a?prefix=pub/", nil, 403},
			comparison{"", ownIf(prefix), "zoe", "GET", "/team/priv/a?prefix=pub/", nil, 403}, comparison{"", ownIf(prefix), "url zoe", "GET", "/team/priv/a?prefix=pub/", nil, 403})},
		{"A3 headers that the client adds", rows(
			comparison{allowIf(acl), "", "", "GET", "/team/priv/a", hasACL, 403}, comparison{allowIf(acl), "", "", "DELETE", "/team/priv/a", hasACL, 403},
			comparison{allowIf(acl), "", "", "PUT", "/team/new", hasACL, 200},
			comparison{allowIf(`{"StringEquals":{"s3:x-amz-storage-class":"STANDARD"}}`), "", "", "GET", "/team/priv/a", map[string]string{"X-Amz-Storage-Class": "STANDARD"}, 403})},
		{"A4 NotPrincipal in the trust policy of a role", (*lab).notPrincipalInTrust},
		{"A5 objects of other accounts", alone(foreignObjects)},
		{"B1 tags of the object that is overwritten or deleted", rows(
			comparison{"", ownIf(blue), "zoe", "GET", "/team/priv/a", nil, 200}, comparison{"", ownIf(blue), "zoe", "PUT", "/team/priv/a", nil, 403}, comparison{"", ownIf(blue), "zoe", "DELETE", "/team/priv/a", nil, 403})},
		{"B2 conditions on keys of KMS", (*lab).keysOfKMS},
		{"B3 unsigned bodies", rows(comparison{unsigned, allOwn, "url zoe", "PUT", "/team/new", nil, 403}, comparison{unsigned, allOwn, "zoe", "PUT", "/team/new", nil, 200})},
		{"B4 long listings", rows(comparison{long, allOwn, "zoe", "GET", "/team", nil, 403}, comparison{long, allOwn, "zoe", "GET", "/team?max-keys=10", nil, 200})},
		{"B5 grants to other accounts", (*lab).grantsToOthers},
		{"B6 WRITE of a bucket's ACL", (*lab).writeByACL},
		{"B7 sessions and IAM", alone(sessionsAndIAM)},
		{"B8 deleted and renamed users in a policy", alone(policiesAsTheyAreNow)},
		{"B9 tags that a copy brings", (*lab).tagsOfCopies},
		{"B10 the case of tags' names", rows(comparison{denyIf("s3:GetObject", `{"StringEquals":{"s3:ExistingObjectTag/TEAM":"blue"}}`), allOwn, "zoe", "GET", "/team/priv/a", nil, 403})},
		{"B11 public access blocks", (*lab).publicAccessBlock},
		{"B12 the source of a copy in other words", rows(
			comparison{"", source("team/priv/*"), "zoe", "PUT", "/copies/a", from("team/%70riv/a"), 403}, comparison{"", source("/team/priv/*"), "zoe", "PUT", "/copies/a", from("team/priv/a"), 403},
			comparison{"", source("team/priv/*"), "zoe", "PUT", "/copies/a", from("team/pub/a"), 200})},
		{"B13 an account itself", (*lab).accountItself},
		{"C1 the expected owner by the account's number", rows(
			comparison{"", allOwn, "zoe", "GET", "/team/priv/a", map[string]string{"X-Amz-Expected-Bucket-Owner": "NUMBER"}, 200},
			comparison{"", allOwn, "zoe", "GET", "/team/priv/a", map[string]string{"X-Amz-Expected-Bucket-Owner": "111122223333"}, 403})},
		{"C2 buckets of a user for one bucket", (*lab).oneBucket},
		{"C3 uploads of who may only write", (*lab).uploadsOfWriters},
		{"C4 delegated administration", alone(delegatedAdministration)},
		{"C5 aws:userid of root", rows(comparison{onlyRoles, "", "root", "GET", "/team/priv/a", nil, 200}, comparison{onlyRoles, allOwn, "zoe", "GET", "/team/priv/a", nil, 403})},
		{"C6 federated users in a policy", func(l *lab) {
			l.policy(`{"Effect":"Allow","Principal":{"AWS":"arn:aws:sts::` + l.number + `:federated-user/joe"},"Action":"s3:GetObject","Resource":"arn:aws:s3:::team/*"}`)
		}},
		{"C7 a byte order mark", (*lab).byteOrderMark},
		{"C8 the policy of another account's bucket", (*lab).policyOfOthers},
		{"D sessions of the console", (*lab).consoleSessions},
		{"E messages about policies", (*lab).messages},
	} {
		t.Run(c.name, func(t *testing.T) {
			own := *l
			here := *l.running
			here.T, own.running = t, &here
			c.run(&own)
		})
	}
	l.reasons()
}

// reasons checks that the audit record of each denial contains its reason.
func (l *lab) reasons() {
	found, err := admin.FindRecords.Call(l.Context(), l.admin, &status.AuditQuery{Denied: true, Limit: 1000})
	if err != nil {
		l.Fatal(err)
	}
	refused := 0
	for _, record := range found.Records {
		var one struct {
			EventName, ErrorCode, ErrorMessage string
			AdditionalEventData                struct{ Reason string }
		}
		if err := json.Unmarshal(record.Record, &one); err != nil {
			l.Fatal(err)
		}
		if one.ErrorCode != "AccessDenied" && one.ErrorCode != "MethodNotAllowed" {
			continue
		}
		refused++
		if why := one.AdditionalEventData.Reason + one.ErrorMessage; why == "" || why == "Access Denied" {
			l.Errorf("a record without a reason: %s", record.Record)
		}
	}
	if refused < 40 {
		l.Errorf("%d records of refusals", refused)
	}
}

func (l *lab) keysOfAdministrators() {
	l.iam("CreateUser", "UserName", "boss")
	l.iam("AttachUserPolicy", "UserName", "boss", "PolicyArn", "arn:aws:iam::aws:policy/AdministratorAccess")
	l.user("power", `{"Effect":"Allow","NotAction":"iam:*","Resource":"*"}`)
	power := &admin.Client{Base: l.admin.Base, AccessKey: l.keys["power"][0], SecretKey: l.keys["power"][1]}
	if _, err := admin.CreateUserKey.Call(l.Context(), power, "boss"); err == nil || !strings.Contains(err.Error(), "iam:CreateAccessKey") {
		l.Errorf("a key of the administrator: %v", err)
	}
	if u, err := admin.GetUser.Call(l.Context(), l.admin, "boss"); err != nil || len(u.Keys) != 0 {
		l.Errorf("%+v, %v", u, err)
	}
}

func (l *lab) notPrincipalInTrust() {
	text := l.try("CreateRole", "RoleName", "open", "AssumeRolePolicyDocument", document(`{"Effect":"Allow","NotPrincipal":{"AWS":"arn:aws:iam::`+l.number+`:user/zoe"},"Action":"sts:AssumeRole"}`))
	if !strings.Contains(text, "MalformedPolicyDocument") || !strings.Contains(l.try("GetRole", "RoleName", "open"), "NoSuchEntity") {
		l.Error(text)
	}
}

// keysOfKMS: a Deny for KMS applies to objects that are encrypted with the key, even if it uses the encryption context
// of S3 or the key's aliases and tags.
func (l *lab) keysOfKMS() {
	if _, err := admin.CreateKey.Call(l.Context(), l.admin, &admin.KeySpec{Alias: "payments"}); err != nil {
		l.Fatal(err)
	}
	sealed := map[string]string{"X-Amz-Server-Side-Encryption": "aws:kms", "X-Amz-Server-Side-Encryption-Aws-Kms-Key-Id": "alias/payments"}
	for condition, want := range map[string]int{
		`{"StringLike":{"kms:EncryptionContext:aws:s3:arn":"arn:aws:s3:::team*"}}`:  403,
		`{"StringLike":{"kms:EncryptionContext:aws:s3:arn":"arn:aws:s3:::other*"}}`: 200,
		`{"ForAnyValue:StringEquals":{"kms:ResourceAliases":"alias/payments"}}`:     403,
		`{"StringEquals":{"kms:RequestAlias":"alias/payments"}}`:                    403,
	} {
		l.compare(comparison{"", allOwn + `,{"Effect":"Deny","Action":"kms:*","Resource":"*","Condition":` + condition + `}`, "zoe", "PUT", "/team/sealed", sealed, want})
	}
}

func (l *lab) grantsToOthers() {
	shared := aws.String("grants")
	if _, err := l.root.CreateBucket(l.Context(), &s3.CreateBucketInput{Bucket: shared, ObjectOwnership: types.ObjectOwnershipObjectWriter}); err != nil {
		l.Fatal(err)
	}
	mine, err := l.as("ANNKEY", "ann-secret-key").ListBuckets(l.Context(), &s3.ListBucketsInput{})
	if err != nil {
		l.Fatal(err)
	}
	grant := map[string]string{"X-Amz-Grant-Read": `id="` + *mine.Owner.ID + `"`}
	l.user("writer", `{"Effect":"Allow","Action":["s3:PutObject","s3:CreateBucket"],"Resource":"*"}`)
	l.wants(403, "writer", "PUT", "/grants/a", grant)
	l.wants(404, "root", "GET", "/grants/a", nil)
	l.wants(403, "writer", "PUT", "/given", map[string]string{"X-Amz-Grant-Full-Control": `id="` + *mine.Owner.ID + `"`, "X-Amz-Object-Ownership": "ObjectWriter"})
	l.wants(404, "root", "GET", "/given", nil)
	l.user("writer", `{"Effect":"Allow","Action":["s3:PutObject","s3:PutObjectAcl"],"Resource":"*"}`)
	l.wants(200, "writer", "PUT", "/grants/a", grant)
}

// writeByACL: the permission WRITE in a bucket's ACL applies to new objects and to the caller's own.
func (l *lab) writeByACL() {
	if _, err := l.root.CreateBucket(l.Context(), &s3.CreateBucketInput{Bucket: aws.String("wall"), ObjectOwnership: types.ObjectOwnershipObjectWriter, ACL: types.BucketCannedACLPublicReadWrite}); err != nil {
		l.Fatal(err)
	}
	l.wants(200, "root", "PUT", "/wall/notice", nil)
	for _, who := range []string{"", "other"} {
		l.wants(200, who, "PUT", "/wall/new"+who, nil)
		l.wants(403, who, "PUT", "/wall/notice", nil)
		l.wants(403, who, "DELETE", "/wall/notice", nil)
		l.wants(204, who, "DELETE", "/wall/none", nil)
	}
	l.wants(200, "other", "PUT", "/wall/newother", nil)
	l.wants(204, "other", "DELETE", "/wall/newother", nil)
	l.wants(403, "other", "DELETE", "/wall/new", nil) // this object belongs to the bucket's owner
	l.wants(200, "root", "GET", "/wall/notice", nil)
	l.wants(204, "root", "DELETE", "/wall/new", nil)
}

func (l *lab) tagsOfCopies() {
	const objects = `{"Effect":"Allow","Action":["s3:GetObject","s3:PutObject"],"Resource":"*"}`
	from := func(key string) map[string]string { return map[string]string{"X-Amz-Copy-Source": "team/" + key} }
	replaced := map[string]string{"X-Amz-Copy-Source": "team/priv/a", "X-Amz-Tagging-Directive": "REPLACE"}
	l.compare(
		comparison{"", objects, "zoe", "PUT", "/copies/b", from("priv/a"), 403},
		comparison{"", objects, "zoe", "PUT", "/copies/b", from("pub/a"), 200}, // it has no tags
		comparison{"", objects, "zoe", "PUT", "/copies/b", replaced, 200},
		comparison{"", strings.Replace(objects, `["`, `["s3:GetObjectTagging","`, 1), "zoe", "PUT", "/copies/b", from("priv/a"), 403},
		comparison{"", strings.Replace(objects, `["`, `["s3:PutObjectTagging","`, 1), "zoe", "PUT", "/copies/b", from("priv/a"), 403},
		comparison{"", strings.Replace(objects, `["`, `["s3:GetObjectTagging","s3:PutObjectTagging","`, 1), "zoe", "PUT", "/copies/b", from("priv/a"), 200})
}

// publicAccessBlock: new buckets have no public access block, and docs/guides/access.md explains how to create one.
func (l *lab) publicAccessBlock() {
	open := aws.String(document(anybody))
	l.wants(404, "root", "GET", "/team?publicAccessBlock", nil)
	if _, err := l.root.PutPublicAccessBlock(l.Context(), &s3.PutPublicAccessBlockInput{Bucket: aws.String("team"), PublicAccessBlockConfiguration: &types.PublicAccessBlockConfiguration{BlockPublicPolicy: aws.Bool(true)}}); err != nil {
		l.Fatal(err)
	}
	if _, err := l.root.PutBucketPolicy(l.Context(), &s3.PutBucketPolicyInput{Bucket: aws.String("team"), Policy: open}); code(err) != "AccessDenied" {
		l.Error("a public policy:", err)
	}
	l.wants(404, "root", "GET", "/team?policy", nil)
	if _, err := l.root.DeletePublicAccessBlock(l.Context(), &s3.DeletePublicAccessBlockInput{Bucket: aws.String("team")}); err != nil {
		l.Fatal(err)
	}
}

// accountItself: an account cannot assume roles, and has no aws:username, so that it has no access to the prefix of a
// user with the same name.
func (l *lab) accountItself() {
	l.iam("CreateRole", "RoleName", "open", "AssumeRolePolicyDocument", document(`{"Effect":"Allow","Principal":{"AWS":"arn:aws:iam::`+l.number+`:root"},"Action":"sts:AssumeRole"}`))
	l.user("zoe", `{"Effect":"Allow","Action":["sts:AssumeRole","s3:GetObject"],"Resource":"*"}`)
	assume := func(who string) string {
		return l.ask("sts", l.keys[who][0], l.keys[who][1], "", "Version", "2011-06-15", "Action", "AssumeRole", "RoleSessionName", "me", "RoleArn", "arn:aws:iam::"+l.number+":role/open")
	}
	if text := assume("root"); !strings.Contains(text, "Roles may not be assumed by root accounts.") {
		l.Error(text)
	}
	if text := assume("zoe"); !strings.Contains(text, "<SessionToken>") {
		l.Error(text)
	}
	l.wants(200, "root", "PUT", "/team/of/ann/a", nil)
	l.policy(`{"Effect":"Allow","Principal":"*","Action":"s3:GetObject","Resource":"arn:aws:s3:::team/of/${aws:username}/*"}`)
	l.wants(403, "other", "GET", "/team/of/ann/a", nil) // this account is called ann
	l.policy("")
}

// oneBucket: ListBuckets shows users created with 'cairn user create' only their bucket, and the console knows their
// prefix.
func (l *lab) oneBucket() {
	for _, u := range []admin.UserSpec{{Name: "viewer", Bucket: "team"}, {Name: "part", Bucket: "team", Prefix: "pub/"}} {
		k, err := admin.AddUser.Call(l.Context(), l.admin, &u)
		if err != nil {
			l.Fatal(err)
		}
		l.keys[u.Name] = [2]string{k.AccessKey, k.SecretKey}
		if text := l.wants(200, u.Name, "GET", "/", nil); !strings.Contains(text, "<Name>team</Name>") || strings.Contains(text, "<Name>copies</Name>") {
			l.Errorf("%s is shown %s", u.Name, text)
		}
		if text := l.wants(200, u.Name, "GET", "/?prefix=co", nil); strings.Contains(text, "<Name>") {
			l.Errorf("%s is shown %s", u.Name, text)
		}
	}
	for name, want := range map[string]string{"viewer": `[{"bucket":"team","read":true`, "part": `[{"bucket":"team","prefix":"pub/","read":true`} { // the console's first page
		own, _ := l.signIn(l.keys[name][0], l.keys[name][1])
		if status, text := own.do("GET", "/api/access", "", ""); status != 200 || !strings.Contains(text, want) {
			l.Errorf("%s: %d %s", name, status, text)
		}
	}
	l.user("zoe", `{"Effect":"Allow","Action":"s3:GetObject","Resource":"*"}`)
	l.wants(403, "zoe", "GET", "/", nil)
	l.user("zoe", `{"Effect":"Allow","Action":"s3:ListAllMyBuckets","Resource":"arn:aws:s3:::none"}`)
	l.wants(403, "zoe", "GET", "/", nil)
}

// uploadsOfWriters: a user with only s3:PutObject can list the parts of their own upload and abort it. Other users need
// a policy.
func (l *lab) uploadsOfWriters() {
	l.user("drop", `{"Effect":"Allow","Action":"s3:PutObject",`+inTeam+`}`)
	l.user("drop2", `{"Effect":"Allow","Action":"s3:PutObject",`+inTeam+`}`)
	begin := func() string {
		return "/team/in?uploadId=" + url.QueryEscape(element(l.T, l.wants(200, "drop", "POST", "/team/in?uploads", nil), "UploadId"))
	}
	upload := begin()
	l.wants(403, "drop2", "GET", upload, nil)
	l.wants(403, "drop2", "DELETE", upload, nil)
	l.wants(403, "", "DELETE", upload, nil)
	l.wants(200, "drop", "GET", upload, nil)
	l.policy(`{"Effect":"Deny","Principal":"*","Action":"s3:AbortMultipartUpload","Resource":"arn:aws:s3:::team/*"}`)
	l.wants(403, "drop", "DELETE", upload, nil)
	l.policy("")
	l.wants(204, "drop", "DELETE", upload, nil)
	l.wants(404, "drop", "GET", upload, nil)
	l.wants(204, "root", "DELETE", begin(), nil)
}

func (l *lab) byteOrderMark() {
	text := document(anybody)
	if _, err := l.root.PutBucketPolicy(l.Context(), &s3.PutBucketPolicyInput{Bucket: aws.String("team"), Policy: aws.String("\ufeff" + text)}); err != nil {
		l.Fatal(err)
	}
	if got := l.wants(200, "root", "GET", "/team?policy", nil); got != text {
		l.Errorf("%q", got)
	}
	l.policy("")
}

// policyOfOthers: requests of another account for the bucket's policy get 405 if policies allow them, and 403
// otherwise.
func (l *lab) policyOfOthers() {
	l.wants(403, "other", "GET", "/team?policy", nil)
	l.policy(anybody)
	l.wants(405, "other", "GET", "/team?policy", nil)
	l.wants(405, "other", "DELETE", "/team?policy", nil)
	l.policy("")
}

// browser is a client of the console.
type browser struct {
	*lab
	http.Client
}

func (b *browser) do(method, path, kind, body string) (int, string) {
	b.Helper()
	req, err := http.NewRequestWithContext(b.Context(), method, b.console+path, strings.NewReader(body))
	if err != nil {
		b.Fatal(err)
	}
	req.Header.Set("Content-Type", kind)
	req.Header.Set("X-Cairn-Console", "1")
	resp, err := b.Do(req)
	if err != nil {
		b.Fatal(err)
	}
	defer resp.Body.Close()
	text, err := io.ReadAll(resp.Body)
	if err != nil {
		b.Fatal(err)
	}
	return resp.StatusCode, string(text)
}

// signIn opens a session. It also returns a browser with a copy of the session's cookie.
func (l *lab) signIn(name, secret string) (own, copy *browser) {
	l.Helper()
	jars := [2]*cookiejar.Jar{}
	for i := range jars {
		jar, err := cookiejar.New(nil)
		if err != nil {
			l.Fatal(err)
		}
		jars[i] = jar
	}
	own, copy = &browser{l, http.Client{Jar: jars[0]}}, &browser{l, http.Client{Jar: jars[1]}}
	body, err := json.Marshal(map[string]string{"name": name, "secret": secret})
	if err != nil {
		l.Fatal(err)
	}
	if status, text := own.do("POST", "/api/session", "application/json", string(body)); status != 200 {
		l.Fatal(status, text)
	}
	at, err := url.Parse(l.console + "/api/")
	if err != nil {
		l.Fatal(err)
	}
	jars[1].SetCookies(at, jars[0].Cookies(at))
	if status, text := copy.do("GET", "/api/s3", "", ""); status == http.StatusUnauthorized {
		l.Fatal(status, text)
	}
	return own, copy
}

// consoleSessions: a session, including copies of its cookie, ends when the user signs out or gets a new password, or
// when the key or password is removed.
func (l *lab) consoleSessions() {
	l.user("clerk", allOwn+`,{"Effect":"Allow","Action":"iam:ChangePassword","Resource":"*"}`)
	const first, second = "Correct-horse 1", "Correct-horse 2"
	l.iam("CreateLoginProfile", "UserName", "clerk", "Password", first)
	for _, c := range []struct {
		what, name, secret string
		end                func(*browser)
	}{
		{"signing out", "clerk", first, func(b *browser) {
			if status, text := b.do("DELETE", "/api/session", "", ""); status != 200 {
				l.Error(status, text)
			}
		}},
		{"signing out as root", "ROOTKEY", "root-secret-key", func(b *browser) { b.do("DELETE", "/api/session", "", "") }},
		{"a password that one changes", "clerk", first, func(b *browser) {
			form := url.Values{"Version": {"2010-05-08"}, "Action": {"ChangePassword"}, "OldPassword": {first}, "NewPassword": {second}}
			if status, text := b.do("POST", "/api/iam", "application/x-www-form-urlencoded", form.Encode()); status != 200 {
				l.Error(status, text)
			}
		}},
		{"a password that an administrator sets", "clerk", second, func(*browser) { l.iam("UpdateLoginProfile", "UserName", "clerk", "Password", first) }},
		{"a login that is removed", "clerk", first, func(*browser) { l.iam("DeleteLoginProfile", "UserName", "clerk") }},
		{"a key that is disabled", l.keys["clerk"][0], l.keys["clerk"][1], func(*browser) {
			l.iam("UpdateAccessKey", "UserName", "clerk", "AccessKeyId", l.keys["clerk"][0], "Status", "Inactive")
		}},
	} {
		own, copy := l.signIn(c.name, c.secret)
		link := `{"endpoint":"` + l.s3 + `","bucket":"team","key":"pub/a","seconds":600}`
		_, shared := own.do("POST", "/api/share", "application/json", link)
		c.end(own)
		for _, path := range []string{"/api/s3", "/api/admin/v1/status", "/api/file?bucket=team&key=pub/a"} {
			if status, text := copy.do("GET", path, "", ""); status != http.StatusUnauthorized {
				l.Errorf("after %s: GET %s: %d %s", c.what, path, status, text)
			}
		}
		var out struct{ URL string }
		if err := json.Unmarshal([]byte(shared), &out); err != nil {
			l.Fatal(shared, err)
		}
		resp, err := http.Get(out.URL)
		if err != nil {
			l.Fatal(err)
		}
		resp.Body.Close()
		if want := strings.HasPrefix(c.what, "signing out"); (resp.StatusCode == 200) != want {
			l.Errorf("after %s: a link that was shared before: %d", c.what, resp.StatusCode)
		}
	}
	own, _ := l.signIn("ROOTKEY", "root-secret-key") // other sessions continue
	if status, text := own.do("GET", "/api/s3", "", ""); status != 200 {
		l.Error(status, text)
	}
}

// messages: an error in a policy is reported with its line, and an action that does not exist causes a note.
func (l *lab) messages() {
	for doc, want := range map[string]string{
		"{\n \"Statement\": [\n // mine\n ]}":                                                      "line 3: JSON has no comments",
		"{\n \"Statement\": [{\"Effect\": \"Deny\",\n \"Action\": \"s3:*\",\n }]}":                 "line 3: remove the comma",
		"{\n “Statement”: []}":                                                                     "line 2: replace the typographic quotes",
		"{\n\u00a0\"Statement\": []}":                                                              "line 2: replace the special space (U+00A0)",
		"{\n \"Statement\": [{\"Effect\": \"allow\", \"Action\": \"s3:*\", \"Resource\": \"*\"}]}": "Invalid effect: allow (line 2)",
	} {
		if text := l.try("PutUserPolicy", "UserName", "zoe", "PolicyName", "p", "PolicyDocument", doc); !strings.Contains(text, "MalformedPolicyDocument") || !strings.Contains(text, want) {
			l.Errorf("%s: %s", doc, text)
		}
		if _, err := l.root.PutBucketPolicy(l.Context(), &s3.PutBucketPolicyInput{Bucket: aws.String("team"), Policy: &doc}); code(err) != "MalformedPolicy" || !strings.Contains(err.Error(), want) {
			l.Errorf("%s: %v", doc, err)
		}
	}
	l.user("zoe", `{"Effect":"Deny","Action":"s3:DeleteObjects","Resource":"*"}`)
	out, err := admin.ExplainAccess.Call(l.Context(), l.admin, admin.ExplainQuery{As: "zoe", Action: "s3:DeleteObject", Resource: "team/a"})
	if err != nil || !strings.Contains(out.Why, "names the unknown action s3:DeleteObjects. The operation DeleteObjects needs s3:DeleteObject") {
		l.Errorf("%+v, %v", out, err)
	}
}

// foreignObjects: a bucket's policy gives no access to objects of other accounts. Giving an object to another account
// requires the permission to change its ACL.
func foreignObjects(t *testing.T) {
	r := run(t)
	root, ann := r.as("ROOTKEY", "root-secret-key"), r.as("ANNKEY", "ann-secret-key")
	shared := aws.String("shared")
	if _, err := root.CreateBucket(t.Context(), &s3.CreateBucketInput{Bucket: shared, ObjectOwnership: types.ObjectOwnershipObjectWriter}); err != nil {
		t.Fatal(err)
	}
	policy := func(text string) {
		t.Helper()
		if _, err := root.PutBucketPolicy(t.Context(), &s3.PutBucketPolicyInput{Bucket: shared, Policy: aws.String(`{"Version":"2012-10-17","Statement":[` + text + `]}`)}); err != nil {
			t.Fatal(err)
		}
	}
	want := func(what, got, want string) {
		t.Helper()
		if got != want {
			t.Errorf("%s: %q, want %q", what, got, want)
		}
	}
	policy(`{"Effect":"Allow","Principal":"*","Action":["s3:GetObject","s3:PutObject"],"Resource":"arn:aws:s3:::shared/*"}`)
	want("ann writes", put(t.Context(), ann, "shared", "hers"), "")
	want("root writes", put(t.Context(), root, "shared", "own"), "")
	want("ann reads hers", get(t.Context(), ann, "shared", "hers"), "")
	want("ann reads root's", get(t.Context(), ann, "shared", "own"), "")
	want("the bucket's owner reads ann's", get(t.Context(), root, "shared", "hers"), "AccessDenied")
	if got, text := r.request("", "", "GET", "/shared/hers", false, nil); got != 403 {
		t.Error("a stranger reads ann's:", got, text)
	}
	if got, text := r.request("", "", "GET", "/shared/own", false, nil); got != 200 {
		t.Error("a stranger reads root's:", got, text)
	}
	acl, err := root.GetBucketAcl(t.Context(), &s3.GetBucketAclInput{Bucket: shared})
	if err != nil {
		t.Fatal(err)
	}
	hers, err := ann.GetObjectAcl(t.Context(), &s3.GetObjectAclInput{Bucket: shared, Key: aws.String("hers")})
	if err != nil {
		t.Fatal(err)
	}
	for _, c := range []struct {
		to   string
		want int
	}{{*acl.Owner.ID, 200}, {*hers.Owner.ID, 403}} { // an anonymous client gives it to the bucket's owner, and to ann
		if got, text := r.request("", "", "PUT", "/shared/gift", false, map[string]string{"X-Amz-Grant-Read": `id="` + c.to + `"`}); got != c.want {
			t.Errorf("a grant to %s: %d %s", c.to, got, text)
		}
	}
}

// policiesAsTheyAreNow: the policy of a bucket shows users with their current names, and deleted users with an ID that
// is never reused.
func policiesAsTheyAreNow(t *testing.T) {
	r := run(t)
	root := r.as("ROOTKEY", "root-secret-key")
	do := func(action string, form ...string) string {
		return r.ask("iam", "ROOTKEY", "root-secret-key", "", append([]string{"Version", "2010-05-08", "Action", action}, form...)...)
	}
	if _, err := root.CreateBucket(t.Context(), &s3.CreateBucketInput{Bucket: aws.String("team")}); err != nil {
		t.Fatal(err)
	}
	arn := regexp.MustCompile("<Arn>(.*?)<").FindStringSubmatch(do("CreateUser", "UserName", "ann"))[1]
	put := func(text string) error {
		_, err := root.PutBucketPolicy(t.Context(), &s3.PutBucketPolicyInput{Bucket: aws.String("team"), Policy: &text})
		return err
	}
	now := func() string {
		t.Helper()
		out, err := root.GetBucketPolicy(t.Context(), &s3.GetBucketPolicyInput{Bucket: aws.String("team")})
		if err != nil {
			t.Fatal(err)
		}
		return *out.Policy
	}
	text := `{"Version":"2012-10-17","Statement":[{"Effect":"Allow","Principal":{"AWS":"` + arn + `"},"Action":"s3:GetObject","Resource":"arn:aws:s3:::team/*"}]}`
	if err := put("\ufeff" + text); err != nil {
		t.Fatal(err)
	}
	if got := now(); got != text {
		t.Errorf("as it was put: %q", got)
	}
	do("UpdateUser", "UserName", "ann", "NewUserName", "eve")
	if got := now(); got != strings.Replace(text, ":user/ann", ":user/eve", 1) {
		t.Errorf("renamed: %s", got)
	}
	do("DeleteUser", "UserName", "eve")
	do("CreateUser", "UserName", "ann")
	got := now()
	if !strings.Contains(got, `"AIDA`) || strings.Contains(got, ":user/") {
		t.Errorf("deleted: %s", got)
	}
	if err := put(got); code(err) != "MalformedPolicy" {
		t.Errorf("put back: %v", err)
	}
	federated := strings.NewReplacer(":iam:", ":sts:", ":user/ann", ":federated-user/joe").Replace(arn)
	if err := put(strings.Replace(text, arn, federated, 1)); err != nil {
		t.Error("a federated user:", err)
	}
}

// sessionsAndIAM: temporary credentials of a user cannot create permanent ones.
func sessionsAndIAM(t *testing.T) {
	r := run(t)
	part := func(text, name string) string {
		t.Helper()
		m := regexp.MustCompile("<" + name + ">(.*?)<").FindStringSubmatch(text)
		if m == nil {
			t.Fatal(text)
		}
		return m[1]
	}
	for _, form := range [][]string{{"Action", "GetSessionToken"}, {"Action", "GetFederationToken", "Name", "joe", "Policy", `{"Version":"2012-10-17","Statement":{"Effect":"Allow","Action":"*","Resource":"*"}}`}} {
		session := r.ask("sts", "ROOTKEY", "root-secret-key", "", append([]string{"Version", "2011-06-15"}, form...)...)
		token := part(session, "SessionToken")
		text := r.ask("iam", part(session, "AccessKeyId"), part(session, "SecretAccessKey"), "?X-Amz-Security-Token="+strings.NewReplacer("+", "%2B", "/", "%2F", "=", "%3D").Replace(token), "Version", "2010-05-08", "Action", "CreateUser", "UserName", "eve")
		if !strings.Contains(text, "InvalidClientTokenId") {
			t.Error(form[1], text)
		}
		req, err := http.NewRequestWithContext(t.Context(), http.MethodPost, r.admin.Base+"/v1/users", strings.NewReader(`{"name":"eve","bucket":"none"}`))
		if err != nil {
			t.Fatal(err)
		}
		req.Header.Set("X-Amz-Security-Token", token)
		sdktest.SignAdmin(t, req, part(session, "AccessKeyId"), part(session, "SecretAccessKey"))
		resp, err := http.DefaultClient.Do(req)
		if err != nil {
			t.Fatal(err)
		}
		resp.Body.Close()
		if resp.StatusCode == http.StatusOK {
			t.Error(form[1], "makes a user by the admin API")
		}
	}
}

// delegatedAdministration: an administrator who may give permissions only to users with a certain boundary cannot give
// them to others. The boundary of the user is what counts.
func delegatedAdministration(t *testing.T) {
	r := run(t)
	call := func(key, secret, action string, form ...string) string {
		return r.ask("iam", key, secret, "", append([]string{"Version", "2010-05-08", "Action", action}, form...)...)
	}
	do := func(action string, form ...string) string { return call("ROOTKEY", "root-secret-key", action, form...) }
	const boundary = "arn:aws:iam::aws:policy/AmazonS3FullAccess"
	do("CreateUser", "UserName", "dora")
	do("PutUserPolicy", "UserName", "dora", "PolicyName", "p", "PolicyDocument", `{"Version":"2012-10-17","Statement":[{"Effect":"Allow","Action":["iam:CreateUser","iam:PutUserPolicy"],"Resource":"*",
		"Condition":{"StringEquals":{"iam:PermissionsBoundary":"`+boundary+`"}}}]}`)
	keys := do("CreateAccessKey", "UserName", "dora")
	part := func(name string) string {
		return regexp.MustCompile("<" + name + ">(.*?)<").FindStringSubmatch(keys)[1]
	}
	dora := func(action string, form ...string) string {
		return call(part("AccessKeyId"), part("SecretAccessKey"), action, form...)
	}
	const all = `{"Version":"2012-10-17","Statement":{"Effect":"Allow","Action":"*","Resource":"*"}}`
	do("CreateUser", "UserName", "free")
	for _, c := range []struct {
		what, answer string
		allowed      bool
	}{
		{"a user without the boundary", dora("CreateUser", "UserName", "a"), false},
		{"a user with it", dora("CreateUser", "UserName", "bound", "PermissionsBoundary", boundary), true},
		{"rights for that user", dora("PutUserPolicy", "UserName", "bound", "PolicyName", "p", "PolicyDocument", all), true},
		{"rights for another", dora("PutUserPolicy", "UserName", "free", "PolicyName", "p", "PolicyDocument", all), false},
		{"rights for herself", dora("PutUserPolicy", "UserName", "dora", "PolicyName", "q", "PolicyDocument", all), false},
	} {
		if strings.Contains(c.answer, "<Error>") == c.allowed {
			t.Errorf("%s: %s", c.what, c.answer)
		}
	}
}

// TestConsoleChangesUsers: users of the console can do there everything that their policies allow, although their
// temporary credentials would not be sufficient elsewhere.
func TestConsoleChangesUsers(t *testing.T) {
	at := ports.Reserve(t)
	r := run(t, func(c *config.Config) { c.ConsoleListen = at })
	if _, err := r.as("ROOTKEY", "root-secret-key").CreateBucket(t.Context(), &s3.CreateBucketInput{Bucket: aws.String("photos")}); err != nil {
		t.Fatal(err)
	}
	jar, err := cookiejar.New(nil)
	if err != nil {
		t.Fatal(err)
	}
	client := &http.Client{Jar: jar}
	for _, c := range []struct{ path, kind, body, want string }{
		{"/api/session", "application/json", `{"name":"ROOTKEY","secret":"root-secret-key"}`, "root"},
		{"/api/iam", "application/x-www-form-urlencoded", "Version=2010-05-08&Action=CreateUser&UserName=ann", "<CreateUserResult>"},
		{"/api/admin/v1/users", "application/json", `{"name":"bob","bucket":"photos"}`, "secret_key"},
		{"/api/admin/v1/users/ann/password", "", "", "password"},
	} {
		req, err := http.NewRequestWithContext(t.Context(), http.MethodPost, "http://"+at+c.path, strings.NewReader(c.body))
		if err != nil {
			t.Fatal(err)
		}
		req.Header.Set("Content-Type", c.kind)
		req.Header.Set("X-Cairn-Console", "1")
		resp, err := client.Do(req)
		if err != nil {
			t.Fatal(err)
		}
		text, err := io.ReadAll(resp.Body)
		resp.Body.Close()
		if err != nil || resp.StatusCode != http.StatusOK || !strings.Contains(string(text), c.want) {
			t.Fatalf("%s: %d %s, %v", c.path, resp.StatusCode, text, err)
		}
	}
}
