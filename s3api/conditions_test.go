package s3api

import (
	"strings"
	"testing"
	"time"

	"cairn/s3api/objects"
)

// TestConditions checks what conditions of policies can refer to in requests, in headers and in documents.
func TestConditions(t *testing.T) {
	h := newHarness(t)
	h.want(h.do("PUT", "/bucket", nil, "X-Amz-Bucket-Object-Lock-Enabled", "true"), 200, "")
	h.want(h.do("PUT", "/bucket/key", []byte("x")), 200, "")
	until := time.Now().Add(49*time.Hour + time.Minute).UTC().Format(time.RFC3339)
	retention := []byte("<Retention><Mode>GOVERNANCE</Mode><RetainUntilDate>" + until + "</RetainUntilDate></Retention>")
	var key, got string
	h.fake.asked = func(acct objects.Account) { got = strings.Join(acct.Request.Keys.Condition(key), ",") }
	for _, c := range []struct {
		request, headers string
		body             []byte
		key, want        string
	}{
		{"PUT /bucket/new", "", nil, "s3:objectcreationoperation", "true"},
		{"POST /bucket/new?uploads", "", nil, "s3:objectcreationoperation", "false"},
		{"GET /bucket/key", "", nil, "s3:objectcreationoperation", ""},
		{"PUT /bucket/first", "If-None-Match=*", nil, "s3:if-none-match", "*"},
		{"PUT /bucket/key?retention", "", retention, "s3:object-lock-mode", "GOVERNANCE"},
		{"PUT /bucket/key?retention", "", retention, "s3:object-lock-retain-until-date", until},
		{"PUT /bucket/key?retention", "", retention, "s3:object-lock-remaining-retention-days", "3"},
		{"PUT /bucket/key?legal-hold", "", []byte("<LegalHold><Status>OFF</Status></LegalHold>"), "s3:object-lock-legal-hold", "OFF"},
		{"PUT /bucket/new", "X-Amz-Object-Lock-Mode=COMPLIANCE X-Amz-Object-Lock-Retain-Until-Date=" + until, []byte("x"), "s3:object-lock-remaining-retention-days", "3"},
		{"PUT /bucket/new", "X-Amz-Object-Lock-Legal-Hold=ON", []byte("x"), "s3:object-lock-legal-hold", "ON"},
		{"PUT /bucket/new", "", nil, "s3:object-lock-mode", ""},
		{"PUT /bucket/new", "X-Amz-Tagging=a=b", nil, "s3:requestobjecttag/a", "b"},
		{"PUT /bucket/new", "X-Amz-Tagging=a=b", nil, "aws:requesttag/a", ""},
	} {
		method, target, _ := strings.Cut(c.request, " ")
		var headers []string
		for header := range strings.FieldsSeq(c.headers) {
			name, value, _ := strings.Cut(header, "=")
			headers = append(headers, name, value)
		}
		if c.body != nil {
			headers = append(headers, "Content-MD5", md5Of(c.body))
		}
		key, got = c.key, "not asked"
		h.want(h.do(method, target, c.body, headers...), 200, "")
		if got != c.want {
			t.Errorf("%s %s %s: %q, want %q", c.request, c.headers, c.key, got, c.want)
		}
	}
}
