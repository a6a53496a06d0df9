package s3api

import (
	"strings"
	"testing"
)

// Of several faults, those of the bucket are reported first, then those of the caller,
// and then those of the request. The result is the same for a request without other faults.
func TestErrorsAreOrderedByBucketCallerAndRequest(t *testing.T) {
	h := newHarness(t)
	h.bucket("bucket")
	stranger := *h
	stranger.key, stranger.secret = "BOB", "bob-secret"
	const long = "bytes"
	for _, fault := range []struct {
		line, doc string
		headers   []string
		status    int // if the bucket exists
		code      string
	}{
		{"PUT /bucket?tagging", "<Tagging>", nil, 400, "MalformedXML"},
		{"PUT /bucket?cors", "", nil, 400, "MissingRequestBodyError"},
		{"PUT /bucket?cors", "<CORSConfiguration/>", []string{"Content-Md5", md5Of([]byte("other"))}, 400, "BadDigest"},
		{"PUT /bucket?lifecycle", "<LifecycleConfiguration/>", nil, 400, "InvalidRequest"},
		{"PUT /bucket?notification", "x", nil, 400, "MalformedXML"},
		{"PUT /bucket?policy", "", nil, 400, "MalformedPolicy"},
		{"PUT /bucket?acl", "", nil, 400, "MissingSecurityHeader"},
		{"POST /bucket?delete", "<Delete/>", []string{"Content-Md5", md5Of([]byte("<Delete/>"))}, 400, "MalformedXML"},
		{"GET /bucket?max-keys=x", "", nil, 400, "InvalidArgument"},
		{"PUT /bucket?inventory&id=a", "", nil, 501, "NotImplemented"},
		{"PUT /bucket/k?tagging", "", nil, 400, "MalformedXML"},
		{"PUT /bucket/k?acl", "<x/>", nil, 404, "NoSuchKey"},
		{"PUT /bucket/k", long, []string{"X-Amz-Storage-Class", "COLD"}, 400, "InvalidStorageClass"},
		{"PUT /bucket/k", long, []string{"X-Amz-If-Invented", "1"}, 501, "NotImplemented"},
		{"PUT /bucket/k", long, []string{"Content-Md5", "x"}, 400, "InvalidDigest"},
		{"GET /bucket/k?versionId=x", "", nil, 400, "InvalidArgument"},
		{"GET /bucket/k?uploadId=", "", nil, 404, "NoSuchUpload"},
		{"POST /bucket/k?uploadId=x", "", nil, 400, "MalformedXML"},
		{"POST /bucket/k?select&select-type=2", "x", nil, 501, "NotImplemented"},
	} {
		method, target, _ := strings.Cut(fault.line, " ")
		h.want(h.do(method, target, []byte(fault.doc), fault.headers...), fault.status, fault.code)
		h.want(h.do(method, strings.Replace(target, "/bucket", "/nobucket", 1), []byte(fault.doc), fault.headers...), 404, "NoSuchBucket")
		h.want(stranger.do(method, target, []byte(fault.doc), fault.headers...), 403, "AccessDenied")
	}
	h.want(h.do("POST", "/nobucket", []byte("x"), "Content-Type", "multipart/form-data; boundary=b"), 404, "NoSuchBucket")
	h.want(h.do("PUT", "/new-bucket", []byte("x")), 400, "MalformedXML")
}

// The error names the failed condition.
func TestFailedConditionIsNamedInTheError(t *testing.T) {
	h := newHarness(t)
	h.bucket("bucket")
	h.want(h.do("PUT", "/bucket/k", []byte("body")), 200, "")
	for _, c := range []struct{ method, target, name, value string }{
		{"PUT", "/bucket/k", "If-None-Match", "*"},
		{"PUT", "/bucket/k", "If-Match", `"other"`},
		{"GET", "/bucket/k", "If-Match", `"other"`},
		{"GET", "/bucket/k", "If-Unmodified-Since", "Mon, 02 Jan 2006 15:04:05 GMT"},
		{"PUT", "/bucket/copy", "x-amz-copy-source-If-Match", `"other"`},
	} {
		headers := []string{c.name, c.value}
		if c.target == "/bucket/copy" {
			headers = append(headers, "X-Amz-Copy-Source", "bucket/k")
		}
		if a := h.want(h.do(c.method, c.target, nil, headers...), 412, "PreconditionFailed"); a.element("Condition") != c.name {
			t.Errorf("want the condition %s, got %s", c.name, a.body)
		}
	}
}
