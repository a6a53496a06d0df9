package model

import (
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
