package model

import (
	"encoding/base64"
	"errors"
	"net/http"
	"strings"
)

// putWithUnknownHeader uploads with a header that means nothing to cairn, as a newer client would.
func putWithUnknownHeader(c *call) error {
	name := oneOf(c, "x-amz-new-option", "x-amz-version-id", "x-amz-replication-status", "x-amz-copy-source-version-id")
	return c.checkAccepted(name, c.putObject(&version{size: c.objectSize()}, map[string]string{name: "1"}))
}

// checkAccepted claims that a header is not the cause of a request's error, which it returns.
func (c *call) checkAccepted(header string, err error) error {
	if statusOf(err) == http.StatusNotImplemented || rejected(err) && strings.Contains(err.Error(), header) {
		c.refute(WrongHeader, "a request with the harmless header %s returns %v", header, err)
	}
	return err
}

// putWithUnknownGuarantee asks for something that cairn cannot do. The reference records no version, so the next audit
// fails if one was stored.
func putWithUnknownGuarantee(c *call) error {
	name := "x-amz-" + oneOf(c, "write-offset-bytes", "server-side-encryption-new", "object-lock-new", "checksum-new", "grant-new", "if-new", "expected-new")
	_, err := c.site.send(request{method: http.MethodPut, bucket: c.Bucket, key: c.Key, header: map[string]string{name: "1"}, body: content(c.ref.uniqueSize(100))})
	switch {
	case err != nil && strings.Contains(err.Error(), name):
		return nil
	case err == nil, statusOf(err) == http.StatusNotImplemented:
		c.refute(WrongHeader, "an upload with %s returns %v instead of a rejection with this name", name, err)
	}
	return err
}

// askForFalseGuarantees sends what cairn cannot do, and what would be untrue.
func askForFalseGuarantees(c *call) error {
	return errors.Join(putWithUnknownGuarantee(c), sendFalseClaims(c))
}

// sendFalseClaims sends wrong checksums, and names another class than an upload has. It uses a scratch bucket, because
// it needs an upload and the source of a copy.
func sendFalseClaims(c *call) error {
	if !c.site.calm() || len(c.sites) > 1 {
		return nil
	}
	bucket, err := c.site.createScratchBucket()
	if err != nil {
		return err
	}
	u, body := &upload{bucket: bucket, key: "upload", size: 100}, content(c.objectSize())
	if err := c.site.sendParts(u, nil); err != nil {
		return err
	}
	if _, err := c.site.send(request{method: http.MethodPut, bucket: bucket, key: "source", body: body}); err != nil {
		return err
	}
	wrong, put := base64.StdEncoding.EncodeToString(make([]byte, 32)), request{method: http.MethodPut, bucket: bucket, key: "wrong"}
	digest, copied, completion := put, put, u.completion()
	digest.body, digest.header = body, map[string]string{"Content-Digest": "sha-256=:" + wrong + ":"}
	copied.header = map[string]string{"x-amz-copy-source": bucket + "/source", "x-amz-checksum-sha256": wrong}
	completion.header = map[string]string{"x-amz-storage-class": "GLACIER"}
	for _, r := range []request{digest, copied, completion} {
		if _, err := c.site.send(r); err == nil {
			c.refute(WrongHeader, "%s with the untrue headers %v succeeds", r.method, r.header)
		}
	}
	_, err = c.site.send(u.abort())
	return err
}
