package s3api

import (
	"bytes"
	"fmt"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/aws/aws-sdk-go-v2/aws"
	v4 "github.com/aws/aws-sdk-go-v2/aws/signer/v4"

	"cairn/s3api/auth/sigv4"
)

func (h *harness) ignoredCount() (count int) {
	all := &h.handler.ignored
	for _, n := range []*ignoredNames{&all.headers, &all.params, &all.elements} {
		n.mu.Lock()
		count += len(n.seen)
		n.mu.Unlock()
	}
	return count
}

// putPresigned uploads to a presigned URL.
func (h *harness) putPresigned(target string) answer {
	r, _ := http.NewRequest("PUT", h.srv.URL+with(target, "X-Amz-Expires", "60"), nil)
	link, _, err := v4.NewSigner().PresignHTTP(h.t.Context(), aws.Credentials{AccessKeyID: h.key, SecretAccessKey: h.secret}, r, sigv4.UnsignedPayload, "s3", "us-east-1", time.Now())
	if err != nil {
		h.t.Fatal(err)
	}
	r, _ = http.NewRequest("PUT", link, strings.NewReader("x"))
	return h.send(r)
}

// rejectedByName fails unless the request is rejected with the name in its message, and changes nothing.
func (h *harness) rejectedByName(name string, send func() answer) {
	h.t.Helper()
	f := faults{harness: h}
	before := f.state()
	if a := send(); a.StatusCode < 400 || !strings.Contains(a.element("Message"), name) || f.state() != before {
		h.t.Errorf("%s %s: got %d %s, want a rejection that names %s, and no change", a.Request.Method, a.Request.URL, a.StatusCode, a.body, name)
	}
}

func TestEveryOperationIgnoresHarmlessHeaders(t *testing.T) {
	var extra []string
	for name := range strings.FieldsSeq(`foo request-id id-2 version-id delete-marker expiration restore replication-status tagging-count
		mp-parts-count request-charged bucket-region copy-source-version-id access-point-alias clock-offset block-size notify threshold
		shard share classes oracle`) {
		extra = append(extra, "x-amz-"+name, "1")
	}
	for _, in := range modelInputs(t) {
		if slices.ContainsFunc(operations(), func(op operation) bool { return op.name == in.name && op.handle != nil && op.variant != "old" }) {
			f := newFaults(t, in)
			method, target, headers := f.valid()
			f.want(f.do(method, with(target, "new-option", "1"), []byte(f.doc), append(headers, extra...)...), f.fine(), "")
		}
	}
	h := valuesHarness(t)
	h.want(h.putPresigned("/bucket/k?x-amz-foo=bar"), 200, "")
	h.want(h.do("PUT", "/bucket/k?overwrite=true&x-amz-acl=private&md5=token&public_id=1", nil, "If-New", ""), 200, "")
	unsigned := h.request("GET", "/bucket/k", nil)
	unsigned.Header.Set("X-Amz-Foo", "bar")
	h.want(h.send(unsigned), 403, "AccessDenied")
}

func TestUnknownGuaranteesAreRejectedByName(t *testing.T) {
	h := valuesHarness(t)
	for name := range strings.FieldsSeq(`server-side-encryption-new new-encryption copy-source-new object-lock-new object-lock-event-hold checksum-new
		content-sha512 grant-new acl-new access-new if-match-new if-match-size object-if-match expected-new source-expected-new write-offset-bytes append rename-source
		serversideencryption server_side_encryption ssekms-key-id ssec-key objectlock-mode object-lock_mode object-locked-until legalhold worm
		sha256 content-xxhash64 content-blake3 public-read ifmatch forbid-overwrite copysource appendable
		object-md5 object-digest object-hash object-access permissions private public read-only create-only unless-exists`) {
		name = "x-amz-" + name
		h.rejectedByName(name, func() answer { return h.do("PUT", "/bucket/k", nil, name, "1") })
		h.rejectedByName(name, func() answer { return h.do("PUT", "/bucket/k", nil, name, "1", "X-Amz-Copy-Source", "bucket/mp") })
		h.rejectedByName(name, func() answer { return h.do("POST", "/bucket/k?uploads", nil, name, "1") })
		h.rejectedByName(name, func() answer { return h.do("PUT", "/bucket/k?"+name+"=1", nil) })
		h.rejectedByName(name, func() answer { return h.putPresigned("/bucket/k?" + name + "=1") })
		h.rejectedByName(name, func() answer {
			return h.do("PUT", "/bucket/k", []byte("0\r\n"+name+":1\r\n\r\n"), "X-Amz-Trailer", name,
				"X-Amz-Content-Sha256", sigv4.StreamingUnsignedPayloadTrailer, "X-Amz-Decoded-Content-Length", "0")
		})
	}
}

func TestMisplacedGuaranteesAreRejectedByName(t *testing.T) {
	h := valuesHarness(t)
	for _, c := range [][]string{
		{"PUT /bucket/k?tagging", tagDocument, "if-match", `"other"`},
		{"POST /bucket?delete", "<Delete><Object><Key>k</Key></Object></Delete>", "if-match", `"other"`},
		{"PUT /bucket/k?tagging", tagDocument, "x-amz-object-lock-legal-hold", "ON"},
		{"PUT /bucket/k", "", "x-amz-copy-source-range", "bytes=0-1", "x-amz-copy-source", "bucket/mp"},
		{"PUT /bucket/k", "", "if-not-exists", "true"},
		{"PUT /bucket/k", "", "x-goog-if-generation-match", "0"},
		{"PUT /other", "", "x-amz-tagging", "a=b"},
		{"PUT /other", "", "x-amz-server-side-encryption", "aws:kms"},
	} {
		h.rejectedByName(c[2], func() answer { a, _ := h.ask(c[0], c[1], c[2:]...); return a })
	}
}

func TestUnknownSubresourceNeverChangesTheResource(t *testing.T) {
	h := valuesHarness(t)
	h.bucket("empty")
	for line, name := range map[string]string{
		"PUT /bucket/k?notesV2": "notesV2", "DELETE /bucket/k?s3-notes=": "s3-notes", "DELETE /empty?corsV2": "corsV2",
		"PUT /bucket/k?annotationName=a": "annotationName", "PUT /bucket/k?writeOffset=3": "writeOffset", "DELETE /bucket/k?ifMatch=a": "ifMatch",
		"DELETE /bucket/k?UploadId=a": "uploadId", "DELETE /bucket/k?VersionId=a": "versionId", "DELETE /bucket/k?version-id=a": "versionId",
		"PUT /bucket/k?Tagging=true": "tagging", "DELETE /bucket/k?partNumber=1": "partNumber", "PUT /bucket/k?offset=4": "offset",
		"DELETE /bucket/k?upload-id=a": "uploadId", "PUT /bucket/k?legal_hold": "legal-hold",
		"PUT /bucket/k?PartNumber=2": "partNumber", "DELETE /bucket/k?AnnotationName=a": "annotationName",
		"DELETE /empty?id=1": "id", "PUT /bucket/k?SSEKMSKeyId=a": "SSEKMSKeyId",
		"DELETE /bucket/k?x-id=AbortMultipartUpload": "x-id", "DELETE /empty/?x-id=DeleteObject": "x-id", "PUT /bucket/k?x-id=CopyObject": "x-id",
	} {
		h.rejectedByName(name, func() answer { a, _ := h.ask(line, ""); return a })
	}
}

func TestReadsAndDeletesIgnoreHeadersOfUploads(t *testing.T) {
	h := valuesHarness(t)
	headers := []string{"x-amz-object-lock-mode", "GOVERNANCE", "x-amz-object-lock-retain-until-date", "2130-01-01T00:00:00Z", "x-amz-object-lock-legal-hold", "ON",
		"x-amz-object-lock-event-hold", "ON", "x-amz-acl", "public-read", "x-amz-grant-read", "id=bob-id", "x-amz-tagging", "a=b",
		"x-amz-checksum-crc32", "AAAAAA==", kmsKeyHeader, "key", bucketKeyHeader, "true"}
	h.want(h.do("GET", "/bucket/k", nil, headers...), 200, "")
	h.want(h.do("HEAD", "/bucket/k", nil, headers...), 200, "")
	headers = append(headers, encryptionHeader, "aws:kms")
	h.want(h.do("GET", "/bucket", nil, headers...), 200, "")
	h.want(h.do("DELETE", "/bucket/k", nil, headers...), 204, "")

	q := h.parsed("DELETE", "/bucket/k", headers...)
	if err := q.checkHeaders(); err != nil || len(q.acct.Request.Also)+len(q.acct.Request.GrantsTo) > 0 {
		t.Errorf("got %v and %+v, want no further permissions for ignored headers", err, q.acct.Request)
	}
	for _, key := range []string{"s3:x-amz-acl", "s3:x-amz-server-side-encryption", "s3:object-lock-mode", "s3:requestobjecttag/a"} {
		if got := q.Condition(key); len(got) > 0 {
			t.Errorf("%s is %q, want no value from an ignored header", key, got)
		}
	}
}

// parsed returns a request of alice before its headers are checked.
func (h *harness) parsed(method, target string, headers ...string) *request {
	r := httptest.NewRequest(method, target, nil)
	for pair := range slices.Chunk(headers, 2) {
		r.Header.Set(pair[0], pair[1])
	}
	q := &request{h: h.handler, r: r}
	if err := q.parse(); err != nil {
		h.t.Fatal(err)
	}
	q.known(alice())
	return q
}

func TestHeaderCheckDoesNotAllocate(t *testing.T) {
	h := newHandler(t)
	for _, method := range []string{"GET", "PUT"} {
		q := h.parsed(method, "/bucket/k?new=1", "X-Amz-Date", "x", "X-Amz-Meta-A", "b", "X-Amz-Checksum-Crc32", "AAAAAA==", "X-Amz-Foo", "bar")
		if n := testing.AllocsPerRun(100, func() {
			if q.checkParams() != nil || q.checkHeaders() != nil {
				t.Fatal("want the request to be accepted")
			}
		}); n > 0 {
			t.Errorf("%s: %v allocations, want none", method, n)
		}
	}
}

func TestIgnoredNamesAreLoggedOnceUpToALimit(t *testing.T) {
	var log bytes.Buffer
	h := newHandler(t, func(c *Config) { c.Logger = slog.New(slog.NewTextHandler(&log, nil)) })
	for i := range 10 * ignoredNamesMax {
		name := fmt.Sprintf("new%d-%s", i/2, strings.Repeat("x", 1000))
		if q := h.parsed("GET", "/bucket/k?"+name+"=secret", "X-Amz-"+name, "secret"); q.checkParams() != nil || q.checkHeaders() != nil {
			t.Fatal("want the request to be accepted")
		}
	}
	text := log.String()
	if strings.Count(text, "x-amz-new0-") != 1 || strings.Count(text, "\n") != 2*(ignoredNamesMax+1) || h.ignoredCount() != 2*ignoredNamesMax ||
		strings.Contains(text, "secret") || strings.Contains(text, strings.Repeat("x", ignoredNameBytesMax)) {
		t.Errorf("want %d shortened names of each kind, once and without values; got %d in memory, and the log\n%s", ignoredNamesMax, h.ignoredCount(), text)
	}
}

func TestCompletionIgnoresOnlyHarmlessElements(t *testing.T) {
	f := newFaults(t, input{name: "CompleteMultipartUpload"})
	complete := func(element string) answer {
		return f.do("POST", "/bucket/up?uploadId="+f.upload, []byte(strings.Replace(f.doc, "</Part>", element+"</Part>", 1)))
	}
	f.rejectedByName("ExpectedSize", func() answer { return complete("<ExpectedSize>1</ExpectedSize>") })
	f.want(complete("<VersionId>1</VersionId>"), 200, "")
}
