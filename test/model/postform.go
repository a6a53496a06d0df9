package model

import (
	"bytes"
	"crypto/hmac"
	"crypto/sha256"
	"encoding/base64"
	"encoding/hex"
	"errors"
	"fmt"
	"mime/multipart"
	"net/http"
	"strings"
	"time"

	"cairn/s3api/auth/sigv4"
)

// postForm uploads an object as a browser does, with a signed policy.
func postForm(c *call) error {
	v, now := &version{size: c.objectSize()}, time.Now().UTC()
	scope := now.Format("20060102") + "/us-east-1/s3/aws4_request"
	fields := map[string]string{
		"key": c.Key, "x-amz-algorithm": sigv4.Algorithm, "x-amz-credential": c.site.root.AccessKey + "/" + scope, "x-amz-date": now.Format("20060102T150405Z"),
	}
	conditions := fmt.Sprintf(`{"bucket":%q},["content-length-range",%d,%[2]d]`, c.Bucket, v.size)
	for _, name := range sortedKeys(fields) {
		conditions += fmt.Sprintf(",{%q:%q}", name, fields[name])
	}
	policy := fmt.Appendf(nil, `{"expiration":%q,"conditions":[%s]}`, now.Add(15*time.Minute).Format(time.RFC3339), conditions)
	fields["policy"] = base64.StdEncoding.EncodeToString(policy)
	sum := []byte("AWS4" + c.site.root.SecretKey)
	for _, text := range append(strings.Split(scope, "/"), fields["policy"]) {
		mac := hmac.New(sha256.New, sum)
		mac.Write([]byte(text))
		sum = mac.Sum(nil)
	}
	fields["x-amz-signature"] = hex.EncodeToString(sum)

	var body bytes.Buffer
	parts := multipart.NewWriter(&body)
	for _, name := range sortedKeys(fields) {
		must(parts.WriteField(name, fields[name]))
	}
	file, err := parts.CreateFormFile("file", "upload")
	must(err)
	_, err = file.Write(content(v.size))
	must(errors.Join(err, parts.Close()))
	return c.write(v, request{
		method: http.MethodPost, header: map[string]string{"Content-Type": parts.FormDataContentType()}, body: body.Bytes(), form: form{signature: signedPolicy},
	})
}
