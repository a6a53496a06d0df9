//go:build e2e

package e2e

import (
	"io"
	"net/http"
	"strings"
	"testing"
)

// TestWebsite visits a website as its visitors do, who have no keys: what they get follows from the bucket's policy.
func TestWebsite(t *testing.T) {
	t.Parallel()
	address := freePorts(t, 1)[0]
	p := start(t, "--website-listen", address, "--website-domain", "web.test")
	c := p.client()
	bucket := newBucket(t, p.endpoint)
	ask := func(target string, headers ...string) (status int, body string, header http.Header) {
		t.Helper()
		req, err := http.NewRequestWithContext(t.Context(), "GET", "http://"+address+target, nil)
		if err != nil {
			t.Fatal(err)
		}
		req.Host = bucket + ".web.test"
		for i := 0; i < len(headers); i += 2 {
			req.Header.Set(headers[i], headers[i+1])
		}
		resp, err := http.DefaultTransport.RoundTrip(req)
		if err != nil {
			t.Fatal(err)
		}
		defer resp.Body.Close()
		b, err := io.ReadAll(resp.Body)
		if err != nil {
			t.Fatal(err)
		}
		return resp.StatusCode, string(b), resp.Header
	}
	want := func(target string, status int, part string) {
		t.Helper()
		if got, body, _ := ask(target); got != status || !strings.Contains(body, part) {
			t.Errorf("%s: %d %s, want %d %s", target, got, body, status, part)
		}
	}
	want("/", 404, "NoSuchWebsiteConfiguration")
	makeSite(t, c, bucket, map[string][]byte{"index.html": []byte("<html>first"), "docs/index.html": []byte("<html>docs"), "lost.html": []byte("<html>lost"), "large": noiseBytes(1, 3<<20)})
	want("/", 200, "first")
	want("/docs/", 200, "docs")
	if status, _, h := ask("/docs"); status != 302 || h.Get("Location") != "/docs/" {
		t.Errorf("/docs: %d to %s", status, h.Get("Location"))
	}
	if status, body, h := ask("/large", "Range", "bytes=1000000-2999999"); status != 206 || body != string(noiseBytes(1, 3<<20)[1000000:3000000]) {
		t.Errorf("a part of an object: %d, %d bytes, %v", status, len(body), h)
	}
	want("/none", 403, "lost") // who may not list learns nothing
	allow(t, c, bucket, "s3:*", "/*")
	want("/none", 404, "lost")
	allow(t, c, bucket, "s3:GetObject", "/docs/*")
	want("/", 403, "<li>Code: AccessDenied</li>")
	want("/docs/", 200, "docs")

	// The key of the owner opens nothing here.
	if status, _, _ := ask("/", "Authorization", "AWS4-HMAC-SHA256 Credential="+p.access); status != 403 {
		t.Errorf("with a key: %d", status)
	}
	if _, metrics := p.sendAdmin(http.MethodGet, "/metrics"); !strings.Contains(metrics, `cairn_s3_requests_total{operation="WebsiteGet",status="200"}`) {
		t.Error("the metrics don't know of websites")
	}
}
