package policy

import (
	"errors"
	"strings"
	"testing"
)

// TestUnsupportedKeysAreAbsent: a condition key has a value only for actions that support it, whatever the request
// contains.
func TestUnsupportedKeysAreAbsent(t *testing.T) {
	everything := func(string) []string { return []string{"x"} }
	for _, c := range []struct {
		effect, condition, action string
		want                      Decision
	}{
		{"Allow", `{"StringLike":{"s3:prefix":"x"}}`, "s3:ListBucket", Allow},
		{"Allow", `{"StringLike":{"s3:prefix":"x"}}`, "s3:ListBucketVersions", Allow},
		{"Allow", `{"StringLike":{"s3:prefix":"x"}}`, "s3:GetObject", None},
		{"Allow", `{"StringLike":{"s3:prefix":"x"}}`, "s3:PutObject", None},
		{"Allow", `{"StringLike":{"s3:prefix":"x"}}`, "s3:DeleteObject", None},
		{"Allow", `{"ForAnyValue:StringLike":{"s3:prefix":"x"}}`, "s3:GetObject", None},
		{"Allow", `{"StringLikeIfExists":{"s3:prefix":"y"}}`, "s3:GetObject", Allow},
		{"Allow", `{"Null":{"s3:prefix":"true"}}`, "s3:GetObject", Allow},
		{"Allow", `{"Null":{"s3:prefix":"false"}}`, "s3:GetObject", None},
		{"Allow", `{"StringNotLike":{"s3:prefix":"x"}}`, "s3:GetObject", Allow},
		{"Deny", `{"StringNotLike":{"s3:prefix":"x"}}`, "s3:GetObject", Deny},
		{"Deny", `{"StringLike":{"s3:prefix":"x"}}`, "s3:GetObject", None},
		{"Allow", `{"StringEquals":{"s3:x-amz-acl":"x"}}`, "s3:PutObject", Allow},
		{"Allow", `{"StringEquals":{"s3:x-amz-acl":"x"}}`, "s3:GetObject", None},
		{"Allow", `{"StringEquals":{"s3:x-amz-acl":"x"}}`, "s3:DeleteObject", None},
		{"Allow", `{"StringEquals":{"s3:x-amz-storage-class":"x"}}`, "s3:GetObject", None},
		{"Allow", `{"StringEquals":{"s3:if-match":"x"}}`, "s3:GetObject", None},
		{"Allow", `{"StringEquals":{"s3:VersionId":"x"}}`, "s3:GetObject", None},
		{"Allow", `{"StringEquals":{"s3:ExistingObjectTag/a":"x"}}`, "s3:GetObject", Allow},
		{"Allow", `{"StringEquals":{"s3:ExistingObjectTag/a":"x"}}`, "s3:PutObject", None},
		{"Allow", `{"StringEquals":{"s3:ExistingObjectTag/a":"x"}}`, "s3:DeleteObject", None},
		{"Deny", `{"StringEquals":{"s3:ExistingObjectTag/a":"x"}}`, "s3:DeleteObject", Deny}, // as in previous cairn versions
		{"Deny", `{"StringEquals":{"s3:ExistingObjectTag/a":"y"}}`, "s3:DeleteObject", None},
		{"Deny", `{"StringNotEquals":{"s3:ExistingObjectTag/a":"x"}}`, "s3:DeleteObject", Deny},
		{"Allow", `{"StringEquals":{"s3:RequestObjectTag/a":"x"}}`, "s3:GetObject", None},
		{"Allow", `{"StringEquals":{"s3:prefix":"x"}}`, "kms:Decrypt", None},
		{"Allow", `{"StringEquals":{"iam:PermissionsBoundary":"x"}}`, "iam:CreateUser", Allow},
		{"Allow", `{"StringEquals":{"iam:PermissionsBoundary":"x"}}`, "iam:CreateAccessKey", None},
		{"Allow", `{"StringEquals":{"iam:PolicyARN":"x"}}`, "iam:PutUserPolicy", None},
		{"Allow", `{"StringEquals":{"kms:EncryptionContext:a":"x"}}`, "kms:Decrypt", Allow},
		{"Allow", `{"StringEquals":{"kms:EncryptionContext:a":"x"}}`, "kms:DisableKey", None},
		{"Allow", `{"StringEquals":{"kms:ViaService":"x"}}`, "kms:DisableKey", Allow},
		{"Allow", `{"StringEquals":{"sts:ExternalId":"x"}}`, "sts:AssumeRole", Allow},
		{"Allow", `{"StringEquals":{"sts:ExternalId":"x"}}`, "sts:GetFederationToken", None},
		{"Allow", `{"StringEquals":{"aws:UserAgent":"x"}}`, "s3:GetObject", Allow},
	} {
		text := `{"Version":"2012-10-17","Statement":{"Effect":"` + c.effect + `","Action":"*","Resource":"*","Condition":` + c.condition + `}}`
		p, err := ParseIdentity([]byte(text))
		if err != nil {
			t.Fatal(err)
		}
		id := Identity{Account: "ann-id", ARN: "arn:aws:iam::" + annNumber + ":user/ann", Type: "User", Policies: []*Policy{p}}
		if got := Decide(&id, "ann-id", nil, &Request{Action: c.action, Bucket: "b", Key: "k", Keys: asked(everything)}); got.Decided != c.want {
			t.Errorf("%s %s with %s: %s, want %s", c.effect, c.action, c.condition, got.Decided, c.want)
		}
	}
	// A variable does not circumvent this either.
	p, err := ParseIdentity([]byte(`{"Version":"2012-10-17","Statement":{"Effect":"Allow","Action":"s3:*","Resource":"arn:aws:s3:::b/${s3:prefix}"}}`))
	if err != nil {
		t.Fatal(err)
	}
	id := Identity{Account: "ann-id", ARN: "arn:aws:iam::" + annNumber + ":user/ann", Type: "User", Policies: []*Policy{p}}
	if Decide(&id, "ann-id", nil, &Request{Action: "s3:GetObject", Bucket: "b", Key: "x", Keys: asked(everything)}).Allowed {
		t.Error("the query decides which object may be read")
	}
}

type asked func(string) []string

func (a asked) Condition(name string) []string { return a(name) }

// TestUnsupportedIsNotStored: a document with a condition that can never apply is rejected, but a stored one can still
// be read.
func TestUnsupportedIsNotStored(t *testing.T) {
	for _, c := range []struct {
		actions, key       string
		ofBucket, identity bool // accepted
	}{
		{`"s3:ListBucket"`, "s3:prefix", true, true},
		{`"s3:GetObject"`, "s3:prefix", false, false},
		{`["s3:GetObject","s3:ListBucket"]`, "s3:prefix", false, true},
		{`"s3:*"`, "s3:prefix", true, true},
		{`"s3:Get*"`, "s3:prefix", false, false},
		{`["s3:PutObject","s3:PutObjectAcl"]`, "s3:x-amz-acl", true, true},
		{`"s3:GetObject"`, "s3:x-amz-acl", false, false},
		{`["s3:DeleteObject","s3:PutObject"]`, "s3:ExistingObjectTag/a", false, false},
		{`"s3:GetObject"`, "aws:SourceIp", true, true},
		{`"s3:GetObject"`, "s3:TlsVersion", true, true},
	} {
		doc := func(principal string) []byte {
			return []byte(`{"Version":"2012-10-17","Statement":{"Effect":"Deny",` + principal + `"Action":` + c.actions + `,"Resource":["arn:aws:s3:::b","arn:aws:s3:::b/*"],"Condition":{"Null":{"` + c.key + `":"false"}}}}`)
		}
		bucket, err := Parse(doc(`"Principal":"*",`), Bucket{Name: "b"})
		if err != nil {
			t.Fatal(err)
		}
		identity, err := ParseIdentity(doc(""))
		if err != nil {
			t.Fatal(err)
		}
		for p, accepted := range map[*Policy]bool{bucket: c.ofBucket, identity: c.identity} {
			err := p.Unsupported()
			var bad *Error
			if (err == nil) != accepted || err != nil && (!errors.As(err, &bad) || !strings.Contains(bad.Message, strings.ToLower(strings.Split(c.key, "/")[0]))) {
				t.Errorf("%s with %s: %v", c.actions, c.key, err)
			}
		}
	}
}

func TestTagValue(t *testing.T) {
	of := func(t Tag) (string, string) { return t.Key, t.Value }
	tags := []Tag{{"Team", "blue"}, {"team", "red"}, {"COST", "1"}}
	for name, want := range map[string]string{"Team": "blue", "team": "red", "TEAM": "blue", "cost": "1", "other": ""} {
		if got := strings.Join(TagValue(tags, of, name), ","); got != want {
			t.Errorf("%s: %q, want %q", name, got, want)
		}
	}
}

// TestNotPrincipalInTrust: a trust policy with NotPrincipal, as previous cairn versions stored it, allows no callers,
// and is no longer accepted.
func TestNotPrincipalInTrust(t *testing.T) {
	p, err := ParseTrust([]byte(`{"Version":"2012-10-17","Statement":{"Effect":"Allow","NotPrincipal":{"AWS":"arn:aws:iam::` + annNumber + `:user/bob"},"Action":"sts:AssumeRole"}}`))
	if err != nil {
		t.Fatal(err)
	}
	r := &Request{Principal: "other-id", Action: "sts:AssumeRole", Resource: "arn:aws:iam::" + annNumber + ":role/r"}
	for _, id := range []*Identity{nil, user("ann"), user("eve")} {
		if v := Decide(id, "ann-id", p, r); v.Allowed {
			t.Errorf("%+v: %+v", id, v)
		}
	}
	if p.Unsupported() == nil {
		t.Error("it is stored")
	}
}

// TestAnyResourceInBucketPolicy: as at AWS, a new bucket policy cannot have the resource "*". One that is stored keeps
// its effect.
func TestAnyResourceInBucketPolicy(t *testing.T) {
	p, err := Parse([]byte(`{"Statement":{"Effect":"Deny","Principal":"*","Action":"s3:GetObject","Resource":["arn:aws:s3:::photos/a","*"]}}`), Bucket{Name: "photos"})
	if err != nil {
		t.Fatal(err)
	}
	if err := p.Unsupported(); err == nil || !strings.HasPrefix(err.Error(), "Policy has invalid resource") {
		t.Error(err)
	}
	if Decide(nil, "ann-id", p, &Request{Principal: "ann-id", Action: "s3:GetObject", Bucket: "photos", Key: "b"}).Allowed {
		t.Error("the stored policy denies nothing")
	}
}

func TestNaNIsRejectedOnlyInNewPolicies(t *testing.T) {
	for value, valid := range map[string]bool{`"NaN"`: false, `["1","nan"]`: false, `"10"`: true} {
		p, err := ParseIdentity([]byte(`{"Statement":{"Effect":"Deny","NotAction":"iam:*","Resource":"*",` +
			`"Condition":{"NumericGreaterThan":{"s3:max-keys":` + value + `}}}}`))
		if err != nil {
			t.Fatalf("%s: got %v, want a stored policy to load", value, err)
		}
		if err := p.Unsupported(); (err == nil) != valid {
			t.Errorf("%s: got %v, want valid to be %v", value, err, valid)
		}
	}
}
