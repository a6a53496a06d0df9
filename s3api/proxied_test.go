package s3api

import (
	"bytes"
	"fmt"
	"net/http/httptest"
	"strings"
	"testing"

	"cairn/s3api/auth/sigv4"
)

func TestLocationFollowsOnlyLocalProxies(t *testing.T) {
	h := newHarness(t)
	h.bucket("bucket")
	form := encodeForm("f", signedV4(plainConditions, plainFields(formField{"file", "x"})...)...)
	for peer, want := range map[string]string{"127.0.0.1:1": "https://", "192.0.2.1:1": "http://"} {
		r := httptest.NewRequest("POST", "/bucket", bytes.NewReader(form))
		r.RemoteAddr = peer
		r.Header.Set("Content-Type", "multipart/form-data; boundary="+testBoundary)
		r.Header.Set("X-Forwarded-Proto", "https")
		if got := h.record(r).Header.Get("Location"); !strings.HasPrefix(got, want) {
			t.Errorf("from %s: Location is %q, want %s", peer, got, want)
		}
	}
}

// nginx handles Expect itself, and gives a short chunked body a length.
func TestSignedHopByHopHeadersMayBeRemoved(t *testing.T) {
	h := newHarness(t)
	h.bucket("bucket")
	stamp := h.handler.cfg.Now().UTC().Format("20060102T150405Z")
	scope := stamp[:8] + "/us-east-1/s3/aws4_request"
	const names = "expect;host;transfer-encoding;x-amz-date"
	for expect, status := range map[string]int{"100-continue": 200, "other": 403} {
		canonical := strings.Join([]string{"PUT", "/bucket/key", "", "expect:" + expect, "host:example.com", "transfer-encoding:chunked", "x-amz-date:" + stamp, "", names, sigv4.UnsignedPayload}, "\n")
		key := []byte("AWS4" + h.secret)
		for word := range strings.SplitSeq(scope, "/") {
			key = hmac256(key, word)
		}
		signature := hmac256(key, strings.Join([]string{sigv4.Algorithm, stamp, scope, sha256Hex(canonical)}, "\n"))
		h.want(h.unsigned("PUT", "/bucket/key", "Content-Length", "0", "X-Amz-Date", stamp, "X-Amz-Content-Sha256", sigv4.UnsignedPayload,
			"Authorization", fmt.Sprintf("%s Credential=%s/%s, SignedHeaders=%s, Signature=%x", sigv4.Algorithm, h.key, scope, names, signature)), status, "")
	}
}

func TestWrongSignatureNamesTheHeadersThatAProxyRemoved(t *testing.T) {
	h := newHarness(t)
	h.bucket("bucket")
	for _, name := range []string{"Accept-Language", "X-Amz-Meta-Note"} {
		r := h.request("PUT", "/bucket/key", nil, name, "value")
		r.Header.Del(name)
		if a := h.want(h.send(r), 403, "SignatureDoesNotMatch"); !strings.Contains(a.body, "empty: "+strings.ToLower(name)+". ") {
			t.Errorf("without %s: %s", name, a.body)
		}
		r = h.request("PUT", "/bucket/key", nil, name, "value")
		r.Header.Set(name, "another")
		if a := h.want(h.send(r), 403, "SignatureDoesNotMatch"); strings.Contains(a.body, "proxy") {
			t.Errorf("with another %s: %s", name, a.body)
		}
	}
}
