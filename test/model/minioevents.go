package model

import (
	"fmt"
	"strings"
)

// putWithMinIORule sets a notification rule with one of MinIO's wildcards, and writes an object. The write must cause
// an event exactly if the filter matches.
func putWithMinIORule(c *call) error {
	if !c.site.mayReshape() {
		return errSkip
	}
	if err := c.addEventTarget(eventTarget); err != nil {
		return err
	}
	matches, size := c.choose(2) == 0, c.objectSize()
	id, suffix := fmt.Sprint("minio-", size), "*"+c.Key
	if !matches {
		suffix += ".other"
	}
	err := c.site.configureBucket(c.Bucket, "notification", fmt.Sprintf("<NotificationConfiguration><QueueConfiguration><Id>%s</Id>"+
		"<Queue>arn:minio:sqs::%s:webhook</Queue><Event>s3:ObjectCreated:*</Event>"+
		"<Filter><S3Key><FilterRule><Name>suffix</Name><Value>%s</Value></FilterRule></S3Key></Filter>"+
		"</QueueConfiguration></NotificationConfiguration>", id, eventTarget, suffix))
	if err != nil {
		return err
	}
	if err := c.putObject(&version{size: size}, nil); err != nil {
		return err
	}
	out, err := c.site.run("events tail", c.Bucket, "--no-follow")
	if sent := strings.Contains(out, `"`+id+`"`); err == nil && sent != matches {
		c.refute(WrongEvent, "the suffix %s selects %s: %t, want %t", suffix, c.Key, sent, matches)
	}
	return err
}
