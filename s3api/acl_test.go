package s3api

import (
	"context"
	"slices"
	"strings"
	"testing"

	"github.com/aws/aws-sdk-go-v2/aws"
	"github.com/aws/aws-sdk-go-v2/service/s3"
	"github.com/aws/aws-sdk-go-v2/service/s3/types"

	"cairn/s3api/objects"
)

// grants returns the grants in a response, in its order, as "who permission".
func (a answer) grants() (all []string) {
	for _, g := range strings.Split(a.body, "<Grant>")[1:] {
		one := answer{body: g}
		who := one.element("ID")
		if who == "absent" {
			who = one.element("URI")
			who = who[strings.LastIndexByte(who, '/')+1:]
		}
		all = append(all, who+" "+one.element("Permission"))
	}
	return all
}

func twoAccounts(c *Config) {
	names := map[string]string{"alice-id": "Alice", "bob-id": "Bob"}
	c.AccountExists = func(id string) bool { return names[id] != "" }
	c.AccountName = func(id string) string { return names[id] }
}

const (
	everybody = "<Grant><Grantee><URI>http://acs.amazonaws.com/groups/global/AllUsers</URI></Grantee><Permission>READ</Permission></Grant>"
	toBob     = "<Grant><Grantee><ID>bob-id</ID></Grantee><Permission>WRITE_ACP</Permission></Grant>"
)

func TestACLs(t *testing.T) {
	h := newHarness(t, twoAccounts)
	h.versioned("bucket")
	h.want(h.do("PUT", "/bucket?ownershipControls", []byte("<OwnershipControls><Rule><ObjectOwnership>ObjectWriter</ObjectOwnership></Rule></OwnershipControls>")), 200, "")
	version := h.do("PUT", "/bucket/k", []byte("x")).Header.Get("X-Amz-Version-Id")
	h.do("PUT", "/bucket/k", []byte("y"))
	for _, target := range []string{"/bucket?acl", "/bucket/k?acl", "/bucket/k?acl&versionId=" + version} {
		has := func(want ...string) answer {
			t.Helper()
			a := h.want(h.do("GET", target, nil), 200, "")
			if got := a.grants(); !slices.Equal(got, want) {
				t.Errorf("%s: %q, want %q", target, got, want)
			}
			return a
		}
		a := has("alice-id FULL_CONTROL")
		if a.element("DisplayName") != "Alice" {
			t.Error(a.body)
		}
		mine := a.body[strings.Index(a.body, "<AccessControlPolicy"):]
		put := func(body string, headers ...string) answer { return h.do("PUT", target, []byte(body), headers...) }
		with := func(grants string) answer {
			return put(strings.Replace(mine, "</AccessControlList>", grants+"</AccessControlList>", 1))
		}
		h.want(put("", "X-Amz-Acl", "public-read"), 200, "")
		has("alice-id FULL_CONTROL", "AllUsers READ")
		h.want(put(mine), 200, "") // what was read can be written back
		has("alice-id FULL_CONTROL")
		h.want(put("", "X-Amz-Acl", "public-read-write"), 200, "")
		has("alice-id FULL_CONTROL", "AllUsers READ", "AllUsers WRITE")
		h.want(put("", "X-Amz-Acl", "authenticated-read"), 200, "")
		has("alice-id FULL_CONTROL", "AuthenticatedUsers READ")
		h.want(put("", "X-Amz-Acl", "bucket-owner-full-control"), 200, "")
		has("alice-id FULL_CONTROL")
		h.want(with(toBob+everybody), 200, "")
		if a := has("alice-id FULL_CONTROL", "bob-id WRITE_ACP", "AllUsers READ"); !strings.Contains(a.body, "<DisplayName>Bob</DisplayName>") {
			t.Error(a.body)
		}
		h.want(put("", "X-Amz-Grant-Read", `id="bob-id", uri="http://acs.amazonaws.com/groups/s3/LogDelivery"`, "X-Amz-Grant-Full-Control", "id=alice-id"), 200, "")
		has("bob-id READ", "alice-id FULL_CONTROL", "LogDelivery READ")
		h.want(put("<AccessControlPolicy><AccessControlList/></AccessControlPolicy>"), 200, "") // no grants at all
		has()

		for name, a := range map[string]answer{"id": put("", "X-Amz-Grant-Read", "id=_foo"), "CanonicalUser/ID": with(strings.Replace(toBob, "bob-id", "_foo", 1))} {
			if a.element("ArgumentName") != name {
				t.Errorf("want the argument %s: %s", name, a.body)
			}
		}
		for _, bad := range []struct {
			answer answer
			status int
			code   string
		}{
			{put("", "X-Amz-Acl", "nonsense"), 400, "InvalidArgument"},
			{put("", "X-Amz-Acl", "aws-exec-read"), 501, "NotImplemented"},
			{put("", "X-Amz-Acl", "private", "X-Amz-Grant-Read", "id=bob-id"), 400, "InvalidRequest"},
			{put("", "X-Amz-Grant-Read", "id=_foo"), 400, "InvalidArgument"},
			{put("", "X-Amz-Grant-Read", "bob-id"), 400, "InvalidArgument"},
			{put("", "X-Amz-Grant-Read", "emailAddress=bob@example.com"), 400, "UnresolvableGrantByEmailAddress"},
			{put("", "X-Amz-Grant-Read", strings.Repeat("id=bob-id,", grantsMax)+"id=bob-id"), 400, "InvalidRequest"},
			{put(""), 400, "MissingSecurityHeader"},
			{put(mine, "X-Amz-Acl", "private"), 400, "UnexpectedContent"},
			{put(strings.Replace(mine, "alice-id", "bob-id", 1)), 403, "AccessDenied"}, // another owner
			{with(strings.Replace(toBob, "bob-id", "_foo", 1)), 400, "InvalidArgument"},
			{with(strings.Replace(toBob, "<ID>bob-id</ID>", "", 1)), 400, "InvalidArgument"},
			{with(strings.Replace(everybody, "AllUsers", "Nobody", 1)), 400, "InvalidArgument"},
			{with(strings.Replace(toBob, "<ID>bob-id</ID>", "<EmailAddress>bob@example.com</EmailAddress>", 1)), 400, "UnresolvableGrantByEmailAddress"},
			{put("<AccessControlPolicy>"), 400, "MalformedACLError"},
			{put(strings.Replace(mine, "FULL_CONTROL", "ALL", 1)), 400, "MalformedACLError"},
		} {
			h.want(bad.answer, bad.status, bad.code)
		}
		has()
	}
	for _, m := range []string{"GET", "PUT"} {
		h.want(h.do(m, "/bucket/none?acl", nil, "X-Amz-Acl", "private"), 404, "NoSuchKey")
		h.want(h.do(m, "/nobucket?acl", nil, "X-Amz-Acl", "private"), 404, "NoSuchBucket")
	}
	h.key, h.secret = "BOB", "bob-secret"
	for _, m := range []string{"GET", "PUT"} {
		h.want(h.do(m, "/bucket/k?acl", nil, "X-Amz-Acl", "private"), 403, "AccessDenied")
		h.want(h.do(m, "/bucket?acl", nil, "X-Amz-Acl", "private"), 403, "AccessDenied")
	}
}

// TestACLsOfNewObjects checks that everything that creates an object applies the requested ACL, and that a copy never
// has the ACL of its source.
func TestACLsOfNewObjects(t *testing.T) {
	h := newHarness(t, twoAccounts, func(c *Config) { c.ObjectOwnership = objects.ObjectWriter })
	h.want(h.do("PUT", "/bucket", nil, "X-Amz-Acl", "log-delivery-write"), 200, "")
	has := func(target string, want ...string) {
		t.Helper()
		if got := h.want(h.do("GET", target+"?acl", nil), 200, "").grants(); !slices.Equal(got, want) {
			t.Errorf("%s: %q, want %q", target, got, want)
		}
	}
	has("/bucket", "alice-id FULL_CONTROL", "LogDelivery WRITE", "LogDelivery READ_ACP")
	h.want(h.do("PUT", "/bucket/put", nil, "X-Amz-Acl", "public-read"), 200, "")
	has("/bucket/put", "alice-id FULL_CONTROL", "AllUsers READ")
	h.want(h.do("PUT", "/bucket/copy", nil, "X-Amz-Copy-Source", "/bucket/put"), 200, "")
	has("/bucket/copy", "alice-id FULL_CONTROL")
	h.want(h.do("PUT", "/bucket/copy", nil, "X-Amz-Copy-Source", "/bucket/put", "X-Amz-Grant-Read", "id=bob-id"), 200, "")
	has("/bucket/copy", "bob-id READ")
	h.want(h.do("PUT", "/bucket/put", nil, "X-Amz-Acl", "log-delivery-write"), 400, "InvalidArgument")
	id := h.want(h.do("POST", "/bucket/parts?uploads", nil, "X-Amz-Acl", "authenticated-read"), 200, "").element("UploadId")
	part := h.want(h.do("PUT", "/bucket/parts?partNumber=1&uploadId="+id, []byte("x")), 200, "").Header.Get("ETag")
	h.want(h.do("POST", "/bucket/parts?uploadId="+id, []byte("<CompleteMultipartUpload><Part><PartNumber>1</PartNumber><ETag>"+part+"</ETag></Part></CompleteMultipartUpload>")), 200, "")
	has("/bucket/parts", "alice-id FULL_CONTROL", "AuthenticatedUsers READ")
}

// TestACLsDisabled checks that where the bucket's owner owns everything, an ACL can only state that.
func TestACLsDisabled(t *testing.T) {
	h := newHarness(t, twoAccounts)
	h.want(h.do("PUT", "/bucket", nil, "X-Amz-Acl", "public-read"), 400, "InvalidBucketAclWithObjectOwnership")
	h.want(h.do("PUT", "/bucket", nil, "X-Amz-Acl", "private"), 200, "")
	h.do("PUT", "/bucket/k", nil)
	for _, target := range []string{"/bucket?acl", "/bucket/k?acl", "/bucket/new"} {
		for _, canned := range []string{"private", "bucket-owner-full-control", "bucket-owner-read"} {
			h.want(h.do("PUT", target, nil, "X-Amz-Acl", canned), 200, "")
		}
		h.want(h.do("PUT", target, nil, "X-Amz-Grant-Full-Control", "id=alice-id"), 200, "")
		h.want(h.do("PUT", target, nil, "X-Amz-Acl", "authenticated-read"), 400, "AccessControlListNotSupported")
		h.want(h.do("PUT", target, nil, "X-Amz-Grant-Read", "id=bob-id"), 400, "AccessControlListNotSupported")
		if got := h.do("GET", strings.TrimSuffix(target, "?acl")+"?acl", nil).grants(); !slices.Equal(got, []string{"alice-id FULL_CONTROL"}) {
			t.Errorf("%s: %q", target, got)
		}
	}
	message := h.want(h.do("POST", "/bucket/k?uploads", nil, "X-Amz-Acl", "public-read"), 400, "AccessControlListNotSupported").element("Message")
	if !strings.Contains(message, "bucket policy") || !strings.Contains(message, "PutBucketOwnershipControls") {
		t.Errorf("got %q, want both remedies", message)
	}
	h.want(h.do("PUT", "/bucket/k", nil, "X-Amz-Acl", "public-read", "X-Amz-Copy-Source", "/bucket/k"), 400, "InvalidRequest") // onto itself, without a change
	h.want(h.do("PUT", "/bucket/l", nil, "X-Amz-Acl", "public-read", "X-Amz-Copy-Source", "/bucket/k"), 400, "AccessControlListNotSupported")
}

// TestSettingsThatNobodyHas checks the settings that no bucket can have here: reads report that there is none, and
// writes are rejected.
func TestSettingsThatNobodyHas(t *testing.T) {
	h := newHarness(t)
	h.bucket("bucket")
	for sub, c := range map[string]struct{ get, doc string }{
		"requestPayment": {"<Payer>BucketOwner</Payer>", "<RequestPaymentConfiguration><Payer>Requester</Payer></RequestPaymentConfiguration>"},
		"accelerate":     {"</AccelerateConfiguration>", "<AccelerateConfiguration><Status>Enabled</Status></AccelerateConfiguration>"},
	} {
		if a := h.do("GET", "/bucket?"+sub, nil); a.StatusCode != 200 || !strings.Contains(a.body, c.get) {
			t.Errorf("%s: %d %s", sub, a.StatusCode, a.body)
		}
		h.want(h.do("PUT", "/bucket?"+sub, []byte(c.doc)), 501, "NotImplemented")
		h.want(h.do("DELETE", "/bucket?"+sub, nil), 405, "")
		h.want(h.do("GET", "/nobucket?"+sub, nil), 404, "NoSuchBucket")
		h.key, h.secret = "BOB", "bob-secret"
		h.want(h.do("GET", "/bucket?"+sub, nil), 403, "AccessDenied")
		h.key, h.secret = "ALICE", "alice-secret"
	}
}

// TestSDKSettings checks how the SDK interprets these responses.
func TestSDKSettings(t *testing.T) {
	h := newHarness(t)
	h.bucket("bucket")
	c := h.client(h.srv)
	ctx := context.Background()
	bucket := aws.String("bucket")
	if a, err := c.GetBucketAcl(ctx, &s3.GetBucketAclInput{Bucket: bucket}); err != nil || *a.Owner.ID != "alice-id" || len(a.Grants) != 1 || a.Grants[0].Grantee.Type != types.TypeCanonicalUser || *a.Grants[0].Grantee.ID != "alice-id" || a.Grants[0].Permission != "FULL_CONTROL" {
		t.Errorf("%v %+v", err, a)
	} else if _, err := c.PutBucketAcl(ctx, &s3.PutBucketAclInput{Bucket: bucket, AccessControlPolicy: &types.AccessControlPolicy{Owner: a.Owner, Grants: a.Grants}}); err != nil {
		t.Error(err)
	}
	if _, err := c.PutBucketAcl(ctx, &s3.PutBucketAclInput{Bucket: bucket, ACL: types.BucketCannedACLPrivate}); err != nil {
		t.Error(err)
	}
	if o, err := c.GetBucketOwnershipControls(ctx, &s3.GetBucketOwnershipControlsInput{Bucket: bucket}); err != nil || o.OwnershipControls.Rules[0].ObjectOwnership != types.ObjectOwnershipBucketOwnerEnforced {
		t.Errorf("%v %+v", err, o)
	}
	if p, err := c.GetBucketRequestPayment(ctx, &s3.GetBucketRequestPaymentInput{Bucket: bucket}); err != nil || p.Payer != types.PayerBucketOwner {
		t.Errorf("%v %+v", err, p)
	}
	if l, err := c.GetBucketLogging(ctx, &s3.GetBucketLoggingInput{Bucket: bucket}); err != nil || l.LoggingEnabled != nil {
		t.Errorf("%v %+v", err, l)
	}
	if n, err := c.GetBucketNotificationConfiguration(ctx, &s3.GetBucketNotificationConfigurationInput{Bucket: bucket}); err != nil || len(n.TopicConfigurations) != 0 {
		t.Errorf("%v %+v", err, n)
	}
	if a, err := c.GetBucketAccelerateConfiguration(ctx, &s3.GetBucketAccelerateConfigurationInput{Bucket: bucket}); err != nil || a.Status != "" {
		t.Errorf("%v %+v", err, a)
	}
	if _, err := c.GetBucketPolicy(ctx, &s3.GetBucketPolicyInput{Bucket: bucket}); apiCode(err) != "NoSuchBucketPolicy" {
		t.Error(err)
	}
	if _, err := c.DeletePublicAccessBlock(ctx, &s3.DeletePublicAccessBlockInput{Bucket: bucket}); err != nil {
		t.Error(err)
	}
}
