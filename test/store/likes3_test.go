package store

import (
	"crypto/md5"
	"encoding/base64"
	"hash/crc32"
	"net/http"
	"net/http/httptest"
	"strconv"
	"strings"
	"testing"
	"time"

	"cairn/s3api"
	"cairn/s3api/auth/policy"
	"cairn/s3api/objects"
)

// client sends requests as ann for her bucket "shared", in a store with keys.
type client struct{ door }

func newClient(t *testing.T) client {
	h, err := s3api.New(s3api.Config{
		Accounts: func(key string) (string, objects.Account, bool) {
			return "secret", objects.Account{ID: key + "-id", DisplayName: key}, true
		},
		AccountExists:  func(id string) bool { return id == "ann-id" || id == "bob-id" },
		EncryptBuckets: true, CustomerKeysOverHTTP: true,
	}, openEncrypting(t).Objects)
	if err != nil {
		t.Fatal(err)
	}
	c := client{door{t: t, h: h}}
	c.want("200", "PUT /shared", "")
	return c
}

// want sends a request, "METHOD TARGET" or "METHOD TARGET as WHO", and checks its status and, if it is rejected, its
// code.
func (c client) want(want, request, body string, headers ...string) *httptest.ResponseRecorder {
	c.t.Helper()
	request, who, other := strings.Cut(request, " as ")
	if !other {
		who = "ann"
	}
	method, target, _ := strings.Cut(request, " ")
	w := c.send(who, method, target, body, headers...)
	got := strings.TrimSpace(strconv.Itoa(w.Code) + " " + inside(w, "Code"))
	if got != want {
		c.t.Errorf("%s %s: %s %s, want %s", request, headers, got, inside(w, "Message"), want)
	}
	return w
}

// inside returns the text of the first element of a name, or "".
func inside(w *httptest.ResponseRecorder, name string) string {
	_, rest, _ := strings.Cut(w.Body.String(), "<"+name+">")
	text, _, _ := strings.Cut(rest, "<")
	return text
}

// TestCopiesBehaveLikeS3 checks what CopyObject and UploadPartCopy copy, and what they report.
func TestCopiesBehaveLikeS3(t *testing.T) {
	c := newClient(t)
	c.want("200", "PUT /shared/a%20b", "blank")
	c.want("200", "PUT /shared/a+b", "plus", "X-Amz-Tagging:from=source")
	part := func(target string) string {
		return target + "?partNumber=1&uploadId=" + inside(c.want("200", "POST "+target+"?uploads", ""), "UploadId")
	}
	for source, want := range map[string]string{"shared/a+b": "blank", "shared%2Fa+b": "blank", "/shared/a%20b": "blank", "shared/a%2Bb": "plus", "shared/a%2bb": "plus"} {
		c.want("200", "PUT /shared/copy", "", "X-Amz-Copy-Source:"+source)
		if got := c.want("200", "GET /shared/copy", "").Body.String(); got != want {
			t.Errorf("%s copies %q, want %q", source, got, want)
		}
		target := part("/shared/part")
		c.want("200", "PUT "+target, "", "X-Amz-Copy-Source:"+source)
		if got := c.want("200", "GET "+target+"&part", "").Body.String(); got != want {
			t.Errorf("a part from %s has %q, want %q", source, got, want)
		}
	}
	const from = "X-Amz-Copy-Source:shared/a%2Bb"
	c.want("200", "PUT /shared/to", "", from, "X-Amz-Website-Redirect-Location:/new", "X-Amz-Tagging:x=y")
	if to := c.want("200", "HEAD /shared/to", "").Header().Get("X-Amz-Website-Redirect-Location"); to != "/new" {
		t.Errorf("the copy redirects to %q", to)
	}
	if tag := inside(c.want("200", "GET /shared/to?tagging", ""), "Value"); tag != "source" {
		t.Errorf("the copy has the tag %q, not the source's", tag)
	}
	c.want("200", "PUT /shared/to2", "", "X-Amz-Copy-Source:shared/to")
	if to := c.want("200", "HEAD /shared/to2", "").Header().Get("X-Amz-Website-Redirect-Location"); to != "" {
		t.Errorf("the source's redirect to %q was copied", to)
	}
	for header, want := range map[string]string{"bytes=0-3": "200", "bytes=0-100": "400 InvalidArgument", "bytes=4-4": "400 InvalidRequest", "bytes=100-200": "400 InvalidRequest"} {
		c.want(want, "PUT "+part("/shared/range"), "", from, "X-Amz-Copy-Source-Range:"+header)
	}
	for what, status := range map[string]string{"Enabled": "version", "Suspended": ""} {
		c.want("200", "PUT /shared?versioning", "<VersioningConfiguration><Status>"+what+"</Status></VersioningConfiguration>")
		version := c.want("200", "PUT /shared/v", "x").Header().Get("X-Amz-Version-Id")
		for _, request := range []string{"PUT /shared/w", "PUT " + part("/shared/w")} {
			if got := c.want("200", request, "", "X-Amz-Copy-Source:shared/v").Header().Get("X-Amz-Copy-Source-Version-Id"); got != version || (got == "") != (status == "") {
				t.Errorf("%s, versioning %s: the source's version is %q, reported as %q", request, what, version, got)
			}
		}
	}
}

// Objects can be copied onto themselves to get the new encryption of their bucket, but not
// without a change.
func TestCopyInPlaceNeedsAChange(t *testing.T) {
	c := newClient(t)
	c.want("200", "PUT /shared/o", "x")
	const from = "X-Amz-Copy-Source:shared/o"
	for _, mode := range []string{"AES256", "aws:kms", "AES256"} {
		c.want("200", "PUT /shared?encryption", "<ServerSideEncryptionConfiguration><Rule><ApplyServerSideEncryptionByDefault><SSEAlgorithm>"+mode+"</SSEAlgorithm></ApplyServerSideEncryptionByDefault></Rule></ServerSideEncryptionConfiguration>")
		if c.want("200", "HEAD /shared/o", "").Header().Get("X-Amz-Server-Side-Encryption") != mode {
			c.want("200", "PUT /shared/o", "", from)
		}
		if got := c.want("200", "HEAD /shared/o", "").Header().Get("X-Amz-Server-Side-Encryption"); got != mode {
			t.Errorf("copied onto itself the object has %q, its bucket %s", got, mode)
		}
		c.want("400 InvalidRequest", "PUT /shared/o", "", from)
		c.want("400 InvalidRequest", "PUT /shared/o", "", from, "X-Amz-Tagging:a=b")
	}
	c.want("200", "PUT /shared/o", "", from, "X-Amz-Website-Redirect-Location:/")
	c.want("200", "PUT /shared/o", "", from, "X-Amz-Storage-Class:STANDARD")
	c.want("200", "PUT /shared/o", "", from, "X-Amz-Metadata-Directive:REPLACE")
}

// All responses contain the same time of an object, and that conditions ignore dates in the
// future.
func TestObjectTimesAgreeInAllResponses(t *testing.T) {
	c := newClient(t)
	c.want("200", "PUT /shared/o", "x")
	copied := inside(c.want("200", "PUT /shared/copy", "", "X-Amz-Copy-Source:shared/o"), "LastModified")
	for key, more := range map[string]string{"o": "", "copy": copied} {
		modified, err := http.ParseTime(c.want("200", "HEAD /shared/"+key, "").Header().Get("Last-Modified"))
		if err != nil {
			t.Fatal(err)
		}
		want := modified.UTC().Format("2006-01-02T15:04:05.000Z")
		for _, listing := range []string{"?prefix=", "?list-type=2&prefix=", "?versions&prefix="} {
			if got := inside(c.want("200", "GET /shared"+listing+key, ""), "LastModified"); got != want || more != "" && more != want {
				t.Errorf("%s of %s: %s, and HEAD %s, copied %s", listing, key, got, want, more)
			}
		}
	}
	id := inside(c.want("200", "POST /shared/m?uploads", ""), "UploadId")
	c.want("200", "PUT /shared/m?partNumber=1&uploadId="+id, "x")
	for target, element := range map[string]string{"/shared/m?uploadId=" + id: "LastModified", "/shared?uploads": "Initiated", "/": "CreationDate"} {
		if at := inside(c.want("200", "GET "+target, ""), element); !strings.HasSuffix(at, ".000Z") {
			t.Errorf("%s: %s is %q, want whole seconds", target, element, at)
		}
	}
	date := func(after time.Duration) string { return time.Now().Add(after).UTC().Format(http.TimeFormat) }
	c.want("200", "GET /shared/o", "", "If-Modified-Since:"+date(24*time.Hour))
	c.want("200", "HEAD /shared/o", "", "If-Modified-Since:"+date(time.Minute))
	c.want("200", "GET /shared/o?attributes", "", "X-Amz-Object-Attributes:ETag", "If-Modified-Since:"+date(24*time.Hour))
	c.want("200", "PUT /shared/p", "", "X-Amz-Copy-Source:shared/o", "X-Amz-Copy-Source-If-Modified-Since:"+date(24*time.Hour))
	c.want("304", "GET /shared/o", "", "If-Modified-Since:"+c.want("200", "HEAD /shared/o", "").Header().Get("Last-Modified"))
}

// TestAnonymousRequestsAreLimitedLikeS3 checks what requests without a signature cannot do, whatever a policy allows.
func TestAnonymousRequestsAreLimitedLikeS3(t *testing.T) {
	c := newClient(t)
	c.want("200", "PUT /shared/o", "<script>", "Content-Type:text/plain")
	c.want("204", "PUT /shared?policy", `{"Version":"2012-10-17","Statement":[{"Effect":"Allow","Principal":"*","Action":["s3:GetObject","s3:PutObject"],"Resource":"arn:aws:s3:::shared/*"}]}`)
	c.want("200", "GET /shared/o as nobody", "")
	c.want("200", "PUT /shared/new as nobody", "x")
	for _, what := range []string{"type=text%2Fhtml", "language=x", "expires=x", "cache-control=x", "disposition=x", "encoding=x"} {
		if !strings.HasPrefix(what, "expires") && !strings.HasPrefix(what, "cache") {
			what = "content-" + what
		}
		c.want("400 InvalidRequest", "GET /shared/o?response-"+what+" as nobody", "")
		c.want("400", "HEAD /shared/o?response-"+what+" as nobody", "")
		c.want("200", "GET /shared/o?response-"+what, "")
	}
	if w := c.want("403 AccessDenied", "POST /shared/o?uploads as nobody", ""); !strings.Contains(inside(w, "Message")+inside(w, "Detail"), "Anonymous users cannot initiate multipart uploads") {
		t.Errorf("got %s, want AWS's message about anonymous multipart uploads", w.Body)
	}
	if strings.Contains(c.want("200", "GET /shared?uploads", "").Body.String(), "<Upload>") {
		t.Error("an upload was begun without a signature")
	}
}

// Requests can name the owner of a bucket by the account number, as aws sts
// get-caller-identity prints it, and by the canonical user ID.
func TestExpectedOwnerAcceptsAccountNumberAndCanonicalID(t *testing.T) {
	c := newClient(t)
	c.want("200", "PUT /shared/o", "x")
	id := inside(c.want("200", "POST /shared/m?uploads", ""), "UploadId")
	for owner, rejected := range map[string]string{
		policy.AccountNumber("ann-id"): "", "ann-id": "", "000000000002": "403 AccessDenied", "bob-id": "403 AccessDenied",
		"abcd": "400 InvalidBucketOwnerAWSAccountID", "0000": "400 InvalidBucketOwnerAWSAccountID", "0000000000020": "400 InvalidBucketOwnerAWSAccountID", "aa000000000$": "400 InvalidBucketOwnerAWSAccountID",
	} {
		for _, request := range []string{
			"GET /shared?location", "GET /shared", "HEAD /shared/o", "GET /shared/o", "PUT /shared/o", "GET /shared/o?tagging", "GET /shared?versioning", "GET /shared/m?uploadId=" + id, "PUT /shared/m?partNumber=1&uploadId=" + id,
		} {
			want := "200"
			if rejected != "" {
				want = rejected
			}
			if strings.HasPrefix(request, "HEAD") {
				want, _, _ = strings.Cut(want, " ")
			}
			c.want(want, request, "", "X-Amz-Expected-Bucket-Owner:"+owner)
			if request == "PUT /shared/o" {
				c.want(want, "PUT /shared/copy", "", "X-Amz-Copy-Source:shared/o", "X-Amz-Source-Expected-Bucket-Owner:"+owner)
			}
		}
	}
}

// TestCompletionChecksChecksumsLikeS3 checks which checksums CompleteMultipartUpload needs, ignores and compares.
func TestCompletionChecksChecksumsLikeS3(t *testing.T) {
	c := newClient(t)
	sum := func(s string) string {
		n := crc32.ChecksumIEEE([]byte(s))
		return base64.StdEncoding.EncodeToString([]byte{byte(n >> 24), byte(n >> 16), byte(n >> 8), byte(n)})
	}
	const sha = "<ChecksumSHA256>ungWv48Bz+pBQUDeXa4iI7ADYaOWF3qctBD/YfIAFa0=</ChecksumSHA256>" // of "abc"
	right, wrong := "<ChecksumCRC32>"+sum("abc")+"</ChecksumCRC32>", "<ChecksumCRC32>"+sum("abd")+"</ChecksumCRC32>"
	for _, test := range []struct{ declared, part, claimed, want string }{
		{"", "", "", "200"},
		{"", "", "X-Amz-Checksum-Crc32:" + sum("abc"), "200"},        // the object has a CRC64NVME: S3 ignores others
		{"", "", "X-Amz-Checksum-Crc32:" + sum("abd") + "-2", "200"}, // whatever their value
		{"", "", "X-Amz-Checksum-Crc32:x", "400 InvalidRequest"},
		{"", "", "X-Amz-Checksum-Crc64nvme:AAAAAAAAAAA=", "400 BadDigest"},
		{"COMPOSITE", "", "", "400 InvalidRequest"},
		{"COMPOSITE", right, "", "200"},
		{"composite", right, "X-Amz-Checksum-Type:composite", "200"},
		{"COMPOSITE", wrong, "", "400 InvalidPart"},
		{"COMPOSITE", sha, "", "400 BadDigest"},
		{"FULL_OBJECT", "", "", "200"},
		{"full_object", "", "X-Amz-Checksum-Crc32:" + sum("abc"), "200"},
		{"FULL_OBJECT", right, "X-Amz-Checksum-Crc32:" + sum("abd"), "400 BadDigest"},
	} {
		var headers []string
		if test.declared != "" {
			headers = []string{"X-Amz-Checksum-Algorithm:CRC32", "X-Amz-Checksum-Type:" + test.declared}
		}
		target := "/shared/m?uploadId=" + inside(c.want("200", "POST /shared/m?uploads", "", headers...), "UploadId")
		etag := c.want("200", "PUT "+target+"&partNumber=1", "abc", "X-Amz-Checksum-Crc32:"+sum("abc")).Header().Get("ETag")
		if headers = nil; test.claimed != "" {
			headers = []string{test.claimed}
		}
		w := c.want(test.want, "POST "+target, "<CompleteMultipartUpload><Part><PartNumber>1</PartNumber><ETag>"+etag+"</ETag>"+test.part+"</Part></CompleteMultipartUpload>", headers...)
		if t.Failed() {
			t.Fatalf("want %s for %+v, got %s", test.want, test, w.Body)
		}
	}
}

// TestCustomerKeysBehaveLikeS3 checks requests with a key that is not the object's. Reads are denied, and uploads of
// parts are invalid.
func TestCustomerKeysBehaveLikeS3(t *testing.T) {
	c := newClient(t)
	key := func(letter, of string) []string {
		const customer = "Server-Side-Encryption-Customer-"
		secret := strings.Repeat(letter, 32)
		sum := md5.Sum([]byte(secret))
		return []string{"X-Amz-" + of + customer + "Algorithm:AES256", "X-Amz-" + of + customer + "Key:" + base64.StdEncoding.EncodeToString([]byte(secret)), "X-Amz-" + of + customer + "Key-Md5:" + base64.StdEncoding.EncodeToString(sum[:])}
	}
	c.want("200", "PUT /shared/o", "x", key("a", "")...)
	c.want("200", "GET /shared/o", "", key("a", "")...)
	c.want("400 InvalidRequest", "GET /shared/o", "")
	c.want("403 AccessDenied", "GET /shared/o", "", key("b", "")...)
	c.want("403", "HEAD /shared/o", "", key("b", "")...)
	c.want("403 AccessDenied", "GET /shared/o?attributes", "", append(key("b", ""), "X-Amz-Object-Attributes:ETag")...)
	c.want("200", "PUT /shared/copy", "", append(key("a", "Copy-Source-"), "X-Amz-Copy-Source:shared/o")...)
	c.want("403 AccessDenied", "PUT /shared/copy", "", append(key("b", "Copy-Source-"), "X-Amz-Copy-Source:shared/o")...)
	part := "/shared/m?partNumber=1&uploadId=" + inside(c.want("200", "POST /shared/m?uploads", "", key("a", "")...), "UploadId")
	c.want("200", "PUT "+part, "x", key("a", "")...)
	c.want("400 InvalidRequest", "PUT "+part, "x", key("b", "")...)
}

// A hold that is off is accepted wherever one can be set, with object lock and without.
func TestLegalHoldOffIsAcceptedEverywhere(t *testing.T) {
	c := newClient(t)
	const off = "X-Amz-Object-Lock-Legal-Hold:OFF"
	c.want("200", "PUT /locked", "", "X-Amz-Bucket-Object-Lock-Enabled:true")
	for _, bucket := range []string{"/shared", "/locked"} {
		c.want("200", "PUT "+bucket+"/o", "x", off)
		c.want("200", "PUT "+bucket+"/copy", "", off, "X-Amz-Copy-Source:shared/o")
		upload := bucket + "/m?uploadId=" + inside(c.want("200", "POST "+bucket+"/m?uploads", "", off), "UploadId")
		etag := c.want("200", "PUT "+upload+"&partNumber=1", "x", off).Header().Get("ETag")
		c.want("200", "PUT "+upload+"&partNumber=2", "", off, "X-Amz-Copy-Source:shared/o")
		c.want("200", "POST "+upload, "<CompleteMultipartUpload><Part><PartNumber>1</PartNumber><ETag>"+etag+"</ETag></Part></CompleteMultipartUpload>", off)
		for _, key := range []string{"/o", "/copy", "/m"} {
			if hold := c.want("200", "HEAD "+bucket+key, "").Header().Get("X-Amz-Object-Lock-Legal-Hold"); hold != map[string]string{"/locked": "OFF"}[bucket] {
				t.Errorf("%s%s has the hold %q, want OFF with object lock and none without", bucket, key, hold)
			}
		}
	}
	c.want("200", "GET /locked/o?legal-hold", "")
	c.want("200", "PUT /locked/o", "", "X-Amz-Copy-Source:locked/copy") // a copy does not inherit it
	c.want("404 NoSuchObjectLockConfiguration", "GET /locked/o?legal-hold", "")
	doc := func(status string) string { return "<LegalHold><Status>" + status + "</Status></LegalHold>" }
	for _, status := range []string{"OFF", "ON", "OFF", "OFF"} {
		c.want("200", "PUT /locked/o?legal-hold", doc(status))
		if got := inside(c.want("200", "GET /locked/o?legal-hold", ""), "Status"); got != status {
			t.Errorf("the hold is %s, not %s", got, status)
		}
	}
	c.want("400 InvalidRequest", "PUT /shared/o?legal-hold", doc("OFF"))
}
