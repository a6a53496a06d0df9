package miniopolicy_test

import (
	"strings"
	"testing"

	"cairn/s3api/auth/policy"
	"cairn/s3api/minio/miniopolicy"
)

// keys contains the condition keys of a request.
type keys map[string][]string

func (k keys) Condition(name string) []string { return k[name] }

// TestTranslationAllowsNothingThatMinIODenies has a request for each rule by which MinIO denies what the same text
// would allow in cairn. TestRandomPoliciesAllowNoMoreThanInMinIO in package carry checks these rules against a real
// MinIO.
func TestTranslationAllowsNothingThatMinIODenies(t *testing.T) {
	const all = `{'Effect':'Allow','Action':'s3:*','Resource':'@*'},`
	allow := func(actions, rest string) string { return `{'Effect':'Allow','Action':[` + actions + `],` + rest + `}` }
	deny := func(actions, rest string) string {
		return all + `{'Effect':'Deny','Action':[` + actions + `],` + rest + `}`
	}
	when := func(condition string) string { return `'Resource':'@*','Condition':{` + condition + `}` }
	for _, c := range []struct {
		statements, request string
		keys                keys
	}{
		{allow(`'s3:GetObjectV*'`, `'Resource':'@*'`), "GetObject a/k", nil},
		{allow(`'s3:GetObject','s3:GetObjectVersionAttributes'`, `'Resource':'@*'`), "GetObjectVersionAttributes a/k", nil},
		{allow(`'s3:*'`, `'Resource':'@a/dir/*'`), "GetObjectAcl a/dir/k", nil},
		{allow(`'s3:ListAllMyBuckets'`, `'Resource':'@a'`), "ListAllMyBuckets a", nil},
		{allow(`'s3:ListBucket'`, `'NotResource':'@a'`), "ListAllMyBuckets ", nil},
		{deny(`'s3:GetBucketPolicy'`, `'Resource':'@a'`), "GetObjectAcl a/k", nil},
		{deny(`'s3:*'`, `'Resource':'@a?'`), "ListBucket a", nil},
		{deny(`'s3:*'`, `'Resource':'@a/dir'`), "GetObject a/dir/", nil},
		{deny(`'s3:GetObject'`, when(`'StringLike':{'aws:Referer':'*'}`)), "GetObject a/k", nil},
		{deny(`'s3:*'`, when(`'StringEquals':{'s3:prefix':'x'}`)), "ListBucketMultipartUploads a", keys{"s3:prefix": {"x"}}},
		{deny(`'s3:PutObject'`, when(`'StringLike':{'s3:x-amz-copy-source':'/b/*'}`)), "PutObject a/k", keys{"s3:x-amz-copy-source": {"b/k"}}},
		{deny(`'s3:PutObject'`, when(`'ForAnyValue:StringNotEquals':{'s3:RequestObjectTagKeys':'x'}`)), "PutObject a/k", nil},
		{deny(`'s3:*'`, when(`'StringEquals':{'s3:RequestObjectTag/t':'x'}`)), "GetObject a/k", keys{"s3:existingobjecttag/t": {"x"}}},
		{allow(`'s3:GetObject'`, when(`'Null':{'aws:Referer':'true'}`)), "GetObject a/k", nil},
		{allow(`'s3:ListBucket'`, when(`'NumericLessThanEquals':{'s3:max-keys':'1000'}`)), "ListBucket a", keys{"s3:max-keys": {"1000"}}},
		{allow(`'s3:*'`, when(`'NumericNotEquals':{'s3:max-keys':'5'}`)), "GetObject a/k", nil},
	} {
		got, err := miniopolicy.Translate(document(c.statements))
		if err != nil {
			t.Fatalf("cannot translate %s: %v", c.statements, err)
		}
		p, err := policy.ParseIdentity([]byte(got.Text))
		if err != nil {
			t.Fatalf("want a valid policy, got %s: %v", got.Text, err)
		}
		action, on, _ := strings.Cut(c.request, " ")
		r := policy.Request{Action: "s3:" + action, Keys: c.keys}
		r.Bucket, r.Key, _ = strings.Cut(on, "/")
		if policy.Decide(&policy.Identity{Account: "root-id", ARN: "arn:aws:iam::1:user/ann", Policies: []*policy.Policy{p}}, "root-id", nil, &r).Allowed {
			t.Errorf("%s allows %s: %s", c.statements, c.request, got.Text)
		}
	}
}

// TestBucketPolicyForObjectsLeavesBucketClosed: in a bucket policy, BUCKET/* does not include the bucket, and a signed
// request gains nothing.
func TestBucketPolicyForObjectsLeavesBucketClosed(t *testing.T) {
	for _, actions := range []string{`'s3:*'`, `'s3:Get*','s3:List*'`} {
		got, err := miniopolicy.TranslateBucket("pub", document(`{'Effect':'Allow','Principal':'*','Action':[`+actions+`],'Resource':'@pub/*'}`))
		if err != nil {
			t.Fatal(err)
		}
		p, err := policy.Parse([]byte(got.Text), policy.Bucket{Name: "pub"})
		if err != nil || !p.Public() {
			t.Fatal("it must count as public:", got.Text, err)
		}
		expect(t, actions, &policy.Identity{Type: "Anonymous"}, p, "GetObject pub/k",
			"ListBucket pub, ListBucketVersions pub, ListBucketMultipartUploads pub, PutLifecycleConfiguration pub, PutBucketVersioning pub, PutObjectAcl pub/k")
		expect(t, actions, &policy.Identity{Account: "root-id", ARN: "arn:aws:iam::1:user/ann", Type: "User"}, p, "", "GetObject pub/k")
	}
}

// TestLimitOfServiceAccountMustAllowTheSameAction: MinIO wants the limit to allow the same action as the parent, and
// the deletion of versions by name.
func TestLimitOfServiceAccountMustAllowTheSameAction(t *testing.T) {
	of := func(actions string) []byte {
		return document(`{'Effect':'Allow','Action':[` + actions + `],'Resource':'@*'}`)
	}
	for parent, c := range map[string]struct{ allowed, denied string }{
		`'s3:*'`: {"ListBucketVersions a, ListAllMyBuckets a, DeleteObject a/k", "DeleteObjectVersion a/k"},
		`'s3:ListBucketVersions','s3:GetBucketLocation'`: {"", "ListBucketVersions a, ListAllMyBuckets a"},
	} {
		s := miniopolicy.ServiceAccount{Policy: string(of(`'s3:ListBucket','s3:DeleteObject'`)), ParentPolicies: [][]byte{of(parent)}}
		p, err := policy.ParseIdentity([]byte(s.Limit()))
		if err != nil {
			t.Fatal(err)
		}
		expect(t, parent, &policy.Identity{Account: "root-id", ARN: "arn:aws:iam::1:user/app", Policies: []*policy.Policy{p}}, nil, c.allowed, c.denied)
	}
}
