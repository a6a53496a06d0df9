package s3api

import (
	"net/http"
	"net/http/httptest"
	"testing"
	"time"

	"github.com/aws/aws-sdk-go-v2/aws"
	v4 "github.com/aws/aws-sdk-go-v2/aws/signer/v4"
)

// TestOnlyClientsConfirmTheTime: the store trusts its clock if a client agrees with it. So only a verified signature
// that a client has just created may count.
func TestOnlyClientsConfirmTheTime(t *testing.T) {
	confirmed := 0
	h := newHandler(t, func(c *Config) { c.Proven = func(time.Time) { confirmed++ } })
	h.srv = &httptest.Server{URL: "http://s3.test"}
	try := func(what string, req *http.Request, status, want int) {
		t.Helper()
		confirmed = 0
		w := httptest.NewRecorder()
		h.handler.ServeHTTP(w, req)
		if w.Code != status || confirmed != want {
			t.Errorf("%s: status %d, and the time was confirmed %d times; want %d and %d", what, w.Code, confirmed, status, want)
		}
	}
	signed := func(at time.Time) *http.Request {
		req := httptest.NewRequest("GET", "/", nil)
		req.Header.Set("X-Amz-Content-Sha256", sha256Hex(""))
		h.sign(req, sha256Hex(""), at)
		return req
	}
	now := time.Now()
	try("a client", signed(now), 200, 1)
	try("the server itself", signed(now).WithContext(SignedHere(t.Context())), 200, 0)
	try("a client with another time", signed(now.Add(-time.Hour)), 403, 0)
	try("anonymous", httptest.NewRequest("GET", "/", nil), 403, 0)

	link, _, err := v4.NewSigner().PresignHTTP(t.Context(), aws.Credentials{AccessKeyID: h.key, SecretAccessKey: h.secret},
		httptest.NewRequest("GET", h.srv.URL+"/?X-Amz-Expires=600", nil), "UNSIGNED-PAYLOAD", "s3", h.handler.cfg.Region, now)
	if err != nil {
		t.Fatal(err)
	}
	try("a presigned URL", httptest.NewRequest("GET", link, nil), 200, 0)

	h.secret = "wrong"
	try("a wrong signature", signed(now), 403, 0)
}
