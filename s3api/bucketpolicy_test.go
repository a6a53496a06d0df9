package s3api

import (
	"context"
	"slices"
	"strings"
	"testing"

	"cairn/s3api/auth/policy"
	"cairn/s3api/objects"
	"cairn/storage/base/errs"
)

// TestPrincipals checks that a bucket's policy can name only principals that exist.
func TestPrincipals(t *testing.T) {
	own, other := policy.AccountNumber("alice-id"), policy.AccountNumber("carol-id")
	var fails error
	h := newHarness(t, func(c *Config) {
		c.AccountExists = func(id string) bool { return id == "bob-id" }
		c.Principal = func(_ context.Context, name string) (string, bool, error) {
			return "AIDAANN", name == "arn:aws:iam::"+own+":user/ann", fails
		}
	})
	h.bucket("bucket")
	put := func(principal string) answer {
		return h.do("PUT", "/bucket?policy", []byte(`{"Statement":{"Effect":"Allow","Principal":{"AWS":"`+principal+`"},"Action":"s3:GetObject","Resource":"arn:aws:s3:::bucket/*"}}`))
	}
	for _, known := range []string{"*", "alice-id", own, "arn:aws:iam::" + own + ":root", "bob-id", "arn:aws:iam::" + own + ":user/ann"} {
		h.want(put(known), 204, "")
	}
	for _, unknown := range []string{"carol-id", other, "arn:aws:iam::" + other + ":root", "arn:aws:iam::" + own + ":user/eve", "arn:aws:iam::" + own + ":user/*", "arn:aws:iam::" + own + ":group/ann"} {
		h.want(put(unknown), 400, "MalformedPolicy")
	}
	fails = errs.New(errs.Busy, "principal", "", "")
	h.want(put("arn:aws:iam::"+own+":user/ann"), 503, "SlowDown")
	h.want(put("bob-id"), 204, "")
}

// TestActions checks which actions a request needs in addition to that of its operation.
func TestActions(t *testing.T) {
	h := newHarness(t)
	h.bucket("bucket")
	h.want(h.do("PUT", "/bucket/key", []byte("x")), 200, "")
	var got []string
	h.fake.asked = func(acct objects.Account) {
		got = append([]string{acct.Request.Action}, acct.Request.Also...)
	}
	for _, c := range []struct {
		method, target, header, value string
		want                          string
	}{
		{"GET", "/bucket/key", "", "", "s3:GetObject"},
		{"GET", "/bucket/key?versionId=null", "", "", "s3:GetObjectVersion"},
		{"GET", "/bucket/key?attributes", "X-Amz-Object-Attributes", "ETag", "s3:GetObjectAttributes s3:GetObject"},
		{"GET", "/bucket/key?attributes&versionId=null", "X-Amz-Object-Attributes", "ETag", "s3:GetObjectVersionAttributes s3:GetObjectVersion"},
		{"PUT", "/bucket/key", "X-Amz-Tagging", "a=b", "s3:PutObject s3:PutObjectTagging"},
		{"PUT", "/bucket/key", "X-Amz-Acl", "bucket-owner-full-control", "s3:PutObject"},
		{"DELETE", "/bucket/key", "X-Amz-Bypass-Governance-Retention", "true", "s3:DeleteObject s3:BypassGovernanceRetention"},
	} {
		var headers []string
		if c.header != "" {
			headers = []string{c.header, c.value}
		}
		got = nil
		h.do(c.method, c.target, nil, headers...)
		if s := strings.Join(got, " "); s != c.want {
			t.Errorf("%s %s %s: %s, want %s", c.method, c.target, c.header, s, c.want)
		}
	}
}

// TestPoliciesSpeakOfOperations checks that a bucket's policy can allow and deny every supported operation, on the
// bucket or on its objects.
func TestPoliciesSpeakOfOperations(t *testing.T) {
	elsewhere := []string{"ListBuckets", "DeleteObjects", opPostObject, opPreflight} // of no bucket, of several keys, of a key in a form, of nothing
	for _, op := range operations() {
		if op.handle == nil || slices.Contains(elsewhere, op.name) {
			continue
		}
		resource := "arn:aws:s3:::bucket"
		if op.scope == object || op.name == opReplicate { // each of its versions is authorized
			resource += "/key"
		}
		for _, action := range []string{op.action, op.actionOf("v"), op.sourceAction} {
			if action == "" {
				continue
			}
			if _, err := policy.Parse([]byte(`{"Statement":{"Effect":"Allow","Principal":"*","Action":"`+action+`","Resource":"`+resource+`"}}`), policy.Bucket{Name: "bucket"}); err != nil {
				t.Errorf("%s: %v", op.name, err)
			}
		}
	}
}
