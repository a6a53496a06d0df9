package iam_test

import (
	"testing"

	"cairn/s3api/auth/iam"
	"cairn/s3api/auth/policy"
)

type keys map[string][]string

func (k keys) Condition(name string) []string { return k[name] }

func TestBucketAccess(t *testing.T) {
	for _, c := range []struct {
		prefix              string
		write               bool
		action, key, listed string
		want                bool
	}{
		{"", false, "s3:GetObject", "a", "", true},
		{"", false, "s3:PutObject", "a", "", false},
		{"", false, "s3:ListBucket", "", "", true},
		{"", true, "s3:PutObject", "a", "", true},
		{"", true, "s3:DeleteObject", "a", "", true},
		{"", true, "s3:DeleteObjectVersion", "a", "", false},
		{"", true, "s3:PutBucketPolicy", "", "", false},
		{"in/", true, "s3:PutObject", "in/a", "", true},
		{"in/", true, "s3:PutObject", "out/a", "", false},
		{"in/", false, "s3:ListBucket", "", "in/", true},
		{"in/", false, "s3:ListBucket", "", "in/x", true},
		{"in/", false, "s3:ListBucket", "", "", false},
		{"", true, "s3:ListBucketMultipartUploads", "", "", true},
		{"", false, "s3:ListBucketMultipartUploads", "", "", false},
		{"in/", true, "s3:ListBucketMultipartUploads", "", "in/x", true},
		{"in/", true, "s3:ListBucketMultipartUploads", "", "", false},
		{"", true, "cairn:GetLimits", "", "", true},
		{"", false, "cairn:GetLimits", "", "", false},
		{"in/", true, "cairn:GetLimits", "", "", false},
		{"in/", false, "s3:GetBucketLocation", "", "", true},
		{"a*b?${x}/", false, "s3:GetObject", "a*b?${x}/1", "", true},
		{"a*b?${x}/", false, "s3:GetObject", "aXbY${x}/1", "", false},
		{"a*b?${x}/", false, "s3:ListBucket", "", "a*b?${x}/1", true},
		{"a*b?${x}/", false, "s3:ListBucket", "", "aXbY${x}/1", false},
		{"a*b/", false, "s3:GetObject", "aXb/1", "", false},
		{"a?b/", false, "s3:GetObject", "aXb/1", "", false},
		{"a?b/", false, "s3:ListBucket", "", "aXb/1", false},
	} {
		text := iam.BucketAccess("photos", c.prefix, c.write)
		p, err := policy.ParseIdentity([]byte(text))
		if err != nil {
			t.Fatal(text, err)
		}
		id := &policy.Identity{Account: "a", Number: "1", ARN: "arn:aws:iam::1:user/u", Type: "User", Policies: []*policy.Policy{p}}
		r := &policy.Request{Principal: "a", Action: c.action, Bucket: "photos", Key: c.key, Keys: keys{"s3:prefix": {c.listed}}}
		if v := policy.Decide(id, "a", nil, r); v.Allowed != c.want {
			t.Errorf("%+v: %+v", c, v)
		}
		r.Bucket = "others"
		if v := policy.Decide(id, "a", nil, r); v.Allowed {
			t.Errorf("%+v in another bucket: %+v", c, v)
		}
	}
}
