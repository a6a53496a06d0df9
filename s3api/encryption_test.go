package s3api

import (
	"encoding/base64"
	"net/http/httptest"
	"strings"
	"testing"

	"cairn/proto/metapb"
	"cairn/s3api/objects"
)

// TestEncryptionHeaders checks that invalid headers get S3's own errors, and that unsupported ones are rejected by
// name.
func TestEncryptionHeaders(t *testing.T) {
	h := newHarness(t)
	h.bucket("bucket")
	const (
		sse, kmsKey       = "X-Amz-Server-Side-Encryption", "X-Amz-Server-Side-Encryption-Aws-Kms-Key-Id"
		algorithm         = "X-Amz-Server-Side-Encryption-Customer-Algorithm"
		key, sum          = "X-Amz-Server-Side-Encryption-Customer-Key", "X-Amz-Server-Side-Encryption-Customer-Key-Md5"
		keyValue, keySum  = "pO3upElrwuEXSoFwCfnZPdSsmt/xWeFa0N9KgDijwVs=", "DWygnHRtgiJ77HCm+1rvHw=="
		source            = "X-Amz-Copy-Source-Server-Side-Encryption-Customer-"
		invalid, notThere = "InvalidArgument", "NotImplemented"
	)
	for _, c := range []struct {
		status   int
		code     string
		argument string
		headers  []string
	}{
		{501, notThere, "", []string{sse, "aws:kms:dsse", kmsKey, "k"}},
		{501, notThere, "", []string{sse + "-Something", "new"}},
		{400, invalid, sse + "-Bucket-Key-Enabled", []string{sse, "aws:kms", sse + "-Bucket-Key-Enabled", "maybe"}},
		{400, invalid, sse + "-Context", []string{sse, "aws:kms", sse + "-Context", "e30"}},
		{400, invalid, sse + "-Context", []string{sse, "aws:kms", sse + "-Context", "eyJhIjoxfQ=="}}, // {"a":1}
		{501, notThere, "", []string{source + "Algorithm", "AES256", source + "Key", keyValue, source + "Key-Md5", keySum}},
		{400, invalid, sse, []string{sse, "aes:kms"}},
		{400, invalid, sse, []string{sse, ""}},
		{400, invalid, sse, []string{sse, "AES256", algorithm, "AES256", key, keyValue, sum, keySum}},
		{400, invalid, sse, []string{sse, "aws:kms", kmsKey, "k", algorithm, "AES256", key, keyValue, sum, keySum}},
		{400, invalid, kmsKey, []string{sse, "AES256", kmsKey, "k"}},
		{400, invalid, kmsKey, []string{kmsKey, "k"}},
		{400, invalid, sse + "-Context", []string{sse + "-Context", "e30="}},
		{400, invalid, algorithm, []string{key, keyValue, sum, keySum}},
		{400, "InvalidEncryptionAlgorithmError", algorithm, []string{algorithm, "AES128", key, keyValue, sum, keySum}},
		{400, invalid, key, []string{algorithm, "AES256", sum, keySum}},
		{400, invalid, key, []string{algorithm, "AES256", key, "c2hvcnQ=", sum, keySum}},
		{400, invalid, sum, []string{algorithm, "AES256", key, keyValue}},
		{400, invalid, sum, []string{algorithm, "AES256", key, keyValue, sum, "AAAAAAAAAAAAAAAAAAAAAA=="}},
		{400, invalid, source + "Algorithm", []string{source + "Key", keyValue}},
	} {
		a := h.want(h.do("PUT", "/bucket/k", []byte("x"), c.headers...), c.status, c.code)
		if c.argument != "" && a.element("ArgumentName") != strings.ToLower(c.argument) {
			t.Errorf("%v: %s", c.headers, a.body)
		}
		if c.argument == key && a.element("ArgumentValue") != "" {
			t.Errorf("a secret in the answer: %s", a.body)
		}
	}
	h.want(h.do("GET", "/bucket/k", nil), 404, "NoSuchKey") // nothing was stored
	h.key, h.secret = "BOB", "bob-secret"
	h.want(h.do("PUT", "/bucket/k", nil, sse, "AES256"), 403, "AccessDenied") // callers without permission to write get this error first
	h.want(h.do("PUT", "/bucket/k", nil, sse, "AES192"), 403, "AccessDenied")
	h.key, h.secret = "ALICE", "alice-secret"
	h.do("PUT", "/bucket/k", []byte("x"))
	h.want(h.do("GET", "/bucket/k", nil, sse, "AES256"), 400, "InvalidArgument")
	h.want(h.do("DELETE", "/bucket/k", nil, algorithm, "AES256", key, keyValue, sum, keySum), 204, "")
}

// TestEncryptionAsked checks that the client's encryption settings reach the store, and that responses report the
// result but never contain a client's key.
func TestEncryptionAsked(t *testing.T) {
	h := newHarness(t)
	h.bucket("bucket")
	const sse = "X-Amz-Server-Side-Encryption"
	secret := base64.StdEncoding.EncodeToString([]byte(strings.Repeat("k", 32)))
	customer := []string{sse + "-Customer-Algorithm", "AES256", sse + "-Customer-Key", secret, sse + "-Customer-Key-Md5", md5Of([]byte(strings.Repeat("k", 32)))}
	for _, c := range []struct {
		headers, want []string
		mode          metapb.Encryption_Mode
	}{
		{nil, []string{sse, ""}, 0},
		{[]string{sse, "AES256"}, []string{sse, "AES256"}, metapb.Encryption_SSE_S3},
		{[]string{sse, "aws:kms", sse + "-Aws-Kms-Key-Id", "k", sse + "-Bucket-Key-Enabled", "true", sse + "-Context", "eyJhIjoiYiJ9"}, []string{sse, "aws:kms", sse + "-Aws-Kms-Key-Id", "k", sse + "-Bucket-Key-Enabled", "true"}, metapb.Encryption_SSE_KMS},
		{customer, []string{sse, "", sse + "-Customer-Algorithm", "AES256", sse + "-Customer-Key-Md5", customer[5]}, metapb.Encryption_SSE_C},
	} {
		put := h.want(h.do("PUT", "/bucket/key", []byte("body"), c.headers...), 200, "")
		in := h.fake.puts[len(h.fake.puts)-1].Encryption
		if in == nil {
			in = &objects.EncryptionInput{}
		}
		if in.Mode != c.mode || (in.Customer != nil) != (c.mode == metapb.Encryption_SSE_C) || c.mode == metapb.Encryption_SSE_KMS && (len(in.Context) != 1 || in.Context[0].Value != "b") {
			t.Errorf("%v: %+v", c.headers, in)
		}
		var read []string
		if c.mode == metapb.Encryption_SSE_C {
			read = customer
		}
		for _, a := range []answer{put, h.want(h.do("GET", "/bucket/key", nil, read...), 200, ""), h.want(h.do("HEAD", "/bucket/key", nil, read...), 200, "")} {
			for i := 0; i < len(c.want); i += 2 {
				if got := a.Header.Get(c.want[i]); got != c.want[i+1] {
					t.Errorf("%v: %s is %q, want %q", c.headers, c.want[i], got, c.want[i+1])
				}
			}
			for name, values := range a.Header {
				if strings.Contains(strings.Join(values, ","), secret) {
					t.Errorf("the key in %s", name)
				}
			}
		}
	}
}

// TestCustomerKeysNeedTLS checks that a client's key is rejected where others could read it on the network, unless the
// operator allows that.
func TestCustomerKeysNeedTLS(t *testing.T) {
	for _, c := range []struct {
		from    string
		allowed bool
		want    bool
	}{{"127.0.0.1:1", false, true}, {"[::1]:1", false, true}, {"192.0.2.7:1", false, false}, {"192.0.2.7:1", true, true}, {"", false, false}} {
		h := newHandler(t, func(cfg *Config) { cfg.CustomerKeysOverHTTP = c.allowed })
		r := httptest.NewRequest("GET", "/", nil)
		r.RemoteAddr = c.from
		if got := (&request{h: h.handler, r: r}).private(); got != c.want {
			t.Errorf("%+v", c)
		}
	}
}

// TestBucketEncryption checks the encryption settings of a bucket that AWS's tools write and read.
func TestBucketEncryption(t *testing.T) {
	h := newHarness(t, func(c *Config) { c.EncryptBuckets = true })
	h.bucket("bucket")
	h.want(h.do("GET", "/bucket?encryption", nil), 404, "ServerSideEncryptionConfigurationNotFoundError") // a bucket from an earlier version
	rule := func(inner string) []byte {
		return []byte("<ServerSideEncryptionConfiguration><Rule>" + inner + "</Rule></ServerSideEncryptionConfiguration>")
	}
	apply := func(inner string) string {
		return "<ApplyServerSideEncryptionByDefault>" + inner + "</ApplyServerSideEncryptionByDefault>"
	}
	for doc, want := range map[string]string{
		apply("<SSEAlgorithm>AES256</SSEAlgorithm>"): "<SSEAlgorithm>AES256</SSEAlgorithm>",
		apply("<SSEAlgorithm>aws:kms</SSEAlgorithm><KMSMasterKeyID>k</KMSMasterKeyID>") + "<BucketKeyEnabled>true</BucketKeyEnabled>": "<KMSMasterKeyID>k</KMSMasterKeyID></ApplyServerSideEncryptionByDefault><BucketKeyEnabled>true",
		"<BlockedEncryptionTypes><EncryptionType>SSE-C</EncryptionType></BlockedEncryptionTypes>":                                     "<EncryptionType>SSE-C</EncryptionType>",
		apply("<SSEAlgorithm>AES256</SSEAlgorithm><KMSMasterKeyID>k</KMSMasterKeyID>"):                                                "InvalidArgument 400",
		apply("<SSEAlgorithm>aws:kms:dsse</SSEAlgorithm>"):                                                                            "NotImplemented 501",
		apply("<SSEAlgorithm>rot13</SSEAlgorithm>"):                                                                                   "MalformedXML 400",
		apply(""): "MalformedXML 400",
		"<BlockedEncryptionTypes><EncryptionType>SSE-S3</EncryptionType></BlockedEncryptionTypes>":                                     "MalformedXML 400",
		"<BlockedEncryptionTypes><EncryptionType>SSE-C</EncryptionType><EncryptionType>NONE</EncryptionType></BlockedEncryptionTypes>": "InvalidArgument 400",
	} {
		a := h.do("PUT", "/bucket?encryption", rule(doc))
		if code, status, failed := strings.Cut(want, " "); failed {
			h.want(a, map[string]int{"400": 400, "501": 501}[status], code)
			continue
		}
		h.want(a, 200, "")
		if a := h.want(h.do("GET", "/bucket?encryption", nil), 200, ""); !strings.Contains(a.body, want) {
			t.Errorf("%s: %s", doc, a.body)
		}
	}
	h.want(h.do("PUT", "/bucket?encryption", []byte("<ServerSideEncryptionConfiguration/>")), 400, "MalformedXML")
	h.want(h.do("DELETE", "/bucket?encryption", nil), 204, "")
	if a := h.want(h.do("GET", "/bucket?encryption", nil), 200, ""); !strings.Contains(a.body, "AES256") { // as for new buckets
		t.Error(a.body)
	}
}
