package s3api

import (
	"strings"
	"testing"

	"cairn/s3api/auth/policy"
)

// control sends an S3 Control request and checks its status and code.
func (h *harness) control(method, path, account, body string, status int, code string) answer {
	h.t.Helper()
	a := h.do(method, controlPath+path, []byte(body), accountHeader, account)
	got := ""
	if strings.Contains(a.body, "<ErrorResponse><Error>") {
		got = a.element("Code")
	}
	if a.StatusCode != status || got != code {
		h.t.Errorf("%s %s: %d %s", method, path, a.StatusCode, a.body)
	}
	return a
}

// TestAccountPublicAccessBlock checks that an account's public access block applies to all its buckets, in addition to
// their own blocks.
func TestAccountPublicAccessBlock(t *testing.T) {
	h := newHarness(t)
	h.bucket("bucket")
	const block = "configuration/publicAccessBlock"
	alice := policy.AccountNumber("alice-id")
	doc := func(inner string) string {
		return `<PublicAccessBlockConfiguration xmlns="http://awss3control.amazonaws.com/doc/2018-08-20/">` + inner + "</PublicAccessBlockConfiguration>"
	}
	h.control("GET", block, alice, "", 404, "NoSuchPublicAccessBlockConfiguration")
	h.control("PUT", block, alice, doc(""), 400, "InvalidRequest")
	h.control("PUT", block, alice, doc("<BlockPublicPolicy>true</BlockPublicPolicy>"), 200, "")
	if a := h.control("GET", block, alice, "", 200, ""); a.element("BlockPublicPolicy") != "true" || a.element("BlockPublicAcls") != "false" {
		t.Error(a.body)
	}
	if got := h.metrics.last(); !strings.HasPrefix(got, "GetAccountPublicAccessBlock 200") {
		t.Error(got)
	}
	open := []byte(`{"Statement":{"Effect":"Allow","Principal":"*","Action":"s3:GetObject","Resource":"arn:aws:s3:::bucket/*"}}`)
	h.want(h.do("PUT", "/bucket?policy", open), 403, "AccessDenied")
	h.want(h.do("GET", "/bucket?publicAccessBlock", nil), 404, "NoSuchPublicAccessBlockConfiguration") // this is the bucket's own one
	h.control("PUT", block, alice, doc("<BlockPublicAcls>true</BlockPublicAcls>"), 200, "")
	h.want(h.do("PUT", "/bucket?policy", open), 204, "")
	h.want(h.do("PUT", "/bucket?acl", nil, "X-Amz-Acl", "public-read"), 403, "AccessDenied")
	h.want(h.do("PUT", "/new", nil, "X-Amz-Acl", "public-read", "X-Amz-Object-Ownership", "ObjectWriter"), 403, "AccessDenied")

	h.key, h.secret = "BOB", "bob-secret"
	for _, method := range []string{"GET", "PUT", "DELETE"} {
		h.control(method, block, alice, doc("<BlockPublicAcls>false</BlockPublicAcls>"), 403, "AccessDenied")
	}
	h.control("GET", block, policy.AccountNumber("bob-id"), "", 404, "NoSuchPublicAccessBlockConfiguration")
	h.key, h.secret = "ALICE", "alice-secret"
	h.control("DELETE", block, alice, "", 204, "")
	h.control("GET", block, alice, "", 404, "NoSuchPublicAccessBlockConfiguration")
	h.control("GET", "accesspoint", alice, "", 501, "NotImplemented")
	h.control("GET", "", alice, "", 501, "NotImplemented")
}

// TestControlAddresses checks that clients can put the account before the host name. Without the header, a path has its
// normal meaning at S3.
func TestControlAddresses(t *testing.T) {
	h := newHarness(t, func(c *Config) { c.Domains = []string{"s3.example.com"} })
	alice := policy.AccountNumber("alice-id")
	for _, host := range []string{alice + ".s3.example.com", "s3.example.com", alice + ".localhost:9000", "127.0.0.1"} {
		if a := h.do("GET", controlPath+"configuration/publicAccessBlock", nil, accountHeader, alice, "Host", host); a.element("Code") != "NoSuchPublicAccessBlockConfiguration" {
			t.Error(host, a.body)
		}
	}
	h.want(h.do("GET", controlPath+"configuration/publicAccessBlock", nil), 404, "NoSuchBucket")
	h.bucket("bucket")
	h.want(h.do("GET", "/bucket/key", nil, accountHeader, alice), 404, "NoSuchKey")
}

// TestResourceTags sends the requests with which Terraform manages a bucket's tags.
func TestResourceTags(t *testing.T) {
	h := newHarness(t)
	alice := policy.AccountNumber("alice-id")
	tag := func(key, value string) string { return "<Tag><Key>" + key + "</Key><Value>" + value + "</Value></Tag>" }
	h.want(h.do("PUT", "/bucket", []byte("<CreateBucketConfiguration><Tags>"+tag("a", "1")+tag("b", "2")+"</Tags></CreateBucketConfiguration>")), 200, "")
	h.want(h.do("PUT", "/bad", []byte("<CreateBucketConfiguration><Tags>"+tag("a", "1")+tag("a", "2")+"</Tags></CreateBucketConfiguration>")), 400, "InvalidTag")
	const tags = "tags/arn%3Aaws%3As3%3A%3A%3Abucket"
	tagged := func(want string) {
		t.Helper()
		a := h.control("GET", tags, alice, "", 200, "")
		if !strings.Contains(a.body, "<Tags>"+want+"</Tags>") {
			t.Error(a.body)
		}
	}
	tagged(tag("a", "1") + tag("b", "2"))
	h.control("POST", tags, alice, "<TagResourceRequest><Tags>"+tag("b", "3")+tag("c", "4")+"</Tags></TagResourceRequest>", 204, "")
	h.control("DELETE", tags+"?tagKeys=a&tagKeys=none", alice, "", 204, "")
	tagged(tag("b", "3") + tag("c", "4"))
	many := ""
	for i := range 50 {
		many += tag("k"+itoa(int64(i)), "")
	}
	h.control("POST", tags, alice, "<TagResourceRequest><Tags>"+many+"</Tags></TagResourceRequest>", 400, "BadRequest")
	h.control("POST", tags, alice, "<TagResourceRequest><Tags>"+tag("aws:x", "")+"</Tags></TagResourceRequest>", 400, "InvalidTag")
	h.control("POST", tags, alice, "<Tagging/>", 400, "MalformedXML")
	tagged(tag("b", "3") + tag("c", "4"))
	h.control("GET", "tags/arn:aws:s3:::none", alice, "", 404, "NoSuchBucket")
	h.control("GET", "tags/arn:aws:s3:us-east-1:1:accesspoint/x", alice, "", 501, "NotImplemented")
}

// TestTagsThatCount checks that tags that are used for authorization can only be changed one by one.
func TestTagsThatCount(t *testing.T) {
	h := newHarness(t)
	h.bucket("bucket")
	status := func(want string) {
		t.Helper()
		if a := h.want(h.do("GET", "/bucket?abac", nil), 200, ""); a.element("Status") != want {
			t.Error(a.body)
		}
	}
	tags := []byte("<Tagging><TagSet><Tag><Key>a</Key><Value>b</Value></Tag></TagSet></Tagging>")
	status("Disabled")
	h.want(h.do("PUT", "/bucket?tagging", tags), 204, "")
	h.want(h.do("PUT", "/bucket?abac", []byte("<AbacStatus><Status>Maybe</Status></AbacStatus>")), 400, "MalformedXML")
	h.want(h.do("PUT", "/bucket?abac", []byte("<AbacStatus><Status>Enabled</Status></AbacStatus>")), 200, "")
	status("Enabled")
	h.want(h.do("PUT", "/bucket?tagging", tags), 400, "InvalidRequest")
	h.want(h.do("DELETE", "/bucket?tagging", nil), 400, "InvalidRequest")
	h.control("DELETE", "tags/arn:aws:s3:::bucket?tagKeys=a", policy.AccountNumber("alice-id"), "", 204, "")
	h.want(h.do("GET", "/bucket?tagging", nil), 404, "NoSuchTagSet")
	h.want(h.do("PUT", "/bucket?abac", []byte("<AbacStatus><Status>Disabled</Status></AbacStatus>")), 200, "")
	status("Disabled")
}
