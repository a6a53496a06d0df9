package s3api

import (
	"bytes"
	"context"
	"errors"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/aws/aws-sdk-go-v2/aws"
	v4 "github.com/aws/aws-sdk-go-v2/aws/signer/v4"
)

// asMinIO enables the mode with these origins.
func asMinIO(origins ...string) func(*Config) {
	return func(c *Config) {
		c.MinIO = &MinIO{Origins: origins, Ready: func() error { return nil }, Console: func(host string) string { return "http://console.of/" + host }}
	}
}

// unsigned returns the response to a request without a signature, and follows no redirect.
func (h *harness) unsigned(method, target string, headers ...string) answer {
	req := httptest.NewRequest(method, target, nil)
	for i := 0; i < len(headers); i += 2 {
		req.Header.Set(headers[i], headers[i+1])
	}
	return h.record(req)
}

func (h *harness) record(req *http.Request) answer {
	w := httptest.NewRecorder()
	h.handler.ServeHTTP(w, req)
	resp := w.Result()
	resp.Request = req
	return answer{resp, w.Body.String()}
}

// inRegion sends a request that is signed for a region.
func (h *harness) inRegion(region, method, target, body string) answer {
	h.t.Helper()
	req := h.request(method, target, []byte(body))
	req.URL.Opaque = ""
	req.URL.Path, _, _ = strings.Cut(target, "?")
	if err := v4.NewSigner().SignHTTP(h.t.Context(), aws.Credentials{AccessKeyID: h.key, SecretAccessKey: h.secret}, req, sha256Hex(body), "s3", region, time.Now()); err != nil {
		h.t.Fatal(err)
	}
	return h.send(req)
}

func TestMinIOHealthChecksReportReadiness(t *testing.T) {
	var down atomic.Bool
	h := newHarness(t, asMinIO(), func(c *Config) {
		c.Domains = []string{"s3.test"}
		c.MinIO.Ready = func() error {
			if down.Load() {
				return errors.New("a private reason")
			}
			return nil
		}
	})
	for _, method := range []string{"GET", "HEAD"} {
		for _, check := range []string{"ready", "cluster", "cluster/read"} {
			down.Store(false)
			h.want(h.unsigned(method, healthPath+check), 200, "")
			down.Store(true)
			if a := h.want(h.unsigned(method, healthPath+check), 503, ""); strings.Contains(a.body, "private") {
				t.Errorf("got %s, want the health check to hide the private cause", a.body)
			}
		}
		h.want(h.unsigned(method, healthPath+"live"), 200, "")
	}
	down.Store(false)
	h.want(h.unsigned("GET", healthPath+"cluster?maintenance=true"), 412, "")
	for may, code := range map[bool]int{false: 412, true: 200} {
		h.handler.cfg.MinIO.MayStop = func(context.Context) bool { return may }
		h.want(h.unsigned("GET", healthPath+"cluster?maintenance=true"), code, "")
	}
	h.want(h.unsigned("GET", "http://bucket.s3.test"+healthPath+"live"), 403, "AccessDenied")
}

func TestMinIORegionsAndNamesAreAccepted(t *testing.T) {
	const location = "<CreateBucketConfiguration><LocationConstraint>local</LocationConstraint></CreateBucketConfiguration>"
	h, plain := newHarness(t, asMinIO()), newHarness(t)
	for _, region := range []string{"", "auto", "eu-central-2"} {
		h.want(h.inRegion(region, "PUT", "/bucket"+region, ""), 200, "")
		plain.want(plain.inRegion(region, "PUT", "/bucket", ""), 400, "AuthorizationHeaderMalformed")
	}
	h.want(h.inRegion(strings.Repeat("r", regionBytesMax+1), "PUT", "/bucket", ""), 400, "AuthorizationHeaderMalformed")
	h.want(h.do("PUT", "/located", []byte(location)), 200, "")
	h.want(h.do("PUT", "/located", []byte(location)), 409, "BucketAlreadyOwnedByYou")
	plain.want(plain.do("PUT", "/located", []byte(location)), 400, "InvalidLocationConstraint")
	h.want(h.do("PUT", "/a--table-s3", nil), 200, "")
	plain.want(plain.do("PUT", "/a--table-s3", nil), 400, "InvalidBucketName")
	h.want(h.do("PUT", "/minio", nil), 403, "AllAccessDisabled")
	plain.want(plain.do("PUT", "/minio", nil), 200, "")
	h.secret = "another-secret"
	h.want(h.inRegion("auto", "GET", "/bucket", ""), 403, "SignatureDoesNotMatch")
}

func TestMinIOCORSAllowsOnlyConfiguredOrigins(t *testing.T) {
	const app = "https://app.example.com"
	allowed := func(a answer) string {
		return a.Header.Get("Access-Control-Allow-Origin") + " " + a.Header.Get("Access-Control-Allow-Credentials")
	}
	for origins, want := range map[string]string{"*": "* ", "*," + app: app + " true", "https://*.example.com": app + " ", "https://other.example.com": " "} {
		h := newHarness(t, asMinIO(strings.Split(origins, ",")...))
		h.bucket("bucket")
		for _, target := range []string{"/", "/bucket/key", "/missing/key"} {
			a := h.unsigned("OPTIONS", target, "Origin", app, "Access-Control-Request-Method", "PUT", "Access-Control-Request-Headers", "Authorization")
			if ok := want != " "; allowed(a) != want || ok != (a.StatusCode == 200) || ok != (a.Header.Get("Access-Control-Allow-Headers") == "authorization") {
				t.Errorf("%s, preflight of %s: %d %v", origins, target, a.StatusCode, a.Header)
			}
			if a := h.do("GET", target, nil, "Origin", app); allowed(a) != want {
				t.Errorf("%s, %s: got %d %v, want CORS to allow %q", origins, target, a.StatusCode, a.Header, want)
			}
		}
	}

	h := newHarness(t, asMinIO("*"))
	h.bucket("bucket")
	req := httptest.NewRequestWithContext(SignedHere(t.Context()), "GET", "/bucket/key", nil)
	req.Header.Set("Origin", app)
	if a := h.record(req); allowed(a) != " " {
		t.Error("the console's response is shared:", a.Header)
	}
	w := httptest.NewRecorder()
	req = httptest.NewRequest("GET", "http://bucket/key", nil)
	req.Header.Set("Origin", app)
	if h.handler.Websites("").ServeHTTP(w, req); w.Header().Get("Access-Control-Allow-Origin") != "" {
		t.Error("a website is shared:", w.Header())
	}
	// The rules of a bucket replace the default.
	h.want(h.do("PUT", "/bucket?cors", []byte(corsDoc)), 200, "")
	h.want(h.unsigned("OPTIONS", "/bucket/key", "Origin", "https://elsewhere.example", "Access-Control-Request-Method", "PUT"), 403, "AccessForbidden")
	if a := h.do("PUT", "/bucket/key", nil, "Origin", "https://elsewhere.example"); allowed(a) != " " {
		t.Errorf("got the headers %v, want no CORS permission for this origin", a.Header)
	}
	// So do rules that cannot be read.
	h.fake.err = errors.New("no leader")
	if a := h.do("PUT", "/bucket/key", nil, "Origin", "https://elsewhere.example"); allowed(a) != " " {
		t.Errorf("got the headers %v, want no CORS permission for this origin", a.Header)
	}
}

func TestMinIORedirectsBrowsers(t *testing.T) {
	const html = "text/html,*/*"
	h, plain := newHarness(t, asMinIO()), newHarness(t)
	if a := h.want(h.unsigned("GET", "http://store:9000/", "Accept", html), 307, ""); a.Header.Get("Location") != "http://console.of/store:9000" {
		t.Errorf("got the headers %v, want a redirect to the console", a.Header)
	}
	h.want(h.unsigned("GET", "/", "Accept", "*/*"), 403, "AccessDenied")
	h.want(h.do("GET", "/", nil, "Accept", html), 200, "")
	plain.want(plain.unsigned("GET", "/", "Accept", html), 403, "AccessDenied")
}

// TestMinIOExtensionsRejected: in and outside the mode, extensions that cairn lacks are rejected by name.
func TestMinIOExtensionsRejected(t *testing.T) {
	for _, h := range []*harness{newHarness(t, asMinIO()), newHarness(t)} {
		rule := func(action string) answer {
			doc := []byte("<LifecycleConfiguration><Rule><Status>Enabled</Status><Filter/>" + action + "</Rule></LifecycleConfiguration>")
			return h.do("PUT", "/bucket?lifecycle", doc, "Content-Md5", md5Of(doc))
		}
		h.bucket("bucket")
		h.want(h.do("PUT", "/bucket/a.zip", []byte("zip")), 200, "")
		for name, a := range map[string]answer{
			"cairn events tail":        h.unsigned("GET", "/bucket?events=b&events=a&ping=10", "Authorization", "AWS4-HMAC-SHA256 in another order"),
			"replication-metrics":      h.do("GET", "/bucket?replication-metrics=2", nil),
			"replication-check":        h.do("GET", "/bucket?replication-check=", nil),
			"lambdaArn":                h.do("GET", "/bucket/a.zip?lambdaArn=arn", nil),
			"x-minio-extract":          h.do("GET", "/bucket/a.zip", nil, "X-Minio-Extract", "true"),
			"ExcludedPrefixes":         h.do("PUT", "/bucket?versioning", []byte("<VersioningConfiguration><Status>Enabled</Status><ExcludedPrefixes><Prefix>a</Prefix></ExcludedPrefixes></VersioningConfiguration>")),
			"ExpiredObjectAllVersions": rule("<Expiration><Days>1</Days><ExpiredObjectAllVersions>true</ExpiredObjectAllVersions></Expiration>"),
			"DelMarkerExpiration":      rule("<DelMarkerExpiration><Days>1</Days></DelMarkerExpiration>"),
		} {
			if h.want(a, 501, "NotImplemented"); !strings.Contains(a.element("Message"), name) {
				t.Errorf("want a message that names %s, got %s", name, a.body)
			}
		}
	}
}

// TestMinIOForceMustBeSigned: a party that holds a signed request for one key cannot make it delete more.
func TestMinIOForceMustBeSigned(t *testing.T) {
	h := newHarness(t, asMinIO())
	h.bucket("bucket")
	h.want(h.do("PUT", "/bucket/dir/a", nil), 200, "")
	for _, target := range []string{"/bucket/dir", "/bucket"} {
		req := h.request("DELETE", target, nil)
		req.Header.Set(forceHeader, "true")
		h.want(h.send(req), 403, "AccessDenied")
	}
	req := h.request("PUT", "/bucket/a.tar", nil)
	req.Header.Set(snowballHeader, "true")
	h.want(h.send(req), 403, "AccessDenied")
	h.want(h.do("GET", "/bucket/dir/a", nil), 200, "")
}

func TestStepsRepeatPanics(t *testing.T) {
	defer func() {
		if v := recover(); v != http.ErrAbortHandler {
			t.Errorf("recovered %v", v)
		}
	}()
	s := newSubrequestGroup()
	s.start(func() error { panic(http.ErrAbortHandler) })
	s.wait()
}

// A target keeps MinIO's ARN for the client, and is stored in a form that every release understands.
func TestMinIOTargetsKeepTheirARNs(t *testing.T) {
	const arn = "arn:minio:sqs::PRIMARY:webhook"
	doc := notificationDoc("<QueueConfiguration><Queue>" + arn + "</Queue><Event>s3:ObjectCreated:*</Event></QueueConfiguration>")
	targets := &announced{}
	h, plain := newHarness(t, asMinIO(), func(c *Config) { c.Destinations = targets }), newHarness(t)
	h.bucket("bucket")
	if a := h.want(h.do("PUT", notificationTarget, doc), 400, "InvalidArgument"); !strings.Contains(a.element("Message"), "cairn events target") {
		t.Errorf("got %s, want a message that recommends cairn events target", a.body)
	}
	h.fake.targets = []string{"PRIMARY"}
	plain.bucket("bucket")
	plain.want(plain.do("PUT", notificationTarget, doc), 400, "InvalidArgument")
	if a := h.do("PUT", notificationTarget, bytes.Replace(doc, []byte("Created"), []byte("Accessed"), 1)); !strings.Contains(a.element("Message"), "--event put,delete") {
		t.Errorf("got %s, want a message that recommends --event put,delete", a.body)
	}
	h.want(h.do("PUT", notificationTarget, doc), 200, "")
	if a := h.do("GET", notificationTarget, nil); a.element("Queue") != arn {
		t.Errorf("got %s, want the queue %s", a.body, arn)
	}
	if stored := h.fake.buckets["bucket"].Notification.Rules[0].Arn; stored != "arn:aws:sqs::minio-webhook:PRIMARY" || !strings.Contains(targets.told[0], "PRIMARY") {
		t.Errorf("stored %s and tested %v, want an SQS ARN and a test event for PRIMARY", stored, targets.told)
	}
}

func TestAttributesOmitPartCountInBothModes(t *testing.T) {
	for _, h := range []*harness{newHarness(t, asMinIO()), newHarness(t)} {
		h.bucket("bucket")
		upload := "/bucket/k?uploadId=" + h.do("POST", "/bucket/k?uploads", nil, "X-Amz-Checksum-Algorithm", "CRC32").element("UploadId")
		part := h.want(h.do("PUT", upload+"&partNumber=1", nil, "X-Amz-Checksum-Crc32", "AAAAAA=="), 200, "")
		h.want(h.do("POST", upload, []byte("<CompleteMultipartUpload><Part><PartNumber>1</PartNumber><ETag>"+part.Header.Get("ETag")+
			"</ETag><ChecksumCRC32>AAAAAA==</ChecksumCRC32></Part></CompleteMultipartUpload>")), 200, "")
		if a := h.do("GET", "/bucket/k?attributes", nil, "X-Amz-Object-Attributes", "Checksum"); !strings.HasSuffix(a.element("ChecksumCRC32"), "=") {
			t.Errorf("got %s, want a checksum without a part count", a.body)
		}
	}
}

// minio-go's tests search the body of an error without decoding it.
func TestQuotesInMessagesAreNotEscaped(t *testing.T) {
	a := newHarness(t).unsigned("GET", "/", "Authorization", "AWS4-HMAC-SHA256 <a=b")
	if !strings.HasSuffix(a.element("Message"), `unknown field "&lt;a".`) {
		t.Errorf("got %s, want literal quotes around the escaped field name", a.body)
	}
}

// TestMinIOPathsNameTheirReplacement: MinIO's own paths name what to use instead, but do not hide the keys of a bucket
// outside the mode.
func TestMinIOPathsNameTheirReplacement(t *testing.T) {
	h, plain := newHarness(t, asMinIO("*")), newHarness(t)
	for _, h := range []*harness{h, plain} {
		for path, want := range map[string]string{
			"admin/v3/heal/user": "cairn verify", "admin/v3/site-replication/add": "cairn replication mirror", "admin/v3/import-iam": "cairn import", "admin/v3/add-user": "cairn user create",
			"kms/v1/key/status": "cairn keys", "admin/v3/new": "cairn help",
		} {
			if a := h.want(h.inRegion("", "PUT", "/minio/"+path, ""), 501, "NotImplemented"); !strings.Contains(a.element("Message"), want) {
				t.Errorf("%s: got %s, want a message with %q", path, a.body, want)
			}
		}
		a := h.want(h.unsigned("GET", "/minio/v2/metrics/cluster", "Authorization", "Bearer token", "Origin", "https://example.com"), 404, "")
		if !strings.Contains(a.element("Message"), "--admin-listen") || a.Header.Get("Access-Control-Allow-Origin") != "" {
			t.Errorf("got %v %s, want no CORS header and a message that names --admin-listen", a.Header, a.body)
		}
	}
	if a := plain.want(plain.unsigned("GET", healthPath+"live"), 404, "NoSuchBucket"); !strings.Contains(a.element("Detail"), "--compat minio") {
		t.Errorf("got %s, want a detail that recommends --compat minio", a.body)
	}
	plain.bucket("minio")
	plain.want(plain.do("PUT", "/minio/admin/v3/info", nil), 200, "")
}

func TestAdminVersion4IsReferredToVersion3(t *testing.T) {
	h := newHarness(t, asMinIO())
	h.want(h.unsigned("GET", "/minio/admin/v4/list-users"), http.StatusUpgradeRequired, "")
}
