package model

import (
	"net/http"

	"cairn/s3api/auth/sigv4"
)

// useBucketCommands takes a bucket of its own through the commands of 'cairn bucket'. The reference does not know that
// bucket, so it must not reach another site.
func useBucketCommands(c *call) error {
	const bucket = "by-command"
	if len(c.sites) > 1 || !c.site.mayReshape() {
		return errSkip
	}
	_ = c.do("bucket create", bucket) // an earlier step may have left it; otherwise, the next command fails
	if err := c.do("bucket public", bucket); err != nil {
		return err
	}
	if _, err := c.site.send(request{method: http.MethodPut, bucket: bucket, key: "a"}); err != nil {
		return err
	}
	download := request{method: http.MethodGet, bucket: bucket, key: "a", keys: &sigv4.Keys{}}
	if _, err := c.site.send(download); codeOf(err) == "AccessDenied" {
		c.refute(WrongBucketAccess, "an anonymous download is denied after 'cairn bucket public %s'", bucket)
	}
	linkWorks := c.shareBucket(bucket)
	if c.do("bucket private", bucket, "--yes") == nil {
		if linkWorks() {
			c.refute(WrongBucketAccess, "a share link works after 'cairn bucket private %s'", bucket)
		}
		if _, err := c.site.send(download); err == nil {
			c.refute(WrongBucketAccess, "an anonymous download succeeds after 'cairn bucket private %s'", bucket)
		}
	}
	if _, err := c.site.send(request{method: http.MethodDelete, bucket: bucket, key: "a"}); err != nil {
		return err
	}
	return c.do("bucket delete", bucket)
}
