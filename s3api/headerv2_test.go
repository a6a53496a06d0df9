package s3api

import (
	"crypto/hmac"
	"crypto/sha1"
	"encoding/base64"
	"net/http"
	"strings"
	"testing"
	"time"
)

// v2 sends a request that ALICE signs with version 2; resource is its path with the parameters that are signed.
func (h *harness) v2(method, target, resource, body string) answer {
	h.t.Helper()
	date := time.Now().UTC().Format(http.TimeFormat)
	mac := hmac.New(sha1.New, []byte("alice-secret"))
	mac.Write([]byte(method + "\n\n\n" + date + "\n" + resource))
	req, err := http.NewRequest(method, h.srv.URL+target, strings.NewReader(body))
	if err != nil {
		h.t.Fatal(err)
	}
	req.Header.Set("Date", date)
	req.Header.Set("Authorization", "AWS ALICE:"+base64.StdEncoding.EncodeToString(mac.Sum(nil)))
	return h.send(req)
}

// TestHeaderV2 checks that cairn accepts Signature Version 2, which old clients need, for everything that it signs, and
// for nothing that the request could be changed to.
func TestHeaderV2(t *testing.T) {
	h := newHarness(t)
	h.want(h.v2("PUT", "/bucket", "/bucket", ""), 200, "")
	h.want(h.v2("GET", "/bucket", "/bucket/", ""), 200, "") // as botocore signs it
	h.want(h.v2("PUT", "/bucket/k", "/bucket/k", "body"), 200, "")
	h.want(h.v2("GET", "/bucket/k", "/bucket/k/", ""), 403, "SignatureDoesNotMatch")
	if a := h.want(h.v2("GET", "/bucket/k", "/bucket/k", ""), 200, ""); a.body != "body" {
		t.Error(a.body)
	}
	if a := h.want(h.v2("GET", "/bucket?prefix=k&max-keys=1", "/bucket", ""), 200, ""); a.element("Key") != "k" {
		t.Error(a.body)
	}
	h.want(h.v2("GET", "/bucket?versioning", "/bucket?versioning", ""), 200, "")
	h.want(h.v2("POST", "/bucket/k?uploads=", "/bucket/k?uploads", ""), 200, "") // as minio-go signs it
	h.want(h.v2("POST", "/bucket/k?uploads=", "/bucket/k?uploads=", ""), 200, "")
	h.want(h.v2("GET", "/bucket/k?versionId=null", "/bucket/k?versionId", ""), 403, "SignatureDoesNotMatch")
	h.want(h.v2("GET", "/bucket?versioning", "/bucket", ""), 403, "SignatureDoesNotMatch")
	h.want(h.v2("DELETE", "/bucket?intelligent-tiering&id=x", "/bucket", ""), 400, "InvalidRequest")
	h.want(h.v2("GET", "/bucket/k?versionId=null&versionId=x", "/bucket/k?versionId=null&versionId=x", ""), 400, "InvalidArgument")
}
